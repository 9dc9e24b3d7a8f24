"""Client for the upstream resolvers, which answer names outside the zone; it tries the next server after 2 s.

Shell.  Never queries the addresses on which we listen.  Each query has a new socket, which has a random source port and
receives only from its server (RFC 5452 9.2).  `dns.foreign` validates and rewrites the responses.
"""

import logging
import socket
from collections.abc import Iterable
from ipaddress import ip_address
from random import Random

import trio

from dns import foreign
from dns.wire import HEADER_BYTES, STREAM_BYTES, Query
from dns.zone import NAMESERVER_ADDRESS

TRY_TIMEOUT = 2.0
"""Seconds to wait for one resolver before the next is tried."""
DEMOTION_INTERVAL = 30.0
"""Seconds for which a server that did not respond is tried last."""

MAX_SERVERS = 3
"""Most upstream resolvers that are used from one list; further ones are ignored."""
MAX_STRAY_DATAGRAMS = 32
"""How many datagrams that do not match the query are read before the resolver is given up."""
DNS_PORT = 53

Address = tuple[str, int]

logger = logging.getLogger("corral.dns")


def parse_server(text: str) -> Address:
    """Return `address`, `address:port` or `[address]:port` as a pair; raise ValueError for anything else."""
    host, port = text, str(DNS_PORT)
    if text.startswith("["):
        host, _, rest = text[1:].partition("]")
        port = rest.removeprefix(":") or port
    elif text.count(":") == 1:
        host, _, port = text.partition(":")
    if not port.isdecimal() or not 0 < int(port) < 65536:
        raise ValueError(f"expected a port from 1 to 65535 in {text!r}")
    return str(ip_address(host)), int(port)


class Upstreams:
    """A list of upstream resolvers, which are queried in order until one answers."""

    def __init__(self, own: Iterable[Address], rng: Random) -> None:
        """Start without resolvers.  `own` are our listen addresses, never queried; `rng` makes the query ids."""
        self._own = {*own, (NAMESERVER_ADDRESS, DNS_PORT)}
        self._rng = rng
        self._wanted: tuple[str, ...] = ()
        self._servers: tuple[Address, ...] = ()
        self._demoted_until: dict[Address, float] = {}

    def use_servers(self, texts: Iterable[str]) -> None:
        """Replace the resolvers by the addresses in `texts`, written as `parse_server` takes them.

        Invalid addresses and our own are skipped, and only the first MAX_SERVERS are kept.
        """
        wanted = tuple(texts)
        if wanted == self._wanted:
            return
        self._wanted = wanted
        servers = []
        for text in wanted:
            try:
                server = parse_server(text)
            except ValueError as wrong:
                logger.warning("%r is no resolver's address, going on without it: %s", text, wrong)
                continue
            if server not in self._own and not ip_address(server[0]).is_unspecified and server not in servers:
                servers.append(server)
        self._servers = tuple(servers[:MAX_SERVERS])
        self._demoted_until = {server: at for server, at in self._demoted_until.items() if server in servers}

    def with_servers(self, texts: Iterable[str]) -> Upstreams:
        """Return a separate instance with these resolvers, for clients that have configured their own."""
        others = Upstreams(self._own, self._rng)
        others.use_servers(texts)
        return others

    @property
    def servers(self) -> tuple[Address, ...]:
        """The resolvers in use."""
        return self._servers

    async def ask(self, query: Query, target: str | None = None) -> bytes | None:
        """Send `query` to the resolvers in turn, and return the first response that is not a server failure.

        `target`, if given, replaces the queried name.  If all resolvers fail, return the last failure response (such as
        SERVFAIL), or None if none responded.
        """
        failure = None
        now = trio.current_time()
        ordered = sorted(self._servers, key=lambda server: self._demoted_until.get(server, 0.0) > now)
        for server in ordered:
            sent = foreign.encode_question(query, self._rng.getrandbits(16), target)
            received = await self._try(server, sent)
            if received is not None and not foreign.is_failure(received):
                return received
            failure = received or failure
        return failure

    async def _try(self, server: Address, sent: bytes) -> bytes | None:
        received = None
        with trio.move_on_after(TRY_TIMEOUT) as timeout:
            try:
                received = await _query_udp(server, sent)
                if received is not None and foreign.is_truncated(received):
                    # If the server has no TCP, a truncated answer is better than none.
                    received = await _query_tcp(server, sent) or received
            except OSError:
                self._demoted_until[server] = trio.current_time() + DEMOTION_INTERVAL
        if timeout.cancelled_caught and received is None:
            self._demoted_until[server] = trio.current_time() + DEMOTION_INTERVAL
        elif received is not None:
            self._demoted_until.pop(server, None)
        return received


def _family(server: Address) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in server[0] else socket.AF_INET


async def _query_udp(server: Address, sent: bytes) -> bytes | None:
    with trio.socket.socket(_family(server), socket.SOCK_DGRAM) as sock:
        await sock.connect(server)
        await sock.send(sent)
        for _ in range(MAX_STRAY_DATAGRAMS):
            received = await sock.recv(STREAM_BYTES)
            if foreign.is_answer_to(sent, received):
                return received
    return None


async def _query_tcp(server: Address, sent: bytes) -> bytes | None:
    with trio.socket.socket(_family(server), socket.SOCK_STREAM) as sock:
        try:
            await sock.connect(server)
            stream = trio.SocketStream(sock)
            await stream.send_all(len(sent).to_bytes(2, "big") + sent)
            length = int.from_bytes(await _receive_exactly(stream, 2), "big")
            received = await _receive_exactly(stream, length) if length >= HEADER_BYTES else b""
        except OSError, trio.BrokenResourceError:
            return None
    return received if foreign.is_answer_to(sent, received) else None


async def _receive_exactly(stream: trio.SocketStream, count: int) -> bytes:
    received = b""
    while len(received) < count:
        piece = await stream.receive_some(count - len(received))
        if not piece:
            raise trio.BrokenResourceError("the resolver closed the connection early")
        received += bytes(piece)
    return received
