"""Volume migration: groups the volumes and containers that must move together, and validates and records a move.

The grouping is coarse: all that a service has on the host moves as one, and so do services that share a volume,
and the volumes that a standby covers.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

import msgspec
from msgspec.structs import replace

from node.model import Container, Host, RefusedError, Service, State, Volume, VolumeMove, VolumeOptions
from node.state.jobs import is_finished_job, is_job, outlives_host
from node.state.rules.affinity import is_global, pinned_host
from node.state.units import launches_of
from node.state.volumes.mounts import (
    MOVE_LABEL,
    is_folder,
    is_on_host,
    is_on_network,
    is_within,
    service_exists,
    shared_folders,
    sources_of,
)
from node.state.volumes.needs import has_local_data
from node.state.volumes.standbys import all_standbys

MAX_GROUP_VOLUMES = 32
"""Maximum number of volumes in one migration."""
MAX_OUTDATED = 512
"""Maximum outdated volumes of a host."""


class MigrationGroup(msgspec.Struct, frozen=True):
    """Volumes and containers that must move to another host together."""

    volumes: tuple[str, ...]
    """The names of the volumes, sorted."""
    service_ids: tuple[int, ...]
    rows: tuple[Container, ...]
    """The containers, oldest first."""

    @property
    def units(self) -> list[list[Container]]:
        """The containers, grouped into units: a service's main container with its sidekicks (helper containers)."""
        found: dict[str, list[Container]] = {}
        for row in self.rows:
            found.setdefault(row.deployment_unit, []).append(row)
        return list(found.values())


def migration_groups_on(state: State, host: Host) -> list[MigrationGroup]:
    """Split the volumes of `host` into the groups that must move together. Scans all volumes and containers."""
    rows = [row for row in state.containers.values() if row.host_id == host.id and row.removed is None]
    rows.sort(key=lambda row: row.id)
    owners: dict[str, set[int]] = {}
    volumes: dict[int, set[str]] = {}
    for name, owner in _volume_owners(state, host, rows):
        owners.setdefault(name, set())
        if owner:
            owners[name].add(owner)
            volumes.setdefault(owner, set()).add(name)
    together: dict[str, tuple[str, ...]] = {}
    for standby in (each for each in all_standbys(state) if each.primary and each.primary.id == host.id and host.pool):
        together |= dict.fromkeys(standby.names, standby.names)
    found = []
    while owners:
        names, members = [next(iter(owners))], set[int]()
        for name in names:
            names += together.pop(name, ())
            for owner in owners.pop(name, set()) - members:
                members.add(owner)
                names += volumes[owner]
        service_ids = tuple(sorted(each for each in members if each > 0))
        found.append(
            MigrationGroup(tuple(sorted({*names})), service_ids, tuple(r for r in rows if _owner(r) in members))
        )
    return sorted(found, key=lambda each: each.volumes)


def failover_group(state: State, source: Host, move: VolumeMove) -> MigrationGroup:
    """Return the volumes of a failover with the containers that start again elsewhere.

    These are the units with one of the volumes, and those of the stack's services that have no data and are no jobs.
    """
    ids = {row.id for row in state.volumes.values() if row.host_id == source.id and row.name in move.volumes}
    there = (row for row in state.containers.values() if row.host_id == source.id and row.removed is None)
    rows: list[Container] = []
    for unit in MigrationGroup((), (), tuple(sorted(there, key=lambda row: row.id))).units:
        is_of_stack = unit[0].service_id is not None and unit[0].stack_id == move.stack_id
        stays = any(has_local_data(row) or is_job(row) or is_global(row.launch.labels) for row in unit)
        if (is_of_stack and not stays) or any(ids.intersection(row.volume_ids) for row in unit):
            rows += unit
    return MigrationGroup(move.volumes, tuple(sorted({row.service_id for row in rows if row.service_id})), tuple(rows))


def _owner(row: Container) -> int:
    return row.service_id or -row.id


def _volume_owners(state: State, host: Host, rows: Iterable[Container]) -> Iterator[tuple[str, int]]:
    """Yield each volume with a service that needs it, the negative id of a stand-alone container, or 0."""
    for row in rows:
        named = (name for name in row.launch.named_volumes if not is_on_network(row.launch, name))
        yield from ((name, _owner(row)) for name in (*named, *row.anonymous_volumes.values()))
    for volume in (each for each in state.volumes.values() if each.host_id == host.id and each.kind != "folder"):
        users = [each for each in volume.service_ids if service_exists(state, each)]
        # A global service that has only shared a copy does not hold it on the host.
        users = [each for each in users if not is_global(state.services[each].launch.labels)] or users
        yield from ((volume.name, each) for each in users or [0])


