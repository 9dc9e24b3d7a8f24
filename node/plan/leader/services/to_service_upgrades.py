"""Service-to-service upgrades: scales a successor service up and the old one down in steps; a rollback reverses it.

This implements Rancher's `rancher-compose upgrade OLD NEW` (section K of its feature list). Going from 2 old to 5 new
containers in batches of 2, the (old, new) scales are (2,0) (2,2) (2,4) (1,4) (1,5) (0,5). Their sum never falls below
the smaller of the initial and the final scale.
"""

from node.commands import UpdateService
from node.model import Container, Service, ToServiceUpgrade
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.services.failed_upgrades import stuck_rollback_advice
from node.plan.leader.services.steps import (
    Requeue,
    ScaleStatus,
    find_problem,
    has_settled,
    is_reachable,
    reconcile_scale,
    set_status,
    units_of,
)
from node.state.service_states import STATE_TRAITS
from node.steps import Steps


def next_scales(old: int, new: int, final: int, batch: int) -> tuple[int, int]:
    """Return the scales of the outgoing and the incoming service after one more step of the upgrade.

    `old` and `new` are their current scales, `final` is the target for `new`, and `batch` the size of one step. Once
    the upgrade is complete, the result equals (`old`, `new`).
    """
    if new < final and old + new <= final:
        return old, min(new + batch, final)
    if old > 0:
        return old - min(batch, max(1, old + new - final), old), new
    return old, final


def plan_to_service_upgrade(
    plan: PlanBuilder, service: Service, upgrade: ToServiceUpgrade, rows: list[Container]
) -> Steps[Requeue]:
    """Add the next step of the upgrade or its rollback to `plan`, and return when to plan the service again.

    `service` is the old service, and `rows` its containers, which are kept at its current scale. The scales change only
    once the growing service is ready.
    """
    status = yield from reconcile_scale(plan, service, rows)
    problem = status.problem or find_problem(plan, status.staying)
    successor = plan.state.services.get(upgrade.service_id)
    is_gone = successor is None or successor.removed is not None or successor.state == "removing"
    lacks_successor = f"its successor is gone: roll back, or remove {service.name}" if is_gone else None
    match service.state:
        case "finishing-upgrade":
            set_status(plan, service, "active" if status.has_settled else service.state, problem)
        case "canceling-upgrade":
            set_status(plan, service, "canceled-upgrade", problem or lacks_successor)
        case "upgraded" | "canceled-upgrade":
            set_status(plan, service, service.state, problem or lacks_successor)
            return "change" if status.problem is None else "room"
        case _ if successor is not None and not is_gone:
            return _step(plan, service, successor, upgrade, status)
        case "upgrading":
            set_status(plan, service, service.state, lacks_successor)
        case _ if service.scale != upgrade.previous_scale:  # No other service has containers to wait for.
            plan.emit(UpdateService(id=service.id, scale=upgrade.previous_scale))
        case _:
            way_out = stuck_rollback_advice(plan, service, None if status.problem else status.staying)
            set_status(plan, service, "active" if status.has_settled else service.state, problem, way_out)
    return "change"


def _step(
    plan: PlanBuilder, service: Service, successor: Service, upgrade: ToServiceUpgrade, status: ScaleStatus
) -> Requeue:
    """Change the scales by one batch.  The outgoing service may be broken: that is why users upgrade and roll back."""
    is_rollback = service.state == "rolling-back"
    outgoing, incoming = (successor, service) if is_rollback else (service, successor)
    final = upgrade.previous_scale if is_rollback else upgrade.final_scale
    scales = next_scales(outgoing.scale, incoming.scale, final, upgrade.batch_size)
    is_ready = status.has_settled if is_rollback else _serves(plan, successor)
    if not is_ready or _shrinks(plan, outgoing):
        problem = status.problem or find_problem(plan, status.staying) if is_rollback else successor.message
        progress = f"{service.name} has {service.scale}, {successor.name} {successor.scale}"
        if not is_rollback and not STATE_TRAITS[successor.state].runs:
            problem = f"{successor.name} is {successor.state}: start it, or roll back"
        old = status.staying if status.problem is None else None
        set_status(plan, service, service.state, problem or progress, stuck_rollback_advice(plan, service, old))
        return "next plan"
    if scales == (outgoing.scale, incoming.scale):
        set_status(plan, service, "active" if is_rollback else "upgraded", None)
        return "change"
    pause_ends = _last_change(plan, service, successor) + upgrade.interval_ms
    if not plan.now < pause_ends <= plan.now + upgrade.interval_ms:
        for row, scale in zip((outgoing, incoming), scales, strict=True):
            if row.scale != scale:
                plan.emit(UpdateService(id=row.id, scale=scale))
    return "next plan"


def _serves(plan: PlanBuilder, service: Service) -> bool:
    """Whether all containers of a service run and are healthy: it is active before that."""
    wanted = (row for row in units_of(plan, service) if row.desired == "running" and is_reachable(plan, row))
    return service.state == "active" and all(has_settled(plan, row) for row in wanted)


def _shrinks(plan: PlanBuilder, service: Service) -> bool:
    """Whether containers of a service have yet to go, so that both services never have too many."""
    rows = units_of(plan, service)
    staying = sum(row.desired != "removed" for row in rows)
    is_surplus = staying > service.scale and STATE_TRAITS[service.state].runs
    return is_surplus or any(row.desired == "removed" and is_reachable(plan, row) for row in rows)


def _last_change(plan: PlanBuilder, *services: Service) -> int:
    """Return when a container of these services last changed its state."""
    rows = (row for each in services for row in plan.allocations.by_service.get(each.id, {}).values())
    return max((row.since or 0 for row in rows), default=0)
