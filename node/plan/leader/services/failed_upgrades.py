"""Automatic rollback of a service upgrade whose new containers are not healthy in time, or crash while monitored.

Applies only to upgrades with `roll_back_after_ms`. Times are taken from the state, so a change of leader does not
matter. A failing rollback is never abandoned automatically: the service's message says how to do that.
"""

from collections.abc import Sequence

from node.commands import RollBackFailedUpgrade
from node.model import Container, Service, Upgrade
from node.plan.leader.builder import MAX_MESSAGE, PlanBuilder
from node.plan.leader.services.steps import find_problem, has_settled, is_reachable
from node.state.tables.health import (
    container_health,
    is_container_failing as is_container_failing,
    is_still_initializing,
)

STUCK_MS = 60_000
"""How long a container may be unready before a rollback that waits for it counts as stuck."""


def roll_back_if_late(
    plan: PlanBuilder, service: Service, upgrade: Upgrade, new: Sequence[Container], *, lacks_room: bool = False
) -> bool:
    """Add a rollback to `plan` if the upgrade has timed out or a monitored container crashed; return True if so.

    `new` are the containers that the upgrade has created so far. `lacks_room` means that no host fits the next
    containers; the service's status message then gives the reason.
    """
    rollback_after = upgrade.roll_back_after_ms
    if rollback_after is None or any(_may_be_initializing(plan, row) for row in new):
        return False
    # A primary that has only got new sidekicks is older than the upgrade.
    new = [max(plan.allocations.unit_of(row), key=lambda part: part.created) for row in new]
    if upgrade.monitor_ms and (crash := _find_crash(plan, new)):
        plan.emit(RollBackFailedUpgrade(id=service.id, why=f"the upgrade was rolled back: {crash}"[:MAX_MESSAGE]))
        return True
    begun_at = max(service.since or 0, *(row.created for row in new), 0)
    late = [
        row
        for row in new
        if plan.now >= max(begun_at, _up_since(plan, row)) + rollback_after and _is_unready(plan, row)
    ]
    if late:
        why = find_problem(plan, late) or f"{late[0].title} does not run yet"
    elif (
        lacks_room and service.message and plan.now >= _last_start(begun_at, new) + upgrade.interval_ms + rollback_after
    ):
        why = service.message
    else:
        return False
    message = f"the upgrade was rolled back after {rollback_after / 1000:g} s: {why}"
    plan.emit(RollBackFailedUpgrade(id=service.id, why=message[:MAX_MESSAGE]))
    return True


def _may_be_initializing(plan: PlanBuilder, row: Container) -> bool:
    """Whether a unit with data runs without a crash, and has not been healthy yet: a rollback could cut an import."""
    unit = plan.allocations.unit_of(row)
    running = (part for part in unit if part.seen.status == "running" and not _has_restarted(part))
    unready = (part for part in running if container_health(part) not in (None, "healthy"))
    return is_reachable(plan, row) and any(is_still_initializing(part, unit) for part in unready)


def _find_crash(plan: PlanBuilder, new: Sequence[Container]) -> str | None:
    """Say which container has started and did not keep running or healthy, unless its host may be the reason."""
    for row in (row for row in new if is_reachable(plan, row) and _up_since(plan, row) <= row.created):
        for part in (part for part in plan.allocations.unit_of(row) if part.created >= row.created):
            if _has_restarted(part) or (part.seen.starts and is_container_failing(part)):
                return find_problem(plan, [row]) or f"{part.title} has ended by itself"
    return None


def _has_restarted(row: Container) -> bool:
    return row.seen.starts > row.restarts_wanted + 1


def monitoring_message(plan: PlanBuilder, upgrade: Upgrade, new: Sequence[Container]) -> str | None:
    """Return a status message naming a `new` container that has not yet run for `upgrade.monitor_ms`, or None.

    The service is planned again as soon as that container's time is over.
    """
    for row in new if upgrade.monitor_ms else ():
        for part in plan.allocations.unit_of(row):
            # A quick restart shows only in the host's own time.  A clock that is far ahead must not stall it.
            starts = (part.since or 0, part.seen.started or 0)
            recent = [at for at in starts if abs(plan.now - at) < upgrade.monitor_ms]
            if part.seen.status == "running" and recent:
                plan.timers[row.service_id or 0] = max(recent) + upgrade.monitor_ms
                again = "has ended by itself, and " if _has_restarted(part) else ""
                return f"{part.title} {again}has to keep running for {upgrade.monitor_ms / 1000:g} s"
    return None


def _is_unready(plan: PlanBuilder, row: Container) -> bool:
    """Whether a container does not run or is not healthy, and neither its host nor a backup is the reason."""
    is_quiesced = any(part.seen.quiesced_for for part in plan.allocations.unit_of(row))
    return is_reachable(plan, row) and not is_quiesced and not has_settled(plan, row)


def _up_since(plan: PlanBuilder, row: Container) -> int:
    """Return since when a container could run: one whose host was away has the whole time again."""
    host = None if row.host_id is None else plan.state.hosts.get(row.host_id)
    return 0 if host is None else host.since or 0


def _last_start(begun_at: int, new: Sequence[Container]) -> int:
    return max(begun_at, *(row.since or 0 for row in new), 0)


def stuck_rollback_advice(plan: PlanBuilder, service: Service, old: Sequence[Container] | None = None) -> str | None:
    """Return advice on how to get out of a stuck rollback, or None if the service is not stuck in one.

    `old` are the containers of the restored version that the rollback waits for. Pass None if the rollback is stuck
    because no host fits its next container.
    """
    if service.state != "rolling-back":
        return None
    name = f"{plan.state.stacks[service.stack_id].name}/{service.name}"
    way = f"`node service upgrade {name} IMAGE` gives the rollback up"
    failing = (row for row in old or () if _is_unready(plan, row) and _may_never_serve(plan, row))
    if row := next(failing, None):
        return f"the rollback waits for {row.title}: `node container rm 1i{row.id}` makes it again, {way}"
    return None if old is not None and all(is_reachable(plan, row) for row in old) else way


def _may_never_serve(plan: PlanBuilder, row: Container) -> bool:
    unit = plan.allocations.unit_of(row)
    return (
        any(map(is_container_failing, unit)) or plan.now - max(part.since or part.created for part in unit) >= STUCK_MS
    )
