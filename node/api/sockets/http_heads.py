"""Rewrites requests to a container's web pages, and its answers (RFC 9110, 9112).

The container does not get the client's credentials for this API: key, session and cookies.  The client gets one answer
that this node has written: its status line, the headers on a list, and a body that this node delimits.  So no byte of
a container can become a further answer on the connection, set cookies here, or act as our own pages.  Pure.
"""

import re
from dataclasses import dataclass
from urllib.parse import unquote, urlsplit

import msgspec

from node.api.http_server.framing import render_head
from node.api.http_server.messages import Request
from node.api.http_server.websocket import check_handshake, handshake_headers, wants_websocket

PATH = "/v1/container-proxy"
MAX_HEAD_BYTES = 64 * 1024
MAX_INTERIM = 8
"""Answers before the final one: all are read again with each further byte."""
MAX_CHUNK_LINE_BYTES = 1024
SANDBOX = "sandbox allow-downloads allow-forms allow-modals allow-popups allow-scripts"
"""Gives a page no origin: it has no cookies, no storage, and none of this address's rights."""

_HOPS = frozenset({
    "connection", "expect", "http2-settings", "keep-alive", "proxy-authenticate", "proxy-authorization",
    "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade",
})  # fmt: skip
"""Headers for a single connection (RFC 9110, 7.6.1)."""
_OURS = frozenset({"authorization", "content-length", "cookie", "x-forwarded-for", "x-forwarded-proto"})
"""Headers that are removed or replaced."""
_OF_ANSWERS = frozenset({
    "accept-ranges", "access-control-allow-headers", "access-control-allow-methods", "access-control-allow-origin",
    "allow", "content-disposition", "content-encoding", "content-language", "content-range", "content-security-policy",
    "content-type", "date", "etag", "last-modified", "location", "retry-after", "server", "x-content-type-options",
    "x-frame-options",
})  # fmt: skip
"""Headers that are passed on.  Add only those that concern their own answer, never the address or the connection."""
_OF_WEBSOCKETS = frozenset({"sec-websocket-extensions", "sec-websocket-protocol"})
_ENVELOPES = re.compile(r"multipart/|message/|signed-exchange|webbundle", re.IGNORECASE)
"""Types of bodies in which browsers find further answers, with headers of their own."""
_END = re.compile(rb"\r?\n\r?\n")
_STATUS = re.compile(r"HTTP/1\.[01] ([1-5][0-9]{2})(?: [^\r\0]*)?\Z")
_HEADER = re.compile(r"([!#$%&'*+.^_`|~0-9A-Za-z-]+):([\t -~\x80-\xff]*)\Z")
_LENGTH = re.compile(r"[0-9]{1,18}\Z")
_CHUNK = re.compile(rb"([0-9A-Fa-f]{1,15})[ \t]*+(?:;[^\r\n]*+)?\r\n\Z")

Headers = list[tuple[str, str]]


class InvalidAnswer(Exception):
    """The container's answer is not valid HTTP, or none to this request."""


@dataclass(slots=True)
class AnswerBody:
    """Finds the end of a body in a container's data; what follows it is dropped."""

    left: int | None
    """Bytes of the body, or of the present chunk; None: all until the container closes the connection."""
    has_more_chunks: bool = False
    _line: bytes = b""

    @property
    def is_complete(self) -> bool:
        """Whether the client has got all of it."""
        return self.left == 0 and not self.has_more_chunks

    def take(self, data: bytes) -> bytes:
        """Return what the client gets of the next data.  Raises InvalidAnswer."""
        is_chunked, content = self.has_more_chunks, self.unframe(data)
        if not is_chunked:
            return content
        chunk = b"%x\r\n%b\r\n" % (len(content), content) if content else b""
        return chunk + (b"0\r\n\r\n" if self.is_complete else b"")

    def unframe(self, data: bytes) -> bytes:
        """Return the content in the next data.  Raises InvalidAnswer."""
        if self.left is None:
            return data
        parts, at = [], 0
        while at < len(data) and not self.is_complete:
            if self.left:
                parts.append(data[at : at + self.left])
                at, self.left = at + len(parts[-1]), self.left - len(parts[-1])
            else:
                end = data.find(b"\n", at) + 1 or len(data)
                self._read_chunk_line(data[at:end])
                at = end
        return b"".join(parts)

    def _read_chunk_line(self, more: bytes) -> None:
        self._line += more
        if len(self._line) <= MAX_CHUNK_LINE_BYTES and not self._line.endswith(b"\n"):
            return
        line, self._line = self._line, b""
        if line == b"\r\n":  # The end of the last chunk's data.
            return
        if (size := _CHUNK.match(line)) is None:
            raise InvalidAnswer("its answer has a chunk without a valid size")
        self.left = int(size[1], 16)
        self.has_more_chunks = self.left > 0


class AnswerHead(msgspec.Struct, frozen=True):
    """The rewritten head of an answer, and the data that followed it."""

    status: int
    head: bytes
    body: AnswerBody
    rest: bytes


def render_request(request: Request, target: str) -> bytes:
    """Return the request for the container, with its body."""
    own = [
        *([f"content-length: {len(request.body)}"] if request.body or request.method in ("POST", "PUT") else []),
        *(["connection: upgrade", "upgrade: websocket"] if _is_handshake(request) else ["connection: close"]),
    ]
    return render_request_head(request, target, own) + request.body


