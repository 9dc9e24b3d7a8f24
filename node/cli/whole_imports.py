"""Holds Ctrl-C back during an import: C code that builds types drops errors, or makes others of them."""

import builtins
import signal
import sys
from typing import Any

_import = builtins.__import__


def keep_imports_whole() -> None:
    """Have every later import statement of this process end before a KeyboardInterrupt is raised."""
    builtins.__import__ = _import_whole


def _import_whole(name: str, *args: Any, **named: Any) -> Any:
    if name in sys.modules:
        return _import(name, *args, **named)
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        return _import(name, *args, **named)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
