"""Messages that detect a daemon (node) which runs from a copy of another's data folder, as on a cloned VM.

At each start, a node sends a Claim to be the rightful owner of its identity. This module has only the records and their
codec; `node.plan.host.claims` has the rules.
"""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from protocol.errors import DecodeError

MAX_KNOWN = 32
"""Maximum number of ids in `Claim.known`."""
_Word = Annotated[str, Meta(max_length=64)]


class Claim(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """A starting node's request to be recognized as its host."""

    node: _Word
    start: _Word
    """Random id of this start of the daemon."""
    place: _Word
    """A digest that identifies the machine and the data folder. It differs for a copy of the folder."""
    known: Annotated[tuple[_Word, ...], Meta(max_length=MAX_KNOWN)]
    """The `start` ids of earlier runs of the daemon from this data folder.

    The cluster checks whether the last start that it has recorded for the node is in this list.
    """
    address: _Word = ""
    """The claimant's address. Set only when the leader forwards the claim to the daemon already using this identity."""


class ClaimReply(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    """A node's verdict on a Claim."""

    verdict: Literal["granted", "refused", "unsure", "doubtful"]
    """The answer to the claim.

    `granted`: the leader has recorded this start.
    `refused`: the claimant runs from a copy.
    `unsure`: the responder cannot decide, and knows nothing against the claim.
    `doubtful`: the responder knows of a start from another place, but is not the leader and may be out of date.
    """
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
