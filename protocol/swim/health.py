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
        """Raise the score by `by`, up to MAX_SCORE.

        Call it on signs that this host misses messages: its probes get no response at all, or others suspect it.
        """
        self.score = min(MAX_SCORE, self.score + by)

    def improve(self) -> None:
        """Lower the score by 1, down to 0. Call it when a probe is answered."""
        self.score = max(0, self.score - 1)

    def stretch(self, span: float) -> float:
        """Return a duration multiplied by `score + 1`."""
        return span * (self.score + 1)
