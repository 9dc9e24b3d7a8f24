"""Deduplication of Raft proposals: stores the latest results by proposal id, so that a retry is applied only once.

`State.recent` holds the results in *pieces* (dicts), oldest first. Only the last piece grows, so successive states
share the others; copying them all would be a third of the cost of a change. Only the latest MAX_RECENT results are
valid. Older ones are *forgotten*, even if the first piece still contains them.
"""

from collections.abc import Mapping, Sequence
from itertools import islice

from node.model import Result, State

MAX_RECENT = 4096
"""Number of results kept for retries. Each command of a batch has a result of its own."""
PER_PIECE = 256
"""Number of results at which a piece is full."""

Pieces = Sequence[Mapping[str, Result]]


def find_result(recent: Pieces, proposal: str) -> Result | None:
    """Return the result of a proposal, None if it is unknown or forgotten."""
    for piece in reversed(recent):
        if proposal in piece:
            is_gone = piece is recent[0] and proposal in islice(piece, _count_expired(recent))
            return None if is_gone else piece[proposal]
    return None


def count_results(state: State) -> int:
    """Return how many results there have been since the cluster began, forgotten ones included."""
    return state.forgotten + min(sum(map(len, state.recent)), MAX_RECENT)


def join_results(recent: Pieces) -> dict[str, Result]:
    """Merge the pieces into one dict of the latest MAX_RECENT results, oldest first."""
    return dict(islice((item for piece in recent for item in piece.items()), _count_expired(recent), None))


def split_results(results: Mapping[str, Result]) -> tuple[dict[str, Result], ...]:
    """Split results into the pieces in which a state stores them."""
    items = iter(results.items())
    return tuple(iter(lambda: dict(islice(items, PER_PIECE)), {}))


def _count_expired(recent: Pieces) -> int:
    return max(0, sum(map(len, recent)) - MAX_RECENT)


class KnownResults:
    """A cached set of proposal ids, which shows in one lookup that a proposal is new. It may include forgotten ids."""

    def __init__(self) -> None:
        self._ids: set[str] | None = None

    def find(self, recent: Pieces, proposal: str) -> Result | None:
        """A faster `find_result`.

        Every result added to `recent` since the first call must have been passed to `note`.
        """
        if self._ids is None:
            self._ids = set().union(*recent)
        return find_result(recent, proposal) if proposal in self._ids else None

    def note(self, results: Mapping[str, Result]) -> None:
        """Add the ids of `results`, which have just been stored in the state, to the cache."""
        if self._ids is not None:
            self._ids.update(results)
            if len(self._ids) > 2 * MAX_RECENT:
                self._ids = None  # Build it again without the old ones.


class RecentResults:
    """A copy-on-write view of a state's pieces, to which the results for the next state are added."""

    def __init__(self, pieces: Sequence[dict[str, Result]]) -> None:
        self.pieces = list(pieces)
        self._count = sum(map(len, pieces))
        if self.pieces and len(self.pieces[-1]) < PER_PIECE:
            self.pieces[-1] = dict(self.pieces[-1])

    def add(self, results: Mapping[str, Result]) -> int:
        """Add the results of a proposal; return how many old ones were forgotten."""
        if not self.pieces or len(self.pieces[-1]) >= PER_PIECE:
            self.pieces.append({})
        self.pieces[-1].update(results)
        before, self._count = self._count, self._count + len(results)
        if self._count <= MAX_RECENT:
            return 0
        forgotten = self._count - max(before, MAX_RECENT)
        while self._count - len(self.pieces[0]) >= MAX_RECENT:
            self._count -= len(self.pieces.pop(0))
        return forgotten
