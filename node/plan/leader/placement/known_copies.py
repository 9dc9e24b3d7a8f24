"""The scheduler's view of the copies of each volume and folder: who uses them, and which may have data."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cache, cached_property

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
from node.state.resources.volumes import may_lose_data, read_mounts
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

        The copies of removed global writers count, unless an existing service follows the data, and so has chosen.
        Those of existing global writers count only if there are no others.
        """
        copies = self.users(name)
        services = filter(None, map(self._state.services.get, set[int]().union(*copies.values())))
        if any(
            each.removed is None and each.state != "removing" and not self.is_separate([each.id]) for each in services
        ):
            return set(copies)
        return self.unclaimed(name).union(copies) or self.writable(name)

    def is_separate(self, users: Iterable[int]) -> bool:
        """Return `is_separate_copy` for the ids of a copy's users."""
        return all(map(self._keeps_separate_data, users))

    def writable(self, name: str) -> set[int]:
        """Return the hosts with a recorded copy that may have data, or with a global service that may write to one."""
        return {*(each.host.id for each in self._written(name)), *self._written_globally.get(name, ())}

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
    def _written_globally(self) -> dict[str, set[int]]:
        """Volume or folder → the hosts with a container of a global service that may write to it."""
        found = defaultdict[str, set[int]](set)
        for service in self._state.services.values():
            if service.environment_id == self._environment_id and is_global(service.launch.labels):
                rows = self._allocations.by_service.get(service.id, {}).values()
                hosts = defaultdict[tuple[str, ...], set[int]](set)
                for row in (each for each in rows if each.host_id and not may_lose_data(each.launch)):
                    hosts[row.launch.data_volumes].add(row.host_id or 0)
                for mounts, host_ids in hosts.items():
                    for name in written_by(mounts):
                        found[name] |= host_ids
        return found


def written_by(mounts: Iterable[str]) -> Iterator[str]:
    """Yield the source of each writable mount, except system paths."""
    return (source for source, writes in read_mounts(mounts) if writes)
