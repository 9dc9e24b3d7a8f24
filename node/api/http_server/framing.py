"""Parses HTTP/1.1 framing: request heads, and bodies with a length or in chunks (RFC 9112).

Refuses everything ambiguous, so that a proxy in front of this node always sees the same requests.  Takes linear time.
Pure; node.api.http_server.server does the I/O.
"""

import re
from collections.abc import Iterable
from http import HTTPStatus

import msgspec

from node.api.http_server.messages import HttpLimits

MAX_FIELDS = 128
"""Header fields of one request."""
CHUNK_BYTES = 64
"""The average size of chunks in a body with very many of them."""
MAX_CHUNK_LINE = 256
"""The longest chunk header, with extensions."""

_REQUEST_LINE = re.compile(r"([!#$%&'*+.^_`|~0-9A-Za-z-]{1,32}) ([!-~]++) HTTP/([0-9]\.[0-9])\Z")
_FIELD_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]++\Z")
_BARE_END = re.compile(rb"(?<!\r)\n")
_DIGITS = re.compile(r"[0-9]{1,18}\Z")
_CHUNK_LINE = re.compile(rb"([0-9A-Fa-f]{1,8})(?:[ \t]*+;[^\r\n]*+)?\Z")


_REASONS = {status.value: status.phrase for status in HTTPStatus}


class InvalidFraming(Exception):
    """An invalid or ambiguous request; the rest of the connection cannot be parsed."""

    def __init__(self, detail: str, status: int = 400) -> None:
        super().__init__(detail)
        self.detail = detail
        self.status = status


class Head(msgspec.Struct, frozen=True):
    """A request without its body."""

    method: str
    target: str
    version: str
    fields: tuple[tuple[str, str], ...]
    """Names in lower case."""
    length: int | None
    """The body's length; None if it comes in chunks."""

    @property
    def keeps_alive(self) -> bool:
        """Whether the client wants to send more requests on this connection."""
        return self.version != "1.0" and "close" not in self._words("connection")

    @property
    def waits_for_continue(self) -> bool:
        """Whether the client waits for `100 Continue` before it sends the body."""
        return self.length != 0 and self.version != "1.0" and "100-continue" in self._words("expect")

    def _words(self, name: str) -> list[str]:
        return [word.strip().lower() for key, value in self.fields if key == name for word in value.split(",")]


def parse_head(data: bytes) -> Head:
    """Parse a head, given without the final empty line."""
    text = data.decode("latin-1")
    if _has_control(text):
        raise InvalidFraming("a line of the head ends without CR LF, or holds a control character")
    first, *lines = text.split("\r\n")
    line = _REQUEST_LINE.match(first)
    if line is None:
        raise InvalidFraming("this is not an HTTP request")
    if not line[3].startswith("1."):
        raise InvalidFraming("this node speaks HTTP/1.1", 505)
    if len(lines) > MAX_FIELDS:
        raise InvalidFraming(f"a request has at most {MAX_FIELDS} header fields", 431)
    fields = tuple(_parse_field(line) for line in lines)
    hosts = sum(name == "host" for name, _ in fields)
    if hosts > 1 or (not hosts and line[3] != "1.0"):
        raise InvalidFraming("a request has one Host header")
    return Head(line[1], line[2], line[3], fields, _length_of(fields, line[3]))


def _has_control(text: str) -> bool:
    """Whether a head has characters, besides CR LF, that some parsers take for the end of a line or of a text."""
    rest = text.replace("\r\n", "")
    return "\r" in rest or "\n" in rest or "\0" in rest or "\v" in rest or "\f" in rest


def _parse_field(line: str) -> tuple[str, str]:
    name, colon, value = line.partition(":")
    # No space before the colon, and no continuation lines (RFC 9112, 5.1 and 5.2).
    if not colon or _FIELD_NAME.match(name) is None:
        raise InvalidFraming("a header field is written NAME: VALUE, on one line")
    return name.lower(), value.strip(" \t")


def _length_of(fields: tuple[tuple[str, str], ...], version: str) -> int | None:
    """Return the body's length, or None if it comes in chunks (RFC 9112, 6.3)."""
    lengths = [value for name, value in fields if name == "content-length"]
    codings = [value.lower() for name, value in fields if name == "transfer-encoding"]
    if codings:
        if lengths or version == "1.0":
            raise InvalidFraming("Transfer-Encoding goes with HTTP/1.1 and without Content-Length")
        if codings != ["chunked"]:
            raise InvalidFraming("the only Transfer-Encoding that this node takes is chunked", 501)
        return None
    if len(lengths) > 1 or (lengths and _DIGITS.match(lengths[0]) is None):
        raise InvalidFraming("a request has one Content-Length, in digits")
    return int(lengths[0]) if lengths else 0


