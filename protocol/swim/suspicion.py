"""How long a suspicion lasts before the member is declared dead: long with one accuser, shorter once others confirm.

Rules: Lifeguard (arXiv 1707.00788), LHA-Suspicion.  Only as many confirmations are needed as members can still give, so
the last members of a group do not wait for dead ones to confirm.
"""

import math

from protocol.ids import Incarnation, NodeId


def suspicion_timeout(confirmed: int, needed: int, shortest: float, longest: float) -> float:
    """Return how long a suspicion lasts with `confirmed` of `needed` independent confirmations."""
    if confirmed >= needed:
        return shortest
    decay = math.log(confirmed + 1) / math.log(needed + 1)
    return max(shortest, longest - (longest - shortest) * decay)


class Suspicion:
    """The timer and the accusers of one suspected member."""

    __slots__ = ("accusers", "hastened", "incarnation", "started_at")

    def __init__(self, incarnation: Incarnation, accuser: NodeId, started_at: float, *, hastened: bool = False) -> None:
        """`hastened`: another member has already declared it dead, so no confirmations are needed."""
        self.incarnation = incarnation
        self.accusers: dict[NodeId, None] = {accuser: None}
        self.started_at = started_at
        self.hastened = hastened

    @property
    def accuser(self) -> NodeId:
        """The first accuser."""
        return next(iter(self.accusers))

    def confirm(self, accuser: NodeId, enough: int) -> bool:
        """Record another accuser; return whether the confirmation should be broadcast."""
        if accuser in self.accusers or len(self.accusers) > enough:
            return False
        self.accusers[accuser] = None
        return True

    def ends_at(self, needed: int, shortest: float, longest: float) -> float:
        """Return when the member is declared dead, unless something changes."""
        confirmed = needed if self.hastened else len(self.accusers) - 1
        return self.started_at + suspicion_timeout(confirmed, needed, shortest, longest)
