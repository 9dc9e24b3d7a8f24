"""Upgrades a service to another one: step by step its successor grows and it shrinks itself; a rollback goes back.

`rancher-compose upgrade OLD NEW`, section K of Rancher's features: from 2 to 5 containers in steps of 2 the scales are
(2,0) (2,2) (2,4) (1,4) (1,5) (0,5).  Together they never have fewer than the smaller of both scales.
"""

from node.commands import UpdateService
from node.model import Container, Service, ToServiceUpgrade
from node.plan.leader.builder import PlanBuilder, Steps
from node.plan.leader.services.failed_upgrades import find_way_out
from node.plan.leader.services.steps import (
    Kept,
    Requeue,
    find_problem,
    has_settled,
    is_reachable,
    keep_scale,
    settle,
    units_of,
)
from node.state.service_states import STAGES


def next_scales(old: int, new: int, final: int, batch: int) -> tuple[int, int]:
    """Return the next scales of the service that goes and the one that comes, both unchanged at the end."""
    if new < final and old + new <= final:
        return old, min(new + batch, final)
    if old > 0:
        return old - min(batch, max(1, old + new - final), old), new
    return old, final


def plan_to_service_upgrade(
    plan: PlanBuilder, service: Service, upgrade: ToServiceUpgrade, rows: list[Container]
) -> Steps[Requeue]:
    """Keep the service's present scale, and take the next step once the service that comes has settled."""
    kept = yield from keep_scale(plan, service, rows)
    problem = kept.problem or find_problem(plan, kept.staying)
    successor = plan.state.services.get(upgrade.service_id)
    is_gone = successor is None or successor.removed is not None or successor.state == "removing"
    lacks_successor = f"its successor is gone: roll back, or remove {service.name}" if is_gone else None
    match service.state:
        case "finishing-upgrade":
            settle(plan, service, "active" if kept.has_settled else service.state, problem)
        case "canceling-upgrade":
            settle(plan, service, "canceled-upgrade", problem or lacks_successor)
        case "upgraded" | "canceled-upgrade":
            settle(plan, service, service.state, problem or lacks_successor)
            return "change" if kept.problem is None else "room"
        case _ if successor is not None and not is_gone:
            return _step(plan, service, successor, upgrade, kept)
        case "upgrading":
            settle(plan, service, service.state, lacks_successor)
        case _ if service.scale != upgrade.previous_scale:  # No other service has containers to wait for.
            plan.emit(UpdateService(id=service.id, scale=upgrade.previous_scale))
        case _:
            way_out = find_way_out(plan, service, None if kept.problem else kept.staying)
            settle(plan, service, "active" if kept.has_settled else service.state, problem, way_out)
    return "change"


def _step(plan: PlanBuilder, service: Service, successor: Service, upgrade: ToServiceUpgrade, kept: Kept) -> Requeue:
    """Change both scales by a batch.  The service that goes may be broken: that is why people upgrade and roll back."""
    goes_back = service.state == "rolling-back"
    going, coming = (successor, service) if goes_back else (service, successor)
    final = upgrade.previous_scale if goes_back else upgrade.final_scale
    scales = next_scales(going.scale, coming.scale, final, upgrade.batch_size)
    is_ready = kept.has_settled if goes_back else _serves(plan, successor)
    if not is_ready or _shrinks(plan, going):
        problem = kept.problem or find_problem(plan, kept.staying) if goes_back else successor.message
        told = f"{service.name} has {service.scale}, {successor.name} {successor.scale}"
        if not goes_back and not STAGES[successor.state].runs:
            problem = f"{successor.name} is {successor.state}: start it, or roll back"
        old = kept.staying if kept.problem is None else None
        settle(plan, service, service.state, problem or told, find_way_out(plan, service, old))
        return "next plan"
    if scales == (going.scale, coming.scale):
        settle(plan, service, "active" if goes_back else "upgraded", None)
        return "change"
    pause_ends = _last_change(plan, service, successor) + upgrade.interval_ms
    if not plan.now < pause_ends <= plan.now + upgrade.interval_ms:
        for row, scale in zip((going, coming), scales, strict=True):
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
    is_surplus = staying > service.scale and STAGES[service.state].runs
    return is_surplus or any(row.desired == "removed" and is_reachable(plan, row) for row in rows)


def _last_change(plan: PlanBuilder, *services: Service) -> int:
    """Return when a container of these services last changed its state."""
    rows = (row for each in services for row in plan.allocations.by_service.get(each.id, {}).values())
    return max((row.since or 0 for row in rows), default=0)
