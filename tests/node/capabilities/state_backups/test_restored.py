"""A restored cluster is resumed only when each kept host is back, or is both silent and declared to be off."""

from typing import Literal, get_args

import pytest
import trio
from trio.testing import MockClock

from node.capabilities.state_backups.restored import RestoredHosts
from node.engine.memory import MemoryEngine
from node.peers.rpc import LinkDownError, PeerCaller
from node.ports import EngineContainer, EngineError
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.consensus import run_here
from tests.fakes.replica import START, FakeReplica
from tests.fakes.states import grown, node_id
from tests.node.capabilities.state_backups.test_restore import after_restore

Condition = Literal["back", "silent", "old cluster", "old state", "Docker fails", "Docker hangs", "daemon hangs"]
REASONS: dict[Condition, str] = {
    "old cluster": "it belongs to the old cluster",
    "old state": "it does not have the restored state",
    "Docker fails": "its Docker does not list the containers (the socket is gone)",
    "Docker hangs": "its Docker does not list the containers (no answer within 8 s)",
    "daemon hangs": "no answer within 11 s",
}


class SecondHost(MemoryEngine):
    """The host h2 in a given condition: its Docker, and the link over which h1 reaches it."""

    def __init__(self, condition: Condition) -> None:
        super().__init__(lambda: START)
        self.condition = condition
        restored = after_restore(grown(2), is_paused=True)
        own = grown(2) if condition == "old state" else restored
        self.first = RestoredHosts(node_id(1), FakeReplica(restored), MemoryEngine(lambda: START), self, run_here)
        self.first.unknown_to = lambda: [node_id(2)] if condition == "old cluster" else []
        self.first.is_reachable = lambda node: condition != "silent"
        self.second = RestoredHosts(node_id(2), FakeReplica(own), self, self, run_here)

    async def list_containers(self) -> tuple[EngineContainer, ...]:
        if self.condition == "Docker fails":
            raise EngineError("failed", "the socket is gone")
        await trio.sleep(3600 if self.condition == "Docker hangs" else 5)
        return ()

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        host = self.first if node == node_id(1) else self.second
        if host is self.second and self.condition in ("silent", "old cluster"):
            raise LinkDownError("the connection is closed")
        if host is self.second and self.condition == "daemon hangs":
            await trio.sleep_forever()
        return await host.part.handlers[kind](PeerCaller(node_id(1), "192.0.2.1"), payload)


@pytest.mark.parametrize("is_declared_off", [False, True])
@pytest.mark.parametrize("condition", get_args(Condition))
async def test_kept_host_is_awaited_unless_it_is_back_or_off(
    autojump_clock: MockClock, condition: Condition, is_declared_off: bool
) -> None:
    plan = await SecondHost(condition).first.plan_resume(["h2"] if is_declared_off else [])
    may_resume = condition == "back" or (condition == "silent" and is_declared_off)
    assert plan.awaited == ([] if may_resume else ["h2"])
    if condition in REASONS:
        assert plan.effects == [f"h2 is not back, although it runs: {REASONS[condition]}"]
