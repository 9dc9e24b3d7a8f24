"""Handles a disk failure on a Raft member: leadership transfer, read-only operation and retry back-off. Pure.

A member that cannot save does not vote and acknowledges nothing. After a failure it trusts the disk only once it has
read everything from it again. `now` is trio time in seconds.
"""

from dataclasses import dataclass
from random import Random

from node.model.timing import backoff
from protocol.ids import Index, NodeId
from protocol.raft.core import Raft
from protocol.raft.messages import SnapshotMeta, TimeoutNow
from protocol.raft.vocabulary import HardState, SavedState

FIRST_RETRY, LAST_RETRY = 0.5, 10.0
"""Initial and maximum delay before a failed disk is tried again, in seconds."""
BACKOFF_RESET_AFTER = 60.0
"""Seconds for which a disk must work before the retry delay falls back to FIRST_RETRY."""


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
        """Record a failed retry, which lengthens `retry_in` but does not add to `failures`."""
        self.reason = reason
        self._failed_attempts += 1

    def note_recovered(self, now: float) -> None:
        self.reason, self._recovered_at = None, now


def transfer_on_failure(raft: Raft, now: float) -> tuple[tuple[NodeId, TimeoutNow], ...]:
    """Return the (recipient, TimeoutNow) pair that hands leadership to the voter with the longest log.

    The result is empty if this node does not lead or there is no other voter.

    This is the transfer of section 3.10 in Ongaro's Raft dissertation, except that the recipient is not brought up to
    date first: no majority has the entries that it lacks. The message needs no disk write, because it carries only the
    term, which a leader saves before it asks for votes.
    """
    peers = raft.peers(now)
    voters = [voter for voter in raft.config.voters if voter in peers]
    if not raft.is_leader or not voters:
        return ()
    transferee = max(voters, key=lambda voter: (peers[voter].match, peers[voter].heard_at))
    return ((transferee, TimeoutNow(raft.term)),)


def make_idle_core(raft: Raft, applied: Index, rng: Random, now: float) -> Raft:
    """Return a stand-in for `raft` that answers status queries while the disk is failing.

    It is a follower without a leader, whose log ends at the index `applied`. It is never given any input.
    """
    meta = SnapshotMeta(applied, raft.term_at(applied) or raft.term, raft.config)
    return Raft(raft.me, saved=SavedState(HardState(raft.term), meta, ()), rng=rng, now=now)
