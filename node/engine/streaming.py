"""Docker's streaming endpoints for containers: logs, stats, exec, attach and file archives.

Short requests go through the client library, streams through node.engine.raw.  Authorization is the caller's job.

An `external_id` is Docker's id of a container.
"""

import json
import os
import signal
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing, asynccontextmanager, suppress
from pathlib import Path
from typing import Any, Protocol

import trio

from node.engine.archives import DockerArchive, open_archive
from node.engine.cutting import Demultiplexer, LogSplitter
from node.engine.raw import RawConnection, get_raw, upgrade_raw
from node.model.timing import backoff
from node.ports import BOTH, CopyMode, EngineError, ExecSpec, LogLine
from node.runtime.untrusted_files import read_head

MAX_STATS_BYTES = 1024 * 1024
RESIZE_TRIES = 6
"""Attempts to resize a terminal, which fails until its command has started."""
INSPECT_TRIES = 20
POLL_INTERVAL = 0.05
HANG_UP_TIMEOUT = 5.0
HANG_UP_GRACE = 0.5
"""Seconds between SIGHUP and SIGKILL."""
EXIT_POLL_INTERVAL = 0.25
"""Seconds between two checks whether a command with a slow reader has exited."""
MAX_READ_AHEAD_BYTES = 8 * 1024 * 1024
"""Most output of an exited command that is kept for a slow reader. Docker's own buffers hold about 1.5 MB."""


class ClientCall(Protocol):
    """Runs a function of the client library in a thread."""

    def __call__(self, call: Callable[[Any], Any], /) -> Awaitable[Any]: ...


class DockerStreams:
    """Opens streams to the cluster's containers on one Docker daemon."""

    def __init__(self, url: str, call: ClientCall, label: tuple[str, str]) -> None:
        """`label` is the (name, value) that marks this cluster's containers. Others are treated as not found."""
        self._url = url
        self._call = call
        self._label = label
        """The label of our containers; others are not read, and no commands run in them."""

    @asynccontextmanager
    async def logs(
        self, external_id: str, *, follow: bool, lines: int | None, since: float | None
    ) -> AsyncIterator[AsyncIterator[tuple[LogLine, ...]]]:
        """Stream a container's log in batches of lines.

        `lines` limits it to the last lines, and `since` to those from that time on, in epoch seconds.
        """
        prefix, found = await self._call(lambda client: (_prefix(client), self._inspect(client, external_id)))
        query = {
            "stdout": "1",
            "stderr": "1",
            "timestamps": "1",
            "follow": "1" if follow else "0",
            "tail": "all" if lines is None else str(lines),
        }
        if since is not None:
            query["since"] = f"{since:.9f}"
        cutter = LogSplitter(has_terminal=bool(found["Config"]["Tty"]))
        request = get_raw(self._url, f"{prefix}/containers/{external_id}/logs", query)
        async with request as response, aclosing(_read_log_lines(response, cutter)) as batches:
            yield batches

    @asynccontextmanager
    async def stats(self, external_id: str) -> AsyncIterator[AsyncIterator[Mapping[str, Any]]]:
        """Stream a container's resource usage, as Docker's JSON objects."""
        prefix, _ = await self._call(lambda client: (_prefix(client), self._inspect(client, external_id)))
        request = get_raw(self._url, f"{prefix}/containers/{external_id}/stats", {"stream": "1"})
        async with request as response, aclosing(_read_stats(response)) as stats:
            yield stats

    @asynccontextmanager
    async def exec(self, external_id: str, spec: ExecSpec) -> AsyncIterator[DockerExec]:
        """Run a command in a container.  Leaving the block terminates the command if it still runs."""
        prefix, exec_id = await self._call(lambda client: (_prefix(client), self._create(client, external_id, spec)))
        body = {"Detach": False, "Tty": spec.tty}
        async with upgrade_raw(self._url, f"{prefix}/exec/{exec_id}/start", body) as response:
            session = DockerExec(self._call, exec_id, external_id, spec, response)
            try:
                async with _reading_ahead(session):
                    yield session
            finally:
                with trio.move_on_after(HANG_UP_TIMEOUT, shield=True):
                    await session.hang_up()

    async def exec_detached(self, external_id: str, spec: ExecSpec) -> None:
        """Start a command in a container, and leave it running."""
        await self._call(lambda client: client.exec_start(self._create(client, external_id, spec), detach=True))

    @asynccontextmanager
    async def attach(self, external_id: str) -> AsyncIterator[DockerAttachment]:
        """Connect to the main process."""
        prefix, found = await self._call(lambda client: (_prefix(client), self._inspect(client, external_id)))
        spec = ExecSpec(command=(), tty=bool(found["Config"]["Tty"]))
        path = f"{prefix}/containers/{external_id}/attach?stream=1&stdin=1&stdout=1&stderr=1"
        async with upgrade_raw(self._url, path, None) as response:
            session = DockerAttachment(self._call, "", external_id, spec, response)
            async with _reading_ahead(session):
                yield session

    @asynccontextmanager
    async def archive(self, external_id: str, path: str, mode: CopyMode) -> AsyncIterator[DockerArchive]:
        """Open a tar stream that copies files from or to `path` in a container."""
        prefix, _ = await self._call(lambda client: (_prefix(client), self._inspect(client, external_id)))
        async with open_archive(self._url, f"{prefix}/containers/{external_id}", path, mode) as session:
            yield session

    def _inspect(self, client: Any, external_id: str) -> Any:
        found = client.inspect_container(external_id)
        name, value = self._label
        if (found["Config"].get("Labels") or {}).get(name) != value:
            raise EngineError("not-found", f"no container {external_id[:12]} of this cluster")
        return found

    def _create(self, client: Any, external_id: str, spec: ExecSpec) -> str:
        self._inspect(client, external_id)
        made = client.exec_create(
            external_id,
            list(spec.command),
            stdin=spec.stdin,
            stdout=spec.output,
            stderr=spec.output,
            tty=spec.tty,
            user=spec.user,
            workdir=spec.working_dir or None,
            environment=spec.environment,
        )
        return str(made["Id"])


