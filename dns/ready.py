"""The DNS reply cache: a repeated query costs two dictionary look-ups.

Pure except for the cache, which is limited in bytes.  The keys are the search list and the query's bytes after the id,
so no part of the query is parsed again.  Each zone has its own `ReplyCache`.  Addresses rotate (round robin), and are
shuffled after some rounds, so that every address is first equally often.

dnslib costs many times more than a cached reply. Forwarded responses keep their bytes, so record types that dnslib does
not know pass unchanged.
"""

from random import Random
from typing import Protocol

from dns.answer import Reply

MAX_CACHE_BYTES = 2 << 20
MAX_ROTATION = 256
"""Most addresses to cycle through between two shuffles, unless a single reply holds more.

For a name with more addresses, each shuffle draws a new random sample.
"""

REPLIES_PER_SHUFFLE = 32
"""The fewest replies between two shuffles: a shuffle costs as much as ten replies."""

ENTRY_BYTES = 400
"""The estimated memory overhead of one cache entry, on top of its query and reply."""


class PreparedReply(Protocol):
    """An encoded reply that lacks only the query's id, and can be sent any number of times."""

    def take(self) -> bytes:
        """Return the bytes to send after the query's two id bytes."""


class FixedReply:
    """A reply that is always the same."""

    __slots__ = ("body",)

    def __init__(self, body: bytes) -> None:
        self.body = body

    def take(self) -> bytes:
        """Return the bytes that follow the id."""
        return self.body


class RotatingReply:
    """A reply whose addresses are in another order each time."""

    __slots__ = ("_end", "_head", "_offset", "_records", "_ring", "_rng", "_size", "_span", "_tail", "_turns")

    def __init__(self, reply: Reply, rng: Random) -> None:
        self._head = reply.head
        self._tail = reply.tail
        self._records = reply.records
        self._rng = rng
        self._size = len(reply.records[0])
        self._span = reply.shown * self._size
        self._end = self._offset = self._turns = 0
        self._ring = b""

    def take(self) -> bytes:
        """Return the bytes to send after the query's id, and rotate the addresses for the next call."""
        at = self._offset
        if at == self._end:
            at = 0
            if not self._turns:
                self._shuffle()
            self._turns -= 1
        self._offset = at + self._size
        return self._head + self._ring[at : at + self._span] + self._tail

    def _shuffle(self) -> None:
        shown = self._span // self._size
        rotation = self._rng.sample(self._records, min(len(self._records), max(MAX_ROTATION, shown)))
        self._end = len(rotation) * self._size
        self._turns = -(-REPLIES_PER_SHUFFLE // len(rotation))
        self._ring = b"".join(rotation + rotation[:shown])


def prepare_reply(reply: Reply, rng: Random) -> PreparedReply:
    """Return a `RotatingReply` if `reply` has several addresses, else a `FixedReply`."""
    if len(reply.records) > 1 and reply.shown:
        return RotatingReply(reply, rng)
    return FixedReply(reply.head + b"".join(reply.records[: reply.shown]) + reply.tail)


class ReplyCache:
    """The cache of prepared replies for one zone; it is emptied when it would exceed `max_bytes`."""

    def __init__(self, rng: Random, max_bytes: int = MAX_CACHE_BYTES) -> None:
        self._rng = rng
        self._max_bytes = max_bytes
        self._bytes = 0
        self._tables: dict[tuple[str, ...], dict[bytes, PreparedReply]] = {}

    def table(self, suffixes: tuple[str, ...]) -> dict[bytes, PreparedReply]:
        """Return the cached replies for clients with the DNS search list `suffixes`, keyed by query without id."""
        return self._tables.setdefault(suffixes, {})

    def keep(self, suffixes: tuple[str, ...], key: bytes, reply: Reply) -> PreparedReply:
        """Prepare `reply` for sending, cache it if `reply.is_repeatable`, and return it.

        `suffixes` is the client's DNS search list, and `key` the query's bytes after the id.
        """
        ready = prepare_reply(reply, self._rng)
        if not reply.is_repeatable:
            return ready
        rotation = min(len(reply.records), MAX_ROTATION) + reply.shown
        size = len(reply.records[0]) if reply.records else 0
        cost = ENTRY_BYTES + len(key) + len(reply.head) + rotation * size + len(reply.records) * (size + 40)
        if self._bytes + cost > self._max_bytes:
            self._bytes = 0
            for table in self._tables.values():
                table.clear()
        self._bytes += cost
        self.table(suffixes)[key] = ready
        return ready