def check_movable(
    group: MigrationGroup, services: Mapping[int, Service], settings: Mapping[str, str], *, takes_pins: bool = False
) -> None:
    """Raise RefusedError, which says what to do, unless the containers can start again on another host.

    With `takes_pins`, services that are pinned to their host will be pinned to the other one.
    """
    if len(group.volumes) > MAX_GROUP_VOLUMES:
        message = f"{len(group.volumes)} volumes would have to move together, and at most {MAX_GROUP_VOLUMES} can"
        raise RefusedError("MaxLimitExceeded", f"{message}: let fewer services share volumes")
    for row in group.rows:
        if why := _why_container_stays(row):
            raise RefusedError("Conflict", f"{row.title} cannot move: {why}")
    for service in (services[each] for each in group.service_ids):
        if why := next(_why_service_stays(service, shared_folders(settings), takes_pins), None):
            raise RefusedError("Conflict", f"{service.name} cannot move: {why}")


def _why_container_stays(row: Container) -> str | None:
    if row.service_id is None:
        return (
            f"it belongs to no service, which would start another one; `node container rm {row.title}` keeps its data"
        )
    if row.host_volume:
        return f"its volume {row.host_volume} has a driver or options; copy that by hand"
    if is_job(row) and not is_finished_job(row) and row.desired == "running":
        return "it is a job that has not ended; wait for that"
    return None


def _why_service_stays(service: Service, shared: Collection[str], takes_pins: bool) -> Iterator[str]:
    if service.upgrade is not None or service.succession is not None:
        yield "finish its upgrade first, or roll it back"
    for launch in launches_of(service.launch, service.sidekicks):
        if is_global(launch.labels):
            yield "it has one container on each host, each with its own data"
        if (launch.requested_host_id is not None and not takes_pins) or launch.valid_host_ids:
            yield "it was requested on its host; upgrade it without that"
        if pinned_host(launch.labels) and not takes_pins:
            yield "a rule names its host; upgrade it without that, as with `node compose up -d -u -c --anywhere`"
        if MOVE_LABEL in launch.labels:
            yield f"upgrade it without its label {MOVE_LABEL}"
        for name, writes in sources_of(launch).items():
            if is_folder(name) and writes and not is_within(name, shared):
                yield f"it writes to {name}, a folder that other programs may use too; put that data into a volume"
            is_plain = is_on_host(launch, name, ()) and not launch.volume_options.get(name, VolumeOptions()).options
            if not (is_plain or is_folder(name) or is_on_network(launch, name)):
                yield f"its volume {name} has a driver or options; copy that by hand"


def check_hosts(state: State, source: Host, target: Host, group: MigrationGroup) -> None:
    """Raise RefusedError unless `source` can send the group's volumes, and `target` can take them."""
    if not source.up:
        advice = f"if it is lost for good, `node volume rescue {source.name} --to {target.name}` restores its backups"
        raise RefusedError("Conflict", f"{source.name} is down: bring it back; {advice}")
    if target.id == source.id or target.environment_id != source.environment_id:
        raise RefusedError("InvalidOption", f"they cannot move to {target.name}: name another host", "hostId")
    if target.state != "active" or not target.up:
        raise RefusedError("Conflict", f"{target.name} is inactive or down: see `node host ls`", "hostId")
    used = {row.name for row in state.volumes.values() if row.host_id == target.id}
    if name := min(used.intersection(group.volumes), default=None):
        message = f"{target.name} has a volume {name} of its own: remove that first, or name another host"
        raise RefusedError("Conflict", message, "hostId")
    if len(group.volumes) + len(source.outdated_volumes) > MAX_OUTDATED:
        message = f"{source.name} has too many outdated copies: remove some with `node volume rm`"
        raise RefusedError("MaxLimitExceeded", message)


def replaced_units(group: MigrationGroup) -> list[list[Container]]:
    """Return those of `group.units` that are recreated on the target host.

    Finished one-off jobs are left out, since they must not run again.
    """
    return [unit for unit in group.units if not outlives_host(unit)]


def after_move(state: State, source: Host, target: Host, group: MigrationGroup) -> tuple[Host, Host, list[Volume]]:
    """Return `source`, `target` and the group's volumes as a completed move leaves them.

    The volumes are bound to the target, which may run containers on them. The source's copies are marked as outdated.
    """
    names = set(group.volumes)
    rows = (row for row in state.volumes.values() if row.host_id == source.id and row.name in names)
    outdated = tuple(each for each in target.outdated_volumes if each not in names)
    holds = tuple(each for each in target.holds if names.isdisjoint(each.volumes))
    return (
        replace(source, outdated_volumes=tuple(sorted(names.union(source.outdated_volumes)))),
        replace(target, outdated_volumes=outdated, holds=holds),
        [rehomed(row, target.id) for row in rows],
    )


def rehomed(row: Volume, host_id: int) -> Volume:
    """Return a volume whose files have been put on a host, which has yet to look at them."""
    return replace(row, host_id=host_id, content="unknown", inode=0)
