"""Building blocks of the service planners: adding and removing containers, readiness, and status messages.

A *unit* is a container with its sidekicks, each of them a *part*; a *slot* is a unit's number within its service.

The functions change nothing directly: they add commands to `plan`. A `row` is a container that stands for its unit.
"""

from collections.abc import Iterable
from itertools import islice
from typing import Literal

import msgspec
from msgspec.structs import replace

from node.commands import AddContainer, Placement, SetContainerDesired, SetServiceState
from node.model import Container, Host, Service, ServiceState
from node.plan.engine_health import GRACE, describe_engine, is_engine_responsive, is_given_up
from node.plan.leader.builder import MAX_MESSAGE, PlanBuilder
from node.plan.leader.move_delay import move_delay
from node.plan.leader.placement.scheduler import Unschedulable
from node.plan.leader.placement.staying import why_job_waits, why_pinned
from node.state.host_removal import lost_host_advice
from node.state.jobs import has_ended, is_finished_job
from node.state.tables.containers import service_container_name
from node.state.tables.drains import is_past_drain_deadline
from node.state.tables.health import container_health, is_still_initializing, service_health, unhealthy_reason
from node.state.volumes.claims import why_held
from node.state.volumes.mounts import anonymous_data
from node.state.volumes.needs import has_local_data
from node.steps import Steps

Requeue = Literal["change", "room", "stack", "next plan"]
"""The event after which a service or container must be planned again.

- "change": the service or its hosts change.
- "room": resources are freed in its environment.
- "stack": any service or container of its stack changes.
- "next plan": the next plan begins; for example if this plan has commands for it or was full.
"""


def fill_slots(plan: PlanBuilder, service: Service, count: int) -> Steps[str | None]:
    """Add up to `count` units in free slots. Return the scheduler's reason if no host fits, otherwise None."""
    search = plan.scheduler.search_for(service)
    for number in islice(plan.scheduler.free_slots(service), count):
        yield
        if plan.is_full:
            plan.was_truncated = True
            return None
        search.avoid(plan.unhealthy_on(service.id, number))
        placement = search.place_in(service, number)
        if isinstance(placement, Unschedulable):
            return placement.why
        slot = plan.scheduler.slot_on(service, placement.host_id, number)
        if slot is None:
            return None
        add_unit(plan, service, slot, placement, f"the scale of {service.name} is {service.scale}")
    return None


def add_unit(
    plan: PlanBuilder,
    service: Service,
    number: int,
    placement: Placement,
    why: str,
    *,
    replaces: int | None = None,
    keeps_primary: bool = False,
) -> None:
    """Create a unit in the slot `number`, and reserve its resources at `placement`.

    `why` is the reason for the event history. `replaces` is the id of the container that it takes over from in a move.
    """
    uuid, others = plan.new_uuid(), tuple(plan.new_uuid() for _ in service.sidekicks)
    plan.emit(
        AddContainer(
            uuid=uuid,
            sidekicks=others,
            service_id=service.id,
            number=number,
            placement=placement,
            replaces=replaces,
            keeps_primary=keeps_primary,
            why=why,
        )
    )
    stack = plan.state.stacks[service.stack_id]
    primary = Container(
        id=0,
        uuid=uuid,
        created=0,
        environment_id=service.environment_id,
        name=service_container_name(stack, service, number),
        launch=service.launch,
        service_id=service.id,
        number=number,
        deployment_unit=uuid,
    )
    plan.reserve(primary, placement)
    for sidekick, other, seat in zip(service.sidekicks, others, placement.sidekicks, strict=True):
        name = service_container_name(stack, service, number, sidekick.name)
        row = replace(primary, uuid=other, name=name, launch=sidekick.launch, sidekick=sidekick.name)
        plan.reserve(row, Placement(host_id=placement.host_id, address=seat.address, ports=seat.ports))


def units_of(plan: PlanBuilder, service: Service) -> list[Container]:
    """Return one container to represent each unit of a service, oldest first.

    This is the primary container, or a sidekick if the primary is gone. Decisions about it apply to the whole unit.
    """
    rows = plan.allocations.by_service.get(service.id, {}).values()
    found = {row.deployment_unit or row.uuid: row for row in sorted(rows, key=lambda row: row.sidekick, reverse=True)}
    return sorted(found.values(), key=lambda row: row.create_index)


class ScaleStatus(msgspec.Struct, frozen=True):
    """How close a service is to its scale: the result of `reconcile_scale`."""

    staying: list[Container]
    """The units that count towards the scale."""
    is_lacking: bool
    """Whether containers are missing, too many, or lost with their host."""
    problem: str | None
    """Why missing containers could not be added."""
    has_started: bool
    """Whether all containers are running (healthy or not), completed or stopped on purpose; false if `is_lacking`."""
    has_settled: bool
    """Whether `is_lacking` is false and the function `has_settled` holds for every unit."""


