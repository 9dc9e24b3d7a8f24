"""Applies the state's rules for data to requests while the cluster is below the feature level of those rules.

Until then the state must accept whatever Corral 0.4 accepts, since that release replays the log after a rollback.
`node.state.rules.unfinished_upgrade` has the safeguards for what the cluster does by itself.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from node import commands as c
from node.api.calls.call import Call
from node.api.dry_run import dry_run
from node.http.server.errors import ApiError
from node.lists import abbreviate
from node.model import Container, Host, Service, State
from node.runtime.checkpoints import with_checkpoints
from node.state.host_removal import MAX_NAMED
from node.state.resources.volume_copies import GLOBAL_READER_SLOT, is_global_service, read_globally
from node.state.resources.volumes import has_local_data, writable_sources
from node.state.rules.unfinished_upgrade import DATA_RULES_LEVEL, FINISH, lacks_data_rules, why_removals_wait
from node.state.rules.untracked_data import left_untracked
from node.state.tables.volume_backups import backup_key
from node.state.units import launches_of

LOSE_DATA = "loseData"
"""The query parameter, with the value `true`, that confirms the removal of the owner of untracked data."""


def with_data_rules(state: State) -> State:
    """Return `state` at DATA_RULES_LEVEL or above."""
    return replace(state, feature_level=max(state.feature_level, DATA_RULES_LEVEL))


def runs_older_release(call: Call, host: Host) -> bool:
    """Whether a host is known to run a release that cannot search for folders."""
    member = call.members.get(host.node) if lacks_data_rules(call.state) else None
    return member is not None and member.feature_level < DATA_RULES_LEVEL


async def check_data_rules(call: Call, command: c.AnyCommand) -> None:
    """Raise RefusedError if DATA_RULES_LEVEL would refuse a command, and ApiError if it would apply it more safely."""
    if call.query.get(LOSE_DATA) != "true":
        await _check_leaves_nothing_untracked(call, command)
    if not _concerns_data(command):
        return
    after, _, changes = await dry_run(with_data_rules(call.state), command, call.now)
    await _check_removals(call, (after.containers[each.id] for each in changes if each.table == "containers"))
    if isinstance(command, c.CreateVolumeTask) and command.operation == "backup":
        _check_not_running(call.state, command)
    if isinstance(command, c.CreateVolumeTask) and command.operation == "restore":
        _check_is_recorded(call, command)


def _concerns_data(command: c.AnyCommand) -> bool:
    if isinstance(command, c.UpdateService):
        return command.scale is not None
    if isinstance(command, c.SetContainerDesired):
        return command.desired == "removed"
    deployments = c.CreateStack, c.UpgradeStack, c.CreateService, c.UpgradeService, c.UpgradeToService
    return isinstance(command, (*deployments, c.CreateVolumeTask, c.MoveVolume))


async def _check_leaves_nothing_untracked(call: Call, command: c.AnyCommand) -> None:
    """Refuse to remove the owner of untracked data, since only its config tells that the data exists."""
    uses = with_checkpoints(map(left_untracked, _owners_removed_by(call, command)))
    if left := [f"{use.owner_name(call.state)} keeps data in {use.data.place}" async for use in uses]:
        what = f"{abbreviate(left, MAX_NAMED)}: those files stay, but the cluster forgets them"
        advice = f"mend that first as `node problems` says, or add {LOSE_DATA}=true"
        raise ApiError("Conflict", f"{what}, so `node host rm` will not warn of them; {advice}", field=LOSE_DATA)


def _owners_removed_by(call: Call, command: c.AnyCommand) -> Iterator[Service | Container]:
    match command:
        case c.RemoveService() if service := call.state.services.get(command.id):
            yield service
        case c.RemoveStack():
            yield from call.index.services_of_stack.get(command.id, ())
        case c.SetContainerDesired(desired="removed") if row := call.state.containers.get(command.id):
            yield from () if row.service_id else (row,)


async def _check_removals(call: Call, changed: Iterable[Container]) -> None:
    """Refuse a command that removes a container with data from a host whose lists could be cut."""
    by_host = defaultdict[int, list[Container]](list)
    async for row in with_checkpoints(changed):
        if row.host_id and row.desired == "removed" and has_local_data(row):
            by_host[row.host_id].append(row)
    async for host in with_checkpoints(call.state.hosts[each] for each in by_host):
        earlier = (row for row in _containers_on(call, host) if row.desired == "removed")
        if why := why_removals_wait(call.state, host, [*earlier, *by_host[host.id]]):
            raise ApiError("Conflict", why)


def _check_not_running(state: State, backup: c.CreateVolumeTask) -> None:
    """Refuse a backup that level 4 would merge with a running one, which may lack the latest writes."""
    key = backup_key(backup.host_id, backup.volumes)
    for row in state.volume_tasks.values():
        is_running = row.operation == "backup" and not row.keep and row.started and not row.finished
        if is_running and backup_key(row.host_id, row.volumes) == key:
            raise ApiError("Conflict", f"task 1vt{row.id} is backing up these volumes: try again when it has ended")


def _check_is_recorded(call: Call, restore: c.CreateVolumeTask) -> None:
    """Refuse a restore into a global reader's empty copy: level 4 would not record that it has a service's data."""
    host, names = call.state.hosts[restore.host_id], {each.name for each in restore.volumes if not each.path}
    readers = (name for name, user in host.volumes if name in names and _is_global_reader(call.state, user, name))
    marked = replace(host, volume_slots=dict.fromkeys(readers, GLOBAL_READER_SLOT))  # As level 5 would have done.
    if unrecorded := read_globally(call.state, marked, _containers_on(call, host), names):
        what = f"only a global service has {min(unrecorded)} on {host.name}, so its owner would not find the data"
        raise ApiError("Conflict", f"{what}: start the owner and restore to its host, or {FINISH}")


def _is_global_reader(state: State, service_id: int, name: str) -> bool:
    row = state.services[service_id] if is_global_service(state, service_id) else None
    return row is not None and name not in writable_sources(launches_of(row.launch, row.sidekicks))


def _containers_on(call: Call, host: Host) -> list[Container]:
    return [row for row in call.index.containers_of_host.get(host.id, ()) if row.removed is None]
