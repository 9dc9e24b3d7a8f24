"""Tracks who uses each copy of a volume or folder that several hosts have, or has left it. Pure.

A global service, or a container with `requestedHostId`, runs on its host wherever its data is, so Docker may create an
empty volume for it. The scheduler and the API tell such a copy from a service's data by its users.
"""

from collections import defaultdict
from collections.abc import Generator, Iterable, Mapping, Sequence, Set
from functools import cached_property

from msgspec.structs import replace

from node.model import Container, Host, LaunchConfig, LaunchVersion, Service, SlotVolume, State
from node.state.resources.inherited_mounts import unit_by_name
from node.state.resources.slot_volumes import inherits_volume, may_leave_data
from node.state.resources.volumes import (
    local_data,
    recorded_uses,
    service_exists,
    with_volumes_of,
    writable_sources,
)
from node.state.rules.affinity import is_global, pinned_host
from node.state.units import launches_of

ROWS_PER_CHECKPOINT = 100
"""How many containers `find_copies` reads before it yields, so that other tasks can run."""
GLOBAL_SLOT = 0
"""The number in `Host.volume_slots` of data that only a global service has left; it outlasts that service's row."""
GLOBAL_READER_SLOT = -1
"""Replaces GLOBAL_SLOT for a volume that was only mounted read-only, so that it has no service's data."""
ANONYMOUS = "an anonymous volume"
"""The name under which `own_copies` lists all anonymous volumes of a service."""

Copies = dict[str, dict[int, set[int]]]
"""Volume or folder → host id → the ids of the services that use that copy or have left it, including removed ones.

Id 0 stands for stand-alone containers, programs outside the cluster, and services that were removed before the copy
was last left. The set is empty for a copy that only global services have.
"""


class HostRecords:
    """The data that was left on a host, arranged for lookups."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.owners = dict(host.volumes)
        """Volume or folder → the id of the service that last used it."""

    @cached_property
    def names_by_user(self) -> dict[int, set[str]]:
        """Service id → the volumes and folders that it has left, as their owner or a sharer."""
        found = defaultdict[int, set[str]](set)
        for name, user in recorded_uses(self.host):
            found[user].add(name)
        return found

    @cached_property
    def anonymous_by_user(self) -> dict[int, list[SlotVolume]]:
        """Service id → the anonymous volumes that it has left."""
        found = defaultdict[int, list[SlotVolume]](list)
        for left in self.host.anonymous_volumes:
            found[left.service_id].append(left)
        return found

    def users(self, name: str) -> set[int]:
        """Return the ids of all services that have left a volume or folder here, including global and removed ones."""
        return {self.owners[name], *self.host.volume_sharers.get(name, ())} if name in self.owners else set()


class RecordIndex:
    """Caches `HostRecords`, so that a command or plan for many services reads each version of a host only once."""

    def __init__(self) -> None:
        self._cached: dict[int, HostRecords] = {}

    def of_host(self, host: Host) -> HostRecords:
        """Return the records of a host."""
        if host.id not in self._cached or self._cached[host.id].host is not host:
            self._cached[host.id] = HostRecords(host)
        return self._cached[host.id]

    def of_environment(self, state: State, environment_id: int) -> list[HostRecords]:
        """Return the records of each host of an environment on which data was left."""
        hosts = (host for host in state.hosts.values() if host.volumes or host.anonymous_volumes)
        return [self.of_host(host) for host in hosts if host.environment_id == environment_id and host.removed is None]


def own_copies(
    service: Service, names: Set[str], rows: Iterable[Container], records: Iterable[HostRecords]
) -> dict[str, set[int]]:
    """Map each of the volumes and folders `names`, and ANONYMOUS, to the ids of the hosts where a service has used it.

    `rows` are the service's containers. Data that it has never used is left out.
    """
    found, unit = defaultdict[str, set[int]](set), unit_by_name(service.launch, service.sidekicks)
    for row in rows:
        anonymous = [ANONYMOUS] if may_leave_data([row], service.launch, service.sidekicks) else []
        for name in (*(each for each in local_data(row.launch) if each in names), *anonymous):
            found[name].add(row.host_id or 0)
    for record in records:
        if not record.owners.keys().isdisjoint(names):
            for name in record.names_by_user.get(service.id, set()).intersection(names):
                found[name].add(record.host.id)
        slots = record.anonymous_by_user.get(service.id, ())
        if any(inherits_volume(unit.get(each.sidekick, service.launch), each.path) for each in slots):
            found[ANONYMOUS].add(record.host.id)
    return dict(found)


def data_of(version: Service | LaunchVersion) -> list[str]:
    """Return the `local_data` of a service or one of its versions, including that of its sidekicks."""
    return [name for each in launches_of(version.launch, version.sidekicks) for name in local_data(each)]


def is_follower(state: State, service_id: int) -> bool:
    """Whether an id is that of an existing service that `follows_data`."""
    row = state.services.get(service_id)
    return row is not None and row.removed is None and follows_data(launches_of(row.launch, row.sidekicks))


def is_separate_copy(state: State, users: Iterable[int]) -> bool:
    """Whether all `users` of a copy are existing services that are global or request their hosts.

    Such services have separate data under one name on each host. Any other copy may be what a new service expects.
    """
    return all(
        row
        and row.removed is None
        and row.state != "removing"
        and not follows_data(launches_of(row.launch, row.sidekicks))
        for row in map(state.services.get, users)
    )


def requested_host(launches: Iterable[LaunchConfig]) -> int | None:
    """Return the id of the host that any container of a unit requests, or None."""
    return next((each.requested_host_id for each in launches if each.requested_host_id is not None), None)


def names_host(launches: Sequence[LaunchConfig]) -> bool:
    """Whether a unit is pinned to a host or requests one. Nothing else counts as a user's choice between copies."""
    return requested_host(launches) is not None or any(pinned_host(each.labels) for each in launches)


