"""Data types of the overlay network: desired configuration, observed state and reports; and subnet arithmetic.

No I/O. `overlay.py` plans with these values; `node/network/overlay/` observes the host and executes the steps.
Addresses are IPv4 only, as text in the form that the kernel prints.

The *overlay* connects containers through a WireGuard or VXLAN tunnel over the *underlay*, the hosts' own network. As in
`ip link`, a *link* is a network interface.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network
from typing import Literal

import msgspec

from dns.zone import NAMESERVER_ADDRESS

MARK = "corral overlay"
"""The `ifalias` that marks an interface as created by Corral, which may therefore change or remove it."""

ROUTE_PROTOCOL = 99
"""The routing protocol number (`proto` in `ip route`) that marks a route as created by the overlay."""

LABEL_SUFFIX = ":dns"
"""Suffix of the label of the DNS server's address on the bridge. Cleanup recognises the address by it."""

TUNNELS: Mapping[str, str] = {"wireguard": "corral-wg", "vxlan": "corral-vx"}
"""The usual names of the tunnel, by mode."""

TRUSTED_ZONE = "trusted"
"""The zone of firewalld that the tunnel is put into."""

Mode = Literal["wireguard", "vxlan"]
TunnelKind = Literal["wireguard kernel", "wireguard-go", "vxlan"]


def gateway_of(subnet: str) -> str:
    """Return the address of the host itself in its subnet: the first usable one."""
    return str(IPv4Network(subnet)[1])


def container_addresses(subnet: str) -> range:
    """Return a subnet's container addresses as integers: all except the network, gateway and broadcast addresses."""
    whole = IPv4Network(subnet)
    return range(int(whole.network_address) + 2, int(whole.broadcast_address))


def address_text(number: int) -> str:
    """Return an address number in dotted form."""
    return str(IPv4Address(number))


def is_in_network(address: str, network: str) -> bool:
    """Whether the address lies in the network."""
    return IPv4Address(address) in IPv4Network(network)


def overlaps(one: str, other: str) -> bool:
    """Whether two networks share an address."""
    return IPv4Network(one, strict=False).overlaps(IPv4Network(other, strict=False))


def vxlan_mac(gateway: str) -> str:
    """Return the MAC address of the VXLAN device on the host whose overlay address is `gateway`.

    The MAC address is derived from the IP address, so hosts know each other's without a lookup.
    """
    return ":".join(f"{part:02x}" for part in (0x0A, 0x43, *IPv4Address(gateway).packed))


@dataclass(frozen=True, slots=True)
class Peer:
    """Another host of the overlay."""

    node: str
    subnet: str
    gateway: str
    endpoint: str
    """Address on the underlay, without the port."""
    port: int
    public_key: bytes = b""
    """X25519, raw; unused by VXLAN."""
    path_mtu: int | None = None
    """The largest packet that reaches it through the tunnel.  While that is unknown, its route keeps its MTU."""


@dataclass(frozen=True, slots=True)
class OverlayConfig:
    """The desired configuration of one host's overlay."""

    mode: Mode
    network: str
    """The address range of the whole overlay, of which `subnet` is this host's part."""
    subnet: str
    gateway: str
    listen_port: int
    underlay_address: str
    private_key: bytes = field(default=b"", repr=False)
    """X25519, raw; unused by VXLAN."""
    peers: tuple[Peer, ...] = ()
    dns_address: str = NAMESERVER_ADDRESS
    bridge: str = "corral0"
    tunnel: str = ""
    """The name of the tunnel interface. If empty, it is taken from TUNNELS."""
    vni: int = 42
    peer_port: int = 8090
    """The TCP port at which other hosts probe the tunnel: node.network.overlay.tunnel_health."""
    address_is_own: bool = True
    """Whether an interface of this host is expected to have `underlay_address`. False behind NAT."""

    def __post_init__(self) -> None:
        """Fill in the tunnel's name, and raise ValueError for an invalid configuration."""
        if not self.tunnel:
            object.__setattr__(self, "tunnel", TUNNELS[self.mode])
        if len(self.tunnel) > 15 or len(self.bridge + LABEL_SUFFIX) > 15:
            raise ValueError(f"expected at most 15 characters in {self.tunnel!r} and in {self.bridge + LABEL_SUFFIX!r}")
        whole = IPv4Network(self.network)
        if not IPv4Network(self.subnet).subnet_of(whole) or not is_in_network(self.gateway, self.subnet):
            raise ValueError(
                f"expected subnet {self.subnet} inside {self.network} and {self.gateway} inside the subnet"
            )
        seen = [self.subnet]
        for peer in self.peers:
            if not IPv4Network(peer.subnet).subnet_of(whole) or not is_in_network(peer.gateway, peer.subnet):
                raise ValueError(
                    f"subnet {peer.subnet} of {peer.node} is outside {self.network}, or without its gateway"
                )
            seen.append(peer.subnet)
        if len(set(seen)) != len(seen):
            raise ValueError(f"two hosts have the same subnet among {sorted(seen)}")
        keys = [self.private_key, *(peer.public_key for peer in self.peers)] if self.mode == "wireguard" else []
        if any(len(key) != 32 for key in keys):
            raise ValueError("expected 32 raw bytes in each WireGuard key")


