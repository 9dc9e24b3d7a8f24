"""Handles signals while the daemon's modules are loading: the process ends with a message instead of a traceback.

Must be imported first, so it imports nothing slow.  The running daemon has its own signal handling.
"""

import os
import signal
import sys
from types import FrameType

INTERRUPTED = 130
"""The exit status after SIGINT."""
STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)


def hold_signals() -> None:
    """Block SIGTERM and SIGINT across an exec, until the new program calls `catch_signals`.

    The mask covers only this thread. A SIGINT that an idle worker thread receives before the exec ends the process
    instead, because Python's handler would only set a flag that the exec discards.
    """
    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    signal.signal(signal.SIGINT, signal.SIG_DFL)


def catch_signals() -> None:
    """Exit with 0 on SIGTERM and with 130 on SIGINT, until other handlers are installed."""
    for number in STOP_SIGNALS:
        signal.signal(number, _exit_on_signal)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)


def _exit_on_signal(number: int, frame: FrameType | None) -> None:
    sys.stderr.write("stopped before the node ran; this host is a member: `node start` starts it\n")
    sys.stderr.flush()
    os._exit(INTERRUPTED if number == signal.SIGINT else 0)
