"""Decides whether a service must wait for other services of its stack: for `depends_on`, or for their data.

Dependencies are checked only before the service's first container starts, and before the first container of an upgrade.
An upgrade waits only for run-once jobs and for services that are starting or upgrading, so that it can repair a service
whose database is down.
"""

from collections.abc import Sequence
from typing import NamedTuple

from node.commands import RollBackFailedUpgrade
from node.model import Container, DependencyCondition, Service
from node.plan.leader.builder import MAX_MESSAGE, PlanBuilder
from node.plan.leader.services.steps import set_status, why_unit_waits
from node.state.jobs import START_ONCE, has_ended, runs_once
from node.state.rules.affinity import is_global
from node.state.service_kinds import runs_containers
from node.state.service_states import OPEN_UPGRADE_STATES, STATE_TRAITS
from node.state.tables.health import container_health
from node.state.tables.upgrades import can_be_withdrawn
from node.state.units import resolve_sidekick_name
from node.state.volumes.single_writer import write_same_data
from node.steps import Steps

_GOALS = {"started": "start", "healthy": "be healthy", "completed": "complete"}
_MID_UPGRADE = ("upgrading", "canceling-upgrade", "canceled-upgrade")
"""States in which the containers of a service are not yet those that an upgrade of another one needs."""


class _Unmet(NamedTuple):
    """A dependency whose condition does not hold."""

    name: str
    problem: str
    """What is wrong; empty if it only takes time."""
    is_permanent: bool = False


def wait_for_dependencies(plan: PlanBuilder, service: Service, rows: Sequence[Container]) -> Steps[bool]:
    """Return whether `service`, whose containers are `rows`, must still wait for a dependency. This does not block.

    If it must wait, add a command to `plan` that names the dependency in the service's status message. Of several unmet
    dependencies, a failing one is named first.

    A waiting upgrade may also be rolled back, for either of two reasons: the dependency has failed for good, or the
    wait keeps a container on a dead host from being replaced.
    """
    upgrade = service.upgrade if service.state == "upgrading" and service.scale else None
    begins_upgrade = upgrade is not None and upgrade.after == service.create_index
    if not (begins_upgrade or service.state == "activating") or not (needs := _needs_of(plan, service)):
        return False
    # A failed upgrade may have stopped all containers: the service has had its first start all the same.
    runs = any(row.desired == "running" for row in rows) or (upgrade is not None and upgrade.superseded is not None)
    if runs and not begins_upgrade:
        return False
    waits = list[_Unmet]()
    for name, condition in sorted(needs.items()):
        yield
        if name not in service.skip_dependencies and (wait := _find_unmet(plan, service, name, condition, runs=runs)):
            waits.append(wait)
    if not waits:
        return False
    wait = max(waits, key=lambda each: (each.is_permanent, bool(each.problem)))
    message = ": ".join(filter(None, (f"waits for {wait.name} to {_GOALS[needs[wait.name]]}", wait.problem)))
    set_status(plan, service, service.state, message, is_stuck=wait.is_permanent)
    if runs and upgrade is not None and (can_be_withdrawn(service, upgrade) or upgrade.roll_back_after_ms):
        _give_up(plan, service, rows, wait)
    return True


def _needs_of(plan: PlanBuilder, service: Service) -> dict[str, DependencyCondition]:
    """Return a service's `depends_on`, and while a release is deployed, the targets of its links that change too."""
    release = plan.state.stacks[service.stack_id].open_release
    linked = release.order.get(service.name, ()) if release and release.state == "deploying" else ()
    return {**dict.fromkeys(linked, "started"), **service.depends_on}


def wait_for_previous_writer(plan: PlanBuilder, service: Service) -> Steps[bool]:
    """Return whether a service that a release starts must wait for one that it stops, as both write to the same data.

    That is so when a service is renamed, and when that is rolled back.
    """
    releases = plan.state.stacks[service.stack_id].releases
    watched = releases[-1].watched if releases else ()
    if service.state != "activating" or service.id not in watched:
        return False
    others = filter(None, map(plan.state.services.get, watched))
    for other in [each for each in others if each.state in ("deactivating", "removing")]:
        yield
        if write_same_data(service, other):
            set_status(plan, service, service.state, f"waits for {other.name} to stop, which writes to the same data")
            return True
    return False


