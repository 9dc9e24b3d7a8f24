"""Joins the parts of long log lines again, which travel between hosts in messages of bounded size."""

from node.ports import UNFINISHED, LogLine

SOURCES = 3
"""The bits of a source: a damaged stream has no others, either."""


class LineJoiner:
    """Joins the parts of each source; lines of other sources may come between them."""

    def __init__(self, longest: int) -> None:
        """A line that gets longer than `longest` bytes is given in several pieces."""
        self._longest = longest
        self._parts: dict[int, list[LogLine]] = {}

    def feed(self, line: LogLine) -> LogLine | None:
        """Return the line that this one completes, if it does."""
        source = line.kind & ~UNFINISHED & SOURCES
        parts = self._parts.setdefault(source, [])
        parts.append(line)
        if line.kind & UNFINISHED and sum(len(each.line) for each in parts) + len(line.line) <= self._longest:
            return None
        return _join(source, self._parts.pop(source))

    def end(self) -> list[LogLine]:
        """Return what was not completed."""
        parts, self._parts = self._parts, {}
        return [_join(source, each) for source, each in parts.items()]


def _join(source: int, parts: list[LogLine]) -> LogLine:
    return LogLine(source, parts[0].at, b"".join(each.line for each in parts))
