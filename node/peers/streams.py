"""Opens and serves streams: logs, commands and stats of any container, and the Docker daemon of any host.

The API decides which client may open which stream.  A host that serves a stream to another node checks that the node
may ask (node.peers.senders), and that the container belongs to the cluster and runs here.  It
connects to its Docker daemon only if node.plan.docker_access allows that.

Each stream has its own connection, so that a large log does not delay heartbeats.
"""

import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

import msgspec
import trio
from msgspec.structs import replace

from node.model import Container, Host, host_of_node
from node.peers.channel import Channel
from node.peers.log_search import send_matches
from node.peers.outbox import NETWORK_ERRORS
from node.peers.rpc import PeerCaller, RpcError
from node.peers.senders import STREAMS, Senders, why_refused
from node.peers.stream_ends import (
    MAX_FRAME_BYTES,
    StreamClosed,
    StreamEnd,
    memory_stream,
    request_stream,
    run_stream_end,
)
from node.peers.stream_messages import (
    Attach,
    CopyFiles,
    DataRequest,
    Ended,
    ExecOutput,
    HostRequest,
    ImageRequest,
    Input,
    InputEnd,
    ProbePort,
    Reach,
    ReachApi,
    ReachDocker,
    ReachOrchestrator,
    ReachPort,
    ReadKeptLogs,
    ReadLog,
    ReadStats,
    ReceiveSnapshot,
    ReceiveVolumes,
    Resize,
    RunCommand,
    Stats,
    StreamRequest,
    decode_stream_request,
    split_lines,
)
from node.plan import docker_access
from node.plan.host.stats import Row, container_sample, host_sample
from node.ports import BOTH, Connection, EngineError, ExecSession, ExecSpec, OrchestratorError, StreamingEngine
from node.replica_ports import HasState
from node.runtime.error_groups import first_error
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind
from protocol.wire import Frame, FrameReader, encode_frame

MAX_STREAMS = 1024
"""Maximum number of streams that this host serves at the same time."""
STATS_INTERVAL = 1.0
PROBE_TIMEOUT = 5.0
"""Seconds to wait for a host to say whether a container's port is open."""
DRAIN_TIMEOUT = 5.0
"""Seconds that the serving side waits, after its last message, for the other side to close the stream."""


class StreamFailed(Exception):
    """The stream cannot be opened: the host is unreachable or refuses.  The text is for people."""


class PeerConnector(Protocol):
    """Opens a dedicated connection to another node."""

    async def open_unpooled(self, node: NodeId) -> Channel: ...


class ApiServer(Protocol):
    """Serves the connections to the API that workers pass on: node.api.forwarded."""

    def check(self) -> None: ...
    async def serve(self, caller: PeerCaller, request: ReachApi, stream: StreamEnd) -> None: ...


def _no_api() -> ApiServer:
    raise StreamFailed("this host serves no API")


