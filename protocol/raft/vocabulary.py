"""The types exchanged between the Raft core and its driver: saved state, settings, outputs, events and errors.

The order in which an Output must be carried out is part of the contract, and is documented there. Section numbers are
those of Ongaro's dissertation.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from zlib import crc32

import msgspec

from protocol.errors import ProtocolError
from protocol.ids import Index, NodeId, Term
from protocol.raft.messages import (
    MAX_BATCH_BYTES,
    MAX_BATCH_ENTRIES,
    MAX_CHUNK_BYTES,
    Config,
    Entry,
    EntryKind,
    RaftMessage,
    SnapshotMeta,
    encode_config,
    make_config,
)

_NO_TERM = Term(0)

Send = Callable[[NodeId, RaftMessage], None]
IsDown = Callable[[NodeId], bool]


class Role(Enum):
    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class NotLeader(ProtocolError):
    """This member does not lead; `leader` is the leader, as far as it knows."""

    def __init__(self, leader: NodeId | None) -> None:
        super().__init__(f"not the leader; try {leader}" if leader else "not the leader, and none is known; try later")
        self.leader = leader


class ConfigInFlight(ProtocolError):
    """A configuration change while another one, or the leader's first entry, is not committed; try again later."""


class ConfigRefused(ProtocolError):
    """A configuration change that is not one safe step."""


class ProposalsFull(ProtocolError):
    """More uncommitted entries than the leader will hold; try again once some have committed."""


class TransferRefused(ProtocolError):
    """Leadership cannot be transferred to that member."""


class TransferInProgress(ProtocolError):
    """3.10: the leader takes no proposals during a leadership transfer; try again within a second."""


@dataclass(frozen=True, slots=True)
class HardState:
    """3.8: term and vote, which must survive a restart as log and snapshot do."""

    term: Term = _NO_TERM
    vote: NodeId | None = None


@dataclass(frozen=True, slots=True)
class SavedState:
    """What a member finds on its disk.  If all is empty, it is new, and passive until a leader makes it a voter."""

    hard: HardState = HardState()
    snapshot: SnapshotMeta | None = None
    entries: tuple[Entry, ...] = ()
    """In order without gaps; may reach back behind the snapshot, must continue after it."""


def bootstrap(me: NodeId) -> SavedState:
    """Return the state of a new group whose only member is `me`; write it to disk before the first start."""
    config = Entry(Index(1), Term(1), EntryKind.CONFIG, encode_config(make_config([me])))
    return SavedState(HardState(Term(1), me), None, (config,))


class Timing(msgspec.Struct, frozen=True):
    """Raft's timeouts, in seconds. The defaults suit a LAN and event loops that may be late by a few hundred ms."""

    election_timeout: float = 1.0
    """Silence after which a follower campaigns; for as long after a leader's message it refuses votes."""

    election_spread: float = 0.5
    """Each wait for an election is longer by a random part of this."""

    heartbeat_interval: float = 0.15

    lost_delay: float = 0.05
    """After the link to the leader broke, campaign this much later, plus a random part of `lost_spread`."""

    lost_spread: float = 0.15

    @property
    def relay_timeout(self) -> float:
        """Silence after which a learner behind relays knows of no leader: enough to replace two relays above it."""
        return 16 * self.heartbeat_interval


DEFAULT_TIMING = Timing()


@dataclass(frozen=True, slots=True)
class Limits:
    """Bounds on what is sent, held and kept."""

    batch_bytes: int = MAX_BATCH_BYTES
    batch_entries: int = MAX_BATCH_ENTRIES
    window: int = 8
    """Maximum number of AppendRequests with entries in flight to one follower."""
    inflight_bytes: int = 4 << 20
    """Payload on its way to one follower; above it the leader waits for a reply."""
    chunk_bytes: int = MAX_CHUNK_BYTES
    """Size of a snapshot's chunk; one at a time is on its way, so that commits do not queue behind a snapshot."""
    snapshot_receivers: int = 2
    """Followers that are sent a snapshot at the same time; others wait."""
    keep_entries: int = 1024
    """Entries kept behind a snapshot, so that a slow follower needs no snapshot."""
    keep_bytes: int = 32 << 20
    """Maximum payload of the `keep_entries`; a follower that lags further gets a snapshot."""
    hold_entries: int = 65536
    """Most entries kept after a snapshot that is being sent; without them a gap would follow it."""
    hold_bytes: int = 256 << 20
    """Maximum payload of the `hold_entries`."""
    uncommitted_entries: int = 2048
    """Entries that wait for a majority, after which the leader refuses proposals.

    This is well below the number of results that the state remembers for retries.  Otherwise a retry might wait behind
    so many entries that the result of its first copy is forgotten before its turn, and it would be applied twice.
    """
    uncommitted_bytes: int = 64 << 20
    """Payload that waits for a majority, after which the leader refuses proposals."""
    flat_members: int = 11
    """The largest group in which the leader speaks to every member itself; a larger one has relays."""
    fan_out: int = 6
    """Learners to which the leader, or a relay, passes on committed entries."""
    guests: int = 4
    """Further learners that the leader serves because their relay does not reach them."""


