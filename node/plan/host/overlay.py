"""Reconciles one host's overlay network: compares its actual and desired configuration, and returns the steps.

Level-triggered: once a plan is executed, the next one is empty; without a configuration, the plan removes everything.
What other programs created is never changed, only warned about. Firewall rules come before links and routes, so that no
packet passes unfiltered.

In signatures, `config` is the desired configuration, `facts` the observed one, and `now` seconds since the epoch.
"""

from collections.abc import Mapping
from dataclasses import replace

import msgspec

from node.plan.host.overlay_model import (
    LABEL_SUFFIX,
    MARK,
    ROUTE_PROTOCOL,
    TUNNELS,
    FdbEntry,
    Interface,
    InterfaceAddress,
    Neighbour,
    NetworkFacts,
    OverlayConfig,
    OverlayReport,
    Peer,
    PeerReport,
    Route,
    TunnelKind,
    Vxlan,
    WireGuard,
    WireGuardPeer,
    vxlan_mac,
)
from node.plan.host.overlay_rules import iptables_rules, render_script, script_digest
from node.plan.host.overlay_steps import (
    Action,
    ConfigureWireGuard,
    CreateTunnel,
    DropRules,
    EnableForwarding,
    LoadRules,
    PeerChange,
    PutAddress,
    PutForwarding,
    PutIptablesRule,
    PutNeighbour,
    PutRoute,
    RemoveAddress,
    RemoveForwarding,
    RemoveIptablesRule,
    RemoveNeighbour,
    RemoveRoute,
    RemoveTunnel,
    SetLink,
    SetTrusted,
    StopChecksumOffload,
)

KEEPALIVE = 25
"""WireGuard's keepalive interval in seconds; keeps NAT mappings open, and makes a returning host contact its peers."""

STALE_AFTER = 180.0
"""Seconds after a handshake at which WireGuard's session expires.

The peer's endpoint is then reset to the desired one.
"""

OVERHEAD = {"wireguard": 60, "vxlan": 50}
"""Encapsulation bytes per packet on an IPv4 underlay; WireGuard's would be 80 on IPv6."""

DEFAULT_UNDERLAY_MTU = 1500
MIN_MTU = 576

ConfiguredEndpoints = Mapping[bytes, tuple[str, int]]
"""The endpoint last configured on the WireGuard device, by the peer's public key."""


class OverlayPlan(msgspec.Struct, frozen=True):
    """What is to be done, in order, and what an operator should know."""

    actions: tuple[Action, ...] = ()
    warnings: tuple[str, ...] = ()


class OverlayLeftovers(msgspec.Struct, frozen=True):
    """Remains of the overlay (tunnel, routes, firewall rules) on a host where the daemon no longer runs."""

    port: int | None = None
    """The UDP port that a tunnel still holds."""
    is_any: bool = False
    """Whether anything is left to remove."""


def find_overlay_leftovers(facts: NetworkFacts) -> OverlayLeftovers:
    """Return what is left of an overlay on the host."""
    vxlan = next((link.vxlan for link in facts.links if link.vxlan and _is_ours(link)), None)
    port = facts.wireguard.listen_port if facts.wireguard else vxlan.port if vxlan else None
    return OverlayLeftovers(port, any(not isinstance(step, SetTrusted) for step in _plan_removal(facts).actions))


def plan_overlay(
    config: OverlayConfig | None, facts: NetworkFacts, configured: ConfiguredEndpoints, now: float
) -> OverlayPlan:
    """Return the steps from `facts` to `config`; if that is None, the steps that remove the overlay.

    A peer's endpoint that differs from the one in `configured` is applied at once. An endpoint that WireGuard has
    learned from a peer's authenticated packets is left alone as long as its session lives.
    """
    if config is None:
        return _plan_removal(facts)
    doomed = _tunnels_to_remove(config, facts)
    actions: list[Action] = [*_plan_rules(config, facts)]
    if not facts.ip_forward:
        actions.append(EnableForwarding("containers reach others through this host"))
    actions += [RemoveTunnel(name, why) for name, why in sorted(doomed.items())]
    left = _without(facts, set(doomed), config.tunnel)
    route_actions, warnings = _plan_routes(config, left)
    backstop = [action for action in route_actions if isinstance(action, PutRoute) and action.route.link is None]
    actions += backstop
    actions += _plan_tunnel(config, left)
    if config.mode == "wireguard":
        actions += _plan_wireguard(config, left.wireguard, configured, now)
    actions += _plan_addresses(config, left)
    if config.mode == "vxlan":
        actions += [*_plan_neighbours(config, left), *_plan_forwarding(config, left)]
    actions += [action for action in route_actions if action not in backstop]
    actions += [*_plan_iptables(config, left), *_plan_firewalld(config, left)]
    return OverlayPlan(tuple(actions), (*warnings, *_warnings(config, facts)))


