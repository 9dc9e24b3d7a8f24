"""The log has a format for people and one for machines, and never contains secrets from exceptions."""

import ast
import json
import logging
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from subprocess import PIPE, Popen
from typing import Literal

import msgspec
import pytest

from node.ports import EngineError
from node.runtime.logs import (
    MAX_ERRORS,
    MAX_QUEUED_LINES,
    JsonFormatter,
    TextFormatter,
    describe_error,
    set_up,
    trace_error,
)

SECRET = "hunter2"


def record(message: str, *args: object, error: BaseException | None = None) -> logging.LogRecord:
    exc_info = None if error is None else (type(error), error, error.__traceback__)
    return logging.LogRecord("corral.gossip", logging.WARNING, __file__, 1, message, args, exc_info)


def test_text_line_has_clock_level_part_and_message() -> None:
    line = TextFormatter().format(record("%s is dead", "h2"))
    assert line.endswith("WARN  gossip: h2 is dead")
    assert line[2] == line[5] == ":"


def test_json_line_is_one_object() -> None:
    fields = json.loads(JsonFormatter().format(record("%s is\ndead", "h2")))
    assert fields["level"] == "warning"
    assert fields["part"] == "gossip"
    assert fields["message"] == "h2 is\ndead"


class Launch(msgspec.Struct):
    """A value as read by a release that knows other values."""

    mode: Literal["a", "b"]


def raise_text() -> None:
    raise ValueError(f"no such mode: {SECRET}")


def raise_key() -> None:
    raise KeyError(SECRET)


def raise_validation_error() -> None:
    msgspec.json.decode(msgspec.json.encode({"mode": SECRET}), type=Launch)


def raise_with_cause() -> None:
    try:
        raise_text()
    except ValueError as error:
        raise RuntimeError("a cause") from error


def raise_with_context() -> None:
    try:
        raise_validation_error()
    finally:
        raise_key()


def raise_with_note() -> None:
    error = RuntimeError("a note")
    error.add_note(SECRET)
    raise error


def raise_group() -> None:
    raise ExceptionGroup(SECRET, [ExceptionGroup("inner", [caught(raise_with_cause), caught(raise_key)])])


def raise_ours_after_a_secret() -> None:
    try:
        raise_key()
    except KeyError as error:
        raise EngineError("failed", "the engine failed") from error


RAISING = (
    raise_text,
    raise_key,
    raise_validation_error,
    raise_with_cause,
    raise_with_context,
    raise_with_note,
    raise_group,
    raise_ours_after_a_secret,
)


def caught(function: Callable[[], None]) -> Exception:
    try:
        function()
    except Exception as error:
        return error
    raise AssertionError("nothing was raised")


@pytest.mark.parametrize("formatter", [TextFormatter(), JsonFormatter()], ids=["text", "json"])
@pytest.mark.parametrize("function", RAISING)
def test_secret_in_an_exception_is_not_logged(formatter: logging.Formatter, function: Callable[[], None]) -> None:
    error = caught(function)
    traced = formatter.format(record("a part failed", error=error))
    assert type(error).__name__ in traced
    assert function.__name__ in traced, "the place is told"
    assert SECRET not in traced
    assert SECRET not in formatter.format(record("it failed: %s, that is %r", error, error))


def test_cause_and_context_and_all_of_a_group_are_traced() -> None:
    traced = trace_error(caught(raise_group))
    assert [name for name in ("ExceptionGroup", "RuntimeError", "ValueError", "KeyError") if name not in traced] == []
    error: Exception = KeyError()
    for _ in range(1000):
        error = ExceptionGroup("", [error, error])
    assert trace_error(error).count("ExceptionGroup") == MAX_ERRORS


def test_what_is_written_for_people_is_told() -> None:
    assert describe_error(EngineError("failed", "no such image")) == "no such image"
    assert "No space left" in describe_error(OSError(28, "No space left on device", "/var/lib"))
    assert describe_error(caught(raise_validation_error)) == "ValidationError at $.mode"
    assert describe_error(EngineError("failed", "")) == "EngineError"


class Finalized:
    """Fails in its finalizer."""

    def __del__(self) -> None:
        raise_text()


def end_process() -> None:
    sys.excepthook(*record("", error=caught(raise_text)).exc_info)  # type: ignore[misc]


