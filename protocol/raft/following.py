"""The follower's side of Raft replication: appends the leader's entries and assembles its snapshots.

protocol.raft.core checks a message's sender and term before it passes the message here. Numbers like 3.5 are sections
of Ongaro's Raft dissertation.
"""

from protocol.errors import ProtocolError
from protocol.ids import Index, Term
from protocol.raft.log import Log
from protocol.raft.messages import AppendReply, AppendRequest, SnapshotChunk, SnapshotReply
from protocol.raft.snapshots import IncomingSnapshot
from protocol.raft.vocabulary import Limits, Snapshot

MAX_NATURAL_INDEX = 1 << 62
"""A log index that no real log reaches. Snapshots that end at or below it are always plausible."""
MAX_INDEX_JUMP = 1 << 40
"""How far a snapshot's index may exceed both MAX_NATURAL_INDEX and our last index.

A larger jump is refused, so that a forged snapshot cannot use up the 64-bit indexes.
"""


class LogReceiver:
    """The follower's side of replication; outlives terms, because a snapshot may come from several leaders."""

    def __init__(self, log: Log, limits: Limits) -> None:
        self._log = log
        self._limits = limits
        self.incoming = IncomingSnapshot()
        self._install: Snapshot | None = None

    def take_entries(self, request: AppendRequest) -> AppendReply:
        """3.5: add the leader's entries if they fit our log; reply with the index up to which the logs agree."""
        last = Index(request.prev_index + len(request.entries))
        prev_term = self._log.term_at(request.prev_index)
        if request.prev_index >= self._log.commit_index and prev_term != request.prev_term:
            hint = self._log.back_up(request.prev_index, request.prev_term)
            return AppendReply(request.term, False, request.prev_index, *hint, request.seq)
        # 3.6.3: every leader has the entries that we know to be committed, so the logs agree up to there.
        self._log.accept([entry for entry in request.entries if entry.index > self._log.commit_index])
        # 3.5: beyond `last`, our entries may be ones that the leader does not have.
        self._log.commit_to(min(request.commit, last))
        return AppendReply(request.term, True, max(last, self._log.commit_index), Index(0), Term(0), request.seq)

    def take_chunk(self, chunk: SnapshotChunk) -> SnapshotReply:
        """5.2: add a chunk of a snapshot, install the snapshot once it is complete, and reply what to send next."""
        if chunk.meta.index > max(MAX_NATURAL_INDEX, self._log.last_index) + MAX_INDEX_JUMP:
            raise ProtocolError(f"a snapshot that ends at entry {chunk.meta.index}, from where no log could go on")
        is_news = chunk.meta.index > self._log.commit_index
        # What follows the snapshot has to be applied to it again, so it must still be in our log.
        if not is_news and not (chunk.replaces and self._log.is_replayable(chunk.meta)):
            return SnapshotReply(chunk.term, chunk.meta.index, self.incoming.offset, True)
        snapshot = self.incoming.accept(chunk)
        if snapshot is not None:
            if is_news:
                self._log.restore(snapshot.meta, self._limits)
            else:
                self._log.rewind(snapshot.meta, self._limits)
            self._install = snapshot
        return SnapshotReply(chunk.term, chunk.meta.index, self.incoming.offset, snapshot is not None)

    def take_install(self) -> Snapshot | None:
        """Return the snapshot that was completed since the last call, or None. The caller must install it."""
        install, self._install = self._install, None
        return install
