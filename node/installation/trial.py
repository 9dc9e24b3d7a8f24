"""Trial run for self-upgrades: restarts the daemon with a new release if that proves healthy, else with the old one.

The daemon execs this program from the old release, which in turn execs the next daemon.  The PID stays the same, so
this works under any supervisor, or none.  The trial runs the new release's daemon as a child process, so rolling back
needs nothing from that release.  `--trial` and PASSED are a contract between releases, and must never change.
"""

import ctypes
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, NoReturn

from node.installation.layout import running_release
from node.installation.startup_signals import STOP_SIGNALS, hold_signals

PASSED = 76
"""The exit status of a daemon with `--trial` that was active and healthy."""
TRIAL_TIMEOUT = 180.0
"""Seconds that the new daemon has to pass.

Well below systemd's WatchdogSec, as nothing feeds the watchdog meanwhile.
"""
STOP_TIMEOUT = 10.0
"""Seconds between SIGTERM and SIGKILL when the trial daemon is stopped."""
MAX_LOG_BYTES = 65536
"""How much of the end of the trial daemon's log is read. The log itself is not limited."""
_POLL = 0.1
_PR_SET_PDEATHSIG = 1


@dataclass(frozen=True, slots=True)
class Trial:
    """A trial run of an installed release."""

    release: Path
    verdict: Path
    """The file that receives the reason for failure, phrased to follow the release's name in a sentence.

    It is also written after a passed trial, with the reason to report if the new release then does not stay up.
    """

    def begin(self, options: Sequence[str]) -> NoReturn:
        """Replace this process with the trial; `options` are those of the daemon."""
        hold_signals()
        _exec([sys.executable, "-P", "-m", __spec__.name, str(self.release), str(self.verdict), *options])

    def run(self, options: Sequence[str], timeout: float = TRIAL_TIMEOUT) -> str:
        """Run the release's daemon, and return why it failed, or "" if it passed.

        Raises SystemExit on a stop signal.  The caller must have blocked these signals.
        """
        variables = {name: value for name, value in os.environ.items() if name not in ("NOTIFY_SOCKET", "PYTHONPATH")}
        # Not a pipe: programs that the daemon starts may keep it.
        with self.verdict.with_suffix(".log").open("w+b") as log:
            argv = [*_daemon_command(self.release), *options, "--trial"]
            child = subprocess.Popen(
                argv, env=variables, stderr=log, start_new_session=True, preexec_fn=_die_with_parent
            )
            try:
                code = _wait(child, timeout)
                # Read the log before stopping the child: its shutdown message is not the reason for failure.
                last = _tail(log).strip().rpartition("\n")[2][:300]
            finally:
                _terminate(child)
            sys.stderr.write(_tail(log))
        if code == PASSED:
            return ""
        what = f"was not active after {timeout:.0f} s" if code is None else f"ended with status {code}"
        return f"{what}: {last}" if last else what


def _tail(log: BinaryIO) -> str:
    start = max(0, os.fstat(log.fileno()).st_size - MAX_LOG_BYTES)
    return os.pread(log.fileno(), MAX_LOG_BYTES, start).decode(errors="replace")


def _daemon_command(release: Path) -> list[str]:
    return [str(release / "bin" / "python"), "-P", "-m", "node.daemon"]


def _exec(argv: Sequence[str]) -> NoReturn:
    sys.stdout.flush()
    sys.stderr.flush()
    os.execve(argv[0], list(argv), {name: value for name, value in os.environ.items() if name != "PYTHONPATH"})


def _die_with_parent() -> None:
    """Have the kernel kill this child with its parent.  An orphan would keep the data folder locked."""
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


def _wait(child: subprocess.Popen[bytes], timeout: float) -> int | None:
    give_up_at = time.monotonic() + timeout
    while child.poll() is None and time.monotonic() < give_up_at:
        if signal.sigtimedwait(STOP_SIGNALS, _POLL) is not None:
            raise SystemExit(0)
    return child.poll()


def _terminate(child: subprocess.Popen[bytes]) -> None:
    child.terminate()
    with suppress(subprocess.TimeoutExpired):
        child.wait(STOP_TIMEOUT)
    child.kill()
    child.wait()


def main(release: str, verdict: str, *options: str) -> NoReturn:
    """Run the trial, then exec the new release's daemon if it passed, or else this release's."""
    trial = Trial(Path(release), Path(verdict))
    try:
        why = trial.run(options)
    except (OSError, subprocess.SubprocessError) as error:
        why = f"could not be started: {error}"
    with suppress(OSError):
        trial.verdict.write_text(why or "passed its trial, but did not stay up")
    _exec([*_daemon_command(running_release() if why else trial.release), *options])


if __name__ == "__main__":
    main(*sys.argv[1:])
