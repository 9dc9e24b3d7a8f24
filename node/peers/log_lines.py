"""Reassembles long log lines, which are split into messages of bounded size between hosts."""

from node.ports import UNFINISHED, LogLine

SOURCE_MASK = 3
"""The bits of `LogLine.kind` that identify stdout or stderr.  Masking bounds the sources of a corrupt stream too."""


class LineJoiner:
    """Joins fragments into whole log lines, separately for stdout and stderr, whose fragments may interleave."""

    def __init__(self, longest: int) -> None:
        """`longest` limits the bytes buffered for one line. A longer line is returned in several pieces."""
        self._longest = longest
        self._parts: dict[int, list[LogLine]] = {}

    def feed(self, line: LogLine) -> LogLine | None:
        """Add a fragment or a whole line.

        Return the joined line once it is complete, or None while more is expected.
        """
        source = line.kind & ~UNFINISHED & SOURCE_MASK
        parts = self._parts.setdefault(source, [])
        parts.append(line)
        if line.kind & UNFINISHED and sum(len(each.line) for each in parts) + len(line.line) <= self._longest:
            return None
        return _join(source, self._parts.pop(source))

    def end(self) -> list[LogLine]:
        """Flush and return the lines that are still incomplete."""
        parts, self._parts = self._parts, {}
        return [_join(source, each) for source, each in parts.items()]


def _join(source: int, parts: list[LogLine]) -> LogLine:
    return LogLine(source, parts[0].at, b"".join(each.line for each in parts))
