"""Renders the nftables rules that prevent spoofing on the containers' bridge and enforce the network policy.  Pure.

A bridge port is *bound* once the daemon knows its container. It then sends only IPv4 and ARP, with its own MAC and IP
address, and no other port receives that address's packets. An unbound port belongs to a container that has just
started, a Kubernetes pod or a foreign container. It may use any free address, but gains no access by doing so.

The network policy needs connection tracking, which many kernels lack for bridges. So only peers are bridged directly.
All other packets of isolated containers are routed through the host, and filtered like those between hosts.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from ipaddress import ip_network

from dns.zone import NAMESERVER_ADDRESS
from node.plan.host.isolation import HostIsolation
from node.plan.host.overlay_model import gateway_of
from node.plan.host.overlay_rules import BRIDGE_TABLE, ISOLATION_TABLE
from node.state.resources.published import METADATA_PORT
from node.state.traffic.vips import VIP_NETWORK


@dataclass(frozen=True, slots=True)
class BridgeLink:
    """The bridge with its own MAC address, or one of its ports with the MAC address of the container behind it."""

    name: str
    mac: str


@dataclass(frozen=True, slots=True, kw_only=True)
class BridgeRules:
    """Everything that a host's rules depend on."""

    bridge: BridgeLink
    network: str
    """The CIDR of the whole overlay."""
    subnet: str
    """The CIDR of this host's part of the overlay."""
    addresses: frozenset[str]
    """The addresses of this host's containers, whether or not they run."""
    ports: Mapping[str, BridgeLink]
    """The bound ports, by the address of their container."""
    isolation: HostIsolation


def render_tables(rules: BridgeRules) -> dict[str, str]:
    """Return the body of each nftables table by its name; empty for a table that is not needed."""
    has_policy = bool(rules.isolation.isolated)
    return {
        BRIDGE_TABLE: _port_sets(rules) + _senders(rules) + _receivers(rules) + (_detour(rules) if has_policy else ""),
        ISOLATION_TABLE: _policy(rules) if has_policy else "",
    }


def _port_sets(rules: BridgeRules) -> str:
    ports = [(f'"{port.name}"', port.mac, address) for address, port in rules.ports.items()]
    return "".join(
        (
            _set("addresses", rules.addresses),
            _set("bound", rules.ports),
            _set("reserved", {*rules.ports, gateway_of(rules.subnet), NAMESERVER_ADDRESS}),
            _set("with_peers", rules.isolation.peers),
            _set("macs", {mac for _, mac, _ in ports}, "ether_addr"),
            _set("ports", (name for name, _, _ in ports), "ifname"),
            _set("isolated_ports", (name for name, _, own in ports if own in rules.isolation.isolated), "ifname"),
            _set("senders", map(" . ".join, ports), "ifname . ether_addr . ipv4_addr"),
            _set("receivers", (f"{name} . {address}" for name, _, address in ports), "ifname . ipv4_addr"),
        )
    )


def _senders(rules: BridgeRules) -> str:
    """Return the chain that drops frames with a forged sender.

    A bridge table sees all bridges of the host, so the rules for unbound ports name only Corral's addresses. Linux
    ignores any number of tags for VLAN 0, which would hide those addresses.
    """
    overlay = f"{{ {rules.network}, {VIP_NETWORK} }}"
    return f"""chain incoming {{
type filter hook prerouting priority -200;
iifname . ether saddr . ip saddr @senders accept
iifname . ether saddr . arp saddr ip @senders iifname . arp saddr ether . arp saddr ip @senders accept
iifname @ports counter drop
iifname != "veth*" accept
ether saddr @macs counter drop
ether type {{ 0x8100, 0x88a8 }} @ll,116,12 0 counter drop
arp saddr ip @reserved counter drop
ip saddr @reserved counter drop
ip saddr {overlay} ip saddr != {rules.subnet} counter drop
ip saddr @with_peers ip daddr != {NAMESERVER_ADDRESS} counter drop
}}
"""


