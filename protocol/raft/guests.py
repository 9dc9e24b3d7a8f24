"""The few learners of a large group that the leader serves itself for a while, as it does voters.

They are those that are about to vote, or need another state, and those that their relay does not reach.
"""

from collections.abc import Collection, Mapping, Sequence
from math import inf

from protocol.ids import NodeId
from protocol.raft.messages import Straggler
from protocol.raft.relay import silent_ones
from protocol.raft.vocabulary import IsDown, Limits, PeerStatus, ProgressState, Timing


class Guests:
    """Who they are, and until when."""

    def __init__(self, timing: Timing, limits: Limits, is_down: IsDown) -> None:
        self._timing = timing
        self._most = limits.guests
        self._is_down = is_down
        self._until: dict[NodeId, float] = {}
        """Also of former guests, so that all get a turn."""

    def invite(self, learner: NodeId, now: float) -> None:
        """Serve a learner that the leader itself needs; there are as many places again for these."""
        if len(self._present(now)) < 2 * self._most:
            self._until[learner] = now + self._timing.relay_timeout

    def choose(
        self,
        learners: Collection[NodeId],
        stragglers: Sequence[Straggler],
        served: Mapping[NodeId, PeerStatus],
        now: float,
    ) -> list[NodeId]:
        """Return the guests.  One stays while it replies to the leader, and needs it."""
        timeout = self._timing.election_timeout
        silent = silent_ones(stragglers, self._timing)
        for guest in self._present(now):
            status = served.get(guest)
            is_in_need = status is not None and (guest in silent or status.state is ProgressState.SNAPSHOT)
            if status is not None and is_in_need and now - status.heard_at < timeout:
                self._until[guest] = now + self._timing.relay_timeout
        waiting = [node for node in silent if node not in served and not self._is_down(node)]
        waiting.sort(key=lambda node: (self._until.get(node, -inf), node))
        for node in waiting[: max(0, self._most - len(self._present(now)))]:
            self._until[node] = now + self._timing.relay_timeout
        if self._until:
            self._until = {node: self._until[node] for node in sorted(self._until.keys() & learners)}
        return self._present(now)

    def _present(self, now: float) -> list[NodeId]:
        return [node for node, until in self._until.items() if now < until]
