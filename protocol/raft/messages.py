"""The messages of the Raft group and the records in its log, with their codec and size limits.

No message names its sender, who is known from the connection. Structs are arrays on the wire: new fields go at the end,
with a default, and the integer tag of each is its version. Numbers like 3.5 are sections of Ongaro's Raft dissertation.

*Learners* are non-voting members. In a large group they form a tree, in which each *relay* forwards the leader's
messages to a range of other learners, its *span*.
"""

from collections.abc import Iterable
from enum import IntEnum
from typing import Annotated

import msgspec
from msgspec import Meta, Struct

from protocol.errors import DecodeError
from protocol.ids import Index, NodeId, Term

MAX_ENTRY_BYTES = 1 << 20
"""The largest payload of one log entry."""

MAX_BATCH_BYTES = 256 << 10
"""Payload bytes after which an AppendRequest takes no further entry; one larger entry travels alone."""

MAX_BATCH_ENTRIES = 512
MAX_CHUNK_BYTES = 256 << 10
MAX_SNAPSHOT_BYTES = 512 << 20
MAX_VOTERS = 15
MAX_LEARNERS = 1024
MAX_DEPTH = 16
"""Upper bound on the number of relays between the leader and a learner."""

MAX_MESSAGE_BYTES = MAX_ENTRY_BYTES + (64 << 10)
"""The largest encoded message: the largest entry, or a chunk with its configuration, and some room."""

MAX_INT64 = (1 << 63) - 1
"""The largest term, index or count: what a signed number of 64 bits holds, as on the disk."""

_Term = Annotated[Term, Meta(ge=0, le=MAX_INT64)]
_Index = Annotated[Index, Meta(ge=0, le=MAX_INT64)]
_Count = Annotated[int, Meta(ge=0, le=MAX_INT64)]
_NodeId = Annotated[NodeId, Meta(pattern=r"\A[0-9a-f]{32}\Z")]


class EntryKind(IntEnum):
    NOOP = 0
    """6.4: appended by each new leader, to commit what earlier terms left."""

    COMMAND = 1
    """Bytes for the state machine; the core never looks inside."""

    CONFIG = 2
    """An encoded Config, in force from the moment it is in the log."""


class Entry(Struct, frozen=True, array_like=True):
    """One entry of the replicated log."""

    index: _Index
    term: _Term
    kind: EntryKind
    data: Annotated[bytes, Meta(max_length=MAX_ENTRY_BYTES)]


class Config(Struct, frozen=True, array_like=True, tag=1):
    """The group's membership: voters and learners, sorted and disjoint. Build one with `make_config`."""

    voters: Annotated[tuple[_NodeId, ...], Meta(max_length=MAX_VOTERS)]
    learners: Annotated[tuple[_NodeId, ...], Meta(max_length=MAX_LEARNERS)]

    def __post_init__(self) -> None:
        everyone = set(self.voters) | set(self.learners)
        if len(everyone) != len(self.voters) + len(self.learners):
            raise ValueError("expected each node once, as a voter or as a learner")
        if list(self.voters) != sorted(self.voters) or list(self.learners) != sorted(self.learners):
            raise ValueError("expected voters and learners in order")

    @property
    def members(self) -> tuple[NodeId, ...]:
        return tuple(sorted(self.voters + self.learners))


EMPTY_CONFIG = Config((), ())


def make_config(voters: Iterable[NodeId], learners: Iterable[NodeId] = ()) -> Config:
    """Build a Config from members in any order."""
    return Config(tuple(sorted(voters)), tuple(sorted(learners)))


class SnapshotMeta(Struct, frozen=True, array_like=True):
    """What a snapshot replaces: the log up to `index`, and the configuration in force there."""

    index: _Index
    term: _Term
    config: Config


class PreVoteRequest(Struct, frozen=True, array_like=True, tag=1):
    """9.6: asks for a pre-vote: would the receiver vote for the sender in `term`?"""

    term: _Term
    last_index: _Index
    last_term: _Term


