"""Runs child processes with a deadline and bounded output.

By default a program gets its own process group, which is killed when the caller is done or cancelled.  Servers that
must outlive the daemon are not started here.
"""

import os
import signal
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from subprocess import PIPE, CompletedProcess
from typing import Any

import trio

MAX_STDOUT_BYTES = 64 * 1024 * 1024
STDERR_TAIL_BYTES = 64 * 1024
STOP_TIMEOUT = 5.0
"""Seconds that a program has to clean up after its stop signal."""


class ProgramLimitError(OSError):
    """A program was killed because it ran too long or printed too much."""


@dataclass(slots=True)
class ProgramOutput:
    """Collects a program's standard output and the end of its standard error.  Both survive a cancellation."""

    on_line: Callable[[bytes], None] | None = None
    """If set, this function gets each complete line of standard output, and the line is not kept."""
    max_bytes: int = MAX_STDOUT_BYTES
    stdout: bytearray = field(default_factory=bytearray)
    stderr: bytes = b""

    @property
    def is_too_long(self) -> bool:
        return len(self.stdout) > self.max_bytes

    async def collect(self, process: trio.Process, stdin: bytes) -> None:
        """Write `stdin` to a process, and read until it exits or its output is too long."""
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stderr is not None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_write_input, process.stdin, stdin)
            nursery.start_soon(self._read_stderr, process.stderr)
            async for chunk in process.stdout:
                self.stdout += chunk
                if self.on_line is not None:
                    *lines, self.stdout = self.stdout.split(b"\n")
                    for line in lines:
                        self.on_line(bytes(line))
                if self.is_too_long:
                    nursery.cancel_scope.cancel()
            await process.wait()

    async def _read_stderr(self, stream: trio.abc.ReceiveStream) -> None:
        async for chunk in stream:
            self.stderr = (self.stderr + chunk)[-STDERR_TAIL_BYTES:]


async def _write_input(stream: trio.abc.SendStream, data: bytes) -> None:
    with suppress(trio.BrokenResourceError):
        await stream.send_all(data)
    await stream.aclose()  # Not after a cancellation: the program would take half of its input for the whole.


@asynccontextmanager
async def open_program(
    argv: Sequence[str], *, stop_signal: int = signal.SIGKILL, **options: Any
) -> AsyncIterator[trio.Process]:
    """Start a program and yield its process. Raises OSError if it cannot start.

    When the block ends, send `stop_signal`, wait up to STOP_TIMEOUT, then kill the process group. `options` are those
    of `subprocess.Popen`; all three streams are pipes by default. The caller sets the deadline.
    """
    options = {"stdin": PIPE, "stdout": PIPE, "stderr": PIPE, "start_new_session": True, **options}
    process = await trio.lowlevel.open_process(argv, **options)
    try:
        yield process
    finally:
        with trio.CancelScope(shield=True):
            process.send_signal(stop_signal)
            with trio.move_on_after(STOP_TIMEOUT):
                await process.wait()
            process.kill()
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            for stream in filter(None, (process.stdin, process.stdout, process.stderr)):
                await stream.aclose()
            await process.wait()


async def run_program(
    argv: Sequence[str], *, timeout: float, stdin: bytes = b"", start_new_session: bool = True
) -> CompletedProcess[str]:
    """Run a program to its end, and return its exit status and its output as text.

    Raises OSError if it cannot start, and ProgramLimitError if it exceeds MAX_STDOUT_BYTES or `timeout` seconds. The
    error for a timeout quotes the end of standard error.
    """
    output = ProgramOutput()
    async with open_program(argv, stop_signal=signal.SIGTERM, start_new_session=start_new_session) as process:
        with trio.move_on_after(timeout) as deadline:
            await output.collect(process, stdin)
    if output.is_too_long:
        raise ProgramLimitError(f"{argv[0]} has printed more than {output.max_bytes >> 20} MiB")
    stdout, stderr = output.stdout.decode(errors="replace"), output.stderr.decode(errors="replace")
    if deadline.cancelled_caught:
        last_output = stderr.strip()[-600:] or "it has printed no error"
        raise ProgramLimitError(f"{argv[0]} has not finished in {timeout:g} s: {last_output}")
    return CompletedProcess(argv, await process.wait(), stdout, stderr)


def run_program_blocking(argv: Sequence[str], *, timeout: float, stdin: bytes = b"") -> CompletedProcess[str]:
    """Call `run_program` from synchronous code.

    Such a call cannot be cancelled, so the program stays in the caller's process group, where Ctrl-C reaches it.
    """
    run = partial(run_program, argv, timeout=timeout, stdin=stdin, start_new_session=False)
    with ThreadPoolExecutor(1) as thread:  # The calling thread may have an event loop already.
        return thread.submit(trio.run, run).result()
