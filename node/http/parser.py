"""Incremental HTTP/1.1 parsers for requests and responses, built on h11 (RFC 9112).  They do no I/O.

h11 accepts some messages that two parsers can read differently, which allows request smuggling: folded headers,
repeated lengths, a length together with chunks, and bare line feeds.  These parsers reject them, and limit the work
that one call can cause.  Each parser reads one message.
"""

import re
from dataclasses import dataclass

import h11

from node.http.h11_patch import prevent_backtracking

prevent_backtracking()

MAX_FIELDS = 128
"""Most header fields of a request, and most trailer fields of any message."""
MAX_METHOD_BYTES = 32
MAX_RESPONSE_HEAD_BYTES = 64 * 1024
MAX_INTERIM_RESPONSES = 8
MIN_AVERAGE_CHUNK_BYTES = 64
"""Smallest average chunk size in a request that has very many chunks."""
CHUNKS_PER_STEP = 128
"""Most chunks that one call parses, so that tiny chunks cannot stall the event loop."""

_HEAD_END = re.compile(rb"\n\r?\n")
_CONTENT_LENGTH = re.compile(rb"\ncontent-length:([^\n]*)", re.IGNORECASE)
_AMBIGUOUS_CHUNK_SIZE = re.compile(rb"(?:\r\n)?(?:[0-9A-Fa-f]{9}|[0-9A-Fa-f]+[ \t])")

Fields = tuple[tuple[str, str], ...]
"""Header fields in their original order, with names in lower case."""


class InvalidMessage(Exception):
    """An HTTP message is invalid, ambiguous or incomplete.  A server answers such a request with `status`."""

    def __init__(self, detail: str, status: int = 400) -> None:
        super().__init__(detail)
        self.detail = detail
        self.status = status


@dataclass(frozen=True, slots=True)
class RequestHead:
    """A request without its body."""

    method: str
    target: str
    version: str
    fields: Fields
    length: int | None
    """The length of the body, or None if the body is chunked."""
    waits_for_continue: bool

    @property
    def keeps_alive(self) -> bool:
        """Whether the client wants to send more requests on this connection."""
        options = (word for name, value in self.fields if name == "connection" for word in value.split(","))
        return self.version != "1.0" and not any(option.strip().lower() == "close" for option in options)


@dataclass(frozen=True, slots=True)
class ResponseHead:
    """A response without its body."""

    status: int
    fields: Fields


class MessageParser:
    """The part of parsing that requests and responses share.  The `take_` methods raise InvalidMessage."""

    max_fields = MAX_FIELDS
    max_chunk_line_bytes = 256

    def __init__(self, role: type[h11.CLIENT] | type[h11.SERVER], max_head_bytes: int) -> None:
        self._h11 = h11.Connection(role, max_head_bytes)
        self._max_head_bytes = max_head_bytes
        self._chunk_framing = b""
        """The bytes that h11 has consumed since the last chunk data."""
        self.is_chunked = False
        self.is_complete = False
        """Whether `take_body` has returned the whole body."""

    @property
    def buffered(self) -> bytes:
        """The input that has not been parsed."""
        return self._h11.trailing_data[0]

    def feed(self, data: bytes) -> None:
        """Add input.  An empty string means that the peer has closed the connection."""
        self._h11.receive_data(data)

    def take_body(self) -> bytes:
        """Return the next part of the body, or b"" if the body is complete or more input is necessary."""
        pieces: list[bytes] = []
        while not self.is_complete and len(pieces) < CHUNKS_PER_STEP:
            event = self._next_chunk_event() if self.is_chunked else self._next_event()
            if not isinstance(event, h11.Data):
                self.is_complete = isinstance(event, h11.EndOfMessage)
                break
            pieces.append(event.data)
        return b"".join(pieces)

    def _next_event(self) -> object:
        try:
            return self._h11.next_event()
        except h11.RemoteProtocolError as error:  # Its text may quote a header with a secret.
            if error.error_status_hint == 501:
                raise InvalidMessage("the only supported Transfer-Encoding is chunked", 501) from None
            is_closed = self._h11.trailing_data[1]
            detail = "the connection ended before the message did" if is_closed else "the message is not valid HTTP"
            raise InvalidMessage(detail, error.error_status_hint) from None

    def _check_raw_head(self) -> bytes:
        """Check the buffered part of the head before h11 normalizes it, and return that part."""
        head = self.buffered
        if end := _HEAD_END.search(head):
            head = head[: end.end()]
        if len(head) > self._max_head_bytes:
            raise InvalidMessage(f"a head has at most {self._max_head_bytes} bytes", 431)
        if head.count(b"\n") > self.max_fields + 2:
            raise InvalidMessage(f"a head has at most {self.max_fields} header fields", 431)
        if end and (b"\n " in head or b"\n\t" in head):
            raise InvalidMessage("a header field is written NAME: VALUE, on one line")
        lengths = _CONTENT_LENGTH.findall(head) if end else []
        if len(lengths) > 1 or (lengths and not re.fullmatch(rb"[0-9]{1,18}", lengths[0].strip())):
            raise InvalidMessage("a message has one Content-Length, in digits")
        return head

    def _read_fields(self, event: h11.Request | h11.Response | h11.InformationalResponse) -> Fields:
        if not event.http_version.startswith(b"1."):
            raise InvalidMessage("this node speaks HTTP/1.1", 505)
        fields = tuple((name.decode().lower(), value.decode("latin-1")) for name, value in event.headers.raw_items())
        self.is_chunked = ("transfer-encoding", "chunked") in fields
        if self.is_chunked and "content-length" in dict(fields):
            raise InvalidMessage("a message cannot have both Transfer-Encoding and Content-Length")
        return fields

    def _next_chunk_event(self) -> object:
        """Return h11's next event, and check the size line or the trailers that came before it."""
        before, event = self.buffered, self._next_event()
        data_bytes = len(event.data) if isinstance(event, h11.Data) else 0
        framing = self._chunk_framing + before[: len(before) - len(self.buffered) - data_bytes]
        self._chunk_framing = b"" if data_bytes else framing
        self._check_chunk(framing + self.buffered if event is h11.NEED_DATA else framing, data_bytes)
        return event

    def _check_chunk(self, framing: bytes, data_bytes: int) -> None:
        lines = framing.split(b"\r\n")
        if len(lines) > MAX_FIELDS + 3:
            raise InvalidMessage(f"a body has at most {MAX_FIELDS} trailer fields", 431)
        if _has_bare_line_feed(framing) or max(map(len, lines)) > self.max_chunk_line_bytes:
            raise InvalidMessage(f"a line between chunks ends with CR LF within {self.max_chunk_line_bytes} bytes")