class VoteRequest(Struct, frozen=True, array_like=True, tag=2):
    """3.4: asks for a vote in `term`."""

    term: _Term
    last_index: _Index
    last_term: _Term
    is_transfer: bool = False
    """3.10: the leader has asked the candidate to take over."""


class VoteReply(Struct, frozen=True, array_like=True, tag=3):
    """The reply to a vote or pre-vote request. A granted pre-vote has the request's term, others the voter's own."""

    term: _Term
    granted: bool
    pre: bool
    """Whether this answers a PreVoteRequest."""
    clock: _Count = 0
    """The voter's time in milliseconds since 1970, which its driver adds; the core does not look at it."""


class AppendRequest(Struct, frozen=True, array_like=True, tag=4):
    """3.5: entries after `prev_index`; without any, a heartbeat."""

    term: _Term
    prev_index: _Index
    prev_term: _Term
    entries: Annotated[tuple[Entry, ...], Meta(max_length=MAX_BATCH_ENTRIES)]
    commit: _Index
    seq: _Count
    """Grows with each request a leader sends in its term, and comes back in the reply."""


class AppendReply(Struct, frozen=True, array_like=True, tag=5):
    """Says up to where the follower's log agrees with the leader's, or where to look for that point."""

    term: _Term
    ok: bool
    index: _Index
    """If `ok`, the index up to which the logs agree. Otherwise the request's `prev_index`, which did not match."""
    hint_index: _Index
    """If not `ok`, the follower's last entry that may still match the leader's log. `hint_term` is its term."""
    hint_term: _Term
    seq: _Count
    """The `seq` of the request that this answers."""
    clock: _Count = 0
    """The follower's time in milliseconds since 1970, as in `VoteReply.clock`."""


class SnapshotChunk(Struct, frozen=True, array_like=True, tag=6):
    """5.2: a piece of a snapshot; `size` and `crc` (CRC-32) are those of the whole, `piece_crc` that of `data`."""

    term: _Term
    meta: SnapshotMeta
    size: Annotated[int, Meta(ge=0, le=MAX_SNAPSHOT_BYTES)]
    crc: Annotated[int, Meta(ge=0, le=0xFFFFFFFF)]
    offset: Annotated[int, Meta(ge=0, le=MAX_SNAPSHOT_BYTES)]
    data: Annotated[bytes, Meta(max_length=MAX_CHUNK_BYTES)]
    piece_crc: Annotated[int, Meta(ge=0, le=0xFFFFFFFF)] | None = None
    """CRC-32 of `data`; None from a sender of an earlier version."""
    replaces: bool = False
    """Whether the receiver's state has diverged, so that it must install the snapshot even if it is already past it."""


class SnapshotReply(Struct, frozen=True, array_like=True, tag=7):
    """The reply to a chunk. If `done`, the follower has everything up to `index`; else it expects `offset` next."""

    term: _Term
    index: _Index
    offset: _Count
    done: bool


class TimeoutNow(Struct, frozen=True, array_like=True, tag=8):
    """3.10: the leader transfers leadership: the receiver has the whole log and must campaign at once."""

    term: _Term


class Span(Struct, frozen=True, array_like=True):
    """The learners with ids from `first` to `last`, inclusive, except the relays further up, listed in `without`."""

    first: _NodeId
    last: _NodeId
    without: Annotated[tuple[_NodeId, ...], Meta(max_length=MAX_DEPTH)] = ()


class Relayed(Struct, frozen=True, array_like=True, tag=9):
    """Committed entries, a chunk or a heartbeat for a learner, which passes them on to the rest of `span`."""

    request: AppendRequest | SnapshotChunk
    leader: _NodeId
    commit: _Index
    """The leader's commit index. `request.commit` is that of the sending relay."""
    span: Span

    @property
    def term(self) -> Term:
        return self.request.term