def tunnel_mtu(config: OverlayConfig, facts: NetworkFacts) -> int:
    """Return the MTU that tunnel, bridge and containers are to have."""
    underlay = _underlay(config, facts)
    if underlay is not None:
        # Clouds have jumbo frames inside, but not on the way through a public address.
        mtu = min(underlay.mtu, DEFAULT_UNDERLAY_MTU) if _is_behind_nat(config, facts) else underlay.mtu
        return max(MIN_MTU, mtu - OVERHEAD[config.mode])
    # The underlay's address comes and goes with its lease: hold on to what there is.
    tunnel = facts.link(config.tunnel)
    return tunnel.mtu if tunnel else DEFAULT_UNDERLAY_MTU - OVERHEAD[config.mode]


def kind_in_use(link: Interface | None) -> TunnelKind | None:
    """Return which tunnel implementation a network interface uses, or None if it is missing or not a tunnel."""
    kinds: dict[str, TunnelKind] = {"wireguard": "wireguard kernel", "tun": "wireguard-go", "vxlan": "vxlan"}
    return kinds.get(link.kind) if link else None


def report_overlay(config: OverlayConfig | None, facts: NetworkFacts, now: float) -> OverlayReport:
    """Return the overlay's status according to `facts`; `config` only serves to identify tunnel and peers."""
    name = config.tunnel if config else next((link.name for link in facts.links if _is_ours(link)), "")
    tunnel = facts.link(name)
    by_key = {peer.public_key: peer for peer in config.peers} if config else {}
    peers: list[PeerReport] = []
    if facts.wireguard is not None:
        peers = [_report_peer(by_key.get(actual.public_key), actual, now) for actual in facts.wireguard.peers]
    elif config is not None and config.mode == "vxlan":
        ways = {way.mac: way.endpoint for way in facts.forwarding}
        peers = [
            PeerReport(peer.node, peer.subnet, ways.get(vxlan_mac(peer.gateway)), None, 0, 0) for peer in config.peers
        ]
    return OverlayReport(kind_in_use(tunnel), tunnel.mtu if tunnel else None, tuple(peers))


def clamp_key(private_key: bytes) -> bytes:
    """Return a private key as WireGuard keeps and shows it (RFC 7748, section 5)."""
    return bytes([private_key[0] & 248, *private_key[1:31], private_key[31] & 127 | 64])


def _report_peer(peer: Peer | None, actual: WireGuardPeer, now: float) -> PeerReport:
    age = max(0.0, now - actual.handshake_at) if actual.handshake_at else None
    endpoint = f"{actual.endpoint[0]}:{actual.endpoint[1]}" if actual.endpoint else None
    subnet = peer.subnet if peer else ", ".join(sorted(actual.allowed))
    return PeerReport(peer.node if peer else "", subnet, endpoint, age, actual.rx_bytes, actual.tx_bytes)


def _is_ours(link: Interface) -> bool:
    # By name as well: a daemon killed between making a link and marking it leaves one without a mark.
    return link.mark == MARK or link.name in TUNNELS.values()


def _tunnels_to_remove(config: OverlayConfig | None, facts: NetworkFacts) -> dict[str, str]:
    """Return the tunnels to remove, with the reason, leftover sockets of wireguard-go among them."""
    doomed = {}
    for link in facts.links:
        if config is not None and link.name == config.tunnel:
            if why := _tunnel_mismatch(config, link, facts):
                doomed[link.name] = why
        elif _is_ours(link):
            doomed[link.name] = f"{link.name} is no longer wanted"
    for name in facts.sockets:
        link_of_socket = facts.link(name)
        if link_of_socket is None or link_of_socket.kind != "tun":
            doomed.setdefault(name, f"wireguard-go left its socket for {name} behind")
    return doomed


