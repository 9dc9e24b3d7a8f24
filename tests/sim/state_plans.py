"""What must hold of a leader's plan, judged by the state that it has seen."""

from collections.abc import Iterable

from node.commands import AddContainer, SingleCommand
from node.model import Container, Service, State
from tests.sim.state_upgrades import OWN_DATA


def why_wrong_plan(state: State, commands: Iterable[SingleCommand]) -> str | None:
    """Return which container is planned against the rules."""
    for command in commands:
        if not isinstance(command, AddContainer):
            continue
        service = state.services[command.service_id]
        homes = _hosts_with_data(state, service) if OWN_DATA in service.launch.data_volumes else set()
        if len(homes) == 1 and command.placement.host_id not in homes:
            return f"{service.name} gets an empty volume"
        if service.state == "activating" and not _wanted(state, service):
            for name in sorted(service.depends_on.keys() - service.skip_dependencies):
                other = _named(state, service, name)
                if other is None or (other.scale and not any(row.seen.starts for row in _wanted(state, other))):
                    return f"{service.name} starts before {name}"
    return None


def may_wait(state: State, service: Service) -> bool:
    """Whether a service says that it waits, and one of its dependencies gives it a reason."""
    if service.state != "activating" or not (service.message or "").startswith("waits for"):
        return False
    others = [_named(state, service, name) for name in service.depends_on]
    is_unwell = any(other is None or other.state != "active" or other.message for other in others)
    return is_unwell or "completed" in service.depends_on.values()  # The scene has no jobs.


def _hosts_with_data(state: State, service: Service) -> set[int]:
    rows = (row for row in state.containers.values() if OWN_DATA in row.launch.data_volumes)
    used = {row.host_id for row in rows if row.removed is None}
    hosts = (row for row in state.hosts.values() if row.environment_id == service.environment_id)
    name = OWN_DATA.partition(":")[0]
    used |= {row.host_id for row in state.volumes.values() if row.name == name and row.state == "bound"}
    return {row.id for row in hosts if row.removed is None and row.id in used}


def _named(state: State, service: Service, name: str) -> Service | None:
    beside = (row for row in state.services.values() if row.stack_id == service.stack_id and row.removed is None)
    return next((row for row in beside if row.name == name), None)


def _wanted(state: State, service: Service) -> list[Container]:
    return [row for row in state.containers.values() if row.service_id == service.id and row.desired == "running"]
