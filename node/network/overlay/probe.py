"""Checks what this host supports: WireGuard, TUN, VXLAN, nftables, free addresses and a free port.

Tests a kernel feature by creating and removing a link: looking for modules would miss built-in features.  Leaves no
changes.
"""

import errno
import shutil
import socket
from collections.abc import Iterator
from ipaddress import IPv4Network

from pyroute2 import IPRoute, NetlinkError

from node.installation.container import on_host
from node.network.overlay import firewall, netlink
from node.plan.host.overlay_model import (
    MARK,
    ROUTE_PROTOCOL,
    Conflict,
    Interface,
    InterfaceAddress,
    OverlaySupport,
    Route,
    Underlay,
    overlaps,
)

PROBE_LINK = "corral-probe"
PROBE_VNI = 16777214
PROBE_PORT = 65530


def probe_host(network: str, port: int, ours: tuple[str, ...], wireguard_go: str) -> OverlaySupport:
    """Return what this host supports for an overlay on the CIDR `network` and the UDP `port`. Blocks.

    Interfaces named in `ours` do not count as conflicts. `wireguard_go` is the program to look for.
    """
    with IPRoute() as route:
        has_wireguard = _can_make(route, kind="wireguard")
        has_vxlan = _can_make(route, kind="vxlan", vxlan_id=PROBE_VNI, vxlan_port=PROBE_PORT)
        links = netlink.read_links(route)
        addresses = list(netlink.read_addresses(route, links))
        routes = list(netlink.read_routes(route, links))
    own = {link.name for link in links.values() if link.mark == MARK} | set(ours)
    return OverlaySupport(
        has_wireguard=has_wireguard,
        has_tun=on_host("/dev/net/tun").exists(),
        wireguard_go=shutil.which(wireguard_go),
        has_vxlan=has_vxlan,
        nftables=firewall.check_nftables(),
        conflicts=tuple(find_conflicts(network, addresses, routes, own)),
        underlays=tuple(find_underlays(network, addresses, {link.name: link for link in links.values()}, own)),
        # If our tunnel is up, it is what uses the port.
        is_port_taken=not any(link.mark == MARK for link in links.values()) and _is_port_taken(port),
    )


def find_conflicts(
    network: str, addresses: list[InterfaceAddress], routes: list[Route], own: set[str]
) -> Iterator[Conflict]:
    """Yield the addresses and routes that overlap `network`.

    Ignores the interfaces named in `own`, the overlay's routes, and /0 and /1 routes.
    """
    for address in addresses:
        held = str(IPv4Network((address.address, address.prefix), strict=False))
        if address.link not in own and overlaps(held, network):
            yield Conflict(f"address {address.address}", held, address.link, _is_wider(held, network))
    for route in routes:
        is_own = route.proto == ROUTE_PROTOCOL or route.link in own
        if not is_own and IPv4Network(route.dst).prefixlen > 1 and overlaps(route.dst, network):
            yield Conflict(f"route by {route.link or route.kind}", route.dst, route.link, _is_wider(route.dst, network))


def find_underlays(
    network: str, addresses: list[InterfaceAddress], links: dict[str, Interface], own: set[str]
) -> Iterator[Underlay]:
    """Return the addresses that other hosts may reach: on links that are up, neither loopback nor link-local.

    Addresses inside the overlay's `network`, or on the interfaces named in `own`, are left out.
    """
    for address in addresses:
        link = links[address.link]
        is_local = any(overlaps(f"{address.address}/32", local) for local in ("127.0.0.0/8", "169.254.0.0/16", network))
        if link.is_up and link.name not in own and not is_local:
            yield Underlay(link.name, address.address, link.mtu)


def _is_wider(held: str, network: str) -> bool:
    return IPv4Network(network).subnet_of(IPv4Network(held)) and held != network


def _can_make(route: IPRoute, **fields: object) -> bool:
    try:
        route.link("add", ifname=PROBE_LINK, **fields)
    except NetlinkError as error:
        return error.code == errno.EEXIST
    netlink.remove_link(route, PROBE_LINK)
    return True


def _is_port_taken(port: int) -> bool:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as tried:
        try:
            tried.bind(("0.0.0.0", port))
        except OSError as error:
            return error.errno == errno.EADDRINUSE
    return False
