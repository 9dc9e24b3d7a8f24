"""Detects when a restarted Raft node has caught up, so that its state is no older than before the restart. Pure.

A node has caught up once it has applied everything that the leader reported as committed, including an entry of the
leader's own term (section 6.4 of Ongaro's Raft dissertation). Before such an entry, a new leader may itself not know
what its predecessor committed. A relay is a non-voting node that forwards committed entries for the leader.
"""

from dataclasses import dataclass

from protocol.ids import Index, NodeId, Term
from protocol.raft.core import Raft
from protocol.raft.messages import AppendRequest, RaftMessage, Relayed


@dataclass(slots=True, eq=False)
class CatchUpTracker:
    """Tracks whether this node has caught up with the leader since its start.  Once True, `is_current` stays True."""

    is_current: bool = False
    _reported: tuple[Term, Index] = (Term(0), Index(0))
    """The highest term and commit index that a leader has sent."""
    _estimated: tuple[Term, Index] = (Term(0), Index(0))
    """An unconfirmed term and commit index.  Any member can pose as a relay, so the next message replaces them."""

    def note_heard(self, raft: Raft, sender: NodeId, message: RaftMessage) -> None:
        """Record the leader's commit index from a received `message`, after `raft` has handled it.

        `raft.commit_index` cannot serve instead, because it is capped at the end of the local log. Messages of earlier
        terms are ignored, since an entry of this term follows everything that was committed before.
        """
        # A relay's commit index may be older than an earlier run's, and a keepalive has none; the log covers both.
        own = raft.last_index if raft.last_term == raft.term else Index(0)
        if isinstance(message, AppendRequest) and (message.term, sender) == (raft.term, raft.leader):
            self._reported = max(self._reported, (message.term, message.commit))
            self._estimated = (message.term, message.commit or own)
        elif isinstance(message, Relayed) and (message.term, message.leader) == (raft.term, raft.leader):
            self._estimated = (message.term, max(message.commit, own))

    def note_applied(self, raft: Raft, applied: Index) -> None:
        """Update `is_current` after this node has applied the log up to `applied`."""
        if not self.is_current and raft.leader is not None:
            term, commit = max(self._reported, self._estimated)
            has_all = applied >= max(raft.commit_index, commit if term == raft.term else 0)
            self.is_current = has_all and raft.term_at(applied) == raft.term
