"""Whole nodes in virtual time, whose clocks are all set back."""

import pytest
import trio

from node.state.clock import MAX_BACK_MS
from tests.sim.test_read_only import QuietStory
from tests.tiers import seeds


async def set_back_two_hours(cluster, _):
    for host in cluster.members():
        host.skew_ms -= 2 * 3_600_000
    await trio.sleep(15)
    consensus = cluster.leader().life.consensus
    assert max(row.since for row in consensus.state.hosts.values()) <= consensus.time_ms() + MAX_BACK_MS


@pytest.mark.parametrize("seed", seeds(3))
def test_timers_are_rewound_and_the_cluster_settles(seed):
    QuietStory(seed, set_back_two_hours).run()
