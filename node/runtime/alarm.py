"""A resettable one-shot timer, for loops whose deadline changes often; cheaper than a cancel scope per wait."""

from collections.abc import Callable
from math import inf

import trio

POSTPONE_MARGIN = 0.008
"""Seconds before the timer's planned wake-up from which `DeadlineTimer.set` moves that wake-up to a later deadline.

Before that, `set` only records the later deadline, which is cheaper (but see IDLE_THRESHOLD). This is only an
optimization: a timer that wakes too early goes back to sleep without calling back.
"""
IDLE_THRESHOLD = 0.1
"""Seconds since the previous `DeadlineTimer.set` after which a call moves the wake-up regardless of POSTPONE_MARGIN.

When calls are that rare, the next one might come too late to prevent a needless wake-up.
"""


class DeadlineTimer:
    """Calls `callback` once, at the deadline that was set last."""

    def __init__(self, callback: Callable[[], None]) -> None:
        self._ring = callback
        self._due, self._set_at = inf, -inf
        self._sleep = trio.CancelScope()

    def set(self, due: float) -> None:
        """Fire at `due` on trio's clock, or at once if that has passed."""
        self._due = due
        # Moving the deadline costs little, but not nothing; a needless wake-up costs far more.
        until, now = self._sleep.deadline, trio.current_time()
        if due < until or (due > until and (until - now < POSTPONE_MARGIN or now - self._set_at > IDLE_THRESHOLD)):
            self._sleep.deadline = due
        self._set_at = now

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run the timer until cancelled."""
        task_status.started()
        while True:
            with trio.CancelScope(deadline=self._due) as self._sleep:
                await trio.sleep_forever()
            if trio.current_time() >= (due := self._due):
                self._due = inf
                try:
                    self._ring()
                except Exception:
                    self._due = min(self._due, due)  # The callback failed: fire again at the next run.
                    raise
