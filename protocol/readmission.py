"""Messages of readmission, by which a host without a valid certificate requests a new one.

It connects unauthenticated, and proves its identity with its X25519 seal key, which depends on no CA: the leader
encrypts a challenge to the key in the host's row, and the host repeats its request with the decrypted challenge.
"""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from protocol.pki import MAX_CERTIFICATE_BYTES, MAX_CSR_BYTES

Der = Annotated[bytes, Meta(max_length=MAX_CERTIFICATE_BYTES)]


class ReadmitRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A host asks for a certificate."""

    certificate: Der
    """The host's last certificate, which names the host but proves nothing."""
    csr: Annotated[bytes, Meta(max_length=MAX_CSR_BYTES)]
    proof: Annotated[bytes, Meta(max_length=64)] = b""
    address: Annotated[str, Meta(max_length=64)] = ""
    """The request's source address, filled in by the member that receives it."""


class ReadmitReply(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The leader's answer."""

    verdict: Literal["valid", "removed", "challenge", "waiting", "granted"]
    """valid: the host's certificate is still accepted; waiting: no administrator has approved yet."""
    challenge: Annotated[bytes, Meta(max_length=256)] = b""
    certificate: Der = b""
    ca_step: int = 0
    """How far rotations of the CA were when the certificate was signed."""


def challenge_context(csr: bytes) -> bytes:
    """Return the encryption context that binds a challenge to one CSR, so it cannot be reused for another request."""
    return b"corral readmission " + csr
