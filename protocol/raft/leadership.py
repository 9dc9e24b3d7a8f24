"""The Raft leader's side of replication, with quorum counting, linearizable reads and leadership transfer.

The leader sends its log to the voters, and to those learners (non-voters) to which no other learner relays it. Role,
term and commit index are changed only by protocol.raft.core. Times are seconds on the caller's clock. Numbers like 6.4
are sections of Ongaro's Raft dissertation.
"""

from collections.abc import Collection
from math import inf

from protocol.ids import Index, NodeId, Term
from protocol.raft.log import Log
from protocol.raft.messages import AppendReply, AppendRequest, SnapshotChunk, TimeoutNow
from protocol.raft.progress import Progress
from protocol.raft.quorum import quorum_value
from protocol.raft.replication import Replication
from protocol.raft.vocabulary import Limits, LogLost, ProgressState, ReadAnswer, Send, Timing, TransferRefused


class Leadership(Replication):
    """The leader's replication state, for one term, of the members that it sends to directly."""

    def __init__(self, me: NodeId, term: Term, log: Log, *, timing: Timing, limits: Limits, send: Send) -> None:
        super().__init__(term, log, timing=timing, limits=limits)
        self._me = me
        self._transmit = send
        self._asked_at = -inf
        """When the first heartbeats were sent after a majority had last replied."""
        self._reads: list[tuple[int, int, Index]] = []
        """Pending reads, each as its number, the last `seq` sent before it, and its index."""
        self.lost_logs: list[LogLost] = []
        """Events about members that have lost their logs, for the next output."""
        self.transferee: NodeId | None = None
        """The voter to which leadership is being transferred (3.10), or None."""
        self._transfer_until = inf
        self._is_timeout_now_sent = False
        self.first_index = Index(log.last_index + 1)
        """The index of this leader's first entry."""

    @property
    def _end(self) -> Index:
        return self._log.last_index

    def _send(self, peer: NodeId, request: AppendRequest | SnapshotChunk) -> None:
        self._transmit(peer, request)

    def follow_config(self, learners: Collection[NodeId], now: float) -> None:
        """Replicate from now on to exactly the voters of the current configuration and to `learners` (4.1)."""
        self._track({*self._log.config.voters, *learners} - {self._me}, now)
        for peer, progress in self._progress.items():
            progress.has_lost_log &= peer in self._log.config.voters

    # Counting.

    def quorum_index(self) -> Index:
        """3.5: return the last entry that a majority of the voters has; our own log counts only if we are a voter."""
        return quorum_value(self._log.config, self._match_of)

    def is_cut_off(self, now: float) -> bool:
        """Return whether a majority of the voters has failed to reply for an election timeout (6.2).

        Heartbeats must also have gone unanswered for half that time, so a leader that was itself paused first sends
        some.
        """
        heard_at, timeout = self._quorum_heard_at(now), self._timing.election_timeout
        return now - heard_at >= timeout and heard_at < self._asked_at <= now - timeout / 2

    def _quorum_heard_at(self, now: float) -> float:
        return quorum_value(self._log.config, lambda peer: self._heard_at(peer, now))

    def _match_of(self, peer: NodeId) -> Index:
        return self._log.last_index if peer == self._me else self._trusted(peer, self._progress[peer].match, Index(0))

    def _heard_at(self, peer: NodeId, now: float) -> float:
        return now if peer == self._me else self._trusted(peer, self._progress[peer].heard_at, -inf)

    def _trusted[Value: float](self, peer: NodeId, value: Value, default: Value) -> Value:
        """3.8: a voter that has lost its log may have lost its vote too: it does not count until it is a learner."""
        return default if self._progress[peer].has_lost_log else value

    # 6.4: reads that need no entry in the log.

    def begin_read(self, number: int, now: float) -> None:
        """Begin a linearizable read: send heartbeats, whose replies confirm that we still lead.

        `number` identifies the read in the result of `take_reads`.
        """
        # 6.4: until an entry of our own term is committed, our commit index may lie behind what earlier leaders
        # acknowledged; all of that lies before our first entry.
        index = max(self._log.commit_index, self.first_index)
        self._reads.append((number, self._seq, index))
        self._send_round(now)

    def take_reads(self) -> list[ReadAnswer]:
        """Remove and return the pending reads that a majority has confirmed."""
        if not self._reads:
            return []
        confirmed_seq = quorum_value(self._log.config, self._heard_seq)
        ready = [ReadAnswer(number, index) for number, seq, index in self._reads if seq < confirmed_seq]
        self._reads = [read for read in self._reads if read[1] >= confirmed_seq]
        return ready

    def fail_reads(self) -> list[ReadAnswer]:
        """Remove all pending reads and return them as failed. Call it when leadership is lost."""
        failed, self._reads = [ReadAnswer(number, None) for number, _, _ in self._reads], []
        return failed

    def _heard_seq(self, peer: NodeId) -> float:
        return inf if peer == self._me else self._trusted(peer, self._progress[peer].heard_seq, 0)

    # 3.10: leadership transfer.

    def begin_transfer(self, to: NodeId | None, now: float) -> NodeId:
        """Begin to transfer leadership to `to`, or if None to the most up-to-date voter; return the target.

        The target is told to campaign once it has the whole log. Raises TransferRefused if there is no suitable voter.
        """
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
        self.transferee, self._transfer_until, self._is_timeout_now_sent = transferee, now + timeout, False
        self._replicate_to(transferee, self._progress[transferee], now)
        self._send_timeout_now()
        return transferee

    def wake_at(self, now: float) -> float:
        """Return when heartbeats are due, or the end of a transfer if that comes first."""
        return min(now + self._timing.heartbeat_interval, self._transfer_until)

    def _send_timeout_now(self) -> None:
        if self.transferee is None or self.transferee not in self._progress or self._is_timeout_now_sent:
            return
        # 3.10: with the whole log it can win, and it has everything that was proposed here.
        if self._progress[self.transferee].match == self._log.last_index:
            self._is_timeout_now_sent = True
            self._transmit(self.transferee, TimeoutNow(self.term))

    def _check_transfer(self, now: float) -> None:
        """Tell the transferee again, in case the message was lost; give up after an election timeout."""
        self._is_timeout_now_sent = False
        if now >= self._transfer_until:
            self.transferee, self._transfer_until = None, inf
        self._send_timeout_now()

    # Sending.

    def send_heartbeats(self, now: float) -> None:
        self._check_transfer(now)
        self._send_round(now)

    def _send_round(self, now: float) -> None:
        if self._quorum_heard_at(now) >= self._asked_at:
            self._asked_at = now
        super()._send_round(now)

    def replace_state(self, peer: NodeId, now: float) -> None:
        """Send our snapshot to a member whose log is fine, but whose state is wrong.

        Does nothing if we do not replicate to `peer` directly, or are already sending it a snapshot.
        """
        progress = self._progress.get(peer)
        if progress is not None and progress.state is not ProgressState.SNAPSHOT:
            progress.become_snapshot(now, replaces=True)
            self._send_chunk(peer, progress, now)

    # Replies.

    def is_idle_reply(self, peer: NodeId, reply: AppendReply) -> bool:
        """Return whether `reply` only shows that an up-to-date member is alive, and no read or transfer is pending."""
        return not self._reads and self.transferee is None and super().is_idle_reply(peer, reply)

    def handle_append_reply(self, peer: NodeId, reply: AppendReply, now: float) -> None:
        super().handle_append_reply(peer, reply, now)
        self._send_timeout_now()

    def _has_lost(self, peer: NodeId, reply: AppendReply) -> bool:
        return super()._has_lost(peer, reply) or self._is_wiped_voter(peer, reply)

    def _is_wiped_voter(self, peer: NodeId, reply: AppendReply) -> bool:
        """4.2.1: whether a voter has no log.  It had one as a learner, so its disk was wiped."""
        is_blank = reply.index > 0 and (reply.hint_index, reply.hint_term) == (0, 0)
        return is_blank and peer in self._log.config.voters and not self._progress[peer].has_lost_log

    def _note_loss(self, peer: NodeId, progress: Progress, found: Index) -> None:
        """3.8: a voter that lost its log counts for nothing from now on.  A learner never counted: just catch it up."""
        self.lost_logs.append(LogLost(peer, max(progress.match, Index(1)), found))
        super()._note_loss(peer, progress, found)
        progress.has_lost_log = peer in self._log.config.voters
