"""What a debug bundle keeps of records, findings and the log, and that its size is bounded."""

import ast
import logging
from pathlib import Path

import msgspec

import node
from node.capabilities.monitoring.bundles import TRUNCATION_MARK, truncate_lines
from node.capabilities.monitoring.redaction import REDACTED, redact, redact_finding, redact_line
from node.ports import EngineError
from node.runtime.logs import RECENT_LINES, RecentLines

SECRET = "hunter2"
LEVELS = ("debug", "info", "warning", "error", "exception", "critical")


def logged(name: str, message: str, *values: object) -> str:
    recent = RecentLines()
    recent.emit(logging.LogRecord(name, logging.WARNING, __file__, 1, message, values, None))
    return redact_line(recent.lines()[0], {"h2", "1a2b"}).partition(": ")[2].strip()


def test_new_record_shows_numbers_and_no_texts() -> None:
    record = msgspec.defstruct("Novel", [("size", int), ("name", str), ("key", bytes), ("more", dict[str, int])])
    shown = redact(record(3, SECRET, b"k", {SECRET: 1}))
    assert shown == {"size": 3, "name": REDACTED, "key": REDACTED, "more": REDACTED}


def test_line_keeps_its_sentence_numbers_names_and_types_of_errors() -> None:
    values = ("h2 (1a2b)", 3, f"h2 {SECRET}", EngineError("failed", SECRET), [SECRET])
    assert logged("corral.agent", "%s, %d: %s %s %s", *values) == f"h2 (1a2b), 3: h2 {REDACTED} EngineError {REDACTED}"
    assert SECRET not in logged("urllib3", f"GET /{SECRET}")


def test_sentences_of_the_log_are_constants() -> None:
    built = [
        f"{path.name}:{call.lineno}"
        for path in Path(node.__file__).parent.rglob("*.py")
        if "node_modules" not in path.parts and "getLogger" in (text := path.read_text())
        for call in ast.walk(ast.parse(text))
        if isinstance(call, ast.Call) and isinstance(call.func, ast.Attribute) and call.func.attr in LEVELS
        if ast.unparse(call.func.value).lower() == "log" and not isinstance(call.args[0], ast.Constant)
    ]
    assert built == []


def test_finding_that_may_quote_docker_loses_its_text() -> None:
    assert SECRET not in str(redact_finding({"check": "daemon", "level": "fail", "detail": SECRET, "try": SECRET}))
    assert redact_finding({"check": "peer port UDP 1", "level": "fail", "detail": "closed"})["detail"] == "closed"


def test_ring_and_files_are_bounded() -> None:
    recent = RecentLines()
    for number in range(RECENT_LINES + 1):
        recent.emit(logging.LogRecord("corral.x", logging.INFO, __file__, 1, "%d", (number,), None))
    assert (len(recent.lines()), recent.lines()[0].values) == (RECENT_LINES, (1,))
    kept = b"".join(truncate_lines([b"line\n"] * 100, 200))
    assert len(kept) <= 200
    assert kept.endswith(TRUNCATION_MARK)
