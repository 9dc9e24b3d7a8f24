"""Network policy: which containers of an environment may connect to each other.  Pure.

A container of an *isolated* stack accepts connections only from its *peers*, from hosts (health checks), and through
its published ports. Two containers are peers if their services share a network, or if one has a link or a load balancer
rule that leads to the other. As on a Docker network, the relation is symmetric. An isolated container whose networks
are all `internal` also connects only to its peers. See docs/concepts/networking.md, "Isolated stacks".
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from dns.zone import NAMESERVER_ADDRESS
from node.model import Container, Host, Service, Stack, State
from node.plan.host.overlay_model import gateway_of
from node.state.rules.networks import NETWORKS_OF_LABEL, is_internal_only, network_names
from node.state.traffic.port_rules import port_rules
from node.state.traffic.selectors import select


@dataclass(frozen=True, slots=True)
class HostIsolation:
    """The part of the network policy that one host enforces, as IP addresses.  Empty if no stack is isolated."""

    isolated: frozenset[str] = frozenset()
    """The isolated containers on all hosts."""
    internal: frozenset[str] = frozenset()
    """The containers on this host that connect only to their peers."""
    peers: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """Container on this host → its peers on all hosts.  Pairs in which neither is isolated are left out."""
    gateways: frozenset[str] = frozenset()
    """The overlay addresses of the hosts."""


def has_isolated_stacks(state: State, environment_id: int) -> bool:
    own = (row for row in state.stacks.values() if row.environment_id == environment_id and row.removed is None)
    return any(row.is_isolated for row in own)


def has_only_internal_networks(state: State, row: Container) -> bool:
    """Return whether a container's service, or each service whose networks it joins, has only `internal` networks."""
    if service := state.services.get(row.service_id or 0):
        return is_internal_only(service)
    stack, _, name = _joined_name(row).partition("/")
    live = (each for each in state.services.values() if each.environment_id == row.environment_id and not each.removed)
    named = (each for each in live if name in ("", each.name.lower()) and each.kind != "dnsService") if stack else ()
    return {is_internal_only(each) for each in named if state.stacks[each.stack_id].name.lower() == stack} == {True}


def plan_isolation(state: State, host: Host) -> HostIsolation:
    """Return what `host` enforces.  This takes time in proportion to the environment: run it off the event loop."""
    policy = NetworkPolicy(state, host.environment_id)
    if not policy.isolated:
        return HostIsolation()
    local = {address for address, row in policy.containers if row.host_id == host.id}
    hosts = (row for row in state.hosts.values() if row.environment_id == host.environment_id and row.removed is None)
    return HostIsolation(
        isolated=frozenset(policy.isolated),
        internal=frozenset(filter(policy.is_internal, local)),
        peers={address: peers for address in local if (peers := policy.peers_of(address))},
        gateways=frozenset(gateway_of(row.subnet) for row in hosts if row.subnet),
    )


class _Relation:
    """Pairs of a service id and a value, such as an address or a network name, indexed by both."""

    def __init__(self, pairs: Iterable[tuple[int, str]]) -> None:
        self._values, self._services = defaultdict[int, set[str]](set), defaultdict[str, set[int]](set)
        for service_id, value in pairs:
            self._values[service_id].add(value)
            self._services[value].add(service_id)

    def of_services(self, service_ids: Iterable[int]) -> set[str]:
        return set[str]().union(*(self._values[each] for each in service_ids))

    def services_with(self, *values: str) -> frozenset[int]:
        return frozenset[int]().union(*(self._services[each] for each in values))


