"""The leader's part: brings the logs of the other members up to its own, and counts which entries a majority has.

Lives for one term of leadership.  Never changes role, term or commit index: core decides those.
Section numbers are those of Ongaro's dissertation.
"""

from collections.abc import Callable
from math import inf
from typing import TypeVar

from protocol.ids import Index, NodeId, Term
from protocol.raft.log import Log
from protocol.raft.messages import AppendReply, AppendRequest, RaftMessage, SnapshotReply, TimeoutNow
from protocol.raft.progress import Progress
from protocol.raft.quorum import quorum_value
from protocol.raft.snapshots import OutgoingSnapshot
from protocol.raft.vocabulary import (
    Limits,
    LogLost,
    PeerStatus,
    ProgressState,
    ReadAnswer,
    Snapshot,
    Timing,
    TransferRefused,
)

_Word = TypeVar("_Word", bound=float)
Send = Callable[[NodeId, RaftMessage], None]


class Leadership:
    """The leader's view of the other members during one term."""

    def __init__(self, me: NodeId, term: Term, log: Log, *, timing: Timing, limits: Limits, send: Send) -> None:
        self._me = me
        self._term = term
        self._log = log
        self._timing = timing
        self._limits = limits
        self._send = send
        self._progress: dict[NodeId, Progress] = {}
        self._seq = 0
        self._asked_at = -inf
        """When the first heartbeats were sent after a majority had last replied."""
        self._outgoing: OutgoingSnapshot | None = None
        self._load_wanted = False
        self._turns: list[NodeId] = []
        """Members that are being sent a snapshot."""
        self._reads: list[tuple[int, int, Index]] = []
        """Of each read: its number, the last `seq` sent before it, and its index."""
        self.lost_logs: list[LogLost] = []
        """Events about members that have lost their logs, for the next output."""
        self.transferee: NodeId | None = None
        """3.10: the voter to which leadership is being transferred, until `_transfer_until`."""
        self._transfer_until = inf
        self._is_transferee_told = False
        self.first_index = Index(log.last_index + 1)
        """The index of this leader's first entry."""

    def follow_config(self, now: float) -> None:
        """4.1: track exactly the members of the log's configuration."""
        members = set(self._log.config.members) - {self._me}
        for peer in self._progress.keys() - members:
            del self._progress[peer]
        for learner in self._log.config.learners:
            if learner in self._progress:
                self._progress[learner].has_lost_log = False
        for peer in sorted(members - self._progress.keys()):
            self._progress[peer] = Progress(Index(self._log.last_index + 1), now)
        self._drop_idle_snapshot()

    # Counting.

    def quorum_index(self) -> Index:
        """3.5: return the last entry that a majority of the voters has; our own log counts only if we are a voter."""
        return quorum_value(self._log.config, self._match_of)

    def is_cut_off(self, now: float) -> bool:
        """6.2: whether no majority of the voters has replied to our heartbeats for an election timeout.

        A leader that stood still itself, with its machine or all machines, has not asked: it does so first.
        """
        heard_at, timeout = self._quorum_heard_at(now), self._timing.election_timeout
        return now - heard_at >= timeout and heard_at < self._asked_at <= now - timeout / 2

    def _quorum_heard_at(self, now: float) -> float:
        return quorum_value(self._log.config, lambda peer: self._heard_at(peer, now))

    def _match_of(self, peer: NodeId) -> Index:
        return self._log.last_index if peer == self._me else self._trusted(peer, self._progress[peer].match, Index(0))

    def _heard_at(self, peer: NodeId, now: float) -> float:
        return now if peer == self._me else self._trusted(peer, self._progress[peer].heard_at, -inf)

    def _trusted(self, peer: NodeId, word: _Word, nothing: _Word) -> _Word:
        """3.8: a voter that has lost its log may have lost its vote too: it does not count until it is a learner."""
        return nothing if self._progress[peer].has_lost_log else word

    def last_heard(self) -> dict[NodeId, float]:
        return {peer: progress.heard_at for peer, progress in self._progress.items()}

    def status(self, now: float) -> dict[NodeId, PeerStatus]:
        timeout = self._timing.election_timeout
        return {peer: progress.status(now, timeout) for peer, progress in sorted(self._progress.items())}

    # 6.4: reads that need no entry in the log.

    def begin_read(self, number: int, now: float) -> None:
        """Ask the others to confirm that we lead; only replies to later requests count."""
        # 6.4: until an entry of our own term is committed, our commit index may lie behind what earlier leaders
        # acknowledged; all of that lies before our first entry.
        index = max(self._log.commit_index, self.first_index)
        self._reads.append((number, self._seq, index))
        self._send_round(now)

    def take_reads(self) -> list[ReadAnswer]:
        """Return the reads that a majority has confirmed."""
        if not self._reads:
            return []
        heard = quorum_value(self._log.config, self._heard_seq)
        ready = [ReadAnswer(number, index) for number, seq, index in self._reads if seq < heard]
        self._reads = [read for read in self._reads if read[1] >= heard]
        return ready

    def fail_reads(self) -> list[ReadAnswer]:
        """Return all other reads as failed: this leadership has ended."""
        failed, self._reads = [ReadAnswer(number, None) for number, _, _ in self._reads], []
        return failed

    def _heard_seq(self, peer: NodeId) -> float:
        return inf if peer == self._me else self._trusted(peer, self._progress[peer].heard_seq, 0)

    # 3.10: leadership transfer.

    def begin_transfer(self, to: NodeId | None, now: float) -> NodeId:
        """Choose the next leader, and tell it once it has the whole log; TransferRefused if no voter can lead."""
        others = [v for v in self._log.config.voters if v in self._progress]
        voters = [v for v in others if not self._progress[v].has_lost_log]
        timeout = self._timing.election_timeout

        def fitness(voter: NodeId) -> tuple[bool, Index, float]:
            progress = self._progress[voter]
            return now - progress.heard_at < timeout, progress.match, progress.heard_at

        transferee = to or max(voters, key=fitness, default=None)
        if transferee is None or transferee not in voters:
            raise TransferRefused(
                f"expected another voter, which {transferee} is not" if transferee else "there is no other voter"
            )
        if transferee == self.transferee:
            return transferee  # Already under way; asking again must not block proposals for longer.
        self.transferee, self._transfer_until, self._is_transferee_told = transferee, now + timeout, False
        self._replicate_to(transferee, self._progress[transferee], now)
        self._send_timeout_now()
        return transferee

    def wake_at(self, now: float) -> float:
        """Return when heartbeats are due, or the end of a transfer if that comes first."""
        return min(now + self._timing.heartbeat_interval, self._transfer_until)

    def _send_timeout_now(self) -> None:
        if self.transferee is None or self.transferee not in self._progress or self._is_transferee_told:
            return
        # 3.10: with the whole log it can win, and it has everything that was proposed here.
        if self._progress[self.transferee].match == self._log.last_index:
            self._is_transferee_told = True
            self._send(self.transferee, TimeoutNow(self._term))

    def _check_transfer(self, now: float) -> None:
        """Tell the transferee again, in case the message was lost; give up after an election timeout."""
        self._is_transferee_told = False
        if now >= self._transfer_until:
            self.transferee, self._transfer_until = None, inf
        self._send_timeout_now()

    # Sending.

    def replicate(self, now: float) -> None:
        """Send every member the entries that it lacks, within its window, and a new commit index."""
        for peer, progress in self._progress.items():
            self._replicate_to(peer, progress, now)

    def send_heartbeats(self, now: float) -> None:
        """3.4: send heartbeats to all members; the replies also reveal lost requests."""
        self._check_transfer(now)
        self._send_round(now)

    def _send_round(self, now: float) -> None:
        if self._quorum_heard_at(now) >= self._asked_at:
            self._asked_at = now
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
            entries = self._log.batch(progress.next, self._limits) if has_room else ()
            is_probe = progress.state is ProgressState.PROBE
            if not entries and (not has_room if is_probe else progress.sent_commit >= self._log.commit_index):
                return
            request = AppendRequest(self._term, prev, prev_term, entries, self._log.commit_index, self._next_seq())
            self._send(peer, request)
            last = entries[-1].index if entries else prev
            payload = sum(len(entry.data) for entry in entries) if entries else None
            progress.note_sent(last, self._log.commit_index, payload)

    def _has_all(self, progress: Progress) -> bool:
        """Whether a member needs nothing now, which is so after most calls."""
        is_told = progress.sent_commit >= self._log.commit_index
        return is_told and progress.state is ProgressState.REPLICATE and progress.next > self._log.last_index

    def _send_append(self, peer: NodeId, prev: Index, prev_term: Term) -> None:
        self._send(peer, AppendRequest(self._term, prev, prev_term, (), self._log.commit_index, self._next_seq()))

    def _next_seq(self) -> int:
        self._seq += 1
        return self._seq

    # Replies.  A peer that is no longer a member has no progress, and its replies are ignored.

    def is_idle_reply(self, peer: NodeId, reply: AppendReply) -> bool:
        """Whether a reply only shows that a member which has all entries is still there, and nothing waits for it."""
        progress = self._progress.get(peer)
        if progress is None or self._reads or self.transferee is not None:
            return False
        return reply.ok and reply.index == progress.match and self._has_all(progress)

    def handle_append_reply(self, peer: NodeId, reply: AppendReply, now: float) -> None:
        progress = self._progress.get(peer)
        if progress is None or reply.index > self._log.last_index:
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
            if progress.lost_acknowledged(reply.index, reply.seq) or self._is_wiped_voter(peer, reply):
                self._note_loss(peer, progress, found)
            progress.become_probe(min(Index(found + 1), reply.index), self._seq + 1)
        self._replicate_to(peer, progress, now)
        self._send_timeout_now()

    def _is_wiped_voter(self, peer: NodeId, reply: AppendReply) -> bool:
        """4.2.1: whether a voter has no log.  It had one as a learner, so its disk was wiped."""
        is_blank = reply.index > 0 and (reply.hint_index, reply.hint_term) == (0, 0)
        return is_blank and peer in self._log.config.voters and not self._progress[peer].has_lost_log

    def _note_loss(self, peer: NodeId, progress: Progress, found: Index) -> None:
        """3.8: a voter that lost its log counts for nothing from now on.  A learner never counted: just catch it up."""
        self.lost_logs.append(LogLost(peer, max(progress.match, Index(1)), found))
        progress.reset_match(Index(found + 1), self._seq + 1)
        progress.has_lost_log = peer in self._log.config.voters

    def handle_snapshot_reply(self, peer: NodeId, reply: SnapshotReply, now: float) -> None:
        progress = self._progress.get(peer)
        if progress is None or reply.index > self._log.last_index:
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
            # stream of chunks: the retry in `send_heartbeats` continues from here.
            progress.offset = reply.offset

    def handle_peer_lost(self, peer: NodeId) -> None:
        """Requests on their way to `peer` are lost: find out again where its log ends."""
        progress = self._progress.get(peer)
        if progress is not None and progress.state is ProgressState.REPLICATE:
            progress.become_probe(Index(progress.match + 1), self._seq + 1)

    def _note_match(self, progress: Progress, index: Index, now: float) -> None:
        progress.acknowledge(index, self._seq + 1)
        progress.note_round(self._log.last_index, now, self._timing.election_timeout)

    def replace_state(self, peer: NodeId, now: float) -> None:
        """Send our snapshot to a member whose log is fine, but whose state is wrong."""
        progress = self._progress.get(peer)
        if progress is not None and progress.state is ProgressState.REPLICATE:
            progress.become_snapshot(now, replaces=True)
            self._send_chunk(peer, progress, now)

    # Snapshots.  The driver loads one on demand.  All followers share it, and it is dropped after the last one.

    def take_load_request(self) -> bool:
        wanted, self._load_wanted = self._load_wanted, False
        return wanted

    def handle_snapshot_loaded(self, snapshot: Snapshot, now: float) -> None:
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
                self._term, progress.offset, self._limits.chunk_bytes, replaces=progress.is_replacing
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
        """Return the index of the snapshot that is being sent: the log after it is still needed, within a bound."""
        if self._outgoing is None or self._outgoing.meta.index < self._log.base_index:
            return None
        index = self._outgoing.meta.index
        is_long = self._log.last_index - index > self._limits.hold_entries
        return None if is_long or self._log.bytes_after(index) > self._limits.hold_bytes else index

    def _drop_idle_snapshot(self) -> None:
        if not self._receivers():
            self._outgoing = None
