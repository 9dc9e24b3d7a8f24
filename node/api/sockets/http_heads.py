"""Rewrites the HTTP heads of requests proxied to a container, and of its responses (RFC 9110, 9112).

The container never gets the client's API credentials: key, session and cookies. The client gets exactly one response,
written by this node: a status line, allowlisted headers, and a body that this node frames. So a container cannot
smuggle a second response onto the connection, set cookies for this origin, or act as our web UI.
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
"""The URL prefix under which containers are proxied."""
SANDBOX = "sandbox allow-downloads allow-forms allow-modals allow-popups allow-scripts"
"""A Content-Security-Policy that gives a page an opaque origin: no cookies, storage or rights of this address."""

_HOP_BY_HOP_HEADERS = frozenset({
    "connection", "expect", "http2-settings", "keep-alive", "proxy-authenticate", "proxy-authorization",
    "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade",
})  # fmt: skip
"""Headers for a single connection (RFC 9110, 7.6.1)."""
_STRIPPED_HEADERS = frozenset({"authorization", "content-length", "cookie", "x-forwarded-for", "x-forwarded-proto"})
"""Headers that are removed or replaced."""
_RESPONSE_HEADERS = frozenset({
    "accept-ranges", "access-control-allow-headers", "access-control-allow-methods", "access-control-allow-origin",
    "allow", "content-disposition", "content-encoding", "content-language", "content-range", "content-security-policy",
    "content-type", "date", "etag", "last-modified", "location", "retry-after", "server", "x-content-type-options",
    "x-frame-options",
})  # fmt: skip
"""Allowlist of response headers. Add only those that affect their own response, never the origin or connection."""
_WEBSOCKET_HEADERS = frozenset({"sec-websocket-extensions", "sec-websocket-protocol"})
_ENVELOPES = re.compile(r"multipart/|message/|signed-exchange|webbundle", re.IGNORECASE)
"""Content types in which browsers find nested responses with their own headers."""
_CONTROL_CHARACTER = re.compile(r"[^\t -~\x80-\xff]")

Headers = list[tuple[str, str]]


class RewrittenHead(msgspec.Struct, frozen=True):
    """The rewritten head of a response, and whether a chunked body follows it."""

    status: int
    head: bytes
    is_chunked: bool = False


async def copy_body(response: ResponseReader, answer: RewrittenHead, write: Callable[[bytes], Awaitable[None]]) -> None:
    """Copy the body of the upstream `response` to the client by calling `write`.

    `answer` is the head that the client was sent; it decides whether the body gets chunked encoding. Chunk extensions,
    trailers and any data after the body are dropped.
    """
    while data := await response.receive():
        await write(render_chunk(data) if answer.is_chunked else data)
    if answer.is_chunked:
        await write(LAST_CHUNK)


def render_request(request: Request, target: str) -> bytes:
    """Serialize the request for the container, with its body; `target` is the path and query to request there."""
    own = [
        *([f"content-length: {len(request.body)}"] if request.body or request.method in ("POST", "PUT") else []),
        *(["connection: upgrade", "upgrade: websocket"] if _is_handshake(request) else ["connection: close"]),
    ]
    return render_request_head(request, target, own) + request.body


def render_request_head(request: Request, target: str, own: list[str], dropped: tuple[str, ...] = ()) -> bytes:
    """Serialize the request line and headers to forward, without credentials and hop-by-hop headers.

    `target` is the path and query to request. `own` has complete header lines to add, and `dropped` has the lower-case
    name prefixes of further headers to remove.
    """
    named = {word.strip().lower() for word in (request.header("connection") or "").split(",")}
    kept = [
        f"{name}: {value}"
        for name, value in request.headers
        if name not in _HOP_BY_HOP_HEADERS | _STRIPPED_HEADERS | named and not name.startswith(("x-api-", *dropped))
    ]
    forwarded_for = [request.header("x-forwarded-for"), request.client]
    lines = [
        f"{request.method} {target} HTTP/1.1",
        *kept,
        f"x-forwarded-for: {', '.join(each for each in forwarded_for if each)}",
        f"x-forwarded-proto: {request.header('x-forwarded-proto') or request.scheme}",
        *own,
    ]
    return "".join(f"{line}\r\n" for line in lines).encode("latin-1") + b"\r\n"


def _is_handshake(request: Request) -> bool:
    """Whether it opens a websocket.  Pages can set these headers in no other request."""
    return wants_websocket(request) and check_handshake(request) is None


def rewrite_response(head: ResponseHead, request: Request) -> RewrittenHead:
    """Return the head that the client gets for a container's response.  Raises InvalidMessage."""
    status, headers = head.status, checked_headers(head)
    if status == 101:
        return RewrittenHead(status, render_head(status, accept_websocket(headers, request)))
    framing, is_chunked = response_framing(status, headers, request)
    # One URL serves all containers, so nothing may be cached.
    own = [("Cache-Control", "no-store"), ("Connection", "close"), ("Content-Security-Policy", SANDBOX)]
    return RewrittenHead(status, render_head(status, [*_allowed(headers, request), *framing, *own]), is_chunked)


def checked_headers(head: ResponseHead) -> Headers:
    """Return the headers of a response, or raise InvalidMessage if a browser could misread its head."""
    if head.status >= 600 or any(_CONTROL_CHARACTER.search(value) for _, value in head.fields):
        raise InvalidMessage("its answer has an unknown status, or a control character in a header")
    return list(head.fields)


def _values(headers: Headers, name: str) -> list[str]:
    return [value for each, value in headers if each == name]


def accept_websocket(headers: Headers, request: Request) -> Headers:
    """Check the `headers` of the upstream's 101 response, and return the headers to send to the client.

    Raises InvalidMessage unless the response accepts the client's websocket handshake (RFC 6455, 4.1).
    """
    if not _is_handshake(request):
        raise InvalidMessage("it switches protocols, but the request opens no websocket")
    own = handshake_headers(request)
    is_websocket = [each.lower() for each in _values(headers, "upgrade")] == ["websocket"]
    if not is_websocket or _values(headers, "sec-websocket-accept") != [dict(own)["Sec-WebSocket-Accept"]]:
        raise InvalidMessage("it switches protocols, but does not accept the key of the websocket")
    return [*own, *((name, value) for name, value in headers if name in _WEBSOCKET_HEADERS)]


def response_framing(status: int, headers: Headers, request: Request) -> tuple[Headers, bool]:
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
            kept += [("Location", place) for place in [rewrite_location(value, request)] if place]
        elif name == "content-type" and _ENVELOPES.search(value):
            kept.append(("Content-Type", "application/octet-stream"))
        elif name in _RESPONSE_HEADERS:
            kept.append((name.title(), value))
    return kept


def rewrite_location(location: str, request: Request, prefix: str = PATH) -> str | None:
    """Rewrite a redirect's Location to a path below `prefix`; return None if it leads elsewhere.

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
