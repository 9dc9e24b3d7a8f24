"""Raft log replication: sends entries and snapshots to a set of members until their logs match ours.

It is shared by the leader and by relays, the non-voters that forward committed entries in a large group. It never
changes role, term or commit index, and counts no majority. Times are seconds on the clock of the *driver*, the caller
that does the I/O. Numbers like 3.4 are sections of Ongaro's Raft dissertation.
"""

from abc import ABC, abstractmethod
from collections.abc import Collection

from protocol.ids import Index, NodeId, Term
from protocol.raft.log import Log
from protocol.raft.messages import AppendReply, AppendRequest, SnapshotChunk, SnapshotReply
from protocol.raft.progress import Progress
from protocol.raft.snapshots import OutgoingSnapshot
from protocol.raft.vocabulary import Limits, PeerStatus, ProgressState, Snapshot, Timing


class Replication(ABC):
    """Base class of Leadership and Relay: tracks the progress of members, and sends them entries and snapshots."""

    def __init__(self, term: Term, log: Log, *, timing: Timing, limits: Limits) -> None:
        self.term = term
        self._log = log
        self._timing = timing
        self._limits = limits
        self._progress: dict[NodeId, Progress] = {}
        self._seq = 0
        self._outgoing: OutgoingSnapshot | None = None
        self._load_wanted = False
        self._turns: list[NodeId] = []
        """Members that are being sent a snapshot."""

    @property
    @abstractmethod
    def _end(self) -> Index:
        """The last entry that the members may get."""

    @abstractmethod
    def _send(self, peer: NodeId, request: AppendRequest | SnapshotChunk) -> None: ...

    def _track(self, members: Collection[NodeId], now: float) -> None:
        """Send to exactly these members from now on."""
        for peer in self._progress.keys() - members:
            del self._progress[peer]
        for peer in sorted(set(members) - self._progress.keys()):
            self._progress[peer] = Progress(Index(self._end + 1), now)
        self._drop_idle_snapshot()

    def last_heard(self) -> dict[NodeId, float]:
        """Return when each member last replied or, if it never has, when we began to track it."""
        return {peer: progress.heard_at for peer, progress in self._progress.items()}

    def status(self, now: float) -> dict[NodeId, PeerStatus]:
        timeout = self._timing.election_timeout
        return {peer: progress.status(now, timeout) for peer, progress in sorted(self._progress.items())}

    # Sending.

    def replicate(self, now: float) -> None:
        """Send each member its missing entries, as far as flow control allows, and the commit index if it is new."""
        for peer, progress in self._progress.items():
            self._replicate_to(peer, progress, now)

    def _send_round(self, now: float) -> None:
        """3.4: send heartbeats; the replies also reveal lost requests."""
        for peer, progress in self._progress.items():
            if progress.state is ProgressState.SNAPSHOT:
                # It fits any log: it only shows that we lead while a chunk is on its way.
                self._send_append(peer, Index(0), Term(0))
                if now - progress.chunk_at >= self._timing.election_timeout:
                    if progress.is_chunk_out:
                        self._pass_turn(peer)
                    self._send_chunk(peer, progress, now)
                continue
            prev_term = self._log.term_at(Index(progress.next - 1))
            if prev_term is None:
                self._replicate_to(peer, progress, now)
            else:
                self._send_append(peer, Index(progress.next - 1), prev_term)

    def _replicate_to(self, peer: NodeId, progress: Progress, now: float) -> None:
        while progress.state is not ProgressState.SNAPSHOT and not self._has_all(progress):
            prev = Index(progress.next - 1)
            prev_term = self._log.term_at(prev)
            if prev_term is None:
                progress.become_snapshot(now)
                self._send_chunk(peer, progress, now)
                return
            has_room = progress.has_room(self._limits)
            entries = self._log.batch(progress.next, self._end, self._limits) if has_room else ()
            is_probe = progress.state is ProgressState.PROBE
            if not entries and (not has_room if is_probe else progress.sent_commit >= self._log.commit_index):
                return
            request = AppendRequest(self.term, prev, prev_term, entries, self._log.commit_index, self._next_seq())
            self._send(peer, request)
            last = entries[-1].index if entries else prev
            payload = sum(len(entry.data) for entry in entries) if entries else None
            progress.note_sent(last, self._log.commit_index, payload)

    def _has_all(self, progress: Progress) -> bool:
        """Whether a member needs nothing now, which is so after most calls."""
        has_commit = progress.sent_commit >= self._log.commit_index
        return has_commit and progress.state is ProgressState.REPLICATE and progress.next > self._end

    def _send_append(self, peer: NodeId, prev: Index, prev_term: Term) -> None:
        self._send(peer, AppendRequest(self.term, prev, prev_term, (), self._log.commit_index, self._next_seq()))

    def _next_seq(self) -> int:
        self._seq += 1
        return self._seq

    # Replies.  Those of a member without progress are ignored.

    def is_idle_reply(self, peer: NodeId, reply: AppendReply) -> bool:
        """Whether a reply only shows that a member which has all entries is still there."""
        progress = self._progress.get(peer)
        return progress is not None and reply.ok and reply.index == progress.match and self._has_all(progress)

    def handle_append_reply(self, peer: NodeId, reply: AppendReply, now: float) -> None:
        progress = self._progress.get(peer)
        if progress is None or reply.index > self._end:
            return
        progress.heard_at = now
        if reply.seq <= self._seq:
            progress.heard_seq = max(progress.heard_seq, reply.seq)
        if reply.ok:
            self._note_match(progress, reply.index, now)
            if progress.state is ProgressState.PROBE and reply.seq >= progress.since_seq:
                progress.become_replicate(self._seq + 1)
            elif progress.can_do_without_snapshot(self._log.base_index):
                progress.become_probe(Index(progress.match + 1), self._seq + 1)
                self._drop_idle_snapshot()
        elif progress.state is not ProgressState.SNAPSHOT and reply.seq >= progress.since_seq:
            found, _ = self._log.back_up(reply.hint_index, reply.hint_term)
            if self._has_lost(peer, reply):
                self._note_loss(peer, progress, found)
            progress.become_probe(min(Index(found + 1), reply.index), self._seq + 1)
        self._replicate_to(peer, progress, now)

    def _has_lost(self, peer: NodeId, reply: AppendReply) -> bool:
        """3.8: whether a refusal shows that a member has lost entries."""
        return self._progress[peer].lost_acknowledged(reply.index, reply.seq)

    def _note_loss(self, peer: NodeId, progress: Progress, found: Index) -> None:
        progress.reset_match(Index(found + 1), self._seq + 1)

    def handle_snapshot_reply(self, peer: NodeId, reply: SnapshotReply, now: float) -> None:
        progress = self._progress.get(peer)
        if progress is None or reply.index > self._end:
            return
        progress.heard_at = now
        if progress.state is not ProgressState.SNAPSHOT:
            return
        if reply.done:
            self._note_match(progress, reply.index, now)
            progress.become_probe(Index(progress.match + 1), self._seq + 1)
            self._drop_idle_snapshot()
            self._serve_waiting(now)
            self._replicate_to(peer, progress, now)
            return
        if self._outgoing is None or self._outgoing.meta.index != reply.index:
            return
        progress.is_chunk_out = False
        if reply.offset > progress.offset:
            progress.offset = reply.offset
            self._send_chunk(peer, progress, now)
        else:
            # An old reply, or the follower started again.  Do not answer now, or each duplicate would start another
            # stream of chunks: the retry in `_send_round` continues from here.
            progress.offset = reply.offset

    def handle_peer_lost(self, peer: NodeId) -> None:
        """Handle a broken connection to `peer`: treat requests in flight as lost, and probe for the end of its log."""
        progress = self._progress.get(peer)
        if progress is not None and progress.state is ProgressState.REPLICATE:
            progress.become_probe(Index(progress.match + 1), self._seq + 1)

    def _note_match(self, progress: Progress, index: Index, now: float) -> None:
        progress.acknowledge(index, self._seq + 1)
        progress.note_round(self._end, now, self._timing.election_timeout)

    # Snapshots.  The driver loads one on demand.  All followers share it, and it is dropped after the last one.

    def take_load_request(self) -> bool:
        """Return whether the driver must load the latest snapshot, and clear the request."""
        wanted, self._load_wanted = self._load_wanted, False
        return wanted

    def handle_snapshot_loaded(self, snapshot: Snapshot, now: float) -> None:
        """Begin to send `snapshot`, which the driver loaded after `take_load_request`, to the members that need it."""
        receivers = self._receivers()
        if not receivers or snapshot.meta.index < self._log.base_index:
            return
        if self._outgoing is not None and self._outgoing.meta == snapshot.meta:
            return
        self._outgoing = OutgoingSnapshot(snapshot)
        for peer in receivers:
            self._progress[peer].offset = 0
            self._send_chunk(peer, self._progress[peer], now)

    def _send_chunk(self, peer: NodeId, progress: Progress, now: float) -> None:
        progress.chunk_at, progress.is_chunk_out = now, False
        if not self._has_turn(peer):
            return
        if self._outgoing is None or self._outgoing.meta.index < self._log.base_index:
            self._load_wanted = True
            return
        progress.is_chunk_out = True
        self._send(
            peer,
            self._outgoing.cut_chunk(
                self.term, progress.offset, self._limits.chunk_bytes, replaces=progress.is_replacing
            ),
        )

    def _has_turn(self, peer: NodeId) -> bool:
        """Whether `peer` may be sent a snapshot now: only a few members at a time, to leave room for commits."""
        waiting = self._receivers()
        self._turns = [each for each in self._turns if each in waiting]
        if peer not in self._turns and len(self._turns) < self._limits.snapshot_receivers:
            self._turns.append(peer)
        return peer in self._turns

    def _receivers(self) -> list[NodeId]:
        return [peer for peer, progress in self._progress.items() if progress.state is ProgressState.SNAPSHOT]

    def _pass_turn(self, peer: NodeId) -> None:
        """Give the turn of `peer`, which does not answer, to a member that waits for a snapshot."""
        waiting = [each for each in self._receivers() if each not in self._turns]
        if peer in self._turns and waiting:
            self._turns.remove(peer)
            self._turns.append(min(waiting, key=lambda each: self._progress[each].chunk_at))

    def _serve_waiting(self, now: float) -> None:
        for peer in self._receivers():
            if peer not in self._turns:
                self._send_chunk(peer, self._progress[peer], now)

    def held_index(self) -> Index | None:
        """Return the index of the snapshot being sent. Compaction must keep the later entries for its receivers.

        Returns None if no snapshot is being sent, or if those entries exceed `Limits.hold_entries` or
        `Limits.hold_bytes`.
        """
        if self._outgoing is None or self._outgoing.meta.index < self._log.base_index:
            return None
        index = self._outgoing.meta.index
        is_long = self._log.last_index - index > self._limits.hold_entries
        return None if is_long or self._log.bytes_after(index) > self._limits.hold_bytes else index

    def _drop_idle_snapshot(self) -> None:
        if not self._receivers():
            self._outgoing = None