def render_head(status: int, fields: Iterable[tuple[str, str]] = ()) -> bytes:
    """Render an answer's head; ValueError for line breaks or control characters in a field."""
    lines = [f"HTTP/1.1 {status} {_REASONS.get(status, '')}", *(f"{name}: {value}" for name, value in fields)]
    text = "\r\n".join(lines)
    if text.count("\n") != len(lines) - 1 or _has_control(text):
        raise ValueError("a header field of the answer has a line break or a control character")
    return text.encode("latin-1") + b"\r\n\r\n"


class ReadBuffer:
    """The unread input of a connection."""

    def __init__(self, limits: HttpLimits) -> None:
        self._limits = limits
        self._data = bytearray()
        self._searched = 0
        """The position up to which there is no end of a head."""

    def __len__(self) -> int:
        return len(self._data)

    def add(self, data: bytes) -> None:
        self._data += data

    def peek(self) -> bytes:
        """Return the first byte, or b"" if there is none."""
        return bytes(self._data[:1])

    def take_all(self) -> bytes:
        """Return all remaining input, for another protocol."""
        return self._take(len(self._data))

    def take_head(self) -> Head | None:
        """Return the next request's head, or None while it is incomplete."""
        end = self._data.find(b"\r\n\r\n", self._searched)
        if (len(self._data) if end < 0 else end) > self._limits.head_bytes:
            raise InvalidFraming(f"the head of a request has at most {self._limits.head_bytes} bytes", 431)
        if end < 0:
            # Input that is not HTTP may never contain the end of a head.
            if self._data[:1] < b"!" or _BARE_END.search(self._data, self._searched) is not None:
                raise InvalidFraming("this is not an HTTP request, or its lines end without CR LF")
            self._searched = max(0, len(self._data) - 3)
            return None
        head = parse_head(self._take(end))
        self._take(4)
        return head

    def take(self, most: int) -> bytes:
        """Return the available input, at most `most` bytes."""
        return self._take(min(most, len(self._data)))

    def take_line(self) -> bytes | None:
        """Return the next line of a chunked body, or None while it is incomplete."""
        end = self._data.find(b"\r\n", 0, MAX_CHUNK_LINE)
        if end < 0 and len(self._data) >= MAX_CHUNK_LINE:
            raise InvalidFraming(f"a line between chunks has at most {MAX_CHUNK_LINE} bytes")
        return None if end < 0 else self._take(end + 2)[:-2]

    def _take(self, size: int) -> bytes:
        taken = bytes(self._data[:size])
        del self._data[:size]
        self._searched = 0
        return taken


class Body:
    """The body of a request; `take` returns the next part."""

    def __init__(self, length: int | None, limits: HttpLimits) -> None:
        self._limits = limits
        self._left = length or 0
        """Missing bytes, of the body or of the current chunk."""
        self._chunks = 0
        self._chunked_bytes = 0
        self._trailers = 0
        self._state = "body" if length is not None else "size"

    @property
    def is_whole(self) -> bool:
        return self._state == "end" or (self._state == "body" and not self._left)

    def take(self, inbox: ReadBuffer) -> bytes:
        """Return all available parts of the body."""
        if self._state == "body":
            piece = inbox.take(self._left)
            self._left -= len(piece)
            return piece
        pieces = []
        while (piece_or_none := self._take_chunk(inbox)) is not None:
            pieces.append(piece_or_none)
        return b"".join(pieces)

    def _take_chunk(self, inbox: ReadBuffer) -> bytes | None:
        """Process one step; return None at the end, or if more input is necessary."""
        if self._state == "chunk":
            piece = inbox.take(self._left)
            self._left -= len(piece)
            self._state = "chunk" if self._left else "behind"
            return piece or None
        if self._state == "end" or (line := inbox.take_line()) is None:
            return None
        self._read_line(line)
        return b""

    def _read_line(self, line: bytes) -> None:
        match self._state:
            case "size":
                self._begin_chunk(line)
            case "behind" if not line:
                self._state = "size"
            case "behind":
                raise InvalidFraming("a chunk is longer than it says")
            case "trailers":
                self._trailers += 1
                self._state = "trailers" if line else "end"
                if self._trailers > MAX_FIELDS:
                    raise InvalidFraming(f"a body has at most {MAX_FIELDS} fields behind it", 431)

    def _begin_chunk(self, line: bytes) -> None:
        size = _CHUNK_LINE.match(line)
        if size is None:
            raise InvalidFraming("a chunk begins with its size")
        self._left = int(size[1], 16)
        self._state = "chunk" if self._left else "trailers"
        self._chunks += 1
        self._chunked_bytes += self._left
        if self._chunks > self._limits.chunks + self._chunked_bytes // CHUNK_BYTES:
            raise InvalidFraming(f"the chunks of a body have {CHUNK_BYTES} bytes or more on average", 413)
