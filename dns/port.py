"""The server's side of the control socket: receives zones and changes, reports the status, stops on request.

Shell.  The server outlives its clients: a closed connection changes nothing.  Any client of the socket (mode 0600) may
ask for the status.  The latest connection that sends a zone or a change is the publisher; the previous one is closed.
"""

import gc
import logging
import os
import socket
from array import array
from collections.abc import Callable, Iterable
from typing import Any

import trio

from dns.messages import (
    LENGTH_BYTES,
    Ack,
    FrameError,
    Full,
    LendSockets,
    NeedFull,
    Response,
    Status,
    StatusReply,
    StopServer,
    Update,
    ZoneRefused,
    decode_body,
    decode_length,
    encode_frame,
)
from dns.zone import GapError, ZoneChange, ZoneUpdater
lazy from dns.responder import Responder

MAX_CONNECTIONS = 8
"""Most open control connections; one more closes the oldest connection that is not the publisher's."""
BUCKETS_FREED_PER_STEP = 128
"""Buckets of a replaced zone that are freed in one step, so that queries are answered in between."""

REPLY_TIMEOUT = 5.0
"""Seconds in which a response must be sent to a control client, or its connection is closed."""
RETRY_INTERVAL = 1.0

logger = logging.getLogger("corral.dns")


