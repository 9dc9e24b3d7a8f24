"""The scene of a large Raft group: all of the scene `group`, with limits under which relays are several levels deep.

Here single links are cut too, also one way, learners are wiped, gossip errs, and relays are allowed late.  When all is
well again, one lasting fault follows, around which the tree has to grow.
"""

from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import replace
from random import Random

from protocol.ids import NodeId, new_node_id
from protocol.raft.core import Raft
from protocol.raft.messages import AppendRequest, Config, RaftMessage, Relayed, SnapshotChunk, make_config
from protocol.raft.vocabulary import Limits, Timing
from protocol.raft.voters import HostView
from tests.sim.group_scene import BoldStory
from tests.sim.raft_cluster import Cluster
from tests.sim.raft_parts import Member
from tests.sim.raft_story import RECOVERY, draw_limits, draw_timing

SIZES = (8, 10, 12, 12, 16, 25)


class TreeCluster(Cluster):
    """Adds what the driver tells a core about relays, links that work one way, and the rules of the tree."""

    def __init__(self, seed: int, rng: Random, timing: Timing, limits: Limits) -> None:
        super().__init__(seed, rng, timing, limits)
        self.has_gossip = rng.random() < 0.7
        self.slandered = set[NodeId]()
        """Those whom gossip wrongly holds dead."""
        self.one_way = set[tuple[NodeId, NodeId]]()
        """Directions (from, to) in which nothing arrives."""
        self.calls = set[tuple[NodeId, NodeId]]()
        """Who has sent requests to whom."""

    def heal(self) -> None:
        self.one_way, self.slandered = set(), set()
        super().heal()

    def _is_down(self, node: NodeId) -> bool:
        return self.has_gossip and node in self.members and (self.members[node].raft is None or node in self.slandered)

    def _arrival(self, sender: NodeId, to: NodeId, encoded: bytes) -> Callable[[], None]:
        return (lambda: None) if (sender, to) in self.one_way else super()._arrival(sender, to, encoded)

    def _obey(self, member: Member) -> None:
        super()._obey(member)
        if (raft := member.raft) is None:
            return
        most = self.limits.fan_out + (len(raft.config.voters) + 2 * self.limits.guests if raft.is_leader else 0)
        served = 0 if raft._relay is None else len(raft.last_heard())
        self.check.require(served <= most, f"{member.name[:4]} sends to {served} members")

    def _transmit(self, member: Member, to: NodeId, message: RaftMessage) -> None:
        if isinstance(message, AppendRequest | SnapshotChunk | Relayed):
            self.calls.add((member.name, to))
        super()._transmit(member, to, message)


