"""Raft's election, log replication, snapshots and membership, without a clock, a socket or a disk.

The driver (node/consensus/driver.py) owns time and I/O. It feeds inputs, then calls `take_output` and carries that out
in order: persist, send, apply. The core therefore treats whatever it has output as persisted. Randomness comes only
from `rng`, and times are seconds on the driver's clock. Numbers like 6.4 are sections of Ongaro's Raft dissertation.
*Learners* are non-voting members; in a large group, some act as *relays* that forward entries to the others.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from math import inf
from random import Random
from typing import assert_never

from protocol.ids import Index, NodeId, Term
from protocol.raft.election import Election
from protocol.raft.following import LogReceiver
from protocol.raft.guests import Guests
from protocol.raft.leadership import Leadership
from protocol.raft.log import Log
from protocol.raft.messages import (
    MAX_ENTRY_BYTES,
    AppendReply,
    AppendRequest,
    Config,
    Entry,
    EntryKind,
    PreVoteRequest,
    RaftMessage,
    Relayed,
    RelayReply,
    SnapshotChunk,
    SnapshotMeta,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
    encode_config,
    unwrap,
)
from protocol.raft.quorum import check_change
from protocol.raft.relay import Relay
from protocol.raft.replication import Replication
from protocol.raft.vocabulary import (
    DEFAULT_LIMITS,
    DEFAULT_TIMING,
    ConfigChanged,
    ConfigInFlight,
    ConfigRefused,
    Envelope,
    Event,
    IsDown,
    LeaderChanged,
    Limits,
    NotLeader,
    Output,
    PeerStatus,
    ProposalsFull,
    ReadAnswer,
    Role,
    RoleChanged,
    SavedState,
    Snapshot,
    Timing,
    TransferInProgress,
)
from protocol.roles import GetWorkers


class Raft:
    """The Raft state machine of one member."""

    def __init__(
        self,
        me: NodeId,
        *,
        saved: SavedState,
        rng: Random,
        now: float,
        timing: Timing = DEFAULT_TIMING,
        limits: Limits = DEFAULT_LIMITS,
        is_down: IsDown = lambda node: False,
        workers: GetWorkers = dict,
    ) -> None:
        """`is_down` tells whether gossip considers a node dead. Such nodes are avoided as relays."""
        self.me = me
        self.role = Role.FOLLOWER
        self.leader: NodeId | None = None
        self.parent: NodeId | None = None
        """The relay that last forwarded the leader's messages to us; None if the leader sends to us directly."""
        self._timing = timing
        self._limits = limits
        self._log = Log(saved.snapshot, saved.entries)
        self._election = Election(me, saved.hard, self._log, timing=timing, rng=rng)
        self._leadership: Leadership | None = None
        self._relay: Relay | None = None
        self._guests = Guests(timing, limits, is_down)
        self._is_down, self._workers = is_down, workers
        self._served_at = -inf
        """When the leader last sent to us directly, without a relay."""
        self._following = LogReceiver(self._log, limits)
        self._read_count = 0
        self._reads: list[ReadAnswer] = []
        self._outbox: list[Envelope] = []
        self._reported = self._current_events()
        self.wake_at = self._election.election_deadline(now)
        """When the driver must next call `handle_timer`."""
        if self.config.voters == (me,):
            self.wake_at = now  # It is the only voter, so it need not wait for a leader.

    # What the driver may read.

    @property
    def term(self) -> Term:
        return self._election.term

    @property
    def is_leader(self) -> bool:
        return self.role is Role.LEADER

    @property
    def config(self) -> Config:
        """The latest configuration in the log; it is in force even before it is committed."""
        return self._log.config

    @property
    def is_config_committed(self) -> bool:
        return self._log.is_config_committed

    def may_belong(self, node: NodeId) -> bool:
        """Whether a node is a member, or would be one again if an uncommitted change were rolled back."""
        return any(node in config.members for config in self._log.possible_configs)

    @property
    def commit_index(self) -> Index:
        return self._log.commit_index

    @property
    def applied_index(self) -> Index:
        """The last entry or snapshot that the driver was given to apply."""
        return self._log.applied_index

    @property
    def last_index(self) -> Index:
        return self._log.last_index

    @property
    def last_term(self) -> Term:
        return self._log.last_term

    @property
    def snapshot_index(self) -> Index:
        return self._log.snapshot.index

    def term_at(self, index: Index) -> Term | None:
        """Return the term of the entry at `index`; None if it was compacted or does not exist yet."""
        return self._log.term_at(index)

    def snapshot_meta(self, index: Index) -> SnapshotMeta:
        """Return the metadata for a snapshot of the state machine at `index`, which must have been applied."""
        term = self._log.term_at(index)
        if term is None or not self.snapshot_index <= index <= self.applied_index:
            raise ValueError(f"expected an index from {self.snapshot_index} to {self.applied_index}, got {index}")
        return SnapshotMeta(index, term, self._log.config_at(index))

    def saved_from(self, index: Index) -> SavedState:
        """Return the state that would be on disk if the log were compacted up to `index`, which must be committed.

        The result holds the term and vote, the metadata of a snapshot at `index`, and the later entries. Nothing is
        changed.
        """
        term = self._log.term_at(index)
        if term is None or index < self.snapshot_index:
            raise ValueError(f"expected an index from {self.snapshot_index} to {self.last_index}, got {index}")
        meta = SnapshotMeta(index, term, self._log.config_at(index))
        return SavedState(self._election.hard, meta, self._log.entries_after(index))

    @property
    def transferee(self) -> NodeId | None:
        """The voter to which we are transferring leadership (3.10), or None."""
        return None if self._leadership is None else self._leadership.transferee

    def peers(self, now: float) -> Mapping[NodeId, PeerStatus]:
        """Return the replication status of the other members; empty unless we are the leader.

        The status of learners served by relays is a few heartbeats old, and is missing if their relay lags.
        """
        if self._leadership is None:
            return {}
        return ({} if self._relay is None else self._relay.status(now)) | self._leadership.status(now)

    @property
    def is_replicating(self) -> bool:
        """Whether others get their entries from us."""
        return self._leadership is not None or self._relay is not None

    @property
    def is_large(self) -> bool:
        """Whether the group has too many members for the leader to speak to each."""
        return len(self.config.voters) + len(self.config.learners) > self._limits.flat_members

    def last_heard(self) -> Mapping[NodeId, float]:
        """Return member → time when we last heard from it, for the members that Raft's heartbeats monitor.

        A leader or relay reports the members that it replicates to. A voting follower reports the leader. Learners
        never report the leader: there may be a thousand of them, and they must not all react if it is late.
        """
        if senders := self._senders():
            return {peer: at for sender in senders for peer, at in sender.last_heard().items()}
        return {self.leader: self._election.heard_at} if self.leader and self.me in self.config.voters else {}

    def keepalives(self) -> tuple[Envelope, ...]:
        """Return heartbeats that a leader may send at any time, even while the driver is still saving an output.

        3.4: they match any log and commit nothing, and their replies (`seq` 0) show only liveness.
        """
        if self._leadership is None:
            return ()
        heartbeat = AppendRequest(self.term, Index(0), Term(0), (), Index(0), 0)
        return tuple(Envelope(peer, heartbeat) for peer in sorted(self._leadership.last_heard()))

    # Inputs.

    def handle_message(self, sender: NodeId, message: RaftMessage, now: float) -> None:
        """Handle a message.  Messages may come late, twice, in any order, and from former members."""
        # 3.10: a transferee may campaign although the others still hear the leader.
        if isinstance(message, VoteRequest) and not message.is_transfer and self._has_live_leader(now):
            return
        is_promise = isinstance(message, VoteReply) and message.pre and message.granted
        has_begun = not is_promise and not isinstance(message, PreVoteRequest)  # 9.6: these name a term to come.
        if message.term <= self.term or not has_begun or self._follow_term(message.term, now):
            self._dispatch(sender, message, now)

    def _dispatch(self, sender: NodeId, message: RaftMessage, now: float) -> None:
        match message:
            case PreVoteRequest():
                self._answer_pre_vote(sender, message, now)
            case VoteRequest():
                self._answer_vote(sender, message, now)
            case VoteReply():
                self._count_vote(sender, message, now)
            case AppendRequest():
                self._answer_append(sender, message, now)
            case SnapshotChunk():
                self._answer_chunk(sender, message, now)
            case Relayed():
                self._answer_relayed(sender, message, now)
            case AppendReply() | SnapshotReply():
                self._note_reply(sender, message, now)
            case RelayReply():
                self._note_report(sender, message, now)
            case TimeoutNow():
                self._take_over(sender, message, now)
            case _:
                assert_never(message)

    def handle_idle_reply(self, sender: NodeId, message: RaftMessage, now: float) -> bool:
        """Handle a message only if it causes no output, like most heartbeat replies; return whether it was handled."""
        replication, reply = self._relay if isinstance(message, RelayReply) else self._leadership, unwrap(message)
        if replication is None or not isinstance(reply, AppendReply) or not reply.term == replication.term == self.term:
            return False
        if not replication.is_idle_reply(sender, reply):
            return False
        if isinstance(message, RelayReply):
            self._note_report(sender, message, now)
        else:
            replication.handle_append_reply(sender, reply, now)
        return True

    def handle_timer(self, now: float) -> None:
        """Handle deadlines that have passed; early calls are harmless."""
        if now < self.wake_at:
            return
        if self._leadership is not None:
            if self._leadership.is_cut_off(now):
                # 6.2: we are cut off from the majority, which may have another leader by now.
                self._become_follower(self.term, now)
                return
            self._follow_config(now)
            self._leadership.send_heartbeats(now)
            if self._relay is not None:
                self._relay.send_heartbeats(now)
            self.wake_at = self._leadership.wake_at(now)
        elif self._election.may_campaign:
            self._become_pre_candidate(now)
        else:
            self.leader = self.parent = self._relay = None
            self.wake_at = inf

    def handle_peer_lost(self, peer: NodeId, now: float) -> None:
        """The link to `peer` broke.  If it was our leader, campaign soon and not only after the full timeout.

        Others may still hear the leader; then they refuse the pre-vote and nothing is disturbed.
        """
        for sender in self._senders():
            sender.handle_peer_lost(peer)
        if peer == self.leader != self.me and (self.parent is None or self._election.may_campaign):
            self.wake_at = min(self.wake_at, self._election.note_lost(now))

    def propose(self, commands: tuple[bytes, ...], now: float) -> tuple[Index, Term]:
        """Append `commands` as consecutive entries; return the index of the first entry, and their term.

        A command is committed once `Output.apply` has an entry with its index and that term. If the entry has another
        term, the command is lost. Raises NotLeader, TransferInProgress or ProposalsFull.
        """
        leadership = self._require_free_leader()
        if not commands or max(map(len, commands)) > MAX_ENTRY_BYTES:
            raise ValueError(f"expected commands of at most {MAX_ENTRY_BYTES} bytes")
        waiting, waiting_bytes = self.last_index - self.commit_index, self._log.uncommitted_bytes
        if waiting + len(commands) > self._limits.uncommitted_entries or waiting_bytes > self._limits.uncommitted_bytes:
            raise ProposalsFull(f"{waiting} entries, {waiting_bytes} bytes, wait for a majority already; try later")
        first = Index(self.last_index + 1)
        self._log.append(
            [Entry(Index(first + n), self.term, EntryKind.COMMAND, command) for n, command in enumerate(commands)]
        )
        leadership.replicate(now)
        self._advance_commit(now)
        return first, self.term

    def propose_config(self, config: Config, now: float) -> Index:
        """Append a membership change, which takes effect at once; return its log index.

        Raises ConfigRefused if it is unsafe or a new voter has not caught up, and ConfigInFlight, TransferInProgress or
        NotLeader if it is not possible now.
        """
        leadership = self._require_free_leader()
        # 4.1: one change at a time, and none before an entry of this term is committed: until then an earlier
        # leader's change may still be under way elsewhere, and its majorities need not meet ours.
        if not self.is_config_committed or self.commit_index < leadership.first_index:
            raise ConfigInFlight("an earlier change is not committed yet; try again once it is")
        check_change(self.config, config)
        peers = leadership.status(now)
        for voter in set(config.voters) - set(self.config.voters) - {self.me}:
            if voter not in peers:
                self._invite(voter, now)  # A relay's report is not enough.
            if voter not in peers or not peers[voter].is_caught_up:
                raise ConfigRefused(f"expected a new voter to have caught up, which {voter} has not")
        index = Index(self.last_index + 1)
        self._log.append([Entry(index, self.term, EntryKind.CONFIG, encode_config(config))])
        self._follow_config(now)
        leadership.replicate(now)
        self._advance_commit(now)
        return index

    def read_index(self, now: float) -> int:
        """Begin a linearizable read (6.4); return a request number, not a log index.

        The ReadAnswer with that number appears in `Output.reads` once a majority has confirmed that we still lead.
        """
        leadership = self._require_leader()
        self._read_count += 1
        leadership.begin_read(self._read_count, now)
        return self._read_count

    def transfer(self, to: NodeId | None, now: float) -> NodeId:
        """Begin to transfer leadership (3.10) to `to`, or if None to the most up-to-date voter; return the target.

        Proposals are refused meanwhile. If the target has not taken over within an election timeout, we remain leader.
        """
        leadership = self._require_leader()
        transferee = leadership.begin_transfer(to, now)
        self.wake_at = min(self.wake_at, leadership.wake_at(now))
        return transferee

    def replace_state(self, peer: NodeId, now: float) -> None:
        """Send our latest snapshot to `peer` to overwrite its state machine. Raises NotLeader unless we lead.

        This is not part of standard Raft. Call it when the state of `peer` has diverged from that of the other members.
        The peer installs the snapshot even if it has already applied later entries, and then applies those again.
        """
        leadership = self._require_leader()
        self._invite(peer, now)
        leadership.replace_state(peer, now)

    def handle_snapshot_made(self, meta: SnapshotMeta, now: float, *, drops_all: bool = False) -> None:
        """The driver has saved a snapshot (see `snapshot_meta`): drop the entries that it replaces.

        The last of them stay for slow followers, unless `drops_all` is set.
        """
        if self.snapshot_index < meta.index <= self.applied_index:
            held = [index for sender in self._senders() if (index := sender.held_index()) is not None]
            limits = replace(self._limits, keep_entries=0) if drops_all else self._limits
            self._log.compact(meta, limits, min(held, default=None))

    def handle_snapshot_loaded(self, snapshot: Snapshot, now: float) -> None:
        """The driver has read its latest snapshot, which `load_snapshot` asked for."""
        for sender in self._senders():
            sender.handle_snapshot_loaded(snapshot, now)

    # Output.

    def take_output(self) -> Output:
        """Return everything to do since the last call."""
        if self._leadership is not None:
            self._reads += self._leadership.take_reads()
        send, reads = tuple(self._outbox), tuple(self._reads)
        self._outbox, self._reads = [], []
        truncate_from, compact_to, append = self._log.take_changes()
        return Output(
            hard=self._election.take_hard(),
            install=self._following.take_install(),
            truncate_from=truncate_from,
            compact_to=compact_to,
            append=append,
            send=send,
            apply=self._log.take_committed(),
            load_snapshot=sum(sender.take_load_request() for sender in self._senders()) > 0,
            reads=reads,
            events=self._take_events(),
            wake_at=self.wake_at,
        )

    def _current_events(self) -> tuple[Event, ...]:
        config = ConfigChanged(self.config, self._log.config_index, self.is_config_committed)
        return RoleChanged(self.role, self.term), LeaderChanged(self.leader, self.term), config

    def _take_events(self) -> tuple[Event, ...]:
        previous, self._reported = self._reported, self._current_events()
        events: list[Event] = [new for old, new in zip(previous, self._reported, strict=True) if new != old]
        if self._leadership is not None:
            events += self._leadership.lost_logs
            self._leadership.lost_logs = []
        return tuple(events)

    # Roles change in the _become_* methods and nowhere else.

    def _become_follower(self, term: Term, now: float, leader: NodeId | None = None) -> None:
        self._election.enter(term)
        if self.role is not Role.FOLLOWER:
            self.wake_at = self._election.election_deadline(now)
        if self._leadership is not None:
            self._reads += self._leadership.fail_reads()
            self._relay = None
        self.role, self.leader, self._leadership = Role.FOLLOWER, leader, None

    def _become_pre_candidate(self, now: float) -> None:
        self.role, self.leader, self._relay = Role.PRE_CANDIDATE, None, None
        self.wake_at = self._election.campaign_end(now)
        self._ask_voters(self._election.ask())
        if self._election.count(self.me):
            self._become_candidate(now)

    def _become_candidate(self, now: float, *, is_transfer: bool = False) -> None:
        self.role, self.leader = Role.CANDIDATE, None
        self.wake_at = self._election.campaign_end(now)
        self._ask_voters(self._election.stand(is_transfer=is_transfer))
        if self._election.count(self.me):
            self._become_leader(now)

    def _become_leader(self, now: float) -> None:
        self.role, self.leader, self.parent, self._relay = Role.LEADER, self.me, None, None
        leadership = Leadership(
            self.me, self.term, self._log, timing=self._timing, limits=self._limits, send=self._send
        )
        self._leadership = leadership
        self._follow_config(now)
        # 6.4: append an entry of our own term; its commit commits all entries before it.
        self._log.append([Entry(leadership.first_index, self.term, EntryKind.NOOP, b"")])
        leadership.replicate(now)
        self.wake_at = leadership.wake_at(now)
        self._advance_commit(now)

    # Election.

    def _follow_term(self, term: Term, now: float) -> bool:
        """3.3: enter a later term; return whether it is `term`, or only closer to it."""
        reached = self._election.reach(term, now)
        if reached > self.term:
            self._become_follower(reached, now)
        return reached == term

    def _has_live_leader(self, now: float) -> bool:
        """4.2.3: a member that hears a leader does not help to replace it."""
        return self.is_leader or (self.leader is not None and self._election.hears_leader(now))

    def _ask_voters(self, request: PreVoteRequest | VoteRequest) -> None:
        for voter in self.config.voters:
            if voter != self.me:
                self._send(voter, request)

    def _answer_pre_vote(self, sender: NodeId, request: PreVoteRequest, now: float) -> None:
        if request.term > self.term and self._has_live_leader(now):
            return
        self._send(sender, self._election.answer_pre_vote(request))

    def _answer_vote(self, sender: NodeId, request: VoteRequest, now: float) -> None:
        reply = self._election.answer_vote(sender, request)
        if reply.granted:
            self.wake_at = self._election.election_deadline(now)
        self._send(sender, reply)

    def _count_vote(self, sender: NodeId, reply: VoteReply, now: float) -> None:
        if reply.pre:
            is_asked = self.role is Role.PRE_CANDIDATE and reply.term == self.term + 1
            if is_asked and reply.granted and self._election.count(sender):
                self._become_candidate(now)
        elif self.role is Role.CANDIDATE and reply.term == self.term:
            if not reply.granted:
                self.wake_at = min(self.wake_at, self._election.retry_at(now))
            elif self._election.count(sender):
                self._become_leader(now)

    def _take_over(self, sender: NodeId, message: TimeoutNow, now: float) -> None:
        # 3.10: our leader wants us to lead.  Skip the pre-vote: members that hear the leader would refuse it.
        if message.term == self.term and sender == self.leader and self.me in self.config.voters:
            self._become_candidate(now, is_transfer=True)

    # Replication, as a follower.

    def _accept_leader(self, sender: NodeId, now: float) -> bool:
        """Follow the leader of our term.  There is never a second one, so ignore a message that claims so."""
        if self.is_leader or (self.role is Role.FOLLOWER and self.leader not in (None, sender)):
            return False
        if self.role is not Role.FOLLOWER or self.leader is None:
            self._become_follower(self.term, now, sender)
        self._election.note_heard(sender, now)
        self.wake_at = self._election.election_deadline(now)
        return True

    def _answer_append(self, sender: NodeId, request: AppendRequest, now: float) -> None:
        if request.term < self.term:
            # The former leader learns from our term that it is one. If it leads our term by now, this answers
            # nothing that it asked in this one (6.4), so it carries no `seq`.
            self._send(sender, AppendReply(self.term, False, request.prev_index, Index(0), Term(0), 0))
        elif self._accept_direct_leader(sender, now):
            self._send(sender, self._following.take_entries(request))

    def _answer_chunk(self, sender: NodeId, chunk: SnapshotChunk, now: float) -> None:
        if chunk.term < self.term:
            self._send(sender, SnapshotReply(self.term, chunk.meta.index, 0, False))
        elif self._accept_direct_leader(sender, now):
            self._send(sender, self._following.take_chunk(chunk))

    def _accept_direct_leader(self, sender: NodeId, now: float) -> bool:
        if not self._accept_leader(sender, now):
            return False
        self.parent, self._served_at = None, now
        if self._relay is not None and self._relay.is_orphaned(now):
            self._relay = None
        return True

    # Relays.  What one sends, the leader of that term could have sent: so safety does not depend on the tree.

    def _answer_relayed(self, sender: NodeId, message: Relayed, now: float) -> None:
        request = message.request
        if request.term < self.term:
            self._send(sender, RelayReply(AppendReply(self.term, False, Index(0), Index(0), Term(0), 0), Index(0)))
            return
        if isinstance(request, SnapshotChunk) and now - self._served_at < self._timing.election_timeout:
            return  # The chunks of two senders would undo each other.
        if message.leader == self.me or not self._accept_leader(message.leader, now):
            return
        self.parent = sender
        if not self._election.may_campaign:
            self.wake_at = now + self._timing.relay_timeout
        following = self._following
        reply = following.take_entries(request) if isinstance(request, AppendRequest) else following.take_chunk(request)
        if message.span.first == message.span.last:
            self._relay = None
            self._send(sender, RelayReply(reply, self.commit_index))
        else:
            relay = self._ensure_relay()
            relay.pass_on(message, now)
            self._send(sender, RelayReply(reply, *relay.report(now)))

    def _note_report(self, sender: NodeId, message: RelayReply, now: float) -> None:
        if self._relay is not None and message.term == self._relay.term == self.term:
            self._relay.handle_reply(sender, message, now)

    def _ensure_relay(self) -> Relay:
        if self._relay is None:
            self._relay = Relay(
                self.me, self.term, self._log, self._timing, self._limits, self._send, self._is_down, self._workers
            )
        return self._relay

    def _senders(self) -> list[Replication]:
        """Return the active replicators. A relay of an earlier term is idle until the new leader's message arrives."""
        return [each for each in (self._leadership, self._relay) if each is not None and each.term == self.term]

    # Replication, as the leader.

    def _follow_config(self, now: float) -> None:
        """Choose the learners to replicate to directly: all, or in a large group only the guests (see guests.py)."""
        leadership = self._require_leader()
        learners: Collection[NodeId] = self.config.learners
        if self.is_large:
            relay = self._ensure_relay()
            relay.lead(now)
            learners = self._guests.choose(learners, relay.report(now)[1], leadership.status(now), now)
        else:
            self._relay = None
        leadership.follow_config(learners, now)

    def _invite(self, learner: NodeId, now: float) -> None:
        if self._relay is not None:
            self._guests.invite(learner, now)
            self._follow_config(now)

    def _note_reply(self, sender: NodeId, reply: AppendReply | SnapshotReply, now: float) -> None:
        if self._leadership is None or reply.term < self.term:
            return
        if isinstance(reply, AppendReply):
            self._leadership.handle_append_reply(sender, reply, now)
        else:
            self._leadership.handle_snapshot_reply(sender, reply, now)
        self._advance_commit(now)

    def _advance_commit(self, now: float) -> None:
        leadership = self._require_leader()
        index = leadership.quorum_index()
        # 3.6.2: entries of earlier terms are committed only by one of our own after them: a majority that has them
        # may still be overruled by a leader of a term in between.
        if self._log.term_at(index) != self.term or not self._log.commit_to(index):
            return
        for sender in self._senders():
            sender.replicate(now)
        if self.is_config_committed and self.me not in self.config.voters:
            # 4.2.2: a leader leads until the change that takes its vote is committed, and no longer.
            self._become_follower(self.term, now)

    def _require_leader(self) -> Leadership:
        if self._leadership is None:
            raise NotLeader(self.leader)
        return self._leadership

    def _require_free_leader(self) -> Leadership:
        leadership = self._require_leader()
        # 3.10: the next leader would need new entries too before it could start.
        if leadership.transferee is not None:
            raise TransferInProgress(f"{leadership.transferee} is about to lead; try again once it does")
        return leadership

    def _send(self, to: NodeId, message: RaftMessage) -> None:
        self._outbox.append(Envelope(to, message))
