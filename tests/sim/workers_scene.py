"""The scene of a lying worker: it says whatever Raft and gossip can carry, also in the names of others.

Unlike the liar of the scene `lies`, it forges entries and snapshots that fit, and all hosts outside its environment
must not notice: the leader and the term stay, their logs agree, and gossip suspects none of them.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace as with_limits
from hashlib import sha256
from random import Random

from msgspec.structs import replace

from protocol.errors import DecodeError, ProtocolError
from protocol.ids import Incarnation, Index, NodeId, Term, new_node_id
from protocol.raft.core import Raft
from protocol.raft.messages import (
    AppendReply,
    AppendRequest,
    Entry,
    EntryKind,
    PreVoteRequest,
    RaftMessage,
    Relayed,
    RelayReply,
    SnapshotMeta,
    SnapshotReply,
    Straggler,
    TimeoutNow,
    VoteReply,
    VoteRequest,
    decode_message,
    encode_config,
    encode_message,
    make_config,
)
from protocol.raft.relay import FULL_SPAN
from protocol.raft.snapshots import OutgoingSnapshot
from protocol.raft.vocabulary import HardState, SavedState, Snapshot, Timing
from protocol.raft.workers import counts_from_worker
from protocol.roles import Workers, is_in_contact
from protocol.swim import messages as gossip
from protocol.swim.core import Swim
from protocol.swim.events import MemberJoined
from protocol.swim.messages import MAX_INCARNATION, Address
from tests.sim.lies_scene import EXTREMES
from tests.sim.raft_cluster import Cluster
from tests.sim.raft_story import RECOVERY, draw_limits
from tests.sim.swim_cluster import Host, SwimCluster

OWN, OTHER = 5, 6
"""The liar's environment, and another one."""
LYING = 10.0
"""Virtual seconds for which it lies."""


def draw_roles(rng: Random, nodes: list[NodeId]) -> Workers:
    """Leave one or three managers at the start of `nodes`; the last one is the liar."""
    rest = nodes[rng.choice([1, 3]) :]
    return {node: rng.choice([OWN, OTHER]) for node in rest} | {rest[0]: OTHER, rest[-1]: OWN}


class RaftWithWorkers(Cluster):
    """Hands a core what the driver would."""

    def _hand(self, raft: Raft, sender: NodeId, message: RaftMessage) -> None:
        is_neighbour = self.workers.get(raft.me) == self.workers.get(sender)
        if sender not in self.workers or counts_from_worker(message, raft.term, is_neighbour=is_neighbour):
            super()._hand(raft, sender, message)


class LyingInRaft:
    """A group without other faults, small or with relays."""

    def __init__(self, seed: int) -> None:
        rng = self.rng = Random(f"{seed} raft")
        limits = with_limits(draw_limits(rng), flat_members=7, fan_out=2, guests=rng.choice([0, 1]))
        cluster = self.cluster = RaftWithWorkers(seed, rng, Timing(), limits)
        nodes = [new_node_id(rng) for _ in range(rng.choice([6, 12, 20]))]
        cluster.workers, self.liar = draw_roles(rng, nodes), nodes[-1]
        self.outside = [node for node in nodes if cluster.workers.get(node) != OWN]
        cluster.check.has_liar = True
        cluster.wiped.add(self.liar)
        config = make_config(set(nodes) - cluster.workers.keys(), cluster.workers)
        first = Entry(Index(1), Term(1), EntryKind.CONFIG, encode_config(config))
        for node in nodes:
            cluster.add_host(node, SavedState(HardState(Term(1)), None, (first,)))

    def run(self) -> None:
        cluster = self.cluster
        cluster.run_until(RECOVERY)
        leader = cluster.leader()
        assert leader is not None
        term, end = leader.term, cluster.now + LYING
        cluster.kill(self.liar)  # As a relay it passes nothing on.
        while cluster.now < end:
            cluster.propose(leader.me)
            cluster.act_on(self.rng.choice(self.outside), self._lie)
            cluster.act_on(leader.me, self._lie)
            cluster.run_until(cluster.now + 0.1)
            cluster.check.require(leader.is_leader and leader.term == term, "a worker has cost the leader")
            for node in self.outside:
                raft = cluster.members[node].raft
                cluster.check.require(raft.term == term, f"a worker has changed the term of {node[:4]}")
                cluster.check.require(raft.parent is None or raft.parent in self.outside, "a foreign worker relays")
        cluster.run_until(cluster.now + 2 * cluster.timing.election_timeout)
        behind = [node[:4] for node in self.outside if cluster.members[node].machine.index != leader.last_index]
        cluster.check.require(not behind, f"{behind} have another log than the leader")

    def _lie(self, raft: Raft) -> None:
        with suppress(DecodeError, ProtocolError):
            self.cluster._hand(raft, self.liar, decode_message(encode_message(self._message(raft))))

    def _message(self, raft: Raft) -> RaftMessage:
        rng, after = self.rng, Index(raft.last_index + 1)
        term, index = Term(raft.term + rng.choice([0, 0, 1, 1000])), Index(rng.choice([*EXTREMES, raft.last_index]))
        forged = Entry(after, term, EntryKind.COMMAND, b"forged")
        append = AppendRequest(term, raft.last_index, raft.last_term, (forged,), after, 1)
        snapshot = Snapshot(SnapshotMeta(Index(after + 100), term, make_config([self.liar])), b"forged")
        reply = AppendReply(term, rng.random() < 0.5, index, index, Term(rng.choice(EXTREMES)), rng.choice(EXTREMES))
        lies: list[RaftMessage] = [
            append,
            Relayed(append, raft.leader or self.liar, after, FULL_SPAN),
            OutgoingSnapshot(snapshot).cut_chunk(term, 0, 100),
            VoteRequest(Term(term + 1), after, term, True),
            PreVoteRequest(Term(term + 1), after, term),
            VoteReply(term, True, False),
            TimeoutNow(term),
            reply,
            SnapshotReply(term, index, rng.choice(EXTREMES), rng.random() < 0.5),
            RelayReply(reply, index, tuple(Straggler(node, index, 1 << 31) for node in self.outside)),
        ]
        return rng.choice(lies)


