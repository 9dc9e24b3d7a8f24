"""Before a node refuses credentials, it catches up with the leader: they may have been made a moment ago elsewhere.

Anybody can send wrong credentials, so all who wait share one question to the leader, and questions are APART.  Unknown
and wrong keys wait alike, so the time does not show which keys exist.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from math import inf

import trio

from node.ports import Unavailable

APART = 0.1
"""Seconds between two questions to the leader."""
TIMEOUT = 2.0
"""Seconds after which a request is judged by what this node knows."""


class CatchUp:
    """One object for each node."""

    def __init__(self, linearizable_read: Callable[[float], Awaitable[None]]) -> None:
        self._read = linearizable_read
        self._turn = trio.Lock()
        self._asked = 0
        self._answered = 0
        """The number of the last question that has ended."""
        self._next_at = -inf

    async def wait(self) -> None:
        """Return when this node has all that was confirmed before this call, or after TIMEOUT."""
        too_early = self._asked
        with trio.move_on_after(TIMEOUT):
            async with self._turn:
                if self._answered > too_early:
                    return
                await trio.sleep_until(self._next_at)
                self._asked, self._next_at = self._asked + 1, trio.current_time() + APART
                with suppress(Unavailable):
                    await self._read(TIMEOUT)
                self._answered = self._asked