def end_thread() -> None:
    thread = threading.Thread(target=raise_text)
    thread.start()
    thread.join()


@pytest.mark.parametrize("fail", [end_process, end_thread, Finalized])
def test_secret_in_an_error_that_nobody_caught_is_not_logged(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str], fail: Callable[[], object]
) -> None:
    for place, name in ((sys, "excepthook"), (threading, "excepthook"), (sys, "unraisablehook")):
        monkeypatch.setattr(place, name, getattr(place, name))
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    set_up("text")
    fail()
    logged = capfd.readouterr().err
    assert "raise_text" in logged
    assert SECRET not in logged


BLOCKED_LOGGER = """
import logging, sys
from node.runtime.logs import MAX_QUEUED_LINES, set_up

set_up("text")
logging.warning("%s", "x" * 2**21)  # More than a pipe holds.
for number in range(MAX_QUEUED_LINES + 5):
    logging.warning("%d", number)
print("logged", flush=True)
sys.stdin.read()
"""


@contextmanager
def blocked_logger() -> Iterator[Popen[str]]:
    """Run a process that logs to a pipe which nobody reads; it exits when its input ends, or is killed after 60 s."""
    argv = ["timeout", "--signal=KILL", "60", sys.executable, "-c", BLOCKED_LOGGER]
    with Popen(argv, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "logged\n"
        yield process


@pytest.mark.tier(2)
def test_blocked_output_gets_the_queued_lines_later_and_the_number_of_dropped_ones() -> None:
    with blocked_logger() as process:
        assert process.stderr is not None
        _, *queued, last = islice(process.stderr, MAX_QUEUED_LINES + 2)
    assert [int(line.split()[-1]) for line in queued] == list(range(MAX_QUEUED_LINES))
    assert ": 5 lines of this log were dropped" in last


@pytest.mark.tier(2)
def test_process_exits_cleanly_while_its_output_is_blocked() -> None:
    with blocked_logger() as process:
        assert process.stdin is not None
        process.stdin.close()
        assert process.wait() == 0


@pytest.mark.tier(2)
def test_thread_of_the_log_does_not_take_a_signal_that_the_main_thread_holds() -> None:
    program = """
import logging, os, signal
from node.runtime.logs import set_up

set_up("text")
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
os.kill(os.getpid(), signal.SIGTERM)
logging.warning("the thread runs")
assert signal.sigpending() == {signal.SIGTERM}
"""
    with Popen([sys.executable, "-c", program]) as process:
        assert process.wait() == 0


ROOT = Path(__file__).resolve().parents[3] / "node"
BROAD = {"Exception", "BaseException", "MsgspecError", "ValidationError", "UNREADABLE", "_UNREADABLE"}
"""Exceptions that may come from any library."""
SAFE = {"describe_error", "name_error", "trace_error", "type"}


def texts_in(handler: ast.ExceptHandler) -> Iterator[int]:
    """Return the lines in which an exception handler converts its error to text itself."""
    safe = {
        id(inner)
        for call in ast.walk(handler)
        if isinstance(call, ast.Call) and isinstance(call.func, ast.Name) and call.func.id in SAFE
        for inner in ast.walk(call)
    }
    for node in ast.walk(handler):
        is_call = isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in {"str", "repr"}
        for inner in ast.walk(node) if is_call or isinstance(node, ast.FormattedValue) else ():
            if isinstance(inner, ast.Name) and inner.id == handler.name and id(inner) not in safe:
                yield inner.lineno


def test_shell_makes_texts_of_foreign_errors_only_as_the_log_does() -> None:
    """API and command line talk to the user who typed the input, and pure code does not log."""
    found = [
        f"{path.relative_to(ROOT)}:{line}"
        for path in ROOT.rglob("*.py")
        if path.relative_to(ROOT).parts[0] not in ("api", "cli", "plan", "state", "web")
        for handler in ast.walk(ast.parse(path.read_text()))
        if isinstance(handler, ast.ExceptHandler) and handler.type is not None
        if BROAD & {getattr(each, "id", getattr(each, "attr", "")) for each in ast.walk(handler.type)}
        for line in texts_in(handler)
    ]
    assert (ROOT / "daemon.py").exists()
    assert not found
