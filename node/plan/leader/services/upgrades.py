"""Rolling upgrades and rollbacks: replaces a service's containers batch by batch.

Each slot (position in the service) has at most two containers. The *wanted* container has the target version: the new
one in an upgrade, the old one in a rollback. The *other* container is being replaced, and is kept until the upgrade is
finished. On the same host, the replacement is created while its predecessor runs, so that a missing image causes no
downtime, and starts once the predecessor has stopped. On another host, or with `start_first`, the predecessor stops
once the replacement runs, unless it has an anonymous volume (`handover.py`). A plan first gives each slot its `Phase`,
then acts on the phases.
"""

from collections.abc import Iterable
from typing import Literal

import msgspec

from node.commands import Placement, SetContainerDesired
from node.model import Container, Service, Upgrade
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.placement.scheduler import Unschedulable
from node.plan.leader.placement.staying import why_pinned
from node.plan.leader.services.failed_upgrades import (
    is_container_failing,
    monitoring_message,
    roll_back_if_late,
    stuck_rollback_advice,
)
from node.plan.leader.services.steps import (
    Requeue,
    add_unit,
    explain_unreachable,
    fill_slots,
    find_problem,
    has_settled,
    is_prepared,
    is_reachable,
    removal,
    set_status,
    why_unit_stays,
)
from node.state.sidekick_upgrades import find_primary, may_keep_primary
from node.state.tables.containers import address_donors
from node.state.tables.health import container_health
from node.state.units import launches_of
from node.state.volumes.needs import VolumeUnit
from node.state.volumes.slots import may_leave_data
from node.steps import Steps

Phase = Literal["waiting", "swapping", "done", "lost"]
"""The progress of one slot.

- `waiting`: the other container is still meant to run, and the slot's turn has not come.
- `swapping`: the wanted container is meant to run but is not ready, or the other has yet to stop.
- `done`: the wanted container is ready, and the other is stopped or removed.
- `lost`: neither is meant to run, because the other was stopped or removed before the slot's turn.
"""


class Slot(msgspec.Struct, frozen=True):
    """The containers in one slot of a service under upgrade, except those being removed."""

    number: int
    phase: Phase
    wanted: Container | None
    """The container of the target version; None if it has not been created yet."""
    other: Container | None
    is_blocked: bool
    """Whether the new container has to wait until one that is being removed from its slot is gone."""
    is_ending: bool
    """Whether a container in this slot was told to stop but is still running."""

    @property
    def has_begun(self) -> bool:
        """Whether the replacement in this slot is under way or done."""
        return self.phase in ("swapping", "done")

    @property
    def runs_other(self) -> bool:
        """Whether the other container exists and its desired state is `running`."""
        return self.other is not None and self.other.desired == "running"

    @property
    def is_down(self) -> bool:
        """Whether the `other` container is missing, not running or not healthy.

        Replacing such a container costs the service no capacity.
        """
        if self.other is None or not self.runs_other or self.other.seen.status != "running":
            return True
        return container_health(self.other) not in (None, "healthy")


def plan_upgrade(plan: PlanBuilder, service: Service, upgrade: Upgrade, rows: list[Container]) -> Steps[Requeue]:
    """Add the next step of an upgrade or rollback to `plan`, and return when to plan the service again.

    `rows` are the service's containers of both versions, oldest first.
    """
    slots = _slots_of(plan, service, upgrade, rows)
    # A slot whose containers are all being removed must not push out one that serves.
    empty = [slot for slot in reversed(slots) if slot.wanted is None and slot.other is None]
    spare = {slot.number for slot in empty[: max(0, len(slots) - service.scale)]}
    slots = [slot for slot in slots if slot.number not in spare]
    for slot in slots[service.scale :]:
        for row in filter(None, (slot.wanted, slot.other)):
            plan.emit(removal(row, f"scale of {service.name} is {service.scale}"))
    slots = slots[: service.scale]
    yield
    match service.state:
        case "upgrading" if upgrade.roll_back_after_ms is not None:
            return (yield from _replace_with_deadline(plan, service, upgrade, slots))
        case "rolling-back" if _is_broken_as_before(plan, slots):
            return _end_rollback(plan, service, slots)
        case "upgrading" | "rolling-back":
            return (yield from _replace(plan, service, upgrade, slots))
        case "finishing-upgrade":
            return _finish(plan, service, upgrade, rows, slots)
        case _:
            return (yield from _maintain_scale(plan, service, upgrade, slots))


