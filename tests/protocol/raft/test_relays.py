"""The tree of relays in a large group: who hears what, from whom, and what happens when members fail."""

from collections import Counter, defaultdict, deque
from dataclasses import replace
from random import Random

import pytest

from protocol.ids import Index, NodeId, Term
from protocol.raft.core import Raft
from protocol.raft.messages import (
    AppendRequest,
    RaftMessage,
    Relayed,
    RelayReply,
    SnapshotChunk,
    Span,
    decode_message,
    encode_message,
    make_config,
)
from protocol.raft.vocabulary import DEFAULT_LIMITS, ConfigRefused, HardState, Limits, SavedState, Snapshot
from tests.protocol.raft.members import TIMING, A, B, C, D, accepted, heartbeat, make_entries, make_leader, make_raft
from tests.sim.raft_parts import Disk

FAN_OUT, BEAT = DEFAULT_LIMITS.fan_out, TIMING.heartbeat_interval


class LargeGroup:
    """Five voters and many learners on a network without delay.  The learners start with empty disks."""

    def __init__(self, size: int, limits: Limits = DEFAULT_LIMITS) -> None:
        self.rng, self.now, self._limits = Random(size), 0.0, limits
        nodes = [NodeId(f"{self.rng.getrandbits(128):032x}") for _ in range(size)]
        self.voters, self.learners = nodes[:5], nodes[5:]
        first = make_entries(1, config=make_config(self.voters, self.learners))
        self.cores: dict[NodeId, Raft] = {}
        self.disks: dict[NodeId, Disk] = {}
        self.cut: set[frozenset[NodeId]] = set()
        self.gossiped_down: set[NodeId] = set()
        self.called: dict[NodeId, set[NodeId]] = defaultdict(set)
        """To whom each member has sent requests."""
        self.chunks_from = Counter[NodeId]()
        for node in nodes:
            self.start(node, SavedState(HardState(Term(1)), None, first) if node in self.voters else SavedState())
        self.run(4)

    def start(self, node: NodeId, saved: SavedState) -> None:
        rng, is_down = Random(node), self.gossiped_down.__contains__
        core = Raft(node, saved=saved, rng=rng, now=self.now, limits=self._limits, is_down=is_down)
        self.cores[node], self.disks[node] = core, Disk(saved)

    @property
    def leader(self) -> Raft:
        return next(core for core in self.cores.values() if core.is_leader)

    def children_of(self, node: NodeId) -> list[NodeId]:
        return [each for each, core in self.cores.items() if core.parent == node]

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while (core := min(self.cores.values(), key=lambda each: each.wake_at)).wake_at <= end:
            self.now = max(self.now, core.wake_at)
            core.handle_timer(self.now)
            self.settle(core)
        self.now = end

    def write(self) -> set[NodeId]:
        """Propose a command, and return who lacks it when all messages have arrived, without any timer."""
        index, _ = self.leader.propose((b"x",), self.now)
        self.settle(self.leader)
        return {node for node, core in self.cores.items() if core.commit_index < index}

    def settle(self, core: Raft) -> None:
        queue = deque(self._obey(core))
        while queue:
            sender, to, message = queue.popleft()
            if to in self.cores and frozenset((sender, to)) not in self.cut:
                self.cores[to].handle_message(sender, decode_message(encode_message(message)), self.now)
                queue += self._obey(self.cores[to])

    def _obey(self, core: Raft) -> list[tuple[NodeId, NodeId, RaftMessage]]:
        output, disk = core.take_output(), self.disks[core.me]
        disk.write(output)
        for each in output.send:
            if isinstance(each.message, AppendRequest | SnapshotChunk | Relayed):
                self.called[core.me].add(each.to)
            if isinstance(each.message, Relayed) and isinstance(each.message.request, SnapshotChunk):
                self.chunks_from[core.me] += 1
        sent = [(core.me, each.to, each.message) for each in output.send]
        if output.load_snapshot and disk.snapshot is not None:
            core.handle_snapshot_loaded(disk.snapshot, self.now)
            sent += self._obey(core)
        return sent

    def make_snapshots(self) -> None:
        for node, core in self.cores.items():
            meta = core.snapshot_meta(core.applied_index)
            self.disks[node].snapshot = Snapshot(meta, b"state")
            core.handle_snapshot_made(meta, self.now)

    def callees(self) -> dict[NodeId, set[NodeId]]:
        """Return to whom each member sends at the next heartbeat."""
        self.called.clear()
        self.run(1.01 * (self.leader.wake_at - self.now))
        return self.called


