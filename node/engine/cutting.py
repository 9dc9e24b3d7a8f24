"""Parses Docker's log and attach streams: demultiplexes the frames, and splits logs into lines.

A frame has an eight-byte header with its length and its source, also called `kind`: 1 is stdout, 2 is stderr (Docker
Engine API, "Attach to a container"). A log message begins with a timestamp, which Docker repeats in each part of a long
message. The log of a container with a terminal has timestamps but no frames. Input may come in pieces of any size. At
most one header, and one bounded line per source, are buffered.
"""

import re

from node.ports import BOTH, UNFINISHED, LogLine

HEAD_BYTES = 8
MAX_LINE_BYTES = 64 * 1024
"""Most bytes of an unfinished line that are buffered; beyond that, the line is returned in parts."""
MAX_STAMP_BYTES = 36
"""Maximum length of a timestamp with nanoseconds and UTC offset, including the space after it."""

_STAMP = re.compile(rb"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?(?:Z|[+-]\d\d:\d\d)")


class Demultiplexer:
    """Splits the stream of a container without a terminal into pieces, each with its source."""

    def __init__(self) -> None:
        self._head = b""
        self._left = 0
        self._kind = BOTH

    def feed(self, data: bytes) -> list[tuple[int, bytes, bool]]:
        """Return a tuple for each piece in `data`: source, bytes, and whether the piece begins a frame."""
        pieces: list[tuple[int, bytes, bool]] = []
        at = 0
        while at < len(data):
            begins = self._left == 0
            if begins:
                wanted = HEAD_BYTES - len(self._head)
                self._head += data[at : at + wanted]
                at += wanted
                if len(self._head) < HEAD_BYTES:
                    break
                self._kind, self._left = self._head[0], int.from_bytes(self._head[4:], "big")
                self._head = b""
                if at >= len(data):
                    pieces.append((self._kind, b"", True))
                    break
            piece = data[at : at + self._left]
            at += len(piece)
            self._left -= len(piece)
            pieces.append((self._kind, piece, begins))
        return pieces


class StreamLineSplitter:
    """Splits the log output of one source into lines."""

    def __init__(self, kind: int) -> None:
        self._kind = kind
        self._buffer = b""
        self._opening: bytes | None = None
        """The first bytes of the next part of a long line, until its time is complete."""

    def feed(self, data: bytes, *, begins: bool = False) -> list[LogLine]:
        """Return the lines that `data` completes. Set `begins` if `data` is the start of a frame."""
        if begins and self._buffer:
            self._buffer, self._opening = self._buffer + (self._opening or b""), b""
        if self._opening is not None:
            self._opening += data
            if len(self._opening) < MAX_STAMP_BYTES and b" " not in data and b"\n" not in data:
                return []
            data, self._opening = _without_stamp(self._opening), None
        pieces = (self._buffer + data).split(b"\n")
        *whole, self._buffer = map(_without_repeated_stamp, pieces) if self._kind == BOTH else pieces
        lines = [self._line(each) for each in whole]
        while len(self._buffer) > MAX_LINE_BYTES:
            # The last bytes may be half of a repeated time.
            end = character_start(self._buffer, MAX_LINE_BYTES - MAX_STAMP_BYTES)
            part, rest = self._buffer[:end], self._buffer[end:]
            lines.append(self._parse(part, self._kind | UNFINISHED))
            stamp = _STAMP.match(part)
            self._buffer = (stamp[0] + b" " if stamp else b"") + rest
        return lines

    def end(self) -> list[LogLine]:
        """Return the last line, if it has no line ending."""
        held, self._buffer, self._opening = self._buffer + (self._opening or b""), b"", None
        return [self._line(held)] if held else []

    def _line(self, text: bytes) -> LogLine:
        if self._kind == BOTH:
            text = text.removesuffix(b"\r")  # Terminals add a carriage return.
        return self._parse(text, self._kind)

    def _parse(self, text: bytes, kind: int) -> LogLine:
        stamp = _STAMP.match(text)
        if stamp is None:
            return LogLine(kind, "", text)
        return LogLine(kind, stamp[0].decode("ascii"), text[stamp.end() + 1 :])


def character_start(text: bytes, at: int) -> int:
    """Return the last place up to `at` where a UTF-8 character begins; `at` itself if the text is no UTF-8."""
    return next((place for place in range(at, max(at - 4, 0), -1) if text[place] & 0xC0 != 0x80), at)


def _without_stamp(data: bytes) -> bytes:
    stamp = _STAMP.match(data)
    return data[stamp.end() + 1 :] if stamp else data


def _without_repeated_stamp(line: bytes) -> bytes:
    """Drop the times inside a long line of a terminal: Docker gives each part the time of the first."""
    stamp = _STAMP.match(line)
    return line if stamp is None else stamp[0] + line[stamp.end() :].replace(stamp[0] + b" ", b"")


class LogSplitter:
    """Splits a container's log into lines."""

    def __init__(self, *, has_terminal: bool) -> None:
        self._demultiplexer = None if has_terminal else Demultiplexer()
        self._splitters: dict[int, StreamLineSplitter] = {}

    def feed(self, data: bytes) -> list[LogLine]:
        """Return the lines that `data` completes."""
        if self._demultiplexer is None:
            return self._splitter(BOTH).feed(data)
        lines: list[LogLine] = []
        for kind, piece, begins in self._demultiplexer.feed(data):
            lines += self._splitter(kind).feed(piece, begins=begins)
        return lines

    def end(self) -> list[LogLine]:
        """Return unfinished lines."""
        return [line for splitter in self._splitters.values() for line in splitter.end()]

    def _splitter(self, kind: int) -> StreamLineSplitter:
        if kind not in self._splitters:
            # Docker's sources are 0 to 2; a damaged stream must not create unlimited splitters.
            kind = kind if 0 <= kind <= 2 else BOTH
            self._splitters.setdefault(kind, StreamLineSplitter(kind))
        return self._splitters[kind]
