"""Resolves a load balancer's forwarding rules to targets: containers, and addresses outside the cluster. Pure.

A service resolves to the containers that the cluster's DNS would return for it, and an alias service to the services
that it links to. Only running services of the balancer's environment count.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property

import msgspec

from dns.zone import is_address
from node.model import Container, HealthCheck, Service, State
from node.model.traffic import TargetProtocol
from node.plan.host.names import address_of, serving_containers
from node.state.service_states import STATE_TRAITS
from node.state.traffic.selectors import select
from protocol.ids import NodeId

MAX_SERVERS = 16_384
"""Maximum container targets of one balancer, and likewise external ones; a target counts once per backend."""
MAX_ALIAS_LINKS = 1024
"""Maximum number of alias links followed for one rule."""


class TargetSource(msgspec.Struct, frozen=True, order=True):
    """The destination of a forwarding rule: a port of one service, or of all services that match a label selector.

    `service_id` is 0 if the rule names no service, and `selector` is empty if the rule has no selector.
    """

    service_id: int
    selector: str
    port: int
    send_proxy: bool = False
    """Whether connections start with a PROXY protocol header."""


class ContainerServer(msgspec.Struct, frozen=True):
    """A container as a target."""

    address: str
    port: int
    send_proxy: bool = False
    service_id: int = 0
    container_id: int = 0
    protocol: TargetProtocol = "http"

    @property
    def name(self) -> str:
        """`ADDRESS:PORT`, which is both the server's name in HAProxy and its address."""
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


def share_servers[Server: (ContainerServer, ExternalServer)](
    backends: Sequence[Iterator[Server]],
) -> list[tuple[Server, ...]]:
    """Divide the budget of MAX_SERVERS among backends; return the servers that each keeps, sorted by name.

    Servers are taken from the backends in turn, so only the largest backends are truncated.
    """
    found: list[dict[str, Server]] = [{} for _ in backends]
    waiting, room = deque(zip(found, backends, strict=True)), MAX_SERVERS
    while waiting and room:
        own, servers = turn = waiting.popleft()
        if (server := next(servers, None)) is not None:
            own.setdefault(server.name, server)
            waiting.append(turn)
            room -= 1
    return [tuple(own[name] for name in sorted(own)) for own in found]


class BalancerTargets(msgspec.Struct, frozen=True):
    """The part of a balancer's configuration that changes without a reload."""

    servers: dict[str, tuple[ContainerServer, ...]] = {}
    """The target containers by backend name."""
    sticky: frozenset[str] = frozenset()
    """The names of the backends that use cookies for sticky sessions."""
    lost: frozenset[str | None] = frozenset()
    """The addresses of containers on unreachable or removed hosts."""


class TargetFinder:
    """Looks up targets in one snapshot of the cluster state; `lost` are the nodes that are unreachable."""

    def __init__(self, state: State, environment_id: int, lost: frozenset[NodeId] = frozenset()) -> None:
        self.state, self._environment_id, self.lost = state, environment_id, lost
        self._behind: dict[tuple[int, str], list[Service]] = {}
        self._answering: dict[int, list[Container]] = {}

    def container_servers(self, sources: Iterable[TargetSource]) -> Iterator[ContainerServer]:
        """Yield a target for each serving container of the services that `sources` select."""
        return (
            ContainerServer(address, source.port, source.send_proxy, service.id, row.id)
            for source in sources
            for service in self._services_behind(source)
            for row in self._containers_of(service)
            if (address := address_of(row, self.state)) is not None and is_address(address)
        )

    def external_servers(self, sources: Iterable[TargetSource]) -> Iterator[ExternalServer]:
        """Yield a target for each address and host name of the external services that `sources` select."""
        return (
            ExternalServer(address, source.port, source.send_proxy, service.id, external.health_check)
            for source in sources
            for service in self._services_behind(source)
            if (external := service.external) is not None
            for address in filter(None, (*external.addresses, external.hostname))
        )

    @cached_property
    def lost_addresses(self) -> frozenset[str | None]:
        """The addresses of containers on unreachable or removed hosts."""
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
        return {
            row.id: row for row in rows if row.environment_id == self._environment_id and STATE_TRAITS[row.state].runs
        }

    @cached_property
    def _primaries(self) -> dict[int, list[Container]]:
        found: dict[int, list[Container]] = {}
        for row in self.state.containers.values():
            if row.service_id is not None and not row.sidekick and row.removed is None:
                found.setdefault(row.service_id, []).append(row)
        return found

    @cached_property
    def _adopted(self) -> dict[str, set[int]]:
        rows = (row for row in self.state.containers.values() if row.environment_id == self._environment_id)
        labelled = ((row.id, row.launch.labels) for row in rows if row.removed is None)
        return select({row.selector_container for row in self._running.values()}, labelled)

    def _containers_of(self, service: Service) -> list[Container]:
        if service.id not in self._answering:
            found = sorted(self._adopted[service.selector_container]) if service.selector_container else ()
            adopted = (row for each in found if (row := self.state.containers[each]).service_id != service.id)
            self._answering[service.id] = serving_containers(
                [*self._primaries.get(service.id, ()), *adopted], self._lost_hosts
            )
        return self._answering[service.id]

    def _services_behind(self, source: TargetSource) -> list[Service]:
        key = source.service_id, source.selector
        if key not in self._behind:
            labelled = ((row.id, row.launch.labels) for row in self._running.values())
            selected = sorted(select([source.selector], labelled)[source.selector])
            self._behind[key] = sorted(self._follow([source.service_id, *selected]), key=lambda row: row.id)
        return self._behind[key]

    def _follow(self, waiting: list[int]) -> Iterator[Service]:
        """Yield each service once, also if aliases lead to each other."""
        seen, most = set[int](), len(waiting) + MAX_ALIAS_LINKS
        for each in waiting:
            if each not in seen and (row := self._running.get(each)) is not None:
                seen.add(each)
                if row.kind == "dnsService":
                    waiting += (link.service_id for link in row.links[: most - len(waiting)])
                yield row
