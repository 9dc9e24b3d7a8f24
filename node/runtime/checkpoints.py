"""Keeps long computations from blocking the event loop, by inserting trio checkpoints or using a thread.

Such computations are generators that yield None as a *pause*; the functions here let other tasks run at each pause.
"""

from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from itertools import islice

import trio

from node.runtime.slices import SLICE
from node.runtime.turns import BurstLimiter

ROWS_AT_A_TIME = 100
"""Default number of rows between two checkpoints, for rows that are cheap to process."""
RENDERED_AT_A_TIME = 10
"""Number of rows between two checkpoints when each is rendered for the API, which can take a millisecond or more."""
FILTERED_AT_A_TIME = 1000
"""Number of rows that `filter_rows` reads between two pauses while none matches."""

_THREAD = trio.CapacityLimiter(1)


def with_checkpoints[T](rows: Iterable[T | None], at_a_time: int = ROWS_AT_A_TIME) -> AsyncIterator[T]:
    """Iterate over `rows` asynchronously, skipping the pauses (None).

    Other tasks run at each pause, after every `at_a_time` rows, and whenever SLICE seconds have passed.
    """
    return _WithCheckpoints(iter(rows), at_a_time)


class _WithCheckpoints[T](AsyncIterator[T]):
    """An iterator object and not a generator: it needs no closing if it is not exhausted."""

    def __init__(self, rows: Iterator[T | None], at_a_time: int) -> None:
        self._rows = rows
        self._at_a_time = at_a_time
        self._place = 0
        self._slice_ends_at = trio.current_time() + SLICE

    async def __anext__(self) -> T:
        for row in self._rows:
            self._place += 1
            if row is None or self._place % self._at_a_time == 0 or trio.current_time() >= self._slice_ends_at:
                await _pause()
                self._slice_ends_at = trio.current_time() + SLICE
            if row is not None:
                return row
        raise StopAsyncIteration


async def finish(work: Iterable[None]) -> None:
    """Finish a computation, and let other tasks run at each pause."""
    for _ in work:
        await _pause()


async def off_loop[T](work: Callable[[], T]) -> T:
    """Run CPU-heavy `work` in a thread and return its result. It may read the cluster's state, which is immutable.

    Only one such thread runs at a time: each additional one would compete with the event loop for the GIL.
    """
    return await trio.to_thread.run_sync(work, limiter=_THREAD)


async def list_off_loop[T](pieces: Iterator[T]) -> list[T]:
    """Consume an iterator in batches with `off_loop`; other requests and cancellation get in between batches."""
    found: list[T] = []
    while more := await off_loop(lambda: list(islice(pieces, RENDERED_AT_A_TIME))):
        found += more
    return found


def filter_rows[T](rows: Iterable[T | None], where: Callable[[T], bool]) -> Iterator[T | None]:
    """Yield the rows for which `where` is true, mixed with pauses (None), for use with `with_checkpoints`.

    Pauses in `rows` are passed on. More are inserted during long runs of rows that do not match.
    """
    for place, row in enumerate(rows, 1):
        if row is not None and where(row):
            yield row
        elif row is None or place % FILTERED_AT_A_TIME == 0:
            yield None


_PIECES: trio.lowlevel.RunVar[BurstLimiter] = trio.lowlevel.RunVar("pieces")


async def _pause() -> None:
    """Let other tasks run: only one long answer continues in each round of the event loop."""
    try:
        turns = _PIECES.get()
    except LookupError:
        turns = BurstLimiter(1)
        _PIECES.set(turns)
    await turns.take()