class TreeStory(BoldStory):
    """A group of 8 to 25."""

    recovery = 2 * RECOVERY
    """Snapshots go down level by level."""
    propose_every = 0.15
    cluster: TreeCluster

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._all_vote = False
        names = list(self.cluster.members)
        self._wipeable = names[-(len(names) // 4) :]
        """They never vote: Raft does not bear a voter that forgets at any moment."""
        self._troubles += (self._cut_links, self._cut_links, self._wipe_learner, self._slander, self._lose_child)

    def _make_cluster(self, seed: int) -> TreeCluster:
        rng = self.rng
        small = replace(draw_limits(rng), flat_members=7, fan_out=rng.choice([2, 2, 3]), guests=rng.choice([1, 2]))
        return TreeCluster(seed, rng, draw_timing(rng), small)

    def _draw_names(self) -> list[NodeId]:
        return [new_node_id(self.rng) for _ in range(self.rng.choice(SIZES))]

    def _end(self) -> None:
        self._await_all(self.cluster.members.keys())
        self._check_shape()
        self.rng.choice([self._cut_island, self._lose_third, self._wall_in_relay, super()._end])()

    # Members.

    def _next_config(self, raft: Raft) -> Config | None:
        config = raft.config
        if strangers := sorted(self.cluster.members.keys() - set(config.members)):
            return make_config(config.voters, [*config.learners, *strangers[:: self.rng.choice([1, 3])]])
        return super()._next_config(raft)

    def _look(self, raft: Raft, ready: list[NodeId]) -> HostView:
        return super()._look(raft, [name for name in ready if name not in self._wipeable])

    def _odd_config(self, config: Config) -> Config | None:
        odd = super()._odd_config(config)
        return odd if odd is not None and set(odd.voters).isdisjoint(self._wipeable) else None

    # Trouble.

    def _cut_links(self, one: NodeId) -> None:
        for other in self.rng.sample(sorted(self.cluster.members), self.rng.choice([1, 3, 8])):
            self.cluster.one_way.update(self.rng.sample([(one, other), (other, one)], self.rng.choice([1, 2])))

    def _wipe_learner(self, _: NodeId) -> None:
        self.cluster.wipe(self.rng.choice(self._wipeable))

    def _slander(self, one: NodeId) -> None:
        self.cluster.slandered ^= {one}

    def _lose_child(self, one: NodeId) -> None:
        """The connection to `one` breaks at its parent, and is there again at once."""
        raft = self.cluster.members[one].raft
        if raft is not None and raft.parent is not None:
            self.cluster.act_on(raft.parent, lambda parent: self.cluster.lose_peer(parent, one))

    # When all is well.

    def _leader(self) -> Raft:
        leader = self.cluster.leader()
        assert leader is not None, f"seed {self.cluster.check.seed}: a fault of learners has cost the leader"
        return leader

    def _await_all(self, living: Collection[NodeId], *, is_known: bool = True) -> None:
        """These get every entry; and the leader learns that they have, and that the others have not."""
        cluster, self._is_quiet, end = self.cluster, True, self.cluster.now + self.recovery
        cluster.run_until(cluster.now + cluster.timing.heartbeat_interval)
        cluster.propose(self._leader().me)
        while cluster.now < end:
            cluster.run_until(cluster.now + cluster.timing.heartbeat_interval)
            leader = self._leader()
            behind = [name[:4] for name in living if cluster.members[name].machine.index < leader.last_index]
            peers = leader.peers(cluster.now).items()
            well = {name for name, peer in peers if peer.is_caught_up and peer.match == leader.last_index}
            mistaken = sorted(name[:4] for name in {*well, leader.me} ^ {*living}) if is_known else []
            if not behind and not mistaken:
                self._is_quiet = False
                return
        cluster.check.require(False, f"{behind} lack entries, and the leader is mistaken about {mistaken}")

    def _check_shape(self) -> None:
        """Guests leave, and former parents fall silent: then each member hears exactly one other."""
        cluster, self._is_quiet = self.cluster, True
        cluster.run_until(cluster.now + 2 * cluster.timing.relay_timeout)
        cluster.calls.clear()
        cluster.run_until(cluster.now + 2 * cluster.timing.heartbeat_interval)
        leader, self._is_quiet = self._leader(), False
        callers = Counter(to for _, to in cluster.calls)
        wrong = {name[:4]: callers[name] for name in cluster.members if callers[name] != (name != leader.me)}
        cluster.check.require(not wrong, f"members with other than one parent: {wrong}")
        called = sum(sender == leader.me and to in leader.config.learners for sender, to in cluster.calls)
        cluster.check.require(called <= cluster.limits.fan_out, f"the leader sends to {called} learners")

    def _cut_island(self) -> None:
        """Learners that reach only each other soon know of no leader, and the others of theirs again."""
        cluster, learners, self._is_quiet = self.cluster, self._leader().config.learners, True
        island = set(learners[: self.rng.randint(1, len(learners))])
        cluster.partition(island)
        cluster.run_until(cluster.now + cluster.timing.relay_timeout + 2 * cluster.timing.heartbeat_interval)
        for name in sorted(island):
            raft = cluster.members[name].raft
            cluster.check.require(raft is not None and raft.leader is None, f"{name[:4]} is cut off, and has a leader")
        self._await_all(cluster.members.keys() - island)
        cluster.heal()
        self._await_all(cluster.members.keys())

    def _lose_third(self) -> None:
        """A third of the learners dies for good, relays first."""
        cluster, learners = self.cluster, self._leader().config.learners
        relays = {sender for sender, _ in cluster.calls}
        dead = sorted(learners, key=lambda name: (name not in relays, self.rng.random()))[: len(learners) // 3 + 1]
        for name in dead:
            cluster.kill(name, is_noticed=self.rng.random() < 0.5)
        self._await_all(cluster.members.keys() - dead)

    def _wall_in_relay(self) -> None:
        """One of the leader's children reaches the leader, and nobody else."""
        cluster, leader = self.cluster, self._leader()
        one = self.rng.choice([name for name in leader.config.learners if (leader.me, name) in cluster.calls])
        cluster.cut = {frozenset((one, other)) for other in cluster.members if other != leader.me}
        self._await_all(cluster.members.keys(), is_known=False)