def _tunnel_mismatch(config: OverlayConfig, link: Interface, facts: NetworkFacts) -> str | None:
    if config.mode == "vxlan":
        if link.kind != "vxlan":
            return f"{link.name} is {link.kind or 'a plain link'}, not vxlan"
        if link.vxlan != _wanted_vxlan(config, facts) or link.mac != vxlan_mac(config.gateway):
            return f"{link.name} has another underlay address, port, identifier or link address"
        return None
    if link.kind not in ("wireguard", "tun"):
        return f"{link.name} is {link.kind or 'a plain link'}, not WireGuard"
    return f"{link.name} does not answer as WireGuard" if facts.wireguard is None else None


def _without(facts: NetworkFacts, obsolete: set[str], tunnel: str) -> NetworkFacts:
    """Return the facts after the `obsolete` links are removed: the kernel drops everything attached to them."""
    left = replace(
        facts,
        links=tuple(link for link in facts.links if link.name not in obsolete),
        addresses=tuple(address for address in facts.addresses if address.link not in obsolete),
        routes=tuple(route for route in facts.routes if route.link not in obsolete),
    )
    return replace(left, wireguard=None, neighbours=(), forwarding=()) if tunnel in obsolete else left


def _plan_rules(config: OverlayConfig, facts: NetworkFacts) -> list[Action]:
    has_firewalld = facts.firewalld is not None
    if facts.table == script_digest(config, has_firewalld=has_firewalld):
        return []
    reasons = {None: "is absent", "": "was changed by another program"}
    why = f"the nft table {reasons.get(facts.table, 'is for another configuration')}"
    return [LoadRules(render_script(config, has_firewalld=has_firewalld), why)]


def _wanted_vxlan(config: OverlayConfig, facts: NetworkFacts) -> Vxlan:
    # The kernel sends nothing from an address that it lacks; without one, it picks the source by the route.
    return Vxlan(config.vni, config.listen_port, "" if _is_behind_nat(config, facts) else config.underlay_address)


def _plan_tunnel(config: OverlayConfig, facts: NetworkFacts) -> list[Action]:
    actions: list[Action] = []
    link, mtu, name = facts.link(config.tunnel), tunnel_mtu(config, facts), config.tunnel
    vxlan = _wanted_vxlan(config, facts) if config.mode == "vxlan" else None
    if link is None:
        mac = vxlan_mac(config.gateway) if vxlan else ""
        actions.append(CreateTunnel(name, vxlan, mac, f"{name} is absent"))
    # Before it comes up: nothing may leave with checksums that no hardware fills in behind the VXLAN header.
    if vxlan and (link is None or link.tx_checksum):
        actions.append(StopChecksumOffload(name, "checksum offload corrupts VXLAN on some kernels and behind NAT"))
    if link is None or (link.mtu, link.is_up, link.mark) != (mtu, True, MARK):
        actions.append(SetLink(name, mtu, f"{name} is to be up, with MTU {mtu} and our mark"))
    return actions


def _plan_wireguard(
    config: OverlayConfig, actual: WireGuard | None, configured: ConfiguredEndpoints, now: float
) -> list[Action]:
    known = {peer.public_key: peer for peer in actual.peers} if actual else {}
    wanted = {peer.public_key: peer for peer in config.peers}
    # Removals first: an allowed range moves from its old peer to its new one.
    changes = [PeerChange(key, remove=True) for key in sorted(known.keys() - wanted.keys())]
    for key, peer in sorted(wanted.items()):
        if change := _peer_change(peer, known.get(key), configured.get(key), now):
            changes.append(change)
    key_change = (
        None if actual and actual.private_key == clamp_key(config.private_key) else clamp_key(config.private_key)
    )
    port_change = None if actual and actual.listen_port == config.listen_port else config.listen_port
    if not changes and key_change is None and port_change is None:
        return []
    names = ", ".join(_name_change(change, wanted) for change in changes)
    own = [word for word, changed in (("key", key_change), ("port", port_change)) if changed is not None]
    why = f"{config.tunnel} differs in {', '.join([*own, *([f'peers {names}'] if names else [])])}"
    return [ConfigureWireGuard(config.tunnel, key_change, port_change, tuple(changes), why)]


def _name_change(change: PeerChange, wanted: Mapping[bytes, Peer]) -> str:
    return f"-{change.public_key.hex()[:8]}" if change.remove else wanted[change.public_key].node[:8]