@pytest.mark.parametrize("size", [12, 100])
def test_all_get_an_entry_at_once_though_nobody_sends_to_many(size: int) -> None:
    group = LargeGroup(size)
    assert group.write() == set()
    callees = group.callees()
    assert max(len(callees[node]) for node in group.learners) <= FAN_OUT
    assert len(callees[group.leader.me]) == 4 + FAN_OUT
    assert {core.leader for core in group.cores.values()} == {group.leader.me}
    group.run(4 * BEAT)
    peers = group.leader.peers(group.now)
    assert len(peers) == size - 1
    assert {(peer.match, peer.is_caught_up) for peer in peers.values()} == {(group.leader.last_index, True)}


def test_a_small_group_has_no_relays() -> None:
    group = LargeGroup(11)
    assert group.write() == set()
    assert {core.parent for core in group.cores.values()} == {None}
    assert len(group.called[group.leader.me]) == 10


def test_relays_pass_on_only_what_is_committed_and_count_for_no_majority() -> None:
    group = LargeGroup(30)
    leader = group.leader
    group.cut = {frozenset((leader.me, voter)) for voter in group.voters}
    assert group.write() == group.cores.keys()
    assert {group.cores[node].last_index for node in group.learners} == {leader.last_index - 1}


def test_the_tree_heals_when_a_third_is_lost_and_is_no_wider_for_it() -> None:
    group = LargeGroup(90)
    lost = {*group.children_of(group.leader.me), *group.rng.sample(group.learners, 27)}
    for node in lost:
        del group.cores[node]
    assert group.write()
    group.run(10)
    assert group.write() == set()
    callees = group.callees()
    assert max(len(callees[node]) for node in group.learners) <= FAN_OUT
    assert len(callees[group.leader.me]) <= 4 + FAN_OUT + DEFAULT_LIMITS.guests
    well = {node for node, peer in group.leader.peers(group.now).items() if peer.is_caught_up}
    assert well == group.cores.keys() - {group.leader.me}


def test_a_dead_relay_is_replaced_before_those_below_it_miss_the_leader() -> None:
    group = LargeGroup(60)
    del group.cores[group.children_of(group.leader.me)[0]]
    for _ in range(30):
        group.run(BEAT)
        assert None not in {core.leader for core in group.cores.values()}
    assert group.write() == set()


def test_a_broken_connection_replaces_a_relay_at_the_next_heartbeat_by_one_that_gossip_hears() -> None:
    group = LargeGroup(60)
    relay = group.children_of(group.leader.me)[0]
    for node in (relay, *group.children_of(relay)[1:]):
        del group.cores[node]
        group.gossiped_down.add(node)
    group.leader.handle_peer_lost(relay, group.now)
    group.run(BEAT)
    assert group.write() == set()


def test_learners_that_are_cut_off_with_their_relay_know_it() -> None:
    group = LargeGroup(60)
    relay = group.children_of(group.leader.me)[0]
    island = {relay, *group.children_of(relay)}
    group.cut = {frozenset((one, other)) for one in island for other in group.cores.keys() - island}
    group.run(TIMING.relay_timeout + BEAT)
    assert {node for node, core in group.cores.items() if core.leader is None} >= island
    group.gossiped_down |= island
    group.run(3)
    assert {node for node, core in group.cores.items() if core.leader is None} == island
    group.cut = set()
    group.run(3)
    assert group.write() == set()


def test_the_leader_serves_a_learner_that_reaches_nobody_else_and_only_for_as_long() -> None:
    group = LargeGroup(20)
    leader = group.leader.me
    leaf = next(node for node in group.learners if not group.children_of(node))
    group.cut = {frozenset((leaf, other)) for other in group.cores if other != leader}
    for _ in range(60):
        group.run(BEAT)
        assert group.cores[leaf].leader == leader
    assert group.write() == set()
    group.cut = set()
    group.run(2 * TIMING.relay_timeout)
    assert leaf not in group.callees()[leader]


