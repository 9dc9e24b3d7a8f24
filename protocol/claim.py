"""Messages for clone detection: at each start a node claims to be its host, and not a copy of its data folder.

Only the records and their codec; `node.plan.host.claims` has the rules.
"""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from protocol.errors import DecodeError

MAX_KNOWN = 32
_Word = Annotated[str, Meta(max_length=64)]


class Claim(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """A starting node's request to be recognized as its host."""

    node: _Word
    start: _Word
    """Random id of this start of the daemon."""
    place: _Word
    """A digest of the machine and folder; a copy has another one."""
    known: Annotated[tuple[_Word, ...], Meta(max_length=MAX_KNOWN)]
    """Earlier starts from this folder that the cluster may have recorded last."""
    address: _Word = ""
    """Where the claim comes from, if the leader passes it on to the process that runs as this host."""


class ClaimReply(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """A node's verdict on a Claim."""

    verdict: Literal["granted", "refused", "unsure", "doubtful"]
    """Only a leader grants.  unsure: it is not the leader and knows nothing against the claim; doubtful: it knows of a
    start elsewhere, but perhaps not of the last one."""
    detail: Annotated[str, Meta(max_length=1024)] = ""


_claims = msgspec.msgpack.Decoder(Claim)
_replies = msgspec.msgpack.Decoder(ClaimReply)


def encode_claim(record: Claim | ClaimReply) -> bytes:
    """Return the record's bytes."""
    return msgspec.msgpack.encode(record)


def decode_claim(data: bytes) -> Claim:
    """Read a claim, or raise DecodeError."""
    try:
        return _claims.decode(data)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise DecodeError(f"not a claim: {error}") from None


def decode_claim_reply(data: bytes) -> ClaimReply:
    """Read the reply to a claim, or raise DecodeError."""
    try:
        return _replies.decode(data)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise DecodeError(f"not a reply to a claim: {error}") from None
