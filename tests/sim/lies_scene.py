"""The scene of lies: one member with a valid certificate, the key of gossip and a clock says well-formed nonsense.

Its messages can be read, and their numbers are at the ends of their ranges.  What must always hold of a Raft group and
of gossip holds for the others, and once the liar is quiet they lead, agree and know each other again.  Not said is what
only a group that bears traitors would survive: votes for two candidates, entries or states that no leader has made.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from hashlib import sha256
from random import Random

from msgspec.structs import replace

from node.consensus.clocks import VoterClocks, with_time
from node.state.clock import next_time
from protocol.errors import DecodeError, ProtocolError
from protocol.ids import Incarnation, Index, NodeId, Term
from protocol.raft.core import Raft
from protocol.raft.election import MAX_TERM_RISE
from protocol.raft.messages import (
    MAX_DEPTH,
    MAX_INT64,
    AppendReply,
    AppendRequest,
    PreVoteRequest,
    RaftMessage,
    Relayed,
    RelayReply,
    SnapshotChunk,
    SnapshotMeta,
    SnapshotReply,
    Span,
    Straggler,
    TimeoutNow,
    VoteReply,
    VoteRequest,
    decode_message,
    encode_message,
    make_config,
)
from protocol.raft.relay import FULL_SPAN
from protocol.raft.snapshots import OutgoingSnapshot
from protocol.raft.vocabulary import Snapshot
from protocol.swim.claims import MAX_UNKNOWN_MEMBERS
from protocol.swim.messages import (
    MAX_INCARNATION,
    Alive,
    Dead,
    Left,
    MemberState,
    Message,
    Record,
    Suspect,
    SyncReply,
    encode_message as encode_gossip,
    encode_packet,
)
from tests.sim.gossip_scene import GossipStory
from tests.sim.group_scene import BoldStory
from tests.sim.raft_parts import has_relays
from tests.sim.raft_story import RECOVERY, TROUBLE
from tests.sim.swim_cluster import Host
from tests.sim.tree_scene import TreeStory

EXTREMES = (0, 1, 1 << 31, 1 << 53, (1 << 62) - 1, 1 << 62, (1 << 62) + 1, MAX_INT64 - 1, MAX_INT64)
INVENTED = 100
"""Members that the liar makes up at one time."""


class LyingMember(BoldStory):
    """A Raft group in which the last host lies, beside all else that goes wrong."""

    recovery = RECOVERY + TROUBLE
    """Who was cut off catches up with a term in no more time than the lies lasted."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._lies = Random(f"{seed} lies")
        self._liar = max(self.cluster.members)
        self._all_vote = False
        self.cluster.check.has_liar = True
        # It may say that it has lost its log, and is then treated as one that has.
        self.cluster.wiped.add(self._liar)

    def run(self) -> None:
        if len(self.cluster.members) > 1:
            self._every(0.02, 0.2, self._lie)
        super().run()

    def _lie(self) -> None:
        others = [member for name, member in sorted(self.cluster.members.items()) if name != self._liar]
        member = self._lies.choice(others)
        if not self._is_troubled or member.raft is None:
            return
        message = self._message(member.raft)
        with suppress(DecodeError):
            heard = decode_message(encode_message(message))
            self.cluster.check.events["lie"] += 1
            if isinstance(heard, VoteRequest):
                self.cluster.check.note_asked(self._liar, heard)
            self.cluster.act_on(member.name, lambda raft: self._tell(raft, heard))

    def _tell(self, raft: Raft, lie: RaftMessage) -> None:
        with suppress(ProtocolError):  # The link to the liar is dropped.
            self.cluster._hand(raft, self._liar, lie)

    def _message(self, raft: Raft) -> RaftMessage:
        rng = self._lies

        def number() -> int:
            return rng.choice(EXTREMES)

        term = Term(rng.choice([*EXTREMES, raft.term, raft.term + 1, raft.term + MAX_TERM_RISE]))
        index, other_term, granted = Index(number()), Term(number()), rng.random() < 0.5
        meta = SnapshotMeta(Index(MAX_INT64), Term(1), make_config([self._liar]))
        lies: Sequence[RaftMessage] = (
            VoteRequest(term, index, other_term, granted),
            PreVoteRequest(term, index, other_term),
            VoteReply(term, granted, True),
            VoteReply(term, False, False),
            AppendRequest(term, Index(0), Term(0), (), Index(number()), number()),
            AppendRequest(term, Index(MAX_INT64), other_term, (), Index(number()), number()),
            AppendReply(term, granted, index, Index(number()), other_term, number()),
            SnapshotReply(term, index, number(), granted),
            SnapshotChunk(term, replace(meta, index=max(Index(1), index)), 100, 0, 0, b"never whole"),
            OutgoingSnapshot(Snapshot(meta, b"whole, and without room for a log")).cut_chunk(term, 0, 100),
            TimeoutNow(term),
        )
        return rng.choice(lies)