class GossipWithWorkers(SwimCluster):
    """Delivers a datagram only if its receiver has the key, and says whose key that is."""

    def __init__(self, size: int, seed: int) -> None:
        self.workers: dict[NodeId, int] = {}
        super().__init__(size, seed)
        self.workers |= draw_roles(self.rng, [host.node for host in self.hosts])

    def _boot(self, node: NodeId, address: Address) -> Swim:
        swim = super()._boot(node, address)
        swim.set_workers(lambda: self.workers)
        return swim

    def _deliver(self, sender: int, source: Address, to: Address, data: bytes) -> None:
        if (host := self._at.get(to)) is not None:
            self.tell(self.hosts[sender], host, data)

    def tell(self, sender: Host, host: Host, data: bytes) -> None:
        if is_in_contact(self.workers, sender.node, host.node):
            key = None if host.node in self.workers else self.workers.get(sender.node)
            host.swim.handle_datagram(data, sender.address, self.now, key)
            self._drain(host)

    def is_converged(self) -> bool:
        up = [host for host in self.hosts if host.is_up]
        return all(
            host.swim.alive == {each.node for each in up if is_in_contact(self.workers, host.node, each.node)}
            for host in up
        )


class LyingInGossip:
    """It accuses, moves and invents hosts. Afterwards a real death is still noticed."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(f"{seed} gossip")
        self.cluster = GossipWithWorkers(self.rng.choice([6, 12, 30]), seed)
        self.outside = [host for host in self.cluster.hosts if self.cluster.workers.get(host.node) != OWN]

    def run(self) -> None:
        cluster, liar = self.cluster, self.cluster.hosts[-1]
        cluster.settle()
        began, numbers = cluster.now, {host.number for host in self.outside}
        while cluster.now < began + LYING:
            for host in self.outside:
                name = self.rng.choice([liar, *cluster.hosts]).node
                cluster.tell(liar, host, gossip.encode_packet(name, [gossip.encode_message(self._claim())]))
            cluster.run(0.1)
            assert not any(host.swim.local_health for host in self.outside), "a worker makes others doubt themselves"
        heard = [event for at, who, event in cluster.history if at > began and who in numbers]
        wrong = [each for each in heard if cluster.workers.get(each.member.node) != OWN]
        assert not wrong, f"a worker's gossip about others counts: {wrong[0]}"
        assert not any(isinstance(each, MemberJoined) for each in heard)
        cluster.kill(next(host for host in self.outside if host.node in cluster.workers))
        cluster.settle()

    def _claim(self) -> gossip.Message:
        rng, about = self.rng, self.rng.choice(self.outside)
        node = rng.choice([about.node, about.node, new_node_id(rng)])
        incarnation = Incarnation(rng.choice([about.swim.incarnation, about.swim.incarnation + 1, MAX_INCARNATION]))
        elsewhere = replace(about.swim.members[about.node].meta, address="192.0.2.99")
        record = gossip.Record(node, rng.choice(list(gossip.MemberState)), incarnation, elsewhere)
        claims: list[gossip.Message] = [
            gossip.Alive(node, incarnation, elsewhere),
            gossip.Suspect(node, incarnation, self.outside[0].node),
            gossip.Dead(node, incarnation, self.outside[0].node),
            gossip.Left(node, incarnation),
            gossip.SyncRequest(0, 0, 1, (record,)),
        ]
        return rng.choice(claims)


class WorkersStory:
    """The two, one after the other."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self._show, self._raft, self._gossip = show, LyingInRaft(seed), LyingInGossip(seed)

    @property
    def trace(self) -> str:
        return sha256(f"{self._raft.cluster.trace} {self._gossip.cluster.trace_hash()}".encode()).hexdigest()

    @property
    def lived(self) -> float:
        return self._raft.cluster.now + self._gossip.cluster.now

    def run(self) -> None:
        self._raft.run()
        self._show(f"{dict(self._raft.cluster.check.events)}")
        self._gossip.run()