class ControlPort:
    """Serves the DNS server's unix control socket, and passes the zones that arrive to the `Responder`."""

    def __init__(
        self,
        responder: Responder,
        release: str,
        bound: Callable[[], dict[str, str]],
        sockets: Callable[[], Iterable[socket.socket]] = tuple,
    ) -> None:
        """`release` is the Corral version to report in the status.

        `bound` returns the bind error of each DNS listener by its label, "" if it is bound.  `sockets` returns the
        listening DNS sockets, which are passed to a new server process on request.
        """
        self.stop = trio.Event()
        """Set when the server should exit, for example after a client's stop request."""
        self.changed = trio.Event()
        """Set when the zone has changed.  The task that waits for it must then assign a fresh event here."""

        self.has_lent_sockets = False
        """Whether the listening DNS sockets were passed to a server process that replaces this one."""

        self._sockets = sockets
        self._lent = array("i")
        """Descriptors that go with the next response."""

        self._stopping = False
        self._responder = responder
        self._release = release
        self._bound = bound
        self._connections: list[trio.CancelScope] = []
        self._publisher: trio.CancelScope | None = None
        self._pending_zone: ZoneUpdater | None = None
        """The parts of an unfinished zone that the publisher has sent."""

        self._replaced: list[dict[str, Any]] = []

    async def run(self, listener: trio.socket.SocketType) -> None:
        """Accept connections on `listener` until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                try:
                    accepted, _ = await listener.accept()
                except OSError as failed:
                    logger.warning("cannot accept a control connection, waiting a second: %s", failed)
                    await trio.sleep(RETRY_INTERVAL)
                    continue
                nursery.start_soon(self._serve, trio.SocketStream(accepted))

    async def _serve(self, stream: trio.SocketStream) -> None:
        with trio.CancelScope() as scope:
            self._enter(scope)
            try:
                async with stream:
                    while await self._serve_frame(stream, scope):
                        pass
            except (OSError, trio.BrokenResourceError, trio.TooSlowError) as failed:
                logger.info("a control connection failed: %s", failed)
            except Exception:
                # The publisher connects again: one broken connection must not stop DNS for the whole host.
                logger.exception("a control connection is closed after an error of ours: please report this")
            finally:
                self._connections.remove(scope)
                if self._publisher is scope:
                    self._publisher = self._pending_zone = None
                    logger.info("the publisher is gone; serving serial %d on", self._responder.zone.serial)

    def _enter(self, scope: trio.CancelScope) -> None:
        self._connections.append(scope)
        if len(self._connections) > MAX_CONNECTIONS:
            next(old for old in self._connections if old is not self._publisher).cancel()

    def _become_publisher(self, scope: trio.CancelScope) -> None:
        if self._publisher is not None and self._publisher is not scope:
            logger.info("another publisher took over")
            self._publisher.cancel()
            self._pending_zone = None
        self._publisher = scope

    async def _serve_frame(self, stream: trio.SocketStream, scope: trio.CancelScope) -> bool:
        """Read one request and answer it; return whether another may follow."""
        prefix = await receive_exactly(stream, LENGTH_BYTES)
        if not prefix:
            return False
        try:
            body = await receive_exactly(stream, decode_length(prefix))
            if not body:
                return False
            response = self._respond(body, scope)
        except FrameError as broken:
            logger.warning("refused a control frame: %s", broken)
            response = ZoneRefused(str(broken))
        frame, lent, self._lent = encode_frame(response), self._lent, array("i")
        with trio.fail_after(REPLY_TIMEOUT):
            sent = await stream.socket.sendmsg([frame], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, lent)]) if lent else 0
            if sent < len(frame):
                await stream.send_all(frame[sent:])
        await self._free_replaced()
        if self._stopping:
            # Only now, so that the client that asked for the stop has its answer.
            self.stop.set()
        return not self._stopping

    def _respond(self, body: bytes, scope: trio.CancelScope) -> Response:
        match request := decode_body(body):
            case Full() | ZoneChange():
                self._become_publisher(scope)
                return self._apply_update(request)
            case Status():
                return self._status()
            case LendSockets():
                self.has_lent_sockets, self._lent = True, array("i", (each.fileno() for each in self._sockets()))
                return Ack(self._responder.zone.serial)
            case StopServer():
                self._stopping = True
                return Ack(self._responder.zone.serial)
            case _:
                return ZoneRefused(f"{type(request).__name__} is for the server to say")

    def _apply_update(self, update: Update) -> Ack | NeedFull:
        """Add one part of a zone or change; after the last one, serve the result."""
        pending, self._pending_zone = self._pending_zone, None
        if isinstance(update, Full):
            pending = ZoneUpdater(update.zone, parts=1)
        else:
            pending = pending if update.part else ZoneUpdater(self._responder.zone)
            try:
                if pending is None:
                    raise GapError("the parts before this one are missing")
                pending.add(update)
            except GapError as gap:
                logger.info("asking for the whole zone: %s", gap)
                return NeedFull(self._responder.zone.serial)
        if update.more:
            self._pending_zone = pending
            # Otherwise the garbage collector scans everything received so far again and again: 100 ms for 300,000
            # names.
            gc.collect(1)
            gc.freeze()
        else:
            if pending.parts > 1:
                self._replaced = self._responder.zone.buckets()
            self._responder.use_zone(pending.finish())
            self.changed.set()
        return Ack(self._responder.zone.serial)

    async def _free_replaced(self) -> None:
        """Free what a large update has replaced, in steps between which queries are answered."""
        while self._replaced:
            del self._replaced[-BUCKETS_FREED_PER_STEP:]
            await trio.lowlevel.checkpoint()

    def _status(self) -> StatusReply:
        counts = self._responder.counts
        bound = self._bound()
        waiting = (f"{label}: {why}" for label, why in bound.items() if why)
        return StatusReply(
            serial=self._responder.zone.serial,
            pid=os.getpid(),
            version=self._release,
            queries=sum(counts[kind] for kind in ("ready", "answered", "forwarded", "refused", "unanswerable")),
            counts=dict(counts),
            listening=tuple(label for label, why in bound.items() if not why),
            problem="; ".join(waiting),
        )


async def receive_exactly(stream: trio.SocketStream, count: int) -> bytes:
    """Return `count` bytes, or nothing if the stream ends before."""
    received = bytearray()
    while len(received) < count:
        piece = await stream.receive_some(min(count - len(received), 1 << 18))
        if not piece:
            return b""
        received += piece
    return bytes(received)
