"""Finds named volumes that exist on a host before the cluster knows them, and records that host as their home.

The API does this before it submits any command with a launch config. Otherwise the scheduler could choose another host,
where Docker would create an empty volume of the same name. Only volumes without a home are looked for, so a stale copy
never becomes a second home. If the hosts' replies leave the home in doubt, the request is refused.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import filterfalse
from typing import NamedTuple

from node import commands as c
from node.api.calls.call import Call
from node.http.server.errors import ApiError
from node.model import Host, LaunchConfig, ServiceConfig, Stack, State
from node.runtime.checkpoints import with_checkpoints
from node.state.resources.volume_claims import blocking_claim
from node.state.resources.volumes import local_volumes
from node.state.rules.affinity import allows_host, is_global
from node.state.rules.privileges import ANONYMOUS_VOLUME
from node.state.rules.single_writer import has_data_per_host
from node.state.units import launches_of

MAX_NAMED_HOSTS = 5
"""Most hosts that an error names."""
_PIN = "keep the service on one host, as with `node compose up --on HOST`"


class _Unit(NamedTuple):
    """A container with its sidekicks (sidecars), which share a host."""

    environment_id: int
    path: str
    """The `stack/service` of the unit; `/` for a stand-alone container."""
    launches: Sequence[LaunchConfig]


async def record_existing_volumes(call: Call, command: c.AnyCommand) -> None:
    """Ask the hosts for the new named volumes of `command`, and record the homes of the volumes that exist.

    Raises ApiError if a host that could have such a volume does not answer, or if its home is ambiguous.
    """
    if call.state.feature_level < c.RecordVolumeHomes.SINCE:
        return
    wanted: dict[int, dict[str, _Unit]] = {}
    async for unit in with_checkpoints(_units_in(call.state, command)):
        if not is_global(unit.launches[0].labels) and all(each.requested_host_id is None for each in unit.launches):
            names = (name for each in unit.launches for name in local_volumes(each))
            for name in filterfalse(ANONYMOUS_VOLUME.match, names):
                wanted.setdefault(unit.environment_id, {}).setdefault(name, unit)
    for environment_id, units in wanted.items():
        for name, host_ids in (await _find_homes(call, environment_id, units)).items():
            await call.node.replica.submit(c.RecordVolumeHomes(name=name, host_ids=host_ids))


def _unit_of(stack: Stack | c.CreateStack, name: str, config: ServiceConfig | c.UpgradeService) -> _Unit:
    return _Unit(stack.environment_id, f"{stack.name}/{name}", launches_of(config.launch, config.sidekicks))


def _units_in(state: State, command: c.AnyCommand) -> Iterator[_Unit]:
    """Yield each unit that a command creates or upgrades."""
    match command:
        case c.CreateContainer():
            yield _Unit(command.environment_id, "/", (command.launch,))
        case c.CreateService() if stack := state.stacks.get(command.stack_id):
            yield _unit_of(stack, command.name, command)
        case c.UpgradeService() if service := state.services.get(command.id):
            yield _unit_of(state.stacks[service.stack_id], service.name, command)
        case c.CreateStack():
            yield from (_unit_of(command, each.name, each) for each in command.services)
        case c.UpgradeStack() if stack := state.stacks.get(command.id):
            yield from (_unit_of(stack, each.name, each) for each in command.services)
            yield from (found for each in command.changes for found in _units_in(state, each))
        case c.DeployRelease():
            nested = filter(None, (command.upgrade, *command.changes))
            yield from (found for each in nested for found in _units_in(state, each))
        case c.Batch():
            yield from (found for each in command.commands for found in _units_in(state, each))


async def _find_homes(call: Call, environment_id: int, units: Mapping[str, _Unit]) -> dict[str, tuple[int, ...]]:
    """Return the host ids to record for each existing volume without a home. `units` has a user of each volume."""
    hosts = [host for host in call.index.owned("hosts", environment_id) if host.removed is None]
    names = set(units)
    async for host in with_checkpoints(hosts):
        names.difference_update(name for name, _ in host.volumes)
    async for row in with_checkpoints(call.index.owned("containers", environment_id)):
        if row.removed is None and row.host_id is not None:
            names.difference_update(local_volumes(row.launch))
    if not names:
        return {}
    replies = await call.node.volumes.find([host for host in hosts if host.up], names)
    silent = [host for host in hosts if host.up and host.state == "active" and host.id not in replies]
    homes = {}
    async for name in with_checkpoints(sorted(names)):
        if unknown := _allowed(units[name], silent):
            advice = f"try again later, leave it out with `node host deactivate {unknown[0].name}`, or {_PIN}"
            raise ApiError("Conflict", f"no answer from {_names(unknown)}, which may have the volume {name}: {advice}")
        if found := [
            host for host in hosts if name in replies.get(host.id, ()) and not blocking_claim(host, [name], "container")
        ]:
            homes[name] = _pick_homes(name, units[name], found)
    return homes


def _pick_homes(name: str, unit: _Unit, found: Sequence[Host]) -> tuple[int, ...]:
    """Return the ids of the hosts in `found` whose copies of the volume `name` a unit is to use, or raise ApiError."""
    homes = _allowed(unit, found)
    if len(homes) == 1 or (homes and has_data_per_host(unit.launches, unit.path)):
        return tuple(host.id for host in homes)
    if homes:
        advice = f"remove the wrong copies with `docker volume rm {name}`, or {_PIN}"
        raise ApiError("Conflict", f"the volume {name} exists on several hosts ({_names(homes)}): {advice}")
    advice = f"allow that host, or start empty after `docker volume create {name}` on an allowed host"
    raise ApiError("Conflict", f"the volume {name} exists on {_names(found)}, which the host rules exclude: {advice}")


def _allowed(unit: _Unit, hosts: Sequence[Host]) -> list[Host]:
    return [host for host in hosts if all(allows_host(each.labels, host.rule_labels) for each in unit.launches)]


def _names(hosts: Sequence[Host]) -> str:
    return ", ".join(host.name for host in hosts[:MAX_NAMED_HOSTS])
