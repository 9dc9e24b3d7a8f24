"""The format of the daemon's log: lines of text, or JSON objects.

Secrets must not get into the log, so objects that hold a secret omit it from their repr. An exception's message may
quote any data, so it is logged only for Corral's own errors and the operating system's. Other exceptions are logged by
type alone. Tracebacks contain no exception messages at all.
"""

import atexit
import errno
import json
import logging
import re
import signal
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from queue import SimpleQueue
from traceback import format_tb
from types import TracebackType
from typing import Literal, NamedTuple

import msgspec

from node.config import replace_program_name
from node.installation.layout import installed_by
from node.installation.startup_signals import STOP_SIGNALS

Format = Literal["text", "json"]

PROGRAM = "node" if installed_by() == "other" else "corral"
"""The executable name put into commands that log messages suggest.

The installer, the package and the image are only sure to provide `corral`; other installations use `node`.
"""
MAX_ERRORS = 20
"""The most errors in one traceback; causes and groups may contain any number."""
RECENT_LINES = 2000
"""Number of log records that `RecentLines` keeps."""
MAX_VALUE = 200
"""Maximum characters of each argument kept in a `RecentLine`."""
MAX_TRACE = 4000
"""Maximum characters of the traceback kept in a `RecentLine`, counted from its end."""
WRITE_TIMEOUT = 1.0
"""Seconds that a logging thread waits for its line to be written."""
MAX_QUEUED_LINES = 2000
"""Number of lines that `ThreadedStream` keeps while a write hangs."""
_SAFE_PACKAGES = frozenset({"node", "protocol", "dns", "builtins", "ssl", "socket"})
"""Packages whose exceptions are logged with their text; of Python's own exceptions, only OSError and its subclasses."""
_PATH = re.compile(r"at `(\$[\w.\[\]]*)`$")
"""The end of a msgspec message, which names the invalid field; the names in it come from our own types."""

log = logging.getLogger("corral.daemon")


def name_error(error: BaseException) -> str:
    """Return an error's type without its text: `KeyError`, `OSError ENOSPC`, `ValidationError at $.launch.name`."""
    name = type(error).__name__
    if isinstance(error, OSError) and error.errno is not None and error.errno in errno.errorcode:
        return f"{name} {errno.errorcode[error.errno]}"
    if isinstance(error, msgspec.ValidationError) and (path := _PATH.search(str(error))):
        return f"{name} at {path[1]}"
    return name


def describe_error(error: BaseException) -> str:
    """Return an error's text if it cannot contain secrets, else the result of `name_error`."""
    package = type(error).__module__.partition(".")[0]
    is_safe = package in _SAFE_PACKAGES and (package != "builtins" or isinstance(error, OSError))
    return (str(error) if is_safe else "") or name_error(error)


def trace_error(error: BaseException) -> str:
    """Return the traceback of an error, its causes and its group, without any error texts."""
    return "".join(_trace(error))


def _trace(error: BaseException) -> Iterator[str]:
    waiting, known = [("", error)], {id(error)}
    for _ in range(MAX_ERRORS):
        how, each = waiting.pop(0)
        yield f"{how}{name_error(each)}\n"
        yield from format_tb(each.__traceback__)
        before = each.__cause__ or (None if each.__suppress_context__ else each.__context__)
        within = each.exceptions[:MAX_ERRORS] if isinstance(each, BaseExceptionGroup) else ()
        found = [("raised after ", before), *(("in this group: ", one) for one in within)]
        waiting += [(how, one) for how, one in found if one is not None and id(one) not in known]
        known |= {id(one) for _, one in found}
        if not waiting:
            return
    yield "and others\n"


def _message_of(record: logging.LogRecord) -> str:
    if isinstance(record.args, tuple) and record.args:
        args = (describe_error(each) if isinstance(each, BaseException) else each for each in record.args)
        return replace_program_name(str(record.msg) % tuple(args), PROGRAM)
    return replace_program_name(record.getMessage(), PROGRAM)


def _trace_of(record: logging.LogRecord) -> str | None:
    error = record.exc_info[1] if record.exc_info else None
    return None if error is None else trace_error(error)


class TextFormatter(logging.Formatter):
    """Formats a record as `12:30:01.250 WARN  gossip: h2 (1a2b3c4d) is suspect`."""

    def format(self, record: logging.LogRecord) -> str:
        clock = time.strftime("%H:%M:%S", time.localtime(record.created))
        level = {"WARNING": "WARN", "CRITICAL": "FATAL"}.get(record.levelname, record.levelname)
        part = record.name.removeprefix("corral.")
        line = f"{clock}.{int(record.msecs):03d} {level:<5} {part}: {_message_of(record)}"
        return line if (trace := _trace_of(record)) is None else f"{line}\n{trace}"


class JsonFormatter(logging.Formatter):
    """Formats a record as one line of JSON.

    The keys are `time` (epoch seconds), `level`, `part` (the logger's name), `message`, and `error` if there is a
    traceback.
    """

    def format(self, record: logging.LogRecord) -> str:
        fields: dict[str, object] = {
            "time": round(record.created, 3),
            "level": record.levelname.lower(),
            "part": record.name.removeprefix("corral."),
            "message": _message_of(record),
        }
        if (trace := _trace_of(record)) is not None:
            fields["error"] = trace
        return json.dumps(fields)


