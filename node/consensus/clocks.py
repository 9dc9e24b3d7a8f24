"""Derives the cluster's time from the median of the Raft voters' clocks. Pure.

A voter with a wrong clock may lead, and must still give log entries correct timestamps. Voters add their time to
replies, so a new leader knows the time of a majority. Samples are kept relative to the monotonic clock, so a leader
notices at once when its own wall clock is set.

`now` is always the event loop's monotonic time in seconds. Parameters ending in `_ms` are Unix milliseconds.
"""

from collections.abc import Collection
from dataclasses import dataclass, field

import msgspec

from protocol.ids import NodeId
from protocol.raft.messages import AppendReply, RaftMessage, VoteReply

MAX_SKEW_MS = 30_000
"""Largest difference from the cluster's time at which a clock counts as right. A host beyond it cannot join."""
SAMPLE_TTL = 60.0
"""Seconds for which a voter's reported time is used."""


def with_time(message: RaftMessage, now_ms: int) -> RaftMessage:
    """Return an append or vote reply stamped with this host's time, and any other message unchanged."""
    if isinstance(message, AppendReply | VoteReply):
        return msgspec.structs.replace(message, clock=max(0, now_ms))
    return message


@dataclass(slots=True, eq=False)
class VoterClocks:
    """Derives the cluster's time from the latest time that each voter reported."""

    _samples: dict[NodeId, tuple[int, float]] = field(default_factory=dict)
    """By node: the offset of its clock from the event loop's in milliseconds, and when it was reported."""

    def note(self, sender: NodeId, message: RaftMessage, now: float) -> None:
        """Record the wall clock of `sender`, if `message` is a reply that carries a timestamp."""
        if isinstance(message, AppendReply | VoteReply) and message.clock:
            self._samples[sender] = (message.clock - _ms(now), now)

    def time(self, own_ms: int, now: float, voters: Collection[NodeId], last_ms: int) -> int:
        """Return the cluster's time in Unix milliseconds.

        This is the local wall clock `own_ms` if it is within MAX_SKEW_MS of the voters' median, and otherwise the
        median. With an even number of clocks, the median is the middle clock nearer to `last_ms`, the last log entry's
        timestamp, because most wrong clocks have jumped.
        """
        own = own_ms - _ms(now)
        for origin, _ in self._samples.values():
            if abs(origin - own) > MAX_SKEW_MS:
                break
        else:
            return own_ms  # Whatever the median is, ours is close to it.
        origins = sorted([own, *self._origins(voters, now).values()])
        middle = {origins[(len(origins) - 1) // 2], origins[len(origins) // 2]}
        theirs = min(middle, key=lambda origin: abs(origin + _ms(now) - last_ms)) + _ms(now)
        return own_ms if abs(theirs - own_ms) <= MAX_SKEW_MS else theirs

    def alarms(self, me: NodeId, own_ms: int, now: float, voters: Collection[NodeId], last_ms: int) -> tuple[str, ...]:
        """Return a warning for the operator about each clock that is more than MAX_SKEW_MS from the cluster's time.

        `me` is this node's id; the other arguments are as in `time`.
        """
        right = self.time(own_ms, now, voters, last_ms)
        clocks = {me: own_ms} | {node: origin + _ms(now) for node, origin in self._origins(voters, now).items()}
        return tuple(
            f"the clock of node {node[:8]} is {(clock - right) / 1000:+.0f} s from that of most voters: run a time "
            "service there (chrony, systemd-timesyncd)"
            for node, clock in sorted(clocks.items())
            if abs(clock - right) > MAX_SKEW_MS
        )

    def _origins(self, voters: Collection[NodeId], now: float) -> dict[NodeId, int]:
        return {
            node: origin for node, (origin, at) in self._samples.items() if node in voters and now - at < SAMPLE_TTL
        }


def _ms(now: float) -> int:
    return int(now * 1000)
