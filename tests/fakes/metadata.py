"""The metadata server of host h1, on a bridge in memory."""

from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import msgspec
import trio

from node.api.serving import container_route
from node.api.sockets.feed import Feed
from node.capabilities.metadata.server import MetadataServer
from node.engine.memory import MemoryEngine
from node.http.server.messages import Request, Response
from node.model import State
from node.network.overlay.address_guard import AddressGuard, ContainerRun, FoundPorts
from node.peers.streams import Streams
from node.plan.host.bridge_rules import BridgeLink, BridgeRules
from node.plan.host.waking import changed_topics
from tests.fakes.replica import FakeReplica
from tests.fakes.sealed import PRIVATE
from tests.fakes.states import node_id
from tests.node.api.client import context_of
from tests.node.api.sockets.test_streaming import NoLink

SIGNING_KEY = b"l" * 32
"""Not the one of sessions, as after a rotation."""


async def at_once(work: Callable[..., Any], *arguments: object) -> Any:
    return work(*arguments)


class Silence(trio.abc.Listener[trio.abc.Stream]):
    async def accept(self) -> trio.abc.Stream:
        await trio.sleep_forever()

    async def aclose(self) -> None:
        pass


@dataclass(slots=True)
class BridgeInMemory:
    """Implements Bridge."""

    rules: BridgeRules | None = None
    error: OSError | None = None
    macs: Collection[str] = ()
    """The MAC addresses behind its ports."""

    async def listen(self) -> trio.abc.Listener[trio.abc.Stream]:
        if self.error is not None:
            raise self.error
        return Silence()

    async def has_rules(self) -> bool:
        return self.rules is not None

    async def find_ports(self, runs: Collection[ContainerRun]) -> FoundPorts:
        return BridgeLink("corral0", ""), {run: BridgeLink("veth", run.mac) for run in runs if run.mac in self.macs}

    async def load(self, rules: BridgeRules) -> bool:
        if self.error is not None:
            raise self.error
        self.rules = rules
        return True

    async def watch(self, wake: Callable[[], None]) -> None:
        await trio.sleep_forever()


@dataclass(slots=True)
class MetadataHost:
    """The two parts, with what they work on."""

    replica: FakeReplica
    bridge: BridgeInMemory = field(default_factory=BridgeInMemory)
    engine: MemoryEngine = field(init=False)
    guard: AddressGuard = field(init=False)
    server: MetadataServer = field(init=False)

    def __post_init__(self) -> None:
        me, replica = node_id(1), self.replica
        self.engine = MemoryEngine(replica.now_ms)
        self.guard = AddressGuard(me, replica, self.bridge, at_once)
        self.guard.note(())
        feed, streams = Feed(replica.now_ms, lambda: replica.applied_index), Streams(me, replica, self.engine, NoLink())
        self.server = MetadataServer(
            me,
            replica,
            self.guard,
            lambda: SIGNING_KEY,
            lambda: container_route(context_of(replica), feed, streams),
            PRIVATE,
        )
        replica.listeners.append(self._wake)

    def _wake(self, state: State, changes: Any) -> None:
        for part in (self.guard.part, self.server.part):
            if part.wake and changed_topics(node_id(1), None, state, changes) & {*part.wakes_on}:
                part.wake()

    def address(self, name: str) -> str:
        return next(row.address or "" for row in self.replica.state.containers.values() if row.name == name)

    async def ask(self, client: str, target: str, method: str = "GET", **headers: str) -> Response:
        path, _, query = target.partition("?")
        return await self.server.handle(Request(method, path, query, tuple(headers.items()), client=client))

    async def text(self, name: str, target: str) -> str:
        """Return what a container is told."""
        return (await self.ask(self.address(name), target)).body.decode()

    async def json(self, name: str, target: str) -> Any:
        return msgspec.json.decode((await self.ask(self.address(name), target, accept="application/json")).body)


@asynccontextmanager
async def serving(state: State, bridge: BridgeInMemory | None = None) -> AsyncIterator[MetadataHost]:
    host = MetadataHost(FakeReplica(state), bridge or BridgeInMemory())
    async with trio.open_nursery() as nursery:
        await nursery.start(host.guard.run)
        await nursery.start(host.server.run)
        yield host
        nursery.cancel_scope.cancel()