class LyingRelay(LyingMember, TreeStory):
    """A large group, in which it also lies about spans, leaders, and how far others are."""

    def _draw_names(self) -> list[NodeId]:
        return super()._draw_names()[:10]

    def _lie(self) -> None:
        super()._lie()
        raft = self.cluster.members[self._liar].raft
        if self._is_troubled and raft is not None and raft.parent not in (None, self._liar):
            self.cluster.act_on(raft.parent, lambda parent: self._tell(parent, self._report(parent)))

    def _message(self, raft: Raft) -> RaftMessage:
        rng, lie = self._lies, super()._message(raft)
        if isinstance(lie, AppendRequest | SnapshotChunk) and rng.random() < 0.8:
            span = Span(
                self._anybody(), self._anybody(), tuple(self._anybody() for _ in range(rng.choice([0, MAX_DEPTH])))
            )
            leader = rng.choice([raft.leader or raft.me, self._anybody()])
            return Relayed(lie, leader, Index(rng.choice(EXTREMES)), rng.choice([span, FULL_SPAN]))
        if isinstance(lie, AppendReply | SnapshotReply) and rng.random() < 0.5:
            return replace(self._report(raft), reply=lie)
        return lie

    def _report(self, parent: Raft) -> RelayReply:
        def index() -> Index:
            return Index(rng.choice([*EXTREMES, parent.commit_index]))

        rng = self._lies
        stragglers = [
            Straggler(self._anybody(), index(), rng.choice([None, *EXTREMES])) for _ in range(rng.choice([0, 20]))
        ]
        reply = AppendReply(parent.term, rng.random() < 0.5, index(), index(), Term(index()), index())
        return RelayReply(reply, index(), tuple(stragglers))

    def _anybody(self) -> NodeId:
        return self._lies.choice([*sorted(self.cluster.members), FULL_SPAN.first, FULL_SPAN.last])


class LyingGossip(GossipStory):
    """A gossip group in which the first host lies about the others."""

    settle_within = 180.0
    """A host that probes invented members in vain doubts itself, and takes long to hold them dead."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._lies = Random(f"{seed} gossip lies")
        self._quiet_from = self.cluster.now + 25.0
        self._hosts = {host.node for host in self.cluster.hosts}

    def _watch(self, seconds: float) -> None:
        for host in self.cluster.hosts:
            host.swim.set_host_check(self._hosts.__contains__)
        if self.cluster.now < self._quiet_from:
            self._lie()
        super()._watch(seconds)

    def _lie(self) -> None:
        liar, *others = self.cluster.hosts
        for host in others:
            if host.is_up and not host.is_paused and self._lies.random() < 0.5:
                for _ in range(self._lies.choice([1, 5, INVENTED])):
                    said = self._lies.choice([self._claim(others), self._invented()])
                    data = encode_packet(liar.node, [encode_gossip(said)])
                    host.swim.handle_datagram(data, liar.address, self.cluster.now)
                self.cluster.poke(host)

    def _claim(self, others: Sequence[Host]) -> Message:
        rng = self._lies
        about = rng.choice(others)
        incarnation = Incarnation(rng.choice([0, 1 << 31, 1 << 53, (1 << 53) + 1, 1 << 62, MAX_INCARNATION]))
        elsewhere = replace(about.swim.members[about.node].meta, address="192.0.2.99", name="elsewhere")
        claims: Sequence[Message] = (
            Alive(about.node, incarnation, elsewhere),
            Suspect(about.node, incarnation, self._nobody()),
            Dead(about.node, incarnation, self._nobody()),
            Left(about.node, incarnation),
            SyncReply(0, 0, 1, (Record(about.node, rng.choice(list(MemberState)), incarnation, elsewhere),)),
        )
        return rng.choice(claims)

    def _invented(self) -> Message:
        host = self._lies.choice(self.cluster.hosts)
        return Alive(self._nobody(), Incarnation(MAX_INCARNATION), host.swim.members[host.node].meta)

    def _nobody(self) -> NodeId:
        return NodeId(f"{self._lies.getrandbits(128):032x}")

    def _check(self, host: Host) -> None:
        super()._check(host)
        most = len(self._hosts) + MAX_UNKNOWN_MEMBERS
        self._require(len(host.swim.members) <= most, f"{host.number} knows {len(host.swim.members)} members")


class LyingClocks:
    """Leaders come and go, and one voter's clock shows anything: entries are dated by the others'."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.rng = Random(f"{seed} clocks")
        self.dates: list[int] = []

    def run(self) -> None:
        rng, now = self.rng, 1000.0
        voters = [NodeId(letter * 32) for letter in "abcde"[: rng.choice([3, 5])]]
        first = last = 1_460_440_800_000
        wrong, shown = voters[0], 1
        for number in range(200):
            now += rng.choice([0.1, 5.0, 600.0])
            right = first + int(now * 1000)
            if number % 20 == 0:
                wrong, shown = rng.choice(voters), rng.choice([1, right // 2, 2 * right, MAX_INT64])
            clocks = {voter: shown if voter == wrong else right + rng.randint(-9000, 9000) for voter in voters}
            leader, told, fewest = rng.choice(voters), VoterClocks(), len(voters) // 2 + 1
            if number % 50 == 10:
                # As the only voter of earlier days had it: of two clocks none could tell which is right.
                last, fewest = MAX_INT64, len(voters)
            for voter in rng.sample(voters, rng.randint(fewest, len(voters))):
                if voter != leader:
                    told.note(voter, with_time(VoteReply(Term(1), True, False), clocks[voter]), now)
            last = next_time(last, told.time(clocks[leader], now, voters, last))
            self.dates.append(last)
            off = abs(last - right) / 1000
            assert off < 700, f"seed {self.seed}: entry {number} is dated {off:.0f} s off"


class LiesStory:
    """The three, one after the other."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self._show = show
        self._group = LyingRelay(seed) if has_relays(seed) else LyingMember(seed)
        self._gossip, self._clocks = LyingGossip(seed), LyingClocks(seed)

    @property
    def trace(self) -> str:
        told = f"{self._group.cluster.trace} {self._gossip.cluster.trace_hash()} {self._clocks.dates}"
        return sha256(told.encode()).hexdigest()

    @property
    def lived(self) -> float:
        return self._group.cluster.now + self._gossip.cluster.now

    def run(self) -> None:
        self._clocks.run()
        self._group.run()
        self._show(f"{dict(self._group.cluster.check.events)}")
        self._gossip.run()
