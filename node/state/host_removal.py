"""Safety checks for removing a host: losing its data or an orchestrator's quorum needs the user's consent.  Pure.

The *orchestrator* is an environment's Kubernetes or Swarm. A *control host* runs etcd or is a Swarm manager.
"""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from node.commands import RemoveHost
from node.lists import abbreviate
from node.model import Host, OrchestratorStatus, RefusedError, Remedy, State, Volume, control_plane_of, rescue_remedy
from node.state.volumes.databases import is_known_server
from node.state.volumes.mounts import is_within, service_exists, shared_folders
from node.state.volumes.standbys import StandbyView, all_standbys

MAX_NAMED = 10
"""Maximum number of volumes named in a message, and of services and containers named for each volume."""


class HostData(NamedTuple):
    """A volume that only one host has, with its existing services and the containers that are not gone."""

    volume: Volume
    service_ids: tuple[int, ...]
    container_ids: tuple[int, ...]


def data_on_host(state: State, host_id: int) -> tuple[HostData, ...]:
    """Return the data that would be lost with a host, sorted by kind and name. Scans all volumes and containers.

    Copies between which a user has yet to choose count. A host that is down may have written since it last said that a
    volume is empty, and a database server may have its data only in memory so far.
    """
    host, shared = state.hosts[host_id], shared_folders(state.settings)
    rows = (
        row
        for row in state.volumes.values()
        if row.state != "released" and host_id in (row.host_id, *row.found_host_ids)
    )
    relied_on = (row for row in rows if not (row.is_disposable or is_within(row.name, shared)))
    kept = {row.name: row for row in sorted(relied_on, key=lambda row: row.state == "bound")}.values()
    holders = {row.id: list[int]() for row in kept}
    for container in (row for row in state.containers.values() if row.host_id == host_id and row.removed is None):
        for volume_id in holders.keys() & container.volume_ids:
            holders[volume_id].append(container.id)
    return tuple(
        HostData(row, tuple(each for each in row.service_ids if service_exists(state, each)), tuple(holders[row.id]))
        for row in sorted(kept, key=lambda row: (row.kind, row.name))
        if row.content != "none"
        or not host.up
        or any(is_known_server(state.containers[each].launch) for each in holders[row.id])
    )


def describe_data(state: State, found: Sequence[HostData]) -> list[str]:
    """Describe each volume or folder in `found` with the services and containers that use it, as in `db (shop/db)`.

    Unused ones come last. An anonymous volume is called `VOLUME /its/path`, as in a Dockerfile.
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
    name = f"VOLUME {data.volume.path}" if data.volume.kind == "anonymous" else data.volume.name
    return f"{name} ({', '.join(users[:MAX_NAMED])})" if users else name


def _other_controls(state: State, host: Host) -> list[OrchestratorStatus]:
    """Return the statuses of the other control hosts that are up; one that is down may have been demoted."""
    others = (each for each in state.hosts.values() if each.environment_id == host.environment_id and each.up)
    statuses = (each.orchestrator for each in others if each.id != host.id and each.removed is None)
    return [each for each in statuses if each is not None and each.is_control]


def is_only_control(state: State, host: Host) -> bool:
    """Whether `host` is a control host and no other one is up, so that it may have the orchestrator's only data."""
    return host.orchestrator is not None and host.orchestrator.is_control and not _other_controls(state, host)


def describe_host_data(state: State, host: Host, *, is_given_up: bool = False) -> list[str]:
    """Describe the data that removing `host` would lose, one string for each volume or folder.

    If the host may have the only copy of its orchestrator's objects, an entry for those objects comes first. It says
    how to save them, unless a recovery gives the host up (`is_given_up`). Last is the data of
    Kubernetes pods, as the host has last reported it.
    """
    found = describe_data(state, data_on_host(state, host.id))
    found += host.orchestrator.pod_data if host.orchestrator else ()
    if not is_only_control(state, host):
        return found
    chosen = state.environments[host.environment_id].orchestration
    name = "its orchestrator" if chosen == "cattle" else chosen.capitalize()
    advice = "" if is_given_up else f" (`node host deactivate {host.name}` hands them to another active host)"
    return [f"all objects of {name}{advice}", *found]


def summarize_data(state: State, host_id: int) -> str:
    """Return the data that is lost with a host in one line; empty if there is none."""
    return abbreviate(describe_host_data(state, state.hosts[host_id]), MAX_NAMED)


def summarize_given_up(state: State, host_ids: Iterable[int]) -> dict[int, str]:
    """Return one line with the data of each host that a recovery gives up; empty for none.

    This is slow for a large state.
    """
    hosts = (state.hosts[each] for each in host_ids)
    return {host.id: abbreviate(describe_host_data(state, host, is_given_up=True), MAX_NAMED) for host in hosts}


