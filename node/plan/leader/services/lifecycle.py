"""Reconciles services with their desired state: scales, upgrades, restarts, stops and removes their containers.

Level-triggered: the plan depends on the state alone. Once it is applied, the next plan is empty until a host reports
something new. Containers of unreachable hosts are left to `moving.py`. The `plan_` functions are generators (`Steps`)
that add commands to `plan`, and yield to let other tasks run.
"""

from collections.abc import Collection

import msgspec

from node.commands import (
    FinishStackRemoval,
    PlaceContainer,
    SetContainerDesired,
    SetServiceState,
    SingleCommand,
)
from node.model import Container, Service
from node.plan.leader.builder import Failure, PlanBuilder
from node.plan.leader.placement.scheduler import Unschedulable
from node.plan.leader.services.dependencies import wait_for_dependencies, wait_for_previous_writer
from node.plan.leader.services.failing import move_failing
from node.plan.leader.services.global_services import depends_on_neighbours, keep_on_each_host
from node.plan.leader.services.handover import end_waits
from node.plan.leader.services.job_runs import plan_runs
from node.plan.leader.services.migration import migrate
from node.plan.leader.services.moving import reschedule_lost
from node.plan.leader.services.recovery import replace_unhealthy
from node.plan.leader.services.restarts import plan_restart
from node.plan.leader.services.rotation import rotate_secrets
from node.plan.leader.services.steps import (
    Requeue,
    explain_unreachable,
    find_problem,
    reconcile_scale,
    removal,
    set_status,
    units_of,
)
from node.plan.leader.services.system import plan_system_service
from node.plan.leader.services.to_service_upgrades import plan_to_service_upgrade
from node.plan.leader.services.upgrades import plan_upgrade, reconcile_detached
from node.state.rules.affinity import is_global
from node.state.service_kinds import runs_containers
from node.state.service_states import STATE_TRAITS
from node.state.volumes.needs import VolumeUnit, wants_containers
from node.steps import Steps

CANNOT_PLAN = "cannot be planned: see the leader's log"
"""The status message of a service or container whose planning raised an exception."""


def plan_service(plan: PlanBuilder, service: Service) -> Steps[Requeue]:
    """Plan the next commands for one service, and return the event after which to plan it again.

    If planning raises, the service's commands are discarded and its message is set to CANNOT_PLAN.
    """
    if service.removed is not None:
        return "change"
    error_report = SetServiceState(id=service.id, state=service.state, message=CANNOT_PLAN)
    return (yield from _guard(plan, service, _plan_service(plan, service), error_report))


def _guard(
    plan: PlanBuilder, row: Service | Container, steps: Steps[Requeue], error_report: SingleCommand
) -> Steps[Requeue]:
    mark = plan.mark
    try:
        requeue = yield from steps
    except Exception as error:
        plan.drop_since(mark)
        plan.failures.append(Failure(f"{type(row).__name__.lower()} {row.name}", error))
        if row.message != CANNOT_PLAN:
            plan.emit(error_report)
        return "change"
    return requeue if plan.mark == mark and not plan.was_truncated else "next plan"


def _plan_service(plan: PlanBuilder, service: Service) -> Steps[Requeue]:
    rows = units_of(plan, service)
    if service.launch.is_system and service.state != "removing":
        plan_system_service(plan, service, rows)
        return "change"
    mark = plan.mark
    yield from reconcile_detached(plan, service, rows)
    if plan.mark != mark:
        return "next plan"
    if wants_containers(service) and plan.scheduler.volumes.awaits_search(VolumeUnit.of(plan.state, service)):
        return "room"  # It takes a moment, and is nothing to report.
    if (yield from wait_for_previous_writer(plan, service)):
        return "stack"
    if (yield from wait_for_dependencies(plan, service, rows)):
        return "stack"
    if service.schedule is not None:
        requeue = plan_runs(plan, service, service.schedule, rows)
        if STATE_TRAITS[service.state].runs:
            # Upgrades and restarts go through their states as for any service of scale 0, and never see a run.
            others = yield from _plan_units(plan, service, [])
            return others if requeue is None or others == "next plan" else requeue
    return (yield from _plan_units(plan, service, rows))


