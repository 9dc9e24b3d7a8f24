"""Selection of guests: Raft learners that the leader of a large group temporarily replicates to directly.

Learners (non-voting members) normally get their entries through relays, which are other learners. A learner becomes a
guest if it is about to become a voter, needs its state replaced, or is not reached by its relay.
"""

from collections.abc import Collection, Mapping, Sequence
from math import inf

from protocol.ids import NodeId
from protocol.raft.messages import Straggler
from protocol.raft.relay import unreached_learners
from protocol.raft.vocabulary import IsDown, Limits, PeerStatus, ProgressState, Timing


class Guests:
    """Tracks which learners are guests, and until when."""

    def __init__(self, timing: Timing, limits: Limits, is_down: IsDown) -> None:
        self._timing = timing
        self._max_guests = limits.guests
        self._is_down = is_down
        self._until: dict[NodeId, float] = {}
        """When each guest expires. Former guests stay listed, so that all learners get a turn."""

    def invite(self, learner: NodeId, now: float) -> None:
        """Make `learner` a guest for `Timing.relay_timeout` seconds, even if its relay reaches it.

        Does nothing if there are already twice `Limits.guests` guests.
        """
        if len(self._present(now)) < 2 * self._max_guests:
            self._until[learner] = now + self._timing.relay_timeout

    def choose(
        self,
        learners: Collection[NodeId],
        stragglers: Sequence[Straggler],
        served: Mapping[NodeId, PeerStatus],
        now: float,
    ) -> list[NodeId]:
        """Update the guests and return them. A guest stays while it replies and still needs direct replication.

        `learners` are all of the group's learners. `stragglers` are those that the relays report as lagging or silent;
        the silent ones take turns at the free places. `served` is the status of the members that the leader now sends
        to directly.
        """
        timeout = self._timing.election_timeout
        silent = unreached_learners(stragglers, self._timing)
        for guest in self._present(now):
            status = served.get(guest)
            is_in_need = status is not None and (guest in silent or status.state is ProgressState.SNAPSHOT)
            if status is not None and is_in_need and now - status.heard_at < timeout:
                self._until[guest] = now + self._timing.relay_timeout
        waiting = [node for node in silent if node not in served and not self._is_down(node)]
        waiting.sort(key=lambda node: (self._until.get(node, -inf), node))
        for node in waiting[: max(0, self._max_guests - len(self._present(now)))]:
            self._until[node] = now + self._timing.relay_timeout
        if self._until:
            self._until = {node: self._until[node] for node in sorted(self._until.keys() & learners)}
        return self._present(now)

    def _present(self, now: float) -> list[NodeId]:
        return [node for node, until in self._until.items() if now < until]
