"""The actions that configure a host's overlay network, as values; `node/network/overlay/` executes them.

Each has its reason in `why`. If one with `is_vital` fails, the rest of the plan is skipped, since it would do harm or
fail too.

As in `ip link`, a *link* is a network interface, and the `link` fields hold its name.
"""

from dataclasses import dataclass, field
from typing import ClassVar

import msgspec

from node.plan.host.overlay_model import FdbEntry, InterfaceAddress, Neighbour, Route, Vxlan


class EnableForwarding(msgspec.Struct, frozen=True):
    """Let this host pass packets between its links."""

    why: str
    is_vital: ClassVar[bool] = False


@dataclass(frozen=True, slots=True)
class LoadRules:
    """Replace the nftables table atomically with this script."""

    script: str = field(repr=False)
    why: str
    is_vital: ClassVar[bool] = True


class DropRules(msgspec.Struct, frozen=True):
    """Remove the overlay's nftables table, and also the tables for stable addresses and for anti-spoofing."""

    why: str
    is_vital: ClassVar[bool] = False


class CreateTunnel(msgspec.Struct, frozen=True):
    """Create the tunnel interface: VXLAN if `vxlan` is given, otherwise WireGuard.

    WireGuard falls back to a wireguard-go process if the kernel lacks it. `mac` is only used for VXLAN.
    """

    link: str
    vxlan: Vxlan | None
    mac: str
    why: str
    is_vital: ClassVar[bool] = True


class SetLink(msgspec.Struct, frozen=True):
    """Set a link's MTU, mark it as Corral's, and bring it up."""

    link: str
    mtu: int
    why: str
    is_vital: ClassVar[bool] = True


class StopChecksumOffload(msgspec.Struct, frozen=True):
    """Turn off transmit checksum offload on an interface, so that the kernel computes the checksums."""

    link: str
    why: str
    is_vital: ClassVar[bool] = False


class RemoveTunnel(msgspec.Struct, frozen=True):
    """Remove a tunnel interface, along with its wireguard-go process and control socket, if any."""

    link: str
    why: str
    is_vital: ClassVar[bool] = False


class PeerChange(msgspec.Struct, frozen=True):
    """A change to one WireGuard peer. Fields that are None keep their current value."""

    public_key: bytes
    remove: bool = False
    endpoint: tuple[str, int] | None = None
    allowed: tuple[str, ...] | None = None
    """The peer's AllowedIPs."""
    keepalive: int | None = None
    """The persistent keepalive interval in seconds."""


@dataclass(frozen=True, slots=True)
class ConfigureWireGuard:
    """Change a WireGuard device. Fields that are None stay unchanged, and unlisted peers keep their sessions."""

    link: str
    private_key: bytes | None = field(repr=False)
    listen_port: int | None
    peers: tuple[PeerChange, ...]
    why: str
    is_vital: ClassVar[bool] = False


class PutAddress(msgspec.Struct, frozen=True):
    """Add an address to a link, or update its label."""

    address: InterfaceAddress
    why: str
    is_vital: ClassVar[bool] = False


class RemoveAddress(msgspec.Struct, frozen=True):
    """Remove an address from a link."""

    address: InterfaceAddress
    why: str
    is_vital: ClassVar[bool] = False


class PutRoute(msgspec.Struct, frozen=True):
    """Add a route, or with `replace` overwrite our route to that destination. Other programs' routes are kept."""

    route: Route
    replace: bool
    why: str
    is_vital: ClassVar[bool] = False


class RemoveRoute(msgspec.Struct, frozen=True):
    """Remove a route of ours."""

    route: Route
    why: str
    is_vital: ClassVar[bool] = False


class PutNeighbour(msgspec.Struct, frozen=True):
    """Add a permanent neighbour (ARP) entry for a peer's gateway."""

    link: str
    neighbour: Neighbour
    why: str
    is_vital: ClassVar[bool] = False


class RemoveNeighbour(msgspec.Struct, frozen=True):
    """Remove a neighbour (ARP) entry."""

    link: str
    neighbour: Neighbour
    why: str
    is_vital: ClassVar[bool] = False


class PutForwarding(msgspec.Struct, frozen=True):
    """Add a VXLAN forwarding entry, which maps a MAC address to a host."""

    link: str
    forwarding: FdbEntry
    why: str
    is_vital: ClassVar[bool] = False


class RemoveForwarding(msgspec.Struct, frozen=True):
    """Remove a VXLAN forwarding entry."""

    link: str
    forwarding: FdbEntry
    why: str
    is_vital: ClassVar[bool] = False


class PutIptablesRule(msgspec.Struct, frozen=True):
    """Insert a rule at the head of a chain of iptables."""

    chain: str
    rule: str
    why: str
    is_vital: ClassVar[bool] = False


class RemoveIptablesRule(msgspec.Struct, frozen=True):
    """Delete a rule of ours from a chain of iptables."""

    chain: str
    rule: str
    why: str
    is_vital: ClassVar[bool] = False


class SetTrusted(msgspec.Struct, frozen=True):
    """Put a tunnel into firewalld's trusted zone, or take it out.

    Its failure is only a warning: Docker 27 and later have firewalld forward to their bridges anyway.
    """

    link: str
    is_trusted: bool
    why: str
    is_vital: ClassVar[bool] = False


Action = (
    EnableForwarding
    | LoadRules
    | DropRules
    | CreateTunnel
    | SetLink
    | StopChecksumOffload
    | RemoveTunnel
    | ConfigureWireGuard
    | PutAddress
    | RemoveAddress
    | PutRoute
    | RemoveRoute
    | PutNeighbour
    | RemoveNeighbour
    | PutForwarding
    | RemoveForwarding
    | PutIptablesRule
    | RemoveIptablesRule
    | SetTrusted
)
