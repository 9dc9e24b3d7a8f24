"""Migrates containers to other hosts, for a drain or for rebalancing, by starting the replacement first.

The old container is removed only once its replacement is ready, so a service never drops below its scale. If the move
is canceled before that, the replacement is removed instead. A container with an anonymous volume is the exception: it
stops before its replacement starts (`handover.py`).
"""

from collections.abc import Iterable

from node.commands import DelayMove, Placement, SetContainerDesired
from node.model import Container, Service
from node.plan.leader.builder import MAX_MESSAGE, PlanBuilder
from node.plan.leader.placement.scheduler import Unschedulable
from node.plan.leader.placement.staying import why_unit_pinned
from node.plan.leader.services.recovery import BATCH_DIVISOR
from node.plan.leader.services.steps import Requeue, add_unit, has_settled, is_prepared, is_reachable, removal
from node.state.jobs import has_ended
from node.state.service_states import STEADY_STATES
from node.state.tables.drains import is_leaving
from node.state.volumes.mounts import anonymous_data
from node.state.volumes.slots import may_leave_data
from node.steps import Steps


def migrate(
    plan: PlanBuilder, service: Service, rows: list[Container]
) -> Steps[tuple[list[Container], Requeue | None]]:
    """Add commands to `plan` that advance the service's container moves, and begin new moves.

    `rows` are the service's containers. At most a tenth of the scale moves at a time, but at least one container.

    Return a pair. The first item lists the containers that count toward the scale, where a moving container and its
    replacement count as one. The second item is the event after which to plan again, or None if no move has to wait.
    """
    counting = {row.id: row for row in rows}
    moving = set[int]()
    """Containers whose move has begun; it ends when they have stopped."""
    for new in rows:
        old = counting.get(new.replaces or 0)
        if old is None:
            continue
        if old.desired == "removed" or (new.desired == "removed" and not _has_handed_over(plan, service, old, new)):
            is_over = old.desired == "removed" and new.desired != "removed"
            del counting[old.id if is_over else new.id]
            moving |= {old.id} if (_still_runs(plan, old) if is_over else is_reachable(plan, new)) else set()
            continue
        moving.add(old.id)
        del counting[_advance_move(plan, service, old, new).id]
    requeue: Requeue | None = None
    if service.state in STEADY_STATES:
        for row in counting.values():
            why_not = row.moves_to and why_unit_pinned(plan.jobs, service, plan.allocations.unit_of(row))
            if why_not:
                plan.emit(DelayMove(id=row.id, why=why_not))
        waiting = [row for row in counting.values() if row.id not in moving and _should_leave(plan, service, row)]
        if waiting:
            count = _move_limit(plan, service, waiting, counting.values()) - len(moving)
            requeue = yield from _begin(plan, service, waiting, count)
    return list(counting.values()), requeue


def _move_limit(plan: PlanBuilder, service: Service, waiting: list[Container], rows: Iterable[Container]) -> int:
    """Return how many containers may move at a time.  A move that stops first needs all other containers ready."""
    parts = (part for row in waiting for part in plan.allocations.unit_of(row))
    ready = (row.desired != "removed" and not _is_arriving(plan, row) for row in rows)
    must_wait = may_leave_data(parts, service.launch, service.sidekicks) and sum(ready) < service.scale
    return 0 if must_wait else max(1, service.scale // BATCH_DIVISOR)


def _advance_move(plan: PlanBuilder, service: Service, old: Container, new: Container) -> Container:
    """Plan the next step of the move from `old` to `new`, and return the container that does not count for now."""
    extra, is_steady = _pick_redundant(plan, service, old, new), service.state in STEADY_STATES
    if new.waits_for is not None:
        if not is_steady:
            extra = new  # An upgrade would take the stop for its own. The move begins again afterwards.
        elif is_prepared(plan, new) and (extra is not new or old.desired == "stopped"):
            if old.desired == "running":
                why = f"{old.title} moves to {_host_of(plan, new)}, unless it writes data when it stops"
                plan.emit(SetContainerDesired(id=old.id, desired="stopped", why=why))
            return old
    elif _has_handed_over(plan, service, old, new):
        # The replacement may have served, so there is no way back. `old` is kept so that its drain waits.
        if is_steady and new.desired != "removed" and _is_arriving(plan, new):
            return old
        extra = old
    if extra is not None:
        why = f"has moved to {_host_of(plan, new)}" if extra is old else f"stays on {_host_of(plan, old)}"
        plan.emit(removal(extra, f"{extra.title} {why}"))
    return extra or new


def _has_handed_over(plan: PlanBuilder, service: Service, old: Container, new: Container) -> bool:
    """Whether `old` was stopped first, and its replacement `new` has been allowed to start."""
    unit = (part for part in plan.allocations.unit_of(old) if not part.anonymous_volumes)
    return old.desired == "stopped" and new.waits_for is None and may_leave_data(unit, new.launch, service.sidekicks)


def _is_arriving(plan: PlanBuilder, row: Container) -> bool:
    return not has_settled(plan, row) and not is_leaving(plan.state.hosts, row)


def _pick_redundant(plan: PlanBuilder, service: Service, old: Container, new: Container) -> Container | None:
    """Return which of both has to go now, None while the new one has yet to settle."""
    if old.desired == "running" and has_ended(old):
        return new  # It was a job, and is done.
    if any(map(anonymous_data, plan.allocations.unit_of(old))):
        return new  # It has written its first data since the move began.
    if old.desired == "running" and is_leaving(plan.state.hosts, old):
        return old if has_settled(plan, new) else None
    return old if old.desired == "running" and has_settled(plan, new) and not has_settled(plan, old) else new


def _still_runs(plan: PlanBuilder, row: Container) -> bool:
    return row.seen.status == "running" and is_reachable(plan, row)


def _host_of(plan: PlanBuilder, row: Container) -> str:
    return plan.state.hosts[row.host_id or 0].name


def _should_leave(plan: PlanBuilder, service: Service, row: Container) -> bool:
    """Whether to start a replacement; containers on a host that is down are given up instead."""
    if not is_leaving(plan.state.hosts, row) or not plan.state.hosts[row.host_id or 0].up:
        return False
    return row.desired == "running" and why_unit_pinned(plan.jobs, service, plan.allocations.unit_of(row)) is None


def _begin(plan: PlanBuilder, service: Service, rows: Iterable[Container], count: int) -> Steps[Requeue | None]:
    """Start replacements for at most `count` of these containers; note of the others why they have no place."""
    search = plan.scheduler.search_for(service)
    requeue: Requeue | None = None
    for row in rows:
        yield
        if plan.is_full:
            plan.was_truncated = True
            return "next plan"
        placement = search.place() if row.moves_to is None else _place_on(plan, service, row.moves_to)
        if isinstance(placement, Unschedulable):
            requeue = "room"
            if row.message != (why := placement.why[:MAX_MESSAGE]) or row.moves_to is not None:
                plan.emit(DelayMove(id=row.id, why=why))
        elif count > 0:
            if not plan.moves.take():
                return "next plan"
            count -= 1
            why = f"{row.title} moves off {_host_of(plan, row)}"
            add_unit(plan, service, row.number or 1, placement, why, replaces=row.id)
    return requeue


def _place_on(plan: PlanBuilder, service: Service, host_id: int) -> Placement | Unschedulable:
    """Find a place on the host to which a container was told to move."""
    return plan.scheduler.search(service.environment_id, service.launch, service.id, service.sidekicks, host_id).place()
