"""Keeps the Raft groups before and after a recovery apart, and lets a member move on to a later one. Pure.

A recovery (`node recover`) gives up lost voters and starts a new Raft group, called a generation. After it, each Raft
message is tagged with its generation, and a member's core (its Raft algorithm) gets only messages of its own
generation. So terms and logs of two groups never meet. A cluster that was never recovered has generation 0 and sends no
tag.

If a founder dies right after its write and the others are recovered without it, there are two generations. The founder
is then refused if it was a voter; otherwise the generation with the higher number takes over the other.
"""

import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from node.model import State
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.raft.following import MAX_NATURAL_INDEX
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
"""First byte of a generation tag; no MessagePack value begins with it."""
_TAG = struct.Struct(">cQ16s")
MOVE_TIMEOUT = 10.0
"""Seconds of silence from the later group after which a member without its snapshot returns to the old group."""


class Generation(NamedTuple):
    """One Raft group in the life of a cluster."""

    number: int = 0
    """The Raft log index at which this generation's log begins; a later generation has a higher number."""
    founder: NodeId = NodeId("")
    """The node whose recovery started this group; empty for the cluster's first group."""


ORIGINAL = Generation()
"""The generation of a cluster that was never recovered."""


def generation_of(state: State | None) -> Generation:
    """Return the generation that `state` belongs to, or ORIGINAL if there is no state."""
    record = None if state is None else state.cluster.recovery
    return ORIGINAL if record is None else Generation(record.generation, record.founder)


def split_tag(payload: bytes) -> tuple[Generation, RaftMessage]:
    """Read a Raft message with its generation, or raise DecodeError."""
    if payload[:1] != MARK:
        return ORIGINAL, decode_message(payload)
    message = decode_message(payload[_TAG.size :])
    _, number, founder = _TAG.unpack_from(payload)
    if number > MAX_NATURAL_INDEX:
        raise DecodeError(f"a group whose log begins at {number}, from where no log could go on")
    return Generation(number, NodeId(founder.hex())), message


@dataclass(slots=True, eq=False)
class GenerationFence:
    """Decides which messages reach this member's core, and which leave it.

    Nothing here needs the disk.  A member that moves keeps its old log until the later group's snapshot replaces it in
    one write, and until then it neither votes nor campaigns.
    """

    state: Callable[[], State | None]
    """Returns this member's copy of the cluster state, or None if it has none yet."""
    invited_to: Generation | None = None
    """A later group whose leader has sent a message; the driver backs up the old data and then calls `move`."""
    _moving_to: Generation = ORIGINAL
    _last_message_at: float = 0.0

    @property
    def current(self) -> Generation:
        """The group that this member talks to."""
        return max(generation_of(self.state()), self._moving_to)

    @property
    def is_moving(self) -> bool:
        """Whether this member follows a later group and still waits for that group's snapshot."""
        return self._moving_to > generation_of(self.state())

    def move(self, to: Generation, now: float) -> None:
        """Begin to follow the later generation `to`."""
        self._moving_to, self._last_message_at = to, now

    def expire(self, now: float) -> None:
        """Cancel the move to a later generation if its leader has sent nothing for MOVE_TIMEOUT seconds.

        That generation may have been lost too, so this member returns to the generation of its own state.
        """
        if now - self._last_message_at > MOVE_TIMEOUT:
            self._moving_to = ORIGINAL

    def read(self, payload: bytes, last_index: int, now: float) -> RaftMessage | None:
        """Decode a message; return None if it is fenced off from the core, whose log ends at `last_index`.

        Raises DecodeError for an invalid payload.
        """
        generation, message = split_tag(payload)
        is_from_leader = isinstance(unwrap(message), AppendRequest | SnapshotChunk)
        if generation == self.current and (is_from_leader or not self.is_moving):
            self._last_message_at = now
            return message
        if is_from_leader and generation > self.current and self._may_follow(generation, last_index):
            self.invited_to = generation
        return None

    def _may_follow(self, generation: Generation, last_index: int) -> bool:
        """Whether to follow a later group.  A removed or abandoned host cannot win the others by its own recovery."""
        state = self.state()
        return generation.number > last_index and (state is None or generation.founder not in state.removed_nodes)

    def write(self, message: RaftMessage) -> bytes | None:
        """Encode a message with its generation; return None if it must not be sent during a move."""
        current = self.current
        if not current.number:
            return encode_message(message)
        if self.is_moving and not isinstance(unwrap(message), AppendReply | SnapshotReply):
            return None
        return _TAG.pack(MARK, current.number, bytes.fromhex(current.founder)) + encode_message(message)
