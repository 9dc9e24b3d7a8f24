"""State of a rotation of the cluster's certificate authority (CA).  `Cluster.ca` is always the CA that signs."""

from typing import Literal

import msgspec

from protocol.ids import NodeId

CaPhase = Literal["asked", "trust", "issue", "drop", "done"]
"""The phases of a rotation, in order.

`asked`: the leader creates the new CA.
`trust`: hosts add the new CA to those that they trust.
`issue`: the new CA signs, and hosts get certificates from it.
`drop`: hosts stop trusting the old CA.
"""


class NextCa(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A CA that does not sign yet."""

    certificate: bytes
    cross: bytes = b""
    """This CA's certificate cross-signed by the old CA, for API clients that trust only the old CA.

    Empty if the old CA's key is lost.
    """
    sealed_keys: dict[NodeId, bytes]
    """This CA's private key, encrypted separately for each node that holds it."""


class CaRotation(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The latest rotation of the CA; certificates are DER."""

    step: int
    """A counter of phase changes over all rotations. Commands carry it, so that an outdated command is refused."""
    phase: CaPhase
    since: int
    """When the phase began, in epoch milliseconds."""
    next: NextCa | None = None
    previous: tuple[bytes, ...] = ()
    """CAs that sign no more and are still trusted; several only if a key was lost during a rotation."""
    cross: bytes = b""
    """The cross-signed certificate of `Cluster.ca`; see `NextCa.cross`."""
    ready: dict[str, bytes] = {}
    """The ids of the hosts that have done what the phase asks, each with the digest of its public key."""
    host_keys: tuple[bytes, ...] = ()
    """During `drop`, the key digests that hosts reported during `issue`. Connections made with these keys stay open."""
    without: tuple[int, ...] = ()
    """Ids of hosts that an administrator has excluded: no phase waits for them until they report again."""
    is_key_lost: bool = False
    """Whether the new CA was made without the key of the old one."""
