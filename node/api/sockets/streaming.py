"""The websockets for logs, exec, stats, images and Docker's socket, which connect a client to the right host.

Each needs a *ticket*, a short-lived JWT. The API checked permissions when it issued the ticket; only those that may
have changed since are checked again. The format is in docs/reference/api.md. With `?control=true`, an exec socket also
tags output with its stream (`01 BASE64`), accepts `:resize COLUMNS ROWS` and `:eof`, and sends `:exit CODE` at the end;
no base64 begins with a colon.
"""

import base64
import binascii
import logging
import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

import msgspec
import trio

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.local_images import IMAGE, why_no_build
from node.api.definitions.logs import LOGS, QUERY_CLAIM
from node.api.definitions.streams import (
    DOCKER,
    EXEC,
    OVERRIDES,
    REQUEST,
    STATS,
    find_stats_sources,
    stats_subject_exists,
    why_access_lost,
    why_no_docker,
    why_no_shell,
)
from node.api.derived.index import Index
from node.api.derived.logs import Frame, LogQuery, encode_frames, from_claim
from node.api.resources.listing import Params
from node.api.sockets.merged_logs import MergedLogs, StreamOpener, WatchableState
from node.api.sockets.socket_routes import SocketHandler, SocketRoute, SocketRoutes
from node.auth.access import Caller, reauthenticate
from node.http.server.websocket import Socket, SocketClosed
from node.model import Container, State
from node.peers.log_lines import LineJoiner
from node.peers.stream_ends import StreamClosed, StreamEnd
from node.peers.stream_messages import (
    AddImage,
    Attach,
    CopyFiles,
    Ended,
    ExecOutput,
    Input,
    InputEnd,
    Lines,
    ReachDocker,
    ReachPort,
    ReadLog,
    ReadStats,
    Resize,
    RunCommand,
    Stats,
    StreamRequest,
)
from node.peers.streams import StreamFailed
from node.ports import LogLine
from node.runtime.error_groups import first_error

INPUT_BYTES = 32 * 1024
"""Maximum size of the pieces in which a client's input is forwarded to a host."""
COLUMNS, ROWS = 80, 24
"""The size of a terminal if the client does not set one."""
_CONNECTION_LOST = Ended(error="the connection to its host broke off")
STATS_INTERVAL = 1.0
"""Seconds between two messages on a stats websocket."""
POLL_INTERVAL = 2.0
"""Seconds between permission checks, and between scans for new containers and hosts to read stats from."""
MAX_LINE_BYTES = 1024 * 1024
"""The longest line of a log; the rest of a longer one is a line of its own."""
MAX_QUEUED_BATCHES = 4
"""Batches of log frames buffered for a slow client."""
GONE, BROKEN = 1008, 1011
"""Websocket close codes: GONE if the resource or the permission is gone, BROKEN if the host's stream failed."""
_RESIZE = re.compile(r":resize ([0-9]{1,4}) ([0-9]{1,4})\Z")

log = logging.getLogger(__name__)


def stream_routes(streams: StreamOpener, replica: WatchableState) -> SocketRoutes:
    """Return this module's websocket routes. `streams` connects to hosts; `replica` has the cluster state."""
    handlers = _StreamHandlers(streams, replica)
    stats = SocketRoute(handlers.with_access_check(handlers.stats), STATS)
    return {
        "logs": SocketRoute(handlers.with_access_check(handlers.logs), LOGS),
        "exec": SocketRoute(handlers.with_access_check(handlers.exec), EXEC),
        "stats": stats,
        "containerstats": stats,
        "hoststats": stats,
        "imagesocket": SocketRoute(handlers.with_access_check(handlers.image), IMAGE),
        "dockersocket": SocketRoute(handlers.docker, DOCKER),
    }


