"""Limits the connections of a listener, and chooses which one to close when there are too many.

Connections that have not sent a complete request head are closed first, then idle ones, then those that delay a body.
No single address or network can take most places.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import Enum, auto
from ipaddress import ip_address
from typing import Protocol

from node.http.server.messages import HttpLimits


class Wait(Enum):
    """What a connection is waiting for."""

    HEAD = auto()
    """The rest of a request's head, or the end of a TLS handshake."""
    REQUEST = auto()
    """The next request, after an answered one."""
    BODY = auto()


class PlaceHolder(Protocol):
    """The part of a connection that this module needs."""

    @property
    def client(self) -> str:
        """The client's address, or ""."""

    def give_way(self, wait: Wait) -> bool:
        """Close the connection if it is waiting for `wait`; return whether it was."""


class Places:
    """The connections of a listener, the most recently answered last."""

    def __init__(self, limits: HttpLimits) -> None:
        self._limits = limits
        self._taken: dict[PlaceHolder, str] = {}
        """Each connection, with its client's network."""
        self._clients: Counter[str] = Counter()
        self._networks: Counter[str] = Counter()

    def __iter__(self) -> Iterator[PlaceHolder]:
        return iter(tuple(self._taken))

    def has_room(self, client: str) -> bool:
        """Whether a new connection may be accepted, perhaps by closing another one."""
        # An address at its limit has to close one of its own connections.
        if client and self._clients[client] >= self._limits.connections_per_client:
            return self._make_room(lambda one, _: one.client == client, Wait.HEAD, Wait.REQUEST)
        network = network_of(client)
        if client and self._networks[network] >= self._limits.connections_per_network:
            return self._make_room(lambda _, its: its == network, *Wait)
        return len(self._taken) < self._limits.connections or self._make_room(lambda *_: True, *Wait)

    def _make_room(self, may_end: Callable[[PlaceHolder, str], bool], *waits: Wait) -> bool:
        return any(one.give_way(wait) for wait in waits for one, its in self._taken.items() if may_end(one, its))

    def touch(self, connection: PlaceHolder) -> None:
        """Record that a connection was answered now."""
        if (network := self._taken.pop(connection, None)) is not None:
            self._taken[connection] = network

    @contextmanager
    def member(self, connection: PlaceHolder) -> Iterator[None]:
        """Count a connection inside the block."""
        network = self._taken[connection] = network_of(connection.client)
        self._clients[connection.client] += 1
        self._networks[network] += 1
        try:
            yield
        finally:
            self.leave(connection)

    def leave(self, connection: PlaceHolder) -> None:
        """Stop counting a connection; harmless if it is not counted."""
        if (network := self._taken.pop(connection, None)) is not None:
            count_down(self._clients, connection.client)
            count_down(self._networks, network)


def count_down(counts: Counter[str], name: str) -> None:
    """Decrease a count, and remove it at zero."""
    counts[name] -= 1
    if not counts[name]:
        del counts[name]


def network_of(client: str) -> str:
    """Return the network that probably belongs to the same client."""
    if "." in client and ":" not in client:
        return client.rpartition(".")[0]
    if ":" not in client:
        return client
    address = ip_address(client.partition("%")[0])
    mapped = getattr(address, "ipv4_mapped", None)
    return network_of(str(mapped)) if mapped else address.exploded[:19]
