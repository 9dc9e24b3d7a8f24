"""The scene of `node volume move`: the real state, planner, agents and movers, on engines in memory.

A database writes numbered rows while people move its volumes back and forth and call moves off.  Daemons are killed,
cables cut, leaders change, disks fill, replicas lag and answers are lost, at any instant.  The database never runs
twice, and wherever it runs it has each row that it has ever written.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from random import Random
from typing import Any, cast

import trio

from node import commands as c
from node.capabilities.volumes.mover import VolumeMover
from node.capabilities.volumes.standbys.transfer import SnapshotTransfers
from node.engine.memory import MemoryEngine
from node.engine.memory_copier import MemoryCopier
from node.host.agent import Agent
from node.model import Done, Refused, RefusedError, State
from node.peers.stream_ends import MemoryStreamEnd, StreamClosed, memory_stream
from node.peers.stream_messages import Ended, ReceiveSnapshot
from node.peers.streams import StreamFailed
from node.plan.leader.rounds import ClusterView, Planner
from node.ports import EngineError
from node.replica_ports import Unavailable
from node.runtime.error_groups import first_error
from node.state.apply import apply
from node.state.tables.volume_moves import open_moves
from node.state.volumes.migration_groups import migration_groups_on
from node.volume_ports import CopyPass
from tests.fakes.states import grown, launch, node_id, searches, with_service, with_stack
from tests.sim.cluster import run_seeded

FOLDER = "/rows"


def now_ms() -> int:
    return 100_000 + int(1000 * trio.current_time())


class SlowCopier(MemoryCopier):
    """Takes time after it has read the files."""

    async def copy(self, job: CopyPass, receive: Any, send: Any) -> bytes:
        digest = await super().copy(job, receive, send)
        await trio.sleep(0 if job.sends else 1)
        return digest


class FillingEngine(MemoryEngine):
    """Its disk may be full."""

    is_full = False

    def copier(self) -> MemoryCopier:
        async def fail(*arguments: Any) -> bytes:
            raise EngineError("failed", "No space left on device")

        made = SlowCopier(self.named_volumes, self.volumes, self.volume_makers)
        if self.is_full:
            cast(Any, made).copy = fail
        return made


class MovingHost:
    """A host: its engine, and its daemon with a replica of the story's log."""

    def __init__(self, story: MovesStory, number: int) -> None:
        self.story, self.id, self.engine = story, number, FillingEngine(now_ms)
        self.applied, self.is_cut = 0, False
        self.daemon: trio.Nursery | None = None
        self.ends: list[MemoryStreamEnd] = []

    @property
    def state(self) -> State:
        return self.story.log[self.applied]

    @property
    def is_current(self) -> bool:
        return not self.is_cut and self.applied == len(self.story.log) - 1

    @property
    def stale_since(self) -> int | None:
        return 1 if self.is_cut else None

    async def run(self) -> None:
        while True:
            async with trio.open_nursery() as self.daemon:
                self.agent = self.make_agent(self.daemon)
                self.transfers = SnapshotTransfers(node_id(self.id), self, self.engine, self.open_stream, now_ms)
                self.mover = VolumeMover(
                    node_id(self.id), self, self.engine, self.agent, self.open_stream, self.transfers
                )
                self.loops = self.make_loops()
                for part in (self.agent, *self.loops):
                    self.daemon.start_soon(part.run)
                self.daemon.start_soon(self._follow)
            # The disk knows of a commit only with the next entry.
            self.daemon, self.applied = None, max(0, self.applied - 1)
            await trio.sleep(self.story.rng.choice([0.1, 3]))

    def make_agent(self, daemon: trio.Nursery) -> Agent:
        return Agent(node_id(self.id), cast(Any, self), self.engine, now_ms=now_ms)

    def make_loops(self) -> list[Any]:
        return [self.mover]

    async def _follow(self) -> None:
        while True:
            await trio.sleep(self.story.rng.choice([0.1, 0.1, 0.5]))
            self.catch_up(len(self.story.log) - 1)

    def catch_up(self, index: int) -> None:
        if not self.is_cut and index > self.applied:
            self.applied = index
            self.agent.wakeup.set()
            for each in self.loops:
                each.part.wake()

    def break_streams(self) -> None:
        while self.ends:
            self.ends.pop().close()

    async def submit(self, command: c.AnyCommand, *, timeout: float = 10.0) -> Done:
        await trio.sleep(self.story.rng.random() / 5)
        result = None if self.is_cut else self.story.commit(command)
        index = len(self.story.log) - 1
        await trio.sleep(self.story.rng.random() / 5)
        if result is None or self.is_cut:
            await trio.sleep(2)
            raise Unavailable("no leader has answered")
        self.catch_up(index)
        if isinstance(result, Refused):
            raise RefusedError(result.code, result.message)
        return result

    @asynccontextmanager
    async def open_stream(self, host_id: int, request: Any) -> AsyncIterator[MemoryStreamEnd]:
        other, (ours, theirs) = self.story.hosts[host_id - 1], memory_stream()
        if self.is_cut or other.is_cut or other.daemon is None:
            raise StreamFailed("it cannot be reached")
        self.ends += (ours, theirs)
        other.ends += (ours, theirs)
        other.daemon.start_soon(other.serve, request, theirs)
        try:
            yield ours
        finally:
            ours.close()

    async def serve(self, request: Any, stream: MemoryStreamEnd) -> None:
        ended = Ended(error="cut")
        try:
            try:
                receiver: Any = self.transfers if isinstance(request, ReceiveSnapshot) else self.mover
                ended = await receiver.receive(request, stream)
            except* (EngineError, StreamFailed, StreamClosed) as errors:
                ended = Ended(error=repr(first_error(errors)))
            with suppress(StreamClosed):
                await stream.send(ended)
        finally:
            stream.close()


