"""Refuses a new stack or service while Docker Compose has a project of the same name with data on one of the hosts.

The stack would start a second database beside the project's, or an empty one. node.api.existing_volumes cannot see that
in an anonymous volume, or in a relative path, which the stack keeps in a volume. `node compose up --adopt` takes a
project over safely. Hosts that do not answer are passed over here, and refuse any service that declares new data.
"""

from collections.abc import Iterator
from typing import NamedTuple

from node import commands as c
from node.api.calls.call import Call
from node.compose.project import HASH
from node.http.server.errors import ApiError
from node.model import Host, ServiceConfig, State
from node.ports import ComposeContainer
from node.runtime.checkpoints import with_checkpoints
from node.state.resources.volumes import comparable_name, is_folder, local_data
from node.state.rules.privileges import ANONYMOUS_VOLUME
from protocol.messages import SINCE, Kind

IGNORE_COMPOSE = "ignoreCompose"
"""The query parameter that turns the check off, with the value `true`."""
MAX_NAMED = 3
"""Most volumes and folders that an error names."""


class _Creation(NamedTuple):
    """What a command adds to the cluster."""

    environment_id: int
    stack: str
    services: frozenset[str] | None
    """The comparable names of the new services and their sidekicks; None if the whole stack is new."""


async def check_no_compose_project(call: Call, command: c.AnyCommand, *, is_privileged: bool) -> None:
    """Raise ApiError if Docker Compose has a container with data for a stack or service that `command` creates.

    A stopped container does not count if the cluster has all its data on that host, as after an adoption. Only a caller
    who `is_privileged` is told the container's host and data.
    """
    if call.query.get(IGNORE_COMPOSE) == "true" or call.state.feature_level < SINCE[Kind.COMPOSE_CONTAINERS]:
        return
    if (new := _creation_in(call.state, command)) is None:
        return
    hosts = [host for host in call.index.owned("hosts", new.environment_id) if host.removed is None and host.up]
    replies = await call.node.volumes.find_compose_containers(hosts, new.stack)
    found = ((host, each) for host in hosts for each in replies.get(host.id, ()))
    async for host, each in with_checkpoints(found):
        is_replaced = new.services is None or comparable_name(each.service) in new.services
        if is_replaced and (each.is_running or not set(_data_on(call, host)).issuperset(each.data)):
            raise ApiError("Conflict", _describe(host, each) if is_privileged else _describe_briefly(new.stack))


def _creation_in(state: State, command: c.AnyCommand) -> _Creation | None:
    """Return the stack, or the services from compose files, that a command creates; None if there are none."""
    match command:
        case c.CreateStack():
            return _Creation(command.environment_id, command.name, None)
        case c.CreateService() if HASH in command.launch.labels and (stack := state.stacks.get(command.stack_id)):
            return _Creation(stack.environment_id, stack.name, frozenset(_names_of(command)))
        case c.UpgradeStack() if stack := state.stacks.get(command.id):
            names = frozenset(name for each in command.services for name in _names_of(each))
            return _Creation(stack.environment_id, stack.name, names) if names else None
        case c.DeployRelease() if command.upgrade is not None:
            return _creation_in(state, command.upgrade)
        case _:
            return None


def _names_of(service: ServiceConfig) -> Iterator[str]:
    return map(comparable_name, (service.name, *(each.name for each in service.sidekicks)))


def _data_on(call: Call, host: Host) -> Iterator[str]:
    """Yield the volumes and folders of a host that the cluster uses, or has used."""
    yield from (name for name, _ in host.volumes)
    yield from (name for row in call.index.containers_of_host.get(host.id, ()) for name in local_data(row.launch))


def _describe(host: Host, container: ComposeContainer) -> str:
    titles = [path if ANONYMOUS_VOLUME.match(source) else source for source, path in container.data.items()]
    here = f" --here` in its folder on {host.name}" if any(map(is_folder, container.data)) else "`"
    return (
        f"Docker Compose has {container.name} on {host.name}, with data in {', '.join(titles[:MAX_NAMED])}: take the"
        f" project over with `node compose up -d --adopt{here}, or use another name; `node compose up --abandon-data`"
        " goes on anyway"
    )


def _describe_briefly(stack: str) -> str:
    return f"a host has a Docker Compose project {stack} with data: ask an owner to adopt it, or use another name"
