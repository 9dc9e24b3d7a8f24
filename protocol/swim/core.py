"""SWIM membership and failure detection with Lifeguard's refinements, without a clock or a socket.

The driver (the caller, which does the I/O) feeds decrypted datagrams and timer calls, then carries out `take_output`.
Times are seconds on its clock, and randomness comes only from `rng`. A member is known by its id; its address may
change. Sources: SWIM (Das, Gupta, Motivala 2002), Lifeguard (arXiv 1707.00788), and HashiCorp's memberlist for gossip
separate from probes, exchanges of whole member tables, and contact with dead members so that partitions heal.
"""

from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Final

import msgspec

from protocol.ids import Incarnation, NodeId
from protocol.roles import GetWorkers, is_in_contact, speaks_for
from protocol.swim.broadcast import transmit_limit
from protocol.swim.claims import Membership, claims_of
from protocol.swim.events import Event, MemberJoined, MemberSuspected
from protocol.swim.health import LocalHealth
from protocol.swim.members import MAX_MEMBERS, GossipMember
from protocol.swim.messages import (
    BODY_BUDGET_BYTES,
    Address,
    Alive,
    Claim,
    Dead,
    Left,
    MemberState,
    Message,
    Meta,
    Nack,
    Packet,
    Ping,
    PingRequest,
    ProbeAck,
    Suspect,
    SyncReply,
    SyncRequest,
    decode_packet,
    encode_message,
    encode_packet,
    validate_meta,
)
from protocol.swim.probe import Outgoing, Prober, Watched
from protocol.swim.sync import GossipJoin, encode_table
from protocol.swim.timing import SwimTiming

SYNCS_WITH_MANAGERS: Final = 32
"""About this many workers of an environment choose a manager for their sync in each interval."""
ACCUSERS_PER_TICK: Final = 4
"""Average number of members that tell a suspect of the suspicion in each gossip interval."""
SECOND_OPINIONS: Final = 4
"""Average number of members that probe a new suspect out of turn."""
MAX_REPLIES: Final = 8
"""Maximum number of messages in the reply to one datagram, not counting piggybacked broadcasts."""
STALL_INTERVALS: Final = 2
"""A wake-up that is late by this many probe intervals shows that this host was paused."""


class Datagram(msgspec.Struct, frozen=True):
    """A datagram for the driver to encrypt and send. Delivery need not be reliable."""

    to: Address
    data: bytes
    node: NodeId | None = None
    """The recipient; None for a seed."""


class SwimOutput(msgspec.Struct, frozen=True):
    """What the driver has to do after one input."""

    send: tuple[Datagram, ...]
    events: tuple[Event, ...]
    """What happened, in order."""
    wake_at: float
    """Call `handle_timer` no later than this; a much later call counts as a pause of this host."""


