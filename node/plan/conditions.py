"""The state of a container in the API (docs/processes.md), and its condition: how it really is.  Pure."""

from collections.abc import Collection
from typing import Literal, get_args

from node.model import Container, State
from node.plan.engine_health import answers
from node.state.jobs import has_ended
from node.state.tables.drains import as_its_host_runs_it
from node.state.tables.health import container_health
from protocol.ids import NodeId

Condition = Literal[
    "down", "failed", "unknown", "stuck", "unhealthy", "degraded", "changing", "ok", "completed", "stopped"
]
CONDITIONS: tuple[Condition, ...] = get_args(Condition)
"""The worst first: of several conditions the first one counts."""
TROUBLES = frozenset(CONDITIONS[: CONDITIONS.index("changing")])
"""Those that need attention."""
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
    """Return the condition of a container; one that had ended or stopped is known also without its host.

    `silent` are the hosts that do not answer while there is no leader to mark them down.
    """
    host = None if row.host_id is None else state.hosts.get(row.host_id)
    if host is None:
        return as_reported(row)
    row = as_its_host_runs_it(host, row)
    if (not host.up or host.node in silent) and container_state(row) not in ("stopped", "removed"):
        return "unknown"
    return "unknown" if row.seen.status == "running" and row.removed is None and not answers(host) else as_reported(row)


def as_reported(row: Container) -> Condition:
    """Return the condition of a container by what its host has said last."""
    seen = row.seen
    match container_state(row):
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