def reconcile_scale(plan: PlanBuilder, service: Service, rows: list[Container]) -> Steps[ScaleStatus]:
    """Remove surplus containers, start those that should run, and add missing ones; `rows` are oldest first."""
    staying = [row for row in rows if row.desired != "removed"]
    for extra in reversed(staying[service.scale :]):
        plan.emit(removal(extra, f"scale of {service.name} is {service.scale}: the newest go first"))
    staying = staying[: service.scale]
    for row in staying:
        if row.desired == "stopped" and row.starts_by_itself:
            plan.emit(SetContainerDesired(id=row.id, desired="running", why=f"service {service.name} is active"))
    kept = {row.id for row in staying}
    leaving = [row for row in rows if row.id not in kept and (is_reachable(plan, row) or _has_slot_data(plan, row))]
    missing = service.scale - len(staying)
    # A removed container is replaced once its host reports it gone, or at once if that host is down.
    problem = (yield from fill_slots(plan, service, missing - len(leaving))) if missing > len(leaving) else None
    is_lacking = bool(missing or leaving) or any(plan.is_lost(row) and not is_finished_job(row) for row in staying)
    settled = not is_lacking and all(has_settled(plan, row) for row in staying)
    parts = (part for row in staying for part in plan.allocations.unit_of(row))
    started = settled or (not is_lacking and all(map(_part_has_started, parts)))
    return ScaleStatus(staying, is_lacking, problem, started, settled)


def _has_slot_data(plan: PlanBuilder, row: Container) -> bool:
    """Whether a unit has data that only the next one in its slot gets."""
    return any(map(anonymous_data, plan.allocations.unit_of(row)))


def removal(row: Container, why: str) -> SetContainerDesired:
    """Return the command that removes a container."""
    return SetContainerDesired(id=row.id, desired="removed", why=why)


def set_status(
    plan: PlanBuilder,
    service: Service,
    state: ServiceState,
    message: str | None,
    way_out: str | None = None,
    *,
    is_stuck: bool = False,
) -> None:
    """Update a service's state, status message and computed health, unless nothing would change.

    `is_stuck` marks the service as unable to progress by itself. `way_out` is advice for a stuck rollback: if there is
    a message, the advice is appended to it and implies `is_stuck`.
    """
    is_stuck |= message is not None and way_out is not None
    if message is not None and way_out is not None:
        message = f"{message[: MAX_MESSAGE - len(way_out) - 2]}; {way_out}"
    if message is not None and len(message) > MAX_MESSAGE:
        message = f"{message[: MAX_MESSAGE - 1]}…"
    rows = plan.allocations.by_service.get(service.id, {}).values()
    health = service_health(rows) if service.schedule is None else ""
    if (service.state, service.message, service.health, service.is_stuck) != (state, message, health, is_stuck):
        plan.emit(SetServiceState(id=service.id, state=state, message=message, health=health, is_stuck=is_stuck))


def has_settled(plan: PlanBuilder, row: Container) -> bool:
    """Whether a container and its sidekicks are each running and healthy, completed, or stopped on purpose.

    If the container's host is lost (`PlanBuilder.is_lost`), this is true only for a finished job.
    """
    if plan.is_lost(row):
        return is_finished_job(row)
    return all(map(_part_has_settled, plan.allocations.unit_of(row)))


def _part_has_settled(row: Container) -> bool:
    if row.desired == "stopped":
        return not row.starts_by_itself
    if row.seen.status == "running":
        return container_health(row) in (None, "healthy")
    return has_ended(row)


def _part_has_started(row: Container) -> bool:
    return row.desired == row.seen.status == "running" or _part_has_settled(row)


def is_prepared(plan: PlanBuilder, row: Container) -> bool:
    """Whether Docker has created a unit.  A part that failed to start counts: it may need its predecessor's port."""
    parts = (part for part in plan.allocations.unit_of(row) if part.desired == "running")
    return all(part.seen.status in ("created", "exited", "running") or part.seen.external_id for part in parts)


def is_reachable(plan: PlanBuilder, row: Container) -> bool:
    """Whether a container's host is up and its Docker responds."""
    host = plan.state.hosts.get(row.host_id) if row.host_id is not None else None
    return host is not None and host.up and is_engine_responsive(host)


