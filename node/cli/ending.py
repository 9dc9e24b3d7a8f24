"""Turns termination signals into SystemExit, so that a command's cleanup code runs."""

import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

TERMINATION_SIGNALS = tuple(getattr(signal, name) for name in ("SIGTERM", "SIGHUP") if hasattr(signal, name))
"""Those that this system has: Windows lacks SIGHUP."""
REPEAT_WINDOW = 2.0
"""Seconds at the start of a cleanup in which a signal counts as a repetition of the one that caused the cleanup."""


@contextmanager
def exit_on_signals() -> Iterator[None]:
    """Raise SystemExit inside the block on SIGTERM or SIGHUP. Not for code that uses trio."""
    before = {number: signal.signal(number, _end) for number in TERMINATION_SIGNALS}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


@contextmanager
def ignore_repeated_signals() -> Iterator[None]:
    """Protect a cleanup from signals during its first seconds; later ones raise KeyboardInterrupt.

    One interruption often arrives twice: `timeout` signals both its child and the process group, and users press
    Ctrl-C more than once.
    """
    until = time.monotonic() + REPEAT_WINDOW

    def interrupt(number: int, frame: FrameType | None) -> None:
        if time.monotonic() >= until:
            raise KeyboardInterrupt

    before = {number: signal.signal(number, interrupt) for number in (signal.SIGINT, *TERMINATION_SIGNALS)}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _end(number: int, frame: FrameType | None) -> None:
    raise SystemExit(128 + number)
