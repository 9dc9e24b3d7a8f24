"""Computes how long a gossip member stays suspected before it is declared dead.

An *accuser* is a member whose probe of the suspect failed. Each accuser after the first is a *confirmation*, and
shortens the time (Lifeguard, arXiv 1707.00788, LHA-Suspicion). Callers require no more confirmations than there are
healthy members, so the last survivors do not wait for dead members. Times are in seconds.
"""

import math

from protocol.ids import Incarnation, NodeId


def suspicion_timeout(confirmed: int, needed: int, shortest: float, longest: float) -> float:
    """Return how long a suspicion lasts with `confirmed` of `needed` independent confirmations.

    The duration falls logarithmically from `longest`, with no confirmation, to `shortest`, with all that are needed.
    """
    if confirmed >= needed:
        return shortest
    decay = math.log(confirmed + 1) / math.log(needed + 1)
    return max(shortest, longest - (longest - shortest) * decay)


class Suspicion:
    """The timer and the accusers of one suspected member."""

    __slots__ = ("accusers", "hastened", "incarnation", "started_at")

    def __init__(self, incarnation: Incarnation, accuser: NodeId, started_at: float, *, hastened: bool = False) -> None:
        """`hastened` says that another member has declared the suspect dead, so the shortest timeout applies."""
        self.incarnation = incarnation
        """The suspect's version counter when it was accused. It refutes the suspicion by announcing a higher one."""
        self.accusers: dict[NodeId, None] = {accuser: None}
        """The accusers, as an ordered set."""
        self.started_at = started_at
        self.hastened = hastened

    @property
    def accuser(self) -> NodeId:
        """The first accuser."""
        return next(iter(self.accusers))

    def confirm(self, accuser: NodeId, enough: int) -> bool:
        """Record `accuser` as a confirmation, unless it is already known or there are `enough` confirmations.

        Returns whether it was recorded, in which case the caller should broadcast it.
        """
        if accuser in self.accusers or len(self.accusers) > enough:
            return False
        self.accusers[accuser] = None
        return True

    def ends_at(self, needed: int, shortest: float, longest: float) -> float:
        """Return when the suspicion expires, on the clock of `started_at`.

        See `suspicion_timeout` for the arguments.
        """
        confirmed = needed if self.hastened else len(self.accusers) - 1
        return self.started_at + suspicion_timeout(confirmed, needed, shortest, longest)
