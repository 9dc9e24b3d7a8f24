"""Refuses new services from compose files while Docker Compose has a project of their stack's name with data.

The stack would start a second database beside the project's, or an empty one. node.api.existing_volumes cannot see that
in an anonymous volume, or in a relative path, which the stack keeps in a volume. `node compose up --adopt` takes a
project over safely. A host that does not answer may have such a project, so it refuses every service that would get an
anonymous volume, from its own configuration or from its image.
"""

from collections.abc import Iterable, Iterator, Sequence, Set
from functools import cache
from posixpath import normpath
from typing import NamedTuple

import trio

from node import commands as c
from node.api.calls.call import Call
from node.api.existing_volumes import awaited_hosts, check_none_silent, silent_hosts
from node.compose.project import HASH
from node.http.server.errors import ApiError
from node.model import Host, LaunchConfig, PullTask, ServiceConfig
from node.ports import ComposeContainer
from node.runtime.checkpoints import with_checkpoints
from node.state.resources.volumes import (
    MAX_NAME,
    comparable_name,
    is_folder,
    local_data,
    may_lose_data,
    mounts_with_targets,
    sources_of,
)
from node.state.rules.databases import database_kind
from node.state.rules.privileges import ANONYMOUS_VOLUME
from node.state.service_kinds import runs_containers
from node.state.units import launches_of

IGNORE_COMPOSE = "ignoreCompose"
"""The query parameter that exempts all containers that were found, with the value `true`, but no silent host."""
REQUIRE_ALL_HOSTS = "requireAllHosts"
"""The query parameter with which every silent host refuses: for a client that has pinned the services on its own."""
MAX_NAMED = 8
"""Most containers, and most volumes and folders of each, that an error names."""
MAX_PULLED = 16
"""Most images that one request pulls."""
PULL_TIMEOUT = 15.0
"""Seconds that a request waits for its pulls, which go on afterwards. Clients give up after 30."""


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
    await _check_silent_hosts(call, command, new, hosts, replies.keys())
    if call.query.get(IGNORE_COMPOSE) == "true":
        return
    found = (_Found(host, each) for host in hosts for each in replies.get(host.id, ()))
    if conflicts := await _find_conflicts(call, new, found):
        raise ApiError("Conflict", _describe(conflicts) if is_privileged else _describe_briefly(new.stack))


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


async def _check_silent_hosts(
    call: Call, command: c.SingleCommand, new: _Creation, hosts: Sequence[Host], answered: Set[int]
) -> None:
    """Raise ApiError if a service with an anonymous volume must wait for a host whose id is not in `answered`.

    The other hosts tell which volumes an image declares, after a pull if necessary. An unknown image is refused.
    """
    if not (silent := silent_hosts(hosts, answered)):
        return
    if call.query.get(REQUIRE_ALL_HOSTS) == "true":
        check_none_silent(silent, f"data of the stack {new.stack}")
    at_risk = [
        (service, launch, allowed)
        async for service in with_checkpoints(each for each in new.services if runs_containers(each))
        if (allowed := awaited_hosts(launches_of(service.launch, service.sidekicks), silent))
        for launch in launches_of(service.launch, service.sidekicks)
        if not (launch.is_balancer or may_lose_data(launch))
    ]
    images, others = {launch.image for _, launch, _ in at_risk}, [host for host in hosts if host.id in answered]
    declared = await call.node.volumes.find_image_volumes(others, images)
    if outcomes := await _pull(call, command, new.environment_id, images - declared.keys()):
        declared |= await call.node.volumes.find_image_volumes(others, outcomes)
    async for service, launch, allowed in with_checkpoints(at_risk):
        if paths := _anonymous_paths(launch, declared.get(launch.image, ())):
            data = f"the data in {min(paths)[:MAX_NAME]} of {service.name}, if Docker Compose has run it there"
            check_none_silent(allowed, data)
        if database_kind(launch.image) and not local_data(launch):  # Its mount may have been dropped from the files.
            check_none_silent(allowed, f"the data of {service.name}, if Docker Compose has run it there")
        if launch.image not in declared:
            why = outcomes.get(launch.image, "too many images at once")
            check_none_silent(allowed, f"data of {service.name}, whose image was not checked for volumes ({why})")


async def _pull(call: Call, cause: c.SingleCommand, environment_id: int, images: Set[str]) -> dict[str, str]:
    """Pull up to MAX_PULLED `images`, and wait at most PULL_TIMEOUT. Returns why each one may still be missing.

    A pull can move a tag, so it has the rights of the command that is its `cause`. Raises RefusedError without them.
    """
    replica, task_ids = call.node.replica, list[int]()
    unfinished = (row for row in replica.state.pull_tasks.values() if row.finished is None and row.mode == "all")
    under_way = {row.image: row.id for row in unfinished if row.environment_id == environment_id}
    for image in sorted(images)[:MAX_PULLED]:
        task = c.CreatePullTask(
            uuid=call.new_uuid(),
            environment_id=environment_id,
            image=image,
            who=cause.who,
            is_restricted=cause.is_restricted,
            confinement=cause.confinement,
        )
        task_ids.append(under_way.get(image) or (await replica.submit(task)).id or 0)

    def tasks() -> list[PullTask]:
        return [row for each in task_ids if (row := replica.state.pull_tasks.get(each))]

    with trio.move_on_after(PULL_TIMEOUT):
        while not all(row.finished or any(each.status == "done" for each in row.hosts) for row in tasks()):
            await replica.wait_changed(replica.state)
    return {row.image: _describe_pull(row) for row in tasks()}


def _describe_pull(task: PullTask) -> str:
    if task.finished is None:
        return "it is still being pulled, so another attempt in a minute may succeed"
    return next((each.message for each in task.hosts if each.message), "no other host has it")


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


def _anonymous_paths(launch: LaunchConfig, image_volumes: Iterable[str]) -> set[str]:
    """Return the paths at which a container gets an anonymous volume. `image_volumes` are those of its image."""
    mounted = {target for _, target, _ in mounts_with_targets(launch.data_volumes, with_system=True)}
    declared = (*image_volumes, *(each for each in launch.data_volumes if ":" not in each))
    return set(map(normpath, declared)).difference(mounted, map(normpath, launch.tmpfs))


def _data_on(call: Call, host: Host) -> Iterator[str]:
    """Yield the volumes and folders of a host that the cluster uses, or has used."""
    yield from (name for name, _ in host.volumes)
    yield from host.outdated_volumes
    yield from (name for row in call.index.containers_of_host.get(host.id, ()) for name in local_data(row.launch))


def _describe(conflicts: Sequence[_Found]) -> str:
    with_folders = [host.name for host, container in conflicts if any(map(is_folder, container.data))]
    here = f" --here` in its folder on {with_folders[0]}" if with_folders else "`"
    advice = (
        f"take the project over with `node compose up -d --adopt{here}, or use another name; to go on without all that"
        " data, add --abandon-data, or remove the containers"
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
