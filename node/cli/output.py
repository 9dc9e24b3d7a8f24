"""Human-readable formatting of tables, sizes, durations and times.

No I/O. Control characters never reach the terminal, and example commands use the invoked program name.
"""

import re
import textwrap
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import click

from node.cli.naming import with_program_name
from node.sizes import render_size

Json = dict[str, Any]

MIN_CELL = 8
"""Minimum width, in characters, to which a column is truncated."""
_GLUE = "\x1f"
"""Placeholder for non-breaking spaces while wrapping; the text itself has no control characters."""
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")
_COLOURS = {"good": "\x1b[32m", "moving": "\x1b[33m", "bad": "\x1b[31m", "alarm": "\x1b[1;31m"}
_RESET = "\x1b[0m"
_GOOD = frozenset({"active", "running", "alive", "ok", "upgraded", "completed", "succeeded"})
_TROUBLES = frozenset({"down", "failed", "unknown", "stuck", "unhealthy", "degraded"})
"""The conditions of containers, services and stacks that need attention."""
_PLAIN_STATES = frozenset({"active", "activating", "updating-active", "running", "starting", "stopped", "creating"})
"""States that add nothing to such a condition."""
_BAD = _TROUBLES | frozenset({"error", "erroring", "dead", "FAIL", "fail", "reconnecting", "disconnected"})


@dataclass(frozen=True, slots=True)
class Column:
    """One column of a table."""

    title: str
    value: Callable[[Json], object]
    """Returns the cell's value for a row, which is a resource's JSON object."""
    is_state: bool = False
    """Whether the cells are states such as `running`, which are coloured by `tone_of`."""
    is_whole: bool = False
    """Whether the cells must never be truncated.

    If the terminal is too narrow, each is printed below its row. The column is omitted if all its cells are empty.
    """
    is_wide: bool = False
    """Whether the column is omitted if the terminal is too narrow for the whole table."""
    is_extra: bool = False
    """Whether the column is shown only with `-o wide`. --filter and --format can always refer to it."""


def clean(text: str) -> str:
    """Sanitize text for the terminal: replace control characters, and use the invoked program name in commands."""
    return _CONTROL.sub("\ufffd", with_program_name(text))


def paint(text: str, kind: str) -> str:
    """Wrap `text` in the ANSI colour for `kind`: "good", "moving" (in transition), "bad" or "alarm"."""
    return f"{_COLOURS[kind]}{text}{_RESET}"


def tone_of(state: str) -> str | None:
    """Return the `kind` with which `paint` should colour a resource's state; None for no colour."""
    if state in _GOOD:
        return "good"
    if state.rpartition(", ")[2] in _BAD:
        return "bad"
    return "moving" if state.endswith("ing") or state in ("paused", "requested", "suspect", "warn") else None


def state_of(row: Json) -> str:
    """Return the text for the STATE column of a container, a service or a stack.

    This is the API's lifecycle `state`, such as `active`. Where that would mislead, the API's `condition`, such as
    `unhealthy`, replaces it or is appended.
    """
    state, condition = str(row["state"]), row.get("condition")
    if condition in (None, "ok", "changing") or state == "error":
        return state
    if state in _PLAIN_STATES:
        return str(condition)
    return f"{state}, {condition}" if condition in _TROUBLES else state


def render_table(
    columns: Sequence[Column], rows: Iterable[Json], *, colour: bool = False, width: int | None = None
) -> str:
    """Format `rows` as a text table with a header line, fitted to `width` characters (None for no limit)."""
    rows = list(rows)
    columns = [each for each in columns if not each.is_whole or any(each.value(row) for row in rows)]
    table = [[_cell(column.value(row)) for column in columns] for row in rows]
    below: list[list[str]] = [[] for _ in table]
    if width is not None:
        _leave_out(columns, table, width)
        below = _move_below(columns, table, width)
        _shorten(columns, table, width)
    widths = _widths(columns, table)
    lines = ["  ".join(column.title.ljust(size) for column, size in zip(columns, widths, strict=True)).rstrip()]
    for line, more in zip(table, below, strict=True):
        cells = []
        for column, text, size in zip(columns, line, widths, strict=True):
            tone = tone_of(text) if colour and column.is_state else None
            cells.append((paint(text, tone) if tone else text) + " " * (size - len(text)))
        lines += ["  ".join(cells).rstrip(), *more]
    return "\n".join(lines)


def _cell(value: object) -> str:
    return "-" if value is None or value == "" else clean(str(value))


def _widths(columns: Sequence[Column], table: Sequence[Sequence[str]]) -> list[int]:
    return [max(len(column.title), *(len(line[at]) for line in table), 0) for at, column in enumerate(columns)]


def _is_too_wide(columns: Sequence[Column], table: Sequence[Sequence[str]], width: int) -> bool:
    return sum(_widths(columns, table)) + 2 * (len(columns) - 1) > width


