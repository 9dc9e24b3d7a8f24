"""Spreads the work of many tasks that are ready at the same time over several rounds of the event loop."""

import trio


class BurstLimiter:
    """Lets about `at_a_time` tasks pass `take` in each round of the event loop; the others wait in a queue.

    Otherwise, if a thousand clients are ready at the same time, all would be served before anything else runs, such as
    a Raft leader's heartbeats.
    """

    def __init__(self, at_a_time: int) -> None:
        self._at_a_time = at_a_time
        self._left = at_a_time
        self._queue = trio.lowlevel.ParkingLot()
        self._first: trio.lowlevel.Task | None = None
        """The first task of the next round, which wakes the others."""

    async def take(self) -> None:
        """Wait for this task's turn.

        While the allowance lasts, return without a checkpoint. Nothing needs releasing.
        """
        if self._left:
            self._left -= 1
            return
        task = trio.lowlevel.current_task()
        try:
            if self._first is None:
                self._first = task
                await trio.lowlevel.checkpoint()
            else:
                await self._queue.park()
        finally:
            if self._first is task:
                self._call_next()

    def _call_next(self) -> None:
        """Wake the tasks of the next round."""
        called = self._queue.unpark(count=self._at_a_time)
        self._first = called[0] if called else None
        self._left = 0 if called else self._at_a_time - 1
