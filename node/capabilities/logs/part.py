"""Keeps the log of each container that this host removes, serves the kept logs, and deletes the oldest.

Keeping is best effort: whatever goes wrong with Docker or the disk costs the log, and delays the removal by
KEEP_TIMEOUT at most.

The state knows nothing of these files. Logs are selected by id and never by name, so a new stack does not inherit those
of a removed one.
"""

import logging
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Protocol

import trio

from node.capabilities.logs.plan import KeptLog, LogOrigin, has_owner, join_excerpts, pick_origin, plan_deletions
from node.capabilities.logs.store import LogFolder
from node.parts import Part
from node.peers.log_search import Keepalive
from node.peers.stream_ends import StreamEnd
from node.peers.stream_messages import PART_BYTES, Ended, KeptLine, KeptLines, ReadKeptLogs, batch_lines
from node.ports import EngineError, LogLine, Offload, StreamingEngine
from node.replica_ports import HasState
from node.runtime.error_groups import first_error
from node.runtime.logs import describe_error
from node.runtime.wakeup import Wakeup

KEEP_TIMEOUT = 4.0
"""Seconds for which a removal waits for its log to be kept."""
LONG_READ_TIMEOUT = 2.0
"""Seconds from the start of keeping after which a long log is not read any further."""
EDGE_LINES, EDGE_BYTES = 1000, 1024 * 1024
"""Limits of the first and of the last lines of a log, which are quick to read however long it is."""
MAX_LINES, MAX_BYTES = 50_000, 8 * 1024 * 1024
"""Limits of the end of a long log, before compression."""
MAX_READS, MAX_LONG_READS = 6, 2
PRUNE_INTERVAL = 3600.0
MIN_PRUNE_INTERVAL = 1.0

log = logging.getLogger(__name__)


class CurrentState(HasState, Protocol):
    """A replica's state, and whether it has caught up with the leader."""

    @property
    def is_current(self) -> bool: ...