def test_a_relay_that_reaches_only_the_leader_is_replaced() -> None:
    group = LargeGroup(60)
    leader = group.leader.me
    relay = group.children_of(leader)[0]
    group.cut = {frozenset((relay, other)) for other in group.cores if other != leader}
    group.run(8)
    assert group.write() == set()
    assert not group.callees()[relay]


def test_a_new_leader_is_known_to_all_and_the_tree_keeps_its_shape() -> None:
    group = LargeGroup(60)
    old = group.cores.pop(group.leader.me).me
    before = {node: core.parent for node, core in group.cores.items() if core.parent not in (None, old)}
    group.run(2)
    assert {core.leader for core in group.cores.values()} == {group.leader.me}
    assert group.write() == set()
    assert {node: group.cores[node].parent for node in before} == before


def test_snapshots_come_from_relays_also_if_a_whole_span_needs_one() -> None:
    group = LargeGroup(60, replace(DEFAULT_LIMITS, keep_entries=0))
    group.make_snapshots()
    for node in sorted(group.learners)[:20]:
        group.start(node, SavedState())
    group.run(3)
    assert group.write() == set()
    assert group.chunks_from[group.leader.me] <= 3
    assert group.chunks_from.total() >= 20


def test_a_relay_that_replies_but_lags_is_replaced() -> None:
    group = LargeGroup(60, replace(DEFAULT_LIMITS, keep_entries=0))
    group.make_snapshots()
    group.disks[group.leader.me].snapshot = None  # So it never arrives from there.
    relay = group.children_of(group.leader.me)[0]
    group.start(relay, SavedState())
    group.run(5)
    assert group.write() == set()
    assert group.cores[relay].parent != group.leader.me


def test_a_leaf_becomes_a_voter_once_the_leader_itself_has_seen_it_keep_up() -> None:
    group = LargeGroup(60)
    leader = group.leader
    leaf = next(node for node in group.learners if not group.children_of(node))
    config = make_config([*group.voters, leaf], set(group.learners) - {leaf})
    assert leader.peers(group.now)[leaf].is_caught_up
    with pytest.raises(ConfigRefused, match="caught up"):
        leader.propose_config(config, group.now)
    group.run(BEAT)
    leader.propose_config(config, group.now)
    group.run(BEAT)
    assert group.write() == set()
    assert {core.config for core in group.cores.values()} == {config}
    assert group.cores[leaf].parent is None


def test_the_leader_itself_replaces_the_state_of_a_leaf() -> None:
    group = LargeGroup(60)
    group.make_snapshots()
    leaf = next(node for node in group.learners if not group.children_of(node))
    group.disks[leaf].snapshot = None
    group.leader.replace_state(leaf, group.now)
    group.run(1)
    assert group.disks[leaf].snapshot == group.disks[group.leader.me].snapshot
    assert group.write() == set()


def test_a_group_grows_into_a_tree_and_shrinks_out_of_it_without_a_gap() -> None:
    group = LargeGroup(11)
    group.start(D, SavedState())
    for learners, has_relays in (([*group.learners, D], True), (group.learners, False)):
        group.leader.propose_config(make_config(group.voters, learners), group.now)
        for _ in range(30):
            group.run(BEAT)
            assert None not in {group.cores[node].leader for node in learners}
        assert group.write() <= {D} - {*learners}
        assert {group.cores[node].parent is not None for node in learners} == {has_relays}
        assert any(group.cores[node].is_replicating for node in learners) == has_relays


def relayed(term: int, leader: NodeId) -> Relayed:
    return Relayed(heartbeat(term, 1, 1), leader, Index(1), Span(A, A))


def test_a_relay_of_an_earlier_term_is_told_the_later_one() -> None:
    raft = make_raft(1, 2)
    raft.handle_message(C, relayed(1, B), 1.0)
    assert raft.leader is None
    assert [each.message.term for each in raft.take_output().send] == [2]


def test_a_former_leader_does_not_follow_itself() -> None:
    raft = make_raft(1)
    raft.handle_message(C, relayed(1, A), 1.0)
    assert raft.leader is None


def test_the_report_of_a_voter_commits_nothing() -> None:
    raft = make_leader(1)
    raft.handle_message(B, RelayReply(accepted(raft.term, raft.last_index), raft.last_index), 2.0)
    assert raft.commit_index == 0
