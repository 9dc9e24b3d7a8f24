"""Whole nodes in virtual time, of which one has a disk that is full or fails: when another votes or leads instead."""

from collections.abc import Awaitable, Callable

import pytest
import trio

from node.commands import SetSetting
from node.plan.host.problems import HEALTHY_AFTER
from node.plan.leader.quotas.log_limit import LAST_RETRY
from protocol.ids import NodeId
from protocol.raft.voters import REPLACE_AFTER
from tests.sim.cluster import Cluster, SimHost
from tests.sim.cluster_clients import persist
from tests.sim.cluster_story import Story
from tests.sim.faults import Scenario
from tests.tiers import variants

HOSTS, VOTERS = 4, 3


class QuietStory(Story):
    """A cluster of HOSTS hosts in which nothing goes wrong but what `scene` does."""

    def __init__(self, seed: int, scene: Callable[[Cluster, SimHost], Awaitable[None]]) -> None:
        super().__init__(Scenario(seed, "calm", (HOSTS, HOSTS), 0.0))
        self._scene = scene

    async def _live_among(self, nursery: trio.Nursery) -> None:
        self.cluster.found()
        async with trio.open_nursery() as people:
            self.acts.people = people
            for _ in range(HOSTS - 1):
                self.acts.join()
            while len(self.cluster.members()) < HOSTS:
                await trio.sleep(0.1)
            await self._wait_settled()
            leader = self.cluster.leader()
            assert leader is not None
            others = [host for host in self.cluster.members() if host.node in voters(self.cluster) - {leader.node}]
            people.start_soon(self._write)
            await self._scene(self.cluster, self.rng.choice(others))
            people.cancel_scope.cancel()
        await self._wait_settled()

    async def _write(self) -> None:
        """Change something all the time: a full disk shows when it is to save something."""
        while True:
            await persist(self.cluster, self.rng, SetSetting(name="test", value=str(self.rng.random())))
            await trio.sleep(0.5)


def voters(cluster: Cluster) -> set[NodeId]:
    """Return who votes as the leader knows it."""
    leader = cluster.leader()
    assert leader is not None
    assert leader.life is not None
    return set(leader.life.consensus.raft.config.voters)


async def fail(host: SimHost, seconds: float) -> None:
    host.disk.trouble = "full"
    await trio.sleep(seconds)
    host.disk.trouble = None


async def stay_full(cluster: Cluster, host: SimHost) -> None:
    """The disk of a voter is full: the spare host takes its vote, and keeps it."""
    host.disk.trouble = "full"
    await trio.sleep(REPLACE_AFTER - 5)
    assert host.node in voters(cluster)
    await trio.sleep(15)
    assert host.node not in voters(cluster)
    assert len(voters(cluster)) == VOTERS
    replaced = voters(cluster)
    host.disk.trouble = None
    await trio.sleep(HEALTHY_AFTER + 10)
    assert voters(cluster) == replaced


async def fail_by_turns(cluster: Cluster, host: SimHost) -> None:
    """A disk that fails every few seconds is no better."""
    for _ in range(6):
        await fail(host, 2)
        await trio.sleep(8)
    assert host.node not in voters(cluster)
    assert len(voters(cluster)) == VOTERS


async def fail_once(cluster: Cluster, host: SimHost) -> None:
    """A voter whose disk was full for a moment keeps its vote."""
    before = voters(cluster)
    await fail(host, 5)
    await trio.sleep(60)
    assert voters(cluster) == before


async def lack_room_for_snapshots(cluster: Cluster, host: SimHost) -> None:
    """A leader that can make no snapshot lets another lead before its log is full, and keeps its vote."""
    before, first = voters(cluster), cluster.leader()
    assert first is not None
    assert first.life is not None
    first.disk.free = 0
    await trio.sleep(30)
    assert cluster.leader() not in (None, first)
    assert first.life.consensus.problem == "room"
    assert voters(cluster) == before
    first.disk.free = None
    await trio.sleep(LAST_RETRY + 1)
    assert first.life.consensus.problem is None


@pytest.mark.parametrize("seed", variants([1], [2]))
@pytest.mark.parametrize("scene", variants([stay_full], [fail_by_turns, fail_once, lack_room_for_snapshots]))
def test_vote_of_a_host_whose_disk_fails(scene: Callable[[Cluster, SimHost], Awaitable[None]], seed: int) -> None:
    QuietStory(seed, scene).run()
