"""Keeps the Raft groups before and after a recovery apart, and lets a member move on to a later one.  Pure.

After a recovery each Raft message carries the group's generation, and a core gets only messages of its own.  So terms
and logs of two groups never meet.  A cluster that was never recovered has generation 0 and sends no tag.
"""

import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from node.model import State
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.raft.following import FREE_INDEXES
from protocol.raft.messages import (
    AppendReply,
    AppendRequest,
    RaftMessage,
    SnapshotChunk,
    SnapshotReply,
    decode_message,
    encode_message,
    unwrap,
)

MARK = b"\xc1"
"""No MessagePack value begins with it."""
_TAG = struct.Struct(">cQ16s")
MOVE_TIMEOUT = 10.0
"""Seconds without a message of the later group, after which a member that lacks its snapshot is in its old one."""


class Generation(NamedTuple):
    """One Raft group in the life of a cluster."""

    number: int = 0
    """The index at which its log begins; a later group has a higher one."""
    founder: NodeId = NodeId("")


ORIGINAL = Generation()


def generation_of(state: State | None) -> Generation:
    """Return the group that has made a state."""
    record = None if state is None else state.cluster.recovery
    return ORIGINAL if record is None else Generation(record.generation, record.founder)


def split_tag(payload: bytes) -> tuple[Generation, RaftMessage]:
    """Read a Raft message with its generation, or raise DecodeError."""
    if payload[:1] != MARK:
        return ORIGINAL, decode_message(payload)
    message = decode_message(payload[_TAG.size :])
    _, number, founder = _TAG.unpack_from(payload)
    if number > FREE_INDEXES:
        raise DecodeError(f"a group whose log begins at {number}, from where no log could go on")
    return Generation(number, NodeId(founder.hex())), message


@dataclass(slots=True, eq=False)
class GenerationFence:
    """Decides which messages reach this member's core, and which leave it.

    Nothing here needs the disk.  A member that moves keeps its old log until the later group's snapshot replaces it in
    one write, and until then it neither votes nor campaigns.
    """

    state: Callable[[], State | None]
    invited_to: Generation | None = None
    """A later group whose leader has called; the driver keeps a copy of the old data and then calls `move`."""
    _moving_to: Generation = ORIGINAL
    _heard_at: float = 0.0

    @property
    def current(self) -> Generation:
        """The group that this member talks to."""
        return max(generation_of(self.state()), self._moving_to)

    @property
    def is_moving(self) -> bool:
        """Whether it waits for the snapshot of a later group."""
        return self._moving_to > generation_of(self.state())

    def move(self, to: Generation, now: float) -> None:
        self._moving_to, self._heard_at = to, now

    def expire(self, now: float) -> None:
        """Give up a move if the later group has fallen silent: it may be lost, too."""
        if now - self._heard_at > MOVE_TIMEOUT:
            self._moving_to = ORIGINAL

    def read(self, payload: bytes, last_index: int, now: float) -> RaftMessage | None:
        """Return the message if it is for the core, whose log ends at `last_index`; DecodeError if it is none."""
        generation, message = split_tag(payload)
        is_from_leader = isinstance(unwrap(message), AppendRequest | SnapshotChunk)
        if generation == self.current and (is_from_leader or not self.is_moving):
            self._heard_at = now
            return message
        if is_from_leader and generation > self.current and self._may_follow(generation, last_index):
            self.invited_to = generation
        return None

    def _may_follow(self, generation: Generation, last_index: int) -> bool:
        """A host that was removed or given up cannot take the others along by a recovery of its own."""
        state = self.state()
        return generation.number > last_index and (state is None or generation.founder not in state.removed_nodes)

    def write(self, message: RaftMessage) -> bytes | None:
        """Return the bytes to send; None if a member that is moving must not say this."""
        current = self.current
        if not current.number:
            return encode_message(message)
        if self.is_moving and not isinstance(unwrap(message), AppendReply | SnapshotReply):
            return None
        return _TAG.pack(MARK, current.number, bytes.fromhex(current.founder)) + encode_message(message)