@dataclass(slots=True, eq=False)
class Streams:
    """Opens streams for this node's API, and serves the streams of other nodes."""

    me: NodeId
    replica: HasState
    engine: StreamingEngine
    link: PeerConnector
    proc: Path = field(default=Path("/proc"))
    """Where procfs is mounted; the host's stats are read from there."""
    receive_volumes: Callable[[ReceiveVolumes, StreamEnd], Awaitable[Ended]] | None = None
    """Handler for streams that bring volume data from another host. If None, such streams are closed."""
    receive_snapshot: Callable[[ReceiveSnapshot, StreamEnd], Awaitable[Ended]] | None = None
    """Handler for streams that bring a stack's snapshot from another host. If None, such streams are closed."""
    serve_images: Callable[[ImageRequest, StreamEnd], Awaitable[Ended]] | None = None
    """Handler for requests to add, send, fetch or remove an image. If None, such streams are closed."""
    connect_orchestrator: Callable[[str], AbstractAsyncContextManager[Connection]] | None = None
    """Opens a connection to the API of `kubernetes` or `swarm`, given that name. If None, such requests fail."""
    serve_kept_logs: Callable[[ReadKeptLogs, StreamEnd], Awaitable[Ended]] | None = None
    """Handler for requests for the logs of removed containers. If None, this host has none."""
    api: Callable[[], ApiServer] = _no_api
    count: int = 0
    """How many streams this host serves now, besides those of `api`, which anybody can cause."""

    @asynccontextmanager
    async def open(self, host_id: int, request: StreamRequest) -> AsyncIterator[StreamEnd]:
        """Open a stream to a host; StreamFailed if the host is unreachable or refuses."""
        host = self.replica.state.hosts.get(host_id)
        if host is None or host.state == "removed":
            raise StreamFailed("its host is no part of the cluster any more")
        if host.node == self.me:
            async with self._open_here(request) as stream:
                yield stream
            return
        try:
            channel = await self.link.open_unpooled(host.node)
            try:
                reader, early = await request_stream(channel, request)
            except BaseException:
                with trio.CancelScope(shield=True):
                    await channel.close()
                raise
        except RpcError as error:
            raise StreamFailed(_describe(host, error)) from None
        async with run_stream_end(channel, reader, early) as stream:
            yield stream

    async def is_port_closed(self, row: Container, port: int) -> bool | None:
        """Return whether a container's host fails to connect to one of its ports; None if that host is silent."""
        answer = None
        try:
            with trio.move_on_after(PROBE_TIMEOUT):
                async with self.open(row.host_id or 0, ProbePort(row.id, port)) as stream:
                    answer = await stream.receive()
        except* StreamFailed, StreamClosed:
            pass
        return bool(answer.error) if isinstance(answer, Ended) else None

    @asynccontextmanager
    async def _open_here(self, request: StreamRequest) -> AsyncIterator[StreamEnd]:
        if isinstance(request, ReachApi):
            raise StreamFailed("a host passes no connection on to itself")
        self._check(request)
        ours, theirs = memory_stream()

        async def serve() -> None:
            try:
                await self._run(request, theirs)
            finally:
                theirs.close()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve)
            try:
                yield ours
            finally:
                ours.close()
                nursery.cancel_scope.cancel()

    async def serve(self, caller: PeerCaller, payload: bytes, channel: Channel) -> None:
        """Serve a stream that another host has opened on `channel`. `payload` is its encoded StreamRequest.

        An invalid or forbidden request gets an error reply and raises nothing.
        """
        with suppress(*NETWORK_ERRORS):
            try:
                request = decode_stream_request(payload)
                self._check_sender(request, caller)
                self._check(request)
            except (DecodeError, StreamFailed) as error:
                await channel.send_all(encode_frame(Frame(Kind.FAILED, 1, str(error).encode())))
                return
            await channel.send_all(encode_frame(Frame(Kind.REPLY, 1, b"")))
            async with run_stream_end(channel, FrameReader(MAX_FRAME_BYTES)) as stream:
                if isinstance(request, ReachApi):
                    await self.api().serve(caller, request, stream)
                else:
                    await self._run(request, stream)
                with trio.move_on_after(DRAIN_TIMEOUT):
                    while await stream.receive() is not None:
                        pass

    def _check_sender(self, request: StreamRequest, caller: PeerCaller) -> None:
        own, other = (host_of_node(self.replica.state, each) if each else None for each in (self.me, caller.node))
        is_near = own is not None and other is not None and own.environment_id == other.environment_id
        senders = STREAMS.get(type(request), Senders.MANAGERS)
        if why := why_refused(senders, caller, is_host=other is not None, shares_environment=is_near):
            raise StreamFailed(why)

    def _check(self, request: StreamRequest) -> None:
        """Raise StreamFailed for a request that cannot be served."""
        if isinstance(request, ReachApi):
            self.api().check()
        elif self.count >= MAX_STREAMS:
            raise StreamFailed(f"{MAX_STREAMS} logs and commands are open on this host already")
        match request:
            case ReadLog() | RunCommand() | Attach() | CopyFiles():
                self._external_id(request.container)
            case ReachPort():
                self._address(request.container)
            case ReachDocker() if not docker_access.is_docker_open(self.replica.state):
                raise StreamFailed(f"the setting {docker_access.SETTING} is off")

    def _external_id(self, container_id: int) -> str:
        """Return the engine's id of a container of this host."""
        row = self._local_container(container_id)
        if row is None or row.seen.external_id is None:
            raise StreamFailed("there is no such container on this host")
        return row.seen.external_id

    def _address(self, container_id: int) -> str:
        """Return the address of a container of this host; never an address of the host itself."""
        row = self._local_container(container_id)
        if row is None or row.address is None:
            raise StreamFailed("there is no such container with an address of its own on this host")
        return row.address

    def _local_container(self, container_id: int) -> Container | None:
        state = self.replica.state
        host, row = host_of_node(state, self.me), state.containers.get(container_id)
        return row if row is not None and host is not None and row.host_id == host.id else None

    async def _run(self, request: HostRequest, stream: StreamEnd) -> None:
        """Serve one stream until it has ended or the other side is gone."""
        self.count += 1
        try:
            ended = await self._run_until_cut(request, stream)
            if ended is not None:
                await stream.send(ended)
        except StreamClosed:
            pass
        finally:
            self.count -= 1

    async def _run_until_cut(self, request: HostRequest, stream: StreamEnd) -> Ended | None:
        ended: Ended | None = None
        try:
            match request:
                case ReadLog() | ReadKeptLogs():
                    async with _while_connected(stream):
                        ended = await self._read_log(request, stream)
                case RunCommand() | Attach() | CopyFiles():
                    ended = await self._run_command(request, stream)
                case ProbePort():
                    async with self._connect(request):
                        ended = Ended()
                case ReachDocker() | ReachPort() | ReachOrchestrator():
                    async with self._connect(request) as connection:
                        if isinstance(request, ReachOrchestrator):
                            await stream.send(ExecOutput(BOTH, b""))
                        ended = await _pass_both_ways(connection, stream)
                case ReadStats():
                    async with _while_connected(stream):
                        await self._read_stats(request, stream)
                case _:
                    ended = await self._hand_over(request, stream)
        except* (EngineError, OrchestratorError, StreamFailed) as errors:
            ended = Ended(error=str(first_error(errors)))
        except* StreamClosed:
            ended = None
        return ended

    def _connect(self, request: Reach) -> AbstractAsyncContextManager[Connection]:
        if isinstance(request, ReachDocker):
            return self.engine.connect()
        if isinstance(request, ReachPort):
            return self.engine.reach(self._address(request.container), request.port)
        if self.connect_orchestrator is None:
            raise StreamFailed("this host runs no orchestrator")
        return self.connect_orchestrator(request.name)

    async def _hand_over(self, request: DataRequest | ImageRequest, stream: StreamEnd) -> Ended | None:
        """Serve the requests that other parts answer."""
        if isinstance(request, ReceiveVolumes):
            return None if self.receive_volumes is None else await self.receive_volumes(request, stream)
        if isinstance(request, ReceiveSnapshot):
            return None if self.receive_snapshot is None else await self.receive_snapshot(request, stream)
        return None if self.serve_images is None else await self.serve_images(request, stream)

    async def _read_log(self, request: ReadLog | ReadKeptLogs, stream: StreamEnd) -> Ended:
        if isinstance(request, ReadKeptLogs):
            return Ended() if self.serve_kept_logs is None else await self.serve_kept_logs(request, stream)
        external_id = self._external_id(request.container)
        # Docker would count the lines before they are filtered.
        matches = request.lines if request.filter and request.lines and not request.follow else None
        async with self.engine.logs(
            external_id, follow=request.follow, lines=None if matches else request.lines, since=request.since
        ) as batches:
            if request.filter is not None:
                await send_matches(batches, stream, request.filter, matches)
                return Ended()
            async for batch in batches:
                for part in split_lines(batch):
                    await stream.send(part)
        return Ended()

    def _open_session(self, request: RunCommand | Attach | CopyFiles) -> AbstractAsyncContextManager[ExecSession]:
        external_id = self._external_id(request.container)
        if isinstance(request, Attach):
            return self.engine.attach(external_id)
        if isinstance(request, CopyFiles):
            return self.engine.archive(external_id, request.path, request.mode)
        return self.engine.exec(external_id, _exec_spec(request))

    async def _run_command(self, request: RunCommand | Attach | CopyFiles, stream: StreamEnd) -> Ended | None:
        if isinstance(request, RunCommand) and not (request.stdin or request.output or request.tty):
            await self.engine.exec_detached(self._external_id(request.container), _exec_spec(request))
            return Ended(0)
        ended: Ended | None = None
        async with self._open_session(request) as session, trio.open_nursery() as nursery:
            if isinstance(request, Attach):
                await stream.send(ExecOutput(BOTH, b""))
            nursery.start_soon(_pass_input, stream, session, nursery.cancel_scope, session.resize)
            while (output := await session.receive()) is not None:
                await stream.send(ExecOutput(*output))
            ended = Ended(await session.exit_code())
            nursery.cancel_scope.cancel()
        return ended

    async def _read_stats(self, request: ReadStats, stream: StreamEnd) -> None:
        async with trio.open_nursery() as nursery:
            for container_id in request.containers:
                nursery.start_soon(self._read_container, container_id, stream)
            if request.host:
                nursery.start_soon(self._read_host, stream)

    async def _read_container(self, container_id: int, stream: StreamEnd) -> None:
        """Send a container's stats for as long as it is on this host, also after a stop and a start."""
        while (row := self._local_container(container_id)) is not None:
            if row.seen.status == "running" and row.seen.external_id is not None:
                with suppress(EngineError):
                    async with self.engine.stats(row.seen.external_id) as batches:
                        async for each in batches:
                            if (found := container_sample(each, _now())) is None:
                                break
                            await stream.send(_stats_of("container", container_id, found))
            await trio.sleep(STATS_INTERVAL)

    async def _read_host(self, stream: StreamEnd) -> None:
        while (host := host_of_node(self.replica.state, self.me)) is not None:
            await stream.send(_stats_of("host", host.id, self._host_row()))
            await trio.sleep(STATS_INTERVAL)

    def _host_row(self) -> Row:
        stat, memory, net, disks = (
            (self.proc / name).read_text() for name in ("stat", "meminfo", "net/dev", "diskstats")
        )
        return host_sample(stat, memory, net, disks, _now())


