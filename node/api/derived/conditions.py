"""The `condition` of containers, services and stacks: how they really are, in one word, for all clients alike.

Rancher's `state` says what was asked for, or what a host said last.  It cannot tell a planned restart from a crash, or
a container that runs from one whose host is gone.  Here unknown is not running, and what is planned is no trouble.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Literal, get_args

from node.api.calls.call import Call
from node.api.definitions.definition import define
from node.api.derived.container_states import container_state
from node.api.derived.reach import is_reachable, runs
from node.model import Container, Host, Service, Stack
from node.plan.engine_health import answers
from node.state.service_states import STAGES
from node.state.tables.drains import as_its_host_runs_it
from node.state.tables.health import container_health

Condition = Literal[
    "down", "failed", "unknown", "stuck", "unhealthy", "degraded", "changing", "ok", "completed", "stopped"
]
CONDITIONS: tuple[Condition, ...] = get_args(Condition)
"""The worst first: of several conditions the first one counts."""
TROUBLES = frozenset(CONDITIONS[: CONDITIONS.index("changing")])
"""Those that need attention."""
CONDITION = define(
    "enum", options=CONDITIONS, is_filter=False, description="how it really is; those before `changing` need attention"
)
MAX_NAMED = 3
_RANK: Mapping[Condition, int] = {each: rank for rank, each in enumerate(CONDITIONS)}
_AT_REST = frozenset({"active", "upgraded", "canceled-upgrade"})


def _worst(conditions: Collection[Condition]) -> Condition:
    return min(conditions, key=_RANK.__getitem__, default="ok")


def _is_silent(call: Call, host: Host) -> bool:
    """Whether a host reports nothing; without a leader no one marks it down."""
    return not host.up or (not is_reachable(call, host) and call.consensus.stale_since is not None)


def container_condition(call: Call, row: Container) -> Condition:
    """Return the condition of a container; one that had ended or stopped is known also without its host."""
    host = None if row.host_id is None else call.state.hosts.get(row.host_id)
    if host is None:
        return as_reported(row)
    row = as_its_host_runs_it(host, row)
    if _is_silent(call, host) and container_state(row) not in ("stopped", "removed"):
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


def _containers_of(call: Call, service: Service) -> Sequence[Container]:
    return [row for row in call.index.containers_of_service.get(service.id, ()) if row.desired != "removed"]


def service_condition(call: Call, service: Service) -> Condition:
    """Return the condition of a service: `degraded` if some of its units are in trouble and others serve."""
    rows = _containers_of(call, service)
    if not STAGES[service.state].runs:
        if service.state in ("inactive", "removed"):
            return "stopped"
        return "stuck" if any(container_condition(call, row) == "unknown" for row in rows) else "changing"
    units: dict[str, Condition] = {}
    for row in rows:
        if row.desired == "running" or row.job_stop == "by-hand":
            condition, known = container_condition(call, row), units.get(row.deployment_unit)
            units[row.deployment_unit] = condition if known is None else _worst((known, condition))
    found = set(units.values())
    if found & TROUBLES:
        return "degraded" if "ok" in found else _without_service(call, rows, _worst(found))
    if service.is_stuck:
        return "stuck"
    return _worst(found) if service.state in _AT_REST or found == {"stopped"} else "changing"


def _without_service(call: Call, rows: Sequence[Container], worst: Condition) -> Condition:
    """Return the condition of a service in trouble of which no unit serves, as far as anyone knows."""
    if worst != "unknown":
        return worst
    # Containers outlive the daemon of their host, and its Docker.
    return "unknown" if any(runs(call, row) for row in rows) else "down"


def describe_failure(call: Call, service: Service) -> str | None:
    """Return what is wrong with the first container of a service that has failed, or of which nothing is known."""
    for row in _containers_of(call, service):
        match container_condition(call, row):
            case "failed":
                return f"{row.title}: {row.seen.message or f'exited with code {row.seen.exit_code}'}"
            case "unknown":
                return f"{row.title}: {describe_silence(call, row)}"
            case _:
                pass
    return None


def describe_silence(call: Call, row: Container) -> str:
    """Return who does not answer, of a container whose condition is `unknown`."""
    host = call.state.hosts[row.host_id or 0]
    silent = f"Docker on {host.name}" if host.up and not answers(host) else host.name
    return f"{silent} does not answer" + ("; the last known state is running" if row.seen.status == "running" else "")


def stack_condition(stack: Stack, services: Mapping[str, Condition]) -> Condition:
    """Return the condition of a stack from those of its services, by their names."""
    if stack.state != "active":
        return "stopped" if stack.state == "removed" else "changing"
    worst = _worst(services.values())
    return "degraded" if worst in TROUBLES and "ok" in services.values() else worst


def describe_troubles(services: Mapping[str, Condition]) -> str | None:
    """Return which services of a stack are in trouble, such as `db: down`."""
    said = [f"{name}: {condition}" for name, condition in services.items() if condition in TROUBLES]
    more = [f"and {len(said) - MAX_NAMED} more"] if len(said) > MAX_NAMED else []
    return ", ".join(said[:MAX_NAMED] + more) or None
