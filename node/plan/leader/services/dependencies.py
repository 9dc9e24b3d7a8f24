"""Decides whether a service that is activated must wait for others of its stack, as its `depends_on` says.

It waits only before its first container starts.  What happens to the others later does not concern it.
"""

from collections.abc import Sequence

from node.model import Container, DependencyCondition, Service
from node.plan.leader.builder import PlanBuilder, Steps
from node.state.jobs import START_ONCE, has_ended, runs_once
from node.state.rules.affinity import is_global
from node.state.service_states import STAGES
from node.state.tables.health import container_health
from node.state.units import part_named

_GOALS = {"started": "start", "healthy": "be healthy", "completed": "complete"}


def why_it_waits(plan: PlanBuilder, service: Service, rows: Sequence[Container]) -> Steps[str | None]:
    """Return the message of a service that may start no container yet; a dependency in trouble is named first."""
    if not service.depends_on or not _is_before_start(service, rows):
        return None
    first = None
    for name, condition in sorted(service.depends_on.items()):
        yield
        lack = _find_lack(plan, plan.service_named(service.stack_id, name), name, condition)
        message = f"waits for {name} to {_GOALS[condition]}"
        if lack:
            return f"{message}: {lack}"
        if lack is not None:
            first = first or message
    return first


def _is_before_start(service: Service, rows: Sequence[Container]) -> bool:
    """An upgrade of a service that still waits must not start it either."""
    upgrade = service.upgrade if service.state == "upgrading" and service.scale else None
    begins = service.state == "activating" or (upgrade is not None and upgrade.after == service.create_index)
    return begins and not any(row.desired == "running" for row in rows)


def _find_lack(plan: PlanBuilder, other: Service | None, name: str, condition: DependencyCondition) -> str | None:
    """Return None if the condition holds, else what is wrong; that is empty if it only takes time."""
    if other is None or other.state == "removing":
        return f"the stack has no service {name}; create it, or take it out of dependsOn"
    if not STAGES[other.state].runs:
        return f"it is stopped; `node service start {plan.state.stacks[other.stack_id].name}/{other.name}` starts it"
    parts = _parts_meant(other, name, condition)
    if not parts:
        return f"it is kept running; give it the label {START_ONCE}=true"
    rows = plan.allocations.by_service.get(other.id, {}).values()
    wanted = [row for row in rows if row.desired == "running" and row.sidekick in parts]
    is_everywhere = is_global(other.launch.labels)
    if is_everywhere:
        wanted = [row for row in wanted if not plan.is_lost(row)]
    lacking = sorted((row for row in wanted if not _holds(plan, row, condition)), key=lambda row: row.id)
    if lacking:
        return next(filter(None, (_describe_failure(plan, row) for row in lacking)), "")
    if len({row.number for row in wanted}) < (1 if is_everywhere else other.scale):
        return f"{other.name}: {other.message}" if other.message else ""
    # The containers that have completed are about to be replaced or run again.
    return "" if condition == "completed" and other.state in ("upgrading", "rolling-back", "restarting") else None


def _parts_meant(other: Service, name: str, condition: DependencyCondition) -> set[str]:
    """Return the containers of each unit that count, by the names of sidekicks; "" is the primary."""
    launches = {"": other.launch} | {each.name: each.launch for each in other.sidekicks}
    named = part_named(name, launches)
    if condition != "completed":
        return {named}
    return {part for part, launch in launches.items() if runs_once(launch) and named in ("", part)}


def _holds(plan: PlanBuilder, row: Container, condition: DependencyCondition) -> bool:
    runs = row.seen.status == "running" and not plan.is_lost(row)
    match condition:
        case "started":
            return runs or has_ended(row)
        case "healthy":
            return runs and container_health(row) in (None, "healthy")
        case "completed":
            return has_ended(row) and row.seen.exit_code == 0


def _describe_failure(plan: PlanBuilder, row: Container) -> str | None:
    seen = row.seen
    if plan.is_lost(row):
        return f"the host of {row.title} is down"
    if seen.status == "error":
        return f"{row.title} has failed: {seen.message}"
    if seen.status == "exited" and seen.starts > row.restarts_wanted:
        code = "" if seen.exit_code is None else f" with code {seen.exit_code}"
        again = "" if has_ended(row) else " and starts again"
        return f"{row.title} exited{code}{again}; see `node logs {row.title}`"
    return f"{row.title} is unhealthy" if container_health(row) == "unhealthy" else None
