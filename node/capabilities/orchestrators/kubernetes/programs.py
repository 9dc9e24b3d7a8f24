"""Starts, finds and stops containerd and the kubelet, which outlive the Corral daemon. All calls block.

Under systemd they run as transient units: a child process would inherit the sandbox of Corral's own unit, and its
mounts would be invisible outside it. A running program is recognized by its `--config` argument.
"""

import hashlib
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from math import inf
from pathlib import Path

from node.installation.unit import SYSTEMD
from node.ports import OrchestratorError
from node.runtime.processes import ProgramLimitError, run_program_blocking
from node.store.files import write_private

MAX_LOG_BYTES = 8 * 2**20
"""Size above which a program's log file is rotated."""
TAIL_BYTES = 4096
"""Most bytes that are read from the end of a log for its last line, and from a process's command line."""
STOP_TIMEOUT = 10.0
CALL_TIMEOUT = 120.0
STEADY_AFTER = 20.0
"""Seconds that a program must run after a start to count as working, which clears `HostProgram.failure`."""
RESTART_DELAY = 5.0
"""Least number of seconds between a start of a program and its restart after it has exited."""

_UNIT = ("Delegate=yes", "KillMode=process", "LimitNOFILE=1048576", "TasksMax=infinity", "OOMPolicy=continue")


@dataclass(slots=True, eq=False)
class HostProgram:
    """Supervises one detached process on the host: containerd or the kubelet.

    `name` is the executable, and `folder` holds its configuration file and its log.
    """

    name: str
    folder: Path
    failure: str = ""
    """The error message if the process exited soon after its last start."""
    _pid: int | None = None
    _started_at: float = -inf

    @property
    def settings(self) -> Path:
        """The path of the configuration file, which the caller must write."""
        return self.folder / f"{self.name}.conf"

    @property
    def log(self) -> Path:
        return self.folder / f"{self.name}.log"

    def find(self) -> int | None:
        """Return the pid, or None if the program is not running."""
        mark = f"--config={self.settings}"
        if self._pid is None or mark not in command_line_of(self._pid):
            self._pid = min(find_processes(mark), default=None)
        return self._pid

    def keep(self, options: Sequence[str], inputs: Sequence[bytes]) -> None:
        """Ensure that the program runs; restart it if its executable, options or `inputs` have changed.

        `options` are command-line arguments. `inputs` are any other data whose change needs a restart, such as the
        contents of configuration files; they are not passed to the program. A program that has exited is left down
        until RESTART_DELAY after its last start. Each call also rotates a log that exceeds MAX_LOG_BYTES.
        """
        program, stamp_file = shutil.which(self.name) or self.name, self.folder / f"{self.name}.started"
        argv = [program, f"--config={self.settings}", *options]
        stamp = hashlib.sha256(repr((argv, inputs, os.stat(program).st_mtime_ns)).encode()).digest()
        age = time.monotonic() - self._started_at
        self._bound_log()
        if self.find() is None:
            if age < STEADY_AFTER:
                self.failure = f"{self.name} has ended: {last_log_line(self.log)} (see {self.log})"
            if age < RESTART_DELAY:
                return
        elif stamp_file.exists() and stamp_file.read_bytes() == stamp:
            self.failure = self.failure if age < STEADY_AFTER else ""
            return
        self.stop()
        self._started_at = time.monotonic()
        self._start(argv)
        write_private(stamp_file, stamp)

    def stop(self) -> None:
        """Stop the program; pods keep running."""
        if (pid := self.find()) is not None:
            terminate_processes([pid])

    def _start(self, argv: Sequence[str]) -> None:
        if not SYSTEMD.exists():
            with self.log.open("ab") as log:
                quiet, variables = subprocess.DEVNULL, {"PATH": os.environ.get("PATH", os.defpath)}
                subprocess.run(
                    ["setsid", "--fork", *argv],
                    stdin=quiet,
                    stdout=log,
                    stderr=log,
                    env=variables,
                    cwd="/",
                    check=False,
                )
            return
        unit, properties = f"corral-{self.name}", (f"--property={each}" for each in _UNIT)
        output = f"--property=StandardOutput=append:{self.log}"
        try:
            call([*_systemd_run(), f"--unit={unit}", "--service-type=exec", *properties, output, *argv])
        except OrchestratorError as error:
            # systemd keeps a unit while the shims of pods are in its cgroup.
            if "already" not in str(error):
                raise
            call(["systemctl", "restart", unit])

    def _bound_log(self) -> None:
        with suppress(FileNotFoundError):
            if self.log.stat().st_size > MAX_LOG_BYTES:
                self.log.with_suffix(".log.1").write_bytes(_tail(self.log, MAX_LOG_BYTES))
                os.truncate(self.log, 0)


