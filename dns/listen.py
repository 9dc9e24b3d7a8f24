"""The DNS server's UDP and TCP listeners: datagrams are read in batches, connections have deadlines and limits.

Shell.  If an address is missing or a port is in use, binding is retried every second and the status shows the error:
the overlay's bridge may appear later than the server.
"""

import logging
import socket
from collections import Counter
from collections.abc import Iterable
from time import perf_counter
from typing import Any

import trio

from dns.responder import Responder, UpstreamLookup
from dns.upstream import Address

DRAIN_MESSAGES = 64
"""Most datagrams that are answered in one batch, before other tasks may run."""
DRAIN_SECONDS = 0.002
"""Longest time to spend on one batch of datagrams before other tasks may run, in seconds.

The limit is checked only after a query that missed the reply cache, because only such queries are slow.  Many of them
arrive together after a zone change, which empties the cache.
"""

MAX_DATAGRAM_BYTES = 4096
RECEIVE_BUFFER_BYTES = 1 << 20
MAX_STREAMS = 128
"""Most TCP connections that may be open at a time."""
MAX_STREAMS_PER_CLIENT = 16
STREAM_IDLE_TIMEOUT = 10.0
"""Seconds in which a TCP client must send its next query, or accept a reply, before its connection is closed."""
RETRY_INTERVAL = 1.0
"""Seconds to wait before a failed `bind` or `accept` is tried again."""
BACKLOG = 128

logger = logging.getLogger("corral.dns")


