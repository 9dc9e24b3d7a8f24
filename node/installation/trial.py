"""Restarts the daemon with another release if that passes a trial, and else with the one that ran.

The daemon becomes this program, which is of its own release, and this becomes the next daemon.  The process id stays,
so it works under any supervisor, or none.  The trial is a whole run of the other release's daemon, as a child: nothing
of that release is needed to go back.  `--trial` and PASSED are agreed between releases, and must never change.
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
from node.installation.startup_signals import ENDING, hold_signals

PASSED = 76
"""The exit status of a daemon with `--trial` that was active and healthy."""
TRIAL_TIMEOUT = 180.0
"""Seconds; nothing feeds the watchdog of systemd meanwhile, so this is well below WatchdogSec of the unit."""
STOP_TIMEOUT = 10.0
MAX_LOG_BYTES = 65536
_POLL = 0.1
_PR_SET_PDEATHSIG = 1


@dataclass(frozen=True, slots=True)
class Trial:
    """A release to try."""

    release: Path
    verdict: Path
    """The file that says why it has failed, as the end of a sentence about it."""

    def begin(self, options: Sequence[str]) -> NoReturn:
        """Replace this process with the trial; `options` are those of the daemon."""
        hold_signals()
        _become([sys.executable, "-P", "-m", __spec__.name, str(self.release), str(self.verdict), *options])

    def run(self, options: Sequence[str], timeout: float = TRIAL_TIMEOUT) -> str:
        """Return why the release has failed, or nothing; SystemExit after a signal, which the caller has blocked."""
        variables = {name: value for name, value in os.environ.items() if name not in ("NOTIFY_SOCKET", "PYTHONPATH")}
        # Not a pipe: programs that the daemon starts may keep it.
        with self.verdict.with_suffix(".log").open("w+b") as log:
            words = [*_daemon(self.release), *options, "--trial"]
            child = subprocess.Popen(words, env=variables, stderr=log, start_new_session=True, preexec_fn=_end_with_us)
            try:
                code = _wait(child, timeout)
                # What it says about being stopped is no reason.
                last = _tail(log).strip().rpartition("\n")[2][:300]
            finally:
                _end(child)
            sys.stderr.write(_tail(log))
        if code == PASSED:
            return ""
        what = f"was not active after {timeout:.0f} s" if code is None else f"ended with status {code}"
        return f"{what}: {last}" if last else what


def _tail(log: BinaryIO) -> str:
    start = max(0, os.fstat(log.fileno()).st_size - MAX_LOG_BYTES)
    return os.pread(log.fileno(), MAX_LOG_BYTES, start).decode(errors="replace")


def _daemon(release: Path) -> list[str]:
    return [str(release / "bin" / "python"), "-P", "-m", "node.daemon"]


def _become(words: Sequence[str]) -> NoReturn:
    sys.stdout.flush()
    sys.stderr.flush()
    os.execve(words[0], list(words), {name: value for name, value in os.environ.items() if name != "PYTHONPATH"})


def _end_with_us() -> None:
    """A child that outlived a killed trial would keep the next daemon out of the data folder."""
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


def _wait(child: "subprocess.Popen[bytes]", timeout: float) -> int | None:
    give_up_at = time.monotonic() + timeout
    while child.poll() is None and time.monotonic() < give_up_at:
        if signal.sigtimedwait(ENDING, _POLL) is not None:
            raise SystemExit(0)
    return child.poll()


def _end(child: "subprocess.Popen[bytes]") -> None:
    child.terminate()
    with suppress(subprocess.TimeoutExpired):
        child.wait(STOP_TIMEOUT)
    child.kill()
    child.wait()


def main(release: str, verdict: str, *options: str) -> NoReturn:
    """Try a release, and become its daemon or that of this release."""
    trial = Trial(Path(release), Path(verdict))
    try:
        why = trial.run(options)
    except (OSError, subprocess.SubprocessError) as error:
        why = f"could not be started: {error}"
    with suppress(OSError):
        trial.verdict.write_text(why or "passed its trial, but did not stay up")
    _become([*_daemon(running_release() if why else trial.release), *options])


if __name__ == "__main__":
    main(*sys.argv[1:])
