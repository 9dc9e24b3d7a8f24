"""The messages by which a host without a valid certificate asks for a new one.

It comes as a stranger, and proves who it is with its key for sealed boxes, which no CA vouches for: the leader seals a
challenge to the key in the host's row, and the host asks again with what it found in the box.
"""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from protocol.pki import MAX_CERTIFICATE_BYTES, MAX_CSR_BYTES

Der = Annotated[bytes, Meta(max_length=MAX_CERTIFICATE_BYTES)]


class ReadmitRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A host asks for a certificate."""

    certificate: Der
    """Its last one: this says who it claims to be, and proves nothing."""
    csr: Annotated[bytes, Meta(max_length=MAX_CSR_BYTES)]
    proof: Annotated[bytes, Meta(max_length=64)] = b""
    address: Annotated[str, Meta(max_length=64)] = ""
    """Where it comes from; the member that it reaches fills that in."""


class ReadmitReply(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The leader's answer."""

    verdict: Literal["valid", "removed", "challenge", "waiting", "granted"]
    """valid: its certificate is still accepted; waiting: no administrator has said yes."""
    challenge: Annotated[bytes, Meta(max_length=256)] = b""
    certificate: Der = b""
    ca_step: int = 0
    """How far rotations of the CA were when the certificate was signed."""


def challenge_context(csr: bytes) -> bytes:
    """Return what a challenge is sealed for: a host opens none that was made for another one's request."""
    return b"corral readmission " + csr
