"""Life in a replica in memory: the real planners plan, and agents that always succeed carry out what is wanted."""

import trio

from node.commands import Batch
from node.plan.leader.rounds import ClusterView
from tests.fakes.planning import plan
from tests.fakes.replica import FakeReplica
from tests.fakes.states import reports

SECOND = 1.0


async def live(replica: FakeReplica) -> None:
    """Go on with whatever has changed, until cancelled."""
    while True:
        state = replica.state
        if commands := plan(state, ClusterView(), replica.now_ms(), replica.rng):
            replica.apply(Batch(commands=commands))
        for report in reports(replica.state):
            replica.apply(report)
        if replica.state is state:
            with trio.move_on_after(SECOND) as pause:  # Some plans wait for a moment, such as the next batch's.
                await replica.wait_changed(state)
            replica.now += 1000 * pause.cancelled_caught