def _exec_spec(request: RunCommand) -> ExecSpec:
    spec = ExecSpec(command=request.command, tty=request.tty, stdin=request.stdin, output=request.output)
    return replace(spec, user=request.user, working_dir=request.working_dir, environment=request.environment)


def _describe(host: Host, error: Exception) -> str:
    """Explain a failure on the way to a host, which the link knows by its node."""
    text, node = str(error), f"node {host.node[:8]}"
    return text.replace(node, f"host {host.name}") if text.startswith(node) else f"host {host.name}: {text}"


def _stats_of(kind: str, row_id: int, row: Row) -> Stats:
    return Stats(kind, row_id, msgspec.json.encode(row))


def _now() -> str:
    now = time.time()
    return f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(now))}.{int(now % 1 * 1e9):09d}Z"


@asynccontextmanager
async def _while_connected(stream: StreamEnd) -> AsyncIterator[None]:
    """End the block when the other side is gone; drop what it sends."""

    async def wait_until_cut(scope: trio.CancelScope) -> None:
        while await stream.receive() is not None:
            pass
        scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait_until_cut, nursery.cancel_scope)
        yield
        nursery.cancel_scope.cancel()


async def _pass_both_ways(connection: Connection, stream: StreamEnd) -> Ended:
    """Copy bytes both ways until the connection ends."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_pass_input, stream, connection, nursery.cancel_scope)
        while data := await connection.receive():
            await stream.send(ExecOutput(BOTH, data))
        nursery.cancel_scope.cancel()
    return Ended()


async def _pass_input(
    stream: StreamEnd,
    session: ExecSession | Connection,
    scope: trio.CancelScope,
    resize: Callable[[int, int], Awaitable[None]] | None = None,
) -> None:
    """Pass on the other side's input; when that side is gone, end the command."""
    with suppress(EngineError):
        while (message := await stream.receive()) is not None:
            match message:
                case Input(data=data):
                    await session.send(data)
                case InputEnd():
                    await session.end_input()
                case Resize(columns=columns, rows=rows) if resize and 0 < columns < 10_000 and 0 < rows < 10_000:
                    await resize(columns, rows)
        scope.cancel()
        return
    # The command reads no more, but may still write.
    while await stream.receive() is not None:
        pass
    scope.cancel()
