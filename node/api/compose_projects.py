"""Refuses new services from compose files while Docker Compose has a project of their stack's name with data.

The stack would start a second database beside the project's, or an empty one. The search for volumes cannot see that in
an anonymous volume, or in a relative path, which the stack keeps in a volume. `node compose up --adopt` takes a project
over safely.
"""

from collections.abc import Iterable, Iterator, Sequence, Set
from functools import cache
from typing import NamedTuple

from node import commands as c
from node.api.calls.call import Call
from node.compose.project import HASH
from node.http.server.errors import ApiError
from node.model import Host, ServiceConfig
from node.ports import ComposeContainer
from node.runtime.checkpoints import with_checkpoints
from node.state.rules.affinity import pinned_host
from node.state.rules.privileges import ANONYMOUS_VOLUME
from node.state.units import launches_of
from node.state.volumes.databases import is_known_server
from node.state.volumes.mounts import (
    comparable_name,
    is_folder,
    may_lose_data,
    sources_of,
)

IGNORE_COMPOSE = "ignoreCompose"
"""The query parameter that exempts containers, but no silent host: names between commas, or `true` to adopt all."""
REQUIRE_ALL_HOSTS = "requireAllHosts"
"""The query parameter with which every silent host refuses: for a client that has pinned the services on its own."""
MAX_NAMED = 8
"""Most containers, and most volumes and folders of each, that an error names."""


class _Creation(NamedTuple):
    """What a command adds to the cluster."""

    environment_id: int
    stack: str
    services: Sequence[ServiceConfig]
    stack_id: int | None = None
    """None for a new stack."""


class _Found(NamedTuple):
    """A container with data that Docker Compose has on a host."""

    host: Host
    container: ComposeContainer


async def check_no_compose_project(call: Call, command: c.AnyCommand, *, is_privileged: bool) -> None:
    """Raise ApiError if Docker Compose has a container with data for a service that `command` creates.

    Only a caller who `is_privileged` is told the containers' hosts and data.
    """
    if isinstance(command, c.Batch) or (new := _creation_in(call, command)) is None:
        return
    hosts = [host for host in call.index.owned("hosts", new.environment_id) if host.removed is None]
    replies = await call.node.volumes.find_compose_containers([host for host in hosts if host.up], new.stack)
    _check_silent_hosts(call, new, hosts, replies.keys())
    if (ignored := call.query.get(IGNORE_COMPOSE, "").split(",")) == ["true"]:
        return
    found = (_Found(host, each) for host in hosts for each in replies.get(host.id, ()) if each.name not in ignored)
    if conflicts := await _find_conflicts(call, new, found):
        if not is_privileged:
            raise ApiError("Conflict", _describe_briefly(new.stack))
        names = list(dict.fromkeys(each.container.name for each in conflicts[:MAX_NAMED]))
        raise ApiError("Conflict", _describe(conflicts, names), extra={"missing": names})


async def _find_conflicts(call: Call, new: _Creation, found: Iterable[_Found]) -> list[_Found]:
    """Return the project's containers whose data the new services might need, and would not get.

    Containers of any service count, since it may have been renamed. Only a stopped one can be exempt: if the stack has
    its service already, or if the cluster has taken over all its data, and its successor mounts that.
    """
    existing = call.index.services_of_stack.get(new.stack_id or 0, ())
    new_names, old_names = _names_of(new.services), _names_of(each for each in existing if each.removed is None)
    launches = (each for service in new.services for each in launches_of(service.launch, service.sidekicks))
    mounted = {name async for each in with_checkpoints(launches) for name in sources_of(each)}

    @cache
    def tracked_on(host_id: int) -> set[str]:
        host = call.state.hosts.get(host_id)  # It may have been purged since it answered.
        return set() if host is None else set(_data_on(call, host))

    def is_exempt(host: Host, container: ComposeContainer) -> bool:
        name = comparable_name(container.service)
        is_tracked = tracked_on(host.id).issuperset(container.data)
        if name in new_names:
            return is_tracked and mounted.issuperset(container.data)
        return is_tracked or name in old_names

    return [each async for each in with_checkpoints(found) if each.container.is_running or not is_exempt(*each)]


def _names_of(services: Iterable[ServiceConfig]) -> set[str]:
    """Return the `comparable_name` of each service and of each of its sidekicks."""
    return {comparable_name(name) for each in services for name in (each.name, *(one.name for one in each.sidekicks))}


def _check_silent_hosts(call: Call, new: _Creation, hosts: Sequence[Host], answered: Set[int]) -> None:
    """Raise ApiError if a host may have data of the stack that the search for volumes would not wait for.

    That is so if the client has pinned the services on its own, or if a database has no volume or folder.
    """
    units = (launches_of(each.launch, each.sidekicks) for each in new.services)
    launches = (launch for unit in units if not any(pinned_host(each.labels) for each in unit) for launch in unit)
    has_unnamed = any(is_known_server(each) and not (may_lose_data(each) or sources_of(each)) for each in launches)
    silent = [host.name for host in hosts if host.id not in answered and host.may_hide_data]
    if silent and (has_unnamed or call.query.get(REQUIRE_ALL_HOSTS) == "true"):
        advice = "try again when it is up, or choose a host, as with `node compose up --on HOST`"
        raise ApiError(
            "Conflict", f"no answer from {_join(', ', silent)}, which may have data of {new.stack}: {advice}"
        )


def _creation_in(call: Call, command: c.AnyCommand) -> _Creation | None:
    """Return the services that a command creates from compose files; None if there are none."""
    match command:
        case c.CreateStack() if command.services:
            return _Creation(command.environment_id, command.name, command.services)
        case c.CreateService() if HASH in command.launch.labels and (stack := call.state.stacks.get(command.stack_id)):
            return _Creation(stack.environment_id, stack.name, [command], stack.id)
        case c.UpgradeStack() if command.services and (stack := call.state.stacks.get(command.id)):
            return _Creation(stack.environment_id, stack.name, command.services, stack.id)
        case c.DeployRelease() if command.upgrade is not None:
            return _creation_in(call, command.upgrade)
        case _:
            return None


def _data_on(call: Call, host: Host) -> Iterator[str]:
    """Yield the volumes and folders of a host that the cluster uses, or has used."""
    yield from (row.name for row in call.state.volumes.values() if row.host_id == host.id and not row.is_disposable)
    yield from host.outdated_volumes


def _describe(conflicts: Sequence[_Found], names: Sequence[str]) -> str:
    with_folders = [host.name for host, container in conflicts if any(map(is_folder, container.data))]
    here = f" --here` in its folder on {with_folders[0]}" if with_folders else "`"
    advice = (
        f"take the project over with `node compose up -d --adopt{here}, or use another name; to go on without all that"
        f" data, add {' '.join(f'--abandon-data {name}' for name in names)}, or remove the containers"
    )
    return f"Docker Compose has {_join('; ', [_title(*each) for each in conflicts])}: {advice}"


def _title(host: Host, container: ComposeContainer) -> str:
    data = [path if ANONYMOUS_VOLUME.match(source) else source for source, path in container.data.items()]
    return f"{container.name} on {host.name}, with data in {_join(', ', data)}"


def _join(separator: str, names: Sequence[str]) -> str:
    more = [f"and {len(names) - MAX_NAMED} more"] if len(names) > MAX_NAMED else []
    return separator.join((*names[:MAX_NAMED], *more))


def _describe_briefly(stack: str) -> str:
    advice = "ask an owner to adopt it or to remove its containers, or use another name"
    return f"a host has a Docker Compose project {stack} with data: {advice}"
