"""Merges the logs of containers, services or a stack from all their hosts into one stream of frames.

Existing lines are sent in timestamp order, then new lines as they are written. Little is buffered here: a slow client
applies backpressure to the hosts. Containers created later are picked up, and an interrupted log resumes after its last
line. On request, the existing lines include the logs that hosts have kept of removed containers.

A *frame* is one log line, or a notice such as that a container has ended.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, field
from heapq import heapify, heappop, heapreplace
from math import inf
from typing import Protocol

import trio

from node.api.calls.ids import format_id
from node.api.derived.exits import exit_reason
from node.api.derived.kept_logs import KeptTail, plan_kept_request
from node.api.derived.logs import (
    BILLION,
    MILLION,
    Frame,
    LogEvent,
    LogEventName,
    LogFrame,
    LogQuery,
    containers_of,
    filter_of,
    format_log_time,
    frame_of,
    has_log,
    parse_log_time,
    pick_containers,
    subject_exists,
)
from node.model import Container, Host, Service, State
from node.peers.stream_ends import StreamClosed, StreamEnd
from node.peers.stream_messages import Ended, KeptLines, LineFilter, Lines, ReadKeptLogs, ReadLog, StreamRequest
from node.peers.streams import StreamFailed
from node.plan.conditions import container_state
from node.runtime.checkpoints import with_checkpoints
from node.runtime.error_groups import first_error
from node.state.tables.drains import with_effective_desired
from node.state.units import launches_of

MAX_FOLLOWED = 64
"""Maximum number of containers that one client reads at a time; each needs a connection to its host."""
REPLY_TIMEOUT = 3.0
"""Seconds for which an unresponsive host may hold up the lines of other containers."""
FULL_READ_TIMEOUT = 30.0
"""Seconds to wait for an unresponsive host, instead of REPLY_TIMEOUT, in a query that must miss no line.

