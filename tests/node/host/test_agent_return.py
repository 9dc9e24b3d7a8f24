"""After its start, an agent starts containers only once it knows that they are still its own, or has waited enough."""

from typing import cast

import pytest
import trio
from trio.testing import MockClock

from node.commands import MarkHostDown
from node.consensus.driver import Consensus
from node.engine.memory import MemoryEngine
from node.host.agent import CATCH_UP_TIMEOUT, CATCH_UP_WITH_LEADER, Agent
from tests.fakes.states import grown, node_id, resolved, with_service, with_stack
from tests.node.capabilities.images.test_puller import Replica
from tests.node.plan.leader.services.test_lifecycle import planned


class Returning(Replica):
    is_current = False
    has_state = True


@pytest.mark.parametrize(
    ("is_current", "is_up", "has_leader", "waits"),
    [
        (True, True, True, 0),
        (False, True, False, CATCH_UP_TIMEOUT),
        (False, True, True, CATCH_UP_WITH_LEADER),
        (True, False, True, CATCH_UP_WITH_LEADER),
    ],
)
async def test_first_container_starts_when_the_host_is_up_in_the_latest_state_or_has_waited(
    autojump_clock: MockClock, is_current: bool, is_up: bool, has_leader: bool, waits: float
) -> None:
    replica, ready = Returning(resolved(planned(with_service(with_stack(grown(1)), scale=1)))), trio.Event()
    if not is_up:
        replica.apply(MarkHostDown(id=1, why="test"))
    replica.is_current, replica.leaderless_since = is_current, None if has_leader else 1
    engine, began = MemoryEngine(replica.now_ms), trio.current_time()
    ready.set()
    async with trio.open_nursery() as nursery:
        await nursery.start(Agent(node_id(1), cast(Consensus, replica), engine, ready=ready, now_ms=replica.now_ms).run)
        while not await engine.list_containers() and trio.current_time() < began + waits + 5:
            await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert waits <= trio.current_time() - began <= waits + 2


async def test_host_that_others_refuse_starts_nothing_until_they_stop(autojump_clock: MockClock) -> None:
    """It was removed while it was down, so its database runs elsewhere."""
    replica = Returning(resolved(planned(with_service(with_stack(grown(1)), scale=1))))
    replica.leaderless_since = 1
    engine, refused_by = MemoryEngine(replica.now_ms), {node_id(2)}
    consensus = cast(Consensus, replica)
    agent = Agent(node_id(1), consensus, engine, now_ms=replica.now_ms, is_refused=lambda: bool(refused_by))
    async with trio.open_nursery() as nursery:
        await nursery.start(agent.run)
        await trio.sleep(2 * CATCH_UP_WITH_LEADER)
        assert not await engine.list_containers()
        refused_by.clear()
        await trio.sleep(2)
        assert await engine.list_containers()
        nursery.cancel_scope.cancel()
