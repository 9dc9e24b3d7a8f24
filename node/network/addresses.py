"""Picks the address that a host advertises, from the interfaces that its kernel lists.

Never guesses between several addresses: the error lists them.  Also finds routes that overlap the overlay's network.
"""

import fcntl
import socket
import struct
from array import array
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import IPv4Network, ip_address, ip_network
from pathlib import Path

import msgspec

_SIOCGIFCONF = 0x8912
_MAX_ADDRESSES = 1024
_NOT_UNDERLAY = ("lo", "docker", "br-", "veth", "corral", "virbr", "cni", "flannel", "wg", "tun", "tap")
DEFAULT_MTU = 1500


class HostInterface(msgspec.Struct, frozen=True):
    """A network interface."""

    name: str
    addresses: tuple[str, ...]
    mtu: int = DEFAULT_MTU
    has_default_route: bool = False


class AdvertiseAddress(msgspec.Struct, frozen=True):
    """The address to advertise, and the MTU of the interface behind it."""

    address: str
    mtu: int


class AdvertiseAddressError(ValueError):
    """There is no usable address, or more than one; the message lists them and names the option to choose with."""


def pick_advertise_address(
    interfaces: Iterable[HostInterface], wanted: str | None, *, overlay_network: str
) -> AdvertiseAddress:
    """Return the address at which other hosts are to reach this host, or raise AdvertiseAddressError.

    `wanted` is the user's choice: an IP address or the name of an interface. Without it, the host must have exactly one
    usable address, where IPv4 is preferred. Addresses of bridges and tunnels, link-local addresses, and addresses in
    `overlay_network` are never picked automatically.
    """
    interfaces = tuple(interfaces)
    if wanted is not None:
        return _resolve_requested(interfaces, wanted)
    candidates = [
        (interface, address)
        for interface in interfaces
        if not interface.name.startswith(_NOT_UNDERLAY)
        for address in interface.addresses
        if _is_underlay(address, overlay_network)
    ]
    # Many hosts have an IPv6 address beside their IPv4 address: prefer IPv4 without asking.
    candidates = [each for each in candidates if ip_address(each[1]).version == 4] or candidates
    if len(candidates) == 1:
        return AdvertiseAddress(candidates[0][1], candidates[0][0].mtu)
    if not candidates:
        raise AdvertiseAddressError(
            "this host has no address that others could reach; give one with --advertise ADDRESS"
        )
    raise AdvertiseAddressError(
        f"this host has {len(candidates)} addresses, choose one with --advertise: {_list(candidates)}"
    )


def _resolve_requested(interfaces: tuple[HostInterface, ...], wanted: str) -> AdvertiseAddress:
    for interface in interfaces:
        if wanted in interface.addresses:
            return AdvertiseAddress(wanted, interface.mtu)
        if wanted == interface.name:
            # Other hosts cannot use link-local addresses.  IPv4 comes first, as above.
            usable = [address for address in interface.addresses if not ip_address(address).is_link_local]
            usable.sort(key=lambda address: ip_address(address).version)
            if usable:
                return AdvertiseAddress(usable[0], interface.mtu)
            raise AdvertiseAddressError(f"the interface {wanted} has no address that others could reach")
    try:
        ip_address(wanted)
    except ValueError:
        names = ", ".join(interface.name for interface in interfaces)
        raise AdvertiseAddressError(
            f"{wanted!r} is neither an IP address nor an interface of this host ({names})"
        ) from None
    # Behind NAT, no interface has the address, and the way to the others is the default route.
    return AdvertiseAddress(wanted, min((DEFAULT_MTU, *(each.mtu for each in interfaces if each.has_default_route))))


def _is_underlay(text: str, overlay_network: str) -> bool:
    address = ip_address(text)
    return not (address.is_loopback or address.is_link_local or address in ip_network(overlay_network))


def _list(candidates: list[tuple[HostInterface, str]]) -> str:
    return ", ".join(
        f"{address} ({interface.name}{', default route' if interface.has_default_route else ''})"
        for interface, address in candidates
    )


@dataclass(frozen=True, slots=True)
class KernelRoute:
    """An IPv4 route of the main table."""

    interface: str
    network: str


def parse_routes(text: str) -> tuple[KernelRoute, ...]:
    """Return the routes of /proc/net/route."""
    rows = [line.split() for line in text.splitlines()[1:]]
    return tuple(KernelRoute(row[0], f"{_quad(row[1])}/{int(row[7], 16).bit_count()}") for row in rows if len(row) >= 8)


def _quad(little_endian_hex: str) -> str:
    return socket.inet_ntoa(struct.pack("<I", int(little_endian_hex, 16)))


def find_overlaps(routes: Iterable[KernelRoute], network: str, *, ours: tuple[str, ...] = ()) -> tuple[str, ...]:
    """Return as text the routes that overlap `network`, except default routes and those via the interfaces `ours`."""
    wanted = IPv4Network(network)
    return tuple(
        f"{route.network} on {route.interface}"
        for route in routes
        if route.interface not in ours and route.network != "0.0.0.0/0" and IPv4Network(route.network).overlaps(wanted)
    )


def local_routes() -> tuple[KernelRoute, ...]:
    """Read this host's IPv4 routes."""
    return parse_routes(Path("/proc/net/route").read_text())


def local_interfaces() -> tuple[HostInterface, ...]:
    """Read this host's interfaces and their addresses."""
    addresses: dict[str, list[str]] = {name: [] for _, name in socket.if_nameindex()}
    for name, address in (*_ipv4_addresses(), *_ipv6_addresses()):
        addresses.setdefault(name, []).append(address)
    default = {route.interface for route in local_routes() if route.network == "0.0.0.0/0"}
    return tuple(HostInterface(name, tuple(found), _mtu(name), name in default) for name, found in addresses.items())


def has_address(address: str) -> bool:
    """Whether this host has an address; much cheaper than `local_interfaces`, which reads a file for each container."""
    return any(address == own for _, own in (_ipv6_addresses() if ":" in address else _ipv4_addresses()))


def _ipv4_addresses() -> list[tuple[str, str]]:
    # struct ifreq is 16 bytes of name and a union of 24 that begins with a sockaddr_in on 64-bit Linux.
    size = 16 + 24 if struct.calcsize("P") == 8 else 16 + 16
    buffer = array("B", bytes(_MAX_ADDRESSES * size))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        filled = fcntl.ioctl(sock, _SIOCGIFCONF, struct.pack("iP", len(buffer), buffer.buffer_info()[0]))
    end = struct.unpack("iP", filled)[0]
    rows = [bytes(buffer[start : start + size]) for start in range(0, end, size)]
    return [(row[:16].rstrip(b"\0").decode().partition(":")[0], socket.inet_ntoa(row[20:24])) for row in rows]


def _ipv6_addresses() -> list[tuple[str, str]]:
    try:
        lines = Path("/proc/net/if_inet6").read_text().splitlines()
    except FileNotFoundError:
        return []
    rows = [line.split() for line in lines]
    return [(row[5], socket.inet_ntop(socket.AF_INET6, bytes.fromhex(row[0]))) for row in rows]


def _mtu(interface: str) -> int:
    try:
        return int(Path(f"/sys/class/net/{interface}/mtu").read_text())
    except OSError:
        return DEFAULT_MTU
