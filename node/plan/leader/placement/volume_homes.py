"""Volume affinity: schedules containers onto the hosts with their data, where Docker would otherwise start empty.

A volume's *homes* are the hosts where an existing or planned container uses it, or has left it. A new volume goes to
the home of the volumes that some service mounts along with it, or that service would fit nowhere. A bind-mounted folder
that any container writes to counts as a volume, also for containers that only read it or mount a parent or subfolder.
Anonymous volumes belong to a *slot*, a container's number within its service. A *unit* is a container with its
sidecars, and `launches` are their configurations. The scheduler does not guess between several copies.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, islice
from typing import ClassVar

from node.model import Host, LaunchConfig, Service, SlotVolume, State
from node.plan.leader.placement.filters import Filter, host_filters, shorten_name
from node.plan.leader.placement.known_copies import KnownCopies
from node.plan.leader.placement.required_data import RequiredData
from node.plan.leader.placement.rules import HostLabels, affinity_rules
from node.plan.leader.placement.unconfirmed_copies import UnconfirmedCopies
from node.state import Allocations
from node.state.resources.neighbours import path_of
from node.state.resources.slot_volumes import inherits_volume
from node.state.resources.volume_claims import blocking_claim
from node.state.resources.volume_copies import (
    data_of,
    follows_data,
    left_by,
    names_host,
)
from node.state.resources.volumes import (
    SHARED_SETTING,
    folder_keys,
    is_folder,
    is_within,
    local_data,
    local_folders,
    local_volumes,
    overlap,
    overlapping_keys,
    parent_folders,
    shared_folders,
    sources_of,
    writable_sources,
)
from node.state.rules.affinity import is_global
from node.state.rules.single_writer import VOLUMES_LABEL, declares_per_host, has_data_per_host
from node.state.units import launches_of

MAX_LINKED = 64
"""Maximum number of services visited when following shared volumes transitively."""


@dataclass(frozen=True)
class HasVolume(Filter):
    """The host has a volume that the container needs."""

    remedy = f"see docs/concepts/volumes.md, for NFS and the label {VOLUMES_LABEL}=per-host"
    remedy_is_safe = False
    what: ClassVar[str] = "the volume"
    """The words that precede `name` in the reason for excluding a host."""
    name: str
    hosts: frozenset[int]
    """The ids of the hosts that pass the filter."""

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return None if host.id in self.hosts else f"without {self.what} {shorten_name(self.name)}"


class HasFolder(HasVolume):
    """The host has a folder that the container needs."""

    remedy = f"see docs/concepts/volumes.md, for the setting {SHARED_SETTING} and the label {VOLUMES_LABEL}=per-host"
    what = "the folder"


class HasSlotData(HasVolume):
    """The host has the anonymous volumes of the container's slot. `name` is the mount path of one such volume."""

    remedy = "see docs/concepts/volumes.md, for how to give that data up"
    what = "its data in"


@dataclass(frozen=True)
class SeveralCopies(Filter):
    """Excludes the hosts with copies of the volume or folder `name`, since nothing tells which has the right data."""

    remedy = "compare the copies, and choose one with `node compose up --on` or `node run --host`"
    name: str
    hosts: frozenset[int]
    """The ids of the hosts that the filter excludes."""

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return f"with one of several copies of {shorten_name(self.name)}" if host.id in self.hosts else None


class UnassignedCopies(SeveralCopies):
    """Excludes the hosts with copies of a service's per-host data, since nothing tells which its replicas had."""

    remedy = "compare the copies, and allow one host for each replica with `node compose up --on` or a host rule"


@dataclass(frozen=True)
class NoOtherWriter(Filter):
    """Excludes hosts on which another container of the service writes to the volume or folder `name`."""

    remedy = f"add a host, or see docs/concepts/volumes.md for the label {VOLUMES_LABEL}"
    name: str
    hosts: frozenset[int]
    """The ids of the hosts that the filter excludes."""

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        return f"with another container that writes to {shorten_name(self.name)}" if host.id in self.hosts else None


@dataclass(frozen=True)
class NotMoving(Filter):
    """Excludes hosts on which a migration holds the volume `name`: its target, and its source in the last pass."""

    remedy = "wait for the move, which `node volume moves` shows"
    name: str

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        claim = blocking_claim(host, [self.name], "container")
        return f"in a move of {shorten_name(self.name)}" if claim is not None and claim.kind == "hold" else None


