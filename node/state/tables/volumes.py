"""Command handlers for volumes: searches, the reports of hosts, and what users bind, rename and forget.

Placing a container binds its volumes: node.state.volumes.users.
"""

import re
from collections.abc import Collection, Mapping

from msgspec.structs import replace

from node.commands import (
    BindVolume,
    ForgetVolume,
    RecordVolumeSearch,
    RenameVolume,
    ReportVolumes,
    SearchResult,
    SetContainerDesired,
)
from node.model import Container, Done, Host, RefusedError, Service, Volume, VolumeTask
from node.state.handlers import handles
from node.state.tables.containers import set_container_desired
from node.state.tables.environments import live_environment
from node.state.tables.hosts import host_by_node, live_host
from node.state.txn import Txn
from node.state.volumes.aliases import set_aliases
from node.state.volumes.claims import check_unclaimed
from node.state.volumes.mounts import MAX_NAME, VOLUME_NAME, service_exists
from node.state.volumes.needs import VolumeUnit
from node.state.volumes.users import as_kept, new_volume


@handles(RecordVolumeSearch)
def record_volume_search(txn: Txn, command: RecordVolumeSearch) -> Done:
    """Store the hosts' answers in the unbound row of each name. The doubts of a migration stay until a user decides."""
    environment_id = live_environment(txn, command.environment_id).id
    for result in command.results:
        old = txn.volumes.unbound(environment_id, result.name)
        row = old or replace(new_volume(txn, environment_id, result.name, None), state="unbound")
        txn.put(with_answers(row, result))
    for name in command.ended:
        if (old := txn.volumes.unbound(environment_id, name)) and not has_doubts(txn.table(Service), old):
            txn.drop(Volume, old.id)
    return Done("environment", environment_id)


def with_answers(row: Volume, result: SearchResult) -> Volume:
    """Return an unbound row with the result of a search."""
    row = replace(row, silent_host_ids=result.silent, lookalike=result.lookalike[:MAX_NAME])
    if row.service_ids and (not result.found or result.are_empty):
        return row
    return replace(row, found_host_ids=result.found, content="none" if result.are_empty else "unknown")


def has_doubts(services: Mapping[int, Service], row: Volume) -> bool:
    """Whether an unbound row tells of copies that an existing service may have used."""
    users = filter(None, map(services.get, row.service_ids))
    return bool(row.found_host_ids) and any(each.removed is None for each in users)


def is_news(row: Volume, inode: int | None) -> bool:
    """Whether a value of `ReportVolumes.inodes` changes a row."""
    return bool(inode) or row.content == ("unknown" if inode == 0 else "none")


@handles(ReportVolumes)
def report_volumes(txn: Txn, command: ReportVolumes) -> Done:
    """Store what a host has seen in its own volumes, and in those on shared storage."""
    host = host_by_node(txn, command.node)
    for volume_id, inode in command.inodes.items():
        row = txn.table(Volume).get(volume_id)
        is_own = row and row.environment_id == host.environment_id and row.host_id in (None, host.id)
        if row and is_own and row.state == "bound" and is_news(row, inode):
            txn.put(replace(row, content="data" if inode else "none" if inode == 0 else "unknown", inode=inode or 0))
    return Done("host", host.id)


@handles(BindVolume)
def bind_volume(txn: Txn, command: BindVolume) -> Done:
    """Make a host's copy the one that containers use, and release the copy that they have used so far.

    The separate copies of other hosts stay as they are. Stopped containers of services come to the new host.
    """
    host, name = live_host(txn, command.host_id), command.name
    rows = txn.volumes.named(host.environment_id, name)
    answers = txn.volumes.unbound(host.environment_id, name)
    waiting = _waiting_services(txn, host, name) if answers or not rows else set()
    if not rows and not waiting:
        raise RefusedError("Not Found", f"nothing needs {name[:MAX_NAME]!a} on {host.name}: see `node volume ls`")
    old = txn.volumes.at(host.environment_id, name, host.id) or txn.volumes.at(host.environment_id, name, None)
    if old is None and any(row.kind == "anonymous" for row in rows):
        raise RefusedError("Conflict", "an anonymous volume changes its host only with `node volume move`")
    check_unclaimed(host, [name], "removal", txn.table(VolumeTask).values())
    chosen = old or new_volume(txn, host.environment_id, name, host.id)
    users = {each for row in rows for each in row.service_ids if service_exists(txn.view(), each)}
    modes = {each: VolumeUnit.of(txn.view(), txn.table(Service)[each]).mode for each in users}
    followers = {each for each in users if modes[each] == "follow"}
    for row in (row for row in rows if row.id != chosen.id and row.host_id is not None and row.state == "bound"):
        _give_way(txn, row, followers)
    if answers is not None:
        undecided = tuple(each for each in answers.service_ids if modes.get(each) == "per-host")
        found = tuple(each for each in answers.found_host_ids if each != host.id)
        txn.put(replace(answers, service_ids=undecided, found_host_ids=found))
    if command.starts_empty:
        chosen = replace(chosen, content="unknown", inode=0)
    is_separate = chosen.is_per_host and not chosen.is_disposable and not followers and answers is None
    service_ids = tuple(sorted({*chosen.service_ids, *followers, *waiting}))
    owner = chosen.owner or max((row.owner for row in rows), default=0)
    txn.put(replace(as_kept(chosen), is_per_host=is_separate, service_ids=service_ids, owner=owner))
    txn.put(replace(host, outdated_volumes=tuple(each for each in host.outdated_volumes if each != name)))
    return Done("host", host.id)


