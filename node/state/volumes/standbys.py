"""Which volumes a standby covers, where they are, and which snapshots of them there are. Pure.

The *members* of a standby are the volumes that its stack owns on the primary. They share one subvolume of that host's
pool, so each snapshot has all of them at one instant.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from hashlib import sha256
from typing import NamedTuple

from node.model import Host, PoolSnapshot, Service, Stack, Standby, State, Volume
from node.state.txn import Txn
from node.state.units import launches_of


class StandbyView(NamedTuple):
    """A standby with the rows that it is about."""

    row: Standby
    stack: Stack
    primary: Host | None
    """None while the stack has no data."""
    members: tuple[Volume, ...]
    holder: Host | None
    """The host with the copy; None if there is no copy of any member."""

    @property
    def names(self) -> tuple[str, ...]:
        """The sorted names of the members."""
        return tuple(sorted(each.name for each in self.members))

    @property
    def volume_ids(self) -> tuple[int, ...]:
        return tuple(sorted(each.id for each in self.members))

    @property
    def snapshots(self) -> tuple[PoolSnapshot, ...]:
        """The snapshots of members that the primary has, oldest first. A full pool keeps only the last one."""
        if self.primary is None or self.primary.id != self.row.primary_id:
            return ()
        own = self.row.snapshots[-1:] if self.primary.pool_is_full else self.row.snapshots
        return tuple(each for each in own if not set(each.volume_ids).isdisjoint(self.volume_ids))

    @property
    def copied(self) -> tuple[Volume, ...]:
        """The members that are in the copy."""
        ids = self.row.copy.snapshot.volume_ids if self.row.copy and self.holder else ()
        return tuple(each for each in self.members if each.id in ids)

    @property
    def copied_at(self) -> int:
        """The time of the copy; 0 if there is none."""
        return self.row.copy.snapshot.taken_at if self.row.copy and self.holder else 0


def standby_of(tables: Txn | State, stack_id: int) -> StandbyView | None:
    """Return the standby of a stack, if it has one. Scans all volumes if so."""
    if (row := tables.table(Standby).get(stack_id)) is None:
        return None
    return _view(tables, row, [each for each in tables.table(Volume).values() if each.owner == stack_id])


def standby_seconds(state: State, stack: Stack) -> int:
    """Return the seconds between two refreshes of a stack's copy; 0 if it has no standby."""
    return state.standbys[stack.id].every_ms // 1000 if stack.id in state.standbys else 0


def all_standbys(tables: Txn | State) -> Iterator[StandbyView]:
    """Yield all standbys, with one scan of the volumes."""
    rows, owned = tables.table(Standby), defaultdict[int, list[Volume]](list)
    for volume in tables.table(Volume).values() if rows else ():
        owned[volume.owner].append(volume)
    return (_view(tables, rows[each], owned[each]) for each in sorted(rows))


def _view(tables: Txn | State, row: Standby, owned: Iterable[Volume]) -> StandbyView:
    """If a stack has data on several hosts, the primary is the one with the snapshots, or else one with a pool."""
    hosts, fitting = tables.table(Host), sorted((each for each in owned if _fits_pool(tables, each)), key=_id_of)

    def rank(volume: Volume) -> tuple[bool, bool, bool]:
        host = hosts[volume.host_id or 0]
        return volume.kind == "named", host.id == row.primary_id, bool(host.pool)

    primary = hosts[max(fitting, key=rank).host_id or 0] if fitting else None
    members = tuple(each for each in fitting if primary and each.host_id == primary.id)
    holder = None
    if row.copy and any(each.id in row.copy.snapshot.volume_ids for each in members):
        holder = hosts.get(row.copy.host_id)
    is_elsewhere = holder is not None and holder is not primary and holder.removed is None
    return StandbyView(row, tables.table(Stack)[row.id], primary, members, holder if is_elsewhere else None)


def _id_of(volume: Volume) -> int:
    return volume.id


