"""An API in front of three hosts with engines in memory, which answer questions about their volumes."""

from node.capabilities.volumes.inventory import VolumeInventory
from node.engine.memory import MemoryEngine
from node.model import State
from node.peers.rpc import LinkDownError, PeerCaller
from node.ports import EngineVolume
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, node_id, with_stack
from tests.node.api.client import Client

PROJECT = "/v1/projects/1a5"


class Site:
    """Three hosts, of which the numbers in `holders` have the volume `db`."""

    def __init__(self, *holders: int, state: State | None = None) -> None:
        self.replica = FakeReplica(state or with_stack(grown(3)))
        self.engines = {node_id(number): MemoryEngine(self.replica.now_ms) for number in (1, 2, 3)}
        for number in holders:
            self.engines[node_id(number)].named_volumes = {"db": EngineVolume("db", False)}
        self.client = Client(self.replica, is_local=True, volumes=self.inventory(node_id(1)))

    def inventory(self, node: NodeId) -> VolumeInventory:
        return VolumeInventory(self.replica, self.engines[node], self)

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        if node not in self.engines:
            raise LinkDownError("no route")
        return await self.inventory(node).part.handlers[kind](PeerCaller(node_id(1), "192.0.2.1"), payload)
