"""Two hosts in one process with a service, whose containers print what a test has them print."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec
import trio

from node.api.sockets.merged_logs import MergedLogs
from node.capabilities.logs.part import LogKeeper
from node.commands import SetContainerDesired
from node.engine.memory import MemoryEngine
from node.peers.stream_ends import StreamEnd
from node.peers.stream_messages import StreamMessage, StreamRequest
from node.peers.streams import StreamFailed, Streams
from node.ports import OUT, ContainerSpec
from tests.fakes import states
from tests.fakes.consensus import run_here
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Client, make_service, make_stack
from tests.node.api.resources.test_methods import add_container, report


class NoLink:
    """Each host is asked directly."""

    async def open_unpooled(self, node: object) -> Any:
        raise AssertionError("each host is asked directly")


class Counted:
    """A stream whose messages are counted."""

    def __init__(self, stream: StreamEnd, scene: LogScene) -> None:
        self._stream = stream
        self._scene = scene

    async def send(self, message: StreamMessage) -> None:
        await self._stream.send(message)

    async def receive(self) -> StreamMessage | None:
        message = await self._stream.receive()
        self._scene.read += 1
        return message


class LogScene:
    """The hosts, and the streams to them."""

    def __init__(self) -> None:
        self.replica = FakeReplica(open_access=True)
        self.engines: dict[int, MemoryEngine] = {}
        self.streams: dict[int, Streams] = {}
        self.keepers: dict[int, LogKeeper] = {}
        self.cut: dict[int, str] = {}
        """Hosts that cannot be reached, and why."""
        self.silent: set[int] = set()
        """Hosts that answer only after a long time."""
        self.read = 0
        """How many messages the hosts got rid of."""
        self.client = Client(self.replica, logs=MergedLogs(self, self.replica))
        self.names: dict[int, str] = {}
        """By the container's id: its name in the engine."""

    async def run(self) -> LogScene:
        for number in (1, 2):
            admitted = self.replica.apply(states.admit(number))
            engine = self.engines[admitted.id] = MemoryEngine(self.replica.now_ms)
            self.streams[admitted.id] = Streams(states.node_id(number), self.replica, engine, NoLink())
        self.stack = await make_stack(self.client)
        made = await make_service(self.client, self.stack, startOnCreate=True, scale=3)
        self.service = int(made["id"][2:])
        return self

    @asynccontextmanager
    async def keeping(self, folder: Path) -> AsyncIterator[None]:
        """Keep the logs of removed containers during the block, in a folder for each host."""
        async with trio.open_nursery() as nursery:
            for host_id, engine in self.engines.items():
                keeper = LogKeeper(self.replica, engine, folder / str(host_id), self.replica.now_ms, run_here)
                self.keepers[host_id], self.streams[host_id].serve_kept_logs = keeper, keeper.serve
                await nursery.start(keeper.run)
            yield
            nursery.cancel_scope.cancel()

    @asynccontextmanager
    async def open(self, host_id: int, request: StreamRequest) -> AsyncIterator[StreamEnd]:
        if host_id in self.cut:
            raise StreamFailed(self.cut[host_id])
        if host_id in self.silent:
            await trio.sleep(30)
        async with self.streams[host_id].open(host_id, request) as stream:
            yield Counted(stream, self)

    async def add(self, host_id: int) -> int:
        """Run one more container."""
        number = add_container(self.replica, self.service, host_id, number=len(self.names) + 1)
        engine = self.engines[host_id]
        external_id = await engine.create(ContainerSpec(name=f"r-{number}", launch=states.launch()))
        await engine.start(external_id)
        self.names[number] = external_id
        report(self.replica, number, status="running", external_id=external_id, started=1, starts=1)
        return number

    def say(self, number: int, text: str, kind: int = OUT) -> None:
        """Write a line, a second after the one before."""
        self.replica.now += 1000
        self._engine(number).say(self.names[number], text.encode(), kind=kind)

    def exit(self, number: int, code: int) -> None:
        """End a container, and have its host report that."""
        self._engine(number).exit(self.names[number], code)
        self._report(number, status="exited", exit_code=code)

    async def start(self, number: int) -> None:
        """Start it again."""
        await self._engine(number).start(self.names[number])
        starts = self.replica.state.containers[number].seen.starts + 1
        self._report(number, status="running", exit_code=None, starts=starts)

    async def remove(self, number: int, *, reports: bool = True) -> None:
        self.replica.apply(SetContainerDesired(id=number, desired="removed", why="test"))
        row = self.replica.state.containers[number]
        if keeper := self.keepers.get(row.host_id or 0):
            await keeper.keep(row.uuid, self.names[number])
        await self._engine(number).remove(self.names[number])
        if reports:
            report(self.replica, number, status="gone")

    def _report(self, number: int, **seen: Any) -> None:
        before = self.replica.state.containers[number].seen
        report(self.replica, number, **msgspec.structs.asdict(msgspec.structs.replace(before, **seen)))

    def _engine(self, number: int) -> MemoryEngine:
        host_id = self.replica.state.containers[number].host_id
        assert host_id is not None
        return self.engines[host_id]
