"""Async connections to Docker or to a container, for streaming responses: logs, stats and exec sessions.

The client library reads such responses in threads, and cannot always stop them.  Here they are sockets of the event
loop: a cancelled task closes its socket, and a slow reader applies backpressure to Docker.
"""

import json
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from math import inf
from urllib.parse import urlencode

import trio

from node.engine.errors import code_of_message, without_ids
from node.http.connection import ResponseReader
from node.http.parser import InvalidMessage, ResponseHead
from node.http.rendering import LAST_CHUNK, render_chunk, render_request
from node.ports import EngineError, EngineErrorCode, ReadBytes

READ_BYTES = 32 * 1024
ERROR_BYTES = 64 * 1024
"""The largest body of an error response that is read."""
HEAD_TIMEOUT = 30.0
"""Seconds to wait for the status and headers of a response."""
ERROR_TIMEOUT = 5.0
"""Seconds to wait for the body of an error response."""
PORT_TIMEOUT = 5.0
"""Seconds to wait for a TCP connection to a container."""
_CODES: dict[int, EngineErrorCode] = {400: "invalid", 404: "not-found"}


class _SendFailed(EngineError):
    """The other side of a connection has stopped reading."""


class RawConnection:
    """A socket to Docker or to a container, read as raw bytes or as a streaming HTTP response."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self._stream = stream
        self._read_bytes = READ_BYTES
        self._response: ResponseReader | None = None

    async def receive(self, size: int = READ_BYTES) -> bytes:
        """Return the next bytes, or b"" at the end.  After `read_head`, these are the bytes of the response body."""
        self._read_bytes = size
        try:
            return await (self._response.receive() if self._response else self._receive_raw())
        except InvalidMessage as error:
            raise EngineError("unavailable", f"Docker broke off ({error})") from None

    async def _receive_raw(self) -> bytes:
        try:
            return bytes(await self._stream.receive_some(self._read_bytes))
        except trio.BrokenResourceError:
            return b""

    async def read_head(self, method: str) -> ResponseHead:
        """Read the status and headers of the response to a sent request; EngineError if Docker refuses it."""
        self._response = ResponseReader(method, self._receive_raw)
        try:
            head = await self._response.read_head()
        except InvalidMessage as error:
            raise EngineError("unavailable", f"Docker broke off ({error})") from None
        if head.status >= 300:
            raise await _failure(self._response, head.status)
        return head

    async def send(self, data: bytes) -> None:
        """Send raw bytes. Raises EngineError if the other side no longer reads."""
        try:
            await self._stream.send_all(data)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            raise _SendFailed("failed", "nothing more is read there") from None

    async def end_input(self) -> None:
        """Close the sending side."""
        try:
            await self._stream.send_eof()
        except trio.BrokenResourceError, trio.ClosedResourceError:
            return


@asynccontextmanager
async def connect_raw(url: str) -> AsyncIterator[RawConnection]:
    """Connect to Docker's socket."""
    stream = await _connect(url)
    try:
        yield RawConnection(stream)
    finally:
        await trio.aclose_forcefully(stream)


@asynccontextmanager
async def connect_port(address: str, port: int) -> AsyncIterator[RawConnection]:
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
        yield RawConnection(stream)
    finally:
        await trio.aclose_forcefully(stream)


@asynccontextmanager
async def get_raw(
    url: str, path: str, query: Mapping[str, str], *, patient: bool = False
) -> AsyncIterator[RawConnection]:
    """Send a GET request, and yield the connection for reading the body.  `patient` disables the header timeout."""
    target = f"{path}?{urlencode(query)}" if query else path
    async with _exchange(url, "GET", target, {}, timeout=inf if patient else HEAD_TIMEOUT) as connection:
        yield connection


@asynccontextmanager
async def upgrade_raw(url: str, path: str, body: Mapping[str, object] | None) -> AsyncIterator[RawConnection]:
    """Send a request that turns the connection into the input and output of a command."""
    content = b"" if body is None else json.dumps(body).encode()
    headers = {"Connection": "Upgrade", "Upgrade": "tcp", "Content-Type": "application/json"}
    async with _exchange(url, "POST", path, headers, content) as connection:
        yield connection


async def post_raw(url: str, target: str, headers: Mapping[str, str], read: ReadBytes) -> AsyncGenerator[bytes]:
    """POST a tar archive in chunks, and yield the JSON lines of the response."""
    fields = {"Host": "docker", "Connection": "close", "Content-Type": "application/x-tar", **headers}
    async with connect_raw(url) as connection:
        with suppress(_SendFailed):  # Docker has refused, and its answer says why.
            await connection.send(render_request("POST", target, {**fields, "Transfer-Encoding": "chunked"}))
            while data := await read():
                await connection.send(render_chunk(data))
            await connection.send(LAST_CHUNK)
        await connection.read_head("POST")
        buffer = b""
        while data := await connection.receive():
            *lines, buffer = (buffer + data).split(b"\n")
            for line in lines:
                if line.startswith(b"{"):
                    yield line
        if buffer.startswith(b"{"):
            yield buffer


@asynccontextmanager
async def _exchange(
    url: str,
    method: str,
    target: str,
    headers: Mapping[str, str],
    body: bytes | None = None,
    *,
    timeout: float = HEAD_TIMEOUT,
) -> AsyncIterator[RawConnection]:
    async with connect_raw(url) as connection:
        with trio.move_on_after(timeout) as waiting:
            with suppress(_SendFailed):  # Reading the answer reports the reason.
                await connection.send(render_request(method, target, {"Host": "docker", **headers}, body))
            await connection.read_head(method)
        if waiting.cancelled_caught:
            raise EngineError("unavailable", f"Docker did not answer within {HEAD_TIMEOUT:g} s")
        yield connection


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


async def _failure(response: ResponseReader, status: int) -> EngineError:
    """Return an EngineError with Docker's reason, from the JSON object in the body."""
    text = f"Docker answered with status {status}"
    with trio.move_on_after(ERROR_TIMEOUT), suppress(InvalidMessage, ValueError, KeyError, TypeError, RecursionError):
        text = str(json.loads(await response.read_body(ERROR_BYTES))["message"]).strip() or text
    return EngineError(code_of_message(text) or _CODES.get(status, "failed"), without_ids(text)[:1000])
