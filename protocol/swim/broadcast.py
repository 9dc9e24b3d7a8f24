"""The queue of gossip broadcasts: updates about members that are piggybacked on outgoing datagrams.

Each broadcast is sent a limited number of times. The least often sent goes first, and the newest wins a tie (SWIM
paper, sections 4.1 and 4.4; memberlist's TransmitLimitedQueue). A new broadcast about a member replaces the old one, so
the queue is never longer than the member table.
"""

import math

from protocol.ids import NodeId

_MAX_MISFITS = 4
"""Items that may be skipped because they do not fit; a packet need not be completely full."""


def transmit_limit(multiplier: int, members: int) -> int:
    """Return how often to send each broadcast: `multiplier` times the rounded-up logarithm of the group's size."""
    return multiplier * math.ceil(math.log(members + 1))


class BroadcastQueue:
    """The pending broadcasts, at most one about each member, ordered by how often they have been sent."""

    def __init__(self) -> None:
        self._tiers: list[dict[NodeId, bytes]] = []
        self._tier_of: dict[NodeId, int] = {}

    def __len__(self) -> int:
        return len(self._tier_of)

    def __contains__(self, node: NodeId) -> bool:
        return node in self._tier_of

    def put(self, node: NodeId, body: bytes) -> None:
        """Queue a broadcast about `node` in place of the old one."""
        self.drop(node)
        self._place(node, body, 0)

    def drop(self, node: NodeId) -> None:
        """Drop the broadcast about `node`, if there is one."""
        tier = self._tier_of.pop(node, None)
        if tier is not None:
            del self._tiers[tier][node]

    def take(self, room: int, limit: int) -> list[bytes]:
        """Return what fits into `room` bytes and count it as sent; drop items that were sent `limit` times."""
        picked: list[tuple[int, NodeId, bytes]] = []
        misfits = 0
        for sent, tier in enumerate(self._tiers):
            for node, body in reversed(tier.items()):
                if len(body) <= room:
                    room -= len(body)
                    picked.append((sent, node, body))
                elif (misfits := misfits + 1) >= _MAX_MISFITS:
                    break
            if misfits >= _MAX_MISFITS:
                break
        # Put them back oldest first, so that the newest stays first among equals.
        for sent, node, body in reversed(picked):
            self.drop(node)
            if sent + 1 < limit:
                self._place(node, body, sent + 1)
        return [body for _, _, body in picked]

    def _place(self, node: NodeId, body: bytes, tier: int) -> None:
        while len(self._tiers) <= tier:
            self._tiers.append({})
        self._tiers[tier][node] = body
        self._tier_of[node] = tier
