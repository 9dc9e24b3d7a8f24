"""Serves, on a manager, the connections that workers pass on (node.api.forwarding).

The client's address is the worker's claim. It is shown and logged, but earns no trust: see `Request.via`. Each
environment has connection limits of its own, so that its workers cannot evict the clients of others.
"""

import socket
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

import trio

from node.http.server.messages import HttpLimits, Via
from node.http.server.server import ConnectionPool
from node.peers.rpc import PeerCaller
from node.peers.stream_ends import StreamClosed, StreamEnd, receive_into, send_from
from node.peers.stream_messages import ApiEntrance, Ended, ReachApi
from node.peers.streams import StreamFailed
from node.replica_ports import HasState

LIMITS = HttpLimits(connections=512, connections_per_network=256, sockets=1024, sockets_per_client=512)
MAX_FORWARDED = 2048
"""Maximum number of connections from all workers: half of what the peer port takes, where Raft needs room."""


@dataclass(slots=True, eq=False)
class ForwardedApi:
    """Hands the connections that workers pass on to the API's HTTP server."""

    replica: HasState
    is_worker: Callable[[], bool]
    make_pool: Callable[[ApiEntrance, int], ConnectionPool]
    """Builds the server for an entrance of the workers in the environment with this id."""
    _pools: dict[tuple[ApiEntrance, int], ConnectionPool] = field(default_factory=dict)
    _count: int = 0

    def check(self) -> None:
        """Raise StreamFailed if the worker has to try another manager."""
        if self.is_worker():
            raise StreamFailed("this host is no manager")
        if self._count >= MAX_FORWARDED:
            raise StreamFailed(f"workers have passed {MAX_FORWARDED} connections on to this host already")

    async def serve(self, caller: PeerCaller, request: ReachApi, stream: StreamEnd) -> None:
        """Serve one connection until it ends."""
        key = request.entrance, caller.host(self.replica.state).environment_id
        pool = self._pools[key] = self._pools.get(key) or self.make_pool(*key)
        # The server's TLS reads and writes a file descriptor.
        ours, theirs = trio.socket.socketpair()
        self._count += 1
        try:
            with ours, theirs:
                await _serve(pool, trio.SocketStream(ours), trio.SocketStream(theirs), stream, request.client, caller)
        finally:
            self._count -= 1


async def _serve(
    pool: ConnectionPool,
    ours: trio.SocketStream,
    theirs: trio.SocketStream,
    stream: StreamEnd,
    client: str,
    worker: PeerCaller,
) -> None:
    sent = trio.Event()

    async def receive() -> None:
        await receive_into(stream, ours)
        with suppress(OSError):  # What the server has written can still be read.
            ours.socket.shutdown(socket.SHUT_RDWR)

    async def send() -> None:
        await send_from(ours, stream)
        sent.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(receive)
        nursery.start_soon(send)
        await pool.run(theirs, client, via=Via(worker.node or "", worker.address))
        with trio.move_on_after(LIMITS.write_timeout), suppress(StreamClosed):
            await sent.wait()
            await stream.send(Ended())
        nursery.cancel_scope.cancel()
