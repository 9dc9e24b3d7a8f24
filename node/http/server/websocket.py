"""Server side of websockets: the handshake, and a connection with limits and keepalives.

Incoming messages have a size limit, outgoing ones have a timeout, idle clients are pinged, and an invalid frame closes
the socket with the matching code.  Follows RFC 6455, implemented by wsproto; no extensions.
"""

import base64
import binascii
from collections.abc import Awaitable, Callable
from math import inf

import msgspec
import trio
lazy from wsproto.connection import SERVER, Connection, ConnectionState
lazy from wsproto.events import BytesMessage, CloseConnection, Event, Message, Ping, TextMessage
lazy from wsproto.utilities import LocalProtocolError, generate_accept_token

from node.http.server.errors import ApiError, http_error
from node.http.server.messages import KIB, Request, Response
from node.runtime.turns import BurstLimiter

RECEIVE_BYTES = 8 * KIB
"""The most that is parsed at once: some 1,400 of the smallest frames."""
EVENTS_AT_A_TIME = 100
"""Protocol events that are handled before other tasks get to run."""
NORMAL, GOING_AWAY, TOO_BIG, FAILED, TRY_AGAIN = 1000, 1001, 1009, 1011, 1013
"""Websocket close codes."""
FRAGMENT_BYTES = 64
"""Each time a message grows by this many bytes, it may have one more fragment than `SocketLimits.fragments`."""
MAX_REASON_BYTES = 120
"""The longest close reason. A control frame has room for 125 bytes, two of them for the code."""


class SocketLimits(msgspec.Struct, frozen=True):
    """The limits of a websocket."""

    message_bytes: int = 256 * KIB
    """Maximum size of an incoming message, with all its fragments."""
    fragments: int = 8192
    """Fragments per message, plus one for each 64 bytes.  Without a limit, empty fragments could go on for ever."""
    write_timeout: float = 10.0
    """Seconds allowed for sending one message; slower clients are disconnected."""
    ping_interval: float = 30.0
    ping_timeout: float = 20.0
    """Seconds to wait for any input after a ping."""
    close_timeout: float = 1.0
    """Seconds to wait for the client's close frame."""


class SocketClosed(Exception):
    """The websocket is closed."""


def wants_websocket(request: Request) -> bool:
    """Whether the request asks for a websocket."""
    return "websocket" in _header_tokens(request, "upgrade") and "upgrade" in _header_tokens(request, "connection")


def check_handshake(request: Request) -> Response | None:
    """Return a refusal for an invalid handshake, else None (RFC 6455, 4.2.1)."""
    if request.method != "GET":
        return http_error(405, "a websocket begins with GET")
    if request.body:
        return http_error(400, "a websocket's handshake has no body")
    if request.header("sec-websocket-version") != "13":
        wanted = (("Sec-WebSocket-Version", "13"),)
        return ApiError("Upgrade Required", "this node speaks version 13 of the protocol", headers=wanted).response()
    try:
        key = base64.b64decode(request.header("sec-websocket-key") or "", validate=True)
    except binascii.Error:
        key = b""
    return None if len(key) == 16 else http_error(400, "Sec-WebSocket-Key is not 16 bytes in base64")


def handshake_headers(request: Request) -> list[tuple[str, str]]:
    """Return the headers of the answer that accepts a handshake."""
    token = generate_accept_token((request.header("sec-websocket-key") or "").encode())
    return [("Upgrade", "websocket"), ("Connection", "Upgrade"), ("Sec-WebSocket-Accept", token.decode())]


def _header_tokens(request: Request, name: str) -> set[str]:
    values = (value for key, value in request.headers if key == name)
    return {word.strip().lower() for value in values for word in value.split(",")}