def check_safe_to_remove(state: State, host: Host) -> None:
    """Raise RefusedError if removing `host` would lose data, or would cost its orchestrator the quorum.

    The error's message names the data that would be lost.
    """
    if data := summarize_data(state, host.id):
        safe = "keep the host, or move its data first (`node host drain --with-data`)"
        message = f"only {host.name} has {data}: {safe}; to give it up, add loseData=true"
        remedies = () if host.up else lost_host_remedies(state, host)
        raise RefusedError("Conflict", message, "loseData", remedies=remedies)
    if why := why_needed(state, host):
        raise RefusedError("Conflict", f"{why}; to go on all the same, add loseData=true", "loseData")


def why_needed(state: State, host: Host) -> str:
    """Return an error message if the orchestrator would have no quorum without `host`, otherwise an empty string."""
    name = state.environments[host.environment_id].orchestration
    if not (_is_needed_by_swarm if name == "swarm" else _is_needed_by_etcd)(state, host):
        return ""
    try_ = "bring back or remove the hosts that are down; if there are none, it gives up its role while it is inactive"
    return f"{name.capitalize()} has no majority without {host.name} (see `node {name} status`): {try_}"


def _is_needed_by_swarm(state: State, host: Host) -> bool:
    """Two others are a majority of three; of five, dead ones are soon replaced."""
    if host.orchestrator is None or not host.orchestrator.is_control:
        return False
    serving = sum(each.serves_api for each in _other_controls(state, host))
    return serving < (2 if host.up else 1)


def _is_needed_by_etcd(state: State, host: Host) -> bool:
    """Members of hosts that were just removed count until etcd has removed them, too."""
    plane = control_plane_of(state, host.environment_id)
    voters = {each.host_id for each in plane.hosts if each.step in ("started", "voting", "member")} if plane else set()
    others = sum(each in state.hosts and state.hosts[each].up for each in voters - {host.id})
    return host.id in voters and 2 * others <= len(voters)


def host_removal(state: State, host: Host, *, lose_data: bool, who: str = "") -> RemoveHost:
    """Return the command that removes a host, on behalf of the user named `who`.

    Unless the user has consented with `lose_data`, raise RefusedError if data or the orchestrator's quorum would be
    lost.
    """
    if not lose_data:
        check_safe_to_remove(state, host)
    return RemoveHost(id=host.id, lose_data=lose_data, who=who)


def lost_host_advice(state: State, host: Host, *, has_data: bool, stack_id: int | None = None) -> str:
    """Return what to do with a host that is down and may never return: fail over, rescue its data, or remove it.

    With `stack_id`, only that stack's failover is named.
    """
    copied = _copied_from(state, host) if has_data else ()
    failovers = abbreviate([describe_failover(each) for each in copied if stack_id in (None, each.row.id)], MAX_NAMED)
    return "; ".join(
        filter(None, (failovers and f"if you cannot wait, {failovers}", _last_resort(state, host, has_data)))
    )


def lost_host_remedies(state: State, host: Host) -> tuple[Remedy, ...]:
    """Return the ways to bring back the data of a host that is down: its stacks' failovers, and then its rescue."""
    failovers = tuple(map(_failover_remedy, _copied_from(state, host)[:MAX_NAMED]))
    return (*failovers, rescue_remedy(host.id, host.name)) if _has_repository(state, host) else failovers


def _copied_from(state: State, host: Host) -> list[StandbyView]:
    return [each for each in all_standbys(state) if each.primary is host and each.holder]


def _has_repository(state: State, host: Host) -> bool:
    repositories = state.backup_repositories.values()
    return any(each.environment_id == host.environment_id and each.removed is None for each in repositories)


def _failover_remedy(view: StandbyView) -> Remedy:
    return Remedy("fail-over", "environment", view.stack.id, view.stack.name)


def describe_failover(view: StandbyView) -> str:
    """Return the command that starts a stack without its primary, and what that loses."""
    command, holder = _failover_remedy(view).command, view.holder and view.holder.name
    moment = datetime.fromtimestamp(view.copied_at // 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
    text = f"`{command}` starts it on {holder}, and loses the writes after {moment}"
    if view.primary is None or view.primary.up or view.primary.since is None:
        return text
    seconds = max(0, view.primary.since - view.copied_at) // 1000
    return f"{text} ({f'{seconds} s' if seconds < 120 else f'{seconds // 60} min'} before the outage)"


def _last_resort(state: State, host: Host, has_data: bool) -> str:
    if has_data and _has_repository(state, host):
        return f"only if it is lost for good, `{rescue_remedy(host.id, host.name).command}` restores its backups"
    return f"only if it is lost for good, `node host rm {host.name}`{' says what goes with it' if has_data else ''}"