class Swim:
    """The SWIM state machine of one member."""

    def __init__(
        self, me: NodeId, meta: Meta, *, timing: SwimTiming, rng: Random, now: float, incarnation: Incarnation
    ) -> None:
        """`incarnation` may be 0 after a restart: the member learns its last value from others and exceeds it."""
        validate_meta(meta)
        self.me = me
        self._timing = timing
        self._rng = rng
        self._health = LocalHealth()
        self._group = Membership(GossipMember(me, meta, MemberState.ALIVE, incarnation, now), timing, self._health)
        self._prober = Prober(self._group.table, timing, self._health, rng, now)
        self._joining: GossipJoin | None = None
        self._is_refused: Callable[[NodeId], bool] = lambda node: False
        self._workers: GetWorkers = dict
        self._outbox: list[Datagram] = []
        self._events: list[Event] = []
        self._gossip_at = now
        self._sync_at = now + rng.random() * timing.sync_interval
        self._reconnect_at = now + rng.random() * timing.reconnect_interval
        self._wake_at = self._now = now

    @property
    def members(self) -> Mapping[NodeId, GossipMember]:
        """A live view of all known members, including ourselves and those that are dead or have left."""
        return self._group.table.rows

    @property
    def alive(self) -> frozenset[NodeId]:
        """All members alive or suspect, ourselves included until we leave."""
        return self._group.table.alive

    @property
    def gone(self) -> Sequence[GossipMember]:
        """The other members that are dead or have left."""
        return self._group.table.gone()

    @property
    def local_health(self) -> int:
        """0 is healthy; with a higher score this host waits longer before it suspects others."""
        return self._health.score

    @property
    def incarnation(self) -> Incarnation:
        """The counter that versions gossip about us, raised to refute a suspicion.

        Persisting it helps, but is optional.
        """
        return self._group.table.mine.incarnation

    def set_host_check(self, is_host: Callable[[NodeId], bool]) -> None:
        """Set the callback that tells whether a node is a registered host. Few other nodes are admitted as members."""
        self._group.is_host = is_host

    def set_refusal_check(self, is_refused: Callable[[NodeId], bool]) -> None:
        """Set the callback that tells whether a node is refused. All datagrams from a refused node are ignored."""
        self._is_refused = is_refused

    def set_workers(self, workers: GetWorkers) -> None:
        """Set the callback that names the workers, and forget members that we have no contact with (protocol.roles)."""
        self._workers = self._prober.workers = workers
        others = [row for row in self.members.values() if row.node != self.me]
        for row in (row for row in others if not is_in_contact(workers(), self.me, row.node)):
            self._group.forget(row)

    def set_watched(self, watched: Watched) -> None:
        """Set the callback that tells when members were last heard outside gossip, as through Raft's heartbeats.

        Members that were heard recently are pinged less often.
        """
        self._prober.watched = watched

    @property
    def is_joining(self) -> bool:
        """Whether `join` is still waiting for an answer."""
        return self._joining is not None

    @property
    def has_left(self) -> bool:
        """Whether `leave` has finished: our departure has been broadcast often enough, or no other member is alive."""
        table = self._group.table
        return table.mine.state is MemberState.LEFT and (self.me not in self._group.queue or not table.others())

    def handle_datagram(self, data: bytes, source: Address, now: float, workers_of: int | None = None) -> None:
        """Handle one decrypted datagram; for junk raise DecodeError and change nothing.

        `workers_of` is the environment whose workers' key has encrypted it, if this member can tell that from its own.
        """
        packet = decode_packet(data)
        if packet.sender == self.me or self._is_refused(packet.sender):
            return
        if workers_of is not None and self._workers().get(packet.sender) != workers_of:
            return
        self._notice_stall(now)
        replies: list[Message] = []
        behind = False
        for message in packet.messages:
            match message:
                case Alive() | Suspect() | Dead() | Left():
                    behind = self._handle_claim(message, packet.sender, now) or behind
                case SyncRequest() | SyncReply():
                    behind = self._handle_sync(message, packet, source, now) or behind
                case _:
                    replies += self._handle_probe(message, packet, now)
        if behind:
            replies.insert(0, self._group.my_claim())
        if replies:
            self._post(source, packet.sender, replies)
        self._collect()

    def handle_timer(self, now: float) -> None:
        """Handle deadlines that have passed; early calls are harmless."""
        self._notice_stall(now)
        self._group.expire(now)
        if self._group.table.mine.state is not MemberState.LEFT:
            self._handle_active_timers(now)
        if now >= self._gossip_at:
            self._gossip(now)
        self._collect()

    def join(self, addresses: Sequence[Address], now: float) -> None:
        """Contact members at these addresses until one answers."""
        self._notice_stall(now)
        if addresses:
            self._joining = GossipJoin(addresses, now, self._timing.join_retry_interval)

    def leave(self, now: float) -> None:
        """Begin to leave the group.

        The driver should keep running until `has_left` is True, or until its own timeout.
        """
        self._notice_stall(now)
        self._joining = None
        self._group.leave(now)
        self._gossip_at = min(self._gossip_at, now)

    def update_meta(self, meta: Meta, now: float) -> None:
        """Announce new metadata of ours."""
        validate_meta(meta)
        self._notice_stall(now)
        if meta != self._group.table.mine.meta:
            self._group.reannounce(meta, 0, now)

    def take_output(self) -> SwimOutput:
        """Return everything to do since the last call."""
        self._collect()
        # Never in the past: otherwise an old deadline would look like a pause of this host.
        self._wake_at = max(self._next_deadline(), self._now)
        send, self._outbox = tuple(self._outbox), []
        events, self._events = tuple(self._events), []
        return SwimOutput(send, events, self._wake_at)

    def _next_deadline(self) -> float:
        deadlines = [self._group.next_expiry()]
        if self._group.queue or self._accused(self._gossip_at):
            deadlines.append(self._gossip_at)
        if self._group.table.mine.state is not MemberState.LEFT:
            deadlines += [self._prober.wake_at(), self._sync_at, self._reconnect_at]
        if self._joining is not None:
            deadlines.append(self._joining.retry_at)
        return min(deadlines)

    def _collect(self) -> None:
        for event in self._group.take_events():
            match event:
                case MemberJoined(member):
                    self._prober.note_newcomer(member.node)
                case MemberSuspected(member):
                    self._maybe_probe_suspect(member)
                case _:
                    pass
            self._events.append(event)

    def _maybe_probe_suspect(self, suspect: GossipMember) -> None:
        # Not in the papers: some members probe a suspect next, so that it is confirmed or refuted before its turn
        # comes in their rounds.
        healthy = max(1, self._group.table.healthy_others())
        if self._rng.random() * healthy < SECOND_OPINIONS:
            self._prober.probe_next(suspect.node, self._now)

    def _notice_stall(self, now: float) -> None:
        # We received no answers while this host was paused, so missing answers are no reason to suspect a member.
        late = now - self._wake_at
        if late > STALL_INTERVALS * self._timing.probe_interval:
            self._group.postpone(late)
            self._prober.abandon(now)
            self._health.worsen(1)
        self._wake_at = max(self._wake_at, now)
        self._now = now

    def _counts(self, sender: NodeId, node: NodeId) -> bool:
        workers = self._workers()
        return speaks_for(workers, sender, node) and is_in_contact(workers, self.me, node)

    def _handle_claim(self, claim: Claim, sender: NodeId, now: float) -> bool:
        """Apply a claim if it counts, and return whether its sender needs a correction."""
        if self._counts(sender, claim.node):
            return self._group.handle(claim, now)
        return claim.node == self.me and self._group.answer_worker(claim, now)

    def _handle_probe(self, message: Message, packet: Packet, now: float) -> list[Message]:
        match message:
            case Ping(seq=seq, target=target) if target == self.me:
                self._sync_if_unknown(packet.sender, now)
                return [ProbeAck(seq, self.me)]
            case PingRequest():
                self._send(self._prober.handle_request(message, packet.sender, now))
            case ProbeAck() if self._counts(packet.sender, message.node):
                self._send(self._prober.handle_ack(message, packet.sender))
            case Nack():
                self._prober.handle_nack(message, packet.sender)
            case _:
                pass
        return []

    def _handle_sync(self, message: SyncRequest | SyncReply, packet: Packet, source: Address, now: float) -> bool:
        behind = False
        for record in message.records:
            for claim in claims_of(record, packet.sender):
                behind = self._handle_claim(claim, packet.sender, now) or behind
        if isinstance(message, SyncRequest):
            if message.part == 0:
                self._send_table(SyncReply, message.seq, source, packet.sender)
        elif self._joining is not None and self._joining.handle_reply(message, packet.sender):
            self._joining = None
        return behind

    def _sync_if_unknown(self, sender: NodeId, now: float) -> None:
        # A member that we do not know: sync soon, as we may have missed gossip.
        if sender not in self.members and len(self.members) < MAX_MEMBERS:
            self._sync_at = min(self._sync_at, now + self._timing.gossip_interval)

    def _handle_active_timers(self, now: float) -> None:
        outgoing, accused = self._prober.handle_timer(now)
        if accused is not None:
            self._group.accuse(accused, now)
        self._send(outgoing)
        if self._joining is not None and now >= self._joining.retry_at:
            seq = self._prober.next_seq()
            self._joining.request_sync(seq, now)
            for seed in self._joining.seeds:
                self._send_table(SyncRequest, seq, seed, None)
        if now >= self._sync_at:
            self._sync_at = now + self._timing.sync_interval * (0.5 + self._rng.random())
            self._group.forget_overdue(now)
            self._sync_with(self._sync_peers())
        if now >= self._reconnect_at:
            self._reconnect_at = now + self._timing.reconnect_interval * (0.5 + self._rng.random())
            self._sync_with([row for row in self._group.table.gone() if row.state is MemberState.DEAD])

    def _sync_peers(self) -> Sequence[GossipMember]:
        """Only a manager's word about managers counts, so a worker prefers these, as far as they can bear the load."""
        others, workers = self._group.table.others(), self._workers()
        if self.me in workers and self._rng.random() * len(others) < SYNCS_WITH_MANAGERS:
            return [row for row in others if row.node not in workers] or others
        return others

    def _sync_with(self, candidates: Sequence[GossipMember]) -> None:
        if candidates:
            peer = self._rng.choice(candidates)
            self._send_table(SyncRequest, self._prober.next_seq(), peer.address, peer.node)

    def _gossip(self, now: float) -> None:
        self._gossip_at = now + self._timing.gossip_interval
        healthy = max(1, len(self.alive) - 1)
        # Not in the papers: tell suspects directly and often, so that they can refute.  Send no broadcasts along: they
        # would count as sent although the suspect may be dead.
        accused = self._accused(now)
        for node in self._rng.sample(accused, min(self._timing.gossip_fanout, len(accused))):
            if self._rng.random() * healthy < ACCUSERS_PER_TICK:
                self._post(self.members[node].address, node, [], with_broadcasts=False)
        others = self._group.table.others()
        chosen = self._rng.sample(others, min(self._timing.gossip_fanout, len(others)))
        if workers := self._workers():  # Among many workers, news would seldom find a manager, which alone tells all.
            managers = [row for row in others if row.node not in workers]
            if managers and all(row.node in workers for row in chosen):
                chosen[0] = self._rng.choice(managers)
        for row in chosen:
            if self._group.queue:
                self._post(row.address, row.node, [])

    def _accused(self, now: float) -> list[NodeId]:
        """Return the suspects, and members that died lately and may not know it."""
        recent = now - self._timing.gossip_to_dead_timeout
        gone = self._group.table.gone()
        return list(self._group.suspicions) + [
            row.node for row in gone if row.state is MemberState.DEAD and row.changed_at > recent
        ]

    def _send(self, outgoing: Sequence[Outgoing]) -> None:
        for node, message in outgoing:
            if node in self.members:
                self._post(self.members[node].address, node, [message])

    def _send_table(
        self, kind: type[SyncRequest] | type[SyncReply], seq: int, to: Address, peer: NodeId | None
    ) -> None:
        for body in encode_table(kind, seq, self._group.table, peer, self._rng):
            self._outbox.append(Datagram(to, encode_packet(self.me, [body]), peer))

    def _post(self, to: Address, node: NodeId, messages: Sequence[Message], *, with_broadcasts: bool = True) -> None:
        """Send messages and the broadcasts that fit; a suspect is first told of the suspicion."""
        accusation = self._group.accusation(node)
        if accusation is not None:
            messages = [accusation, *messages]
        bodies: list[bytes] = []
        room = BODY_BUDGET_BYTES
        for body in map(encode_message, messages):
            if len(body) > room or len(bodies) == MAX_REPLIES:
                break
            bodies.append(body)
            room -= len(body)
        limit = transmit_limit(self._timing.retransmit_multiplier, len(self.alive) + 1)
        if with_broadcasts:
            bodies += self._group.queue.take(room, limit)
        if bodies:
            self._outbox.append(Datagram(to, encode_packet(self.me, bodies), node))