DEFAULT_LIMITS = Limits()


class Envelope(msgspec.Struct, frozen=True):
    """An outgoing message with its recipient."""

    to: NodeId
    message: RaftMessage


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A state machine's state, as bytes that only the driver understands."""

    meta: SnapshotMeta
    state: bytes
    crc: int | None = field(default=None, compare=False)
    """CRC-32 of the state if it is known: for a large state it takes too long in the event loop."""
    replaces: bool = field(default=False, compare=False)
    """It was sent because the receiver's state differs from that of the others."""

    @property
    def checksum(self) -> int:
        return crc32(self.state) if self.crc is None else self.crc


class LeaderChanged(msgspec.Struct, frozen=True):
    leader: NodeId | None
    term: Term


class RoleChanged(msgspec.Struct, frozen=True):
    role: Role
    term: Term


class ConfigChanged(msgspec.Struct, frozen=True):
    """A new configuration is in force; once `committed`, it cannot be rolled back."""

    config: Config
    index: Index
    committed: bool


class ReadAnswer(msgspec.Struct, frozen=True):
    """6.4: the answer to `Raft.read_index`."""

    number: int
    index: Index | None
    """Once applied up to here, a replica's state is no older than the question; it may not be committed yet.

    None: leadership was lost.
    """


class LogLost(msgspec.Struct, frozen=True):
    """A member has lost entries that it had acknowledged: its disk was wiped or restored.  Its vote does not count.

    For a voter without any log `acknowledged` is 1 if a new leader knows no more of it.
    """

    peer: NodeId
    acknowledged: Index
    found: Index


Event = LeaderChanged | RoleChanged | ConfigChanged | LogLost


class Output(msgspec.Struct, frozen=True):
    """What the driver has to do after one or more inputs.

    `hard`, `install`, `truncate_from`, `compact_to` and `append` are one durable write, carried out in this order.
    Then come `send`, then `install` into the state machine, then `apply`.
    """

    hard: HardState | None
    """Fsync this before anything in `send` leaves the host."""

    install: Snapshot | None
    """A verified snapshot that replaces the state machine and any snapshot on disk."""

    truncate_from: Index | None
    """Delete the log entries from here on."""

    compact_to: Index | None
    """Delete the log entries up to here, this one included; doing so late costs only space."""

    append: tuple[Entry, ...]
    """Add these to the log."""

    send: tuple[Envelope, ...]
    """Messages to hand to the transport; losing one is allowed."""

    apply: tuple[Entry, ...]
    """Newly committed entries of all kinds, without gaps, to apply in order."""

    load_snapshot: bool
    """A follower needs the latest durable snapshot: read it, then call `handle_snapshot_loaded`."""

    events: tuple[Event, ...]

    wake_at: float
    """Call `handle_timer` no later than this, in the driver's clock, after all messages that have arrived."""

    reads: tuple[ReadAnswer, ...] = ()


class ProgressState(Enum):
    PROBE = "probe"
    """The leader does not know where the logs agree, and sends one request at a time."""

    REPLICATE = "replicate"
    """The leader knows it, and sends requests without waiting for replies, up to a window."""

    SNAPSHOT = "snapshot"
    """The log no longer has the entries that the follower needs: it gets a snapshot in chunks."""


class PeerStatus(msgspec.Struct, frozen=True):
    """What the leader knows of another member."""

    match: Index
    state: ProgressState
    heard_at: float
    is_caught_up: bool
    """4.2.1: whether it could become a voter without delaying commits."""
    has_lost_log: bool = False
    """Whether it lost entries that it had acknowledged; then it must become a learner first."""