class NetworkPolicy:
    """The network policy of one environment in one snapshot of the state.  Containers are named by their addresses."""

    def __init__(self, state: State, environment_id: int) -> None:
        self._state = state
        self._services = {
            row.id: row
            for row in state.services.values()
            if row.environment_id == environment_id and row.removed is None
        }
        self.containers = [
            (row.address, row)
            for row in state.containers.values()
            if row.address and row.environment_id == environment_id and row.removed is None
        ]
        """The containers on the overlay, whether or not they run, each with its address."""
        self._members = _Relation(self._find_members())
        self._adopted = _Relation(self._find_adopted())
        self._networks = _Relation(
            (row.id, name) for row in self._services.values() for name in network_names(row, self._stack_of(row).name)
        )
        self._targets, self._clients = defaultdict[int, set[int]](set), defaultdict[int, set[int]](set)
        for client, target in self._find_links():
            self._targets[client].add(target)
            self._clients[target].add(client)
        self.isolated = {
            address: stack
            for row in self._services.values()
            if (stack := self._stack_of(row)).is_isolated
            for address in self._members.of_services([row.id])
        }
        """The stack of each isolated container."""
        self._peers: dict[tuple[frozenset[int], frozenset[int]], frozenset[str]] = {}

    def peers_of(self, address: str) -> frozenset[str]:
        """Return the peers of a container; for a container that is not isolated, only its isolated peers."""
        own, adopters = key = self._members.services_with(address), self._adopted.services_with(address)
        if key not in self._peers:
            neighbours = self._networks.services_with(*self._networks.of_services(own))
            targets, clients = self._follow(self._targets, own), self._follow(self._clients, own | adopters)
            found = self._members.of_services(neighbours | targets | clients) | self._adopted.of_services(targets)
            self._peers[key] = frozenset(found if address in self.isolated else found & self.isolated.keys())
        return self._peers[key]

    def is_internal(self, address: str) -> bool:
        """Whether a container may connect only to its peers."""
        own = [self._services[each] for each in self._members.services_with(address)]
        return address in self.isolated and all(map(is_internal_only, own))

    def why_blocked(self, source: str, target: str) -> str | None:
        """Return why the container at `source` cannot connect to the address `target`, with advice, or None.

        A service's stable address is blocked if any container behind it is.
        """
        behind = [row.id for row in self._services.values() if row.vip == target]
        addresses = self._members.of_services(behind) | self._adopted.of_services(behind) if behind else {target}
        for address in sorted(addresses - self.peers_of(source) - {NAMESERVER_ADDRESS}):
            if stack := self.isolated.get(address):
                return (
                    f"stack {stack.name} is isolated: add a link with `node service link`, or share a network with it"
                )
            if self.is_internal(source):
                return "the container has only internal networks: give its service one without `internal: true`"
        return None

    def _stack_of(self, service: Service) -> Stack:
        return self._state.stacks[service.stack_id]

    def _find_members(self) -> Iterator[tuple[int, str]]:
        """Yield (service id, address) for the containers of services, and for standalone ones that join them."""
        names = _Relation(
            (row.id, f"{self._stack_of(row).name}{suffix}".lower())
            for row in self._services.values()
            for suffix in ("", f"/{row.name}")
            if row.kind != "dnsService"
        )
        for address, row in self.containers:
            if row.service_id is None:
                yield from ((each, address) for each in names.services_with(_joined_name(row)))
            elif row.service_id in self._services:
                yield row.service_id, address

    def _find_adopted(self) -> Iterator[tuple[int, str]]:
        """Yield (service id, address) for the containers that a service's `selector_container` matches."""
        selecting = [row for row in self._services.values() if row.selector_container]
        labels = enumerate(row.launch.labels for _, row in self.containers)
        found = select((row.selector_container for row in selecting), labels)
        return ((row.id, self.containers[each][0]) for row in selecting for each in found[row.selector_container])

    def _find_links(self) -> Iterator[tuple[int, int]]:
        """Yield the service ids (client, target) of each link and of each load balancer rule."""
        services = self._services.values()
        yield from ((row.id, link.service_id) for row in services for link in row.links)
        rules = {(row.id, each.service_id, each.selector) for row in services for each in port_rules(self._state, row)}
        found = select((selector for _, _, selector in rules), ((row.id, row.launch.labels) for row in services))
        for balancer, target, selector in rules:
            yield from ((balancer, each) for each in ([target] if target else found[selector]))

    def _follow(self, edges: Mapping[int, set[int]], start: Iterable[int]) -> set[int]:
        """Return the services that are one edge away from `start`, and those behind any alias services among them."""
        found, waiting = set[int](), list(start)
        while waiting:
            more = {each for each in edges[waiting.pop()] - found if each in self._services}
            found |= more
            waiting += (each for each in more if self._services[each].kind == "dnsService")
        return found


def _joined_name(row: Container) -> str:
    return row.launch.labels.get(NETWORKS_OF_LABEL, "").lower()
