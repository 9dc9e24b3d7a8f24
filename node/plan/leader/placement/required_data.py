"""Scheduler filters that keep a global service, or one that requests a host, from starting without its data.

Such a service does not follow its data to another host. It waits until it can run on a host with each of its volumes
and folders that exist anywhere. A global service then gets a new, empty copy on each of its other hosts.
"""

from collections.abc import Iterable, Iterator, Set
from dataclasses import dataclass
from functools import cache
from itertools import islice

from node.model import Container, Host, Service, State
from node.plan.leader.placement.filters import Filter, shorten_name
from node.plan.leader.placement.known_copies import KnownCopies
from node.plan.leader.placement.rules import ServiceRules
from node.state import Allocations
from node.state.resources.volume_copies import ANONYMOUS, follows_data, names_host, own_copies, requested_host
from node.state.resources.volumes import (
    MOVE_LABEL,
    has_local_data,
    is_within,
    local_data,
    mount_sources,
    shared_folders,
    writable_sources,
    written_by,
)
from node.state.rules.single_writer import VOLUMES_LABEL, declares_per_host
from node.state.tables.drains import is_past_drain_deadline
from node.state.units import launches_of


@dataclass(frozen=True)
class NeedsOwnData(Filter):
    """Excludes other hosts until a service has a container on one where it has used the data `name`."""

    remedy = f"let the service run on the host with its data; the label {MOVE_LABEL}=always would give that data up"
    remedy_is_safe = False
    name: str
    host_name: str
    """The name of one host with the data."""
    hosts: frozenset[int]
    """The ids of the hosts that have the data, and on which the service may run; possibly none."""

    def excludes(self, allocations: Allocations, host: Host) -> str | None:
        reason = f"ruled out while {shorten_name(self.name)} is on {shorten_name(self.host_name)}"
        return None if host.id in self.hosts else reason


class NeedsExistingData(NeedsOwnData):
    """The same filter for data that the service has not used yet. Only its advice to the user differs."""

    remedy = f"let the service run on the host with that data; to do without, add the label {VOLUMES_LABEL}=per-host"


class NeedsEveryCopy(NeedsOwnData):
    """The same filter for a copy on a host that a global service's rules allow, but that takes no container now."""

    remedy = f"activate that host or bring it back; to start without its copy, add the label {VOLUMES_LABEL}=per-host"


