"""The scheduler's view of the copies of each volume and folder: who uses them, and which may have data."""

from collections import defaultdict
from collections.abc import Iterable
from functools import cache, cached_property
from itertools import chain

from node.model import State
from node.state import Allocations
from node.state.resources.volume_claims import restore_targets
from node.state.resources.volume_copies import (
    GLOBAL_READER_SLOT,
    HostRecords,
    RecordIndex,
    is_global_service,
    is_separate_copy,
    left_by,
)
from node.state.resources.volumes import may_lose_data, service_exists, written_by
from node.state.rules.affinity import is_global


class KnownCopies:
    """The copies of one environment's volumes and folders, during one plan."""

    def __init__(self, state: State, allocations: Allocations, environment_id: int) -> None:
        self._state = state
        self._allocations = allocations
        self._environment_id = environment_id
        self._records_by_name: dict[str, list[HostRecords]] = {}
        self._keeps_separate_data = cache(lambda user: is_separate_copy(state, [user]))

    def users(self, name: str) -> dict[int, set[int]]:
        """Map the id of each host whose copy is not only a global service's to its users' ids; 0 for a restore."""
        left = (
            (each.host.id, left_by(self._state, each.host, name, each.owners[name])) for each in self._written(name)
        )
        found = {host_id: {0} for host_id in self.restores.get(name, ())} | {at: ids for at, ids in left if ids}
        for host_id, service_id in self._allocations.volume_users.get((self._environment_id, name), ()):
            if not is_global_service(self._state, service_id):
                found.setdefault(host_id, set()).add(service_id)
        return found

    def candidates(self, name: str) -> set[int]:
        """Return the hosts whose copy may have the data that a new service expects.

        Those are all copies that may have been written to, with one exception: if an existing global service shares a
        copy with other users, its further copies do not count.
        """
        found = self.unclaimed(name).union(self.users(name))
        return found.union(*filter(found.isdisjoint, self.hosts_by_user(name).values()))

    def nearest_to_writers(self, folder: str, homes: frozenset[int]) -> frozenset[int]:
        """Return the `homes` for a reader of a folder: those of all existing writers, or else of any, or else all.

        Such a reader leaves no record by which it could return to a copy.
        """
        writers = [hosts for user, hosts in self.hosts_by_user(folder).items() if service_exists(self._state, user)]
        return homes.intersection(*writers) or homes.intersection(chain(*writers)) or homes

    def hosts_by_user(self, name: str) -> dict[int, set[int]]:
        """Map the id of each user of the data, except global readers, to the hosts with its copies."""
        found = defaultdict[int, set[int]](set)
        recorded = ((each.host.id, each.users(name)) for each in self._written(name))
        for host_id, users in chain(recorded, self.users(name).items()):
            for user in users:
                found[user].add(host_id)
        for user, hosts in self._global_writers.get(name, {}).items():
            found[user] |= hosts
        return found

    def is_separate(self, users: Iterable[int]) -> bool:
        """Return `is_separate_copy` for the ids of a copy's users."""
        return all(map(self._keeps_separate_data, users))

    def writable(self, name: str) -> set[int]:
        """Return the hosts with a recorded copy that may have data, or with a global service that may write to one."""
        return {each.host.id for each in self._written(name)}.union(*self._global_writers.get(name, {}).values())

    def unclaimed(self, name: str) -> set[int]:
        """Return the hosts with a recorded copy that may have data, and that is not `is_separate_copy`."""
        return {each.host.id for each in self._written(name) if not self.is_separate(each.users(name))}

    def _written(self, name: str) -> list[HostRecords]:
        if name not in self._records_by_name:
            recorded = (each for each in self.records if name in each.owners)
            found = [each for each in recorded if each.host.volume_slots.get(name) != GLOBAL_READER_SLOT]
            self._records_by_name[name] = found
        return self._records_by_name[name]

    @cached_property
    def restores(self) -> dict[str, set[int]]:
        """Volume or folder → the ids of the hosts to which it is being restored."""
        found: dict[str, set[int]] = {}
        for name, host_id in restore_targets(self._state.volume_tasks.values(), self._environment_id):
            if (host := self._state.hosts.get(host_id)) and host.removed is None:
                found.setdefault(name, set()).add(host_id)
        return found

    @cached_property
    def records(self) -> list[HostRecords]:
        """The records of each host on which data was left."""
        return RecordIndex().of_environment(self._state, self._environment_id)

    @cached_property
    def _global_writers(self) -> dict[str, dict[int, set[int]]]:
        """Volume or folder → id of a global service → the hosts on which its containers may write to that."""
        found = defaultdict[str, dict[int, set[int]]](dict)
        for service in self._state.services.values():
            if service.environment_id == self._environment_id and is_global(service.launch.labels):
                rows = self._allocations.by_service.get(service.id, {}).values()
                hosts = defaultdict[tuple[str, ...], set[int]](set)
                for row in (each for each in rows if each.host_id and not may_lose_data(each.launch)):
                    hosts[row.launch.data_volumes].add(row.host_id or 0)
                for mounts, host_ids in hosts.items():
                    for name in written_by(mounts):
                        found[name].setdefault(service.id, set()).update(host_ids)
        return found
