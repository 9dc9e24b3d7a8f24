"""Volume migration: groups the volumes and containers that must move together, and validates and records a move.

The grouping is coarse: all that a service has on the host moves as one, and so do services that share a volume.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

import msgspec
from msgspec.structs import replace

from node.model import Container, Host, RefusedError, Service, VolumeOptions
from node.state.jobs import is_finished_job, is_job, outlives_host
from node.state.resources.slot_volumes import left_volumes, with_slot_volumes
from node.state.resources.volume_copies import GLOBAL_READER_SLOT
from node.state.resources.volume_limits import MAX_LEFT_ANONYMOUS
from node.state.resources.volumes import (
    MAX_REMEMBERED,
    MOVE_LABEL,
    is_folder,
    is_on_network,
    is_within,
    local_volumes,
    recorded_uses,
    shared_folders,
    sources_of,
    without_volumes,
)
from node.state.rules.affinity import is_global, pinned_host
from node.state.units import launches_of

MAX_GROUP_VOLUMES = 32
"""Maximum number of volumes in one migration."""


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


def migration_groups_on(host: Host, rows: Iterable[Container], services: Mapping[int, Service]) -> list[MigrationGroup]:
    """Split the known volumes of `host` into the groups that must move together.

    `rows` are the host's containers that have not been removed.
    """
    rows = sorted(rows, key=lambda row: row.id)
    owners: dict[str, set[int]] = {}
    volumes: dict[int, set[str]] = {}
    for name, owner in _volume_owners(host, rows, services):
        owners.setdefault(name, set())
        if owner:
            owners[name].add(owner)
            volumes.setdefault(owner, set()).add(name)
    found = []
    while owners:
        names, members = [next(iter(owners))], set[int]()
        for name in names:
            for owner in owners.pop(name, set()) - members:
                members.add(owner)
                names += volumes[owner]
        service_ids = tuple(sorted(each for each in members if each > 0))
        found.append(
            MigrationGroup(tuple(sorted({*names})), service_ids, tuple(r for r in rows if _owner(r) in members))
        )
    return sorted(found, key=lambda each: each.volumes)


def _owner(row: Container) -> int:
    return row.service_id or -row.id


def _volume_owners(host: Host, rows: Iterable[Container], services: Mapping[int, Service]) -> Iterator[tuple[str, int]]:
    """Yield each volume with a service that needs it, the negative id of a stand-alone container, or 0."""
    for row in rows:
        named = (name for name in row.launch.named_volumes if not is_on_network(row.launch, name))
        yield from ((name, _owner(row)) for name in (*named, *row.anonymous_volumes.values()))
    live = {each for _, each in recorded_uses(host)} | {each.service_id for each in host.anonymous_volumes}
    live = {each for each in live if each in services and services[each].removed is None}
    # A global service that has only shared a copy does not hold it on the host.
    owned, followers = set(host.volumes), {each for each in live if not is_global(services[each].launch.labels)}
    uses = (use for use in recorded_uses(host) if use in owned or use[1] in followers)
    yield from ((name, each if each in live else 0) for name, each in uses if not is_folder(name))
    yield from ((each.name, each.service_id) for each in host.anonymous_volumes if each.service_id in live)


def check_movable(group: MigrationGroup, services: Mapping[int, Service], settings: Mapping[str, str]) -> None:
    """Raise RefusedError, which says what to do, unless the containers can start again on another host."""
    if len(group.volumes) > MAX_GROUP_VOLUMES:
        message = f"{len(group.volumes)} volumes would have to move together, and at most {MAX_GROUP_VOLUMES} can"
        raise RefusedError("MaxLimitExceeded", f"{message}: let fewer services share volumes")
    for row in group.rows:
        if why := _why_container_stays(row):
            raise RefusedError("Conflict", f"{row.title} cannot move: {why}")
    for service in (services[each] for each in group.service_ids):
        if why := next(_why_service_stays(service, shared_folders(settings)), None):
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


def _why_service_stays(service: Service, shared: Collection[str]) -> Iterator[str]:
    if service.upgrade is not None or service.succession is not None:
        yield "finish its upgrade first, or roll it back"
    for launch in launches_of(service.launch, service.sidekicks):
        if is_global(launch.labels):
            yield "it has one container on each host, each with its own data"
        if launch.requested_host_id is not None or launch.valid_host_ids:
            yield "it was requested on its host; upgrade it without that"
        if pinned_host(launch.labels):
            yield "a rule names its host; upgrade it without that, as with `node compose up -d -u -c --anywhere`"
        if MOVE_LABEL in launch.labels:
            yield f"upgrade it without its label {MOVE_LABEL}"
        for name, writes in sources_of(launch).items():
            if is_folder(name) and writes and not is_within(name, shared):
                yield f"it writes to {name}, a folder that other programs may use too; put that data into a volume"
            is_plain = name in local_volumes(launch) and not launch.volume_options.get(name, VolumeOptions()).options
            if not (is_plain or is_folder(name) or is_on_network(launch, name)):
                yield f"its volume {name} has a driver or options; copy that by hand"


def check_target(source: Host, target: Host, group: MigrationGroup, target_rows: Iterable[Container]) -> None:
    """Raise RefusedError unless `target` can take the group's volumes. `target_rows` are its containers."""
    if target.id == source.id or target.environment_id != source.environment_id:
        raise RefusedError("InvalidOption", f"they cannot move to {target.name}: name another host", "hostId")
    if target.state != "active" or not target.up:
        raise RefusedError("Conflict", f"{target.name} is inactive or down: see `node host ls`", "hostId")
    used = {name for name, _ in target.volumes}.union(*(row.launch.named_volumes for row in target_rows))
    if name := min(used.intersection(group.volumes), default=None):
        message = f"{target.name} has a volume {name} of its own: remove that first, or name another host"
        raise RefusedError("Conflict", message, "hostId")
    room = MAX_LEFT_ANONYMOUS - len(target.anonymous_volumes)  # Named volumes are left to `check_room`.
    if len(group.volumes) > min(room, MAX_REMEMBERED - len(source.outdated_volumes)):
        message = f"{source.name} or {target.name} has too many volumes that nothing uses: see `node volume prune`"
        raise RefusedError("MaxLimitExceeded", message)