def _waiting_services(txn: Txn, host: Host, name: str) -> set[int]:
    """Return the services that need a name and may run on `host`."""
    rows = (row for row in txn.table(Service).values() if row.environment_id == host.environment_id and not row.removed)
    units = {row.id: VolumeUnit.of(txn.view(), row) for row in rows if row.launch.data_volumes or row.sidekicks}
    needing = (key for key, unit in units.items() if any(need.name == name and need.is_kept for need in unit.needs))
    return {key for key in needing if units[key].allows(host)}


def _give_way(txn: Txn, row: Volume, followers: Collection[int]) -> None:
    """Take the services that follow their data off another host's copy, and release it unless others have it."""
    holders = sorted(txn.allocations.holders.get(row.id, {}).values(), key=lambda each: each.id)
    leaving = [each for each in holders if each.service_id in followers or not (each.service_id or row.is_per_host)]
    check_unclaimed(txn.table(Host)[row.host_id or 0], [row.name], "move", txn.table(VolumeTask).values())
    for container in () if row.is_disposable else leaving:
        _check_may_leave(txn, container, row)
        set_container_desired(txn, SetContainerDesired(id=container.id, desired="removed", why=""))
        latest = txn.table(Container)[container.id]
        txn.put(replace(latest, volume_ids=tuple(each for each in latest.volume_ids if each != row.id)))
    staying = tuple(each for each in row.service_ids if each not in followers and service_exists(txn.view(), each))
    if staying or row.id in txn.allocations.holders:
        txn.put(replace(row, service_ids=staying, is_per_host=row.is_per_host or not row.is_disposable))
    else:
        txn.put(replace(row, state="released", service_ids=()))


def _check_may_leave(txn: Txn, container: Container, row: Volume) -> None:
    host = txn.table(Host)[row.host_id or 0]
    if container.service_id is None:
        advice = f"remove it first with `node container rm {container.title}`"
    elif not host.up:
        advice = f"it may still run there; if {host.name} is lost for good, see `node volume rescue --help`"
    elif "running" in (container.desired, container.seen.status):
        advice = "`node volume move` takes the data along; to use another copy instead, stop its service first"
    else:
        return
    raise RefusedError("Conflict", f"{container.title} has {row.name[:MAX_NAME]} on {host.name}: {advice}")


@handles(RenameVolume)
def rename_volume(txn: Txn, command: RenameVolume) -> Done:
    """Set the name by which compose files know a volume."""
    rows = [row for row in txn.volumes.named(command.environment_id, command.name) if row.kind == "named"]
    if not rows:
        raise RefusedError("Not Found", f"no container has had a volume {command.name[:MAX_NAME]!a}")
    if not re.fullmatch(VOLUME_NAME, command.alias):
        raise RefusedError("InvalidFormat", f"{command.alias[:MAX_NAME]!a} is no name of a volume", "name")
    set_aliases(txn, command.environment_id, {command.name: command.alias})
    return Done("environment", command.environment_id)


@handles(ForgetVolume)
def forget_volume(txn: Txn, command: ForgetVolume) -> Done:
    """Delete the row of a host's volume, or the note that its copy is outdated. The data on the host is not deleted."""
    host = live_host(txn, command.host_id)
    for place in (host.id, None):
        row = txn.volumes.at(host.environment_id, command.name, place)
        if row is not None and row.id not in txn.allocations.holders:
            txn.drop(Volume, row.id)
    txn.put(replace(host, outdated_volumes=tuple(each for each in host.outdated_volumes if each != command.name)))
    return Done("host", host.id)