class RecentLine(NamedTuple):
    """A log record with its format string and arguments kept apart, so that a debug bundle can redact arguments."""

    head: str
    """The line's prefix: UTC time, level and logger name."""
    template: str
    values: tuple[object, ...]
    """The arguments for `template`.

    Exceptions are reduced to their type, and other non-numbers to truncated strings.
    """
    trace: str


class _ErrorName(NamedTuple):
    name: str

    def __str__(self) -> str:
        return self.name


class RecentLines(logging.Handler):
    """A log handler that keeps the latest RECENT_LINES records in memory, for debug bundles."""

    def __init__(self) -> None:
        super().__init__()
        self._lines: deque[RecentLine] = deque(maxlen=RECENT_LINES)

    def emit(self, record: logging.LogRecord) -> None:
        head = f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(record.created))}.{int(record.msecs):03d}Z"
        head += f" {record.levelname} {record.name.removeprefix('corral.')}:"
        # Only our own format strings are known to be constants.
        is_own = record.name.startswith(("corral.", "node.")) and isinstance(record.args, tuple)
        values = tuple(map(_value_of, record.args or ())) if is_own else ()
        trace = (_trace_of(record) or "")[-MAX_TRACE:]
        self._lines.append(RecentLine(head, str(record.msg) if is_own else "a line of a library", values, trace))

    def lines(self) -> list[RecentLine]:
        return list(self._lines.copy())


def _value_of(value: object) -> object:
    if isinstance(value, BaseException):
        return _ErrorName(name_error(value))
    return value if isinstance(value, int | float) else str(value)[:MAX_VALUE]


RECENT = RecentLines()


class ThreadedStream:
    """The stream of a log handler that does not hang with its output, such as a file on a failing disk or a full pipe.

    A stalled event loop could not even fence the host. So a thread does the writing, and `write` waits for it for at
    most WRITE_TIMEOUT: unlike with a plain QueueHandler, a crash loses no line as long as the output works. Until that
    thread has caught up, further lines are queued without waiting, and those that do not fit are dropped and counted.

    Calls of `write` must not overlap, which the handler's lock ensures.
    """

    def __init__(self, descriptor: int) -> None:
        # A file object of its own: Python aborts at exit if a blocked thread holds the lock of sys.stderr.
        self._output = open(descriptor, "w", errors="backslashreplace", closefd=False)  # noqa: SIM115
        self._queue = SimpleQueue[tuple[str, threading.Event]]()
        self._latest: threading.Event | None = None
        """Set once the latest line is written."""
        self._dropped = 0
        # The thread inherits this mask, so that it cannot take a signal that `hold_signals` keeps across an exec.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
        threading.Thread(target=self._write_queued, name="log", daemon=True).start()
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        atexit.register(self._wait)

    def write(self, line: str, /) -> None:
        if self._queue.qsize() >= MAX_QUEUED_LINES:
            self._dropped += 1
            return
        has_caught_up = self._latest is None or self._latest.is_set()
        self._latest = threading.Event()
        self._queue.put((line, self._latest))
        if has_caught_up:
            self._wait()

    def _wait(self) -> None:
        if self._latest is not None:
            self._latest.wait(WRITE_TIMEOUT)

    def _write_queued(self) -> None:
        while True:
            line, written = self._queue.get()
            with suppress(OSError):  # The disk is full or the output is closed: there is nowhere to say so.
                self._output.write(line)
                self._output.flush()
            if self._dropped and self._queue.empty():
                dropped, self._dropped = self._dropped, 0
                log.error("%d lines of this log were dropped because its output was blocked", dropped)
            written.set()


def set_up(form: Format, *, level: str = "INFO") -> None:
    """Configure logging to standard error and to RECENT, and route uncaught exceptions through the log."""
    handler = logging.StreamHandler(ThreadedStream(sys.stderr.fileno()))
    handler.setFormatter(JsonFormatter() if form == "json" else TextFormatter())
    logging.basicConfig(level=level, handlers=[handler, RECENT], force=True)
    for library in ("urllib3", "docker", "pyroute2"):
        logging.getLogger(library).setLevel("WARNING")
    # Python itself would write uncaught errors to standard error with their texts.
    sys.excepthook = _log_uncaught
    threading.excepthook = _log_uncaught_in_thread
    sys.unraisablehook = _log_unraisable


def _log_uncaught(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
    log.critical("an unexpected error ends this process: please report this", exc_info=error)


def _log_uncaught_in_thread(found: threading.ExceptHookArgs) -> None:
    if found.exc_value is not None:
        log.error("a thread failed: please report this", exc_info=found.exc_value)


def _log_unraisable(found: sys.UnraisableHookArgs) -> None:
    if found.exc_value is not None:
        log.error("a finalizer failed: please report this", exc_info=found.exc_value)