def _find_unmet(
    plan: PlanBuilder, service: Service, name: str, condition: DependencyCondition, *, runs: bool
) -> _Unmet | None:
    """Return why a service waits for one dependency; `runs` says that it has containers, and is to be upgraded."""
    other = plan.service_named(service.stack_id, name)
    has_failed = other is not None and _has_failed(plan, other, name, condition)
    if runs and not has_failed:
        if other is not None and _was_rolled_back(other, service):
            return _Unmet(name, f"the upgrade of {other.name} is rolled back", is_permanent=True)
        if other is not None and other.state in _MID_UPGRADE:
            return _Unmet(name, ": ".join(filter(None, (f"it is {other.state}", other.message))))
        is_starting = other is not None and (other.state == "activating" or other.health == "initializing")
        if condition != "completed" and not is_starting:
            return None
    problem = _find_problem(plan, other, name, condition)
    return None if problem is None else _Unmet(name, problem, is_permanent=has_failed)


def _give_up(plan: PlanBuilder, service: Service, rows: Sequence[Container], wait: _Unmet) -> None:
    """Roll back an upgrade whose dependency has failed, or whose wait blocks recreating a lost container."""
    lost = next((row for row in rows if plan.is_lost(row) and not why_unit_waits(plan, row)), None)
    if wait.is_permanent:
        why = f"it was not upgraded, since it depends on {wait.name}: {wait.problem}"
    elif lost is not None:
        why = f"it was not upgraded: it lost {lost.title} while it waited for {wait.name}"
    else:
        return
    plan.emit(RollBackFailedUpgrade(id=service.id, why=why[:MAX_MESSAGE]))


def _was_rolled_back(other: Service, service: Service) -> bool:
    """Whether the upgrade of the dependency `other` was rolled back since that of `service` began."""
    is_withdrawn = bool(other.upgrade_failure) and other.state in OPEN_UPGRADE_STATES
    return (other.state == "rolling-back" or is_withdrawn) and (other.since or 0) >= (service.since or 0)


def _has_failed(plan: PlanBuilder, other: Service, name: str, condition: DependencyCondition) -> bool:
    """Whether the present version of a job that is to complete has ended with an error for good."""
    parts = _relevant_parts(other, name, condition) if condition == "completed" else set()
    rows = plan.allocations.by_service.get(other.id, {}).values()
    present = (row for row in rows if other.upgrade is None or other.upgrade.made(row.create_index))
    ended = (row for row in present if row.desired == "running" and row.sidekick in parts and has_ended(row))
    return other.state not in ("rolling-back", "restarting") and any(row.seen.exit_code != 0 for row in ended)


def _find_problem(plan: PlanBuilder, other: Service | None, name: str, condition: DependencyCondition) -> str | None:
    """Return None if the condition holds, else what is wrong; that is empty if it only takes time."""
    if other is None or other.state == "removing":
        return f"the stack has no service {name}; create it, or take it out of dependsOn"
    if other.schedule is not None:
        return "it is a scheduled job; take it out of dependsOn"
    if not STATE_TRAITS[other.state].runs:
        return f"it is stopped; `node service start {plan.state.stacks[other.stack_id].name}/{other.name}` starts it"
    parts = _relevant_parts(other, name, condition)
    if not parts:
        return f"it is kept running; give it the label {START_ONCE}=true"
    rows = plan.allocations.by_service.get(other.id, {}).values()
    wanted = [row for row in rows if row.desired == "running" and row.sidekick in parts]
    is_everywhere = is_global(other.launch.labels) and runs_containers(other)
    if is_everywhere:
        wanted = [row for row in wanted if not plan.is_lost(row)]
    lacking = sorted((row for row in wanted if not _holds(plan, row, condition)), key=lambda row: row.id)
    if lacking:
        return next(filter(None, (_describe_failure(plan, row) for row in lacking)), "")
    if len({row.number for row in wanted}) < (1 if is_everywhere else other.scale):
        return f"{other.name}: {other.message}" if other.message else ""
    # The containers that have completed are about to be replaced or run again.
    return "" if condition == "completed" and other.state in ("upgrading", "rolling-back", "restarting") else None


def _relevant_parts(other: Service, name: str, condition: DependencyCondition) -> set[str]:
    """Return the containers of each unit that count, by the names of sidekicks; "" is the primary."""
    launches = {"": other.launch} | {each.name: each.launch for each in other.sidekicks}
    named = resolve_sidekick_name(name, launches)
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
