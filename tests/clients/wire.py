"""HTTP and websockets as a client's machine speaks them, over any stream: one connection for each request.

Keeps what was asked, in order, so that a test can hold a client to the sequences of its original.
"""

import base64
import gzip
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from urllib.parse import urlsplit

import h11
import trio
from trio.testing import memory_stream_pair
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, CloseConnection, Ping, RejectConnection, RejectData, Request, TextMessage

from node.api.routes import make_routes
from node.api.v1 import Api
from node.http.server.messages import HttpLimits
from node.http.server.server import ConnectionPool

TIMEOUT = 10.0
"""Seconds for one request; rancher-compose waits no longer."""
RECEIVE_BYTES = 65536

Dial = Callable[[str, int], Awaitable[trio.abc.Stream]]


@dataclass(frozen=True, slots=True)
class Reply:
    """An answer; names of headers in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes


@dataclass(frozen=True, slots=True)
class Asked:
    """One request; `line` is method, path and query."""

    line: str
    body: bytes


class RefusedSocketError(Exception):
    """A websocket's handshake was answered with something else."""


async def dial_tcp(host: str, port: int) -> trio.abc.Stream:
    """Connect as any program does."""
    return await trio.open_tcp_stream(host, port)


@asynccontextmanager
async def serving(api: Api) -> AsyncIterator[Dial]:
    """Serve an API in this process; whatever host is dialled, it answers."""
    async with trio.open_nursery() as nursery:
        routes = make_routes(api)
        pool = ConnectionPool(routes.handle, HttpLimits(), routes.upgrade)

        async def dial(host: str, port: int) -> trio.abc.Stream:
            del host, port
            ours, theirs = memory_stream_pair()
            nursery.start_soon(pool.run, theirs)
            return ours

        yield dial
        nursery.cancel_scope.cancel()


class Wire:
    """One client's way out."""

    def __init__(self, dial: Dial = dial_tcp) -> None:
        self._dial = dial
        self.asked: list[Asked] = []

    def take_asked(self) -> list[Asked]:
        """Return what was asked since the last time."""
        asked, self.asked = self.asked, []
        return asked

    async def ask(self, method: str, url: str, body: bytes = b"", headers: Mapping[str, str] = frozendict()) -> Reply:
        """Make one request and return the whole answer."""
        host, port, target = _address(url)
        self.asked.append(Asked(f"{method} {target}", body))
        sent = {"Host": f"{host}:{port}", "Content-Length": str(len(body)), **headers}
        connection = h11.Connection(h11.CLIENT)
        parts = (h11.Request(method=method, target=target, headers=list(sent.items())), h11.Data(body))
        with trio.fail_after(TIMEOUT):
            async with await self._dial(host, port) as stream:
                for event in (*parts, h11.EndOfMessage()):
                    await stream.send_all(connection.send(event) or b"")
                return await _read_reply(connection, stream)

    @asynccontextmanager
    async def open_socket(self, url: str, headers: Mapping[str, str] = frozendict()) -> AsyncIterator[Frames]:
        """Open a websocket; RefusedSocketError where the answer is another."""
        host, port, target = _address(url)
        self.asked.append(Asked(f"SOCKET {target.partition('?')[0]}", b""))
        connection = WSConnection(ConnectionType.CLIENT)
        extra = [(name.encode(), value.encode()) for name, value in headers.items()]
        with trio.fail_after(TIMEOUT):
            stream = await self._dial(host, port)
            await stream.send_all(connection.send(Request(host=f"{host}:{port}", target=target, extra_headers=extra)))
        async with stream:
            frames = Frames(connection, stream)
            await frames.shake_hands()
            yield frames


class Frames:
    """The text messages of an open websocket."""

    def __init__(self, connection: WSConnection, stream: trio.abc.Stream) -> None:
        self._connection = connection
        self._stream = stream
        self._events = connection.events()

    async def shake_hands(self) -> None:
        """Wait for the answer to the handshake."""
        event = await self._next()
        if isinstance(event, AcceptConnection):
            return
        status = event.status_code if isinstance(event, RejectConnection) else None
        body = await self._next()
        raise RefusedSocketError(f"{status}: {body.data if isinstance(body, RejectData) else body}")

    async def receive(self) -> str | None:
        """Return the next message; None at the end."""
        parts = []
        while True:
            match await self._next():
                case TextMessage(data=data, message_finished=is_whole):
                    parts.append(data)
                    if is_whole:
                        return "".join(parts)
                case Ping() as ping:
                    await self._stream.send_all(self._connection.send(ping.response()))
                case None | CloseConnection():
                    return None

    async def _next(self) -> object:
        while True:
            for event in self._events:
                return event
            received = await self._stream.receive_some(RECEIVE_BYTES)
            if not received:
                return None
            self._connection.receive_data(bytes(received))
            self._events = self._connection.events()


def basic(user: str, password: str) -> str:
    """The value of an Authorization header."""
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def _address(url: str) -> tuple[str, int, str]:
    parts = urlsplit(url)
    assert parts.hostname is not None, url
    target = f"{parts.path or '/'}?{parts.query}" if parts.query else parts.path or "/"
    return parts.hostname, parts.port or 80, target


async def _read_reply(connection: h11.Connection, stream: trio.abc.Stream) -> Reply:
    status, headers, body = 0, dict[str, str](), bytearray()
    while True:
        event = connection.next_event()
        if event is h11.NEED_DATA:
            connection.receive_data(bytes(await stream.receive_some(RECEIVE_BYTES)))
        elif isinstance(event, h11.Response):
            status = event.status_code
            headers = {name.decode().lower(): value.decode() for name, value in event.headers}
        elif isinstance(event, h11.Data):
            body += event.data
        elif isinstance(event, h11.EndOfMessage):
            # As Go's transport, Python's requests and browsers do before their callers see an answer.
            is_packed = headers.get("content-encoding") == "gzip"
            return Reply(status, headers, gzip.decompress(body) if is_packed else bytes(body))