class _StreamHandlers:
    def __init__(self, streams: StreamOpener, replica: WatchableState) -> None:
        self._streams = streams
        self._replica = replica
        self._merged = MergedLogs(streams, replica)

    def with_access_check(self, serve: SocketHandler) -> SocketHandler:
        """Return a handler that closes the websocket when the holder of its ticket has lost the right to it."""

        async def watched(call: Call, socket: Socket, params: Params) -> None:
            began = trio.current_time()

            def why_not() -> str | None:
                state, now_ms = self._replica.state, call.now + int((trio.current_time() - began) * 1000)
                claims = call.ticket or {}
                why = why_access_lost(state, claims, now_ms) or (
                    why_no_build(Index(state, call.index), claims, now_ms) if IMAGE in claims else None
                )
                return why or (why_no_shell(Index(state, call.index), claims, now_ms) if EXEC in claims else None)

            if (why := why_not()) is not None:
                await socket.close(GONE, why)
                return
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_close_when_denied, why_not, socket, nursery.cancel_scope)
                await serve(call, socket, params)
                nursery.cancel_scope.cancel()

        return watched

    async def logs(self, call: Call, socket: Socket, params: Params) -> None:
        claims = call.ticket or {}
        if claims[LOGS] is None or dict(params).get("format") == "json":
            await self._send_frames(socket, from_claim(claims[QUERY_CLAIM]))
            return
        wanted, row = claims[LOGS], container_of(call.state, claims)
        if row is None or row.host_id is None:
            await socket.close(GONE, "the container is gone")
            return
        since = wanted.get("Since")
        request = ReadLog(
            row.id,
            follow=bool(wanted.get("Follow")),
            lines=wanted.get("Lines"),
            since=None if since is None else since / 1000,
        )
        await self._bridge(socket, row.host_id, request, _send_log)

    async def _send_frames(self, socket: Socket, query: LogQuery) -> None:
        """Send the logs as JSON arrays, with as many frames in each as there are when the client has room."""
        send_channel, receive_channel = trio.open_memory_channel[Sequence[Frame]](MAX_QUEUED_BATCHES)

        async def read() -> None:
            async with send_channel:
                await self._merged.read(query, send_channel.send)

        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_cancel_when_closed, socket, nursery.cancel_scope)
                nursery.start_soon(read)
                async for frames in receive_channel:
                    await socket.send_text(encode_frames(frames, times=query.times).decode())
                if query.follow and query.kind != "project":
                    await socket.close(GONE, f"the {query.kind} is gone")
                nursery.cancel_scope.cancel()
        except* SocketClosed:
            pass

    async def exec(self, call: Call, socket: Socket, params: Params) -> None:
        claims = call.ticket or {}
        wanted, row = claims[EXEC], container_of(call.state, claims)
        if row is None or row.host_id is None:
            await socket.close(GONE, "the container is gone")
            return
        has_control = _has_control(params)
        if has_control and not wanted.get("Tty"):
            socket.allow_slow_reader()
        if REQUEST in wanted:
            other = msgspec.convert(wanted[REQUEST], Attach | CopyFiles | ReachPort)
            await self._bridge(
                socket, row.host_id, other, partial(_copy_both_ways, has_control=has_control), reads=False
            )
            return
        request = RunCommand(
            row.id,
            tuple(wanted["Cmd"]),
            tty=wanted["Tty"],
            stdin=wanted["AttachStdin"],
            output=wanted["AttachStdout"],
        )
        if OVERRIDES in wanted:
            request = msgspec.structs.replace(request, **wanted[OVERRIDES])

        async def pump(socket: Socket, stream: StreamEnd) -> Ended | None:
            if request.tty and not has_control:
                await stream.send(Resize(COLUMNS, ROWS))
            return await _copy_both_ways(socket, stream, has_control=has_control)

        await self._bridge(socket, row.host_id, request, pump, reads=False)

    async def docker(self, call: Call, socket: Socket, params: Params) -> None:
        """Connect to a host's Docker; while connected, keep checking whether the caller still has the right to."""
        claim = (call.ticket or {})[DOCKER]
        caller, host_id, began = msgspec.convert(claim["caller"], Caller), claim["hostId"], trio.current_time()

        def why_not() -> str | None:
            state, now_ms = self._replica.state, call.now + int((trio.current_time() - began) * 1000)
            return why_no_docker(state, reauthenticate(caller, state, now_ms), state.hosts.get(host_id))

        if (why := why_not()) is not None:
            await socket.close(GONE, why)
            return
        log.info("%s talks to Docker on %s", _name_of(caller), self._replica.state.hosts[host_id].name)
        if has_control := _has_control(params):
            socket.allow_slow_reader()
        pump = partial(_copy_both_ways, has_control=has_control)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_close_when_denied, why_not, socket, nursery.cancel_scope)
            await self._bridge(socket, host_id, ReachDocker(), pump, reads=False)
            nursery.cancel_scope.cancel()

    async def image(self, call: Call, socket: Socket, params: Params) -> None:
        """Build or load an image. An error is sent as a message, since a close reason is too short for it."""
        claim = (call.ticket or {})[IMAGE]

        async def pump(socket: Socket, stream: StreamEnd) -> Ended | None:
            ended = await _copy_both_ways(socket, stream, has_control=True)
            if ended is not None and ended.error and ended is not _CONNECTION_LOST:
                await socket.send_text(f":error {ended.error}")
            return ended

        await self._bridge(socket, claim["hostId"], msgspec.convert(claim["request"], AddImage), pump, reads=False)

    async def stats(self, call: Call, socket: Socket, params: Params) -> None:
        claim = (call.ticket or {})[STATS]
        rows: dict[tuple[str, int], dict[str, Any]] = {}
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_cancel_when_closed, socket, nursery.cancel_scope)
                nursery.start_soon(self._gather, claim, rows)
                while stats_subject_exists(self._replica.state, claim):
                    await trio.sleep(STATS_INTERVAL)
                    fresh = [rows.pop(key) for key in sorted(rows)]
                    if fresh:
                        await socket.send_text(msgspec.json.encode(fresh).decode())
                await socket.close(GONE, f"the {claim['kind']} is gone")
                nursery.cancel_scope.cancel()
        except* SocketClosed:
            pass

    async def _gather(self, claim: Mapping[str, Any], rows: dict[tuple[str, int], dict[str, Any]]) -> None:
        """Keep a stats stream to each host involved, and collect the latest row of each container and host."""
        running: dict[int, tuple[ReadStats, trio.CancelScope]] = {}
        async with trio.open_nursery() as nursery:
            while True:
                wanted = {
                    host_id: ReadStats(containers, host)
                    for host_id, (containers, host) in find_stats_sources(self._replica.state, claim).items()
                }
                for host_id, (request, scope) in tuple(running.items()):
                    if wanted.get(host_id) != request or scope.cancel_called:
                        scope.cancel()
                        del running[host_id]
                for host_id, request in wanted.items():
                    if host_id not in running:
                        running[host_id] = (request, trio.CancelScope())
                        nursery.start_soon(self._gather_of_host, host_id, *running[host_id], rows)
                await trio.sleep(POLL_INTERVAL)

    async def _gather_of_host(
        self, host_id: int, request: ReadStats, scope: trio.CancelScope, rows: dict[tuple[str, int], dict[str, Any]]
    ) -> None:
        with scope:
            try:
                async with self._streams.open(host_id, request) as stream:
                    while isinstance(message := await stream.receive(), Stats):
                        row = msgspec.json.decode(message.row, type=dict[str, Any])
                        rows[message.kind, message.id] = {
                            "id": format_id(message.kind, message.id),
                            "resourceType": message.kind,
                            **row,
                        }
            except* (StreamFailed, msgspec.MsgspecError) as errors:
                log.debug("no stats from host %d: %s", host_id, first_error(errors))
        scope.cancel()  # The stream has ended: `_gather` opens another one.

    async def _bridge(
        self, socket: Socket, host_id: int, request: StreamRequest, pump: Any, *, reads: bool = True
    ) -> None:
        """Open a stream and run `pump` on it until either side closes; with `reads`, discard the client's input."""
        ended: Ended | None = None
        try:
            async with self._streams.open(host_id, request) as stream, trio.open_nursery() as nursery:
                if reads:
                    nursery.start_soon(_cancel_when_closed, socket, nursery.cancel_scope)
                ended = await pump(socket, stream)
                nursery.cancel_scope.cancel()
        except* StreamFailed as errors:
            ended = Ended(error=str(first_error(errors)))
        except* SocketClosed, StreamClosed:
            ended = Ended()
        if ended is not None and ended.error:
            await socket.close(BROKEN, ended.error)


