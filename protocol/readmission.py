"""Messages of readmission, by which a member without a valid certificate requests a new one.

The host connects unauthenticated and proves its identity with its X25519 key, which depends on no CA. The leader
encrypts a challenge to the public key that the cluster has on record, and the host repeats its request with the
decrypted challenge. An administrator must also approve.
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
    """The decrypted `ReadmitReply.challenge`; empty in the first request."""
    address: Annotated[str, Meta(max_length=64)] = ""
    """The request's source address, filled in by the member that receives it."""


class ReadmitReply(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The leader's answer."""

    verdict: Literal["valid", "removed", "challenge", "waiting", "granted"]
    """The outcome of the request.

    `valid`: the host's old certificate is still accepted.
    `removed`: the host is no longer a member.
    `challenge`: the host must decrypt `challenge` and ask again.
    `waiting`: no administrator has approved yet.
    `granted`: `certificate` holds the new certificate.
    """
    challenge: Annotated[bytes, Meta(max_length=256)] = b""
    certificate: Der = b""
    ca_step: int = 0
    """How many phases of CA rotations the cluster has gone through. Set only with `valid` and `granted`."""


def challenge_context(csr: bytes) -> bytes:
    """Return the encryption context that binds a challenge to one CSR, so it cannot be reused for another request."""
    return b"corral readmission " + csr
