"""What a member does when its disk fails: who leads next, what readers see, and when to try the disk again.  Pure.

A member that cannot save does not vote and acknowledges nothing.  After a failure it trusts the disk only once it has
read everything from it again.
"""

from dataclasses import dataclass
from random import Random

from node.model.timing import backoff
from protocol.ids import Index, NodeId
from protocol.raft.core import Raft
from protocol.raft.messages import SnapshotMeta, TimeoutNow
from protocol.raft.vocabulary import HardState, SavedState

FIRST_RETRY, LAST_RETRY = 0.5, 10.0
BACKOFF_RESET_AFTER = 60.0
"""Seconds for which a disk must have worked before its next failure counts as the first."""


@dataclass(slots=True, eq=False)
class DiskFailureTracker:
    """Tracks whether the disk works, and the retry back-off while it does not."""

    reason: str | None = None
    """Why the disk fails, and what to do; None while it works."""
    failures: int = 0
    """How often the disk has stopped working since the start."""
    _recovered_at: float = 0.0
    _failed_attempts: int = 1

    @property
    def retry_in(self) -> float:
        """Seconds until the disk is tried again."""
        return backoff(self._failed_attempts, FIRST_RETRY, LAST_RETRY)

    @property
    def alarms(self) -> tuple[str, ...]:
        """Alarm messages for the operator."""
        if self.reason is None:
            return ()
        effect = "until then this host takes no changes and does not vote, and answers with what it knew"
        return (f"THE DISK FAILS: {self.reason}; {effect}; it goes on by itself",)

    def note_failed(self, reason: str, now: float) -> None:
        """Record a failed write."""
        self.failures += 1
        if self.failures == 1 or now - self._recovered_at >= BACKOFF_RESET_AFTER:
            self._failed_attempts = 1
        else:
            # The disk keeps failing after short recoveries, and each time the group suddenly loses a member.
            self._failed_attempts += 1
        self.reason = reason

    def note_still_failing(self, reason: str) -> None:
        self.reason = reason
        self._failed_attempts += 1

    def note_recovered(self, now: float) -> None:
        self.reason, self._recovered_at = None, now


def transfer_on_failure(raft: Raft, now: float) -> tuple[tuple[NodeId, TimeoutNow], ...]:
    """Return the message with which a leader that must stop has the voter with the longest log elected at once.

    3.10, without waiting until that voter has every entry: no majority has those that it lacks.  The message needs only
    the term, and a leader has its term on the disk before it asks for votes.
    """
    peers = raft.peers(now)
    voters = [voter for voter in raft.config.voters if voter in peers]
    if not raft.is_leader or not voters:
        return ()
    transferee = max(voters, key=lambda voter: (peers[voter].match, peers[voter].heard_at))
    return ((transferee, TimeoutNow(raft.term)),)


def make_idle_core(raft: Raft, applied: Index, rng: Random, now: float) -> Raft:
    """Return a core for readers until the disk works: a follower without a leader, which never runs."""
    meta = SnapshotMeta(applied, raft.term_at(applied) or raft.term, raft.config)
    return Raft(raft.me, saved=SavedState(HardState(raft.term), meta, ()), rng=rng, now=now)
