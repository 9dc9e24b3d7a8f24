"""The steps of the overlay's plans: imperative values that say why, carried out by `node/network/overlay/`.

Vital ones end the round when they fail, since what follows would do harm without them, or fail too.
"""

from dataclasses import dataclass, field
from typing import ClassVar

import msgspec

from node.plan.host.overlay_model import Forwarding, InterfaceAddress, Neighbour, Route, Vxlan


class EnableForwarding(msgspec.Struct, frozen=True):
    """Let this host pass packets between its links."""

    why: str
    is_vital: ClassVar[bool] = False


@dataclass(frozen=True, slots=True)
class LoadRules:
    """Replace the nft table by this script, at once."""

    script: str = field(repr=False)
    why: str
    is_vital: ClassVar[bool] = True


class DropRules(msgspec.Struct, frozen=True):
    """Remove the nft table."""

    why: str
    is_vital: ClassVar[bool] = False


class CreateTunnel(msgspec.Struct, frozen=True):
    """Make the tunnel's link: VXLAN if `vxlan` is given, else WireGuard in the kernel or else in a process."""

    link: str
    vxlan: Vxlan | None
    mac: str
    why: str
    is_vital: ClassVar[bool] = True


class SetLink(msgspec.Struct, frozen=True):
    """Bring a link's MTU and mark to this, and bring it up."""

    link: str
    mtu: int
    why: str
    is_vital: ClassVar[bool] = True


class StopChecksumOffload(msgspec.Struct, frozen=True):
    """Have the kernel fill in transmit checksums itself."""

    link: str
    why: str
    is_vital: ClassVar[bool] = False


class RemoveTunnel(msgspec.Struct, frozen=True):
    """Remove a link of ours, with its process and socket if it has them."""

    link: str
    why: str
    is_vital: ClassVar[bool] = False


class PeerChange(msgspec.Struct, frozen=True):
    """What changes for one WireGuard peer; None leaves as is."""

    public_key: bytes
    remove: bool = False
    endpoint: tuple[str, int] | None = None
    allowed: tuple[str, ...] | None = None
    keepalive: int | None = None


@dataclass(frozen=True, slots=True)
class ConfigureWireGuard:
    """Change a WireGuard device; peers that are not named keep their sessions."""

    link: str
    private_key: bytes | None = field(repr=False)
    listen_port: int | None
    peers: tuple[PeerChange, ...]
    why: str
    is_vital: ClassVar[bool] = False


class PutAddress(msgspec.Struct, frozen=True):
    """Add an address to a link, or bring its label to this."""

    address: InterfaceAddress
    why: str
    is_vital: ClassVar[bool] = False


class RemoveAddress(msgspec.Struct, frozen=True):
    """Take an address from a link."""

    address: InterfaceAddress
    why: str
    is_vital: ClassVar[bool] = False


class PutRoute(msgspec.Struct, frozen=True):
    """Add a route, or replace ours to the same destination; never another program's."""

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
    """Tell the tunnel's link which link address a gateway has, and where that is."""

    link: str
    neighbour: Neighbour
    why: str
    is_vital: ClassVar[bool] = False


class RemoveNeighbour(msgspec.Struct, frozen=True):
    """Forget a neighbour."""

    link: str
    neighbour: Neighbour
    why: str
    is_vital: ClassVar[bool] = False


class PutForwarding(msgspec.Struct, frozen=True):
    """Tell the VXLAN device on which host a link address is."""

    link: str
    forwarding: Forwarding
    why: str
    is_vital: ClassVar[bool] = False


class RemoveForwarding(msgspec.Struct, frozen=True):
    """Forget where a link address is."""

    link: str
    forwarding: Forwarding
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