class Listeners:
    """Binds and serves a UDP and a TCP socket for each listen address."""

    def __init__(
        self,
        responder: Responder,
        addresses: list[Address],
        *,
        bind_any_free: bool,
        borrowed: Iterable[socket.socket] = (),
    ) -> None:
        """Prepare the listeners; `run` binds them.

        With `bind_any_free`, addresses are bound even if no interface has them yet (IP_FREEBIND).  `borrowed` are bound
        sockets from the previous server process: they are reused if their address is in `addresses`, else closed.
        """
        self._responder = responder
        self._addresses = addresses
        self._bind_any_free = bind_any_free
        self._streams: Counter[str] = Counter()
        self.bound: dict[str, str] = {}
        """The last bind error of each listener, by a label such as `udp 169.254.169.250:53`; "" once it is bound."""
        self.sockets = {(each.type, each.getsockname()[:2]): each for each in borrowed}
        """The bound sockets, by (socket type, address)."""
        self._accept_scope = trio.CancelScope()
        for kind, address in [*self.sockets]:
            if address not in addresses:
                self.sockets.pop((kind, address)).close()

    async def run(self) -> None:
        """Serve every address over UDP and TCP until cancelled, or until all queries are answered after `finish`."""
        try:
            async with trio.open_nursery() as answering:
                with self._accept_scope:
                    async with trio.open_nursery() as nursery:
                        for address in self._addresses:
                            nursery.start_soon(self._run_datagrams, address, answering)
                            nursery.start_soon(self._run_streams, address, answering)
        finally:
            for each in self.sockets.values():
                each.close()

    def finish(self) -> None:
        """Stop accepting queries; `run` returns once those in progress are answered."""
        self._accept_scope.cancel()

    async def _bind(self, kind: socket.SocketKind, address: Address) -> socket.socket:
        """Return a bound non-blocking socket, as soon as that is possible."""
        label = f"{'udp' if kind == socket.SOCK_DGRAM else 'tcp'} {address[0]}:{address[1]}"
        while True:
            try:
                bound = self.sockets.get((kind, address)) or bind_socket(kind, address, any_free=self._bind_any_free)
            except OSError as refused:
                if self.bound.get(label) != str(refused):
                    logger.warning("cannot listen on %s yet, trying again every second: %s", label, refused)
                self.bound[label] = str(refused)
                await trio.sleep(RETRY_INTERVAL)
            else:
                bound.setblocking(False)
                self.bound[label], self.sockets[kind, address] = "", bound
                logger.info("listening on %s", label)
                return bound

    async def _run_datagrams(self, address: Address, nursery: trio.Nursery) -> None:
        sock = await self._bind(socket.SOCK_DGRAM, address)
        while True:
            # Waiting is a checkpoint even if there is work: other tasks run after each batch.
            await trio.lowlevel.wait_readable(sock)
            self._drain(sock, nursery)

    def _drain(self, sock: socket.socket, nursery: trio.Nursery) -> None:
        """Answer up to DRAIN_MESSAGES waiting datagrams."""
        responder = self._responder
        receive, send, tables = sock.recvfrom, sock.sendto, responder.tables
        ready_replies = 0
        until = perf_counter() + DRAIN_SECONDS
        for _ in range(DRAIN_MESSAGES):
            try:
                message, client = receive(MAX_DATAGRAM_BYTES)
            except OSError:
                break
            table = tables.get(client[0])
            ready = table.get(message[2:]) if table is not None else None
            if ready is not None:
                ready_replies += 1
                try:
                    send(message[:2] + ready.take(), client)
                except OSError:
                    responder.counts["dropped"] += 1
            else:
                self._answer_uncached(sock, message, client, nursery)
                if perf_counter() > until:
                    break
        responder.counts["ready"] += ready_replies

    def _answer_uncached(self, sock: socket.socket, message: bytes, client: Any, nursery: trio.Nursery) -> None:
        reply = self._responder.respond(message, client[0])
        if isinstance(reply, bytes):
            self._send(sock, reply, client)
        elif reply is not None:
            self._responder.reserve_forward(client[0])
            nursery.start_soon(self._relay, sock, reply, client)

    async def _relay(self, sock: socket.socket, lookup: UpstreamLookup, client: Any) -> None:
        self._send(sock, await self._responder.forward(lookup, client[0]), client)

    def _send(self, sock: socket.socket, reply: bytes, client: Any) -> None:
        """Send a reply; drop it if the socket is full or the client unreachable, since clients ask again."""
        try:
            sock.sendto(reply, client)
        except OSError:
            self._responder.counts["dropped"] += 1

    async def _run_streams(self, address: Address, nursery: trio.Nursery) -> None:
        sock = trio.socket.from_stdlib_socket(await self._bind(socket.SOCK_STREAM, address))
        while True:
            try:
                accepted, client = await sock.accept()
            except OSError as failed:
                logger.warning("cannot accept a stream, waiting a second: %s", failed)
                await trio.sleep(RETRY_INTERVAL)
                continue
            self._admit(accepted, client[0], nursery)

    def _admit(self, accepted: trio.socket.SocketType, client: str, nursery: trio.Nursery) -> None:
        if self._streams.total() >= MAX_STREAMS or self._streams[client] >= MAX_STREAMS_PER_CLIENT:
            self._responder.counts["dropped"] += 1
            accepted.close()
            return
        self._streams[client] += 1
        nursery.start_soon(self._serve_stream, accepted, client)

    async def _serve_stream(self, accepted: trio.socket.SocketType, client: str) -> None:
        try:
            async with trio.SocketStream(accepted) as stream:
                while await self._serve_message(stream, client):
                    pass
        except OSError, trio.BrokenResourceError, trio.TooSlowError:
            self._responder.counts["dropped"] += 1
        finally:
            self._streams[client] -= 1
            if not self._streams[client]:
                del self._streams[client]

    async def _serve_message(self, stream: trio.SocketStream, client: str) -> bool:
        """Read one message and answer it; return whether another may follow."""
        with trio.fail_after(STREAM_IDLE_TIMEOUT):
            prefix = await _receive(stream, 2)
            message = await _receive(stream, int.from_bytes(prefix, "big")) if prefix else b""
        if not message:
            return False
        reply = self._responder.respond(message, client, stream=True)
        if reply is None:
            return False
        if not isinstance(reply, bytes):
            self._responder.reserve_forward(client)
            reply = await self._responder.forward(reply, client, stream=True)
        with trio.fail_after(STREAM_IDLE_TIMEOUT):
            await stream.send_all(len(reply).to_bytes(2, "big") + reply)
        self._responder.counts["stream"] += 1
        return True


def bind_socket(kind: socket.SocketKind, address: Address, *, any_free: bool) -> socket.socket:
    """Return a non-blocking socket that listens on `address`.

    With `any_free`, binding succeeds even if no interface has that address yet (IP_FREEBIND).
    """
    sock = socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET, kind)
    try:
        sock.setblocking(False)
        if any_free:
            sock.setsockopt(socket.IPPROTO_IP, socket.IP_FREEBIND, 1)
        if kind == socket.SOCK_DGRAM:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
        else:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind(address)
        if kind == socket.SOCK_STREAM:
            sock.listen(BACKLOG)
    except OSError:
        sock.close()
        raise
    return sock


async def _receive(stream: trio.SocketStream, count: int) -> bytes:
    """Return `count` bytes, or nothing if the stream ends before."""
    received = b""
    while len(received) < count:
        piece = await stream.receive_some(count - len(received))
        if not piece:
            return b""
        received += bytes(piece)
    return received