class Straggler(Struct, frozen=True, array_like=True):
    """A learner that is not known to keep up."""

    node: _NodeId
    match: _Index = Index(0)
    """The last log index that the learner is known to have; 0 if unknown."""
    silent_ms: _Count | None = None
    """Time since the learner or its relay last replied; None if that is unknown because its relay lags."""


class RelayReply(Struct, frozen=True, array_like=True, tag=10):
    """A learner's reply to a Relayed message, with a report on its span. It never counts towards a majority."""

    reply: AppendReply | SnapshotReply
    match: _Index
    """All learners of the span have this entry, apart from the stragglers."""
    stragglers: Annotated[tuple[Straggler, ...], Meta(max_length=MAX_LEARNERS)] = ()

    @property
    def term(self) -> Term:
        return self.reply.term


RaftMessage = (
    PreVoteRequest
    | VoteRequest
    | VoteReply
    | AppendRequest
    | AppendReply
    | SnapshotChunk
    | SnapshotReply
    | TimeoutNow
    | Relayed
    | RelayReply
)

_encoder = msgspec.msgpack.Encoder()
_message_decoder: msgspec.msgpack.Decoder[RaftMessage] = msgspec.msgpack.Decoder(RaftMessage)
_config_decoder = msgspec.msgpack.Decoder(Config)


def encode_config(config: Config) -> bytes:
    return _encoder.encode(config)


def decode_config(encoded: bytes) -> Config:
    """Read the bytes of a CONFIG entry; DecodeError on anything that `encode_config` does not make."""
    try:
        return _config_decoder.decode(encoded)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise DecodeError(f"not a configuration: {error}") from error


def unwrap(message: RaftMessage) -> RaftMessage:
    """Return the request or reply in a message between relays; any other message as it is."""
    if isinstance(message, Relayed):
        return message.request
    return message.reply if isinstance(message, RelayReply) else message


def encode_message(message: RaftMessage) -> bytes:
    return _encoder.encode(message)


def decode_message(encoded: bytes) -> RaftMessage:
    """Decode a peer's message; raise DecodeError if it is malformed, exceeds a limit or is inconsistent."""
    if len(encoded) > MAX_MESSAGE_BYTES:
        raise DecodeError(f"expected a Raft message of at most {MAX_MESSAGE_BYTES} bytes, got {len(encoded)}")
    try:
        message = _message_decoder.decode(encoded)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise DecodeError(f"not a Raft message: {error}") from error
    if isinstance(inner := unwrap(message), AppendRequest):
        _check_entries(inner)
    elif isinstance(inner, SnapshotChunk):
        _check_chunk(inner)
    return message


def _check_entries(request: AppendRequest) -> None:
    index, term = request.prev_index, request.prev_term
    for entry in request.entries:
        if entry.index != index + 1:
            raise DecodeError(f"expected entry {index + 1}, got {entry.index}")
        if not term <= entry.term <= request.term or entry.term == 0:
            raise DecodeError(f"expected entry {entry.index} to be of a term from {term} to {request.term}")
        if entry.kind is EntryKind.CONFIG:
            _check_voters(decode_config(entry.data))
        index, term = entry.index, entry.term


def _check_chunk(chunk: SnapshotChunk) -> None:
    if chunk.meta.index == 0 or chunk.meta.term == 0:
        raise DecodeError("expected a snapshot of at least one entry")
    if chunk.meta.term > chunk.term:
        raise DecodeError(f"expected a snapshot of a term up to {chunk.term}, got {chunk.meta.term}")
    _check_voters(chunk.meta.config)
    if chunk.offset + len(chunk.data) > chunk.size:
        raise DecodeError(f"expected a chunk within {chunk.size} bytes, got {len(chunk.data)} at {chunk.offset}")
    if not chunk.data:
        raise DecodeError("expected a chunk with bytes in it")


def _check_voters(config: Config) -> None:
    """Without voters no majority can be counted, and the group never has a leader again."""
    if not config.voters:
        raise DecodeError("expected a configuration with at least one voter")
