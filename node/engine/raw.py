"""Connections to Docker, or to a container, whose answer has no end: logs, stats and commands.

The client library reads such answers in threads, and cannot always stop them.  Here they are sockets of the event loop:
a cancelled task closes its socket, and a slow reader slows down Docker.  Implements only the necessary HTTP: an answer
to HTTP/1.0 has no chunks and ends with its connection; an upgraded connection has bytes in both directions (RFC 9110,
7.8).
"""

import json
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from math import inf
from urllib.parse import urlencode

import trio

from node.engine.errors import code_of_words, without_ids
from node.ports import EngineError, EngineErrorCode, ReadBytes

HEAD_BYTES = 64 * 1024
READ_BYTES = 32 * 1024
ERROR_BYTES = 64 * 1024
HEAD_TIMEOUT = 30.0
ERROR_TIMEOUT = 5.0
PORT_TIMEOUT = 5.0
_CODES: dict[int, EngineErrorCode] = {400: "invalid", 404: "not-found"}


class RawAnswer:
    """The body of Docker's answer, and the way to send on an upgraded connection."""

    def __init__(self, stream: trio.SocketStream, rest: bytes) -> None:
        self._stream = stream
        self._rest = rest

    async def receive(self, size: int = READ_BYTES) -> bytes:
        """Return the next bytes, or b"" at the end."""
        if self._rest:
            rest, self._rest = self._rest, b""
            return rest
        try:
            return bytes(await self._stream.receive_some(size))
        except trio.BrokenResourceError:
            return b""

    async def read_head(self) -> bytes:
        """Return the head of the answer to a request that `send` has sent; EngineError if Docker refuses."""
        try:
            head, self._rest = await _read_head(self._stream)
        except trio.BrokenResourceError as error:
            raise EngineError("unavailable", f"Docker broke off ({error.__cause__ or error})") from error
        if (status := _status_of(head)) >= 300:
            raise await _failure(self._stream, status, self._rest)
        return head

    async def send(self, data: bytes) -> None:
        """Send on an upgraded connection."""
        try:
            await self._stream.send_all(data)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            raise EngineError("failed", "nothing more is read there") from None

    async def end_input(self) -> None:
        """Close the sending side."""
        try:
            await self._stream.send_eof()
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            return


@asynccontextmanager
async def connect_raw(url: str) -> AsyncIterator[RawAnswer]:
    """Connect to Docker's socket."""
    stream = await _connect(url)
    try:
        yield RawAnswer(stream, b"")
    finally:
        await trio.aclose_forcefully(stream)


@asynccontextmanager
async def reach_port(address: str, port: int) -> AsyncIterator[RawAnswer]:
    """Connect to a port of a container."""
    stream: trio.SocketStream | None = None
    try:
        with trio.move_on_after(PORT_TIMEOUT):
            stream = await trio.open_tcp_stream(address, port)
    except OSError as error:
        raise EngineError("failed", f"nothing answers on port {port} of the container ({error})") from None
    if stream is None:
        raise EngineError("failed", f"port {port} of the container did not answer within {PORT_TIMEOUT:g} s")
    try:
        yield RawAnswer(stream, b"")
    finally:
        await trio.aclose_forcefully(stream)


@asynccontextmanager
async def ask_raw(url: str, path: str, query: Mapping[str, str], *, patient: bool = False) -> AsyncIterator[RawAnswer]:
    """Send a request, and read its endless answer; if `patient`, that may begin late."""
    target = f"{path}?{urlencode(query)}" if query else path
    head = f"GET {target} HTTP/1.0\r\nHost: docker\r\n\r\n".encode("ascii")
    async with _exchange(url, head, inf if patient else HEAD_TIMEOUT) as answer:
        yield answer


@asynccontextmanager
async def upgrade_raw(url: str, path: str, body: Mapping[str, object] | None) -> AsyncIterator[RawAnswer]:
    """Send a request that turns the connection into the input and output of a command."""
    content = b"" if body is None else json.dumps(body).encode()
    head = (
        f"POST {path} HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(content)}\r\n\r\n"
    ).encode("ascii")
    async with _exchange(url, head + content) as answer:
        yield answer


