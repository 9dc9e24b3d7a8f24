"""Turns termination signals into SystemExit, so that a command's cleanup code runs."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

TERMINATION_SIGNALS = tuple(getattr(signal, name) for name in ("SIGTERM", "SIGHUP") if hasattr(signal, name))
"""Those that this system has: Windows lacks SIGHUP."""


@contextmanager
def exit_on_signals() -> Iterator[None]:
    """Raise SystemExit inside the block on SIGTERM or SIGHUP. Not for code that uses trio."""
    before = {number: signal.signal(number, _end) for number in TERMINATION_SIGNALS}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _end(number: int, frame: FrameType | None) -> None:
    raise SystemExit(128 + number)
