"""Defers Ctrl-C during imports: C code that builds types swallows a KeyboardInterrupt, or raises another error."""

import builtins
import signal
import sys
from typing import Any

_import = builtins.__import__


def defer_sigint_in_imports() -> None:
    """Have every later import statement of this process end before a KeyboardInterrupt is raised."""
    builtins.__import__ = _import_uninterrupted


def _import_uninterrupted(name: str, *args: Any, **named: Any) -> Any:
    if name in sys.modules:
        return _import(name, *args, **named)
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        return _import(name, *args, **named)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