def reconcile_detached(plan: PlanBuilder, service: Service, rows: list[Container]) -> Steps[None]:
    """Remove the detached sidekicks that have lost their primary, and attach those that a rollback has started."""
    for row in (row for row in rows if row.sidekick and row.desired != "removed"):
        yield
        if service.upgrade is None or find_primary(service, row, rows) is None:
            plan.emit(removal(row, f"{row.title} has no primary to return to"))
        elif (
            service.state == "rolling-back" and row.desired == "running" and not service.upgrade.made(row.create_index)
        ):
            why = f"{service.name} is rolled back"
            plan.emit(SetContainerDesired(id=row.id, desired="running", attaches=True, why=why))


def _slots_of(plan: PlanBuilder, service: Service, upgrade: Upgrade, rows: Iterable[Container]) -> list[Slot]:
    """Return the slots in use, lowest number first."""
    is_rollback = service.state == "rolling-back"
    found: dict[int, dict[bool, Container]] = {}
    blocked, leaving, ending = set(), set(), set()
    for row in rows:
        parts = plan.allocations.unit_of(row)
        still_runs = any(part.desired != "running" and part.seen.status == "running" for part in parts)
        if still_runs and is_reachable(plan, row):
            ending.add(row.number)
        is_wanted = upgrade.made(row.create_index) != is_rollback
        if row.desired != "removed":
            found.setdefault(row.number or 0, {})[is_wanted] = row
        elif is_reachable(plan, row):
            found.setdefault(row.number or 0, {})
            leaving.add(row.number)
            if is_wanted:
                blocked.add(row.number)
    return [
        Slot(
            number,
            _classify(plan, service, both.get(True), both.get(False), is_ending=number in ending),
            both.get(True),
            both.get(False),
            is_blocked=number in blocked or (number in leaving and True not in both),
            is_ending=number in ending,
        )
        for number, both in sorted(found.items())
    ]


def _classify(
    plan: PlanBuilder, service: Service, wanted: Container | None, other: Container | None, *, is_ending: bool
) -> Phase:
    if wanted is None or (wanted.desired != "running" and wanted.starts_by_itself):
        return "waiting" if other is not None and other.desired == "running" else "lost"
    is_alone = not is_ending and not _has_to_go(service, other)
    return "done" if is_alone and _serves(plan, wanted) else "swapping"


def _has_to_go(service: Service, other: Container | None) -> bool:
    """Whether the other container of a slot has yet to be stopped or, in a rollback, removed."""
    return other is not None and (other.desired == "running" or service.state == "rolling-back")


def _replace_with_deadline(plan: PlanBuilder, service: Service, upgrade: Upgrade, slots: list[Slot]) -> Steps[Requeue]:
    """Take the next step of an upgrade that rolls back by itself; look again soon, also if nothing changes."""
    if not roll_back_if_late(plan, service, upgrade, _begun(slots)):
        requeue = yield from _replace(plan, service, upgrade, slots)
        if requeue == "room":
            roll_back_if_late(plan, service, upgrade, _begun(slots), lacks_room=True)
    return "next plan"


