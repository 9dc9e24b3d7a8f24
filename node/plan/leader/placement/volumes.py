"""The scheduler's filter for volumes, and what looks ahead: a new volume must also suit those that will share it.

node.state.volumes.binding has the rules. A *unit* is a container with its sidekicks. Services are *linked* if they
mount the same volume, or folders within each other.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, islice

from node.model import Host, Service, State
from node.plan.leader.placement.filters import Filter, host_filters
from node.plan.leader.placement.rules import HostLabels, affinity_rules
from node.state.resources.allocations import Allocations
from node.state.volumes.binding import Restriction, VolumeBinder
from node.state.volumes.index import VolumeIndex
from node.state.volumes.mounts import folder_keys, overlapping_keys
from node.state.volumes.needs import VolumeNeed, VolumeUnit

MAX_LINKED = 64
"""Maximum number of services visited when following shared volumes transitively."""


@dataclass(frozen=True)
class HasVolumes(Filter):
    """The host is one that a volume of the unit allows."""

    restriction: Restriction

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return None if self.restriction.allows(host.id) else self.restriction.reason

    @property
    def advice(self) -> str:
        return self.restriction.advice


class VolumePlanner:
    """Answers the scheduler's questions about volumes during one plan."""

    def __init__(self, state: State, allocations: Allocations, index: VolumeIndex | None = None) -> None:
        """`index`, if given, must match `state`."""
        self._state, self._allocations, self._given = state, allocations, index

    @cached_property
    def index(self) -> VolumeIndex:
        return self._given or VolumeIndex(self._state.volumes.values())

    def binder(self, unit: VolumeUnit) -> VolumeBinder:
        return VolumeBinder(unit, self.index, self._allocations)

    def filters(self, unit: VolumeUnit, number: int | None, replaced_on: int | None = None) -> tuple[HasVolumes, ...]:
        """Return the filters of a unit in the slot `number`, which may replace one on a host.

        A unit whose volumes are all new goes to the data of a linked service, or that service would fit nowhere.
        """
        found = self.binder(unit).restrictions(number, replaced_on)
        if unit.mode == "follow" and all(each.is_inverted for each in found):
            located = (each for other, need in self._linked_needs(unit) for each in self.binder(other).locate(need))
            found += islice((each for each in located if each is not None and each.hosts), 1)
        return tuple(map(HasVolumes, found))

    def preferences(self, unit: VolumeUnit) -> tuple[Filter, ...]:
        """Return soft filters: the copies that a unit could do without, or else the hosts that suit its new volumes.

        Those are the hosts on which a folder has been prepared, and those that linked services allow. Otherwise a stack
        keeps its data together, since with data on two hosts it fails with either. One with a standby needs a pool.
        """
        needs = [need for need in unit.needs if need.is_on_host] if unit.mode == "follow" else []
        for need in needs:
            rows = [row for row in self.index.named(unit.environment_id, need.name) if row.state == "bound"]
            kept = [row for row in rows if not row.is_disposable]
            in_use = (row for row in kept if row.id in self._allocations.holders)
            if hosts := frozenset(row.host_id or 0 for row in [*in_use] or kept):
                return () if need.is_kept else (HasVolumes(Restriction(hosts, "without its volumes", "")),)
        answers = (self.index.unbound(unit.environment_id, need.name) for need in needs)
        prepared = (frozenset(row.found_host_ids) for row in answers if row and row.found_host_ids)
        found: list[Filter] = [HasVolumes(Restriction(each, "without its empty folder", "")) for each in prepared]
        for other in self._linked(unit) if needs else ():
            for launch in other.launches:
                hard, _ = affinity_rules(self._state, launch.labels, other.service.id if other.service else None)
                found += [*(each for each in hard if isinstance(each, HostLabels)), *host_filters([launch])]
        if not found and unit.service is not None and any(need.is_kept for need in needs):
            own = (row for row in chain.from_iterable(map(self.index.of_service, self._stacks[unit.service.stack_id])))
            homes = (row.host_id for row in own if row.host_id and row.kind != "anonymous" and not row.is_per_host)
            found += (
                HasVolumes(Restriction(frozenset({each}), "without the stack's data", "")) for each in islice(homes, 1)
            )
        if unit.service is not None and unit.service.stack_id in self._state.standbys and unit.mode == "follow":
            pools = frozenset(each.id for each in self._state.hosts.values() if each.pool and not each.pool_is_full)
            found += [HasVolumes(Restriction(pools, "without a pool", ""))] if needs else []
        return tuple(dict.fromkeys(found))

    def names_to_search(self, unit: VolumeUnit) -> set[str]:
        """Return the names for which the hosts must be asked before a unit is placed, also those of linked services."""
        binder = self.binder(unit)
        names = {need.name for need in unit.needs if binder.needs_search(need)}
        is_new = any(need.is_on_host and not self.index.named(unit.environment_id, need.name) for need in unit.needs)
        if unit.mode == "follow" and (names or is_new):
            names |= {need.name for other, need in self._linked_needs(unit) if self.binder(other).needs_search(need)}
        return names

    def awaits_search(self, unit: VolumeUnit) -> bool:
        """Whether the hosts have yet to answer about any of the `names_to_search`."""
        names = self.names_to_search(unit) if unit.needs else ()
        return not all(self.index.unbound(unit.environment_id, name) for name in names)

    def _linked_needs(self, unit: VolumeUnit) -> Iterator[tuple[VolumeUnit, VolumeNeed]]:
        others = (other for other in self._linked(unit) if other.mode == "follow")
        return ((other, need) for other in others for need in other.needs if need.is_kept and need.is_on_host)

    def _linked(self, unit: VolumeUnit) -> Sequence[VolumeUnit]:
        """Return the services that are linked to a unit, directly or through others."""
        found, queue = {unit.service.id if unit.service else 0}, [unit]
        for each in queue:
            keys = (key for need in _tying(each) for key in _keys_of_partners(need))
            for other in chain.from_iterable(self._users.get((unit.environment_id, key), ()) for key in keys):
                if len(queue) > MAX_LINKED:
                    return queue[1:]
                if other.service is not None and other.service.id not in found:
                    found.add(other.service.id)
                    queue.append(other)
        return queue[1:]

    @cached_property
    def _services(self) -> list[Service]:
        rows = self._state.services.values()
        return [row for row in rows if (row.launch.data_volumes or row.sidekicks) and row.removed is None]

    @cached_property
    def _users(self) -> dict[tuple[int, str], list[VolumeUnit]]:
        """(Environment id, one of the `folder_keys` of a name) → the services that mount it."""
        found: dict[tuple[int, str], list[VolumeUnit]] = {}
        for unit in (VolumeUnit.of(self._state, row) for row in self._services):
            for key in (key for need in _tying(unit) for key in folder_keys(need.name, writes=need.is_kept)):
                found.setdefault((unit.environment_id, key), []).append(unit)
        return found

    @cached_property
    def _stacks(self) -> dict[int, list[int]]:
        """Stack id → the ids of its services with mounts."""
        found = defaultdict[int, list[int]](list)
        for row in self._services:
            found[row.stack_id].append(row.id)
        return found


def _tying(unit: VolumeUnit) -> list[VolumeNeed]:
    """Return the needs that can tie a unit to others; a global service has its own copies."""
    return [] if unit.mode == "global" else [need for need in unit.needs if need.is_on_host and not need.is_disposable]


def _keys_of_partners(need: VolumeNeed) -> list[str]:
    """Two readers of a folder have nothing to do with each other."""
    return overlapping_keys(need.name, writes=True) + (
        overlapping_keys(need.name, writes=False) if need.is_kept else []
    )