def container_of(state: State, claims: Mapping[str, Any]) -> Container | None:
    """Return the container that a ticket's claims name; None if it is removed, or not in the ticket's environment."""
    row = state.containers.get(claims.get("containerId") or 0)
    if row is None or row.removed is not None or row.environment_id != claims.get("environmentId"):
        return None
    return row


def _has_control(params: Params) -> bool:
    return dict(params).get("control") == "true"


def _name_of(caller: Caller) -> str:
    """Return the caller's name for the log."""
    if caller.account_id is not None:
        return f"account {format_id('account', caller.account_id)}"
    if caller.container_id is not None:
        return f"container {format_id('container', caller.container_id)}"
    if caller.deployment is not None:
        return f"git deployment {caller.deployment[1]} of stack {format_id('environment', caller.deployment[0])}"
    if caller.key_id is not None:
        return f"key {format_id('apiKey', caller.key_id)}"
    return "root on this host" if caller.is_local else "an anonymous caller (access control is off)"


async def _close_when_denied(why_not: Callable[[], str | None], socket: Socket, scope: trio.CancelScope) -> None:
    while (why := why_not()) is None:
        await trio.sleep(POLL_INTERVAL)
    await socket.close(GONE, why)
    scope.cancel()


async def _copy_both_ways(socket: Socket, stream: StreamEnd, *, has_control: bool) -> Ended | None:
    """Copy data in both directions until either side has ended."""
    ended: Ended | None = None
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_pass_input, socket, stream, nursery.cancel_scope)
        ended = await _send_output(socket, stream, has_control=has_control)
        nursery.cancel_scope.cancel()
    return ended


