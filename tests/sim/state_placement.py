"""What must hold of placement and of health in the scene of the state, written without the scheduler's own rules."""

from collections import Counter
from collections.abc import Iterable

from node.commands import AddContainer, SetContainerDesired, SingleCommand
from node.model import Container, Service, State
from node.state.rules.affinity import GLOBAL_LABEL, HOST_LABEL

EVERYWHERE = {GLOBAL_LABEL: "true"}
ON_LABELLED = {HOST_LABEL: "a=b"}
APART = {"io.rancher.scheduler.affinity:container_label_ne": "role=lone", "role": "lone"}


def why_wrong_plan(command: SingleCommand, state: State) -> str | None:
    """Return which rule a planned command breaks in the state that its leader knew."""
    if isinstance(command, AddContainer):
        return _why_wrong_host(command, state)
    if isinstance(command, SetContainerDesired) and command.why.startswith("unhealthy"):
        row = state.containers[command.id]
        if row.launch.health_check is not None and row.launch.health_check.strategy == "none":
            return f"{row.title} is replaced although its strategy is none"
        if "unhealthy" not in (row.seen.health, row.health and row.health.state):
            return f"{row.title} is replaced although no check has failed"
    return None


def _why_wrong_host(command: AddContainer, state: State) -> str | None:
    service, host = state.services[command.service_id], state.hosts[command.placement.host_id]
    if service.launch.labels == ON_LABELLED and host.labels.get("a") != "b":
        return f"{service.name} goes to {host.name}, which lacks its label"
    for row in state.containers.values() if service.launch.labels == APART else ():
        is_there = row.host_id == host.id and row.desired == "running" and row.removed is None
        if is_there and row.launch.labels == APART and (row.service_id, row.number) != (service.id, command.number):
            return f"{service.name} goes beside {row.title}"
    return None


def why_not_everywhere(service: Service, rows: Iterable[Container], state: State) -> str | None:
    """Return which active host has more or less than one container of a global service that has settled."""
    found = Counter(row.host_id for row in rows if not row.sidekick)
    for host in state.hosts.values():
        if host.environment_id == service.environment_id and host.state == "active" and found[host.id] != 1:
            return f"{service.name} is global and has {found[host.id]} containers on {host.name}"
    return None