@dataclass(frozen=True)
class NoOldCopy(Filter):
    """Excludes hosts on which a migration has left an outdated copy of the volume `name`."""

    remedy = "see `node volume ls`, and delete that copy with `node volume rm HOST:NAME`"
    remedy_is_safe = False
    name: str

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        claim = blocking_claim(host, [self.name], "container")
        is_outdated = claim is not None and claim.kind == "outdated"
        return f"left with an outdated copy of {shorten_name(self.name)}" if is_outdated else None


class VolumeHomes:
    """Where the volumes of one environment are, during one plan."""

    def __init__(self, state: State, allocations: Allocations, environment_id: int) -> None:
        self._state = state
        self._allocations = allocations
        self._environment_id = environment_id
        self._shared = shared_folders(state.settings)
        self._slots: dict[int, dict[int, Filter]] = {}
        self._copies = KnownCopies(state, allocations, environment_id)
        self._unconfirmed = UnconfirmedCopies(state, allocations, self._copies, environment_id)
        self.required = RequiredData(state, allocations, self._copies)
        """The filters for services that are global or request a host."""

    def slots_with_data(self, service: Service) -> Mapping[int, Filter]:
        """Map each slot that has left anonymous volumes behind to a filter for the host with those volumes.

        The most recently vacated slot comes first.
        """
        if service.id not in self._slots:
            found = self._slots[service.id] = {}
            parts = {"": service.launch, **{each.name: each.launch for each in service.sidekicks}}
            if not is_global(service.launch.labels):
                for left, host_id in self._left_in_slots(service.id):
                    if left.number and inherits_volume(parts[left.sidekick], left.path):
                        found.setdefault(left.number, HasSlotData(left.path, frozenset({host_id})))
        return self._slots[service.id]

    def is_per_host(self, service: Service) -> bool:
        """Return whether each replica of a service has its own named volumes or folders on its host."""
        launches = _launches(service)
        return bool(self._names(launches)) and self._spreads(launches, service.id)

    def slots_by_host(self, service: Service) -> Mapping[int, int]:
        """Map the id of each host on which a replica has left the service's per-host data to that replica's number."""
        names = self._names(_launches(service))
        slots = ((host.id, host.volume_slots.get(name, 0)) for name in names for host in self._hosts)
        return {host_id: slot for host_id, slot in slots if slot > 0}

    def filters(
        self, launches: Sequence[LaunchConfig], service_id: int | None, *, in_place: bool = False
    ) -> tuple[Filter, ...]:
        """Return the hard filters that a new unit's volumes impose.

        If some homes of a volume have no container of the service `service_id`, the unit must go to one of those homes.
        Pass `in_place` to lift that rule for a unit that replaces another unit on the same host. Otherwise the unit
        needs one of the `_best` homes. If each container keeps its own data, the unit avoids the homes instead.
        A unit that is global or requests a host has only the filters of `RequiredData`.
        """
        service = self._state.services.get(service_id or 0)
        if not follows_data(launches):
            return () if service is None else self.required.filters(service)
        if not (names := self._names(launches)):
            return ()
        spreads = self._spreads(launches, service_id)
        known = {name: homes for name in names if (homes := self._homes(name))}
        if not known and not spreads:
            linked = ((name, service.id) for service in self._linked(names) for name in self._names(_launches(service)))
            best = ((name, self._best(name, self._homes(name), user)) for name, user in linked)
            return tuple(islice((_volume_filter(name, homes) for name, homes in best if homes), 1))
        if not spreads:
            known = {name: self._best(name, homes, service_id) for name, homes in known.items()}
            if known.keys().isdisjoint(name for each in launches for name in local_data(each)):
                known = {name: self._copies.nearest_to_writers(self._judged_as(name), known[name]) for name in known}
        choices = self._first_choices(launches, known, service_id) if spreads else known
        found = [] if names_host(launches) else list(self._undecided(launches, choices, service_id))
        found += self._unassigned(service, known) if service and spreads and not in_place else ()
        for name, homes in known.items():
            vacant = homes.difference(self._allocations.volumes_of_service.get((service_id or 0, name), ()))
            vacant |= self._unconfirmed.available(name, service_id) if spreads else frozenset()
            if vacant and not in_place:
                found.append(_volume_filter(name, self._best_vacant(name, vacant, service_id) if spreads else vacant))
            elif not spreads:
                found.append(_volume_filter(name, homes))
            elif spreads and not in_place and any(sources_of(each).get(name) for each in launches):
                found.append(NoOtherWriter(name, homes))
        return tuple(found)

    def without_old_copies(self, launches: Sequence[LaunchConfig]) -> tuple[Filter, ...]:
        """Return the filters that exclude hosts on which a unit's volumes are being moved, or are outdated."""
        names = [name for each in launches for name in each.named_volumes if name in self._held]
        return (*map(NotMoving, names), *map(NoOldCopy, names))

    def preferences(self, launches: Sequence[LaunchConfig]) -> tuple[Filter, ...]:
        """Return soft filters that steer a unit with new volumes to a host that also suits their other users.

        These are the host constraints of the services that share the volumes. Empty if any volume already has a home.
        A unit without data prefers the hosts on which a global service writes to a folder that it reads.
        """
        if not (names := self._names(launches)):
            read = ((name, frozenset(self._copies.writable(name))) for name, _ in self._mounted(launches))
            return tuple(HasFolder(name, self._copies.nearest_to_writers(name, homes)) for name, homes in read if homes)
        if any(map(self._homes, names)):
            return ()
        found: list[Filter] = []
        for service in self._linked(names):
            for launch in _launches(service):
                hard, _ = affinity_rules(self._state, launch.labels, service.id)
                found += [each for each in hard if isinstance(each, HostLabels)]
                found += host_filters([launch])
        return tuple(dict.fromkeys(found))

    def stack_preference(self, launches: Sequence[LaunchConfig], service_id: int | None) -> tuple[Filter, ...]:
        """Return a soft filter that steers a service's new volumes to the home of another volume of its stack.

        A stack with data on two hosts fails with either of them. Services whose containers each keep their own data
        get no such filter, and their volumes are ignored when others are placed.
        """
        names = self._names(launches)
        if service_id is None or not names or any(map(self._homes, names)) or self._spreads(launches, service_id):
            return ()
        others = self._stack_volumes.get(self._state.services[service_id].stack_id, ())[:MAX_LINKED]
        return tuple(islice((_volume_filter(name, homes) for name in others if (homes := self._homes(name))), 1))

    def _spreads(self, launches: Sequence[LaunchConfig], service_id: int | None) -> bool:
        return has_data_per_host(launches, "/" if service_id is None else path_of(self._state, service_id))

    def _mounted(self, launches: Sequence[LaunchConfig]) -> Iterator[tuple[str, bool]]:
        """Yield the local volumes and folders of a unit, and whether they hold data; a global service has its own."""
        for launch in () if is_global(launches[0].labels) else launches:
            yield from ((name, True) for name in local_volumes(launch))
            yield from (each for each in local_folders(launch).items() if not is_within(each[0], self._shared))

    def _names(self, launches: Sequence[LaunchConfig]) -> list[str]:
        """Return the volumes and folders that decide the host of a unit."""
        return list(dict.fromkeys(name for name, writes in self._mounted(launches) if writes or self._is_written(name)))

    def _is_written(self, folder: str) -> bool:
        keys = overlapping_keys(folder, writes=True)
        return bool(self._holders(keys)) or any(key in self._users for key in keys)

    def _homes(self, name: str) -> frozenset[int]:
        """Return a volume's homes.

        A new folder goes where one above or below it is written to, or else where one of those is read.
        The folder of a global service counts only for the same path.
        """
        homes = self._holders((name,))
        if not is_folder(name):
            return homes
        if homes:
            return homes | self._copies.candidates(name)
        near = self._holders(overlapping_keys(name, writes=True)) or self._holders(overlapping_keys(name, writes=False))
        exact = frozenset(self._copies.writable(name))
        return (exact & near) or exact or near

    def _holders(self, keys: Sequence[str]) -> frozenset[int]:
        in_use = (self._allocations.volumes.get((self._environment_id, key), ()) for key in keys)
        return frozenset[int]().union(*in_use, *(self._left_behind.get(key, ()) for key in keys))

    def _own(self, name: str, service_id: int | None) -> frozenset[int]:
        """Return the hosts on which a service uses a volume, or has left it."""
        return frozenset(host_id for host_id, users in self._copies.users(name).items() if service_id in users)

    def _best(self, name: str, homes: frozenset[int], service_id: int | None) -> frozenset[int]:
        """Return those of the `homes` that are the service's own; otherwise its `KnownCopies.candidates`.

        If the service has more copies than replicas, as after it had data per host, those in use come first.
        """
        if len(homes) < 2:
            return homes
        own = self._unconfirmed.confirmed_first(name, service_id, homes & self._own(name, service_id))
        if len(own) > self._replicas(service_id):
            in_use = self._allocations.volume_users.get((self._environment_id, name), ())
            own = own.intersection(host_id for host_id, user in in_use if user == service_id) or own
        return own or homes & self._copies.candidates(name) or homes

    def _replicas(self, service_id: int | None) -> int:
        return 1 if service_id is None else max(1, self._state.services[service_id].scale)

    def _first_choices(
        self, launches: Sequence[LaunchConfig], known: Mapping[str, frozenset[int]], service_id: int | None
    ) -> dict[str, frozenset[int]]:
        """Return the `_best` homes of the unused data of a single replica that only a rule gives data per host."""
        if declares_per_host(launches) or self._replicas(service_id) > 1:
            return {}
        return {name: self._best(name, known[name], service_id) for name in known if not self._own(name, service_id)}

    def _unassigned(self, service: Service, names: Iterable[str]) -> Iterator[Filter]:
        """Yield a filter for each volume among whose unconfirmed copies a service's writers would have to choose."""
        for name in sorted(writable_sources(_launches(service)).intersection(names)):
            if hosts := self._unconfirmed.ambiguous(name, service):
                yield UnassignedCopies(name, hosts)

    def _undecided(
        self, launches: Sequence[LaunchConfig], best: Mapping[str, frozenset[int]], service_id: int | None
    ) -> Iterator[Filter]:
        """Yield a filter for each volume with several `best` homes, even if a unit's host rules allow only one.

        The unit's other data does not choose either: it may be on the host with an empty copy.
        Any copy will do if the service has a replica for each of its own, and all are confirmed. Of the copies that
        other services keep on each host, any will do that all users share, unless the unit writes and a copy was left
        behind, perhaps by its predecessor.
        """
        written = writable_sources(launches)
        for name in (name for each in launches for name in local_data(each) if len(best.get(name, ())) > 1):
            is_confirmed = self._own(name, service_id) and not best[name] & self._unconfirmed.hosts(name, service_id)
            if is_confirmed and len(best[name]) <= self._replicas(service_id):
                continue
            hosts, data = best[name], self._judged_as(name)
            may_return = name in written and (data in self._left_behind or self._copies.unclaimed(data))
            if not may_return and self._is_kept_per_host(data):
                hosts -= hosts.intersection(*self._copies.hosts_by_user(data).values())
            if hosts:
                yield SeveralCopies(data, hosts)

    def _judged_as(self, name: str) -> str:
        """Return the data whose users decide between the homes of `name`.

        For a new folder that is the nearest one above it, or else one below it, of which there are several copies
        although its services have only one.
        """
        if not is_folder(name) or self._holders((name,)):
            return name
        users = self._users.get(f"{name}/", ())[:MAX_LINKED]
        below = (each for user in users for each in data_of(user) if overlap(name, each))
        single = (each for each in chain(reversed(parent_folders(name)), below) if self._has_one_home(each))
        return next((each for each in single if len(self._holders((each,))) > 1), name)

    def _has_one_home(self, name: str) -> bool:
        """Whether some existing services follow a volume or folder, and none keeps a copy for each replica."""
        followers = [each for each in self._users.get(name, ())[:MAX_LINKED] if follows_data(_launches(each))]
        return bool(followers) and not any(self._spreads(_launches(each), each.id) for each in followers)

    def _is_kept_per_host(self, name: str) -> bool:
        """Whether only global services have a volume, or a service has a copy of it for each replica."""
        followers = (each for each in self._users.get(name, ())[:MAX_LINKED] if follows_data(_launches(each)))
        return not self._copies.users(name) or any(self._spreads(_launches(each), each.id) for each in followers)

    def _best_vacant(self, name: str, vacant: frozenset[int], service_id: int | None) -> frozenset[int]:
        """Return the best of the `vacant` homes, which have no container of a service with data per host.

        The best are those that the service has left or is leaving, then those that it may have left. The worst are
        those that only a global service has, since that creates an empty volume on every host.
        """
        leavers = self._left_behind.get(name, {})
        left_itself = (each for each in vacant if (service_id or 0) in leavers.get(each, ()))
        if own := vacant.intersection(chain(left_itself, self._own(name, service_id))):
            return self._unconfirmed.confirmed_first(name, service_id, own)
        vacant = self._unconfirmed.available(name, service_id) or vacant
        users = self._users.get(name, ())[:MAX_LINKED]
        in_use = (self._allocations.volumes_of_service.get((each.id, name), ()) for each in users)
        left = (host_id for host_id, ids in leavers.items() if ids)
        return vacant.intersection(chain(left, *in_use)) or vacant & self._copies.writable(name) or vacant

    def _linked(self, names: Iterable[str]) -> Iterable[Service]:
        """Return the services with these volumes, then those with their other volumes, and so on."""
        found: dict[int, Service] = {}
        queue, seen = list(names), set[str]()
        for name in queue:
            if name in seen:
                continue
            seen.add(name)
            for service in chain.from_iterable(self._users.get(key, ()) for key in _keys_of_users(name)):
                if len(found) >= MAX_LINKED:
                    return found.values()
                if service.id not in found:
                    found[service.id] = service
                    queue += self._names(_launches(service))
        return found.values()

    @cached_property
    def _hosts(self) -> list[Host]:
        hosts = self._state.hosts.values()
        return [host for host in hosts if host.environment_id == self._environment_id and host.removed is None]

    @cached_property
    def _held(self) -> set[str]:
        holds = (hold.volumes for host in self._hosts for hold in host.holds)
        return set[str]().union(*holds, *(host.outdated_volumes for host in self._hosts))

    @cached_property
    def _left_behind(self) -> dict[str, dict[int, set[int]]]:
        """Volume, or key of a folder → host → who has left it there (see `left_by`); 0 if it is being restored."""
        found: dict[str, dict[int, set[int]]] = {}
        for host in self._hosts:
            for name, owner in host.volumes:
                if (ids := left_by(self._state, host, name, owner)) or not is_folder(name):
                    for key in folder_keys(name, writes=True) if is_folder(name) else (name,):
                        found.setdefault(key, {})[host.id] = ids
        for name, targets in self._copies.restores.items():
            for host_id in targets:
                found.setdefault(name, {}).setdefault(host_id, {0})
        return found

    def _left_in_slots(self, service_id: int) -> list[tuple[SlotVolume, int]]:
        """Return a service's anonymous volumes without a container, each with its host's id; the latest first."""
        records = (each for each in self._copies.records if each.host.anonymous_volumes)
        found = ((left, each.host.id) for each in records for left in each.anonymous_by_user.get(service_id, ()))
        return sorted(found, key=lambda each: (-each[0].left_at, each[0].number))

    @cached_property
    def _stack_volumes(self) -> dict[int, list[str]]:
        """Stack id → one volume or written folder of each of its services, except those with data per host."""
        found: dict[int, list[str]] = {}
        for service in {each.id: each for users in self._users.values() for each in users}.values():
            if not self._spreads(launches := _launches(service), service.id):
                written = (name for name, writes in self._mounted(launches) if writes)
                found.setdefault(service.stack_id, []).extend(islice(written, 1))
        return found

    @cached_property
    def _users(self) -> dict[str, list[Service]]:
        """Volume, or key of a folder → the services that have it."""
        found: dict[str, list[Service]] = {}
        for service in self._state.services.values():
            may_have_some = service.launch.data_volumes or service.sidekicks
            if may_have_some and service.environment_id == self._environment_id and service.removed is None:
                for name, writes in self._mounted(_launches(service)):
                    for key in folder_keys(name, writes=writes) if is_folder(name) else (name,):
                        found.setdefault(key, []).append(service)
        return found


def _launches(service: Service) -> tuple[LaunchConfig, ...]:
    return launches_of(service.launch, service.sidekicks)


def _volume_filter(name: str, hosts: frozenset[int]) -> HasVolume:
    return HasFolder(name, hosts) if is_folder(name) else HasVolume(name, hosts)


def _keys_of_users(name: str) -> list[str]:
    if not is_folder(name):
        return [name]
    return [*overlapping_keys(name, writes=True), *overlapping_keys(name, writes=False)]