def _replace(plan: PlanBuilder, service: Service, upgrade: Upgrade, slots: list[Slot]) -> Steps[Requeue]:
    """Take the next step of an upgrade or a rollback: end the swaps, else begin the next ones, else fill up."""
    swapping = [slot for slot in slots if slot.phase == "swapping"]
    waiting = [slot for slot in slots if slot.phase in ("waiting", "lost")]
    if waiting and service.state == "rolling-back":
        # An old container that waits for a dead host does not keep the others from coming back.
        swapping = [slot for slot in swapping if slot.wanted is not None and not plan.is_lost(slot.wanted)]
    _swap(plan, service, upgrade, swapping)
    yield
    if swapping or any(slot.is_blocked or (slot.is_ending and not slot.is_down) for slot in waiting):
        message = find_problem(plan, _begun(slots)) or _progress(plan, service, slots)
        set_status(plan, service, service.state, message, stuck_rollback_advice(plan, service, _begun(slots)))
        # A rollback also gets stuck by time alone.
        is_timed = service.state == "rolling-back" and not service.is_stuck
        return "next plan" if is_timed or _is_on_probation(plan, service, upgrade, _begun(swapping)) else "change"
    if service.state == "upgrading" and (monitored := monitoring_message(plan, upgrade, _begun(slots))):
        set_status(plan, service, service.state, f"{_progress(plan, service, slots)}; {monitored}")
        return "next plan"
    if not waiting:
        return (yield from _complete(plan, service, slots))
    batch = _next_batch(plan, service, upgrade, slots)
    problem = yield from _begin(plan, service, upgrade, batch)
    message = problem or _progress(plan, service, slots)
    set_status(
        plan, service, service.state, message, problem and stuck_rollback_advice(plan, service), is_stuck=bool(problem)
    )
    return "next plan" if not batch else "change" if problem is None else "room"


def _swap(plan: PlanBuilder, service: Service, upgrade: Upgrade, slots: Iterable[Slot]) -> None:
    """Stop or remove the other container of each slot whose wanted container is ready for that."""
    for slot in slots:
        wanted, other = slot.wanted, slot.other
        if wanted and _is_on_probation(plan, service, upgrade, [wanted]):
            continue
        if wanted and other and _has_to_go(service, other) and _may_stop(plan, upgrade, wanted, other):
            plan.emit(_stop(service, other))


def _is_on_probation(plan: PlanBuilder, service: Service, upgrade: Upgrade, new: list[Container]) -> bool:
    """Whether a container that has started first is still monitored, so that its predecessor must keep running."""
    return service.state == "upgrading" and upgrade.start_first and bool(monitoring_message(plan, upgrade, new))


def _next_batch(plan: PlanBuilder, service: Service, upgrade: Upgrade, slots: list[Slot]) -> list[Slot]:
    """Return the slots whose turn it is; none during the pause between two batches."""
    waiting = [slot for slot in slots if not slot.has_begun]
    down = [slot for slot in waiting if slot.is_down and not _is_stuck(plan, slot)]
    if service.state == "rolling-back" and down:
        return down  # They serve no one now, so there is nothing to wait for.
    # If the clock was set back, the pause must still not be longer than the interval.
    if plan.now < _next_batch_at(plan, upgrade, slots) <= plan.now + upgrade.interval_ms:
        return []
    waiting.sort(key=lambda slot: (_is_stuck(plan, slot), not slot.is_down))
    return waiting if upgrade.start_first and upgrade.start_together else waiting[: upgrade.batch_size]


def _complete(plan: PlanBuilder, service: Service, slots: list[Slot]) -> Steps[Requeue]:
    """All slots are done: add those that the scale lacks, and then end the upgrade or the rollback."""
    problem = None
    if len(slots) < service.scale:
        problem = yield from fill_slots(plan, service, service.scale - len(slots))
        if problem is None:
            set_status(plan, service, service.state, _progress(plan, service, slots))
            return "change"
        unit = VolumeUnit.of(plan.state, service)
        is_given_hosts = unit.mode in ("global", "request")
        if service.state == "upgrading" and is_given_hosts and plan.scheduler.volumes.filters(unit, None):
            set_status(plan, service, service.state, problem, is_stuck=True)
            return "room"
    # A container that has no place had none before: all others are replaced.
    set_status(plan, service, "active" if service.state == "rolling-back" else "upgraded", problem)
    return "change" if problem is None else "room"


def _is_broken_as_before(plan: PlanBuilder, slots: list[Slot]) -> bool:
    """Whether all old containers are back, some of them fail or wait for a dead host, and no new one does better."""
    others = (slot.other for slot in slots if slot.other is not None)
    return (
        all(slot.has_begun for slot in slots)
        and any(
            is_container_failing(part) or plan.is_lost(part)
            for row in _begun(slots)
            for part in plan.allocations.unit_of(row)
        )
        and not any(row.desired == "running" and has_settled(plan, row) for row in others)
    )


