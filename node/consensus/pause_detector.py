"""Detects that this host was paused, so that it does not take its own silence for a dead leader's.  Pure.

The processors were busy, or the whole machine was paused.  The leader's messages may still wait to be read, or the
leader was paused too.  A follower that campaigned at once would replace a sound leader.
"""

from math import inf

LATE = 0.02
"""A timer that runs this many seconds late shows that this host was paused.

The limit is short, since the timer may have been due just before the end of a long pause.
"""


class PauseDetector:
    """Postpones a Raft timer that fires late, so that the leader's messages can be read first.

    Each deadline is postponed only once: a host that is always late must still be able to start an election.
    """

    def __init__(self, grace: float) -> None:
        """`grace` is how many seconds to wait for the leader after a pause."""
        self._grace = grace
        self._postponed_due = -inf
        """When the timer that was postponed last was due."""
        self._until = -inf

    def note(self, due: float, now: float) -> None:
        """Postpone the timer that was due at `due`, if it is late and has not been postponed yet."""
        if now - due >= LATE and due != self._postponed_due:
            self._postponed_due, self._until = due, now + self._grace

    def time_of(self, due: float) -> float:
        """Return when to run the timer that is due at `due`: after the grace period if postponed, else at `due`."""
        return self._until if due == self._postponed_due else due
