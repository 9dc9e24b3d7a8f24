"""Failover: removes containers from hosts that are down or have no Docker, so that they are recreated elsewhere.

A host that returns removes its old containers without starting them. If only its Docker is unresponsive, running
containers stay, since moving them would run them twice. A service that has lost half or more of its containers fails
over at once. Other services wait for the setting `host.move.delay.seconds`, because DNS already omits the dead host and
the host may only be rebooting.
"""

from node.model import Container, Host, Service
from node.plan.engine_health import is_given_up
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.move_delay import move_delay
from node.plan.leader.placement.scheduler import Unschedulable
from node.plan.leader.services.steps import Requeue, has_settled, removal, why_unit_waits
from node.state.jobs import is_finished_job
from node.steps import Steps


def reschedule_lost(plan: PlanBuilder, service: Service, rows: list[Container]) -> Steps[Requeue | None]:
    """Add commands to `plan` that remove the service's containers (`rows`) from hosts that cannot run them.

    Normal scaling then creates the replacements. A container stays if it is stopped, `why_unit_waits` gives a reason,
    only its host's daemon is down, or no other host fits. Return when to plan again if a removal had to be postponed,
    otherwise None.
    """
    _give_up_hostless(plan, rows)
    lost = [row for row in rows if row.host_id is not None and _is_unavailable(plan, plan.state.hosts[row.host_id])]
    if not lost:
        return None
    requeue: Requeue | None = None
    search = plan.scheduler.search_for(service)
    delay = 0 if _is_urgent(plan, service, rows) else move_delay(plan.state)
    for row in lost:
        yield
        host = plan.state.hosts[row.host_id or 0]
        what = f"{host.name} is down" if not host.up else f"{host.name} has no working Docker"
        if host.up and any(part.seen.status == "running" for part in plan.allocations.unit_of(row)):
            continue
        if row.desired == "removed":
            plan.emit(removal(row, f"{what}, and removes it when it returns"))
        elif row.desired != "running" or not _must_move(plan, row, host) or why_unit_waits(plan, row) is not None:
            continue
        elif not host.up and plan.dead_for.get(host.node, delay) < delay:
            requeue = "next plan"
        elif isinstance(search.place(), Unschedulable):
            requeue = requeue or "room"
        elif plan.moves.take():
            plan.emit(removal(row, f"{what}: its containers move to other hosts"))
        else:
            requeue = "next plan"
    return requeue


def _give_up_hostless(plan: PlanBuilder, rows: list[Container]) -> None:
    for row in rows:
        if row.host_id is None and row.desired == "running" and not is_finished_job(row):
            plan.emit(removal(row, f"{row.title} is to run again, and its host was removed"))


def _is_urgent(plan: PlanBuilder, service: Service, rows: list[Container]) -> bool:
    """Whether at most half of a service works, for whatever reason."""
    return 2 * sum(row.desired == "running" and has_settled(plan, row) for row in rows) <= service.scale


def _is_unavailable(plan: PlanBuilder, host: Host) -> bool:
    return not host.up or is_given_up(host, plan.now)


def _must_move(plan: PlanBuilder, row: Container, host: Host) -> bool:
    """Whether a container is gone with its host, or has ended there and cannot start again."""
    return not has_settled(plan, row) if host.up else plan.is_lost(row)
