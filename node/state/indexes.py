"""Secondary indexes of the replicated state, built on first use and updated with each write.

An index holds only derived data: updated incrementally or rebuilt, it must give the same results, or replicas would
diverge. Use an index only with the state that it was last updated for.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from msgspec.structs import replace

from node.model import AnyRow, Container, History, Service, Stack, State, Volume
from node.model.casing import lowercase
from node.state.protection import GRAPH_TYPES, InfluenceGraph
from node.state.recent import KnownResults
from node.state.resources.allocations import Allocations
from node.state.resources.domain_claims import DomainClaims
from node.state.service_ports import ServicePorts
from node.state.traffic.selectors import SelectorIndex
from node.state.volumes.index import VolumeIndex

Rows = dict[int, Any]


class NameIndex:
    """Finds stacks and services by name. Removed rows are left out."""

    def __init__(self, stacks: Iterable[Stack], services: Iterable[Service]) -> None:
        self.stacks: dict[tuple[int, str], int] = {}
        """(Environment id, lower-case name) → stack id."""
        self.services: dict[tuple[int, str], int] = {}
        """(Stack id, lower-case name) → service id."""
        self.sidekicks: dict[tuple[int, str], int] = {}
        """(Stack id, lower-case name of a sidecar) → id of its service. An upgrade keeps these names."""
        self.vips: dict[int, set[str]] = {}
        """Environment id → the virtual IPs that its services use."""
        for stack in stacks:
            self.add(stack)
        for service in services:
            self.add(service)

    def replace(self, old: Stack | Service | None, new: Stack | Service | None) -> None:
        if old is not None and new is not None and _keys_of(old) == _keys_of(new):
            return  # Its key stays the same: a row never moves to another parent.
        if old is not None:
            self.discard(old)
        if new is not None:
            self.add(new)

    def add(self, row: Stack | Service) -> None:
        if row.removed is None:
            names, key = self._place(row)
            names[key] = row.id
            for name in _names_of_sidekicks(row):
                self.sidekicks[name] = row.id
            if isinstance(row, Service) and row.vip:
                self.vips.setdefault(row.environment_id, set()).add(row.vip)

    def discard(self, row: Stack | Service) -> None:
        if row.removed is None:
            names, key = self._place(row)
            names.pop(key, None)
            for name in _names_of_sidekicks(row):
                self.sidekicks.pop(name, None)
            if isinstance(row, Service) and row.vip:
                self.vips[row.environment_id].discard(row.vip)
                if not self.vips[row.environment_id]:
                    del self.vips[row.environment_id]

    def _place(self, row: Stack | Service) -> tuple[dict[tuple[int, str], int], tuple[int, str]]:
        if isinstance(row, Stack):
            return self.stacks, (row.environment_id, lowercase(row.name))
        return self.services, (row.stack_id, lowercase(row.name))


def _keys_of(row: Stack | Service) -> tuple[object, ...]:
    return row.name, row.removed, isinstance(row, Service) and row.vip


def _names_of_sidekicks(row: Stack | Service) -> list[tuple[int, str]]:
    return [(row.stack_id, lowercase(each.name)) for each in row.sidekicks] if isinstance(row, Service) else []


def is_counter_update(old: object, new: object) -> bool:
    """Whether a service was written only because one of its containers was made or has started."""
    if not isinstance(old, Service) or not isinstance(new, Service):
        return False
    return replace(old, create_index=new.create_index, never_ran=new.never_ran) == new


class Indexes:
    """The lazily built indexes of one state.

    Each accessor takes all rows of the tables that it indexes, but reads them only on the first call. From then on,
    `note` keeps the index current.
    """

    def __init__(self) -> None:
        self._allocations: Allocations | None = None
        self._named: NameIndex | None = None
        self._service_ports: ServicePorts | None = None
        self._influences: InfluenceGraph | None = None
        self._selecting: SelectorIndex | None = None
        self._told: int | None = None
        self._domain_claims: DomainClaims | None = None
        self._volumes: VolumeIndex | None = None
        self.results = KnownResults()
        """The ids of recently applied Raft proposals, for detecting retries."""
        self._copies: dict[str, tuple[Rows, Rows]] = {}
        """Tables of a state, each with a copy that may be written to."""

    def copy_table(self, name: str, rows: Rows) -> Rows:
        """Return a writable copy of `rows`, the table called `name`, reusing the one from `keep_copy` if possible."""
        of, copy = self._copies.pop(name, (None, rows))
        return copy if of is rows else dict(rows)

    def keep_copy(self, name: str, rows: Rows, copy: Rows) -> None:
        """Save `copy`, which must equal the table `rows`, for the next `copy_table`.

        A dry run does this after undoing its writes, since copying a large table costs more than the rest of a change.
        """
        self._copies[name] = rows, copy

    def allocations(self, containers: Iterable[Container]) -> Allocations:
        """Return the index of the names, addresses, ports and other resources that containers occupy."""
        if self._allocations is None:
            self._allocations = Allocations(containers)
        return self._allocations

    def named(self, stacks: Iterable[Stack], services: Iterable[Service]) -> NameIndex:
        """Return the index of stack and service names."""
        if self._named is None:
            self._named = NameIndex(stacks, services)
        return self._named

    def service_ports(self, services: Iterable[Service]) -> ServicePorts:
        """Return the index of the host ports that services publish."""
        if self._service_ports is None:
            self._service_ports = ServicePorts(services)
        return self._service_ports

    def selecting(self, services: Iterable[Service]) -> SelectorIndex:
        """Return the index of the services that have label selectors."""
        if self._selecting is None:
            self._selecting = SelectorIndex(services)
        return self._selecting

    def influences(self, rows: Iterable[AnyRow]) -> InfluenceGraph:
        """Return the graph of which resources can affect privileged containers; see node.state.protection."""
        if self._influences is None:
            self._influences = InfluenceGraph(rows)
        return self._influences

    def domain_claims(self, services: Iterable[Service]) -> DomainClaims:
        """Return the index of which services publish which domain names."""
        if self._domain_claims is None:
            self._domain_claims = DomainClaims(services)
        return self._domain_claims

    def volumes(self, volumes: Iterable[Volume]) -> VolumeIndex:
        """Return the index of the rows of volumes."""
        if self._volumes is None:
            self._volumes = VolumeIndex(volumes)
        return self._volumes

    def told(self, histories: Iterable[History]) -> int:
        """Return the total number of events in all event histories."""
        if self._told is None:
            self._told = sum(len(row.events) for row in histories)
        return self._told

    def note(self, old: Any, new: Any) -> None:
        """Update the indexes for a row that changed from `old` (None if created) to `new` (None if deleted)."""
        kind = type(old if new is None else new)
        if self._influences is not None and kind in GRAPH_TYPES:
            self._influences.replace(old, new)
        if kind is Container:
            if self._allocations is not None:
                self._allocations.replace(old, new)
            return
        if kind is History:
            if self._told is not None:
                self._told += len(new.events if new else ()) - len(old.events if old else ())
            return
        if kind is Service and not is_counter_update(old, new):
            self._note_service(old, new)
        elif kind is Stack and self._named is not None:
            self._named.replace(old, new)
        elif kind is Volume and self._volumes is not None:
            self._volumes.replace(old, new)

    def _note_service(self, old: Service | None, new: Service | None) -> None:
        for index in (self._service_ports, self._domain_claims, self._selecting, self._named):
            if index is not None:
                index.replace(old, new)

    def undo(self, written: Sequence[tuple[AnyRow | None, AnyRow | None]]) -> None:
        """Undo writes, given as (old, new), oldest first."""
        try:
            for old, new in reversed(written):
                self.note(new, old)
        except Exception:
            # The last write may have failed half way.  All indexes are built again on next use.
            self._allocations = self._named = self._service_ports = self._influences = self._told = None
            self._domain_claims = self._selecting = self._volumes = None


def indexes_of(state: State) -> Indexes:
    """Build all indexes of a state from scratch, for comparison with incrementally updated ones."""
    indexes = Indexes()
    indexes.allocations(state.containers.values())
    indexes.named(state.stacks.values(), state.services.values())
    indexes.service_ports(state.services.values())
    indexes.selecting(state.services.values())
    indexes.influences(row for kind in GRAPH_TYPES for row in state.table(kind).values())
    indexes.domain_claims(state.services.values())
    indexes.volumes(state.volumes.values())
    indexes.told(state.histories.values())
    return indexes