def _plan_units(plan: PlanBuilder, service: Service, rows: list[Container]) -> Steps[Requeue]:
    mark = plan.mark
    lost = yield from reschedule_lost(plan, service, rows)
    lost = replace_unhealthy(plan, service, rows) or lost
    if plan.mark != mark:
        return "next plan"  # Their slots are free then.
    if STATE_TRAITS[service.state].runs:
        end_waits(plan, service, rows)
        is_failing = yield from move_failing(plan, service, rows)
        if plan.mark != mark:
            return "next plan"
        rows, delay = yield from migrate(plan, service, rows)
        lost = lost or delay or ("next plan" if is_failing else None)
    if is_global(service.launch.labels) and STATE_TRAITS[service.state].runs and runs_containers(service):
        scale, rows = keep_on_each_host(plan, service, rows)
        service = msgspec.structs.replace(service, scale=scale)
    if service.upgrade is not None and STATE_TRAITS[service.state].upgrades:
        requeue = yield from plan_upgrade(plan, service, service.upgrade, rows)
        return _rotate_during_upgrade(plan, service, rows) or lost or requeue
    if service.succession is not None and STATE_TRAITS[service.state].upgrades:
        requeue = yield from plan_to_service_upgrade(plan, service, service.succession, rows)
        return _rotate_during_upgrade(plan, service, rows) or lost or requeue
    if service.restart is not None and service.state == "restarting":
        return (yield from plan_restart(plan, service, service.restart, rows))
    if STATE_TRAITS[service.state].runs:
        requeue = yield from _run(plan, service, rows)
        return lost or requeue
    if service.state == "removing":
        _remove(plan, service, rows)
    else:
        _stop(plan, service, rows)
    return "change"


def plan_stacks(plan: PlanBuilder, besides: Collection[int] = ()) -> Steps[None]:
    """Finish the removal of stacks whose services are all removed; skip the ids in `besides`."""
    removing = [row.id for row in plan.state.stacks.values() if row.state == "removing" and row.id not in besides]
    yield
    if removing:
        busy = {service.stack_id for service in plan.state.services.values() if service.removed is None}
        for stack_id in removing:
            if stack_id not in busy:
                plan.emit(FinishStackRemoval(id=stack_id))


def plan_container(plan: PlanBuilder, row: Container) -> Steps[Requeue]:
    """Assign a host to a standalone container that has none, or record in its message why no host fits.

    Return the event after which to plan the container again.
    """
    if row.host_id is not None or row.removed is not None:
        return "change"
    error_report = PlaceContainer(id=row.id, placement=None, why=CANNOT_PLAN)
    return (yield from _guard(plan, row, _place(plan, row), error_report))


def _place(plan: PlanBuilder, row: Container) -> Steps[Requeue]:
    yield
    if plan.scheduler.volumes.awaits_search(VolumeUnit.of(plan.state, row)):
        return "room"
    placement = plan.scheduler.search(row.environment_id, row.launch).place()
    if isinstance(placement, Unschedulable):
        if row.message != placement.why:
            plan.emit(PlaceContainer(id=row.id, placement=None, why=placement.why))
        return "room"
    plan.emit(PlaceContainer(id=row.id, placement=placement, why=f"{row.title} has no host yet"))
    plan.reserve(row, placement)
    return "change"


def _run(plan: PlanBuilder, service: Service, rows: list[Container]) -> Steps[Requeue]:
    status = yield from reconcile_scale(plan, service, rows)
    if rotation := rotate_secrets(plan, service, status.staying):
        unfinished = "updating-active" if service.state == "active" else service.state
        set_status(plan, service, unfinished, status.problem or rotation.message)
        if rotation.requeue is not None:
            return rotation.requeue
    elif status.has_started:
        # As in Rancher.  Its clients start the next service only then, and this one may need that one to get healthy.
        set_status(plan, service, "active", None if status.has_settled else find_problem(plan, status.staying))
    else:
        state = "updating-active" if service.state == "active" and status.is_lacking else service.state
        set_status(
            plan, service, state, status.problem or find_problem(plan, status.staying), is_stuck=bool(status.problem)
        )
    may_grow = is_global(service.launch.labels) and depends_on_neighbours(plan, service)
    return "change" if status.problem is None and not may_grow else "room"


def _rotate_during_upgrade(plan: PlanBuilder, service: Service, rows: list[Container]) -> Requeue | None:
    """Rotate secrets while an upgrade waits for the user; state and message stay those of the upgrade."""
    rotation = rotate_secrets(plan, service, rows)
    return None if rotation is None else rotation.requeue


def _stop(plan: PlanBuilder, service: Service, rows: list[Container]) -> None:
    """Stop the containers of an inactive service, and keep them."""
    for row in rows:
        if row.desired == "running":
            plan.emit(SetContainerDesired(id=row.id, desired="stopped", why=f"service {service.name} is stopped"))
    if service.state == "inactive":
        return
    running = [row for row in rows if row.desired != "stopped" or row.seen.status in ("running", "pulling")]
    if running:
        set_status(plan, service, service.state, explain_unreachable(plan, running))
    else:
        set_status(plan, service, "inactive", None)


def _remove(plan: PlanBuilder, service: Service, rows: list[Container]) -> None:
    for row in rows:
        if row.desired != "removed":
            plan.emit(removal(row, f"service {service.name} is removed"))
    if rows:
        set_status(plan, service, "removing", explain_unreachable(plan, rows))
    else:
        set_status(plan, service, "removed", None)
