"""Derives a container's API state (docs/reference/processes.md) and its condition, a one-word health summary.  Pure."""

from collections.abc import Collection
from typing import Literal, get_args

from node.model import Container, State
from node.plan.engine_health import is_engine_responsive
from node.state.jobs import has_ended
from node.state.tables.drains import with_effective_desired
from node.state.tables.health import container_health
from protocol.ids import NodeId

Condition = Literal[
    "down", "failed", "unknown", "stuck", "unhealthy", "degraded", "changing", "ok", "completed", "stopped"
]
CONDITIONS: tuple[Condition, ...] = get_args(Condition)
"""All conditions, worst first.  When several apply, the worst wins."""
TROUBLES = frozenset(CONDITIONS[: CONDITIONS.index("changing")])
"""The conditions that need attention."""
_RUNNING = {"none": "creating", "pulling": "creating", "gone": "creating", "created": "starting"}


def container_state(row: Container) -> str:
    """Return the container's state in the API."""
    seen = row.seen.status
    if row.removed is not None:
        return "removed"
    if row.desired == "removed":
        return "stopping" if seen == "running" else "removing"
    if row.host_id is None and row.service_id is None:
        # It is placed as soon as a host fits, but its owner must hear of it now.
        return "requested" if row.message is None else "error"
    if seen == "error":
        return "error"
    if row.desired == "stopped":
        return "stopping" if seen == "running" else "stopped"
    if seen in ("running", "exited"):
        return _state_of_started(row)
    return _RUNNING[seen]


def _state_of_started(row: Container) -> str:
    is_due = row.seen.starts <= row.restarts_wanted
    if row.seen.status == "running":
        if is_due:
            return "restarting"
        return "paused" if row.seen.paused else "running"
    # An exited container of a service is restarted unless it runs once; a standalone one has its own restart policy.
    return "stopped" if has_ended(row) else "starting"


def condition_of(state: State, row: Container, silent: Collection[NodeId]) -> Condition:
    """Return a container's condition, taking into account whether its host's last report can still be trusted.

    The result is `unknown` if the host is down, unless the container was already stopped or removed. It is also
    `unknown` for a running container whose Docker does not respond. Nodes in `silent` count as down: they do not
    answer, but there is no leader to record that in the state.
    """
    host = None if row.host_id is None else state.hosts.get(row.host_id)
    if host is None:
        return reported_condition(row)
    row = with_effective_desired(host, row)
    if (not host.up or host.node in silent) and container_state(row) not in ("stopped", "removed"):
        return "unknown"
    return (
        "unknown"
        if row.seen.status == "running" and row.removed is None and not is_engine_responsive(host)
        else reported_condition(row)
    )


def reported_condition(row: Container) -> Condition:
    """Return a container's condition according to its host's last report."""
    seen = row.seen
    match container_state(row):
        case "paused" if seen.quiesced_for:
            return "changing"
        case "running":
            health = container_health(row)
            return "ok" if health in (None, "healthy") else "unhealthy" if health == "unhealthy" else "changing"
        case "stopped" if row.desired == "running":
            return "completed" if seen.exit_code == 0 else "failed"
        case "stopped" | "paused" | "removed":
            return "stopped"
        case "error":
            return "failed"
        case "starting" if seen.status == "exited" and (seen.step_failed or seen.starts > row.restarts_wanted):
            return "failed"
        case _:
            return "changing"