@asynccontextmanager
async def _reading_ahead(session: DockerExec) -> AsyncIterator[None]:
    """Run the session's `read_ahead_after_exit` during the block. An error of the block is raised without a group."""
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(session.read_ahead_after_exit)
            yield
            nursery.cancel_scope.cancel()
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from errors.exceptions[0].__cause__


def _prefix(client: Any) -> str:
    return f"/v{client.api_version}"


async def _read_log_lines(response: RawConnection, cutter: LogSplitter) -> AsyncGenerator[tuple[LogLine, ...]]:
    while data := await response.receive():
        if lines := cutter.feed(data):
            yield tuple(lines)
    if rest := cutter.end():
        yield tuple(rest)


async def _read_stats(response: RawConnection) -> AsyncGenerator[Mapping[str, Any]]:
    held = b""
    while data := await response.receive():
        *whole, held = (held + data).split(b"\n")
        if len(held) > MAX_STATS_BYTES:
            raise EngineError("failed", "Docker's stats of a container have no end")
        for text in whole:
            with suppress(ValueError, RecursionError):
                if isinstance(found := json.loads(text), dict):
                    yield found


class DockerExec:
    """A command that runs in a container."""

    def __init__(
        self, call: ClientCall, exec_id: str, external_id: str, spec: ExecSpec, response: RawConnection
    ) -> None:
        self._call = call
        self._exec_id = exec_id
        self._external_id = external_id
        self._has_terminal = spec.tty
        self._response = response
        self._demultiplexer = Demultiplexer()
        self._pieces: list[tuple[int, bytes]] = []
        self._has_ended = False
        self._has_output = False
        self._reading = trio.Lock()
        self._ahead: deque[bytes] = deque()
        """Output that was read from Docker before `receive` asked for it."""
        self._read_error: EngineError | None = None

    async def send(self, data: bytes) -> None:
        if not self._has_ended:
            await self._response.send(data)

    async def end_input(self) -> None:
        await self._response.end_input()

    async def receive(self) -> tuple[int, bytes] | None:
        """Return the next output as (stream, data), or None at the end. The stream is 1, 2, or BOTH for a terminal."""
        while not self._pieces:
            if not (data := await self._next_bytes()):
                self._has_ended = True
                return None
            self._has_output = True
            if self._has_terminal:
                return BOTH, data
            self._pieces = [(kind, piece) for kind, piece, _ in self._demultiplexer.feed(data) if piece]
        return self._pieces.pop(0)

    async def _next_bytes(self) -> bytes:
        if not self._ahead:
            async with self._reading:
                if self._read_error is not None:
                    raise self._read_error
                if not self._ahead:
                    return await self._response.receive()
        return self._ahead.popleft()

    async def read_ahead_after_exit(self) -> None:
        """Read the rest of the output into memory as soon as the command has exited, if the reader is behind.

        Two seconds after the exit, Docker drops the output that it has not passed on, and still reports success.
        """
        pid, has_looked = None, False
        while not self._has_ended and self._read_error is None and b"" not in self._ahead:
            await trio.sleep(EXIT_POLL_INTERVAL)
            if not self._has_output or self._reading.locked():
                continue
            if not has_looked:
                # Docker may not answer during those two seconds.
                with trio.move_on_after(2 * EXIT_POLL_INTERVAL), suppress(EngineError):
                    pid, has_looked = await self._host_pid(), True
            if pid is None or not os.access(f"/proc/{pid}", os.F_OK):
                await self._read_ahead()

    async def _read_ahead(self) -> None:
        room = MAX_READ_AHEAD_BYTES - sum(map(len, self._ahead))
        while room > 0:
            async with self._reading:
                try:
                    self._ahead.append(data := await self._response.receive())
                except EngineError as error:
                    self._read_error, data = error, b""
            room = room - len(data) if data else 0

    async def resize(self, columns: int, rows: int) -> None:
        if not self._has_terminal:
            return
        for attempt in range(RESIZE_TRIES):
            try:
                await self._call(lambda client: client.exec_resize(self._exec_id, height=rows, width=columns))
                return
            except EngineError:
                if self._has_ended or attempt == RESIZE_TRIES - 1:
                    return
                await trio.sleep(backoff(attempt + 1, POLL_INTERVAL, longest=1.0))

    async def exit_code(self) -> int | None:
        for _ in range(INSPECT_TRIES):
            found = await self._call(lambda client: client.exec_inspect(self._exec_id))
            if not found.get("Running"):
                code = found.get("ExitCode")
                return code if isinstance(code, int) else None
            await trio.sleep(POLL_INTERVAL)  # Docker notices the exit a moment after the output has ended.
        return None

    async def hang_up(self) -> None:
        """Send SIGHUP to a command that still runs, as a closed terminal would, and kill it if it does not end.

        Docker itself would let it run for ever.
        """
        with suppress(EngineError):
            if self._has_ended or (pid := await self._host_pid()) is None:
                return
            _send_signal(pid, signal.SIGHUP)
            await trio.sleep(HANG_UP_GRACE)
            if await self._host_pid() == pid:
                _send_signal(pid, signal.SIGKILL)

    async def _host_pid(self) -> int | None:
        """Return the command's PID on this host, or None if it has exited or cannot be found."""
        for _ in range(INSPECT_TRIES):
            found = await self._call(lambda client: client.exec_inspect(self._exec_id))
            if not found.get("Running"):
                return None
            if isinstance(pid := found.get("Pid"), int) and pid > 0:
                return await trio.to_thread.run_sync(find_process, pid, self._external_id)
            await trio.sleep(POLL_INTERVAL)  # The command is about to start.
        return None