class RequiredData:
    """Finds the data that the services of one environment need before they start, during one plan."""

    def __init__(self, state: State, allocations: Allocations, copies: KnownCopies) -> None:
        self._state = state
        self._allocations = allocations
        self._copies = copies
        self._needs: dict[int, list[NeedsOwnData]] = {}

    def is_out_of_reach(self, service: Service) -> bool:
        """Whether a service that is global or requests a host may run on none of the hosts with some of its data."""
        return any(not need.hosts for need in self._needs_of(service))

    def filters(self, service: Service) -> tuple[Filter, ...]:
        """Return at most one filter for a service's next unit, since its data may be on several hosts."""
        counts = self._allocations.of_service_on_host
        unmet = (need for need in self._needs_of(service) if not any(counts.get((service.id, at)) for at in need.hosts))
        return tuple(islice(unmet, 1))

    def _needs_of(self, service: Service) -> list[NeedsOwnData]:
        """Return one filter for each set of hosts that a service needs; data that is out of reach comes first."""
        if service.id not in self._needs:
            found = () if follows_data(launches_of(service.launch, service.sidekicks)) else self._find_needs(service)
            distinct = {need.hosts: need for need in found}
            self._needs[service.id] = sorted(distinct.values(), key=lambda need: len(need.hosts))
        return self._needs[service.id]

    def _find_needs(self, service: Service) -> Iterator[NeedsOwnData]:
        launches, hosts = launches_of(service.launch, service.sidekicks), self._state.hosts
        rules, requested = ServiceRules(self._state, self._allocations, service), requested_host(launches)
        is_allowed = cache(lambda host_id: rules.may_stay(hosts[host_id]))

        @cache
        def may_run_on(host_id: int) -> bool:
            if requested is not None:
                return host_id == requested
            if self._allocations.of_service_on_host.get((service.id, host_id)):
                return hosts[host_id].up and not is_past_drain_deadline(hosts[host_id]) and is_allowed(host_id)
            return rules.may_start(hosts[host_id])

        def need(kind: type[NeedsOwnData], name: str, homes: Set[int]) -> NeedsOwnData:
            usable = frozenset(filter(may_run_on, homes))
            return kind(name, hosts[min(usable or homes)].name, usable)

        rows = [row for row in self._allocations.by_service.get(service.id, {}).values() if row.host_id is not None]
        staying = {row.launch.data_volumes for row in rows if row.desired != "removed" and may_run_on(row.host_id)}
        names = self._data_of(service).difference(*map(written_by if requested is None else mount_sources, staying))
        if staying and not names:
            return
        # An anonymous volume that was never written to does not tie a service to a host that is down.
        rows = [row for row in rows if hosts[row.host_id or 0].up or has_local_data(row)]
        own = self._own_copies(service, names, rows)
        yield from (need(NeedsOwnData, name, own[name]) for name in sorted(own) if not staying or name != ANONYMOUS)
        for name in () if declares_per_host(launches) else sorted(names - own.keys()):
            groups = self._expected_hosts(name, requested)
            allowed = [homes for homes in groups if any(map(is_allowed, homes))]
            yield from (need(NeedsExistingData, name, homes) for homes in allowed or groups[:1])
            # Any copy may be the one that matters, so a global service waits for each of its hosts that has one.
            copies = self._copies.writable(name).union(self._copies.users(name)) if requested is None else ()
            if unavailable := {each for each in copies if is_allowed(each) and not may_run_on(each)}:
                yield need(NeedsEveryCopy, name, unavailable)
            # Nor may its rules exclude one, unless another service keeps that as its separate copy.
            shared = () if names_host(launches) else self._followed(name) | self._copies.unclaimed(name)
            if excluded := {each for each in shared if not is_allowed(each)}:
                yield need(NeedsExistingData, name, excluded)

    def _own_copies(self, service: Service, names: Set[str], rows: Iterable[Container]) -> dict[str, set[int]]:
        """Return the service's `own_copies`, except those that only global readers have had."""
        found = own_copies(service, names, rows, self._copies.records)
        for name in found.keys() & names:
            found[name] &= self._copies.writable(name).union(self._copies.users(name))
        return {name: homes for name, homes in found.items() if homes}

    def _data_of(self, service: Service) -> set[str]:
        """Return a service's volumes and folders, except those that a global service only inspects on each host."""
        launches, shared = launches_of(service.launch, service.sidekicks), shared_folders(self._state.settings)
        names = {name for each in launches for name in local_data(each) if not is_within(name, shared)}
        return names & writable_sources(launches) if requested_host(launches) is None else names

    def _expected_hosts(self, name: str, requested: int | None) -> list[set[int]]:
        """Return the hosts with copies that a service may expect of data which it has not used yet, in groups.

        The service needs a host of each group that its rules allow, and at least one. The separate copies of existing
        services count only if there are no others. With a `requested` host, only those of global services count then.
        """
        copies = self._copies.users(name)
        if requested in copies:
            return []
        followed = self._followed(name)
        groups = [followed, self._copies.unclaimed(name) - followed]
        if not any(groups):
            groups = [set(copies) if requested is None else set(), self._copies.writable(name).difference(copies)]
        return [each for each in groups if each]

    def _followed(self, name: str) -> set[int]:
        """Return the hosts whose copy has other users than existing services that are global or request a host."""
        return {host_id for host_id, users in self._copies.users(name).items() if not self._copies.is_separate(users)}
