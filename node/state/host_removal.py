"""A host that holds data is removed only for a person who has agreed to lose it.  Pure."""

from collections.abc import Sequence

from node.commands import RemoveHost
from node.model import Host, RefusedError, State, control_plane_of
from node.state.resources.volumes import HostData, data_on_host

MAX_NAMED = 10
"""Volumes in a message, and users of each."""
LOSE_DATA_SINCE = 4


def describe_data(state: State, found: Sequence[HostData]) -> list[str]:
    """Return each volume or folder with its users, those with users first: `db (shop/db)`.

    An anonymous volume is called `VOLUME /its/path`, as in a Dockerfile.
    """
    return [
        _described(state, each) for each in sorted(found, key=lambda one: not (one.service_ids or one.container_ids))
    ]


def _described(state: State, data: HostData) -> str:
    services = (state.services[each] for each in data.service_ids[:MAX_NAMED])
    containers = (state.containers[each] for each in data.container_ids)
    users = [
        *(f"{state.stacks[row.stack_id].name}/{row.name}" for row in services),
        *(row.title for row in containers if row.service_id is None),
    ]
    name = f"VOLUME {data.path}" if data.kind == "anonymous" else data.name
    return f"{name} ({', '.join(users[:MAX_NAMED])})" if users else name


def is_only_control(state: State, host: Host) -> bool:
    """Whether no other host has the data of the environment's Kubernetes or Swarm."""
    hosts = (each for each in state.hosts.values() if each.environment_id == host.environment_id and not each.removed)
    return [each.id for each in hosts if each.orchestrator and each.orchestrator.is_control] == [host.id]


def describe_host_data(state: State, host: Host) -> list[str]:
    """Return all that is lost with a host, first the objects of its orchestrator."""
    found = describe_data(state, data_on_host(state, host.id))
    if not is_only_control(state, host):
        return found
    name = state.environments[host.environment_id].orchestration.capitalize()
    return [f"all objects of {name} (`node host deactivate {host.name}` hands them to another active host)", *found]


def summarize_data(state: State, host_id: int) -> str:
    """Return the data that is lost with a host in one line; empty if there is none."""
    found = describe_host_data(state, state.hosts[host_id])
    more = f" and {len(found) - MAX_NAMED} more" if len(found) > MAX_NAMED else ""
    return ", ".join(found[:MAX_NAMED]) + more


def check_has_no_data(state: State, host: Host) -> None:
    """Raise RefusedError, which names the data, if the host has some."""
    if data := summarize_data(state, host.id):
        safe = "keep the host, or move its data first (Volumes in docs/services.md)"
        raise RefusedError("Conflict", f"only {host.name} has {data}: {safe}; to give it up, add loseData=true")
    if _is_needed_by_etcd(state, host):
        safe = f"`node host deactivate {host.name}`, and wait until `node kubernetes status` shows it as a worker"
        message = f"etcd has no quorum without {host.name}: {safe}; to give Kubernetes up, add loseData=true"
        raise RefusedError("Conflict", message)


def _is_needed_by_etcd(state: State, host: Host) -> bool:
    """Members of hosts that were just removed count until etcd has removed them, too."""
    plane = control_plane_of(state, host.environment_id)
    voters = {each.host_id for each in plane.hosts if each.step in ("started", "voting", "member")} if plane else set()
    others = sum(each in state.hosts and state.hosts[each].up for each in voters - {host.id})
    return host.id in voters and 2 * others <= len(voters)


def host_removal(state: State, host: Host, *, lose_data: bool, who: str = "") -> RemoveHost:
    """Return the command, or raise RefusedError.  While hosts of earlier releases are left, this is the only check."""
    if not lose_data:
        check_has_no_data(state, host)
    return RemoveHost(id=host.id, lose_data=lose_data and state.feature_level >= LOSE_DATA_SINCE, who=who)