class LogKeeper:
    """The kept logs of this host, in the folder `path`."""

    def __init__(
        self, replica: CurrentState, engine: StreamingEngine, path: Path, now_ms: Callable[[], int], offload: Offload
    ) -> None:
        self._replica, self._engine = replica, engine
        self._folder = LogFolder(path)
        self._now_ms, self._offload = now_ms, offload
        self._logs: dict[tuple[int, str], KeptLog] = {}
        """The headers of the files, by `LogOrigin.key`."""
        self._is_loaded = trio.Event()
        self._reads, self._long_reads = trio.CapacityLimiter(MAX_READS), trio.CapacityLimiter(MAX_LONG_READS)
        self._to_write, self._writes = trio.open_memory_channel[tuple[LogOrigin, list[LogLine], trio.Event]](0)
        self._wakeup = Wakeup()

    @property
    def part(self) -> Part:
        return Part("kept logs", self.run, wakes_on=("environments", "stacks"), wake=self._wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Write the logs that `keep` has read, and delete surplus ones."""
        task_status.started()
        self._logs = {each.origin.key: each for each in await self._offload(self._folder.load)}
        self._is_loaded.set()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._write_all)
            while True:
                await self._prune()
                await self._wakeup.wait(at_most=PRUNE_INTERVAL, min_interval=MIN_PRUNE_INTERVAL)

    async def _prune(self) -> None:
        if self._logs:
            facts = (self._replica.state, tuple(self._logs.values()), self._now_ms())
            surplus = await self._offload(partial(plan_deletions, *facts, is_current=self._replica.is_current))
            for each in surplus:
                del self._logs[each.origin.key]
            await self._offload(self._folder.delete, surplus)

    async def _write_all(self) -> None:
        """Write in this task, since a thread that waits for a disk cannot be cancelled, and must hold up no removal."""
        async for origin, lines, written in self._writes:
            try:
                self._logs[origin.key] = await self._offload(self._folder.write, origin, lines, self._now_ms())
            except OSError as error:
                log.warning("the log of %s is not kept: %s", origin.name, error)
            written.set()
            self._wakeup.set()

    async def keep(self, uuid: str, external_id: str) -> None:
        """Keep the log of a stopped container. One without a row is skipped: nothing says who may read it."""
        state = self._replica.state
        row = next((row for row in state.containers.values() if row.uuid == uuid), None)
        if row is None or (origin := pick_origin(state, row, external_id)) is None:
            return
        try:
            with trio.fail_after(KEEP_TIMEOUT):
                if lines := await self._read(external_id):
                    await self._to_write.send((origin, lines, written := trio.Event()))
                    await written.wait()
        except* Exception as errors:  # Any error that got out would keep the container from being removed.
            log.warning("the log of %s is not kept: %s", origin.name, describe_error(first_error(errors)))

    async def _read(self, external_id: str) -> list[LogLine]:
        """Read the last lines first, since they matter most; then, as time allows, the first and those between."""
        deadline = trio.current_time() + LONG_READ_TIMEOUT
        head: list[LogLine] = []
        body, end = deque[LogLine](), deque[LogLine]()
        async with self._reads:
            is_whole = await self._read_tail(external_id, EDGE_LINES, EDGE_BYTES, end)
        # Docker counts a long line as several, so a few lines less than were asked for do not prove that these are all.
        if not is_whole or len(end) > EDGE_LINES // 2:
            with trio.move_on_at(deadline), suppress(EngineError):
                async with self._long_reads:
                    head = await self._read_head(external_id)
                    await self._read_tail(external_id, MAX_LINES, MAX_BYTES, body)
        return join_excerpts((head, list(body), list(end)))

    async def _read_head(self, external_id: str) -> list[LogLine]:
        lines: list[LogLine] = []
        async with self._engine.logs(external_id, follow=False) as batches:
            async for batch in batches:
                lines += batch
                if len(lines) >= EDGE_LINES or sum(len(each.line) for each in lines) >= EDGE_BYTES:
                    break
        return lines[:EDGE_LINES]

    async def _read_tail(self, external_id: str, count: int, room: int, lines: deque[LogLine]) -> bool:
        """Add a log's last `count` lines to `lines`, or the last `room` bytes of them; return whether all did fit."""
        is_whole = True
        async with self._engine.logs(external_id, follow=False, lines=count) as batches:
            async for batch in batches:
                lines += batch
                room -= sum(len(each.line) for each in batch)
                while room < 0:
                    room, is_whole = room + len(lines.popleft().line), False
        return is_whole

    async def serve(self, request: ReadKeptLogs, stream: StreamEnd) -> Ended:
        """Send the kept lines that `request` selects, oldest first."""
        await self._is_loaded.wait()
        state = self._replica.state
        logs = [each for each in self._logs.values() if is_selected(each.origin, request)]
        found = self._folder.search([each for each in logs if has_owner(state, each.origin)], request)
        keepalive = Keepalive(stream)
        while logs and (lines := await self._offload(_take_lines, found)) is not None:
            for batch in batch_lines(lines, PART_BYTES):
                await stream.send(KeptLines(batch))
            await keepalive.send_if_due()
        return Ended()


def is_selected(origin: LogOrigin, request: ReadKeptLogs) -> bool:
    """Whether a request names a kept log's container, service or stack, in the right environment."""
    is_named = origin.container_id in request.containers or origin.service_id in request.services
    is_named = is_named or origin.stack_id in request.stacks
    return is_named and origin.environment_id == request.environment and origin.key not in request.besides


def _take_lines(found: Iterator[KeptLine | None]) -> list[KeptLine] | None:
    """Return the lines of a search up to its next block, or None at its end."""
    lines: list[KeptLine] = []
    for line in found:
        if line is None:
            return lines
        lines.append(line)
    return lines or None