async def post_raw(url: str, target: str, headers: Mapping[str, str], read: ReadBytes) -> AsyncGenerator[bytes]:
    """Send an archive in chunks, and yield the lines of the answer."""
    fields = {"Host": "docker", "Connection": "close", "Content-Type": "application/x-tar", **headers}
    head = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
    stream = await _connect(url)
    try:
        with suppress(trio.BrokenResourceError):  # Docker has refused, and its answer says why.
            await stream.send_all(f"POST {target} HTTP/1.1\r\n{head}Transfer-Encoding: chunked\r\n\r\n".encode())
            while data := await read():
                await stream.send_all(b"%x\r\n%b\r\n" % (len(data), data))
            await stream.send_all(b"0\r\n\r\n")
        answer, held = await _begin(stream, b""), b""
        # Docker writes each JSON object as a chunk of its own, or several whole ones: all other lines are framing.
        while data := await answer.receive():
            *lines, held = (held + data).split(b"\n")
            for line in lines:
                if line.startswith(b"{"):
                    yield line
    finally:
        await trio.aclose_forcefully(stream)


@asynccontextmanager
async def _exchange(url: str, request: bytes, timeout: float = HEAD_TIMEOUT) -> AsyncIterator[RawAnswer]:
    stream = await _connect(url)
    try:
        with trio.move_on_after(timeout) as waiting:
            answer = await _begin(stream, request)
        if waiting.cancelled_caught:
            raise EngineError("unavailable", f"Docker did not answer within {HEAD_TIMEOUT:g} s")
        yield answer
    finally:
        await trio.aclose_forcefully(stream)


async def _connect(url: str) -> trio.SocketStream:
    scheme, _, place = url.partition("://")
    if scheme != "unix":
        raise EngineError("invalid", f"logs and commands need Docker's socket on this host, not {url}")
    try:
        return await trio.open_unix_socket(place)
    except OSError as error:
        raise EngineError(
            "unavailable", f"Docker does not answer ({error}): is it running? `systemctl status docker`"
        ) from error


async def _begin(stream: trio.SocketStream, request: bytes) -> RawAnswer:
    try:
        if request:
            await stream.send_all(request)
        head, rest = await _read_head(stream)
    except trio.BrokenResourceError as error:
        raise EngineError("unavailable", f"Docker broke off ({error.__cause__ or error})") from error
    status = _status_of(head)
    if status >= 300:
        raise await _failure(stream, status, rest)
    return RawAnswer(stream, rest)


async def _read_head(stream: trio.SocketStream) -> tuple[bytes, bytes]:
    data = bytearray()
    while (end := data.find(b"\r\n\r\n")) < 0:
        if len(data) > HEAD_BYTES:
            raise EngineError("failed", "the head of Docker's answer is too long")
        chunk = await stream.receive_some(READ_BYTES)
        if not chunk:
            raise EngineError("unavailable", "Docker ended the connection without an answer")
        data += chunk
    return bytes(data[:end]), bytes(data[end + 4 :])


def _status_of(head: bytes) -> int:
    words = head.split(b"\r\n", 1)[0].split(b" ")
    if len(words) < 2 or not words[0].startswith(b"HTTP/1.") or not words[1].isdigit() or len(words[1]) != 3:
        raise EngineError("failed", f"Docker's answer is no HTTP: {head[:100]!r}")
    return int(words[1])


async def _failure(stream: trio.SocketStream, status: int, body: bytes) -> EngineError:
    """Return an EngineError with Docker's reason, from the JSON object in the body; ignore chunk headers around it."""
    with trio.move_on_after(ERROR_TIMEOUT):
        while b"}" not in body and len(body) < ERROR_BYTES:
            try:
                chunk = await stream.receive_some(READ_BYTES)
            except trio.BrokenResourceError:
                break
            if not chunk:
                break
            body += chunk
    text = _message_in(body) or f"Docker answered with status {status}"
    return EngineError(code_of_words(text) or _CODES.get(status, "failed"), without_ids(text)[:1000])


def _message_in(body: bytes) -> str:
    try:
        found = json.loads(body[body.index(b"{") : body.rindex(b"}") + 1])
        return str(found["message"]).strip()
    except (ValueError, KeyError, TypeError, RecursionError):
        return ""