def find_problem(plan: PlanBuilder, rows: Iterable[Container]) -> str | None:
    """Return the first reason why one of the units `rows` has not settled, or None if no reason is known.

    The order is: drains and operations on volumes, errors, unreachable hosts, other messages such as pulls, health.
    """
    lacking = [row for row in rows if not has_settled(plan, row)]
    parts = [part for row in lacking for part in plan.allocations.unit_of(row)]
    waiting = [part for part in parts if plan.is_lost(part) or not _part_has_settled(part)]
    for row in waiting:
        host = plan.state.hosts.get(row.host_id or 0)
        if host is not None and is_past_drain_deadline(host):
            return f"{row.title} is on {host.name}, which is drained: `node host activate {host.name}` starts it again"
        if host is not None and host.up and (held := why_held(host, row)):
            return f"{row.title}: {held}"
        if row.seen.quiesced_for and is_reachable(plan, row):
            return f"{row.title} waits for a {row.seen.quiesced_for} of its data: see `node volume tasks`"
    with_message = [row for row in waiting if row.seen.message and not _was_stopped(row)]
    for row in with_message:
        if row.seen.status in ("error", "exited") and is_reachable(plan, row):
            return f"{row.title}: {row.seen.message}"
    down = explain_unreachable(plan, waiting)
    if down:
        return down
    messages = (f"{row.title}: {row.seen.message}{_why_not_restarted(plan, row)}" for row in with_message)
    return next(messages, None) or next(filter(None, (_describe_health(plan, row) for row in waiting)), None)


def _was_stopped(row: Container) -> bool:
    """Whether a container only says that it has exited, and was told to start since: that is no problem."""
    return row.restarts_wanted >= row.seen.starts and row.seen.has_only_exited


def _describe_health(plan: PlanBuilder, row: Container) -> str | None:
    """Return what the health of a running container waits for."""
    health, check = container_health(row), row.health_check
    if health in (None, "healthy") or row.seen.status != "running":
        return None
    if row.seen.paused:
        return f"{row.title} is paused: `docker unpause` lets it go on"
    probe = "its healthCmd" if row.launch.health_cmd else "the HEALTHCHECK of its image"
    if check is not None and row.seen.health in ("", "healthy"):
        line = check.request_line.replace("\\r\\n", "\n").partition("\n")[0].strip()  # Headers may hold a password.
        probe = f"{line} on port {check.port}" if line else f"port {check.port}"
    if health != "unhealthy":
        return f"{row.title} is not healthy yet: no good answer from {probe}"
    return f"{row.title} is unhealthy: {probe}: {unhealthy_reason(row)}{_why_not_restarted(plan, row)}"


def _why_not_restarted(plan: PlanBuilder, row: Container) -> str:
    """Return the end of the message about a container that stays although it is unhealthy; empty for other ones."""
    if container_health(row) != "unhealthy" or not is_still_initializing(row, plan.allocations.unit_of(row)):
        return ""
    upgrade = plan.state.services[row.service_id].upgrade if row.service_id else None
    spared = "neither restarted nor rolled back" if upgrade and upgrade.roll_back_after_ms else "not restarted"
    return f"; it is {spared}, because it has data and may still be initializing"


def why_unit_stays(plan: PlanBuilder, row: Container) -> str | None:
    """Return why a unit is pinned to its host, for example by its data, or None if it may move."""
    return next(filter(None, (why_pinned(plan.state, part) for part in plan.allocations.unit_of(row))), None)


def why_unit_waits(plan: PlanBuilder, row: Container) -> str | None:
    """Return why a unit is not recreated elsewhere while its host is down, or None if it may be.

    Besides the reasons of `why_unit_stays`, this covers run-once jobs that must not be repeated.
    """
    return why_unit_stays(plan, row) or why_job_waits(row)


def explain_unreachable(plan: PlanBuilder, rows: Iterable[Container]) -> str | None:
    """Return a status message about the first container whose host is unreachable, or None."""
    for row in rows:
        if row.host_id is not None and not is_reachable(plan, row):
            host = plan.state.hosts[row.host_id]
            if engine_problem := describe_engine(host):
                return f"{row.title} is on {host.name}: {engine_problem}; {_describe_grace(plan, row, host)}"
            why = why_unit_waits(plan, row) or _why_it_cannot_move(plan, row)
            if why is None:
                later = f"it starts elsewhere if the host stays away for {move_delay(plan.state)} s"
                return f"{row.title} is on {host.name}, which is down: {later}"
            has_data = any(map(has_local_data, plan.allocations.unit_of(row)))
            remedy = f"bring it back; {lost_host_advice(plan.state, host, has_data=has_data, stack_id=row.stack_id)}"
            return f"{row.title} is on {host.name}, which is down: {remedy}; {why}"
    return None


def _why_it_cannot_move(plan: PlanBuilder, row: Container) -> str | None:
    """Say why a container that nothing ties to its host, which is down, stays; None if it moves by itself."""
    service = plan.state.services.get(row.service_id or 0)
    if service is None or row.desired != "running":
        return "only containers that are to run move"
    if not plan.is_lost(row):
        return "only the daemon there is silent, and containers move when the whole host is"
    if isinstance(plan.scheduler.search_for(service).place(), Unschedulable):
        return "no other host has a place for it"
    return None


def _describe_grace(plan: PlanBuilder, row: Container, host: Host) -> str:
    """Say whether a container will leave a host without Docker."""
    if why := why_unit_waits(plan, row):
        return f"it waits there: {why}"
    if is_given_up(host, plan.now):
        return "no other host has a place for it"
    return f"it starts elsewhere if that takes longer than {GRACE:g} s"