def is_sole_copy(volume: Volume) -> bool:
    """Whether containers rely on a volume or folder of one host, and are not meant to have their own on each."""
    is_of_global_service = volume.kind == "anonymous" and not volume.number
    is_kept = volume.state == "bound" and volume.host_id is not None and not volume.is_disposable
    return is_kept and not volume.is_per_host and not is_of_global_service


def _fits_pool(tables: Txn | State, volume: Volume) -> bool:
    """A folder is the host's, and so are the files of a volume with options."""
    users = filter(None, map(tables.table(Service).get, volume.service_ids))
    launches = (launch for each in users for launch in launches_of(each.launch, each.sidekicks))
    declared = filter(None, (each.volume_options.get(volume.name) for each in launches))
    return is_sole_copy(volume) and volume.kind != "folder" and not any(each.options for each in declared)


def needed_beside(tables: Txn | State, view: StandbyView) -> list[Volume]:
    """Return the data of the primary that the copy lacks, and without which services with copied data do not start.

    Members that are younger than the copy do not count: like all later writes, a failover gives them up.
    """
    users, copied = {each for volume in view.copied for each in volume.service_ids}, {each.id for each in view.copied}
    settled = copied | {each.id for each in view.members if each.created > view.copied_at}
    there = (each for each in tables.table(Volume).values() if view.primary and each.host_id == view.primary.id)
    lacking = (each for each in there if is_sole_copy(each) and each.id not in settled)
    return [each for each in lacking if users.intersection(each.service_ids)]


def can_take_copies(host: Host) -> bool:
    """Whether a host can receive snapshots now."""
    return bool(host.pool) and host.up and host.removed is None and not host.pool_is_full


def moves_by_snapshots(view: StandbyView, volumes: tuple[str, ...], target: Host) -> bool:
    """Whether snapshots can carry a move of the primary's `volumes`: these are the members, and in its pool."""
    is_pooled = any(each.volume_ids == view.volume_ids for each in view.snapshots[-1:])
    return volumes == view.names and is_pooled and bool(view.primary and view.primary.pool) and can_take_copies(target)


def carrying_stack(tables: Txn | State, source: Host, target: Host, volumes: tuple[str, ...]) -> int:
    """Return the id of the stack whose snapshots can carry a move, or 0.

    Such a move keeps what the target has under the same names as other volumes, so it needs no consent to overwrite.
    Like a failover, it takes along the pins of its services.
    """
    own = (each for each in all_standbys(tables) if each.primary and each.primary.id == source.id)
    return next((each.row.id for each in own if moves_by_snapshots(each, volumes, target)), 0)


class VolumeInSnapshot(NamedTuple):
    """One volume in a snapshot of a pool, from which a restore can take it."""

    view: StandbyView
    snapshot: PoolSnapshot
    volume: Volume

    @property
    def id(self) -> str:
        """An id that looks like those of restic's snapshots."""
        return sha256(f"{self.view.stack.uuid} {self.snapshot.taken_at} {self.volume.id}".encode()).hexdigest()


def volumes_in_snapshots(views: Iterable[StandbyView]) -> Iterator[VolumeInSnapshot]:
    """Yield each member in each snapshot of the primaries."""
    for view in views:
        for snapshot in view.snapshots:
            yield from (
                VolumeInSnapshot(view, snapshot, each) for each in view.members if each.id in snapshot.volume_ids
            )


def find_in_pools(tables: Txn | State, environment_id: int, ids: Iterable[str]) -> dict[str, VolumeInSnapshot]:
    """Return what those of the snapshot `ids` stand for that are of a pool. An id counts by its first 8 digits."""
    own = (each for each in all_standbys(tables) if each.row.environment_id == environment_id)
    known = {each.id[:8]: each for each in volumes_in_snapshots(own)}
    return {each: found for each in ids if (found := known.get(each[:8])) and found.id.startswith(each)}
