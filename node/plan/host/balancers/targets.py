"""The targets of port rules: the containers that DNS would name, and what external services stand for.

Only services of the balancer's environment count, if they run.  An alias stands for what it leads to.  Pure.
"""

from collections.abc import Iterable, Iterator
from functools import cached_property

import msgspec

from dns.zone import is_address
from node.model import Container, HealthCheck, Service, State
from node.plan.host.names import address_of, answering
from node.state.service_states import STAGES
from node.state.traffic.selectors import matches, selected_containers
from protocol.ids import NodeId


class TargetSource(msgspec.Struct, frozen=True, order=True):
    """What a port rule says of its targets."""

    service_id: int
    selector: str
    port: int
    send_proxy: bool = False


class ContainerServer(msgspec.Struct, frozen=True):
    """A container as a target."""

    address: str
    port: int
    send_proxy: bool = False
    service_id: int = 0
    container_id: int = 0

    @property
    def name(self) -> str:
        """What HAProxy calls it, and where it connects to."""
        return f"{self.address}:{self.port}"


class ExternalServer(msgspec.Struct, frozen=True):
    """An address or the host name of an external service as a target."""

    address: str
    port: int
    send_proxy: bool = False
    service_id: int = 0
    health_check: HealthCheck | None = None

    @property
    def name(self) -> str:
        return f"external_{self.service_id}_{self.address}:{self.port}"


class BalancerTargets(msgspec.Struct, frozen=True):
    """The part of a balancer's configuration that changes without a reload."""

    servers: dict[str, tuple[ContainerServer, ...]] = {}
    """By the name of their backend."""
    sticky: frozenset[str] = frozenset()
    """The backends with cookies."""
    lost: frozenset[str | None] = frozenset()
    """The addresses of containers on lost hosts."""


class TargetFinder:
    """Finds targets in one state; `lost` are the nodes whose containers answer no more."""

    def __init__(self, state: State, environment_id: int, lost: frozenset[NodeId] = frozenset()) -> None:
        self.state, self._environment_id, self.lost = state, environment_id, lost
        self._behind: dict[tuple[int, str], list[Service]] = {}

    def container_servers(self, sources: Iterable[TargetSource]) -> tuple[ContainerServer, ...]:
        found: dict[str, ContainerServer] = {}
        for source in sources:
            for service in self._services_behind(source):
                for row in answering(self._containers_of(service), self._lost_hosts):
                    if (address := address_of(row, self.state)) is not None and is_address(address):
                        server = ContainerServer(address, source.port, source.send_proxy, service.id, row.id)
                        found.setdefault(server.name, server)
        return tuple(found[name] for name in sorted(found))

    def external_servers(self, sources: Iterable[TargetSource]) -> tuple[ExternalServer, ...]:
        servers = (
            ExternalServer(address, source.port, source.send_proxy, service.id, external.health_check)
            for source in sources
            for service in self._services_behind(source)
            if (external := service.external) is not None
            for address in filter(None, (*external.addresses, external.hostname))
        )
        return tuple({server.name: server for server in servers}.values())

    @cached_property
    def lost_addresses(self) -> frozenset[str | None]:
        """Those of the containers on lost hosts."""
        rows = self.state.containers.values() if self._lost_hosts else ()
        return frozenset(address_of(row, self.state) for row in rows if row.host_id in self._lost_hosts)

    @cached_property
    def _lost_hosts(self) -> frozenset[int]:
        return frozenset(
            row.id for row in self.state.hosts.values() if row.node in self.lost or row.removed is not None
        )

    @cached_property
    def _running(self) -> dict[int, Service]:
        rows = self.state.services.values()
        return {row.id: row for row in rows if row.environment_id == self._environment_id and STAGES[row.state].runs}

    @cached_property
    def _primaries(self) -> dict[int, list[Container]]:
        found: dict[int, list[Container]] = {}
        for row in self.state.containers.values():
            if row.service_id is not None and not row.sidekick and row.removed is None:
                found.setdefault(row.service_id, []).append(row)
        return found

    def _containers_of(self, service: Service) -> Iterable[Container]:
        return [*self._primaries.get(service.id, ()), *selected_containers(self.state, service)]

    def _services_behind(self, source: TargetSource) -> list[Service]:
        key = source.service_id, source.selector
        if key not in self._behind:
            rows = self._running.values() if source.selector else ()
            selected = (row.id for row in rows if matches(source.selector, row.launch.labels))
            self._behind[key] = sorted(self._follow([source.service_id, *selected]), key=lambda row: row.id)
        return self._behind[key]

    def _follow(self, waiting: list[int]) -> Iterator[Service]:
        """Yield each service once, also if aliases lead to each other."""
        seen: set[int] = set()
        while waiting:
            row = self._running.get(waiting.pop())
            if row is not None and row.id not in seen:
                seen.add(row.id)
                waiting += (link.service_id for link in row.links if row.kind == "dnsService")
                yield row