async def _cancel_when_closed(socket: Socket, scope: trio.CancelScope) -> None:
    await socket.drain()
    scope.cancel()


async def _send_log(socket: Socket, stream: StreamEnd) -> Ended:
    joiner = LineJoiner(MAX_LINE_BYTES)
    while (message := await stream.receive()) is not None:
        match message:
            case Lines(lines=lines):
                for line in lines:
                    if (whole := joiner.feed(line)) is not None:
                        await socket.send_text(_text_of(whole))
            case Ended():
                for rest in joiner.end():
                    await socket.send_text(_text_of(rest))
                return message
    return _CONNECTION_LOST


def _text_of(line: LogLine) -> str:
    return f"{line.kind:02d} {line.at} {line.line.decode('utf-8', 'replace')}"


async def _send_output(socket: Socket, stream: StreamEnd, *, has_control: bool) -> Ended:
    while (message := await stream.receive()) is not None:
        match message:
            case ExecOutput(kind=kind, data=data):
                text = base64.b64encode(data).decode()
                await socket.send_text(f"{kind:02d} {text}" if has_control else text)
            case Ended(exit_code=code):
                if has_control and code is not None:
                    await socket.send_text(f":exit {code}")
                return message
    return _CONNECTION_LOST


async def _pass_input(socket: Socket, stream: StreamEnd, scope: trio.CancelScope) -> None:
    """Pass the client's input on; when the client is gone, end the command."""
    try:
        while (message := await socket.receive()) is not None:
            text = message if isinstance(message, str) else message.decode("ascii", "replace")
            if text.startswith(":"):
                await _handle_control_message(text, stream)
                continue
            data = base64.b64decode(text, validate=True)
            for at in range(0, len(data), INPUT_BYTES):
                await stream.send(Input(data[at : at + INPUT_BYTES]))
    except binascii.Error, ValueError:
        await socket.close(1007, "what a command reads comes in base64")
    except StreamClosed:
        return  # The other direction reports the end.
    scope.cancel()


async def _handle_control_message(text: str, stream: StreamEnd) -> None:
    if text == ":eof":
        await stream.send(InputEnd())
    elif match := _RESIZE.match(text):
        await stream.send(Resize(int(match[1]), int(match[2])))
