"""This host's own health: a member that misses messages waits longer before it suspects others.

Rules: Lifeguard (arXiv 1707.00788), Local Health Multiplier.
"""

from typing import Final

MAX_SCORE: Final = 8


class LocalHealth:
    """A score from 0 (healthy) to MAX_SCORE; probe timeouts grow with it."""

    __slots__ = ("score",)

    def __init__(self) -> None:
        self.score = 0

    def worsen(self, by: int) -> None:
        """Note signs that this host misses messages: probes without ack or nack, suspicions against it."""
        self.score = min(MAX_SCORE, self.score + by)

    def improve(self) -> None:
        """Note that a probe was answered."""
        self.score = max(0, self.score - 1)

    def stretch(self, span: float) -> float:
        """Return a duration multiplied by `score + 1`."""
        return span * (self.score + 1)