class MovesStory:
    """One seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self.seed, self.rng, self.show = seed, Random(seed), show
        database = launch(data_volumes=("settings:/settings", FOLDER))
        self.log = [with_service(with_stack(grown(3)), "db", launch=database)]
        self.planner = Planner()
        self.hosts: Sequence[MovingHost] = [MovingHost(self, number) for number in (1, 2, 3)]
        self.rows: set[str] = set()
        self.runs_on: int | None = None
        self.lived = 0.0

    @property
    def trace(self) -> str:
        return f"{len(self.log)} {len(self.rows)}"

    def run(self) -> None:
        run_seeded(self.seed, self._live)

    def commit(self, command: c.AnyCommand) -> Done | Refused:
        applied = apply(self.log[-1], command, at=now_ms())
        self.log.append(applied.state)
        self.show(f"{trio.current_time():.2f} {command} -> {applied.result}")
        return applied.result

    async def _live(self) -> None:
        async with trio.open_nursery() as nursery:
            for task in (self._lead_and_write, *(host.run for host in self.hosts)):
                nursery.start_soon(task)
            await trio.sleep(5)
            for _ in range(8):
                self._move()
                await trio.sleep(self.rng.uniform(0, 5))
                await self.rng.choice([self._cut, self._cut, self._kill, self._kill, self._fill, self._cancel])()
                await self._settle()
            source = self.runs_on
            self._move()
            await self._settle()
            assert self.runs_on != source, (
                f"a move without faults fails: {self.log[-1].hosts[source or 0].volume_moves}"
            )
            self.lived = trio.current_time()
            nursery.cancel_scope.cancel()

    async def _lead_and_write(self) -> None:
        while True:
            await trio.sleep(0.1)
            self.planner = Planner() if self.rng.random() < 0.02 else self.planner
            for search in searches(self.log[-1]):
                self.commit(search)
            for command in self.planner.round(self.log[-1], ClusterView(), now_ms(), self.rng).commands:
                self.commit(command)
            running = [(host, one) for host in self.hosts for one in host.engine._held.values()]
            running = [(host, one) for host, one in running if one.seen.status == "running"]
            assert len(running) <= 1, "the database runs twice"
            self.runs_on = running[0][0].id if running else None
            for host, one in running:
                assert host.engine.volumes[one.mounts[FOLDER]] == self.rows, f"it runs on h{host.id} without some rows"
                self.rows.add(row := f"{FOLDER}/{len(self.rows)}")
                host.engine.touch(one.seen.external_id, row)

    def _move(self) -> None:
        state = self.log[-1]
        source = state.hosts[self.runs_on or 0]
        target = self.rng.choice([host.id for host in self.hosts if host.id != source.id])
        (cargo,) = migration_groups_on(state, source)
        uuid = f"move-{len(self.log)}"
        asked = c.MoveVolume(uuid=uuid, host_id=source.id, target_id=target, volumes=cargo.volumes, overwrites=True)
        assert isinstance(result := self.commit(asked), Done), result

    async def _settle(self) -> None:
        """Whatever has happened, the database runs again, and no incomplete copy is left."""
        with trio.move_on_after(60):
            while self.runs_on is None or any(host.holds for host in self.log[-1].hosts.values()):
                await trio.sleep(1)
            await trio.sleep(2)
        assert self.runs_on is not None, "the database stays stopped"
        for host in self.hosts:
            row = self.log[-1].hosts[host.id]
            assert not row.holds, f"{row.name} holds its volumes for ever"
            copies = set() if host.id == self.runs_on else host.engine.volumes.keys() - {*row.outdated_volumes}
            assert not copies, f"{row.name} has a copy that passes for current data"

    async def _cut(self) -> None:
        host = self.rng.choice(self.hosts)
        host.is_cut = True
        host.break_streams()
        if self.rng.random() < 0.3:
            await self._kill(host)
        await trio.sleep(self.rng.choice([0.3, 20]))
        host.is_cut = False

    async def _kill(self, host: MovingHost | None = None) -> None:
        host = host or self.rng.choice(self.hosts)
        if host.daemon is not None:
            host.daemon.cancel_scope.cancel()
        await trio.lowlevel.checkpoint()

    async def _fill(self) -> None:
        engine = self.rng.choice(self.hosts).engine
        engine.is_full = True
        await trio.sleep(3)
        engine.is_full = False

    async def _cancel(self) -> None:
        for uuid, (source, _) in open_moves(self.log[-1].hosts).items():
            self.commit(c.CancelVolumeMove(uuid=uuid, host_id=source.id))
        await trio.lowlevel.checkpoint()
