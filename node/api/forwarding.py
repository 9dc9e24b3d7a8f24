"""The API on a worker: passes each connection on to a manager, whose side is node.api.forwarded.

The bytes are not opened. TLS ends on the manager, so root on a worker sees no password or token of an HTTPS client.
Only containers' requests are read first, because they share a port with the metadata server.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from math import inf

import trio

from node.config import PlainHttp, is_loopback
from node.http.server.errors import http_error
from node.http.server.messages import Request, Tunnel
from node.http.server.server import LINGER, render_response_head
from node.http.server.tls import begins_tls
from node.model import Host
from node.peers.outbox import NETWORK_ERRORS
from node.peers.stream_ends import StreamClosed, StreamEnd, receive_into, send_from
from node.peers.stream_messages import ApiEntrance, Input, ReachApi
from node.peers.streams import StreamFailed, Streams
from node.replica_ports import Replica

MAX_TRIED = 3
"""Maximum number of managers that are tried for one connection."""
OPEN_TIMEOUT = 3.0
"""Seconds that one manager gets to accept a connection."""
WARN_INTERVAL = 60.0
NO_MANAGER = "this host is a worker, and reaches no manager to answer for it: see `node status` on it, or ask a manager"
_TLS_INTERNAL_ERROR = bytes((21, 3, 3, 0, 2, 2, 80))
"""A fatal alert (RFC 8446, 6), which is all that a server without a certificate can say."""

log = logging.getLogger("corral.api")


def pick_managers(replica: Replica) -> list[Host]:
    """Return the managers to try, in order: the leader, then the others, and last those that seem to be down."""

    def rank(host: Host) -> tuple[bool, bool, bool]:
        member = replica.members.get(host.node)
        return member is None or member.status != "alive", host.node != replica.consensus.leader, not host.up

    managers = (host for host in replica.state.hosts.values() if host.removed is None and not host.is_worker)
    return sorted(managers, key=rank)[:MAX_TRIED]


@dataclass(slots=True, eq=False)
class ApiForwarder:
    """Passes the connections of the API's clients on to a manager, while this host is a worker."""

    replica: Replica
    streams: Streams
    is_worker: Callable[[], bool]
    plain_http: PlainHttp = "anywhere"
    """From where this host accepts plain HTTP. The manager's own setting applies as well."""
    _warn_again_at: float = -inf

    def divert(self, client: str) -> Tunnel | None:
        """Return the tunnel for a new connection to the API's port; None if this host answers by itself."""
        if not self.is_worker() or not client:  # A client without an address is gone already.
            return None
        needs_tls = self.plain_http == "loopback" and not is_loopback(client)
        return Tunnel(partial(self.forward, "tls port" if needs_tls else "port", client))

    def tunnel_for_container(self, request: Request) -> Tunnel:
        """Return the tunnel for one request of a container, whose body has not been read."""
        target = f"{request.path}?{request.query}" if request.query else request.path
        headers = request.headers
        if request.header("upgrade") is None:  # The next request on this connection may be for metadata.
            headers = (*(each for each in headers if each[0] != "connection"), ("connection", "close"))
        lines = (f"{request.method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers), "", "")
        head = "\r\n".join(lines).encode("latin-1")
        return Tunnel(lambda stream, begun: self.forward("containers", request.client, stream, head + begun))

    async def forward(self, entrance: ApiEntrance, client: str, connection: trio.abc.Stream, begun: bytes) -> None:
        """Pass a connection on until it ends. `begun` is the input that was read from it already."""
        for host in pick_managers(self.replica):
            with trio.move_on_after(OPEN_TIMEOUT) as opening, suppress(StreamFailed):
                async with self.streams.open(host.id, ReachApi(entrance, client.partition("%")[0])) as stream:
                    opening.deadline = inf
                    await _pass_on(connection, stream, begun)
                return
        if trio.current_time() >= self._warn_again_at:
            self._warn_again_at = trio.current_time() + WARN_INTERVAL
            log.warning("the API refuses its clients: %s", NO_MANAGER)
        await _refuse(connection, begun)


async def _pass_on(connection: trio.abc.Stream, stream: StreamEnd, begun: bytes) -> None:
    async def send() -> None:
        with suppress(StreamClosed):
            await stream.send(Input(begun))
        await send_from(connection, stream)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send)
        await receive_into(stream, connection)
        nursery.cancel_scope.cancel()


async def _refuse(connection: trio.abc.Stream, begun: bytes) -> None:
    response = http_error(503, NO_MANAGER, retry_after=5)
    answer = _TLS_INTERNAL_ERROR if begins_tls(begun) else render_response_head(response, is_last=True) + response.body
    with trio.move_on_after(LINGER), suppress(*NETWORK_ERRORS):
        await connection.send_all(answer)
        while await connection.receive_some():  # With unread input, the kernel would reset the connection.
            pass
