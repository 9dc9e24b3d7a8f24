"""Rolling restart: restarts a service's existing containers in batches, with a pause between the batches."""

from node.commands import RestartContainer
from node.model import Container, RollingRestart, Service
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.services.steps import Requeue, find_problem, has_settled, reconcile_scale, set_status
from node.state.tables.drains import is_past_drain_deadline
from node.steps import Steps


def plan_restart(plan: PlanBuilder, service: Service, restart: RollingRestart, rows: list[Container]) -> Steps[Requeue]:
    """Add the next step of a rolling restart to `plan`, and return when to plan the service again.

    `rows` are the service's containers. The next batch restarts once the previous batch is ready and the pause is over.
    Containers that have started since the restart was requested count as done. This also maintains the service's scale
    and status message, and sets it `active` at the end.
    """
    status = yield from reconcile_scale(plan, service, rows)
    if status.problem is not None:
        set_status(plan, service, service.state, status.problem)
        return "room"
    due = {row.id: [part for part in _running(plan, row) if (part.since or 0) < restart.at] for row in status.staying}
    waiting = [row for row in status.staying if due[row.id]]
    done = f"{len(status.staying) - len(waiting)} of {service.scale} restarted"
    busy = [row for row in status.staying if row not in waiting and not _is_ready(plan, row)]
    if busy or status.is_lacking:
        set_status(plan, service, service.state, find_problem(plan, busy) or done)
        return "change"
    if not waiting:
        set_status(plan, service, "active", None)
        return "change"
    set_status(plan, service, service.state, done)
    pause_ends = max((row.since or 0 for row in status.staying if row not in waiting), default=0) + restart.interval_ms
    # If the clock was set back, the pause must still not be longer than the interval.
    if plan.now < pause_ends <= plan.now + restart.interval_ms:
        return "next plan"
    for row in waiting[: restart.batch_size]:
        for part in due[row.id]:
            plan.emit(RestartContainer(id=part.id))
    return "change"


def _running(plan: PlanBuilder, row: Container) -> list[Container]:
    """Return those of a container and its sidekicks that are to run: others have nothing to restart."""
    host = plan.state.hosts.get(row.host_id or 0)
    if host is not None and is_past_drain_deadline(host):
        return []
    return [part for part in plan.allocations.unit_of(row) if part.desired == "running"]


def _is_ready(plan: PlanBuilder, row: Container) -> bool:
    """Whether a container and its sidekicks run again."""
    return has_settled(plan, row) and all(map(_has_restarted, _running(plan, row)))


def _has_restarted(row: Container) -> bool:
    return row.seen.starts > row.restarts_wanted