class RequestParser(MessageParser):
    """Parses one request. `received` is input that was already read.

    Body chunks must average MIN_AVERAGE_CHUNK_BYTES, with an allowance of `free_chunks` smaller ones.
    """

    def __init__(self, max_head_bytes: int, free_chunks: int, received: bytes = b"") -> None:
        super().__init__(h11.SERVER, max_head_bytes)
        self._chunk_credit_bytes = free_chunks * MIN_AVERAGE_CHUNK_BYTES
        if received:
            self.feed(received)

    def take_head(self) -> RequestHead | None:
        """Return the head, or None while it is incomplete."""
        if _has_bare_line_feed(self._check_raw_head()):
            raise InvalidMessage("this is not an HTTP request, or its lines end without CR LF")
        if not isinstance(event := self._next_event(), h11.Request):
            return None
        fields, version = self._read_fields(event), event.http_version.decode()
        values = dict(fields)
        if len(event.method) > MAX_METHOD_BYTES or (version != "1.0" and "host" not in values):
            raise InvalidMessage("a request has a short method and one Host header")
        if self.is_chunked and version == "1.0":
            raise InvalidMessage("Transfer-Encoding needs HTTP/1.1")
        length = None if self.is_chunked else int(values.get("content-length", 0))
        waits_for_continue = length != 0 and self._h11.they_are_waiting_for_100_continue
        return RequestHead(event.method.decode(), event.target.decode(), version, fields, length, waits_for_continue)

    def _check_chunk(self, framing: bytes, data_bytes: int) -> None:
        super()._check_chunk(framing, data_bytes)
        if _AMBIGUOUS_CHUNK_SIZE.match(framing):
            raise InvalidMessage("the size of a chunk has at most eight digits and no padding")
        is_new_chunk = bool(framing and data_bytes)
        self._chunk_credit_bytes += data_bytes - (MIN_AVERAGE_CHUNK_BYTES if is_new_chunk else 0)
        if self._chunk_credit_bytes < 0:
            raise InvalidMessage(f"the chunks of a body have {MIN_AVERAGE_CHUNK_BYTES} bytes or more on average", 413)


class ResponseParser(MessageParser):
    """Parses the response to a request with the given method.  After status 101, all further input is the body."""

    max_fields = 256
    max_chunk_line_bytes = 1024

    def __init__(self, method: str) -> None:
        super().__init__(h11.CLIENT, MAX_RESPONSE_HEAD_BYTES)
        self._interim_responses = 0
        # h11 must have seen a request.  This one permits status 101, which the caller accepts or rejects.
        headers = [("Host", "any"), ("Upgrade", "any")]
        self._h11.send(h11.Request(method="HEAD" if method == "HEAD" else "GET", target="/", headers=headers))

    def take_head(self) -> ResponseHead | None:
        """Return the head of the final response, or None while it is incomplete.  Interim responses are dropped."""
        while self._interim_responses <= MAX_INTERIM_RESPONSES:
            self._check_raw_head()
            if not isinstance(event := self._next_event(), h11.Response | h11.InformationalResponse):
                return None
            head = ResponseHead(event.status_code, self._read_fields(event))
            if head.status == 101:
                self._read_until_close()
            if head.status == 101 or head.status >= 200:
                return head
            self._interim_responses += 1
        raise InvalidMessage("the server sends too many interim responses")

    def _read_until_close(self) -> None:
        """Continue as in a body without a length, because h11 stops reading when the protocol is switched."""
        unframed = ResponseParser("GET")
        unframed.feed(b"HTTP/1.0 200 OK\r\n\r\n" + self.buffered)
        unframed.take_head()
        self._h11, self.is_chunked = unframed._h11, False


def _has_bare_line_feed(data: bytes) -> bool:
    return data.count(b"\n") != data.count(b"\r\n")
