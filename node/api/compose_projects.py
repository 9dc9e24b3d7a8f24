"""Refuses new services from compose files while Docker Compose has a project of their stack's name with data.

The stack would start a second database beside the project's, or an empty one. node.api.existing_volumes cannot see that
in an anonymous volume, or in a relative path, which the stack keeps in a volume. `node compose up --adopt` takes a
project over safely. A host that does not answer counts if it has last reported such a project. Since that report may
be outdated, it always counts for a service that is known to have an anonymous volume.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from node import commands as c
from node.api.calls.call import Call
from node.api.existing_volumes import check_none_silent, silent_hosts
from node.compose.project import HASH
from node.http.server.errors import ApiError
from node.model import Host, LaunchConfig, ServiceConfig
from node.model.hosts import ANY_PROJECT
from node.ports import ComposeContainer
from node.runtime.checkpoints import with_checkpoints
from node.state.resources.volumes import comparable_name, is_folder, local_data, may_lose_data, sources_of
from node.state.rules.affinity import allows_host
from node.state.rules.databases import database_kind
from node.state.rules.privileges import ANONYMOUS_VOLUME
from node.state.units import launches_of
from protocol.messages import SINCE, Kind

IGNORE_COMPOSE = "ignoreCompose"
"""The query parameter that turns the check off, with the value `true`."""
ADOPTED = "adopted"
"""The query parameter that exempts only some services, by their names in Docker Compose, separated by commas."""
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
    if call.query.get(IGNORE_COMPOSE) == "true" or call.state.feature_level < SINCE[Kind.COMPOSE_CONTAINERS]:
        return
    if (new := _creation_in(call, command)) is None:
        return
    hosts = [host for host in call.index.owned("hosts", new.environment_id) if host.removed is None]
    replies = await call.node.volumes.find_compose_containers([host for host in hosts if host.up], new.stack)
    await _check_silent_hosts(silent_hosts(hosts, replies.keys()), new)
    adopted = set(call.query.get(ADOPTED, "").split(","))
    found = (_Found(host, each) for host in hosts for each in replies.get(host.id, ()) if each.service not in adopted)
    if conflicts := await _find_conflicts(call, new, found):
        message = _describe(conflicts, is_adopting=ADOPTED in call.query)
        raise ApiError("Conflict", message if is_privileged else _describe_briefly(new.stack))


async def _find_conflicts(call: Call, new: _Creation, found: Iterable[_Found]) -> list[_Found]:
    """Return the project's containers whose data the new services might need, and would not get.

    Containers of any service count, since it may have been renamed. Only a stopped one can be exempt: if the stack has
    its service already, or if the cluster has taken over all its data, and its successor mounts that.
    """
    existing = call.index.services_of_stack.get(new.stack_id or 0, ())
    new_names, old_names = _names_of(new.services), _names_of(each for each in existing if each.removed is None)
    launches = (each for service in new.services for each in launches_of(service.launch, service.sidekicks))
    mounted = {name async for each in with_checkpoints(launches) for name in sources_of(each)}

    def is_exempt(host: Host, container: ComposeContainer) -> bool:
        name = comparable_name(container.service)
        is_tracked = set(_data_on(call, host)).issuperset(container.data)
        if name in new_names:
            return is_tracked and mounted.issuperset(container.data)
        return is_tracked or name in old_names

    return [each async for each in with_checkpoints(found) if each.container.is_running or not is_exempt(*each)]


def _names_of(services: Iterable[ServiceConfig]) -> set[str]:
    """Return the `comparable_name` of each service and of each of its sidekicks."""
    return {comparable_name(name) for each in services for name in (each.name, *(one.name for one in each.sidekicks))}


async def _check_silent_hosts(silent: Sequence[Host], new: _Creation) -> None:
    """Raise ApiError if one of the `silent` hosts may have Docker Compose's data of a service that could run there."""
    names = {comparable_name(new.stack), ANY_PROJECT}
    with_project = [host for host in silent if not names.isdisjoint(host.facts.compose_projects)]
    async for service in with_checkpoints(new.services):
        launches = launches_of(service.launch, service.sidekicks)
        suspects = silent if any(map(_has_anonymous_volume, launches)) else with_project
        allowed = [host for host in suspects if allows_host(service.launch.labels, host.rule_labels)]
        check_none_silent(allowed, f"data of {service.name} from Docker Compose")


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


def _has_anonymous_volume(launch: LaunchConfig) -> bool:
    """Whether a container declares an anonymous volume, or is a common database, whose image does."""
    is_declared = any(":" not in each for each in launch.data_volumes)
    return not may_lose_data(launch) and (is_declared or bool(database_kind(launch.image) and not local_data(launch)))


def _data_on(call: Call, host: Host) -> Iterator[str]:
    """Yield the volumes and folders of a host that the cluster uses, or has used."""
    yield from (name for name, _ in host.volumes)
    yield from host.outdated_volumes
    yield from (name for row in call.index.containers_of_host.get(host.id, ()) for name in local_data(row.launch))


def _describe(conflicts: Sequence[_Found], *, is_adopting: bool) -> str:
    with_folders = [host.name for host, container in conflicts if any(map(is_folder, container.data))]
    here = f" --here` in its folder on {with_folders[0]}" if with_folders else "`"
    advice = f"take the project over with `node compose up -d --adopt{here}, or use another name"
    if is_adopting:
        advice = "--adopt takes over the containers of one host only, so move those and their data there first"
    return (
        f"Docker Compose has {_join('; ', [_title(*each) for each in conflicts])}: {advice}; to go on without all that"
        " data, add --abandon-data, or remove the containers"
    )


def _title(host: Host, container: ComposeContainer) -> str:
    data = [path if ANONYMOUS_VOLUME.match(source) else source for source, path in container.data.items()]
    return f"{container.name} on {host.name}, with data in {_join(', ', data)}"


def _join(separator: str, names: Sequence[str]) -> str:
    more = [f"and {len(names) - MAX_NAMED} more"] if len(names) > MAX_NAMED else []
    return separator.join((*names[:MAX_NAMED], *more))


def _describe_briefly(stack: str) -> str:
    advice = "ask an owner to adopt it or to remove its containers, or use another name"
    return f"a host has a Docker Compose project {stack} with data: {advice}"
