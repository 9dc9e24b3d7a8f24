"""Tells whether a node has caught up since it started: it knows at least what its earlier runs knew.  Pure.

It has caught up once it has applied all that the leader called committed, with an entry of the leader's own term (6.4).
Before that entry a new leader itself may not know what its predecessor acknowledged.
"""

from dataclasses import dataclass

from protocol.ids import Index, NodeId, Term
from protocol.raft.core import Raft
from protocol.raft.messages import AppendRequest, RaftMessage, Relayed


@dataclass(slots=True, eq=False)
class CaughtUp:
    """`is_current` never becomes False again."""

    is_current: bool = False
    _heard: tuple[Term, Index] = (Term(0), Index(0))
    """A leader's term, and the commit index that it told."""
    _guessed: tuple[Term, Index] = (Term(0), Index(0))
    """The same without the leader's word.  Any member can pose as a relay, so it lasts until the next message."""

    def note_heard(self, raft: Raft, sender: NodeId, message: RaftMessage) -> None:
        """Remember the commit index of our leader; the core's own ends with the entries that it has.

        Earlier terms do not matter: an entry of this term follows everything that was committed before.
        """
        # A relay's word may be older than what an earlier run was told, and a keepalive has none; but the log has that.
        own = raft.last_index if raft.last_term == raft.term else Index(0)
        if isinstance(message, AppendRequest) and (message.term, sender) == (raft.term, raft.leader):
            self._heard = max(self._heard, (message.term, message.commit))
            self._guessed = (message.term, message.commit or own)
        elif isinstance(message, Relayed) and (message.term, message.leader) == (raft.term, raft.leader):
            self._guessed = (message.term, max(message.commit, own))

    def note_applied(self, raft: Raft, applied: Index) -> None:
        """This node has applied the entry `applied`."""
        if not self.is_current and raft.leader is not None:
            term, commit = max(self._heard, self._guessed)
            has_all = applied >= max(raft.commit_index, commit if term == raft.term else 0)
            self.is_current = has_all and raft.term_at(applied) == raft.term
