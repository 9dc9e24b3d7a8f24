"""What was decided about the cluster itself when it was made."""

from typing import Literal

import msgspec

OverlayMode = Literal["wireguard", "vxlan"]


class Cluster(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """What was decided when the cluster was made."""

    id: str
    """32 hex digits."""
    ca: bytes
    """The CA certificate, DER."""
    created: int
    overlay_network: str = "10.42.0.0/16"
    overlay_mode: OverlayMode = "wireguard"
    overlay_subnet_bits: int = 24
    """Prefix length of each host's own subnet inside `overlay_network`."""
    open_access: bool = False
    """True while access control was turned off with `--access-control none`."""
