"""Wakes a loop at a time that changes in each round; cheaper than a cancel scope around each wait."""

from collections.abc import Callable
from math import inf

import trio

SOON = 0.008
"""A timer that is out of date is only moved this many seconds before it would go off."""
RARELY = 0.1
"""It is also moved if it was last set longer ago than this: the next round would probably come too late to move it."""


class Alarm:
    """Rings once at the time that was set last."""

    def __init__(self, ring: Callable[[], None]) -> None:
        self._ring = ring
        self._due, self._set_at = inf, -inf
        self._sleep = trio.CancelScope()

    def set(self, due: float) -> None:
        """Ring at `due`, or at once if that has passed."""
        self._due = due
        # Moving the deadline costs little, but not nothing; a needless wake-up costs far more.
        until, now = self._sleep.deadline, trio.current_time()
        if due < until or (due > until and (until - now < SOON or now - self._set_at > RARELY)):
            self._sleep.deadline = due
        self._set_at = now

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Ring until cancelled."""
        task_status.started()
        while True:
            with trio.CancelScope(deadline=self._due) as self._sleep:
                await trio.sleep_forever()
            if trio.current_time() >= (due := self._due):
                self._due = inf
                try:
                    self._ring()
                except Exception:
                    self._due = min(self._due, due)  # The ring was lost: ring again at the next run.
                    raise
