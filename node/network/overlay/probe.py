"""Checks what this host supports: WireGuard, TUN, VXLAN, nftables and free addresses.

Tests a kernel feature by creating and removing a link: looking for modules would miss built-in features.  Leaves no
changes.
"""

import errno
import shutil
from collections.abc import Iterator
from ipaddress import IPv4Network

from pyroute2 import IPRoute, NetlinkError

from node.installation.container import on_host
from node.network.overlay import firewall, netlink
from node.plan.host.overlay_model import (
    ROUTE_PROTOCOL,
    Conflict,
    InterfaceAddress,
    OverlaySupport,
    Route,
    overlaps,
)

PROBE_LINK = "corral-probe"
PROBE_VNI = 16777214
PROBE_PORT = 65530


def probe_host(wireguard_go: str) -> OverlaySupport:
    """Return what this host supports for an overlay. `wireguard_go` is the program to look for. Blocks."""
    with IPRoute() as route:
        has_wireguard = _can_make(route, kind="wireguard")
        has_vxlan = _can_make(route, kind="vxlan", vxlan_id=PROBE_VNI, vxlan_port=PROBE_PORT)
    return OverlaySupport(
        has_wireguard=has_wireguard,
        has_tun=on_host("/dev/net/tun").exists(),
        wireguard_go=shutil.which(wireguard_go),
        has_vxlan=has_vxlan,
        nftables=firewall.check_nftables(),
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


def _is_wider(held: str, network: str) -> bool:
    return IPv4Network(network).subnet_of(IPv4Network(held)) and held != network


def _can_make(route: IPRoute, **fields: object) -> bool:
    try:
        route.link("add", ifname=PROBE_LINK, **fields)
    except NetlinkError as error:
        return error.code == errno.EEXIST
    netlink.remove_link(route, PROBE_LINK)
    return True
