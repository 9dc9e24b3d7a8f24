"""Computes the `condition` of containers, services and stacks: a one-word health summary, the same for all clients.

Rancher's `state` is what was requested, or what a host last reported.  It cannot tell a planned restart from a crash,
or a running container from one whose host is down.  In the condition, a container on a silent host is `unknown`, and a
planned change is `changing` rather than a fault.
"""

from collections.abc import Collection, Mapping, Sequence

from node.api.calls.call import Call
from node.api.definitions.definition import define
from node.api.derived.reach import is_container_running
from node.model import Container, Service, Stack
from node.plan.conditions import (
    CONDITIONS,
    TROUBLES as TROUBLES,
    Condition as Condition,
    condition_of,
    reported_condition as reported_condition,
)
from node.plan.engine_health import is_engine_responsive
from node.state.service_states import STATE_TRAITS

CONDITION = define(
    "enum",
    options=CONDITIONS,
    is_filter=False,
    description="a one-word summary of the actual health; the options before `changing` need attention",
)
"""The schema of the API field `condition`."""
MAX_NAMED = 3
"""Most services that `describe_troubles` names."""
_RANK: Mapping[Condition, int] = {each: rank for rank, each in enumerate(CONDITIONS)}
_STEADY_STATES = frozenset({"active", "upgraded", "canceled-upgrade"})


def _worst(conditions: Collection[Condition]) -> Condition:
    return min(conditions, key=_RANK.__getitem__, default="ok")


def container_condition(call: Call, row: Container) -> Condition:
    """Return the condition of the container `row`; `unknown` if its host's last report cannot be trusted."""
    return condition_of(call.state, row, call.node.lost() if call.node.replica.stale_since is not None else ())


def _containers_of(call: Call, service: Service) -> Sequence[Container]:
    return [row for row in call.index.containers_of_service.get(service.id, ()) if row.desired != "removed"]


def service_condition(call: Call, service: Service) -> Condition:
    """Return the condition of a service: `degraded` if some of its replicas are in trouble and others are `ok`."""
    rows = _containers_of(call, service)
    if not STATE_TRAITS[service.state].runs:
        if service.state in ("inactive", "removed"):
            return "stopped"
        return "stuck" if any(container_condition(call, row) == "unknown" for row in rows) else "changing"
    if service.schedule is not None and service.state in _STEADY_STATES:
        return "failed" if service.failed_run else "stuck" if service.open_run and service.open_run.message else "ok"
    units: dict[str, Condition] = {}
    for row in rows:
        if row.desired == "running" or row.job_stop == "by-hand":
            condition, known = container_condition(call, row), units.get(row.deployment_unit)
            units[row.deployment_unit] = condition if known is None else _worst((known, condition))
    found = set(units.values())
    if found & TROUBLES:
        return "degraded" if "ok" in found else _outage_condition(call, rows, _worst(found))
    if service.is_stuck:
        return "stuck"
    return _worst(found) if service.state in _STEADY_STATES or found == {"stopped"} else "changing"


def _outage_condition(call: Call, rows: Sequence[Container], worst: Condition) -> Condition:
    """Return the condition of a service in trouble of which no unit serves, as far as anyone knows."""
    if worst != "unknown":
        return worst
    # Containers outlive the daemon of their host, and its Docker.
    return "unknown" if any(is_container_running(call, row) for row in rows) else "down"


def describe_failure(call: Call, service: Service) -> str | None:
    """Describe the service's first container whose condition is `failed` or `unknown`; None if there is none."""
    if (run := service.failed_run or service.open_run) is not None:
        return f"run {run.number}: {run.message}" if run.message else None
    for row in _containers_of(call, service):
        match container_condition(call, row):
            case "failed":
                return f"{row.title}: {row.seen.message or f'exited with code {row.seen.exit_code}'}"
            case "unknown":
                return f"{row.title}: {describe_unknown_condition(call, row)}"
            case _:
                pass
    return None


def describe_unknown_condition(call: Call, row: Container) -> str:
    """Explain a container's condition `unknown`: its host, or Docker there, does not respond."""
    host = call.state.hosts[row.host_id or 0]
    silent = f"Docker on {host.name}" if host.up and not is_engine_responsive(host) else host.name
    return f"{silent} does not answer" + ("; the last known state is running" if row.seen.status == "running" else "")


def stack_condition(stack: Stack, services: Mapping[str, Condition]) -> Condition:
    """Return the condition of a stack; `services` maps the name of each of its services to its condition."""
    if stack.state != "active":
        return "stopped" if stack.state == "removed" else "changing"
    worst = _worst(services.values())
    return "degraded" if worst in TROUBLES and "ok" in services.values() else worst


def describe_troubles(services: Mapping[str, Condition]) -> str | None:
    """Return which services of a stack are in trouble, such as `db: down`."""
    troubles = [f"{name}: {condition}" for name, condition in services.items() if condition in TROUBLES]
    more = [f"and {len(troubles) - MAX_NAMED} more"] if len(troubles) > MAX_NAMED else []
    return ", ".join(troubles[:MAX_NAMED] + more) or None