class DockerAttachment(DockerExec):
    """A session attached to a container's main process, which keeps running when the session closes."""

    async def _host_pid(self) -> int | None:
        found = await self._call(lambda client: client.inspect_container(self._external_id)["State"])
        return await trio.to_thread.run_sync(find_process, found["Pid"], self._external_id)

    async def resize(self, columns: int, rows: int) -> None:
        with suppress(EngineError):  # It has ended, or has no terminal.
            await self._call(lambda client: client.resize(self._external_id, height=rows, width=columns))

    async def exit_code(self) -> int | None:
        for _ in range(INSPECT_TRIES * 10):
            found = await self._call(lambda client: client.inspect_container(self._external_id)["State"])
            if not found["Running"]:
                return int(found["ExitCode"])
            await trio.sleep(POLL_INTERVAL)
        return None


def find_process(pid: int, external_id: str, proc: Path = Path("/proc")) -> int | None:
    """Return this host's number of the process that Docker calls `pid`, if it belongs to the container.

    Docker may run in another PID namespace; `NSpid` has a process's numbers in all its namespaces, the innermost last.
    Never returns a process outside of the container.
    """
    by_last: int | None = None
    for entry in proc.iterdir():
        if not entry.name.isdigit():
            continue
        try:
            if external_id not in read_head(entry, "cgroup"):
                continue
            status = read_head(entry, "status")
        except OSError:
            continue
        numbers = next((line.split()[1:] for line in status.splitlines() if line.startswith("NSpid:")), [entry.name])
        if len(numbers) > 1 and numbers[-2] == str(pid):
            return int(entry.name)
        if numbers[-1] == str(pid):
            by_last = int(entry.name)  # Correct if the container has no PID namespace of its own.
    return by_last


def _send_signal(pid: int, number: signal.Signals) -> None:
    with suppress(OSError):
        os.kill(pid, number)
