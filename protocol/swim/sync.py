"""Push/pull: the exchange of whole member tables, which repairs what gossip missed and lets a host join.

A joining host sends its table to *seeds*, the addresses of existing members, until one answers with its own table. This
module does no I/O. The rules are those of HashiCorp's memberlist, but with datagrams instead of a stream.
"""

from collections.abc import Sequence
from random import Random
from typing import Final

from protocol.ids import NodeId
from protocol.swim.members import MemberTable
from protocol.swim.messages import (
    BODY_BUDGET_BYTES,
    MAX_PACKET_MESSAGES,
    MAX_SYNC_DATAGRAMS,
    SYNC_OVERHEAD_BYTES,
    Address,
    Record,
    SyncReply,
    SyncRequest,
    encode_message,
    encode_sync,
)

MAX_SEEDS: Final = 32
"""Most seeds in one join; further ones are ignored."""
MAX_RETRY_INTERVALS: Final = 8
"""Longest back-off between two attempts to join, as a multiple of the retry interval."""
MAX_PARTIAL_ANSWERS: Final = 4
"""After this many attempts with incomplete answers, any reply completes the join. Later push/pulls bring the rest."""


def encode_table(
    kind: type[SyncRequest] | type[SyncReply], seq: int, table: MemberTable, peer: NodeId | None, rng: Random
) -> list[bytes]:
    """Encode the member table as messages of the type `kind`, each of which fits one datagram.

    `seq` pairs a reply with its request. Our own row and that of the recipient `peer`, if known, come first. The others
    follow in random order, as many as fit into MAX_SYNC_DATAGRAMS.
    """
    rest = [row.node for row in table.rows.values() if row.node not in (table.me, peer)]
    rng.shuffle(rest)
    first = list(dict.fromkeys(node for node in (table.me, peer) if node is not None and node in table.rows))
    parts: list[list[bytes]] = [[]]
    room = BODY_BUDGET_BYTES - SYNC_OVERHEAD_BYTES
    left = room
    for node in first + rest:
        row = table.rows[node]
        body = encode_message(Record(node, row.state, row.incarnation, row.meta))
        if len(body) > left or len(parts[-1]) >= MAX_PACKET_MESSAGES:
            if len(parts) == MAX_SYNC_DATAGRAMS:
                break
            parts.append([])
            left = room
        parts[-1].append(body)
        left -= len(body)
    return [encode_sync(kind, seq, part, len(parts), rows) for part, rows in enumerate(parts)]


class GossipJoin:
    """A join in progress: its seeds, and the parts of an answer that have arrived."""

    def __init__(self, seeds: Sequence[Address], now: float, interval: float) -> None:
        """`interval` is the initial time between attempts, in seconds. The first attempt is due at `now`."""
        self.seeds = tuple(dict.fromkeys(seeds))[:MAX_SEEDS]
        self.retry_at = now
        self._interval = interval
        self._attempts = 0
        self._answered = 0
        self._seq = -1
        self._parts: dict[NodeId, set[int]] = {}

    def request_sync(self, seq: int, now: float) -> None:
        """Record a new attempt and advance `retry_at`. The caller must send every seed a SyncRequest with `seq`."""
        self._answered += bool(self._parts)
        self._seq, self._parts = seq, {}
        self.retry_at = now + self._interval * min(1 + self._attempts // 4, MAX_RETRY_INTERVALS)
        self._attempts += 1

    def handle_reply(self, reply: SyncReply, sender: NodeId) -> bool:
        """Record one part of a seed's answer; return whether the join is now complete."""
        if reply.seq != self._seq or len(self._parts) >= 2 * MAX_SEEDS:
            return False
        got = self._parts.setdefault(sender, set())
        got.add(reply.part)
        return len(got) >= reply.parts or self._answered >= MAX_PARTIAL_ANSWERS