def _peer_change(
    peer: Peer, actual: WireGuardPeer | None, configured: tuple[str, int] | None, now: float
) -> PeerChange | None:
    endpoint = (peer.endpoint, peer.port)
    if actual is None:
        return PeerChange(peer.public_key, False, endpoint, (peer.subnet,), KEEPALIVE)
    is_stale = now - actual.handshake_at > STALE_AFTER
    has_changed = configured is not None and configured != endpoint
    must_move = actual.endpoint != endpoint and (actual.endpoint is None or is_stale or has_changed)
    change = PeerChange(
        peer.public_key,
        endpoint=endpoint if must_move else None,
        allowed=None if actual.allowed == {peer.subnet} else (peer.subnet,),
        keepalive=None if actual.keepalive == KEEPALIVE else KEEPALIVE,
    )
    return None if change == PeerChange(peer.public_key) else change


def _plan_addresses(config: OverlayConfig, facts: NetworkFacts) -> list[Action]:
    # The gateway is on the tunnel too, whatever happens to the bridge: what the host itself sends to other hosts'
    # containers has it as its source.
    wanted = {InterfaceAddress(config.tunnel, config.gateway, 32, config.tunnel)}
    if facts.link(config.bridge):
        wanted.add(InterfaceAddress(config.bridge, config.dns_address, 32, config.bridge + LABEL_SUFFIX))
    actual = {address for address in facts.addresses if _is_our_address(address, config)}
    places = {(address.link, address.address, address.prefix) for address in wanted}
    stale = [address for address in actual - wanted if (address.link, address.address, address.prefix) not in places]
    return [
        *(RemoveAddress(old, f"{old.address} is not wanted on {old.link}") for old in sorted(stale, key=repr)),
        *(PutAddress(new, f"{new.address} is absent from {new.link}") for new in sorted(wanted - actual, key=repr)),
    ]


def _is_our_address(address: InterfaceAddress, config: OverlayConfig) -> bool:
    is_resolver = address.link == config.bridge and address.address == config.dns_address
    return address.link == config.tunnel or is_resolver or address.label.endswith(LABEL_SUFFIX)


def _wanted_routes(config: OverlayConfig, facts: NetworkFacts) -> list[Route]:
    """Return the routes to the peers, and an `unreachable` route that keeps the rest off the default route.

    A narrow path limits its route, and not the links: that takes effect for running containers, and spares other peers.
    """
    ways, link_mtu, limits = [], tunnel_mtu(config, facts), {route.dst: route.mtu for route in facts.routes}
    for peer in config.peers:
        mtu, via = peer.path_mtu or limits.get(peer.subnet, 0), peer.gateway if config.mode == "vxlan" else None
        ways.append(Route(peer.subnet, via=via, link=config.tunnel, mtu=mtu if mtu < link_mtu else 0))
    return [Route(config.network, "unreachable"), *ways]


def _plan_routes(config: OverlayConfig, facts: NetworkFacts) -> tuple[list[Action], list[str]]:
    actions: list[Action] = []
    warnings = []
    actual = {route.dst: route for route in facts.routes if route.metric == 0}
    wanted = {route.dst: route for route in _wanted_routes(config, facts)}
    for dst, route in wanted.items():
        old = actual.get(dst)
        if old is None:
            actions.append(PutRoute(route, False, f"the route to {dst} is absent"))
        elif old.proto != ROUTE_PROTOCOL:
            warnings.append(
                f"{dst} is routed to {old.link or old.kind} by another program: remove that route or use another range"
            )
        elif old != route:
            actions.append(PutRoute(route, True, f"the route to {dst} goes another way"))
    for route in facts.routes:
        if _is_our_route(route, facts, config.tunnel) and (route.dst not in wanted or route.metric):
            actions.append(RemoveRoute(route, f"the route to {route.dst} is no longer wanted"))
    return actions, warnings


def _is_our_route(route: Route, facts: NetworkFacts, tunnel: str) -> bool:
    if route.proto != ROUTE_PROTOCOL:
        return False
    link = facts.link(route.link) if route.link else None
    return route.kind == "unreachable" or route.link == tunnel or (link is not None and _is_ours(link))


