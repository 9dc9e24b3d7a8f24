"""Logs, commands, stats and servers of containers in memory, with the same contract as Docker's.

Containers start no process: their log has the lines that a test or node.engine.memory_shell writes.  Commands are
limited to `echo`, `cat`, `sleep` and what that module knows, enough to test input, output, errors and exit codes.

A `kind` is an output stream: OUT, ERR, or BOTH for a terminal.
"""

from collections import deque
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import count, islice, takewhile
from typing import Any

import trio

from node.engine.memory_shell import Exit, Print, Sleep, Step, run_script
from node.engine.memory_terminal import PROMPT, MemoryTerminal, is_interactive
from node.ports import BOTH, ERR, OUT, EngineError, ExecSpec, LogLine

MAX_LOG_LINES = 200_000
LINES_AT_ONCE = 500
INPUT_CHUNKS = 16
MILLION, BILLION = 1_000_000, 1_000_000_000


@dataclass(slots=True, eq=False)
class MemoryLog:
    """The latest lines of a container.  As in Docker, each has a time of its own."""

    lines: deque[tuple[int, LogLine]] = field(default_factory=lambda: deque(maxlen=MAX_LOG_LINES))
    """The log lines, each with its time in nanoseconds."""
    count: int = 0
    """How many lines were ever added, which is also the number of the newest line."""
    latest: int = 0
    """The time of the newest line, in epoch nanoseconds."""
    news: trio.Event = field(default_factory=trio.Event)
    """The event on which readers wait; `wake` sets and replaces it."""
    unfinished: dict[int, bytes] = field(default_factory=dict)
    """By source, what was written after the last line ending."""

    def say(self, at_ms: int, kind: int, line: bytes) -> None:
        """Add a line, and wake the readers."""
        self.count += 1
        self.latest = max(at_ms * MILLION, self.latest + 1)
        seconds, rest = divmod(self.latest, BILLION)
        at = f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{rest:09d}Z"
        self.lines.append((self.latest, LogLine(kind, at, line)))
        self.wake()

    def write(self, at_ms: int, kind: int, data: bytes) -> None:
        """Add the lines that `data` completes."""
        *whole, rest = (self.unfinished.pop(kind, b"") + data).split(b"\n")
        for line in whole:
            self.say(at_ms, kind, line)
        if rest:
            self.unfinished[kind] = rest

    def end(self, at_ms: int) -> None:
        """Add the last lines, if they have no line endings."""
        for kind in tuple(self.unfinished):
            self.say(at_ms, kind, self.unfinished.pop(kind))

    def wake(self) -> None:
        self.news.set()
        self.news = trio.Event()

    def since(self, number: int) -> tuple[LogLine, ...]:
        """Return the lines after line `number`, as far as they are kept."""
        latest = islice(reversed(self.lines), self.count - number)
        return tuple(line for _, line in latest)[::-1]

    def tail(self, lines: int | None, since: float | None) -> tuple[LogLine, ...]:
        """Return the last `lines` lines that are not older than `since`, in epoch seconds. None lifts either limit."""
        first = 0 if since is None else int(since * BILLION)
        latest = takewhile(lambda each: each[0] >= first, islice(reversed(self.lines), lines))
        return tuple(line for _, line in latest)[::-1]