def _end_rollback(plan: PlanBuilder, service: Service, slots: list[Slot]) -> Requeue:
    """End a rollback without waiting for containers that may never run: only another upgrade can fix them."""
    others = [slot.other for slot in slots if slot.other is not None]
    for row in others:
        plan.emit(_stop(service, row))
    set_status(plan, service, service.state if others else "active", find_problem(plan, _begun(slots)))
    return "change"


def _serves(plan: PlanBuilder, row: Container) -> bool:
    """Whether a unit has settled and stays so: one that was told to stop and then to run is about to restart."""
    parts = (part for part in plan.allocations.unit_of(row) if part.desired == "running")
    return has_settled(plan, row) and all(part.seen.starts > part.restarts_wanted for part in parts)


def _is_stuck(plan: PlanBuilder, slot: Slot) -> bool:
    """Whether the old container is on a host that does not answer: the others come first."""
    return slot.other is not None and not is_reachable(plan, slot.other)


def _begun(slots: Iterable[Slot]) -> list[Container]:
    return [slot.wanted for slot in slots if slot.has_begun and slot.wanted is not None]


def _progress(plan: PlanBuilder, service: Service, slots: list[Slot]) -> str:
    done = sum(_serves(plan, row) for row in _begun(slots))
    return f"{done} of {service.scale} {'are back' if service.state == 'rolling-back' else 'replaced'}"


def _next_batch_at(plan: PlanBuilder, upgrade: Upgrade, slots: Iterable[Slot]) -> int:
    """Return when the pause after the last batch ends."""
    parts = (part for row in _begun(slots) for part in plan.allocations.unit_of(row))
    started = (part for part in parts if part.sidekick in (upgrade.only_sidekicks or ("",)))
    return max((part.since or 0 for part in started), default=0) + upgrade.interval_ms


def _may_stop(plan: PlanBuilder, upgrade: Upgrade, wanted: Container, other: Container) -> bool:
    """Whether the old container of a slot may stop now."""
    starts_first = upgrade.start_first and _ports_of(plan, wanted).isdisjoint(_ports_of(plan, other))
    if wanted.waits_for is None and (wanted.desired == "stopped" or starts_first or wanted.host_id != other.host_id):
        return _serves(plan, wanted)
    return is_prepared(plan, wanted)


def _ports_of(plan: PlanBuilder, row: Container) -> set[tuple[int, str, str]]:
    """Return the ports that a unit has on its host: two units with the same one cannot run at once."""
    return {(port.public, port.protocol, port.bind) for part in plan.allocations.unit_of(row) for port in part.ports}


def _stop(service: Service, row: Container) -> SetContainerDesired:
    """Keep the old containers of an upgrade for a rollback; after that, the new ones are of no use."""
    if service.state == "rolling-back":
        return removal(row, f"{service.name} is rolled back")
    return SetContainerDesired(id=row.id, desired="stopped", why=f"{service.name} is upgraded")


def _begin(plan: PlanBuilder, service: Service, upgrade: Upgrade, slots: list[Slot]) -> Steps[str | None]:
    """Start or create the wanted containers of these slots; return why one could not be placed."""
    for slot in slots:
        yield
        if plan.is_full:
            plan.was_truncated = True
            return None
        if slot.wanted is not None:
            plan.emit(_bring_back(plan, service, slot.wanted, slot.other))
            continue
        placement = _place(plan, service, upgrade, slot.other)
        if isinstance(placement, Unschedulable):
            return placement.why
        old = plan.allocations.unit_of(slot.other) if slot.other and slot.other.host_id == placement.host_id else ()
        keeps_primary = may_keep_primary(service, old)
        add_unit(
            plan, service, slot.number, placement, f"{service.name} is {service.state}", keeps_primary=keeps_primary
        )
    return None


def _bring_back(plan: PlanBuilder, service: Service, kept: Container, other: Container | None) -> SetContainerDesired:
    """Start a container that was kept for a rollback, unless its slot's data may now be on another host.

    In that case remove it, so that it is created again beside the data.
    """
    if service.state == "rolling-back" and other is not None and other.host_id != kept.host_id:
        have_run = (part for part in plan.allocations.unit_of(other) if part.seen.starts)
        if may_leave_data(have_run, service.launch, service.sidekicks) and not why_unit_stays(plan, kept):
            return removal(kept, f"{other.title} may have written data on another host")
    return SetContainerDesired(id=kept.id, desired="running", why=f"{service.name} is rolled back")


