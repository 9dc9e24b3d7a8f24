"""Progress of a host's drain: which containers are moving, waiting for a placement or staying, and why."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Literal

from node.api.calls.ids import format_id
from node.model import Container, Drain, Host, LeftPod, State
from node.plan.engine_health import is_engine_responsive
from node.plan.leader.placement.staying import AwaitedJobs, why_awaits_upgrade, why_unit_stays
from node.state.jobs import has_ended
from node.state.rules.affinity import is_global
from node.state.service_states import STEADY_STATES

Progress = Literal["moving", "waiting", "staying", "stopped"]
"""How far one container is in leaving a host that is being drained.

`waiting`: the container cannot move at the moment.  `moving`: it is being replaced on another host, or is stopping.
`staying`: it is pinned to this host, and the drain does not wait for it.  `stopped`: the drain's deadline has passed,
and the container no longer runs.
"""
ContainersByService = Mapping[int, Sequence[Container]]
"""The containers of each service, on all hosts, by service id."""


def drain_values(
    state: State,
    drain: Drain,
    containers: Iterable[Container],
    of_service: ContainersByService,
    pods: Iterable[LeftPod] = (),
) -> dict[str, Any]:
    """Return a host's API field `drain`: state, deadline, and the progress of everything still on the host.

    `containers` are the host's containers; a container and its sidekicks (sidecars) share one entry.  `of_service` maps
    service ids to their containers on all hosts, to find replacements.  `pods` is the result of `pods_left`.
    """
    units: dict[str, list[Container]] = {}
    for row in containers:
        if row.removed is None and not row.launch.is_system:
            units.setdefault(row.deployment_unit or row.uuid, []).append(row)
    found, replacing, jobs = [], _replacements(units.values(), of_service), AwaitedJobs(state)
    for unit in units.values():
        first = next((row for row in unit if not row.sidekick), unit[0])
        # A container that is stopped for its move starts again if the stop has written data.
        if any(map(_is_active, unit)) or (first.desired == "stopped" and _is_wanted(replacing.get(first.id))):
            progress, why = (
                _progress_after_deadline(unit) if drain.is_over else _move_progress(state, jobs, first, unit, replacing)
            )
            found.append(
                {"id": format_id("container", first.id), "name": first.title, "progress": progress, "why": why}
                | {"isGlobal": is_global(first.launch.labels)}
            )
    found += [{"id": f"pod:{pod.name}", "name": pod.name, "progress": pod.progress, "why": pod.why} for pod in pods]
    is_busy = any(each["progress"] in ("moving", "waiting") for each in found)
    return {"containers": found, "deadline": drain.until, "state": "draining" if is_busy else "drained"}


def awaited_host_report(state: State, host: Host) -> str | None:
    """Return why a host may still run workloads that the state does not list, so that its drain is not done."""
    if host.up and host.may_run_leftovers and is_engine_responsive(host):
        return "it stops containers that were replaced while it was down; if this lasts, see `docker ps` there"
    is_starting = host.up and host.orchestrator is not None and host.orchestrator.phase == "starting"
    return "its orchestrator is starting" if is_starting else None


def pods_left(state: State, host: Host) -> Sequence[LeftPod]:
    """Return the Kubernetes pods that are still on `host`, which is being drained.

    Until the host has reported its pods, the result is one placeholder entry.  The result is empty if the host is down
    or does not run Kubernetes.
    """
    status = host.orchestrator
    if status is None or not host.up or state.environments[host.environment_id].orchestration != "kubernetes":
        return ()
    if status.left_pods is not None:
        return status.left_pods
    progress: Literal["staying", "moving"] = "staying" if status.phase == "problem" else "moving"
    return [LeftPod(name="its pods", progress=progress, why=status.message or "the host looks for them")]


def _replacements(units: Iterable[Sequence[Container]], of_service: ContainersByService) -> Mapping[int, Container]:
    """Return the containers that take the place of others, by the id of the old one."""
    services = {unit[0].service_id for unit in units} - {None}
    rows = (row for service_id in services for row in of_service.get(service_id or 0, ()))
    return {row.replaces: row for row in rows if row.replaces and row.removed is None and row.host_id is not None}


def _is_wanted(row: Container | None) -> bool:
    return row is not None and row.desired == "running"


def _is_active(row: Container) -> bool:
    """Whether a container runs, or is to run; one that has ended for good is no reason to wait."""
    if row.desired == "running" and row.seen.status == "exited":
        return not has_ended(row)
    return row.desired == "running" or row.seen.status == "running"


def _progress_after_deadline(unit: Iterable[Container]) -> tuple[Progress, str | None]:
    if any(row.seen.status == "running" for row in unit):
        return "moving", "it stops"
    return "stopped", "it starts again once the host is activated"


def _move_progress(
    state: State, jobs: AwaitedJobs, row: Container, unit: list[Container], replacing: Mapping[int, Container]
) -> tuple[Progress, str | None]:
    if row.desired != "running":
        return "moving", "it stops"
    service = None if row.service_id is None else state.services.get(row.service_id)
    if (why := why_unit_stays(jobs, service, unit)) is not None:
        return "staying", why
    if service is not None and (why := why_awaits_upgrade(service, unit)) is not None:
        return "waiting", why
    new = replacing.get(row.id)
    if new is not None and new.host_id is not None:
        detail = f": {new.seen.message}" if new.seen.message else ""
        return "moving", f"it starts on {state.hosts[new.host_id].name}{detail}"
    if service is not None and service.state not in STEADY_STATES:
        return "waiting", f"service {service.name} is {service.state}"
    return ("moving", None) if row.message is None else ("waiting", row.message)
