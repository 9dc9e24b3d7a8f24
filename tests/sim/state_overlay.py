"""The overlay in the scene of the state: each host's kernel is brought to what its replica says, interrupted at times.

Chance is drawn from a source of its own, so that nothing else in a life depends on it.
"""

from collections.abc import Sequence
from dataclasses import replace
from random import Random

from node.model import Host, State, host_of_node
from node.plan.host.overlay import OverlayPlan, plan_overlay, report_overlay
from node.plan.host.overlay_model import (
    ROUTE_PROTOCOL,
    Interface,
    InterfaceAddress,
    Mode,
    NetworkFacts,
    OverlayConfig,
    gateway_of,
)
from node.plan.host.overlay_rules import CHAINS
from node.plan.host.peers import render_overlay
from protocol.ids import NodeId
from tests.fakes.overlay_host import OverlayHost
from tests.sim.state_parts import Seat

PRIVATE_KEY = bytes(range(32))
INTERRUPTED, DAMAGED, MEDDLED = 0.3, 0.3, 0.3
OWN = ("eth0", "corral0")
"""Links that are there without the overlay: the underlay, and Docker's bridge."""
STATIC = 4
"""Routes that a person has made (`man 8 ip-route`)."""
ELSEWHERE = "198.51.100.1"


class Overlays:
    """The kernels of all hosts."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(f"{seed} overlay")
        self.mode: Mode = self.rng.choice(["wireguard", "wireguard", "vxlan"])
        self._mtu = self.rng.choice([None, None, 1400])
        self._kernels: dict[NodeId, OverlayHost] = {}

    def follow(self, seat: Seat, now: float) -> None:
        """Do what a host's replica asks for, or the first steps of it; now and then somebody takes things away."""
        if seat.state is None:
            return
        kernel = self._kernel_of(seat)
        if self.rng.random() < DAMAGED:
            self._damage(kernel)
        steps = self._plan(seat, now).actions
        if self.rng.random() < INTERRUPTED:
            kernel.carry_out(steps[: self.rng.randint(0, len(steps))])
            return
        kernel.carry_out(steps)
        left = self._plan(seat, now).actions
        assert left == (), f"{seat.name}: there is more to do after everything was done: {left}"

    def check_joined(self, seats: Sequence[Seat], now: float) -> None:
        """In the end each host reaches the others of its environment, and has a way to nobody else."""
        for seat in seats:
            kernel = self._kernel_of(seat)
            _repair(kernel, seat)
            kernel.carry_out(self._plan(seat, now).actions)
            assert self._plan(seat, now).actions == (), f"{seat.name}: there is more to do after everything was done"
            state, facts = seat.state, kernel.facts
            assert state is not None
            host = host_of_node(state, seat.node)
            others = {} if host is None else _neighbours(state, host)
            reached = {peer.node for peer in report_overlay(_config(seat), facts, now).peers}
            assert reached == others.keys(), f"{seat.name} reaches {reached}, not {others.keys()}"
            ways = {route.dst for route in facts.routes if route.link is not None}
            assert ways == set(others.values()), f"{seat.name} has ways to {ways}, not to {others}"

    def _kernel_of(self, seat: Seat) -> OverlayHost:
        kernel = self._kernels.get(seat.node)
        if kernel is None:
            kernel = self._kernels[seat.node] = OverlayHost(_bare(seat), self.rng.choice(["tun", "wireguard"]))
        return kernel

    def _plan(self, seat: Seat, now: float) -> OverlayPlan:
        config = _config(seat)
        wanted = config and replace(config, peers=tuple(replace(each, path_mtu=self._mtu) for each in config.peers))
        return plan_overlay(wanted, self._kernels[seat.node].facts, {}, now)

    def _damage(self, kernel: OverlayHost) -> None:
        facts = kernel.facts
        kernel.facts = replace(
            facts,
            routes=tuple(route for route in facts.routes if self.rng.random() < 0.7),
            neighbours=tuple(each for each in facts.neighbours if self.rng.random() < 0.7),
            forwarding=tuple(each for each in facts.forwarding if self.rng.random() < 0.7),
            iptables={
                chain: tuple(rule for rule in rules if self.rng.random() < 0.7)
                for chain, rules in facts.iptables.items()
            },
            table=self.rng.choice([facts.table, "", None]),
        )
        if self.rng.random() < MEDDLED:
            self._meddle(kernel)

    def _meddle(self, kernel: OverlayHost) -> None:
        """Somebody else has a hand in the same kernel."""
        facts, rng = kernel.facts, self.rng
        match rng.randrange(6):
            case 0:
                lost = rng.choice(OWN)
                links = tuple(link for link in facts.links if link.name != lost)
                addresses = tuple(each for each in facts.addresses if each.link != lost)
                routes = tuple(each for each in facts.routes if each.link != lost)
                kernel.facts = replace(facts, links=links, addresses=addresses, routes=routes)
            case 1:
                others = (link if link.name in OWN else replace(link, kind="dummy") for link in facts.links)
                kernel.facts = replace(facts, links=tuple(others))
            case 2:
                kernel.facts = replace(facts, sockets=(*facts.sockets, "corral9"))
            case 3:
                kernel.facts = replace(facts, iptables={})
            case _:
                proto = rng.choice([ROUTE_PROTOCOL, STATIC])
                ways = (replace(way, via=ELSEWHERE, proto=proto) if rng.random() < 0.3 else way for way in facts.routes)
                kernel.facts = replace(facts, routes=tuple(ways))


def _repair(kernel: OverlayHost, seat: Seat) -> None:
    """A person gives a host back what is its own, and takes away what is in the way."""
    facts, bare = kernel.facts, _bare(seat)
    kernel.facts = replace(
        facts,
        links=(*bare.links, *(link for link in facts.links if link.name not in OWN)),
        addresses=(*bare.addresses, *(each for each in facts.addresses if each not in bare.addresses)),
        routes=tuple(route for route in facts.routes if route.proto != STATIC),
    )


def _config(seat: Seat) -> OverlayConfig | None:
    assert seat.state is not None
    host = host_of_node(seat.state, seat.node)
    return None if host is None else render_overlay(seat.state, host, PRIVATE_KEY, f"192.0.2.{seat.number}")


def _neighbours(state: State, host: Host) -> dict[NodeId, str]:
    """Return the other hosts of an environment, and their subnets."""
    rows = [row for row in state.hosts.values() if row.removed is None and row.environment_id == host.environment_id]
    return {row.node: row.subnet for row in rows if row.id != host.id}


def _bare(seat: Seat) -> NetworkFacts:
    """A host with an underlay and Docker's bridge."""
    assert seat.state is not None
    host = host_of_node(seat.state, seat.node)
    addresses = [InterfaceAddress("eth0", f"192.0.2.{seat.number}", 24, "eth0")]
    if host is not None:
        addresses.append(InterfaceAddress("corral0", gateway_of(host.subnet), 24, "corral0"))
    links = (Interface("eth0", "", 1500, True), Interface("corral0", "bridge", 1440, True))
    return NetworkFacts(links, tuple(addresses), iptables=dict.fromkeys(CHAINS, ()), ip_forward=False)
