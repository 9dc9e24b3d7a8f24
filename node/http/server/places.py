"""Connection limiter: caps the connections of a listener, and chooses which one to evict when there are too many.

Connections that have not sent a complete request head are evicted first, then idle ones, then those that delay a body.
No single address or network can occupy most of the capacity.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import Enum, auto
from ipaddress import ip_address
from typing import Protocol

from node.http.server.messages import HttpLimits


class WaitingFor(Enum):
    """What the server is waiting to receive on a connection. Connections are evicted in the order of these values."""

    HEAD = auto()
    """The rest of a request's head, or the end of a TLS handshake."""
    REQUEST = auto()
    """The next request, after an answered one."""
    BODY = auto()


class EvictableConnection(Protocol):
    """The part of a connection that this module needs."""

    @property
    def client(self) -> str:
        """The client's address, or ""."""

    def evict_if_waiting(self, wait: WaitingFor) -> bool:
        """Close the connection if it is waiting for `wait`; return whether it was."""


class ConnectionLimiter:
    """Counts a listener's connections, and evicts the least recently served ones when a limit is reached."""

    def __init__(self, limits: HttpLimits) -> None:
        self._limits = limits
        self._connections: dict[EvictableConnection, str] = {}
        """Each connection, with its client's network."""
        self._clients: Counter[str] = Counter()
        self._networks: Counter[str] = Counter()

    def __iter__(self) -> Iterator[EvictableConnection]:
        return iter(tuple(self._connections))

    def has_room(self, client: str) -> bool:
        """Return whether a new connection from the address `client` may be accepted.

        If a limit is reached, this tries to make room by closing a waiting connection.
        """
        # An address at its limit has to close one of its own connections.
        if client and self._clients[client] >= self._limits.connections_per_client:
            return self._make_room(lambda one, _: one.client == client, WaitingFor.HEAD, WaitingFor.REQUEST)
        network = network_of(client)
        if client and self._networks[network] >= self._limits.connections_per_network:
            return self._make_room(lambda _, its: its == network, *WaitingFor)
        return len(self._connections) < self._limits.connections or self._make_room(lambda *_: True, *WaitingFor)

    def _make_room(self, may_evict: Callable[[EvictableConnection, str], bool], *waits: WaitingFor) -> bool:
        return any(
            one.evict_if_waiting(wait)
            for wait in waits
            for one, its in self._connections.items()
            if may_evict(one, its)
        )

    def touch(self, connection: EvictableConnection) -> None:
        """Record that a connection was answered now."""
        if (network := self._connections.pop(connection, None)) is not None:
            self._connections[connection] = network

    @contextmanager
    def member(self, connection: EvictableConnection) -> Iterator[None]:
        """Count `connection` against the limits for the duration of the `with` block."""
        network = self._connections[connection] = network_of(connection.client)
        self._clients[connection.client] += 1
        self._networks[network] += 1
        try:
            yield
        finally:
            self.leave(connection)

    def leave(self, connection: EvictableConnection) -> None:
        """Stop counting a connection; harmless if it is not counted."""
        if (network := self._connections.pop(connection, None)) is not None:
            count_down(self._clients, connection.client)
            count_down(self._networks, network)


def count_down(counts: Counter[str], name: str) -> None:
    """Decrease a count, and remove it at zero."""
    counts[name] -= 1
    if not counts[name]:
        del counts[name]


def network_of(client: str) -> str:
    """Return a key for the client's IPv4 /24 or IPv6 /64."""
    if "." in client and ":" not in client:
        return client.rpartition(".")[0]
    if ":" not in client:
        return client
    address = ip_address(client.partition("%")[0])
    mapped = getattr(address, "ipv4_mapped", None)
    return network_of(str(mapped)) if mapped else address.exploded[:19]