def last_log_line(log: Path) -> str:
    """Return the last line of a log, without the time before it."""
    lines = _tail(log, TAIL_BYTES).decode(errors="replace").strip().splitlines() if log.exists() else []
    line = lines[-1] if lines else "its log is empty"
    return line.partition("] " if line[1:5].isdigit() else " msg=")[2][:600] or line[:600]


def _tail(path: Path, size: int) -> bytes:
    with path.open("rb") as file:
        file.seek(max(0, path.stat().st_size - size))
        return file.read(size)


def call(argv: Sequence[str], text: str = "") -> str:
    """Run a command with `text` as its stdin and return its stdout; raises OrchestratorError."""
    try:
        ran = run_program_blocking(argv, stdin=text.encode(), timeout=CALL_TIMEOUT)
    except ProgramLimitError as error:
        raise OrchestratorError(str(error)) from None
    except OSError as error:
        raise OrchestratorError(f"{argv[0]}: {error}") from None
    if ran.returncode:
        raise OrchestratorError(f"{argv[0]}: {ran.stderr.strip()[-600:] or ran.returncode}")
    return ran.stdout


def call_unconfined(argv: Sequence[str]) -> None:
    """Run a command outside the sandbox of Corral's systemd unit and wait for it; raises OrchestratorError.

    This avoids `systemd-run --wait` and `--pipe`, which would need D-Bus.
    """
    if not SYSTEMD.exists():
        call(argv)
        return
    with tempfile.NamedTemporaryFile(dir="/run") as errors:
        try:
            call([*_systemd_run(), "--service-type=oneshot", f"--property=StandardError=append:{errors.name}", *argv])
        except OrchestratorError as error:
            raise OrchestratorError(errors.read().decode(errors="replace").strip()[-600:] or str(error)) from None


def _systemd_run() -> list[str]:
    return ["systemd-run", "--quiet", "--collect", f"--setenv=PATH={os.environ.get('PATH', os.defpath)}"]


def command_line_of(pid: int) -> list[str]:
    """Return a process's argv, or an empty list if the process has ended."""
    try:
        with Path(f"/proc/{pid}/cmdline").open("rb") as file:
            return file.read(TAIL_BYTES).decode(errors="replace").split("\0")[:-1]
    except OSError:
        return []


def all_processes() -> list[int]:
    return [int(name) for name in os.listdir("/proc") if name.isdigit()]


def find_processes(word: str) -> Iterator[int]:
    """Yield the pids of the processes that have `word` as one of their arguments.

    Only processes of this user (root) and this PID namespace count, since a container could imitate the arguments.
    """
    here = os.stat("/proc/self/ns/pid").st_ino
    for pid in all_processes():
        with suppress(OSError):
            is_meant = word in command_line_of(pid) and os.stat(f"/proc/{pid}").st_uid == os.geteuid()
            if is_meant and os.stat(f"/proc/{pid}/ns/pid").st_ino == here:
                yield pid


def terminate_processes(pids: Sequence[int]) -> None:
    """Send SIGTERM, then SIGKILL after STOP_TIMEOUT, and wait for the processes to exit.

    Returns without an error if some are still there STOP_TIMEOUT after the SIGKILL.
    """
    for how in (signal.SIGTERM, signal.SIGKILL):
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, how)
        give_up_at = time.monotonic() + STOP_TIMEOUT
        while (pids := [pid for pid in pids if command_line_of(pid)]) and time.monotonic() < give_up_at:
            time.sleep(0.05)
