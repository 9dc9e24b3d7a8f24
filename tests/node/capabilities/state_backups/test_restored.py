"""A restored cluster is resumed only when each kept host is back, or is both silent and declared to be off."""

from typing import Literal, get_args

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node.capabilities.state_backups.restored import RestoredHosts
from node.engine.memory import MemoryEngine
from node.model import ClusterRecovery, GivenUpHost, Restore, State
from node.peers.rpc import Contact, LinkDownError, PeerCaller
from node.ports import EngineContainer, EngineError
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.consensus import run_here
from tests.fakes.replica import START, FakeReplica
from tests.fakes.states import grown, node_id
from tests.node.api.client import find_silent
from tests.node.capabilities.state_backups.test_restore import after_restore

Condition = Literal[
    "back",
    "silent",
    "old cluster",
    "other CA",
    "old state",
    "other restore",
    "Docker fails",
    "Docker hangs",
    "daemon hangs",
]
REASONS: dict[Condition, str] = {
    "old cluster": "it belongs to the old cluster",
    "old state": "it does not have the restored state",
    "other restore": "it does not have the restored state",
    "other CA": "the daemon at its address has another CA; stop it, or see `node host readmit` if it missed a rotation",
    "Docker fails": "its Docker does not list the containers (the socket is gone)",
    "Docker hangs": "its Docker does not list the containers (no answer within 8 s)",
    "daemon hangs": "no answer within 11 s",
}
CONTACTS: dict[Condition, Contact] = {"silent": "silent", "old cluster": "refuses", "other CA": "other CA"}


def restored_state(generation: int) -> State:
    state = after_restore(grown(2), is_paused=True)
    recovery = ClusterRecovery(generation=generation, founder=node_id(1))
    return replace(state, cluster=replace(state.cluster, recovery=recovery))


class SecondHost(MemoryEngine):
    """The host h2 in a given condition: its Docker, and the link over which h1 reaches it."""

    def __init__(self, condition: Condition) -> None:
        super().__init__(lambda: START)
        self.condition = condition
        restored = restored_state(2)
        own = {"old state": grown(2), "other restore": restored_state(1)}.get(condition, restored)
        self.first = RestoredHosts(
            node_id(1), FakeReplica(restored), MemoryEngine(lambda: START), self, run_here, find_silent
        )
        self.first.contact = lambda node: CONTACTS.get(condition, "answers")
        self.second = RestoredHosts(node_id(2), FakeReplica(own), self, self, run_here, find_silent)

    async def list_containers(self) -> tuple[EngineContainer, ...]:
        if self.condition == "Docker fails":
            raise EngineError("failed", "the socket is gone")
        await trio.sleep(3600 if self.condition == "Docker hangs" else 5)
        return ()

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        host = self.first if node == node_id(1) else self.second
        if host is self.second and self.condition in CONTACTS:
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


@pytest.mark.parametrize("is_declared_off", [False, True])
@pytest.mark.parametrize("contact", ["silent", "other CA", "answers"])
async def test_given_up_host_that_runs_again_is_awaited(
    autojump_clock: MockClock, contact: Contact, is_declared_off: bool
) -> None:
    async def probe(node: NodeId, where: tuple[str, int]) -> Contact:
        await trio.sleep(1)
        return contact if (node, where) == (node_id(3), ("192.0.2.3", 1)) else "silent"

    first, state = SecondHost("back").first, restored_state(2)
    old = GivenUpHost(node=node_id(3), name="h3", address="192.0.2.3", peer_port=1)
    cluster = replace(state.cluster, restore=Restore(at=START, is_paused=True, given_up=(old,)))
    first.replica, first.probe = FakeReplica(replace(state, cluster=cluster)), probe
    plan = await first.plan_resume(["h3"] if is_declared_off else [])
    may_resume = contact == "silent" or (contact == "other CA" and is_declared_off)
    assert plan.awaited == ([] if may_resume else ["h3"])
