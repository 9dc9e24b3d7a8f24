"""Delays messages that only tell a follower the new commit index: the next entries tell it too.  Pure.

Under load each commit would otherwise cost a message and a reply for every follower, just before the next entries leave
for the same followers.  Dropping such a message is safe: a later request carries an index at least as high.  A follower
on which a client waits for an entry is told at once.
"""

from collections.abc import Sequence
from math import inf

from protocol.ids import Index, NodeId
from protocol.raft.messages import AppendRequest
from protocol.raft.vocabulary import Envelope

MAX_NOTICE_DELAY = 0.01
"""Seconds after which a notice is sent by itself; so followers apply other nodes' changes at most this much later."""


class CommitNotifier:
    """Delays commit notices (append requests with only a new commit index), keeping the latest for each follower."""

    def __init__(self) -> None:
        self._held: dict[NodeId, Envelope] = {}
        self._sent_commit: dict[NodeId, Index] = {}
        """The last commit index sent to each follower."""
        self._awaited: dict[NodeId, Index] = {}
        """The last entry that a client on each follower waits for."""
        self.due = inf
        """When the notices that are held have to be sent."""

    def await_on(self, follower: NodeId, index: Index) -> None:
        """Tell `follower` of commits at once, up to `index`."""
        self._awaited[follower] = index

    def release(self) -> None:
        """Send all notices with the next messages."""
        self.due = -inf

    def pass_or_hold(self, envelopes: Sequence[Envelope], now: float) -> list[Envelope]:
        """Return the messages to send now, and hold the others."""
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
        """Return the notices that were held long enough."""
        if now < self.due:
            return ()
        held, self._held, self.due = tuple(self._held.values()), {}, inf
        for each in held:
            if isinstance(each.message, AppendRequest):
                self._sent_commit[each.to] = each.message.commit
        return held
