"""Reads the logs of containers, services or a stack as one stream of frames, from whichever hosts they are on.

What there is already comes in the order of its time, then new lines come as they are written.  A reader that is slow
slows down the hosts: little is held here.  Containers that come later are read too, and a broken log is read on from
its last line.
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
from node.api.derived.logs import (
    BILLION,
    MILLION,
    Frame,
    LogEvent,
    LogEventName,
    LogFrame,
    LogQuery,
    chosen,
    containers_of,
    frame_of,
    has_log,
    is_there,
    moment_text,
    parse_moment,
)
from node.model import Container, Service, State
from node.peers.stream_ends import StreamClosed, StreamEnd
from node.peers.stream_messages import Ended, Lines, ReadLog, StreamRequest
from node.peers.streams import StreamFailed
from node.plan.conditions import container_state
from node.runtime.checkpoints import with_checkpoints
from node.runtime.error_groups import first_error
from node.state.tables.drains import as_its_host_runs_it
from node.state.units import launches_of

MAX_FOLLOWED = 64
"""Containers that one client reads at the same time: each needs a connection to its host."""
REPLY_TIMEOUT = 3.0
"""How long lines of other containers wait for a host that says nothing."""
PATIENT_TIMEOUT = 30.0
"""The same for a client that has asked for all lines of what it names."""
LOOK_AGAIN = 1.0
"""The least time between two looks for new containers."""
LOOK_ANYWAY = 10.0
"""The time between two looks if nothing changes."""
RETRY_AFTER = 5.0
SETTLING = 5.0
"""How long the state may need to know that a container has ended, after its log has."""
GIVEN_AT_ONCE = 500
GIVEN_BYTES = 32 * 1024

Give = Callable[[Sequence[Frame]], Awaitable[None]]


class Opens(Protocol):
    """The part of node.peers.streams.Streams that this module needs."""

    def open(self, host_id: int, request: StreamRequest) -> AbstractAsyncContextManager[StreamEnd]: ...


class Watched(Protocol):
    """The part of a replica that this module needs."""

    @property
    def state(self) -> State: ...

    async def wait_changed(self, since: State) -> State: ...


@dataclass(slots=True, eq=False)
class _Source:
    """One container, and up to where its log was given."""

    row: Container
    lines: int | None
    latest: str = ""
    """The time of the last line that was given; a log is read on after it."""
    told_end_of: int = 0
    """The number of the start whose end was told."""

    def request(self, *, follow: bool) -> ReadLog:
        """Ask for a little more than what is new, since a fraction is no exact time; `new` leaves out the rest."""
        since = None if not self.latest else (parse_moment(self.latest) or 0) / BILLION - 1e-6
        return ReadLog(self.row.id, follow=follow, lines=self.lines, since=since)

    def note(self, frame: Frame) -> None:
        """Remember that a line was given; from then on nothing is left out."""
        if isinstance(frame, LogFrame) and frame.time > self.latest:
            self.latest, self.lines = frame.time, None

    def start_after(self, started: int | None) -> None:
        """Read a container that has written nothing so far from its new start on, given in milliseconds."""
        if not self.latest and started is not None:
            self.latest, self.lines = moment_text(started * MILLION - 1), None


@dataclass(slots=True, eq=False)
class _Past:
    """What a container has written so far, while it is merged with that of others."""

    source: _Source
    come: trio.MemoryReceiveChannel[Sequence[LogFrame]]
    frames: list[LogFrame] = field(default_factory=list)
    """The latest first."""
    is_late: bool = False

    async def has_more(self, timeout: float) -> bool:
        """Wait for the next line."""
        with trio.move_on_after(timeout) as waiting, suppress(trio.EndOfChannel):
            while not self.frames:
                self.frames = [*reversed(await self.come.receive())]
        self.is_late = waiting.cancelled_caught
        return bool(self.frames)


class MergedLogs:
    """Reads logs for the API of this node."""

    def __init__(self, streams: Opens, replica: Watched) -> None:
        self._streams = streams
        self._replica = replica

    async def read(self, query: LogQuery, give: Give) -> None:
        """Call `give` with frames until all is read or, if the logs are followed, until no more can come."""
        await _Reading(self._streams, self._replica, query, give).run()


@dataclass(slots=True, eq=False)
class _Reading:
    """One client's stream."""

    streams: Opens
    replica: Watched
    query: LogQuery
    give: Give
    sources: dict[int, _Source] = field(default_factory=dict)
    is_limited: bool = False
    newest: int | None = None
    """The highest id of a container at the first look.  Later ones are read from their first line."""
    done: set[int] = field(default_factory=set)
    """Named containers that were read to their end."""
    looking: trio.CancelScope = field(default_factory=trio.CancelScope)

    async def run(self) -> None:
        found = await self._find_new()
        if not self.query.follow or len(found) > 1:
            for start in range(0, len(found), MAX_FOLLOWED):
                await self._send_past(found[start : start + MAX_FOLLOWED])
        if self.query.follow:
            await self._follow_all(found)

    @property
    def _is_complete(self) -> bool:
        """Whether all that was named is read, however much it is: one batch of containers after the other."""
        return self.query.kind == "project" and not self.query.follow

    async def _find_new(self) -> list[_Source]:
        """Return the containers that were not read before, as far as there is room for them."""
        rows = [row async for row in with_checkpoints(containers_of(self.replica.state, self.query))]
        if self.newest is None:
            self.newest = max((row.id for row in rows), default=0)
        new = [row for row in rows if has_log(row) and row.id not in self.sources and row.id not in self.done]
        count, room = len(self.sources) + len(new), len(new) if self._is_complete else self._room_for(new)
        if len(new) > room and not self.is_limited:
            await self.give([LogEvent("limited", f"these are the logs of {MAX_FOLLOWED} of {count} containers")])
        self.is_limited = len(new) > room
        known = dict(self.query.after)
        found = []
        for row in chosen(new, room):
            after = known.get(row.id, self.query.later_than)
            lines = None if row.id in known or row.id > self.newest else self.query.lines
            source = _Source(row, lines, "" if after is None else moment_text(after))
            self.sources[row.id] = source
            found.append(source)
        return found

    def _room_for(self, new: Sequence[Container]) -> int:
        """Return how many more can be read.  Stopped containers need no connection, and keep out none that runs."""
        running = sum(row.seen.status == "running" for row in filter(None, map(self._row, self.sources.values())))
        waiting = sum(row.seen.status == "running" for row in new)
        return max(0, MAX_FOLLOWED - len(self.sources), min(waiting, MAX_FOLLOWED - running))

    async def _send_past(self, sources: Sequence[_Source]) -> None:
        """Give what there is now, the oldest line first."""
        failures: dict[int, str] = {}
        async with trio.open_nursery() as nursery:
            pasts = []
            for source in sources:
                put, come = trio.open_memory_channel[Sequence[LogFrame]](0)
                nursery.start_soon(self._fill, source, put, failures)
                pasts.append(_Past(source, come))
            await self._merge(pasts)
            nursery.cancel_scope.cancel()
        if self.query.follow:
            return  # What failed is tried again, and told then.
        for past in pasts:
            if why := failures.get(past.source.row.id) or ("its host does not answer" if past.is_late else ""):
                await self._send_event(past.source, "unavailable", why)

    async def _fill(
        self, source: _Source, put: trio.MemorySendChannel[Sequence[LogFrame]], failures: dict[int, str]
    ) -> None:
        async with put:
            if why := await self._read(source, put.send, follow=False):
                failures[source.row.id] = why

    async def _merge(self, pasts: Sequence[_Past]) -> None:
        """Give the lines of all in order.  The only container may take its time: no other one waits for it."""
        timeout = inf if len(pasts) == 1 else PATIENT_TIMEOUT if self._is_complete else REPLY_TIMEOUT
        async with trio.open_nursery() as nursery:
            for past in pasts:
                nursery.start_soon(past.has_more, timeout)
        heads = [(past.frames[-1].time, place, past) for place, past in enumerate(pasts) if past.frames]
        heapify(heads)
        ready: list[Frame] = []
        size = 0
        while heads:
            _, place, past = heads[0]
            frame = past.frames.pop()
            past.source.note(frame)
            ready.append(frame)
            size += len(frame.line)
            if len(ready) >= GIVEN_AT_ONCE or size >= GIVEN_BYTES:
                await self.give(ready)
                ready, size = [], 0
            if past.frames or await past.has_more(timeout):
                heapreplace(heads, (past.frames[-1].time, place, past))
            else:
                heappop(heads)
        if ready:
            await self.give(ready)

    async def _follow_all(self, first: Sequence[_Source]) -> None:
        async with trio.open_nursery() as nursery:
            for source in first:
                nursery.start_soon(self._follow, source)
            with self.looking:
                while self._may_have_more(state := self.replica.state):
                    for source in await self._find_new():
                        nursery.start_soon(self._follow_new, source)
                    with trio.move_on_after(LOOK_ANYWAY):
                        await self.replica.wait_changed(state)
                    await trio.sleep(LOOK_AGAIN)
            nursery.cancel_scope.deadline = trio.current_time() + SETTLING

    async def _follow_new(self, source: _Source) -> None:
        await self._send_event(source, "began")
        await self._follow(source)

    async def _follow(self, source: _Source) -> None:
        """Give a container's lines over all its starts, until it is gone or, if it was named, has stopped for good."""

        async def give(frames: Sequence[LogFrame]) -> None:
            await self.give(frames)
            for frame in frames:
                source.note(frame)

        told, is_done = "", False
        while not is_done and (row := self._row(source)) is not None:
            why = await self._read(source, give, follow=True)
            if not why:
                is_done = await self._send_end(source, row.seen.starts)
            elif self._row(source) is not None:
                if why != told:
                    await self._send_event(source, "unavailable", why)
                is_done = self._is_done(row)
                await trio.sleep(0 if is_done else RETRY_AFTER)
            told = why
        if is_done:
            self.done.add(source.row.id)
        else:
            await self._send_event(source, "ended", "removed")
        del self.sources[source.row.id]
        if not self._may_have_more(self.replica.state):
            self.looking.cancel()

    def _may_have_more(self, state: State) -> bool:
        if self.query.kind != "project":
            return is_there(state, self.query)
        services = filter(None, map(state.services.get, self.query.services))
        containers = filter(None, map(state.containers.get, self.query.containers - self.done))
        unread: list[Service | Container] = [row for row in services if not _is_mute(row)]
        unread += (row for row in containers if has_log(row) or not _is_at_rest(state, row))
        return any(row.removed is None and row.environment_id == self.query.id for row in unread)

    def _is_done(self, row: Container) -> bool:
        """Whether a container that a project's query names adds no more to its log."""
        if row.launch.log_driver == "none":
            return self.query.kind == "project"
        is_named = row.id in self.query.containers and row.service_id not in self.query.services
        return is_named and _is_at_rest(self.replica.state, row)

    async def _send_end(self, source: _Source, starts: int) -> bool:
        """After a log has ended, tell how its container has, and wait for its next start; return whether it is done."""
        if not await self._wait(source, lambda row: row.seen.status != "running" or row.seen.starts > starts, SETTLING):
            return False  # It runs: something else has ended its log, which is read on.
        if (row := self._row(source)) is None:
            return False
        if row.seen.status != "running" and row.seen.starts != source.told_end_of:
            source.told_end_of = row.seen.starts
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

    async def _wait(self, source: _Source, is_so: Callable[[Container], bool], timeout: float) -> bool:
        """Wait until something is true of a container, or it is gone."""
        with trio.move_on_after(timeout):
            while (row := self._row(source)) is not None and not is_so(row):
                await self.replica.wait_changed(self.replica.state)
            return True
        return False

    async def _send_event(self, source: _Source, event: LogEventName, detail: str = "") -> None:
        row = source.row
        await self.give([LogEvent(event, detail, format_id("container", row.id), row.title)])

    async def _read(
        self, source: _Source, give: Callable[[Sequence[LogFrame]], Awaitable[None]], *, follow: bool
    ) -> str:
        """Give the lines that are new; return why the log could not be read, or nothing at its end."""
        if source.row.launch.log_driver == "none":
            return "its log driver is none"
        known, ended = source.latest, Ended(error="its host broke off")
        assert source.row.host_id is not None
        try:
            async with self.streams.open(source.row.host_id, source.request(follow=follow)) as stream:
                while isinstance(message := await stream.receive(), Lines):
                    # Lines without a time can't be told apart: they come again.
                    new = [frame_of(source.row, line) for line in message.lines if not line.at or line.at > known]
                    if new:
                        await give(new)
                if isinstance(message, Ended):
                    ended = message
        except* StreamFailed as errors:
            ended = Ended(error=str(first_error(errors)))
        except* StreamClosed:
            pass
        return ended.error


def _is_mute(service: Service) -> bool:
    return all(launch.log_driver == "none" for launch in launches_of(service.launch, service.sidekicks))


def _is_at_rest(state: State, row: Container) -> bool:
    """Whether a container has stopped, and the cluster does not start it again."""
    host = state.hosts.get(row.host_id or 0)
    return container_state(row if host is None else as_its_host_runs_it(host, row)) in ("stopped", "removing")
