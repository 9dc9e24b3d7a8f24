"""Delays a Raft leader's commit notices: append requests that carry a new commit index and no entries. Pure.

Under load, each commit would otherwise cost a message and a reply per follower, just before the next entries carry the
same news. Dropping a notice is safe, because a later request has a commit index at least as high. A follower on which a
client waits for an entry is notified at once. Times are seconds on the event loop's clock.
"""

from collections.abc import Sequence
from math import inf

from protocol.ids import Index, NodeId
from protocol.raft.messages import AppendRequest
from protocol.raft.vocabulary import Envelope

MAX_NOTICE_DELAY = 0.01
"""Longest time for which a notice is held, in seconds. Followers apply changes at most this much later."""


class CommitNotifier:
    """Delays commit notices (append requests with only a new commit index), keeping the latest for each follower."""

    def __init__(self) -> None:
        self._held: dict[NodeId, Envelope] = {}
        self._sent_commit: dict[NodeId, Index] = {}
        """The last commit index sent to each follower."""
        self._awaited: dict[NodeId, Index] = {}
        """The last entry that a client on each follower waits for."""
        self.due = inf
        """When `take_due` must next be called; infinity if no notice is held."""

    def await_on(self, follower: NodeId, index: Index) -> None:
        """Stop delaying notices to `follower` until it knows that `index` is committed, since a client waits there."""
        self._awaited[follower] = index

    def release(self) -> None:
        """Make the held notices due at once, so that the next `take_due` returns them."""
        self.due = -inf

    def pass_or_hold(self, envelopes: Sequence[Envelope], now: float) -> list[Envelope]:
        """Return the outgoing `envelopes` that must be sent now, and hold back the notices that may wait.

        Any append request to a follower replaces the notice that is held for it.
        """
        outgoing: list[Envelope] = []
        for each in envelopes:
            message = each.message
            if isinstance(message, AppendRequest):
                self._held.pop(each.to, None)
                sent_commit = self._sent_commit.get(each.to, 0)
                if message.commit > sent_commit >= self._awaited.get(each.to, 0) and not message.entries:
                    self._held[each.to] = each
                    continue
                self._sent_commit[each.to] = message.commit
            outgoing.append(each)
        self.due = min(self.due, now + MAX_NOTICE_DELAY) if self._held else inf
        return outgoing

    def take_due(self, now: float) -> Sequence[Envelope]:
        """Remove and return all held notices if `due` has been reached; otherwise return none."""
        if now < self.due:
            return ()
        held, self._held, self.due = tuple(self._held.values()), {}, inf
        for each in held:
            if isinstance(each.message, AppendRequest):
                self._sent_commit[each.to] = each.message.commit
        return held