def _plan_neighbours(config: OverlayConfig, facts: NetworkFacts) -> list[Action]:
    actual = set(facts.neighbours)
    wanted = {Neighbour(peer.gateway, vxlan_mac(peer.gateway)): peer for peer in config.peers}
    addresses = {neighbour.address for neighbour in wanted}
    obsolete = sorted((old for old in actual if old.address not in addresses), key=repr)
    return [
        *(RemoveNeighbour(config.tunnel, old, f"{old.address} is no gateway any more") for old in obsolete),
        *(
            PutNeighbour(config.tunnel, new, f"the gateway of {peer.node[:8]} is unknown")
            for new, peer in wanted.items()
            if new not in actual
        ),
    ]


def _plan_forwarding(config: OverlayConfig, facts: NetworkFacts) -> list[Action]:
    actual = set(facts.forwarding)
    wanted = {FdbEntry(vxlan_mac(peer.gateway), peer.endpoint, peer.port): peer for peer in config.peers}
    macs = {way.mac for way in wanted}
    obsolete = sorted((old for old in actual if old.mac not in macs), key=repr)
    return [
        *(RemoveForwarding(config.tunnel, old, f"no member is at {old.endpoint}") for old in obsolete),
        *(
            PutForwarding(config.tunnel, new, f"{peer.node[:8]} is at {new.endpoint}")
            for new, peer in wanted.items()
            if new not in actual
        ),
    ]


def _plan_iptables(config: OverlayConfig | None, facts: NetworkFacts) -> list[Action]:
    wanted = iptables_rules(config) if config else {}
    actions: list[Action] = []
    for chain, actual in facts.iptables.items():
        want = wanted.get(chain, ())
        stale, lacking = (
            f"{chain} has a rule of ours that is not wanted",
            f"{chain} must let containers pass",
        )
        actions += [RemoveIptablesRule(chain, rule, stale) for rule in actual if rule not in want]
        actions += [PutIptablesRule(chain, rule, lacking) for rule in want if rule not in actual]
    return actions


def _plan_firewalld(config: OverlayConfig | None, facts: NetworkFacts) -> list[Action]:
    """Docker puts the bridge into a zone of its own.  A tunnel that is in some zone already stays there."""
    if facts.firewalld is None:
        return []
    wanted = (config.tunnel,) if config else ()
    return [
        *(SetTrusted(link, False, f"firewalld trusts {link}") for link in facts.firewalld if link not in wanted),
        *(SetTrusted(link, True, f"firewalld is to trust {link}") for link in wanted if link not in facts.firewalld),
    ]


def _plan_removal(facts: NetworkFacts) -> OverlayPlan:
    """Return the steps that leave nothing; the rules go last, so that nothing leaks while routes go."""
    doomed = _tunnels_to_remove(None, facts)
    actions: list[Action] = [*_plan_iptables(None, facts), *_plan_firewalld(None, facts)]
    actions += [RemoveTunnel(name, why) for name, why in sorted(doomed.items())]
    left = _without(facts, set(doomed), "")
    for route in left.routes:
        if _is_our_route(route, left, ""):
            actions.append(RemoveRoute(route, "the overlay is not wanted"))
    for address in left.addresses:
        if address.label.endswith(LABEL_SUFFIX) and address.prefix == 32:
            actions.append(RemoveAddress(address, "the overlay is not wanted"))
    if facts.table is not None:
        actions.append(DropRules("the overlay is not wanted"))
    return OverlayPlan(tuple(actions))


def _is_behind_nat(config: OverlayConfig, facts: NetworkFacts) -> bool:
    return not config.address_is_own and all(each.address != config.underlay_address for each in facts.addresses)


def _underlay(config: OverlayConfig, facts: NetworkFacts) -> Interface | None:
    if _is_behind_nat(config, facts):
        ways = sorted((route.metric, route.link) for route in facts.routes if route.dst == "0.0.0.0/0" and route.link)
        return facts.link(ways[0][1]) if ways else None
    carriers = (address.link for address in facts.addresses if address.address == config.underlay_address)
    return facts.link(next(carriers, ""))


def _warnings(config: OverlayConfig, facts: NetworkFacts) -> list[str]:
    warnings = []
    bridge = facts.link(config.bridge)
    if bridge is None:
        warnings.append(f"{config.bridge} is absent: the engine has not made its network yet")
    elif all((at.link, at.address) != (config.bridge, config.gateway) for at in facts.addresses):
        warnings.append(f"{config.bridge} does not have {config.gateway}: its network is for another subnet")
    if config.address_is_own and _underlay(config, facts) is None:
        warnings.append(f"no link has the underlay address {config.underlay_address}: advertise another one")
    return warnings
