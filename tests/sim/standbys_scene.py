"""The scene of standbys: that of moves, with pools, the real loop that refreshes copies, and failovers.

Hosts also lose their power, and pools fill up or vanish.  The copy that the state names has each row from before its
time.  Wherever the database starts it has all its rows, except those written after the time that a failover has stated.
"""

from collections.abc import Callable
from random import Random
from typing import Any

import trio

from node import commands as c
from node.capabilities.volumes.standbys.part import Standbys
from node.model import Done, Refused
from node.model.hosts import POOL_LABEL
from node.plan.leader.rounds import ClusterView
from node.state.volumes.standbys import StandbyView, standby_of
from tests.fakes.states import node_id, searches
from tests.sim.moves_scene import FOLDER, MovesStory, MovingHost, now_ms

POOL = "/pool"


class PoolHost(MovingHost):
    """A host with a pool."""

    def __init__(self, story: MovesStory, number: int) -> None:
        super().__init__(story, number)
        self.faults: set[str] = set()
        self.is_off = False
        self.engine.pool(POOL).has_fault = self.faults.__contains__

    def make_loops(self) -> list[Any]:
        me, get_images = node_id(self.id), self.mover.get_images
        return [self.mover, Standbys(me, self, self.transfers, get_images, lambda: self.is_current, Random(self.id))]


class StandbysStory(MovesStory):
    """One seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        super().__init__(seed, show)
        self.hosts: list[PoolHost] = [PoolHost(self, number) for number in (1, 2, 3)]
        self.written: dict[str, int] = {}
        """The time of each row that must not be lost."""
        self.count = 0

    @property
    def trace(self) -> str:
        return f"{len(self.log)} {self.count} {len(self.written)}"

    @property
    def view(self) -> StandbyView:
        found = standby_of(self.log[-1], 1)
        assert found is not None
        return found

    def commit(self, command: c.AnyCommand) -> Done | Refused:
        result = super().commit(command)
        if isinstance(command, c.ReportVolumeMove) and command.step == "done" and isinstance(result, Done):
            moves = (each for host in self.log[-1].hosts.values() for each in host.volume_moves)
            move = next(each for each in moves if each.uuid == command.uuid)
            if move.step == "done" and move.failover_from:
                self.written = {row: at for row, at in self.written.items() if at < move.failover_from}
        return result

    async def _live(self) -> None:
        async with trio.open_nursery() as nursery:
            for host in self.hosts:
                self.commit(c.UpdateHost(id=host.id, labels={POOL_LABEL: POOL}))
            self.commit(c.UpdateStack(id=1, standby_seconds=5))
            for task in (self._lead_and_write, *(host.run for host in self.hosts)):
                nursery.start_soon(task)
            await self._settle()
            for _ in range(6):
                faults = [self._cut, self._kill, self._cancel, self._break_pool]
                nursery.start_soon(self._later, self.rng.choice(faults))
                await self.rng.choice([self._switch, self._lose_primary, self._lose_primary])()
                await trio.sleep(25)
                await self._settle()
            source = self.runs_on
            await self._switch()
            await self._settle()
            assert self.runs_on != source, "a planned failover without faults fails"
            self.lived = trio.current_time()
            nursery.cancel_scope.cancel()

    async def _later(self, fault: Any) -> None:
        await trio.sleep(self.rng.uniform(0, 6))
        await fault()

    async def _lead_and_write(self) -> None:
        while True:
            await trio.sleep(0.1)
            for search in searches(self.log[-1]):
                self.commit(search)
            dead = {node_id(host.id): 10.0 for host in self.hosts if host.is_off}
            for command in self.planner.round(self.log[-1], ClusterView(dead), now_ms(), self.rng).commands:
                self.commit(command)
            self._write()
            self._check_copy()

    def _write(self) -> None:
        for host in (host for host in self.hosts if host.is_off):
            for external_id in list(host.engine._held):
                host.engine.exit(external_id, 255)
        everything = ((host, one) for host in self.hosts for one in host.engine._held.values())
        running = [(host, one) for host, one in everything if one.seen.status == "running"]
        assert len(running) <= 1, "the database runs twice"
        self.runs_on = running[0][0].id if running else None
        for host, one in running:
            assert host.engine.volumes[one.mounts[FOLDER]] >= self.written.keys(), f"h{host.id} lacks some rows"
            self.count += 1
            self.written[row := f"{FOLDER}/{self.count}"] = now_ms()
            host.engine.touch(one.seen.external_id, row)

    def _check_copy(self) -> None:
        view = self.view
        if view.holder is None or len(view.copied) < 2:
            return
        snapshots = self.hosts[view.holder.id - 1].engine.pool(POOL).snapshots.get(view.stack.uuid, {})
        assert view.copied_at in snapshots, f"{view.holder.name} does not have the copy that the state names"
        rows = set().union(*(snapshots[view.copied_at][each.name] for each in view.copied if each.kind == "anonymous"))
        assert rows >= {row for row, at in self.written.items() if at < view.copied_at}, "the copy lacks earlier rows"

    async def _switch(self) -> None:
        view = self.view
        assert view.primary is not None
        target = self.rng.choice([host.id for host in self.hosts if host.id != view.primary.id])
        self.commit(c.MoveVolume(uuid=self._new_uuid(), host_id=view.primary.id, target_id=target, volumes=view.names))
        await trio.sleep(1)

    def _new_uuid(self) -> str:
        return f"{len(self.log):08}"

    async def _lose_primary(self) -> None:
        """It may be back before the failover is done, and may have been in the middle of a move."""
        host = self.hosts[(self.runs_on or 0) - 1]
        if self.rng.random() < 0.3:
            await self._switch()
        await trio.sleep(self.rng.uniform(0, 3))
        host.is_cut = host.is_off = True
        host.break_streams()
        await self._kill(host)
        await trio.sleep(1)
        self.commit(c.FailOverStack(uuid=self._new_uuid(), id=1, lose_after=self.view.copied_at))
        await trio.sleep(self.rng.choice([0.2, 0.6, 10]))
        await self._kill(host)
        host.is_cut = host.is_off = False

    async def _cut(self) -> None:
        host = self.rng.choice([each for each in self.hosts if each.id != self.runs_on and not each.is_off])
        host.is_cut = True
        host.break_streams()
        await trio.sleep(self.rng.choice([0.3, 8]))
        host.is_cut = host.is_off

    async def _break_pool(self) -> None:
        faults = self.rng.choice(self.hosts).faults
        faults.add(self.rng.choice(["pool-full", "pool-down"]))
        await trio.sleep(10)
        faults.clear()

    async def _settle(self) -> None:
        """Whatever has happened, the database runs again, and soon has a fresh copy of both its volumes."""
        began = now_ms()

        def is_settled() -> bool:
            has_holds = any(host.holds for host in self.log[-1].hosts.values())
            return bool(self.runs_on) and not has_holds and self.view.copied_at > began and len(self.view.copied) == 2

        with trio.move_on_after(120):
            while not is_settled():
                await trio.sleep(1)
        assert is_settled(), f"it runs on {self.runs_on}, with the standby {self.view.row}"