def follows_data(launches: Sequence[LaunchConfig]) -> bool:
    """Whether a unit's data decides its host. A global service, or a unit that requests a host, has no choice."""
    return not is_global(launches[0].labels) and requested_host(launches) is None


def find_copies(state: State, environment_id: int) -> Generator[None, None, Copies]:
    """Return the copies of an environment's volumes and writable folders. Yields only so that other tasks can run."""
    found: Copies = {}
    for host in state.hosts.values():
        if host.environment_id == environment_id and host.removed is None:
            for name, owner in host.volumes:
                found.setdefault(name, {})[host.id] = left_by(state, host, name, owner)
            yield
    for place, row in enumerate(state.containers.values(), 1):
        if row.environment_id == environment_id and row.removed is None and row.host_id is not None:
            for name in local_data(row.launch) if row.launch.data_volumes else ():
                users = found.setdefault(name, {}).setdefault(row.host_id, set())
                if not _runs_globally(state, row):
                    users.add(row.service_id or 0)
        if place % ROWS_PER_CHECKPOINT == 0:
            yield
    return found


def left_by(state: State, host: Host, name: str, owner: int) -> set[int]:
    """Return who has left the entry (`name`, `owner`) of `host.volumes`, as a set of ids like those in `Copies`."""
    if host.volume_slots.get(name) in (GLOBAL_SLOT, GLOBAL_READER_SLOT):
        return set()
    sharers = set(host.volume_sharers.get(name, ()))
    return sharers if is_global_service(state, owner) else sharers | {owner}


def record_copies(state: State, host: Host, row: Container, names: Sequence[str]) -> Host:
    """Return `host` with the volumes and folders `names` recorded as data of the container `row`; see `record_uses`."""
    is_everywhere = _runs_globally(state, row)
    writable = writable_sources([row.launch]) if is_everywhere else set(names)
    host = _confirm_copies(host, row)
    return record_uses(state, host, row.service_id or 0, names, writable, is_everywhere=is_everywhere)


