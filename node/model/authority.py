"""State of a rotation of the cluster's certificate authority (CA).  `Cluster.ca` is always the CA that signs."""

from typing import Literal

import msgspec

from protocol.ids import NodeId

CaPhase = Literal["asked", "trust", "issue", "drop", "done"]
"""asked: the leader makes the next CA; trust: hosts add it to those that they trust; issue: it signs, and hosts get
its certificates; drop: hosts end their trust in the previous one."""


class NextCa(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A CA that does not sign yet."""

    certificate: bytes
    cross: bytes = b""
    """The same name and key, signed by the CA before it, for API clients that trust that; empty if its key is lost."""
    sealed_keys: dict[NodeId, bytes]


class CaRotation(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The latest rotation of the CA; certificates are DER."""

    step: int
    """Grows with each phase of each rotation; commands name it, so that a late one is refused."""
    phase: CaPhase
    since: int
    """When the phase began."""
    next: NextCa | None = None
    previous: tuple[bytes, ...] = ()
    """CAs that sign no more and are still trusted; several only if a key was lost during a rotation."""
    cross: bytes = b""
    """The cross-signed certificate of `Cluster.ca`; see `NextCa.cross`."""
    ready: dict[str, bytes] = {}
    """The ids of the hosts that have done what the phase asks, each with the digest of its public key."""
    host_keys: tuple[bytes, ...] = ()
    """In the phase `drop`, those digests of the phase `issue`: connections that were made with these keys stay open."""
    without: tuple[int, ...] = ()
    """Ids of hosts that an administrator has excluded: no phase waits for them until they report again."""
    is_key_lost: bool = False
    """Whether the new CA was made without the key of the old one."""
