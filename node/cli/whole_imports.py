"""Defers Ctrl-C until a running import has finished.

If a KeyboardInterrupt arrives while C code builds a type, that code may swallow it or raise another error instead.
"""

import builtins
import signal
import sys
from typing import Any

_import = builtins.__import__


def defer_sigint_in_imports() -> None:
    """Patch `builtins.__import__` for the whole process, so that SIGINT is blocked while a module is imported.

    Does nothing on Windows, which cannot block signals.
    """
    if hasattr(signal, "pthread_sigmask"):
        builtins.__import__ = _import_uninterrupted


def _import_uninterrupted(name: str, *args: Any, **named: Any) -> Any:
    # `from package import module` may load something although the package is there.
    if name in sys.modules and not hasattr(sys.modules[name], "__path__"):
        return _import(name, *args, **named)
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        return _import(name, *args, **named)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