That is a query of the kind `project` (the API's word for an environment) without `follow`.
"""
MIN_POLL_INTERVAL = 1.0
"""Shortest time between two scans for new containers, in seconds."""
IDLE_POLL_INTERVAL = 10.0
"""Seconds to wait for a state change before scanning anyway."""
RETRY_AFTER = 5.0
"""Seconds before a followed log that could not be read is opened again."""
EXIT_REPORT_TIMEOUT = 5.0
"""Seconds to wait for the state to show a container's exit after its log has ended."""
BATCH_FRAMES = 500
"""Existing lines are sent in batches, which end at this many frames or at BATCH_BYTES of text."""
BATCH_BYTES = 32 * 1024

FrameSink = Callable[[Sequence[Frame]], Awaitable[None]]
_LineSink = Callable[[Sequence[LogFrame]], Awaitable[None]]


class StreamOpener(Protocol):
    """Opens streams to hosts; the subset of node.peers.streams.Streams that the API needs."""

    def open(self, host_id: int, request: StreamRequest) -> AbstractAsyncContextManager[StreamEnd]: ...


class WatchableState(Protocol):
    """Provides this node's copy of the cluster state, and a way to wait until it changes."""

    @property
    def state(self) -> State: ...

    async def wait_changed(self, since: State) -> State: ...


@dataclass(slots=True, eq=False)
class _Source:
    """One container and the position up to which its log was sent."""

    row: Container
    lines: int | None
    latest: str = ""
    """The timestamp of the last line sent; reading resumes after it."""
    last_reported_exit: int = 0
    """The container's start count when its exit was last reported to the client."""

    def request(self, wanted: LineFilter | None, *, follow: bool) -> ReadLog:
        """Return a request that starts slightly early, since float times are inexact; `_read` drops the duplicates."""
        since = None if not self.latest else (parse_log_time(self.latest) or 0) / BILLION - 1e-6
        return ReadLog(self.row.id, follow=follow, lines=self.lines, since=since, filter=wanted)

    def note(self, frame: Frame) -> None:
        """Advance the position past a sent line, and drop the limit on the number of lines."""
        if isinstance(frame, LogFrame) and frame.time > self.latest:
            self.latest, self.lines = frame.time, None

    def start_after(self, started: int | None) -> None:
        """Read a container that has written nothing so far from its new start on, given in milliseconds."""
        if not self.latest and started is not None:
            self.latest, self.lines = format_log_time(started * MILLION - 1), None


@dataclass(slots=True, eq=False)
class _LogBacklog:
    """What a container has written so far, or what a host has kept, while it is merged with other logs."""

    source: _Source | Host
    channel: trio.MemoryReceiveChannel[Sequence[LogFrame]]
    timeout: float
    """Seconds to wait for each message of the host."""
    frames: list[LogFrame] = field(default_factory=list)
    """Received frames that are not merged yet, newest first."""
    failure: str = ""
    """Why lines are missing."""

    async def has_more(self) -> bool:
        """Wait for the next line."""
        with trio.move_on_after(self.timeout) as waiting, suppress(trio.EndOfChannel):
            while not self.frames:
                self.frames = [*reversed(await self.channel.receive())]
                waiting.relative_deadline = self.timeout
        if waiting.cancelled_caught and not self.failure:
            self.failure = "it does not answer" if isinstance(self.source, Host) else "its host does not answer"
        return bool(self.frames)


@dataclass(slots=True, eq=False)
class _FrameBatcher:
    """Collects frames, and passes them on in batches of bounded size."""

    give: FrameSink
    ready: list[Frame] = field(default_factory=list)
    size: int = 0

    async def add(self, frames: Sequence[LogFrame]) -> None:
        for frame in frames:
            self.ready.append(frame)
            self.size += len(frame.line)
            if len(self.ready) >= BATCH_FRAMES or self.size >= BATCH_BYTES:
                await self.flush()

    async def flush(self) -> None:
        if ready := self.ready:
            self.ready, self.size = [], 0
            await self.give(ready)


class MergedLogs:
    """Reads the logs of several containers as one stream."""

    def __init__(self, streams: StreamOpener, replica: WatchableState) -> None:
        self._streams = streams
        self._replica = replica

    async def read(self, query: LogQuery, give: FrameSink) -> None:
        """Read the logs that `query` selects, and call `give` with each batch of frames.

        Without `query.follow`, return once the existing lines are delivered. With it, also deliver new lines, and
        return only when the selected containers and services can produce no more.

        Only MAX_FOLLOWED containers are read at a time, and a `limited` notice says if others are left out. A query of
        the kind `project` without `follow` leaves none out: it reads them in groups, each in its own time order.
        """
        await _LogSession(self._streams, self._replica, query, give).run()


@dataclass(slots=True, eq=False)
class _LogSession:
    """One client's stream."""

    streams: StreamOpener
    replica: WatchableState
    query: LogQuery
    give: FrameSink
    sources: dict[int, _Source] = field(default_factory=dict)
    is_limited: bool = False
    newest: int | None = None
    """The highest container id in the first scan. Later containers are read from their first line."""
    done: set[int] = field(default_factory=set)
    """Named containers that were read to their end."""
    poll_scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    kept_services: dict[str, int | None] = field(default_factory=dict)
    """The service of each removed container whose lines have come, by the container's id in frames."""

    async def run(self) -> None:
        found = await self._find_new()
        kept = plan_kept_request(self.replica.state, self.query, (source.row for source in found))
        if not self.query.follow or len(found) > 1 or kept or self.query.grep:
            for start in range(0, len(found) or 1, MAX_FOLLOWED):
                await self._send_backlog(found[start : start + MAX_FOLLOWED], None if start else kept)
        if self.query.follow:
            await self._follow_all(found)

    @property
    def _is_full_read(self) -> bool:
        """Whether all selected containers are read, in batches, however many there are."""
        return self.query.kind == "project" and not self.query.follow

    async def _find_new(self) -> list[_Source]:
        """Return the containers that were not read before, as far as there is room for them."""
        rows = [row async for row in with_checkpoints(containers_of(self.replica.state, self.query))]
        if self.newest is None:
            self.newest = max((row.id for row in rows), default=0)
        new = [row for row in rows if has_log(row) and row.id not in self.sources and row.id not in self.done]
        count, room = len(self.sources) + len(new), len(new) if self._is_full_read else self._room_for(new)
        if len(new) > room and not self.is_limited:
            await self.give([LogEvent("limited", f"these are the logs of {MAX_FOLLOWED} of {count} containers")])
        self.is_limited = len(new) > room
        known = dict(self.query.after)
        found = []
        for row in pick_containers(new, room):
            after = known.get(row.id, self.query.later_than)
            lines = None if row.id in known or row.id > self.newest else self.query.lines
            source = _Source(row, lines, "" if after is None else format_log_time(after))
            self.sources[row.id] = source
            found.append(source)
        return found

    def _room_for(self, new: Sequence[Container]) -> int:
        """Return how many more can be read.  Stopped containers need no connection, and keep out none that runs."""
        running = sum(row.seen.status == "running" for row in filter(None, map(self._row, self.sources.values())))
        waiting = sum(row.seen.status == "running" for row in new)
        return max(0, MAX_FOLLOWED - len(self.sources), min(waiting, MAX_FOLLOWED - running))

    async def _send_backlog(self, sources: Sequence[_Source], kept: ReadKeptLogs | None) -> None:
        """Send the existing lines, oldest first. A single container has no timeout, unless it is tried again."""
        hosts = self.replica.state.hosts.values() if kept else ()
        asked = [host for host in hosts if kept and host.environment_id == kept.environment and host.removed is None]
        timeout = FULL_READ_TIMEOUT if self._is_full_read else REPLY_TIMEOUT
        if len(sources) == 1 and not (asked and self.query.follow):
            timeout = inf
        everyone: list[_Source | Host] = [*sources, *asked]
        backlogs = []
        async with trio.open_nursery() as nursery:
            for source in everyone:
                send_channel, receive_channel = trio.open_memory_channel[Sequence[LogFrame]](0)
                limit = REPLY_TIMEOUT if isinstance(source, Host) else timeout
                backlogs.append(_LogBacklog(source, receive_channel, limit))
                nursery.start_soon(self._fill, backlogs[-1], send_channel, kept)
            await self._merge(backlogs, KeptTail(kept.lines) if kept and kept.lines else None)
            nursery.cancel_scope.cancel()
        for source, why in ((each.source, each.failure) for each in backlogs if each.failure):
            if isinstance(source, Host):
                await self.give([LogEvent("silent", why, format_id("host", source.id), source.name)])
            elif not self.query.follow:  # Otherwise failures are retried while following, and reported then.
                await self._send_event(source, "unavailable", why)

    async def _fill(
        self, backlog: _LogBacklog, channel: trio.MemorySendChannel[Sequence[LogFrame]], kept: ReadKeptLogs | None
    ) -> None:
        source = backlog.source
        async with channel:
            if isinstance(source, Host):
                assert kept is not None
                why = await self._read_kept(source.id, kept, channel.send) if source.up else "it is down"
            else:
                why = await self._read(source, channel.send, follow=False)
                if why and kept and self._is_being_removed(source):
                    # Its host has removed it, and the state does not say so yet.
                    only = ReadKeptLogs(
                        kept.environment, frozenset({source.row.id}), filter=kept.filter, lines=kept.lines
                    )
                    why = await self._read_kept(source.row.host_id or 0, only, channel.send)
            backlog.failure = backlog.failure or why

    def _is_being_removed(self, source: _Source) -> bool:
        return (row := self._row(source)) is None or row.desired == "removed"

    async def _merge(self, backlogs: Sequence[_LogBacklog], tail: KeptTail | None) -> None:
        """Send the lines of all backlogs in time order."""
        async with trio.open_nursery() as nursery:
            for backlog in backlogs:
                nursery.start_soon(backlog.has_more)
        heads = [(backlog.frames[-1].time, place, backlog) for place, backlog in enumerate(backlogs) if backlog.frames]
        heapify(heads)
        batches = _FrameBatcher(self.give)
        while heads:
            _, place, backlog = heads[0]
            frame = backlog.frames.pop()
            if isinstance(backlog.source, Host):
                service_id = self.kept_services[frame.id]
            else:
                service_id = backlog.source.row.service_id
                backlog.source.note(frame)
            await batches.add(tail.feed(frame, service_id) if tail else (frame,))
            if backlog.frames or await backlog.has_more():
                heapreplace(heads, (backlog.frames[-1].time, place, backlog))
            else:
                heappop(heads)
        await batches.add(tail.release() if tail else ())
        await batches.flush()

    async def _follow_all(self, first: Sequence[_Source]) -> None:
        async with trio.open_nursery() as nursery:
            for source in first:
                nursery.start_soon(self._follow, source)
            with self.poll_scope:
                while self._may_have_more(state := self.replica.state):
                    for source in await self._find_new():
                        nursery.start_soon(self._follow_new, source)
                    with trio.move_on_after(IDLE_POLL_INTERVAL):
                        await self.replica.wait_changed(state)
                    await trio.sleep(MIN_POLL_INTERVAL)
            nursery.cancel_scope.deadline = trio.current_time() + EXIT_REPORT_TIMEOUT

    async def _follow_new(self, source: _Source) -> None:
        await self._send_event(source, "began")
        await self._follow(source)

    async def _follow(self, source: _Source) -> None:
        """Send a container's lines across restarts, until it is removed or, if named in the query, stops for good."""

        async def give(frames: Sequence[LogFrame]) -> None:
            await self.give(frames)
            for frame in frames:
                source.note(frame)

        last_error, is_done = "", False
        while not is_done and (row := self._row(source)) is not None:
            why = await self._read(source, give, follow=True)
            if not why:
                is_done = await self._send_end(source, row.seen.starts)
            elif self._row(source) is not None:
                if why != last_error:
                    await self._send_event(source, "unavailable", why)
                is_done = self._is_done(row)
                await trio.sleep(0 if is_done else RETRY_AFTER)
            last_error = why
        if is_done:
            self.done.add(source.row.id)
        else:
            await self._send_event(source, "ended", "removed")
        del self.sources[source.row.id]
        if not self._may_have_more(self.replica.state):
            self.poll_scope.cancel()

    def _may_have_more(self, state: State) -> bool:
        if self.query.kind != "project":
            return subject_exists(state, self.query)
        services = filter(None, map(state.services.get, self.query.services))
        containers = filter(None, map(state.containers.get, self.query.containers - self.done))
        unread: list[Service | Container] = [row for row in services if not _has_logging_disabled(row)]
        unread += (row for row in containers if has_log(row) or not _is_permanently_stopped(state, row))
        return any(row.removed is None and row.environment_id == self.query.id for row in unread)

    def _is_done(self, row: Container) -> bool:
        """Whether a container that a project's query names adds no more to its log."""
        if row.launch.log_driver == "none":
            return self.query.kind == "project"
        is_named = row.id in self.query.containers and row.service_id not in self.query.services
        return is_named and _is_permanently_stopped(self.replica.state, row)

    async def _send_end(self, source: _Source, starts: int) -> bool:
        """Report a container's exit after its log has ended, and wait for a restart; return whether it is done."""
        if not await self._wait(
            source, lambda row: row.seen.status != "running" or row.seen.starts > starts, EXIT_REPORT_TIMEOUT
        ):
            return False  # Still running: the log was interrupted, so resume it.
        if (row := self._row(source)) is None:
            return False
        if row.seen.status != "running" and row.seen.starts != source.last_reported_exit:
            source.last_reported_exit = row.seen.starts
            await self._send_event(source, "ended", exit_reason(row) or "")
        if row.seen.status != "running" and row.seen.starts > starts:
            return False  # It may have written more since its log was opened.
        await self._wait(source, lambda now: now.seen.starts > starts or self._is_done(now), inf)
        if (row := self._row(source)) is not None and row.seen.starts > starts:
            source.start_after(row.seen.started)
            await self._send_event(source, "began", "started again")
        return row is not None and row.seen.starts <= starts

    def _row(self, source: _Source) -> Container | None:
        """Return the container as it is now, None if it is gone."""
        row = self.replica.state.containers.get(source.row.id)
        return row if row is not None and has_log(row) else None

    async def _wait(self, source: _Source, predicate: Callable[[Container], bool], timeout: float) -> bool:
        """Wait until something is true of a container, or it is gone."""
        with trio.move_on_after(timeout):
            while (row := self._row(source)) is not None and not predicate(row):
                await self.replica.wait_changed(self.replica.state)
            return True
        return False

    async def _send_event(self, source: _Source, event: LogEventName, detail: str = "") -> None:
        row = source.row
        await self.give([LogEvent(event, detail, format_id("container", row.id), row.title)])

    async def _read(self, source: _Source, give: _LineSink, *, follow: bool) -> str:
        """Send the new lines; return why the log could not be read, or an empty string at its normal end."""
        row, known = source.row, source.latest
        if row.launch.log_driver == "none":
            return "its log driver is none"

        async def take(message: Lines | KeptLines) -> None:
            lines = message.lines if isinstance(message, Lines) else ()
            # Lines without a time can't be told apart: they come again.
            new = [frame_of(row.id, row.title, line) for line in lines if not line.at or line.at > known]
            if new or not follow:
                await give(new)

        assert row.host_id is not None
        return await self._receive(row.host_id, source.request(filter_of(self.query), follow=follow), take)

    async def _read_kept(self, host_id: int, request: ReadKeptLogs, give: _LineSink) -> str:
        """Send a host's kept lines; return why they could not be read, or an empty string."""

        async def take(message: Lines | KeptLines) -> None:
            frames = []
            for each in message.lines if isinstance(message, KeptLines) else ():
                frames.append(frame_of(each.container, each.name, each.line, removed=True))
                self.kept_services[frames[-1].id] = each.service
            await give(frames)

        return await self._receive(host_id, request, take)

    async def _receive(
        self, host_id: int, request: StreamRequest, take: Callable[[Lines | KeptLines], Awaitable[None]]
    ) -> str:
        ended = Ended(error="its host broke off")
        try:
            async with self.streams.open(host_id, request) as stream:
                while isinstance(message := await stream.receive(), Lines | KeptLines):
                    await take(message)
                if isinstance(message, Ended):
                    ended = message
        except* StreamFailed as errors:
            ended = Ended(error=str(first_error(errors)))
        except* StreamClosed:
            pass
        return ended.error


def _has_logging_disabled(service: Service) -> bool:
    return all(launch.log_driver == "none" for launch in launches_of(service.launch, service.sidekicks))


def _is_permanently_stopped(state: State, row: Container) -> bool:
    """Whether a container has stopped, and the cluster does not start it again."""
    host = state.hosts.get(row.host_id or 0)
    return container_state(row if host is None else with_effective_desired(host, row)) in ("stopped", "removing")
