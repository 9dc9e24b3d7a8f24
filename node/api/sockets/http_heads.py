"""Rewrites the heads of requests to a container's web pages, and of its answers (RFC 9110, 9112).

The container does not get the client's credentials for this API: key, session and cookies.  Its answers can neither set
cookies here nor act as our own pages.  Pure.
"""

import re

import msgspec

from node.api.http_server.messages import Request

MAX_HEAD_BYTES = 64 * 1024
SANDBOX = b"Content-Security-Policy: sandbox allow-downloads allow-forms allow-modals allow-popups allow-scripts"
"""Gives a page no origin: it has no cookies, no storage, and none of this address's rights."""

_HOPS = frozenset({
    "connection", "expect", "http2-settings", "keep-alive", "proxy-authenticate", "proxy-authorization",
    "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade",
})  # fmt: skip
"""Headers for a single connection (RFC 9110, 7.6.1)."""
_OURS = frozenset({"authorization", "content-length", "cookie", "x-forwarded-for", "x-forwarded-proto"})
"""Headers that are removed or replaced."""
_NOT_OVER_US = frozenset({
    b"alt-svc", b"clear-site-data", b"connection", b"keep-alive", b"proxy-authenticate", b"proxy-connection",
    b"public-key-pins", b"service-worker-allowed", b"set-cookie", b"set-cookie2", b"strict-transport-security",
})  # fmt: skip
"""Headers that would change how browsers treat this whole address."""
_END = re.compile(rb"\r?\n\r?\n")
_STATUS = re.compile(rb"HTTP/1\.[01] ([1-5][0-9]{2})(?: [^\r\0]*)?\Z")
_HEADER = re.compile(rb"([!#$%&'*+.^_`|~0-9A-Za-z-]+):[^\r\0]*\Z")


class InvalidHead(Exception):
    """The container's answer is not valid HTTP."""


class AnswerHead(msgspec.Struct, frozen=True):
    """The rewritten head of an answer, and the data that followed it."""

    status: int
    head: bytes
    rest: bytes


def render_request(request: Request, target: str) -> bytes:
    """Return the request for the container, with its body."""
    upgrade = request.header("upgrade")
    named = {word.strip().lower() for word in (request.header("connection") or "").split(",")}
    kept = [
        f"{name}: {value}"
        for name, value in request.headers
        if name not in _HOPS | _OURS | named | {"x-forwarded-for", "x-forwarded-proto"}
        and not name.startswith("x-api-")
    ]
    way = [request.header("x-forwarded-for"), request.client]
    lines = [
        f"{request.method} {target} HTTP/1.1",
        *kept,
        f"x-forwarded-for: {', '.join(each for each in way if each)}",
        f"x-forwarded-proto: {request.header('x-forwarded-proto') or request.scheme}",
        *([f"content-length: {len(request.body)}"] if request.body or request.method in ("POST", "PUT") else []),
        *(["connection: upgrade", f"upgrade: {upgrade}"] if upgrade and "upgrade" in named else ["connection: close"]),
    ]
    return "".join(f"{line}\r\n" for line in lines).encode("latin-1") + b"\r\n" + request.body


def take_answer(data: bytes) -> AnswerHead | None:
    """Return the head at the start of `data`, or None if it is incomplete; InvalidHead if it is invalid.

    Each header is parsed and written again, so that all clients see the same headers.
    """
    rest = data
    while (end := _END.search(rest)) is not None:
        first, *lines = re.split(rb"\r?\n", rest[: end.start()])
        rest = rest[end.end() :]
        if (status := _STATUS.match(first)) is None:
            raise InvalidHead("it does not speak HTTP there")
        number = int(status[1])
        if number >= 200 or number == 101:  # Interim answers are not passed on.
            return AnswerHead(number, _render_answer(number, first, lines), rest)
    if len(data) > MAX_HEAD_BYTES:
        raise InvalidHead("the head of its answer is too long")
    return None


def _render_answer(status: int, first: bytes, lines: list[bytes]) -> bytes:
    kept = [first]
    for line in lines:
        header = _HEADER.match(line)
        if header is None:
            raise InvalidHead("its answer has a header that can be read in two ways")
        if header[1].lower() not in _NOT_OVER_US:
            kept.append(line)
    own = [b"Connection: Upgrade"] if status == 101 else [b"Connection: close", SANDBOX]
    return b"\r\n".join([*kept, *own, b"", b""])
