"""Writes HTTP heads and chunks (RFC 9112).

h11 is not used for this: it cannot write HTTP/1.0, and tunnels write responses without access to the request's parser.
"""

from collections.abc import Iterable, Mapping
from http import HTTPStatus

LAST_CHUNK = b"0\r\n\r\n"
_REASONS = {status.value: status.phrase for status in HTTPStatus}


def render_head(status: int, fields: Iterable[tuple[str, str]] = ()) -> bytes:
    """Return the head of a response.  Raises ValueError for a line break in a field."""
    return _render_lines(f"HTTP/1.1 {status} {_REASONS.get(status, '')}", fields)


def render_request(method: str, target: str, headers: Mapping[str, str], body: bytes | None = None) -> bytes:
    """Serialize a request that will be the only one on its connection.

    It is HTTP/1.0, so that the server does not chunk a long response, unless `headers` has Upgrade or
    Transfer-Encoding. Raises ValueError for a line break in the target or a field.
    """
    version = "1.1" if "Upgrade" in headers or "Transfer-Encoding" in headers else "1.0"
    length = [] if body is None else [("Content-Length", str(len(body)))]
    return _render_lines(f"{method} {target} HTTP/{version}", [*headers.items(), *length]) + (body or b"")


def _render_lines(start_line: str, fields: Iterable[tuple[str, str]]) -> bytes:
    """Return the head of a message.  Raises ValueError for characters that a parser may take for the end of a line."""
    lines = [start_line, *(f"{name}: {value}" for name, value in fields)]
    text = "".join(lines)
    if any(character in text for character in "\r\n\0\v\f"):
        raise ValueError("a header field has a line break or a control character")
    return "\r\n".join(lines).encode("latin-1") + b"\r\n\r\n"


def render_chunk(data: bytes) -> bytes:
    """Return `data` as a chunk, or nothing for empty data, since an empty chunk would end the body."""
    return b"%x\r\n%b\r\n" % (len(data), data) if data else b""