class MemoryExec:
    """A fake exec session in a container of the in-memory engine."""

    def __init__(self, spec: ExecSpec, write_log: Callable[[int, bytes], None], *, is_empty: bool = False) -> None:
        """`write_log` writes to the container's log; `is_empty` simulates an image without programs."""
        self._spec = spec
        self._write_log = write_log
        self._steps = run_script(spec.command)
        if is_empty:
            missing = f'exec: "{spec.command[0]}": stat {spec.command[0]}: no such file or directory\n'
            self._steps = iter((Print(ERR, missing.encode()), Exit(126)))
        can_type = spec.tty and spec.stdin and not is_empty and is_interactive(spec.command)
        self._terminal = MemoryTerminal() if can_type else None
        self._typed: Iterator[Step] = iter((Print(BOTH, PROMPT.encode()),))
        self._to_stdin, self._stdin = trio.open_memory_channel[bytes](INPUT_CHUNKS)
        self._code: int | None = None
        self._has_printed = False
        self.size = (0, 0)
        """The terminal's (columns, rows)."""

    async def send(self, data: bytes) -> None:
        try:
            await self._to_stdin.send(data)
        except trio.ClosedResourceError, trio.BrokenResourceError:
            raise EngineError("failed", "the command reads no input any more") from None

    async def end_input(self) -> None:
        await self._to_stdin.aclose()

    async def receive(self) -> tuple[int, bytes] | None:
        """Return the next output as (kind, data), or None once the command has ended."""
        await trio.lowlevel.checkpoint()
        if self._code is not None:
            return None
        kind = BOTH if self._spec.tty else OUT
        if self._terminal is not None:
            return await self._show(self._terminal)
        if self._steps is not None:
            return await self._next_output(self._steps)
        match self._spec.command:
            case ("cat", *_) if self._spec.stdin:
                async for data in self._stdin:
                    return kind, data
                self._code = 0
                return None
            case ("sleep", *_):
                await trio.sleep_forever()
            case ("echo", *words) if not self._has_printed:
                self._has_printed = True
                return kind, " ".join(words).encode() + (b"\r\n" if self._spec.tty else b"\n")
            case ("echo" | "cat", *_):
                self._code = 0
                return None
        if not self._has_printed:
            self._has_printed = True
            return BOTH if self._spec.tty else ERR, f"{self._spec.command[0]}: not found\n".encode()
        self._code = 127
        return None

    async def _show(self, terminal: MemoryTerminal) -> tuple[int, bytes] | None:
        """Return what a shell shows next; it may have to wait for input."""
        while True:
            if (shown := await self._next_output(self._typed)) is not None or self._code is not None:
                return shown
            try:
                self._typed = terminal.type((await self._stdin.receive()).decode("utf-8", "replace"))
            except trio.EndOfChannel:
                self._code = 0

    async def _next_output(self, steps: Iterator[Step]) -> tuple[int, bytes] | None:
        """Return the next output of a script."""
        for step in steps:
            match step:
                case Print(kind=kind, data=data, to_log=True):
                    self._write_log(kind, data)
                    await trio.lowlevel.checkpoint()
                case Print(kind=kind, data=data):
                    return (BOTH, data.replace(b"\n", b"\r\n")) if self._spec.tty else (kind, data)
                case Sleep():
                    await trio.sleep_forever()
                case Exit(code=code):
                    self._code = code
        return None

    async def resize(self, columns: int, rows: int) -> None:
        if self._spec.tty:
            self.size = (columns, rows)
            if self._terminal is not None:
                self._terminal.size = self.size

    async def exit_code(self) -> int | None:
        return self._code

    def close(self) -> None:
        """Close all channels."""
        self._to_stdin.close()
        self._stdin.close()


class MemoryServer:
    """A fake connection to an HTTP server, which handles requests without bodies, one at a time."""

    def __init__(self, answer: Callable[[str], tuple[int, bytes]]) -> None:
        """`answer` returns status and body for a path."""
        self._answer = answer
        self._buffer = b""
        self._to_client, self._from_server = trio.open_memory_channel[bytes](INPUT_CHUNKS)

    async def send(self, data: bytes) -> None:
        self._buffer += data
        while b"\r\n\r\n" in self._buffer:
            head, _, self._buffer = self._buffer.partition(b"\r\n\r\n")
            status, body = self._answer(head.split(b" ")[1].decode())
            answer = f"HTTP/1.1 {status} -\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body
            try:
                await self._to_client.send(answer)
            except trio.ClosedResourceError, trio.BrokenResourceError:
                raise EngineError("failed", "nothing more is read there") from None
            if b"connection: close" in head.lower():
                await self.end_input()

    async def end_input(self) -> None:
        await self._to_client.aclose()

    async def receive(self) -> bytes:
        try:
            return await self._from_server.receive()
        except trio.EndOfChannel, trio.ClosedResourceError:
            return b""

    def close(self) -> None:
        """Close all channels."""
        self._to_client.close()
        self._from_server.close()


async def read_log(
    log: MemoryLog, number: int, first: tuple[LogLine, ...], *, should_follow: Callable[[], bool]
) -> AsyncGenerator[tuple[LogLine, ...]]:
    """Yield batches of log lines: the lines in `first`, and then the lines of `log` after line number `number`.

    At the end of the log, this waits for more lines as long as `should_follow` returns True.
    """
    lines = first
    while True:
        for at in range(0, len(lines), LINES_AT_ONCE):
            yield lines[at : at + LINES_AT_ONCE]
            await trio.lowlevel.checkpoint()
        news, (lines, number) = log.news, (log.since(number), log.count)
        if not lines:
            if not should_follow():
                return
            await news.wait()


async def make_stats() -> AsyncGenerator[Mapping[str, Any]]:
    """Yield made-up stats once a second: a load that comes and goes every 20 s."""
    used = received = written = 0
    for second in count():
        load = abs(second % 20 - 10) / 10
        used += int(load * 400_000_000)
        received += int(load * 300_000)
        written += int(load * 100_000)
        yield {
            "read": "2016-04-12T06:00:00Z",
            "cpu_stats": {
                "cpu_usage": {"total_usage": used, "percpu_usage": [used], "usage_in_usermode": used},
                "system_cpu_usage": second * 1_000_000_000,
                "online_cpus": 1,
            },
            "memory_stats": {"usage": int((1 + load) * 8_388_608), "limit": 67_108_864},
            "networks": {"eth0": {"rx_bytes": received, "tx_bytes": received // 4}},
            "blkio_stats": {
                "io_service_bytes_recursive": [{"major": 8, "minor": 0, "op": "Write", "value": written}],
            },
        }
        await trio.sleep(1)