def _place(plan: PlanBuilder, service: Service, upgrade: Upgrade, old: Container | None) -> Placement | Unschedulable:
    """Prefer the host of the old container, whose ports the new one takes over, unless both are to run at once.

    A container with data on its host, or one of a global service, is replaced there or not at all.
    """
    search = plan.scheduler.search_for(service)
    if old is None or old.host_id is None:
        return search.place()
    unit = plan.allocations.unit_of(old)
    why = why_unit_stays(plan, old) and _why_new_one_stays(plan, service, old)
    is_free = why is None and not may_keep_primary(service, unit)
    if upgrade.start_first and is_free and not may_leave_data(unit, service.launch, service.sidekicks):
        return search.place()
    givers = address_donors(service, unit) if service.launch.network_mode == "managed" else ()
    with (
        plan.allocations.lending_ports(() if upgrade.start_first else unit),
        plan.allocations.lending_addresses(givers),
    ):
        placement = search.place_replacement(old, next((row.address for row in givers), None))
    if not isinstance(placement, Unschedulable):
        return placement
    return search.place() if why is None else Unschedulable(f"{old.title} cannot move, since {why}; {placement.why}")


def _why_new_one_stays(plan: PlanBuilder, service: Service, old: Container) -> str | None:
    launches = launches_of(service.launch, service.sidekicks)
    unit = sorted(plan.allocations.unit_of(old), key=lambda part: part.id)
    rows = (msgspec.structs.replace(part, launch=each) for part, each in zip(unit, launches, strict=False))
    return next(filter(None, (why_pinned(plan.state, row) for row in rows)), None)


def _maintain_scale(plan: PlanBuilder, service: Service, upgrade: Upgrade, slots: list[Slot]) -> Steps[Requeue]:
    """Keep the scale while no container is to be replaced: each slot has one that runs."""
    swapping = [slot for slot in slots if slot.phase == "swapping" and slot.runs_other]
    _swap(plan, service, upgrade, swapping)
    # A host that was away during the upgrade returns with an old one.
    lost = [slot for slot in slots if slot.phase == "lost" or (slot.phase == "waiting" and service.state == "upgraded")]
    problem = yield from _begin(plan, service, upgrade, [slot for slot in lost if not slot.is_blocked])
    if problem is None and len(slots) < service.scale:
        problem = yield from fill_slots(plan, service, service.scale - len(slots))
    state = service.state
    if state == "canceling-upgrade" and not swapping and not lost:
        state = "canceled-upgrade"
    running = [
        row for slot in slots for row in (slot.wanted, slot.other) if row is not None and row.desired == "running"
    ]
    set_status(plan, service, state, problem or find_problem(plan, running))
    return "change" if problem is None else "room"


def _finish(plan: PlanBuilder, service: Service, upgrade: Upgrade, rows: list[Container], slots: list[Slot]) -> Requeue:
    """Remove the old containers.  Those that a canceled upgrade has left running stay, each alone in its slot."""
    why, extra = f"the upgrade of {service.name} is finished", set[int]()
    for slot in slots:
        if slot.other is None:
            continue
        if upgrade.is_complete or not slot.runs_other or (slot.wanted is not None and _serves(plan, slot.wanted)):
            extra.add(slot.other.id)
            plan.emit(removal(slot.other, why))
        elif slot.wanted is not None:
            extra.add(slot.wanted.id)
            plan.emit(removal(slot.wanted, f"{why}, and it does not run yet"))
    wanted = {slot.wanted.id for slot in slots if slot.wanted is not None} - extra
    old = [row for row in rows if row.id in extra or (row.desired != "running" and row.id not in wanted)]
    if any(is_reachable(plan, row) for row in old):
        set_status(plan, service, service.state, explain_unreachable(plan, old))
    else:
        set_status(plan, service, "active", None)
    return "change"
