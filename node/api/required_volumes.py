"""Refuses a request that mounts an external volume, or a folder with `create_host_path: false`, which no host has.

Such mounts have the option NO_CREATE. While a host is silent nothing is refused here, since it may have the data; the
host that is to run the container checks again.
"""

from collections import defaultdict
from collections.abc import Iterator
from posixpath import normpath

from node import commands as c
from node.api.calls.call import Call
from node.http.server.errors import ApiError
from node.model import LaunchConfig, State
from node.runtime.checkpoints import with_checkpoints
from node.state.rules.bounds import MAX_VOLUMES
from node.state.rules.engine import required_sources
from node.state.units import launches_of
from node.state.volumes.mounts import MAX_NAME, is_folder


async def check_required_volumes(call: Call, command: c.AnyCommand, *, is_privileged: bool) -> None:
    """Raise ApiError if neither the state nor any host knows a volume or folder that `command` requires.

    Folders are looked for only if the caller `is_privileged`, because the outcome tells which paths the hosts have.
    """
    wanted = defaultdict[int, set[str]](set)
    async for environment_id, launch in with_checkpoints(_launches_in(call.state, command)):
        for name in required_sources(launch):
            if is_privileged or not is_folder(name):
                wanted[environment_id].add(normpath(name))
    for environment_id, names in wanted.items():
        if name := min(await _find_missing(call, environment_id, names), default="")[:MAX_NAME]:
            detail = (
                f"no host has {name}, and `create_host_path` is false: create or mount it on a host"
                if is_folder(name)
                else f"no host has the external volume {name}: check its name, or run `docker volume create {name}`"
            )
            raise ApiError("InvalidReference", detail, field="dataVolumes")


async def _find_missing(call: Call, environment_id: int, names: set[str]) -> set[str]:
    async for row in with_checkpoints(call.state.volumes.values()):
        if row.environment_id == environment_id and row.removed is None and row.state != "unbound":
            names -= {row.name, row.alias}
    hosts = [host for host in call.index.owned("hosts", environment_id) if host.removed is None]
    if not 0 < len(names) <= MAX_VOLUMES or not all(host.up for host in hosts):
        return set()
    replies = await call.node.volumes.find(hosts, names)
    return names.difference(*replies.values()) if len(replies) == len(hosts) else set()


def _launches_in(state: State, command: c.AnyCommand | None) -> Iterator[tuple[int, LaunchConfig]]:
    """Yield the launch configs of a command and of those nested in it, each after the id of its environment."""
    owner = 0
    launches: list[LaunchConfig] = []
    nested: tuple[c.AnyCommand | None, ...] = ()
    match command:
        case c.CreateContainer():
            owner, launches = command.environment_id, [command.launch]
        case c.CreateService() if stack := state.stacks.get(command.stack_id):
            owner, launches = stack.environment_id, [*launches_of(command.launch, command.sidekicks)]
        case c.UpgradeService() if service := state.services.get(command.id):
            owner = state.stacks[service.stack_id].environment_id
            launches = [*launches_of(command.launch, command.sidekicks)]
        case c.CreateStack():
            owner = command.environment_id
            launches = [one for each in command.services for one in launches_of(each.launch, each.sidekicks)]
        case c.UpgradeStack() if stack := state.stacks.get(command.id):
            owner, nested = stack.environment_id, command.changes
            launches = [one for each in command.services for one in launches_of(each.launch, each.sidekicks)]
        case c.DeployRelease():
            nested = (command.upgrade, *command.changes)
        case c.Batch():
            nested = command.commands
    yield from ((owner, each) for each in launches)
    for each in nested:
        yield from _launches_in(state, each)