class Socket:
    """An open websocket.  Any task may send.  One task must always receive, or the client's closing goes unnoticed."""

    def __init__(
        self,
        stream: trio.abc.Stream,
        limits: SocketLimits | None = None,
        trailing: bytes = b"",
        turns: BurstLimiter | None = None,
    ) -> None:
        """Take over a stream after the handshake. `trailing` is input that was already read past it.

        `turns` is a limiter, shared between sockets, on the work done in one round of the event loop.
        """
        self._stream = stream
        self._limits = limits or SocketLimits()
        self._turns = turns or BurstLimiter(1)
        self._ws = Connection(SERVER, trailing_data=trailing)
        self._writing = trio.Lock()
        self._is_broken = False
        """Whether the client is gone, or a frame was sent incompletely: then nothing more can be sent."""
        self._is_closing = False
        self._input_ended = False
        """Whether the client has closed the websocket or sent something invalid."""
        self._has_protocol_error = False
        """Whether further input cannot be parsed."""
        self._is_reading = False
        self._last_received_at = trio.current_time()
        self._parts: list[str | bytes] = []
        self._size = 0
        self._fragments = 0
        self._events = 0
        self._waits_for_reader = False

    def allow_slow_reader(self) -> None:
        """Let the client pause its reading for any time: sending then blocks, which slows the sender down.

        Such a client cannot answer pings either, so only TCP notices if it has vanished. `close` keeps its timeout.
        """
        self._waits_for_reader = True

    async def send_text(self, text: str) -> None:
        """Send a text message; SocketClosed if the client is gone or too slow."""
        await self._send(TextMessage(text))

    async def send_bytes(self, payload: bytes) -> None:
        """Send a binary message; SocketClosed if the client is gone or too slow."""
        await self._send(BytesMessage(payload))

    async def receive(self) -> str | bytes | None:
        """Return the next message, or None at the end; answers pings."""
        self._is_reading = True
        try:
            while not self._input_ended:
                message = await self._next_message()
                if message is not None:
                    return message
                if not self._input_ended:
                    await self._receive_more()
            return None
        finally:
            self._is_reading = False

    async def drain(self) -> None:
        """Drop all messages until the client closes, for sockets that only send."""
        while await self.receive() is not None:
            pass

    async def close(self, code: int = NORMAL, reason: str = "") -> None:
        """Send a close frame; harmless if the websocket is closed already."""
        if self._is_closing or self._ws.state not in (ConnectionState.OPEN, ConnectionState.REMOTE_CLOSING):
            return
        self._is_closing = True
        reason = reason.encode()[:MAX_REASON_BYTES].decode(errors="ignore")
        try:
            await self._write(CloseConnection(code, reason or None), self._limits.write_timeout)
        except SocketClosed:
            pass

    async def wait_until_read(self) -> None:
        """After `allow_slow_reader`, send a close frame and wait for the client's; otherwise do nothing.

        If the connection were closed earlier, the kernel could drop output that the client has not read yet.
        """
        if self._waits_for_reader:
            await self._send(CloseConnection(NORMAL))
            await self.drain()

    async def finish(self, code: int, reason: str = "") -> None:
        """Send a close frame, and wait up to `close_timeout` for the client's close frame.

        If the stream were closed at once, the server's close frame could get lost.
        """
        await self.close(code, reason)
        with trio.move_on_after(self._limits.close_timeout):
            while not self._input_ended:
                await self.receive()
            while not self._is_broken and self._has_protocol_error:
                self._is_broken = not await self._receive_some()

    async def keep_alive(self) -> None:
        """Ping a silent client; return when it does not answer."""
        interval, timeout = self._limits.ping_interval, self._limits.ping_timeout
        while not self._input_ended:
            await trio.sleep_until(self._last_received_at + interval)
            if self._last_received_at + interval > trio.current_time():
                continue
            await self._turns.take()  # Sockets that were opened together are due together.
            pinged_at = trio.current_time()
            try:
                await self._send(Ping())
            except SocketClosed:
                if self._is_broken or not self._waits_for_reader:
                    return
            await trio.sleep(timeout)
            if not self._is_reading or self._waits_for_reader:
                # The task that serves the socket is busy, or the client is: the pong or the ping may be unread.
                self._last_received_at = trio.current_time()
            elif self._last_received_at < pinged_at:
                self._is_broken = True
                await self._turns.take()
                return

    async def _next_message(self) -> str | bytes | None:
        """Return the next complete message of the input, if there is one."""
        for event in self._ws.events():
            self._events += 1
            if self._events % EVENTS_AT_A_TIME == 0:
                await trio.lowlevel.checkpoint()
                await self._turns.take()
            match event:
                case Message(data=piece, message_finished=is_whole):
                    self._parts.append(piece if isinstance(piece, str) else bytes(piece))
                    self._size += len(piece)
                    self._fragments += 1
                    if (why := self._why_too_big()) is not None:
                        self._has_protocol_error = True
                        await self._end_input_and_close(TOO_BIG, why)
                        return None
                    if is_whole:
                        return self._take_message()
                    if len(self._parts) > EVENTS_AT_A_TIME:
                        self._parts = [self._joined()]
                case Ping():
                    await self._send_pong(event.response())
                case CloseConnection(code=code, reason=reason):
                    self._has_protocol_error = self._ws.state is ConnectionState.OPEN
                    await self._end_input_and_close(code, reason or "")
                    return None
        return None

    def _why_too_big(self) -> str | None:
        if self._size > self._limits.message_bytes:
            return f"a message may have {self._limits.message_bytes} bytes"
        if self._fragments > self._limits.fragments + self._size // FRAGMENT_BYTES:
            return f"the fragments of a message have {FRAGMENT_BYTES} bytes or more on average"
        return None

    def _take_message(self) -> str | bytes:
        message = self._joined()
        self._parts, self._size, self._fragments = [], 0, 0
        return message

    def _joined(self) -> str | bytes:
        # wsproto ensures that all parts of a message have the same type.
        if isinstance(self._parts[0], str):
            return "".join(part for part in self._parts if isinstance(part, str))
        return b"".join(part for part in self._parts if isinstance(part, bytes))

    async def _end_input_and_close(self, code: int, reason: str) -> None:
        self._input_ended = True
        await self.close(code, reason)

    async def _send_pong(self, event: object) -> None:
        try:
            await self._send(event)
        except SocketClosed:
            self._input_ended = self._is_broken

    async def _receive_more(self) -> None:
        if chunk := await self._receive_some():
            self._last_received_at = trio.current_time()
            self._ws.receive_data(chunk)
        else:
            self._input_ended = self._is_broken = True
        await self._turns.take()  # Also at the end: behind a proxy, all sockets end at the same time.

    async def _receive_some(self) -> bytes:
        try:
            return bytes(await self._stream.receive_some(RECEIVE_BYTES))
        except trio.BrokenResourceError, trio.ClosedResourceError:
            return b""

    async def _send(self, event: object) -> None:
        if self._is_closing:
            raise SocketClosed("the socket is closing")
        await self._write(event, inf if self._waits_for_reader else self._limits.write_timeout)

    async def _write(self, event: object, timeout: float) -> None:
        assert isinstance(event, Event)
        with trio.move_on_after(timeout):
            async with self._writing:
                if self._is_broken:
                    raise SocketClosed("the peer is gone")
                try:
                    wire = bytes(self._ws.send(event))
                except LocalProtocolError:
                    raise SocketClosed("the socket is closed") from None
                # Until all of it is sent, the stream cannot be used, even if this task is cancelled.
                self._is_broken = True
                try:
                    await self._stream.send_all(wire)
                except trio.BrokenResourceError, trio.ClosedResourceError:
                    raise SocketClosed("the peer is gone") from None
                self._is_broken = False
                return
        self._is_broken = True
        raise SocketClosed("the peer does not read")


async def run_socket(socket: Socket, serve: SocketServer, going_away: trio.CancelScope) -> None:
    """Run `serve` until it returns, the client is gone, or `going_away` is cancelled; then close.

    Raises only errors of `serve`, after closing the websocket with "internal error".
    """
    code = FAILED
    try:
        with going_away:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_keep_alive, socket, nursery.cancel_scope)
                try:
                    await serve(socket)
                    await socket.wait_until_read()
                except* SocketClosed:
                    pass
                nursery.cancel_scope.cancel()
        code = GOING_AWAY if going_away.cancelled_caught else NORMAL
    finally:
        await socket.finish(code, "this node stops" if code == GOING_AWAY else "")


async def _keep_alive(socket: Socket, scope: trio.CancelScope) -> None:
    await socket.keep_alive()
    scope.cancel()


SocketServer = Callable[[Socket], Awaitable[None]]
"""A function that serves one open websocket."""
Upgrader = Callable[[Request], Awaitable["Response | SocketServer"]]
"""Checks a valid handshake: returns a refusal, or the function that serves the websocket."""
