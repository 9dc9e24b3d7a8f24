"""Catches up with the leader before credentials are refused: they may have just been created on another node.

Anybody can send wrong credentials, so all waiters share one linearizable read, and reads are MIN_READ_INTERVAL apart.
Unknown and wrong keys wait alike, so the timing does not reveal which keys exist.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from math import inf

import trio

from node.replica_ports import Unavailable

MIN_READ_INTERVAL = 0.1
"""Shortest time between two linearizable reads, in seconds."""
TIMEOUT = 2.0
"""Longest wait for the leader, in seconds; then credentials are checked against this node's state as it is."""


class CatchUp:
    """Lets a request wait until this node's state is current, before the request's credentials are refused.

    Concurrent requests share one linearizable read, and the reads are rate-limited.  Each node has one instance.
    """

    def __init__(self, linearizable_read: Callable[[float], Awaitable[None]]) -> None:
        """`linearizable_read(timeout)` waits until this node has all committed changes, or raises Unavailable."""
        self._read = linearizable_read
        self._lock = trio.Lock()
        self._last_started = 0
        self._last_finished = 0
        """The sequence number of the last read that has finished."""
        self._next_at = -inf

    async def wait(self) -> None:
        """Wait until this node has applied everything committed before this call, for at most TIMEOUT.

        After a timeout, or if the cluster is unavailable, this returns without an error: the state may still be stale.
        """
        started_before = self._last_started
        with trio.move_on_after(TIMEOUT):
            async with self._lock:
                if self._last_finished > started_before:
                    return
                await trio.sleep_until(self._next_at)
                self._last_started, self._next_at = self._last_started + 1, trio.current_time() + MIN_READ_INTERVAL
                with suppress(Unavailable):
                    await self._read(TIMEOUT)
                self._last_finished = self._last_started
