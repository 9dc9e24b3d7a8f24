"""Rewrites requests to a container's web pages, and its answers (RFC 9110, 9112).

The container does not get the client's credentials for this API: key, session and cookies.  The client gets one answer
that this node has written: its status line, the headers on a list, and a body that this node delimits.  So no byte of
a container can become a further answer on the connection, set cookies here, or act as our own pages.
"""

import re
from collections.abc import Awaitable, Callable
from urllib.parse import unquote, urlsplit

import msgspec

from node.http.connection import ResponseReader
from node.http.parser import InvalidMessage, ResponseHead
from node.http.rendering import LAST_CHUNK, render_chunk, render_head
from node.http.server.messages import Request
from node.http.server.websocket import check_handshake, handshake_headers, wants_websocket

PATH = "/v1/container-proxy"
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
_CONTROL_CHARACTER = re.compile(r"[^\t -~\x80-\xff]")

Headers = list[tuple[str, str]]


class AnswerHead(msgspec.Struct, frozen=True):
    """The rewritten head of a response, and whether a chunked body follows it."""

    status: int
    head: bytes
    is_chunked: bool = False


async def copy_body(response: ResponseReader, answer: AnswerHead, write: Callable[[bytes], Awaitable[None]]) -> None:
    """Pass a response body on, without chunk extensions, trailers or the data that follows it."""
    while data := await response.receive():
        await write(render_chunk(data) if answer.is_chunked else data)
    if answer.is_chunked:
        await write(LAST_CHUNK)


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


def rewrite_answer(head: ResponseHead, request: Request) -> AnswerHead:
    """Return the head that the client gets for a container's response.  Raises InvalidMessage."""
    status, headers = head.status, checked_headers(head)
    if status == 101:
        return AnswerHead(status, render_head(status, accept_websocket(headers, request)))
    framing, is_chunked = frame_answer(status, headers, request)
    # One URL serves all containers, so nothing may be cached.
    own = [("Cache-Control", "no-store"), ("Connection", "close"), ("Content-Security-Policy", SANDBOX)]
    return AnswerHead(status, render_head(status, [*_allowed(headers, request), *framing, *own]), is_chunked)


def checked_headers(head: ResponseHead) -> Headers:
    """Return the headers of a response, or raise InvalidMessage if a browser could misread its head."""
    if head.status >= 600 or any(_CONTROL_CHARACTER.search(value) for _, value in head.fields):
        raise InvalidMessage("its answer has an unknown status, or a control character in a header")
    return list(head.fields)


def _values(headers: Headers, name: str) -> list[str]:
    return [value for each, value in headers if each == name]


def accept_websocket(headers: Headers, request: Request) -> Headers:
    """Return the headers of a 101, if it accepts the client's handshake (RFC 6455, 4.1)."""
    if not _is_handshake(request):
        raise InvalidMessage("it switches protocols, but the request opens no websocket")
    own = handshake_headers(request)
    is_websocket = [each.lower() for each in _values(headers, "upgrade")] == ["websocket"]
    if not is_websocket or _values(headers, "sec-websocket-accept") != [dict(own)["Sec-WebSocket-Accept"]]:
        raise InvalidMessage("it switches protocols, but does not accept the key of the websocket")
    return [*own, *((name, value) for name, value in headers if name in _OF_WEBSOCKETS)]


def frame_answer(status: int, headers: Headers, request: Request) -> tuple[Headers, bool]:
    """Return the header that delimits the body, and whether chunks follow (RFC 9112, 6.3)."""
    if status in (204, 304):
        return [], False
    if _values(headers, "transfer-encoding"):
        return [("Transfer-Encoding", "chunked")], request.method != "HEAD"
    return [("Content-Length", str(int(length))) for length in _values(headers, "content-length")], False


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