def _receivers(rules: BridgeRules) -> str:
    """Return the chain that delivers packets only to their owner, even if the bridge floods them.

    The metadata server identifies containers by their addresses, so its answers wait until a port is bound.
    """
    metadata = f"ip saddr {NAMESERVER_ADDRESS} tcp sport {{ 80, {METADATA_PORT} }}"
    return f"""chain outgoing {{
type filter hook postrouting priority -200;
oifname . ip daddr @receivers accept
ip daddr @bound counter drop
ip daddr {NAMESERVER_ADDRESS} counter drop
ip daddr @with_peers ip saddr != {NAMESERVER_ADDRESS} counter drop
oifname @ports ip daddr != {{ 224.0.0.0/3, {ip_network(rules.subnet).broadcast_address} }} counter drop
oifname @isolated_ports ether type != arp counter drop
{metadata} ip daddr @addresses counter drop
}}
"""


def _detour(rules: BridgeRules) -> str:
    """Return the chain that hands an isolated container's packets to the host, unless they are between peers."""
    local = {address: peers & rules.addresses for address, peers in rules.isolation.peers.items()}
    to_host = f"ether daddr set {rules.bridge.mac} meta pkttype set host accept"
    return f"""{_set("isolated", rules.isolation.isolated & rules.addresses)}{_peer_maps(local, "saddr")}chain detour {{
type filter hook prerouting priority -190;
meta pkttype host accept
ip saddr vmap @peers_by_saddr
ip saddr @isolated {to_host}
ip daddr @isolated {to_host}
}}
"""


def _policy(rules: BridgeRules) -> str:
    """Return the table that filters routed packets.

    The forward hook sees the real target of a stable address, and the real sender before it is masqueraded. Both the
    sender's and the receiver's host filter, so the policy holds if one of them has not learned that an address was
    reused. Every packet of the connecting side is checked, so a change also ends open connections.
    """
    plan, bridge = rules.isolation, f'"{rules.bridge.name}"'
    sets = _set("isolated", plan.isolated) + _set("internal", plan.internal) + _set("gateways", plan.gateways)
    return f"""{sets}{_peer_maps(plan.peers, "saddr", "daddr")}chain routed {{
type filter hook forward priority -20;
ct direction reply accept
ip protocol icmp ct state related accept
ip saddr vmap @peers_by_saddr
ip daddr vmap @peers_by_daddr
ip saddr @internal counter drop
ct status dnat ct original ip daddr != {VIP_NETWORK} accept comment "published ports"
ip daddr @isolated ip saddr != @gateways counter drop
}}
chain to_host {{
type filter hook input priority -20;
ip saddr != @internal accept
ct direction reply accept
ip daddr {NAMESERVER_ADDRESS} meta l4proto {{ tcp, udp }} th dport {{ 53, {METADATA_PORT} }} accept
counter drop
}}
chain from_host {{ type filter hook output priority -20; icmp type redirect oifname {bridge} drop; }}
"""


def _peer_maps(peers: Mapping[str, frozenset[str]], *fields: str) -> str:
    """Return a verdict map `peers_by_FIELD` for each of the IP header `fields`, which accepts packets between peers.

    Containers with equal peers share one set, so the rules of a stack grow with its size, and not with its square.
    """
    numbers = {group: number for number, group in enumerate(dict.fromkeys(peers[each] for each in sorted(peers)))}
    lines = [_set(f"peers_{number}", group) for group, number in numbers.items()]
    for own in fields:
        other = "daddr" if own == "saddr" else "saddr"
        lines += (f"chain {own}_{each} {{ ip {other} @peers_{each} accept; }}\n" for each in numbers.values())
        jumps = _elements(f"{address} : jump {own}_{numbers[group]}" for address, group in peers.items())
        lines.append(f"map peers_by_{own} {{ type ipv4_addr : verdict; {jumps} }}\n")
    return "".join(lines)


def _set(name: str, elements: Iterable[str], kind: str = "ipv4_addr") -> str:
    return f"set {name} {{ type {kind}; {_elements(elements)} }}\n"


def _elements(elements: Iterable[str]) -> str:
    listed = ", ".join(sorted(elements))
    return listed and f"elements = {{ {listed} }}"