# Observed state of a host.


class Vxlan(msgspec.Struct, frozen=True):
    """The parameters of a VXLAN device that the kernel cannot change in place."""

    vni: int
    port: int
    local: str
    """The source address on the underlay; empty if the kernel chooses it."""
    learning: bool = False


@dataclass(frozen=True, slots=True)
class Interface:
    """A network interface."""

    name: str
    kind: str
    mtu: int
    is_up: bool
    mark: str = ""
    """The interface's `ifalias`; see MARK."""
    mac: str = ""
    vxlan: Vxlan | None = None
    tx_checksum: bool | None = None
    """Whether the device computes transmit checksums; None if that was not checked."""


class InterfaceAddress(msgspec.Struct, frozen=True):
    """An address on a link."""

    link: str
    address: str
    prefix: int
    label: str = ""


@dataclass(frozen=True, slots=True)
class Route:
    """A route of the main table."""

    dst: str
    kind: str = "unicast"
    via: str | None = None
    link: str | None = None
    proto: int = ROUTE_PROTOCOL
    metric: int = 0
    mtu: int = 0
    """The MTU of the path, if that is less than the link's; else 0."""


class Neighbour(msgspec.Struct, frozen=True):
    """A permanent neighbour entry of the tunnel."""

    address: str
    mac: str


class FdbEntry(msgspec.Struct, frozen=True):
    """An entry of the VXLAN forwarding database: the underlay endpoint for a MAC address."""

    mac: str
    endpoint: str
    port: int


@dataclass(frozen=True, slots=True)
class WireGuardPeer:
    """A peer as the WireGuard device knows it."""

    public_key: bytes
    endpoint: tuple[str, int] | None = None
    allowed: frozenset[str] = frozenset()
    """The peer's AllowedIPs."""
    keepalive: int = 0
    handshake_at: float = 0.0
    """Time of the last handshake in seconds since the epoch; 0 if there was none."""
    rx_bytes: int = 0
    tx_bytes: int = 0


@dataclass(frozen=True, slots=True)
class WireGuard:
    """A WireGuard device, in the kernel or in a process."""

    private_key: bytes = field(repr=False)
    listen_port: int
    peers: tuple[WireGuardPeer, ...] = ()


@dataclass(frozen=True, slots=True)
class NetworkFacts:
    """A snapshot of a host's network configuration."""

    links: tuple[Interface, ...] = ()
    addresses: tuple[InterfaceAddress, ...] = ()
    routes: tuple[Route, ...] = ()
    neighbours: tuple[Neighbour, ...] = ()
    forwarding: tuple[FdbEntry, ...] = ()
    wireguard: WireGuard | None = None
    """The tunnel's WireGuard device; None if it is absent or does not respond."""
    table: str | None = None
    """Digest of the script that the nft table was loaded from; empty if it was altered since, None without a table."""
    iptables: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Our rules in chains of iptables; a chain that is absent or cannot be read is left out."""
    firewalld: tuple[str, ...] | None = None
    """Names of our tunnel interfaces that are in a firewalld zone; None if firewalld is not running."""
    sockets: tuple[str, ...] = ()
    """Tunnels for which a wireguard-go socket exists."""
    ip_forward: bool = True

    def link(self, name: str) -> Interface | None:
        """Return the link of that name."""
        return next((link for link in self.links if link.name == name), None)


# Reports.


class PeerReport(msgspec.Struct, frozen=True):
    """The status of the tunnel to one peer."""

    node: str
    """Empty for a peer that the device has and the configuration does not name."""
    subnet: str
    endpoint: str | None
    handshake_age: float | None
    """Seconds since the last handshake; None if there was none, and always with VXLAN."""
    rx_bytes: int
    tx_bytes: int


@dataclass(frozen=True, slots=True)
class OverlayReport:
    """The status of this host's overlay, after an inspection or a reconciliation."""

    kind: TunnelKind | None
    """The data path in use; None without a tunnel."""
    mtu: int | None
    peers: tuple[PeerReport, ...] = ()
    done: tuple[str, ...] = ()
    """The reason for each step that was executed."""
    failures: tuple[str, ...] = ()
    """Steps that failed or are still pending; the caller should retry."""
    warnings: tuple[str, ...] = ()


class Conflict(msgspec.Struct, frozen=True):
    """An existing use of addresses on this host that overlaps the overlay's range."""

    what: str
    """A description of the conflicting address or route, for messages."""
    network: str
    link: str | None
    is_wider: bool
    """Whether `network` contains the whole range: our routes would shadow part of it, which may be intended."""


class OverlaySupport(msgspec.Struct, frozen=True):
    """The result of checking whether this host can run an overlay: features and tools."""

    has_wireguard: bool
    """Whether the kernel supports WireGuard."""
    has_tun: bool
    wireguard_go: str | None
    """Path of the wireguard-go executable; None if it is not installed."""
    has_vxlan: bool
    nftables: str | None
    """The reason why nftables rules cannot be loaded; None if nftables works."""