def record_uses(
    state: State, host: Host, user: int, names: Sequence[str], writable: Set[str], *, is_everywhere: bool
) -> Host:
    """Return `host` with the volumes and folders `names` recorded as data of the service with the id `user`.

    Nobody loses a claim by this: an earlier owner becomes a sharer. If others have left the data, a global service
    (`is_everywhere`) only becomes a sharer of what is `writable`, and a stand-alone container (0) is not recorded.
    """
    owners, slots, sharers = dict(host.volumes), dict(host.volume_slots), dict(host.volume_sharers)
    taken = list[str]()
    for name in (each for each in names if each in writable or each not in owners):
        owner = owners.get(name, user)
        users = {owner, user or owner, *sharers.get(name, ())}
        if (user and not is_everywhere) or name not in owners or not left_by(state, host, name, owner):
            owner = user
            taken.append(name)
            if is_everywhere:
                slots[name] = GLOBAL_SLOT if name in writable else GLOBAL_READER_SLOT
            elif slots.get(name) in (GLOBAL_SLOT, GLOBAL_READER_SLOT):
                del slots[name]
        sharers[name] = tuple(sorted(users - {owner}))
    host = replace(host, volume_slots=slots, volume_sharers=_without_removed(state, sharers))
    return with_volumes_of(host, user, taken)


def _confirm_copies(host: Host, row: Container) -> Host:
    """Return `host` without a container's service among the `unconfirmed_users` of the data that it has mounted."""
    if not (users := dict(host.unconfirmed_users)):
        return host
    for name in users.keys() & local_data(row.launch):
        users[name] = tuple(each for each in users[name] if each != row.service_id)
    return replace(host, unconfirmed_users={name: ids for name, ids in users.items() if ids})


def _without_removed(state: State, sharers: Mapping[str, tuple[int, ...]]) -> dict[str, tuple[int, ...]]:
    """Return `sharers` without empty entries, and with one 0 in place of the ids of removed services."""
    gone = {each for each in set[int]().union(*sharers.values()) if each and not service_exists(state, each)}
    return {
        name: ids if gone.isdisjoint(ids) else tuple(sorted({0, *ids} - gone)) for name, ids in sharers.items() if ids
    }


def read_globally(state: State, host: Host, rows: Iterable[Container], names: Set[str]) -> set[str]:
    """Return those `names` that only global readers use or have left on `host`, whose containers are `rows`."""
    mounted = {name for name, _ in host.volumes}
    used = {name for name in mounted if host.volume_slots.get(name) != GLOBAL_READER_SLOT}
    for row in rows:
        mounted.update(data := local_data(row.launch))
        used.update(writable_sources([row.launch]) if _runs_globally(state, row) else data)
    return mounted.intersection(names) - used


def inherit_users(state: State, target: Host, source: Host, rows: Iterable[Container], names: Iterable[str]) -> Host:
    """Return `target` with all users of the data `names` that it has got from `source`, in a move or a rescue.

    `source` and its containers `rows` are as they were before that.
    """
    users = {name: set[int]() for name in names}
    for name, owner in (each for each in source.volumes if each[0] in users):
        users[name] |= left_by(state, source, name, owner)
    for row in (each for each in rows if not _runs_globally(state, each)):
        source = _confirm_copies(source, row)
        for name in users.keys() & local_data(row.launch):
            users[name].add(row.service_id or 0)
    others = {name: sorted(users[name] - {owner}) for name, owner in target.volumes if name in users}
    sharers = {name: tuple(ids) for name, ids in others.items() if ids}
    unconfirmed = {name: ids for name, ids in target.unconfirmed_users.items() if name not in users}
    unconfirmed |= {name: ids for name, ids in source.unconfirmed_users.items() if name in users}
    return replace(target, volume_sharers=target.volume_sharers | sharers, unconfirmed_users=unconfirmed)


def _runs_globally(state: State, row: Container) -> bool:
    """A sidekick lacks its service's label, and a container from before an upgrade may still have it."""
    return row.service_id is not None and (is_global(row.launch.labels) or is_global_service(state, row.service_id))


def is_global_service(state: State, service_id: int) -> bool:
    """Whether a service is global; False for id 0, and once its row is purged."""
    return service_id in state.services and is_global(state.services[service_id].launch.labels)
