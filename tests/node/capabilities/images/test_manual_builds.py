"""The search for manual builds in an environment that is large enough to delegate it."""

import trio
from trio.testing import MockClock

from node.capabilities.images.manual_builds import MAX_DIRECT_HOSTS, ManualBuildFinder
from node.engine.memory import MemoryEngine
from node.peers.rpc import LinkDownError, PeerCaller
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, node_id

HOSTS = 2 * MAX_DIRECT_HOSTS
BUILDER = 7


class Environment:
    """Hosts whose replies take one second."""

    def __init__(self) -> None:
        replica = FakeReplica(grown(HOSTS))
        self.engines = {node_id(number): MemoryEngine(lambda: 1) for number in range(1, HOSTS + 1)}
        self.finders = {node: ManualBuildFinder(node, replica, engine, self) for node, engine in self.engines.items()}
        self.requests = 0

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        self.requests += 1
        if node not in self.finders:
            raise LinkDownError("no route to host")
        reply = await self.finders[node].part.handlers[kind](PeerCaller(node_id(2), ""), payload)
        await trio.sleep(1)
        return reply

    def build(self) -> None:
        self.engines[node_id(BUILDER)].local_images.tags["app"] = "sha256:" + "a" * 64

    async def assert_finds_build(self, node: NodeId) -> None:
        assert list(await self.finders[node].find("app")) == [BUILDER]


async def test_requests_grow_linearly_when_all_hosts_search_at_once(autojump_clock: MockClock) -> None:
    environment = Environment()
    environment.build()
    async with trio.open_nursery() as nursery:
        for node in environment.finders:
            nursery.start_soon(environment.assert_finds_build, node)
    assert environment.requests <= 3 * HOSTS


async def test_search_never_gets_the_result_of_a_round_that_began_before_it(
    autojump_clock: MockClock, nursery: trio.Nursery
) -> None:
    environment = Environment()
    nursery.start_soon(environment.finders[node_id(2)].find, "app")
    await trio.sleep(0.5)
    environment.build()
    await environment.assert_finds_build(node_id(3))


async def test_host_searches_by_itself_if_the_first_host_is_unreachable(autojump_clock: MockClock) -> None:
    environment = Environment()
    environment.build()
    del environment.finders[node_id(1)]
    await environment.assert_finds_build(node_id(2))
