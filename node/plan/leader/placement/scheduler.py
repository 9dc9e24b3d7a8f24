"""The container scheduler: picks the best-ranked host that passes all filters, then an address and ports on it.

Pure and deterministic. `node.state.Allocations` tracks what is in use; the caller adds its own placements to it.

A *unit* is a container with its sidekicks (sidecars), which share a host. A *slot* is a unit's number within its
service; a replacement inherits it. A *refusal* is an `Unschedulable` result.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import chain, count

import msgspec

from node.commands import Placement, Seat
from node.model import Container, Host, LaunchConfig, PortBinding, Service, Sidekick, State
from node.plan.leader.placement.filters import (
    EnoughResources,
    Filter,
    FreeAddress,
    FreePorts,
    OtherHost,
    RequestedHost,
    WorkingTunnel,
    filters_of,
    shorten_name,
)
from node.plan.leader.placement.ranking import HostScore, Ranking
from node.plan.leader.placement.rules import ContainerAffinity, OnePerHost, affinity_rules
from node.plan.leader.placement.volumes import HasVolumes, VolumePlanner
from node.plan.tunnel_health import has_working_tunnel
from node.state.resources.addresses import FIRST_CONTAINER_OFFSET, Subnet, parse_subnet
from node.state.resources.allocations import Allocations
from node.state.resources.ports import HostPorts
from node.state.service_kinds import NO_LAUNCH
from node.state.service_ports import ServicePorts
from node.state.units import launches_of, split_ports
from node.state.volumes.index import VolumeIndex
from node.state.volumes.inherited_mounts import effective_launches
from node.state.volumes.needs import VolumeUnit

MAX_NAMED_HOSTS = 5
"""How many excluded hosts a refusal names per reason."""
MAX_REASONS = 5
"""Maximum number of reasons in a refusal; each host may have its own."""


class Unschedulable(msgspec.Struct, frozen=True):
    """No host fits; `why` counts the excluded hosts by reason and says what to try."""

    why: str


class Scheduler:
    """Places containers during one planning round. Hosts only become fuller meanwhile, so refusals are cached."""

    def __init__(self, state: State, allocations: Allocations, volumes: VolumeIndex | None = None) -> None:
        """`volumes`, if given, is the index of the volumes of `state`."""
        self._state = state
        self._allocations = allocations
        self._members: dict[int, list[Host]] = {}
        """Environment → its hosts."""
        self._service_ports: dict[int, HostPorts] = {}
        self.volumes = VolumePlanner(state, allocations, volumes)
        self._refusals: dict[tuple[int, tuple[Filter, ...]], Unschedulable] = {}

    def search(
        self,
        environment_id: int,
        launch: LaunchConfig,
        service_id: int | None = None,
        sidekicks: Sequence[Sidekick] = (),
        only_host: int | None = None,
    ) -> PlacementSearch:
        """Return a search that places units with this configuration.

        `only_host` restricts it to the host with that id.
        """
        # Every account may have an environment without hosts: nothing in it is worth reading.
        launches = launches_of(launch, sidekicks) if self.members(environment_id) else (NO_LAUNCH,)
        rules = [affinity_rules(self._state, each.labels, service_id) for each in launches]
        hard, soft = (tuple(dict.fromkeys(chain.from_iterable(each))) for each in zip(*rules, strict=True))
        hard += () if only_host is None else (RequestedHost(only_host),)
        environment = self._state.environments.get(environment_id)
        has_pods = environment is not None and environment.orchestration == "kubernetes"
        filters = (*hard, *filters_of(launches, lambda: self._named_ports(environment_id), has_pods=has_pods))
        filters += (WorkingTunnel(),) if has_working_tunnel(self.members(environment_id)) else ()
        effective = effective_launches(launch, sidekicks) if len(launches) > 1 else launches
        unit = VolumeUnit(self._state, environment_id, effective, self._state.services.get(service_id or 0))
        soft += self.volumes.preferences(unit)
        return PlacementSearch(self, self._allocations, unit, filters, service_id, soft, launches)

    def search_for(self, service: Service) -> PlacementSearch:
        """Start to search for places for the next containers of a service."""
        return self.search(service.environment_id, service.launch, service.id, service.sidekicks)

    def free_slots(self, service: Service) -> Iterator[int]:
        """Yield a service's unused slot numbers, as an endless sequence.

        Slots that have left volume data on a host come first, so that the data is reused. The others follow from 1 up.
        """
        held = self._allocations.numbers(service.id)
        with_data = self.volumes.binder(VolumeUnit.of(self._state, service)).vacant_slots()
        numbers = chain(with_data, (number for number in count(1) if number not in with_data))
        return (number for number in numbers if number not in held)

    def slot_on(self, service: Service, host_id: int, proposed: int) -> int | None:
        """Return the number for a new unit that was placed on a host for the free slot `proposed`.

        A replica with data per host takes the number that its data has there, as in a StatefulSet of Kubernetes. If
        that host has no such data, it takes a number that belongs to the data of no other host. The result is None
        while its predecessor on that host is being removed, and so still has the number.
        """
        unit = VolumeUnit.of(self._state, service)
        if not unit.needs or unit.mode != "per-host" or proposed in self.volumes.binder(unit).vacant_slots():
            return proposed
        rows = self._allocations.by_service.get(service.id, {}).values()
        if any(row.host_id == host_id and row.desired == "removed" for row in rows):
            return None
        copies = (row for need in unit.needs for row in self.volumes.index.named(service.environment_id, need.name))
        owners = {row.host_id: row.number for row in copies if row.is_per_host and row.number and row.state == "bound"}
        if host_id in owners and owners[host_id] not in self._allocations.numbers(service.id):
            return owners[host_id]
        taken = set(owners.values())
        return next(number for number in self.free_slots(service) if number not in taken)

    def _named_ports(self, environment_id: int) -> HostPorts:
        """Return the public ports that services of the environment name."""
        if environment_id not in self._service_ports:
            own = (row for row in self._state.services.values() if row.environment_id == environment_id)
            self._service_ports[environment_id] = ServicePorts(own).by_environment[environment_id]
        return self._service_ports[environment_id]

    def members(self, environment_id: int) -> list[Host]:
        """Return the hosts of an environment."""
        if environment_id not in self._members:
            self._members[environment_id] = [
                host
                for host in self._state.hosts.values()
                if host.environment_id == environment_id and host.removed is None
            ]
        return self._members[environment_id]

    def count_replaced(self, service_id: int | None) -> Counter[int | None]:
        """Count, by host id, the containers that the service's current upgrade or rollback will replace.

        The ranking ignores them, so that the containers that remain end up evenly spread.
        """
        service = self._state.services.get(service_id or 0)
        if service is None or (upgrade := service.upgrade) is None:
            return Counter()
        rows, next_is_new = self._allocations.by_service.get(service.id, {}).values(), upgrade.until is None
        # Those that this plan places have no create_index yet.
        there = (row for row in rows if row.create_index and row.desired != "removed")
        return Counter(row.host_id for row in there if upgrade.made(row.create_index) != next_is_new)

    def refusal(self, environment_id: int, filters: tuple[Filter, ...]) -> Unschedulable | None:
        """Return the result that `refuse` has cached for these filters, or None."""
        return self._refusals.get((environment_id, filters))

    def refuse(self, environment_id: int, filters: tuple[Filter, ...]) -> Unschedulable:
        """Return why no host fits, and cache the result for containers with equal filters."""
        members = self.members(environment_id)
        why = _explain(self._allocations, members, filters) if members else _no_hosts(environment_id)
        return self._refusals.setdefault((environment_id, filters), Unschedulable(why))


class PlacementSearch:
    """Places identical units one by one; the caller adds each to the allocations before requesting the next."""

    def __init__(
        self,
        scheduler: Scheduler,
        allocations: Allocations,
        unit: VolumeUnit,
        filters: tuple[Filter, ...],
        service_id: int | None,
        preferences: tuple[Filter, ...],
        launches: Sequence[LaunchConfig],
    ) -> None:
        """`preferences` are filters that only make other hosts preferable; `launches` are those of one unit."""
        self._preferences = preferences
        self._launches = launches
        self._scheduler = scheduler
        self._allocations = allocations
        self._unit, self._environment_id = unit, unit.environment_id
        self._fixed = self._filters = filters
        self._service_id = service_id
        self._ranking: Ranking | None = None
        """Hosts that are not excluded yet; built on first use."""
        self._last: Host | None = None
        """The host of the last placement."""
        self._refresh_volume_filters()

    def avoid(self, host_id: int | None) -> None:
        """Prefer any other host to `host_id` in later placements. Replaces the previous call; None avoids no host."""
        preferences = tuple(each for each in self._preferences if not isinstance(each, OtherHost))
        preferences += () if host_id is None else (OtherHost(host_id),)
        if preferences != self._preferences:
            self._preferences, self._ranking, self._last = preferences, None, None

    def _refresh_volume_filters(self, number: int | None = None) -> None:
        """Each place can change where the next container must be, and bring back hosts that were excluded."""
        filters = (*self._scheduler.volumes.filters(self._unit, number), *self._fixed)
        if filters != self._filters:
            self._filters, self._ranking, self._last = filters, None, None

    def place_in(self, service: Service, number: int) -> Placement | Unschedulable:
        """Choose a host, address and ports for a unit that fills the free slot `number` of `service`.

        If the slot has left volume data on a host, only that host fits. If the slot has retained an IP address, that
        address is reused where possible.
        """
        return self.place(service.retained.get(str(number)), number)

    def place(self, retained: str | None = None, number: int | None = None) -> Placement | Unschedulable:
        """Choose the best host for the next unit, and an address and ports there.

        `retained` is an IP address to reuse. If it is free and the host that owns its subnet fits, that host is chosen.
        `number` is the unit's slot, which may have data.
        """
        self._refresh_volume_filters(number)
        refusal = self._scheduler.refusal(self._environment_id, self._filters)
        if refusal is not None:
            return refusal
        if retained is not None and (placement := self._place_at(retained)) is not None:
            return placement
        host = next(self.fitting(), None)
        return self._scheduler.refuse(self._environment_id, self._filters) if host is None else self.place_on(host)

    def fitting(self) -> Iterator[Host]:
        """Yield the hosts that no filter excludes, the best first.

        Advancing past a host removes it from the ranking, so later calls may not yield it again.
        """
        ranking = self._rank()
        while (host := ranking.best()) is not None:
            if not any(each.excludes(self._allocations, host) for each in self._filters):
                yield host
            ranking.exclude_best()

    def score_of(self, host: Host) -> HostScore:
        """Return the scores of a host."""
        return self._rank().score_of(host)

    def against(self, host: Host) -> tuple[str, ...]:
        """Return the reasons why the filters exclude `host`, with details; empty if the host fits."""
        found = ((each.excludes(self._allocations, host), each) for each in self._filters)
        details = ((reason, each.detail(self._allocations, host)) for reason, each in found if reason is not None)
        return tuple(
            reason if detail == shorten_name(host.name) else f"{reason} ({detail})" for reason, detail in details
        )

    def _rank(self) -> Ranking:
        if self._ranking is None:
            hosts = self._scheduler.members(self._environment_id)
            images = [each.image_uuid for each in self._launches]
            replaced = self._scheduler.count_replaced(self._service_id)
            self._ranking = Ranking(self._allocations, hosts, self._service_id, self._preferences, images, replaced)
        elif self._last is not None:
            self._ranking.recount_zone(self._last)
        return self._ranking

    def place_replacement(self, old: Container, retained: str | None = None) -> Placement | Unschedulable:
        """Place the replacement of `old` on the same host, or return why it does not fit there.

        `retained` is an IP address to reuse if it is free.
        """
        host = next(each for each in self._scheduler.members(self._environment_id) if each.id == old.host_id)
        filters = [
            replace(each, replaced=old.deployment_unit)
            if isinstance(each, ContainerAffinity | EnoughResources)
            else each
            for each in (*self._scheduler.volumes.filters(self._unit, old.number, host.id), *self._fixed)
            if not isinstance(each, OnePerHost)
        ]
        if any(each.excludes(self._allocations, host) for each in filters):
            return Unschedulable(_explain(self._allocations, [host], filters))
        return self.place_on(host, None if retained in self._allocations.addresses[host.id] else retained)

    def _place_at(self, address: str) -> Placement | None:
        for host in self._scheduler.members(self._environment_id):
            if parse_subnet(host.subnet).offset_of(address) is not None:
                is_free = address not in self._allocations.addresses.get(host.id, {})
                if is_free and not any(each.excludes(self._allocations, host) for each in self._filters):
                    return self.place_on(host, address)
        return None

    def place_on(self, host: Host, retained: str | None = None) -> Placement:
        """Choose an address, unless one is `retained`, and ports on a host that is known to fit."""
        self._last = host
        addresses: Iterator[str] = iter(())
        ports: tuple[PortBinding, ...] = ()
        for each in self._filters:
            if isinstance(each, FreeAddress):
                free = _free_addresses(self._allocations, host, each.subnet_of(host))
                if self._launches[0].network_mode != "managed":
                    retained = None  # A sidekick must not get it.
                addresses = free if retained is None else chain((retained,), (one for one in free if one != retained))
            elif isinstance(each, FreePorts):
                ports = each.bind(self._allocations, host) or ()
        first, *others = [
            Seat(address=next(addresses, None) if launch.network_mode == "managed" else None, ports=bound)
            for launch, bound in zip(self._launches, split_ports(self._launches, ports), strict=True)
        ]
        return Placement(host_id=host.id, address=first.address, ports=first.ports, sidekicks=tuple(others))


def place(
    state: State, allocations: Allocations, *, environment_id: int, launch: LaunchConfig, service_id: int | None = None
) -> Placement | Unschedulable:
    """Find a place for a single container."""
    return Scheduler(state, allocations).search(environment_id, launch, service_id).place()


def _no_hosts(environment_id: int) -> str:
    command = f"`node token create --env 1a{environment_id}`"
    return f"the environment has no hosts: {command} prints the command that joins one"


def _explain(allocations: Allocations, hosts: Sequence[Host], filters: Sequence[Filter]) -> str:
    """Say which filter excluded which hosts."""
    if wait := next(
        (each.restriction for each in filters if isinstance(each, HasVolumes) and each.restriction.is_wait), None
    ):
        return ": ".join(filter(None, (wait.reason, wait.advice)))
    excluded: dict[str, list[str]] = {}
    remedies: dict[str, bool] = {}
    for host in hosts:
        for each in filters:
            reason = each.excludes(allocations, host)
            if reason is not None:
                named = excluded.setdefault(reason, [])
                # Only some hosts are named: describing all of them could take as long as the rest.
                named.append(each.detail(allocations, host) if len(named) < MAX_NAMED_HOSTS else "")
                remedies[each.advice] = isinstance(each, HasVolumes)
                break
    advice = " or ".join(sorted(remedies, key=remedies.__getitem__))  # Data is touched last.
    return f"no host fits: {_summarize_exclusions(excluded)}: {advice}"


def _summarize_exclusions(excluded: dict[str, list[str]]) -> str:
    total = sum(map(len, excluded.values()))
    of_all = f" of {total} {'host' if total == 1 else 'hosts'}"
    parts = []
    for reason, named in list(excluded.items())[:MAX_REASONS]:
        count = len(named)
        verb = ("has" if count == 1 else "have") if reason.startswith("port") else ("is" if count == 1 else "are")
        names = ", ".join(named[:MAX_NAMED_HOSTS]) + (", …" if count > MAX_NAMED_HOSTS else "")
        parts.append(f"{count}{of_all} {verb} {reason} ({names})")
        of_all = ""
    if others := sum(map(len, list(excluded.values())[MAX_REASONS:])):
        parts.append(f"{others} for other reasons")
    return ", ".join(parts)


def _free_addresses(allocations: Allocations, host: Host, subnet: Subnet) -> Iterator[str]:
    """Yield the free addresses, first the next one after the newest container's.

    So an address that was just released is used last: caches and neighbour tables have time to forget it.
    """
    used = allocations.addresses.get(host.id, {})
    newest = allocations.newest_address.get(host.id)
    start = max(0, newest[1] - subnet.base - FIRST_CONTAINER_OFFSET + 1) if newest else 0
    for step in range(subnet.places):
        address = subnet.address(FIRST_CONTAINER_OFFSET + (start + step) % subnet.places)
        if address not in used:
            yield address