def _leave_out(columns: list[Column], table: list[list[str]], width: int) -> None:
    """Remove columns that are `is_wide`, from the last one, until the others fit."""
    for at in reversed([at for at, column in enumerate(columns) if column.is_wide]):
        if not _is_too_wide(columns, table, width):
            return
        del columns[at]
        for line in table:
            del line[at]


def _move_below(columns: list[Column], table: list[list[str]], width: int) -> list[list[str]]:
    """If there is no room for whole texts, return them as lines for below their rows."""
    below: list[list[str]] = [[] for _ in table]
    if not _is_too_wide(columns, table, width):
        return below
    whole = [at for at, column in enumerate(columns) if column.is_whole]
    for line, more in zip(table, below, strict=True):
        for at in whole:
            if line[at] != "-":
                more += wrap_message(f"  {columns[at].title.lower()}: {line[at]}", width)
        line[:] = [text for at, text in enumerate(line) if at not in whole]
    columns[:] = [column for column in columns if not column.is_whole]
    return below


def _shorten(columns: Sequence[Column], table: list[list[str]], width: int) -> None:
    """Shorten the widest columns until all fit."""
    while _is_too_wide(columns, table, width):
        widths = _widths(columns, table)
        size = max(widths) - 1
        at = widths.index(size + 1)
        if size < max(MIN_CELL, len(columns[at].title)):
            return
        for line in table:
            line[at] = line[at] if len(line[at]) <= size else f"{line[at][: size - 1]}…"


def wrap_message(text: str, width: int) -> list[str]:
    """Word-wrap a message, keeping its line breaks. Commands in backticks stay whole, so that they can be copied."""
    return [part for line in text.splitlines() for part in _wrap_line(line, width) or [""]]


def _wrap_line(text: str, width: int) -> list[str]:
    glued = re.sub(r"`[^`]*`", lambda match: match[0].replace(" ", _GLUE), text)
    indent = " " * (len(text) - len(text.lstrip()) + 2)
    lines = textwrap.wrap(glued, width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
    return [line.replace(_GLUE, " ") for line in lines]


def render_age(created_ms: object, now: float) -> str:
    """Format the time from `created_ms` (Unix milliseconds) to `now` (Unix seconds), such as `3h`.

    Returns `-` if `created_ms` is not a number.
    """
    if not isinstance(created_ms, int | float):
        return "-"
    return render_span(max(0.0, now - created_ms / 1000))


def render_span(seconds: float) -> str:
    """Format a duration as `42s`, `5m`, `3h` or `12d`."""
    for size, unit in ((86400, "d"), (3600, "h"), (60, "m")):
        if seconds >= size:
            return f"{int(seconds // size)}{unit}"
    return f"{int(seconds)}s"


def message_of(row: Json) -> str:
    """Return a resource's status message; empty if it has none, or only the generic "In Progress"."""
    message = row.get("transitioningMessage")
    return "" if message in (None, "In Progress") else str(message)


def render_moment(at: float, now: float, *, is_short: bool = False) -> str:
    """Format a Unix time as local time, such as `03:12:04 (5h ago)`; with the date if it is 12 hours old or more.

    `at` and `now` are in seconds. `is_short` omits the part in parentheses.
    """
    shown = datetime.fromtimestamp(at).strftime("%H:%M:%S" if now - at < 12 * 3600 else "%Y-%m-%d %H:%M:%S")
    return shown if is_short else f"{shown} ({render_span(max(0.0, now - at))} ago)"


def parse_span(text: str) -> float:
    """Parse `90`, `90s`, `15m`, `24h` or `7d` into seconds; raise click.BadParameter for an invalid duration."""
    match = re.fullmatch(r"([0-9]{1,9})([smhdw]?)", text.strip())
    if match is None or int(match[1]) == 0:
        raise click.BadParameter(f"{text[:40]!r} is not a duration: write 30m, 24h or 7d")
    return int(match[1]) * {"": 1, "s": 1, "m": 60, "h": 3600, "d": 86400, "w": 604800}[match[2]]


def pluck(row: Mapping[str, Any], path: str) -> Any:
    """Return the value at a dotted path; keys may contain dots, as labels do.

    An empty path returns `row` itself. Raises KeyError if the path does not exist.
    """
    if not path:
        return row
    if path in row:
        return row[path]
    head, _, rest = path.partition(".")
    inner = row.get(head)
    if isinstance(inner, Mapping):
        return pluck(inner, rest)
    raise KeyError(path)


def render_sizes(first: int | None, second: int | None) -> str:
    """Format two byte counts, such as used and total memory, as `1.0 GiB / 4.0 GiB`."""
    return f"{render_size(first)} / {render_size(second)}"


def age_column() -> Column:
    """Return the AGE column."""
    now = time.time()
    return Column("AGE", lambda row: render_age(row.get("createdTS"), now))


def short_digest(text: str) -> str:
    """Return a digest or an image id with as many digits as Docker shows."""
    return text[: len("sha256:") + 12]
