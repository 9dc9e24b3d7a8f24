"""Restarts the containers of a service whose secrets have new values, one after the other.

Level-triggered: hosts report the version of the files with which each container has started, and nothing else is
remembered.  Each start takes the latest values, so only running containers can be outdated.
"""

from collections.abc import Mapping

import msgspec

from node.commands import RestartContainer
from node.model import Container, Secret, Service
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.services.steps import Requeue, find_problem, has_settled, is_reachable
from node.state.jobs import may_repeat
from node.state.service_states import STEADY_STATES
from node.state.tables.drains import is_past_drain_deadline
from node.state.tables.secret_files import secrets_by_name, secrets_version

PAUSE_MS = 2000
"""How long a restarted container must run before the next is restarted.

A container that cannot use the new value usually exits within this time, which halts the rotation.
"""
WHY = "a secret has a new value"


class Rotation(msgspec.Struct, frozen=True):
    """The status of an unfinished secret rotation: the service's message, and when to plan again."""

    message: str
    requeue: Requeue | None = None
    """None if the rotation only waits for the state to change."""


def rotate_secrets(plan: PlanBuilder, service: Service, rows: list[Container]) -> Rotation | None:
    """Add to `plan` the restart of the next container with outdated secrets, if the service can spare it now.

    `rows` are the service's containers. Return the rotation's status, or None if no container is outdated or the
    service is busy with another operation. Containers on unreachable hosts are skipped until their hosts return.
    """
    parts = plan.allocations.by_service.get(service.id, {}).values()
    if service.state not in STEADY_STATES or not any(part.launch.secrets for part in parts):
        return None
    secrets = secrets_by_name(plan.state, service.environment_id)
    rows = [row for row in rows if _is_in_service(plan, row)]
    units = {row.id: [part for part in plan.allocations.unit_of(row) if part.desired == "running"] for row in rows}
    outdated = {row.id: [part for part in units[row.id] if _is_outdated(part, secrets)] for row in rows}
    waiting = [row for row in rows if outdated[row.id]]
    if not waiting:
        return None
    message = f"{WHY}: {len(waiting)} of {len(rows)} still have the old one"
    if restarting := [part for unit in units.values() for part in unit if _is_restarting(part)]:
        errors = (f"{part.title}: {part.seen.message}" for part in restarting if _has_error(part))
        return Rotation("; ".join(filter(None, (message, next(errors, None)))))
    # One that is in trouble goes first: the new value may be what it lacks.
    following = next((row for row in waiting if not has_settled(plan, row)), None)
    if following is None and not all(has_settled(plan, row) for row in rows):
        return Rotation("; ".join(filter(None, (message, find_problem(plan, rows)))))
    started = max((part.since or 0 for row in rows if not outdated[row.id] for part in units[row.id]), default=0)
    # If the clock was set back, the pause must still not be longer.
    if following is None and abs(plan.now - started) < PAUSE_MS:
        return Rotation(message, "next plan")
    for part in outdated[(following or waiting[0]).id]:
        plan.emit(RestartContainer(id=part.id, why=WHY))
    return Rotation(message)


def _is_in_service(plan: PlanBuilder, row: Container) -> bool:
    is_wanted = any(part.desired == "running" for part in plan.allocations.unit_of(row))
    is_there = is_reachable(plan, row) and not plan.is_lost(row)
    return is_wanted and is_there and not is_past_drain_deadline(plan.state.hosts[row.host_id or 0])


def _is_outdated(row: Container, secrets: Mapping[str, Secret]) -> bool:
    """Whether a container runs with old secrets and may be restarted.

    A run-once container is left to finish, unless its policy is `on-failure`, which many servers have.
    """
    may_restart = row.seen.status == "running" and may_repeat(row.launch)
    return may_restart and row.seen.secrets_version < secrets_version(row.launch, secrets)


def _has_error(row: Container) -> bool:
    """That a container has exited in the middle of its restart is no error."""
    return row.seen.message is not None and not row.seen.has_only_exited


def _is_restarting(row: Container) -> bool:
    return 0 < row.seen.starts <= row.restarts_wanted