def render_request_head(request: Request, target: str, own: list[str], dropped: tuple[str, ...] = ()) -> bytes:
    """Return a head with our `own` lines, and without credentials and the headers that begin as in `dropped`."""
    named = {word.strip().lower() for word in (request.header("connection") or "").split(",")}
    kept = [
        f"{name}: {value}"
        for name, value in request.headers
        if name not in _HOPS | _OURS | named and not name.startswith(("x-api-", *dropped))
    ]
    way = [request.header("x-forwarded-for"), request.client]
    lines = [
        f"{request.method} {target} HTTP/1.1",
        *kept,
        f"x-forwarded-for: {', '.join(each for each in way if each)}",
        f"x-forwarded-proto: {request.header('x-forwarded-proto') or request.scheme}",
        *own,
    ]
    return "".join(f"{line}\r\n" for line in lines).encode("latin-1") + b"\r\n"


def _is_handshake(request: Request) -> bool:
    """Whether it opens a websocket.  Pages can set these headers in no other request."""
    return wants_websocket(request) and check_handshake(request) is None


def take_answer(data: bytes, request: Request) -> AnswerHead | None:
    """Return the head at the start of `data`, or None if it is incomplete.  Raises InvalidAnswer."""
    if (found := split_answer(data)) is None:
        return None
    status, headers, rest = found
    if status == 101:
        return AnswerHead(status, render_head(status, accept_websocket(headers, request)), AnswerBody(None), rest)
    framing, body = frame_answer(status, headers, request)
    # One URL serves all containers, so nothing may be cached.
    own = [("Cache-Control", "no-store"), ("Connection", "close"), ("Content-Security-Policy", SANDBOX)]
    return AnswerHead(status, render_head(status, [*_allowed(headers, request), *framing, *own]), body, rest)


def split_answer(data: bytes) -> tuple[int, Headers, bytes] | None:
    """Return status and headers of the final answer and what follows them, or None.  Raises InvalidAnswer."""
    rest, interim = data, 0
    while (end := _END.search(rest)) is not None:
        first, *lines = re.split(r"\r?\n", rest[: end.start()].decode("latin-1"))
        rest = rest[end.end() :]
        if (status := _STATUS.match(first)) is None:
            raise InvalidAnswer("it does not speak HTTP there")
        if (number := int(status[1])) == 101 or number >= 200:  # Interim answers are not passed on.
            return number, _parse(lines), rest
        if (interim := interim + 1) > MAX_INTERIM:
            raise InvalidAnswer("it sends too many interim answers")
    if len(data) > MAX_HEAD_BYTES:
        raise InvalidAnswer("the head of its answer is too long")
    return None


def _parse(lines: list[str]) -> Headers:
    headers = []
    for line in lines:
        if (header := _HEADER.match(line)) is None:
            raise InvalidAnswer("its answer has a header that can be read in two ways")
        headers.append((header[1].lower(), header[2].strip(" \t")))
    return headers


def _values(headers: Headers, name: str) -> list[str]:
    return [value for each, value in headers if each == name]


def accept_websocket(headers: Headers, request: Request) -> Headers:
    """Return the headers of a 101, if it accepts the client's handshake (RFC 6455, 4.1)."""
    if not _is_handshake(request):
        raise InvalidAnswer("it switches protocols, but the request opens no websocket")
    own = handshake_headers(request)
    is_websocket = [each.lower() for each in _values(headers, "upgrade")] == ["websocket"]
    if not is_websocket or _values(headers, "sec-websocket-accept") != [dict(own)["Sec-WebSocket-Accept"]]:
        raise InvalidAnswer("it switches protocols, but does not accept the key of the websocket")
    return [*own, *((name, value) for name, value in headers if name in _OF_WEBSOCKETS)]


def frame_answer(status: int, headers: Headers, request: Request) -> tuple[Headers, AnswerBody]:
    """Return the header that delimits the body, and the body's reader (RFC 9112, 6.3)."""
    if status in (204, 304):
        return [], AnswerBody(0)
    is_head = request.method == "HEAD"
    match _values(headers, "content-length"), _values(headers, "transfer-encoding"):
        case [], []:
            return [], AnswerBody(0 if is_head else None)
        case [length], [] if _LENGTH.match(length):
            return [("Content-Length", str(int(length)))], AnswerBody(0 if is_head else int(length))
        case [], [coding] if coding.lower() == "chunked":
            return [("Transfer-Encoding", "chunked")], AnswerBody(0, has_more_chunks=not is_head)
    raise InvalidAnswer("the length of its answer can be read in two ways")


def _allowed(headers: Headers, request: Request) -> Headers:
    kept = []
    for name, value in headers:
        if name == "location":
            kept += [("Location", place) for place in [below_proxy(value, request)] if place]
        elif name == "content-type" and _ENVELOPES.search(value):
            kept.append(("Content-Type", "application/octet-stream"))
        elif name in _OF_ANSWERS:
            kept.append((name.title(), value))
    return kept


def below_proxy(location: str, request: Request, prefix: str = PATH) -> str | None:
    """Return the place of a redirect below `prefix`; None if it leads elsewhere.

    Clients follow redirects with their credentials, and after a 307 with the method and the body.
    """
    try:
        url, own = urlsplit(location), urlsplit(f"//{request.header('host') or ''}")
    except ValueError:
        return None
    below = request.path[len(prefix) :] or "/"
    path = url.path if url.path.startswith("/") else f"{below.rpartition('/')[0]}/{url.path}" if url.path else below
    # Browsers take a backslash for a slash, and %2e for a dot.
    if url.hostname not in (None, own.hostname) or ".." in unquote(path):
        return None
    return f"{prefix}{path}?{url.query}" if url.query else prefix + path
