"""Hosts tell each other of their volumes, and remove them for each other."""

from collections.abc import Mapping

import pytest
import trio
from trio.testing import MockClock

from node.capabilities.volumes.inventory import VolumeInventory
from node.engine.memory import MemoryEngine
from node.peers.rpc import PeerCaller
from node.ports import EngineError, EngineVolume
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, node_id
from tests.node.engine.contract import spec_of


class LargeEngine(MemoryEngine):
    """Needs a minute to measure its volumes."""

    measurements = 0

    async def measure_volumes(self) -> Mapping[str, int]:
        self.measurements += 1
        await trio.sleep(60)
        return await super().measure_volumes()


class Hosts:
    """h1 asks h2, which has the volume db."""

    def __init__(self) -> None:
        replica = FakeReplica(grown(2))
        self.host = replica.state.hosts[2]
        self.engine = LargeEngine(replica.now_ms, named_volumes={"db": EngineVolume("db", True, 7)})
        self.asker, self.asked = (VolumeInventory(replica, self.engine, self) for number in (1, 2))

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        return await self.asked.part.handlers[kind](PeerCaller(node_id(1), "192.0.2.1"), payload)


async def test_sizes_that_take_long_come_with_a_later_answer_and_are_seldom_measured(autojump_clock: MockClock) -> None:
    hosts, sizes = Hosts(), []
    async with trio.open_nursery() as nursery:
        await nursery.start(hosts.asked.run)
        for _ in range(3):
            await hosts.asker.refresh([hosts.host])
            sizes.append(hosts.asker.latest(2)["db"].size_bytes)
            await trio.sleep(100)
        nursery.cancel_scope.cancel()
    assert (sizes, hosts.engine.measurements) == ([None, 7, 7], 1)


async def test_other_host_removes_a_volume_unless_its_docker_refuses() -> None:
    hosts = Hosts()
    container = await hosts.engine.create(spec_of("a", "a", "c", said={"data_volumes": ("db:/db",)}))
    with pytest.raises(EngineError, match="in use"):
        await hosts.asker.remove(hosts.host, "db")
    await hosts.engine.remove(container)
    await hosts.asker.remove(hosts.host, "db")
    assert not hosts.engine.named_volumes
