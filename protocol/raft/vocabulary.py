"""The types exchanged between the Raft core and its driver: saved state, settings, outputs, events and errors.

The core is a pure state machine, and the *driver* does its I/O, in the order that Output documents. *Learners* are
non-voting members; in a large group, some act as *relays* that forward entries to the others. Numbers like 3.8 are
sections of Ongaro's Raft dissertation.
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
"""A callback that queues a message for the given recipient."""
IsDown = Callable[[NodeId], bool]
"""Tells whether gossip considers a node dead."""


class Role(Enum):
    """A member's role in Raft.

    Every member starts as a FOLLOWER. A voter that hears no leader becomes a PRE_CANDIDATE, and asks for pre-votes
    without raising its term (9.6). With a majority of them it becomes a CANDIDATE in the next term, and with a majority
    of the votes the LEADER. A member that learns of a higher term becomes a FOLLOWER again.
    """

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
    """A member's persisted state. A new member has the empty default, and is passive until it is made a voter."""

    hard: HardState = HardState()
    snapshot: SnapshotMeta | None = None
    entries: tuple[Entry, ...] = ()
    """Consecutive log entries. They may overlap the snapshot, but must leave no gap after it."""


def bootstrap(me: NodeId) -> SavedState:
    """Return the state of a new group whose only member is `me`; write it to disk before the first start."""
    config = Entry(Index(1), Term(1), EntryKind.CONFIG, encode_config(make_config([me])))
    return SavedState(HardState(Term(1), me), None, (config,))


class Timing(msgspec.Struct, frozen=True):
    """Raft's timeouts, in seconds. The defaults suit a LAN and event loops that may be late by a few hundred ms."""

    election_timeout: float = 1.0
    """How long a follower waits without hearing the leader before it campaigns, or votes for another member."""

    election_spread: float = 0.5
    """Maximum random time that is added to each election timeout."""

    heartbeat_interval: float = 0.15

    lost_delay: float = 0.05
    """After the link to the leader broke, campaign this much later, plus a random part of `lost_spread`."""

    lost_spread: float = 0.15

    @property
    def relay_timeout(self) -> float:
        """Silence after which a learner served by relays forgets its leader. It allows for replacing two relays."""
        return 16 * self.heartbeat_interval


DEFAULT_TIMING = Timing()


@dataclass(frozen=True, slots=True)
class Limits:
    """Bounds on what is sent, held and kept."""

    batch_bytes: int = MAX_BATCH_BYTES
    """Maximum payload of one AppendRequest, unless it has a single larger entry."""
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
    """How many of the entries that a snapshot covers stay in the log, so that a slow follower needs no snapshot."""
    keep_bytes: int = 32 << 20
    """Maximum payload of the `keep_entries`; a follower that lags further gets a snapshot."""
    hold_entries: int = 65536
    """Maximum number of entries exempt from compaction because they follow a snapshot that is still being sent."""
    hold_bytes: int = 256 << 20
    """Maximum payload of the `hold_entries`."""
    uncommitted_entries: int = 2048
    """Maximum number of uncommitted entries; beyond it the leader refuses proposals.

    It must stay well below the number of results that the state keeps to detect retries. Otherwise a proposal's result
    could be evicted while its retry still waits in the log, and the proposal would be applied twice.
    """
    uncommitted_bytes: int = 64 << 20
    """Payload that waits for a majority, after which the leader refuses proposals."""
    flat_members: int = 11
    """The largest group in which the leader speaks to every member itself; a larger one has relays."""
    fan_out: int = 6
    """Maximum number of learners to which the leader, or one relay, forwards committed entries."""
    guests: int = 4
    """How many additional learners the leader serves directly when their relays do not reach them."""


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
    """The precomputed CRC-32 of `state`, or None. Computing it for a large state would stall the event loop."""
    replaces: bool = field(default=False, compare=False)
    """Whether the snapshot was sent to overwrite a state that has diverged from that of the other members."""

    @property
    def checksum(self) -> int:
        return crc32(self.state) if self.crc is None else self.crc


class LeaderChanged(msgspec.Struct, frozen=True):
    """The known leader or the term has changed. `leader` is None while no leader is known."""

    leader: NodeId | None
    term: Term


class RoleChanged(msgspec.Struct, frozen=True):
    """This member's role or term has changed."""

    role: Role
    term: Term


class ConfigChanged(msgspec.Struct, frozen=True):
    """A new configuration is in force; once `committed`, it cannot be rolled back."""

    config: Config
    index: Index
    committed: bool


class ReadAnswer(msgspec.Struct, frozen=True):
    """The answer to `Raft.read_index`, which begins a linearizable read (6.4)."""

    number: int
    """The request number that `Raft.read_index` returned."""
    index: Index | None
    """The log index that must be applied before the read is served; None if leadership was lost.

    The entry at this index may not be committed yet.
    """


class LogLost(msgspec.Struct, frozen=True):
    """A member has lost entries that it had acknowledged: its disk was wiped or restored. Its vote does not count."""

    peer: NodeId
    acknowledged: Index
    """The last index that the member had acknowledged to this leader, or 1 if it had acknowledged none."""
    found: Index
    """The last index at which the member's log may still match the leader's."""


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
    """The leader knows where the logs agree, and sends up to `Limits.window` requests without awaiting replies."""

    SNAPSHOT = "snapshot"
    """The log no longer has the entries that the follower needs: it gets a snapshot in chunks."""


class PeerStatus(msgspec.Struct, frozen=True):
    """What the leader knows of another member."""

    match: Index
    """The last log index that the member is known to have."""
    state: ProgressState
    heard_at: float
    """When the member last replied or, if it never has, when tracking began; in seconds on the driver's clock."""
    is_caught_up: bool
    """4.2.1: whether it could become a voter without delaying commits."""
    has_lost_log: bool = False
    """Whether this voter has lost acknowledged entries. It must be demoted to a learner before it can vote again."""
