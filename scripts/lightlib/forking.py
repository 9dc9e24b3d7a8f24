"""Runs `node` in a fork of a process that has loaded its modules, which takes a tenth of a start from nothing.

Tests start hundreds of daemons and commands, and loading is most of what these cost.  A fork is a process like any
other: it has its own files and ports, and signals reach it.  It differs in one thing: `node start` and `node join` call
the daemon's `main` where they would exec it.  So benchmarks, the demo and the tests of the start itself do not fork.
"""

import fcntl
import importlib
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from multiprocessing.connection import wait
from pathlib import Path
from typing import NoReturn

lazy from node import cli, daemon
lazy from node.installation import startup_signals
lazy from node.runtime import failpoints

LOADED = (
    __name__,
    "httpx",
    "node.cli.root",
    "node.cli.commands.join",
    "node.cli.commands.start",
    "node.daemon",
    "node.engine.memory",
    "node.membership.bootstrap",
    "node.cli.joining.join",
    "node.network.overlay.overlay",
)

_context = multiprocessing.get_context("forkserver")
_context.set_forkserver_preload(list(LOADED))
_lock = threading.Lock()
"""Only one thread may read a process's exit status, and starting one reads those of all others."""


@dataclass(frozen=True, slots=True)
class Program:
    """`node WORDS`, with all that a process inherits."""

    words: Sequence[str]
    cwd: Path
    variables: Mapping[str, str]
    stdin: Path
    stdout: Path
    stderr: Path


class Fork:
    """A program that runs; has what tests need of `subprocess.Popen`, with the same meaning."""

    def __init__(self, program: Program) -> None:
        self._words = program.words
        self._process = _context.Process(target=_run, args=(program,), daemon=True)
        with _lock:
            self._process.start()
        self.pid = self._process.pid or 0

    def poll(self) -> int | None:
        """Return the exit status, minus the number of the signal that has ended it, or None while it runs."""
        with _lock:
            return self._process.exitcode

    def wait(self, timeout: float | None = None) -> int:
        """Return the same once it has ended; TimeoutExpired after so many seconds."""
        wait([self._process.sentinel], timeout)
        if (code := self.poll()) is None:
            raise subprocess.TimeoutExpired(self._words, timeout or 0)
        return code

    def send_signal(self, sig: int) -> None:
        """Send a signal unless it has ended."""
        if self.poll() is None:
            try:
                os.kill(self.pid, sig)
            except ProcessLookupError:
                pass  # It has ended just now.

    def kill(self) -> None:
        """Send SIGKILL."""
        self.send_signal(signal.SIGKILL)


class _Exec(BaseException):
    """Ends the command line as exec would; its arguments are those of the daemon."""


def _exec(path: str, argv: Sequence[str], variables: Mapping[str, str]) -> NoReturn:
    raise _Exec(*argv[argv.index("node.daemon") + 1 :])


def _run(program: Program) -> None:
    """Be `python -m node` in the new process."""
    _leave_session()
    for number, (path, mode) in enumerate(((program.stdin, "rb"), (program.stdout, "ab"), (program.stderr, "ab"))):
        with path.open(mode) as file:
            os.dup2(file.fileno(), number)
    sys.stdin = os.fdopen(0, closefd=False)
    sys.argv = ["__main__.py", *program.words]
    os.chdir(program.cwd)
    os.environ.clear()
    os.environ.update(program.variables)
    importlib.reload(failpoints)  # It reads the variables when it is loaded.
    os.execve = _exec  # type: ignore[assignment]
    try:
        cli.main()
        return
    except _Exec as called:
        arguments = called.args
    startup_signals.catch_signals()
    daemon.main(arguments)


def _leave_session() -> None:
    """Begin a session, and end with the process that has started this one, whose Ctrl-C no longer arrives here.

    Linux shares the processors out by session (sched(7), autogroup): in that of the tests, all daemons together would
    get as much as one engine of a lab host, and be late.
    """
    os.setsid()
    parent = multiprocessing.parent_process()
    assert parent is not None
    fcntl.fcntl(parent.sentinel, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(parent.sentinel, fcntl.F_SETFL, os.O_ASYNC)  # SIGIO when the pipe's other end is closed.
