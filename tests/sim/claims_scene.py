"""The scene of claims on volumes and of fencing: the real state, planner, agents, movers and fences.

Operators move, back up, restore, rescue and scale a database at the same time, and often from an outdated state, while
its host is lost and comes back.  Backups and restores only take time and report.  The volume always has one home, no
task meets a move, only one server runs, and a host that knows that it was replaced runs nothing, even if
its server ignores the stop signal and has a long grace period.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from math import inf
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, cast

import trio
from msgspec.structs import replace

from node import commands as c
from node.host.agent import Agent
from node.membership.fence import Fence
from node.model import Done, Refused, RefusedError, State
from node.plan.host.agent_steps import STOP_TIMEOUT
from node.plan.host.recovery import explain_removed
from node.plan.leader.rounds import ClusterView
from node.ports import ContainerSpec, EngineVolume
from node.replica_ports import Unavailable
from node.state.tables.volume_moves import open_moves
from tests.fakes.consensus import run_here
from tests.fakes.states import admit, done, node_id
from tests.node.state.tables.test_volume_backups import DB, task, with_database
from tests.sim.moves_scene import FillingEngine, MovesStory, MovingHost, now_ms

HOSTS = (1, 2, 3, 4)
FENCE_TIMEOUT = 5.0
SNAPSHOT = (replace(DB, snapshot="a" * 8),)


def homes_in(state: State) -> list[int]:
    return [row.host_id or 0 for row in state.volumes.values() if row.state == "bound"]


class DrainingEngine(FillingEngine):
    """An engine whose servers have an hour to stop, and use all of it while clients keep their sessions open."""

    has_sessions = False

    async def create(self, spec: ContainerSpec) -> str:
        return await super().create(replace(spec, launch=replace(spec.launch, stop_timeout=3600)))

    async def stop(self, external_id: str, timeout: float) -> None:
        if self.has_sessions:
            await trio.sleep(timeout)
        await super().stop(external_id, timeout)


class FenceableHost(MovingHost):
    """A host that also has a fence, and reports on its volume tasks."""

    story: ClaimsStory
    has_state = True
    refused_at = inf
    """When a peer told it that it was removed."""
    engine: DrainingEngine

    def __init__(self, story: ClaimsStory, number: int) -> None:
        super().__init__(story, number)
        self.engine = DrainingEngine(now_ms)

    @property
    def fence_timeout(self) -> float:
        """Seconds after the refusal within which its server must have exited."""
        return FENCE_TIMEOUT + (STOP_TIMEOUT if self.engine.has_sessions else 0)

    @property
    def servers(self) -> int:
        return sum(one.seen.status == "running" for one in self.engine._held.values())

    def make_agent(self, daemon: trio.Nursery) -> Agent:
        fence = Fence(cast(Any, self), self.story.folder / str(self.id), run_here, lambda: self.agent.wakeup.set())
        self.fence = fence
        daemon.start_soon(fence.run)
        daemon.start_soon(self._run_tasks)
        return Agent(node_id(self.id), cast(Any, self), self.engine, now_ms=now_ms, is_fenced=lambda: fence.is_fenced)

    async def _run_tasks(self) -> None:
        while True:
            await trio.sleep(0.5)
            for row in self.state.volume_tasks.values():
                if row.host_id == self.id and row.finished is None:
                    await trio.sleep(self.story.rng.choice([1, 40] if row.dead_host_id else [0, 2]))
                    self.engine.named_volumes.setdefault(DB.name, EngineVolume(DB.name, True, 0))
                    with suppress(RefusedError, Unavailable):
                        await self.submit(c.ReportVolumeTask(node=node_id(self.id), id=row.id, state="done"))


class ClaimsStory(MovesStory):
    """One seed."""

    hosts: Sequence[FenceableHost]

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        super().__init__(seed, show)
        self.log = [done(done(with_database().state, admit(3)), admit(4))]
        self.hosts = [FenceableHost(self, number) for number in HOSTS]
        self.last_up = dict.fromkeys(HOSTS, 0)

    def run(self) -> None:
        with TemporaryDirectory() as folder:
            self.folder = Path(folder)
            super().run()

    def commit(self, command: c.AnyCommand) -> Done | Refused:
        result, state = super().commit(command), self.log[-1]
        assert len(homes := homes_in(state)) == 1, f"the volume is at home on the hosts {homes}"
        moving = {each for source, move in open_moves(state.hosts).values() for each in (source.id, move.target_id)}
        self.last_up |= {host.id: state.last_at for host in state.hosts.values() if host.up}
        for row in state.volume_tasks.values():
            if row.finished is None and state.hosts[row.host_id].removed is None:
                assert row.host_id not in moving, f"a {row.operation} and a move have the volume at the same time"
                assert row.dead_host_id or [row.host_id] == homes, f"a {row.operation} works on an outdated copy"
            elif row.finished and row.dead_host_id and not row.has_failed:
                assert self.last_up[row.dead_host_id] <= row.created, "a host was replaced although it had come back"
        return result

    async def _live(self) -> None:
        async with trio.open_nursery() as nursery:
            for each in (self._lead_and_watch, *(host.run for host in self.hosts)):
                nursery.start_soon(each)
            await trio.sleep(5)
            with trio.move_on_after(150):
                async with trio.open_nursery() as people:
                    people.start_soon(self._operate)
                    people.start_soon(self._lose_hosts)
            for host in self.hosts:
                self._reconnect(host)
            await trio.sleep(60)
            assert sum(host.servers for host in self.hosts) == 1, "the database stays stopped"
            self.lived = trio.current_time()
            nursery.cancel_scope.cancel()

    def _is_member(self, host: FenceableHost) -> bool:
        return node_id(host.id) not in self.log[-1].removed_nodes

    async def _lead_and_watch(self) -> None:
        while True:
            await trio.sleep(0.2)
            lost = frozenset(node_id(host.id) for host in self.hosts if host.is_cut)
            view = ClusterView(dict.fromkeys(lost, 5.0), lost)
            for command in self.planner.round(self.log[-1], view, now_ms(), self.rng).commands:
                self.commit(command)
            assert sum(host.servers for host in self.hosts if self._is_member(host)) <= 1, "the database runs twice"
            for host in self.hosts:
                is_due = trio.current_time() > host.refused_at + host.fence_timeout
                assert not (is_due and host.servers), f"h{host.id} serves although it knows that it was replaced"

    async def _operate(self) -> None:
        while True:
            await trio.sleep(self.rng.expovariate(0.7))
            (home,) = homes_in(self.log[-min(self.rng.choice([1, 1, 10]), len(self.log))])
            other, uuid = self.rng.choice([each for each in HOSTS if each != home]), f"uuid-{len(self.log)}"
            move = c.MoveVolume(uuid=uuid, host_id=home, target_id=other, volumes=(DB.name,), overwrites=True)
            restore = task(uuid=uuid, host_id=home, operation="restore", volumes=SNAPSHOT)
            rescue = replace(restore, host_id=other, dead_host_id=home)
            backup, scale = task(uuid=uuid, host_id=home), c.UpdateService(id=1, scale=2)
            self.commit(self.rng.choice([move, move, move, restore, rescue, backup, scale]))

    async def _lose_hosts(self) -> None:
        lost = self.hosts[0]
        while sum(map(self._is_member, self.hosts)) > 2:
            await trio.sleep(self.rng.choice([2, 20]))
            if not self._is_member(lost) or self.rng.random() < 0.5:
                lost = self.hosts[homes_in(self.log[-1])[0] - 1]
            lost.is_cut = True
            lost.break_streams()
            await trio.sleep(self.rng.choice([3, 20]))
            self._reconnect(lost)
            await trio.sleep(lost.fence_timeout)
            await self._kill(lost)

    def _reconnect(self, host: FenceableHost) -> None:
        """Heal a host's network.  One that was removed hears that once, and gets no further entries of the log."""
        if (why := explain_removed(self.log[-1], node_id(host.id))) is None:
            host.is_cut = False
        elif host.refused_at == inf:
            host.is_cut, host.refused_at = True, trio.current_time()
            host.engine.has_sessions = self.rng.random() < 0.5
            host.fence.note_refusal(why)
