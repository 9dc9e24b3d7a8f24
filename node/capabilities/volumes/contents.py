"""Tells the cluster which of this host's volumes hold data, and checks that such data is still there.

Docker has no event for a write, so a volume is polled until a container has written to it.
"""

import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import batched
from math import inf

import trio

from node.commands import ReportVolumes
from node.model import RefusedError, State, Volume, host_of_node
from node.parts import Part
from node.plan.host.missing_data import ExpectedData
from node.ports import Engine, EngineError
from node.replica_ports import Replica, Unavailable
from node.runtime.wakeup import Wakeup
from node.state.tables.volumes import is_news
from protocol.ids import NodeId

POLL_INTERVAL = 1.0
"""The shortest time between two looks at a volume, in seconds."""
REST_FACTOR = 20
"""After a look, the watch rests this many times as long as the look has taken."""
PATIENCE = 0.1
"""Seconds after which a look goes on in the background, so that a slow or hanging volume delays no other."""
OPAQUE_INTERVAL = 60.0
"""Seconds between two looks at a volume whose files the host cannot see, such as that of a plugin."""
REFRESH_TIMEOUT = 10.0
"""Seconds that `refresh` waits for a slow or hanging volume."""
MAX_REPORTED = 128
"""Most volumes in one report."""

log = logging.getLogger("corral.volumes")


async def check_data(engine: Engine, required: Iterable[ExpectedData]) -> dict[int, int]:
    """Raise EngineError if data is missing. Return the new inodes of data that is on another disk now, by volume id."""
    inodes = {}
    for each in required:
        found = await engine.inspect_data(each.name)
        if each.is_missing(found):
            raise EngineError("missing-data", each.message)
        if each.volume and found and found.inode not in (0, each.volume.inode):
            inodes[each.volume.id] = found.inode
    return inodes


def watched_volumes(state: State, me: NodeId) -> list[Volume]:
    """Return the volumes without known data that are bound to a host, or that its containers use on shared storage."""
    if (host := host_of_node(state, me)) is None:
        return []
    rows = [
        each
        for each in state.volumes.values()
        if each.host_id in (host.id, None) and each.state == "bound" and each.content != "data"
        if not each.is_disposable
    ]
    containers = state.containers.values() if any(each.host_id is None for each in rows) else ()
    used = {each for row in containers if row.host_id == host.id and row.removed is None for each in row.volume_ids}
    return [each for each in rows if each.host_id is not None or each.id in used]


@dataclass(slots=True, eq=False)
class ContentWatch:
    """The loop that keeps `Volume.content` up to date for this host."""

    me: NodeId
    replica: Replica
    engine: Engine
    _wakeup: Wakeup = field(default_factory=Wakeup)
    _due_at: dict[int, float] = field(default_factory=dict)
    """When to look at each volume again, by its id; infinite during a look."""
    _seen: dict[Volume, int | None] = field(default_factory=dict)
    """What the looks since the last report have found, as in `ReportVolumes.inodes`."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("volume contents", self.run, wakes_on=("volumes", "own containers"), wake=self._wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Look at the volumes in rounds until cancelled; sleep while there are none."""
        self._due_at = {}
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                began, rows = trio.current_time(), watched_volumes(self.replica.state, self.me)
                self._due_at = {each.id: self._due_at.get(each.id, began) for each in rows}
                for row in (each for each in rows if self._due_at[each.id] <= began):
                    self._due_at[row.id], is_done = inf, trio.Event()
                    nursery.start_soon(self._look, row, is_done)
                    with trio.move_on_after(PATIENCE):
                        await is_done.wait()
                took = trio.current_time() - began
                await self._report()
                await trio.sleep(max(POLL_INTERVAL, REST_FACTOR * took))
                if not rows:
                    await self._wakeup.wait(at_most=inf)

    async def refresh(self) -> None:
        """Look at all volumes now and report, so that the state knows of writes since the last round."""
        with trio.move_on_after(REFRESH_TIMEOUT):
            async with trio.open_nursery() as nursery:
                for row in watched_volumes(self.replica.state, self.me):
                    nursery.start_soon(self._look, row, trio.Event())
        await self._report()

    async def _look(self, row: Volume, is_done: trio.Event) -> None:
        began, rest = trio.current_time(), 0.0
        try:
            found = await self.engine.inspect_data(row.name)
        except EngineError as error:
            log.debug("%s is looked at again later: %s", row.name, error)
        else:
            if found is None or found.is_written is False:
                self._seen[row] = 0
            elif found.is_written:
                self._seen[row] = found.inode
            elif not found.inode:
                self._seen[row], rest = None, OPAQUE_INTERVAL
        now = trio.current_time()
        self._due_at[row.id] = now + max(rest, REST_FACTOR * (now - began))
        is_done.set()

    async def _report(self) -> None:
        """Report the news. What is lost is found again, as is what a restore or a move has overtaken."""
        seen, self._seen = self._seen, {}
        current = {row: inode for row, inode in seen.items() if self.replica.state.volumes.get(row.id) == row}
        news = {row.id: inode for row, inode in current.items() if is_news(row, inode)}
        await report_inodes(self.replica, self.me, news)


async def report_inodes(replica: Replica, me: NodeId, inodes: Mapping[int, int | None]) -> None:
    """Submit `ReportVolumes` unless `inodes` is empty. A report that no leader accepts is dropped."""
    with suppress(Unavailable, RefusedError):
        for batch in batched(inodes.items(), MAX_REPORTED, strict=False):
            await replica.submit(ReportVolumes(node=me, inodes=dict(batch)))
