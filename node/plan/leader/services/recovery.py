"""Replaces unhealthy containers of services, few at a time, as the strategy of their health check says."""

from collections.abc import Sequence

from node.commands import RestartContainer
from node.model import Container, Service
from node.model.health import REINITIALIZING_TIMEOUT
from node.plan.host.agent_steps import backoff_ms
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.services.steps import Requeue, has_settled, is_reachable, removal, why_unit_stays
from node.state.jobs import is_finished_job, is_job, may_repeat
from node.state.service_states import STEADY_STATES
from node.state.tables.health import container_health, health_now, is_still_initializing, unhealthy_reason

BATCH_DIVISOR = 10
"""A service's scale divided by this is how many containers may be replaced at a time; at least one."""
STARTING_MS = 60_000
"""Longest time, in milliseconds, for which a container that is still starting delays further replacements.

The limit is needed because the container may never become healthy.
"""


def replace_unhealthy(plan: PlanBuilder, service: Service, rows: Sequence[Container]) -> Requeue | None:
    """Add commands to `plan` that remove unhealthy containers, which normal scaling then replaces.

    `rows` are the service's containers, oldest first. A container that is pinned to its host, for example by its data,
    is restarted instead. Return "next plan" if a back-off has postponed a replacement, otherwise None. Nothing is done
    unless the service is in one of STEADY_STATES.
    """
    if service.state not in STEADY_STATES:
        return None
    running = [row for row in rows if row.desired == "running"]
    unhealthy = [part for row in running if is_reachable(plan, row) for part in _unhealthy_parts(plan, row)[:1]]
    if not unhealthy:
        return None
    starting = sum(any(_is_starting(plan, part) for part in plan.allocations.unit_of(row)) for row in running)
    busy = max(0, service.scale - len(running)) + starting
    healthy = sum(has_settled(plan, row) for row in running)
    due = [each for each in unhealthy if _may_replace(each, healthy)]
    replaceable = [each for each in due if not _is_too_soon(plan, each) and not _has_just_returned(plan, each)]
    for part in replaceable[: max(0, max(1, service.scale // BATCH_DIVISOR) - busy)]:
        if why_unit_stays(plan, part) is None:
            plan.emit(removal(part, f"unhealthy: {unhealthy_reason(part)}"))
        else:
            plan.emit(RestartContainer(id=part.id))
    return "next plan" if len(replaceable) < len(due) else None


def _is_too_soon(plan: PlanBuilder, row: Container) -> bool:
    """Whether a container must run longer before it is replaced: a check that always fails would keep hosts busy.

    The time grows with the number of containers that its slot had in the last minutes, and with its restarts.
    """
    age = plan.now - (row.since or row.created)
    # If the clock was set back, that must not add to the delay.
    return 0 <= age < backoff_ms(plan.count_replaced(row) + max(0, row.seen.starts - 1))


def _has_just_returned(plan: PlanBuilder, row: Container) -> bool:
    """Whether a container ran while its host was away, and has not had its reinitializing timeout since the return.

    The checks that failed during a partition say nothing about the container, and take some time to pass again.
    """
    returned = plan.state.hosts[row.host_id or 0].returned_at or 0
    check = row.health_check
    timeout_ms = REINITIALIZING_TIMEOUT if check is None else check.reinitializing_timeout_seconds * 1000
    return (row.since or row.created) < returned and 0 <= plan.now - returned < timeout_ms


def _unhealthy_parts(plan: PlanBuilder, row: Container) -> list[Container]:
    """Return the containers of a unit that are to be replaced as unhealthy; none of a job that must not run again."""
    if is_job(row) and (is_finished_job(row) or not may_repeat(row.launch)):
        return []
    unit = plan.allocations.unit_of(row)
    return [part for part in unit if _is_unhealthy(part) and not is_still_initializing(part, unit)]


def _is_unhealthy(row: Container) -> bool:
    """Whether a container was found unhealthy since it started; one that is only paused for a moment was not."""
    is_restarting = row.restarts_wanted >= row.seen.starts
    is_unhealthy = "unhealthy" in (row.seen.health, health_now(row).state)
    return row.seen.status == "running" and not is_restarting and is_unhealthy


def _is_starting(plan: PlanBuilder, row: Container) -> bool:
    """Whether a container is on its way: about to restart, not there yet, or not healthy yet."""
    if row.desired != "running" or not is_reachable(plan, row):
        return False
    is_due = row.restarts_wanted >= row.seen.starts
    if is_due and row.seen.status == "running":
        return True
    is_early = is_due or container_health(row) in ("initializing", "reinitializing")
    return is_early and plan.now - (row.since or row.created) < STARTING_MS


def _may_replace(row: Container, healthy: int) -> bool:
    check = row.launch.health_check
    if check is None or check.strategy == "recreate":
        return True
    quorum = check.recreate_on_quorum_strategy_config
    return check.strategy == "recreateOnQuorum" and healthy >= (quorum.quorum if quorum else 1)