def replaced_units(group: MigrationGroup) -> list[list[Container]]:
    """Return those of `group.units` that are recreated on the target host.

    Finished one-off jobs are left out, since they must not run again.
    """
    return [unit for unit in group.units if not outlives_host(unit)]


def after_move(source: Host, target: Host, group: MigrationGroup, at: int) -> tuple[Host, Host]:
    """Return `(source, target)`, updated for a move that was completed at the time `at` (epoch ms).

    The target now owns the volumes and may run containers on them. The source's copies are marked as outdated.
    """
    names = set(group.volumes)
    named = {name: service_id for name, service_id in source.volumes if name in names}
    slots = tuple(each for each in source.anonymous_volumes if each.name in names)
    numbers = {name: number for name, number in source.volume_slots.items() if name in names and number > 0}
    if not group.rows:  # A copy that was only read stays marked as such.
        numbers |= {name: GLOBAL_READER_SLOT for name in named if source.volume_slots.get(name) == GLOBAL_READER_SLOT}
    target = replace(
        target, anonymous_volumes=(*target.anonymous_volumes, *slots), volume_slots=target.volume_slots | numbers
    )
    for row in group.rows:
        named |= dict.fromkeys(local_volumes(row.launch), row.service_id or 0)
        left = left_volumes(replace(row, removed=at), row.number or 0, ())
        target = with_slot_volumes(target, left, lambda service_id: True)
    return replace(
        without_volumes(source, names),
        anonymous_volumes=tuple(each for each in source.anonymous_volumes if each.name not in names),
        outdated_volumes=tuple(sorted(names.union(source.outdated_volumes))),
    ), replace(
        target,
        volumes=(*target.volumes, *named.items()),
        outdated_volumes=tuple(each for each in target.outdated_volumes if each not in names),
        holds=tuple(each for each in target.holds if names.isdisjoint(each.volumes)),
    )
