"""Counts steps of the event loop that blocked the other tasks for too long.

A step is what one task does between two checkpoints; one longer than SLOW_STEP is a defect to be found and split.
"""

import logging
import time
from collections.abc import Callable

import trio

SLOW_STEP = 0.02
"""Seconds above which a step is counted as slow."""
WARN_STEP = 0.25
"""Seconds above which a step is also logged."""
WARN_EVERY = 600.0
"""Minimum seconds between two warnings: on a slow host most steps would cause one."""

log = logging.getLogger("corral.watchdog")


class Watchdog(trio.abc.Instrument):
    """A trio instrument that times each task step, counts the slow ones and logs the slowest. It interrupts nothing.

    A step is timed from the end of the previous step, or from the end of the wait for I/O.
    """

    def __init__(self, clock: Callable[[], float] = time.perf_counter) -> None:
        self.slow_steps = 0
        self.longest, self.longest_of = 0.0, ""
        """The duration of the longest slow step in seconds, and the name of its task."""
        self._clock = clock
        self._began = self._warn_at = clock()
        self._suppressed = 0

    def after_io_wait(self, timeout: float) -> None:
        self._began = self._clock()

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        now = self._clock()
        took, self._began = now - self._began, now
        if took <= SLOW_STEP:
            return
        self.slow_steps += 1
        if took > self.longest:
            self.longest, self.longest_of = took, task.name
        if took <= WARN_STEP:
            return
        if now < self._warn_at:
            self._suppressed += 1
            return
        others = f"; {self._suppressed} more were slow since the last warning" if self._suppressed else ""
        log.warning("a step of %s took %.0f ms%s", task.name, took * 1000, others)
        self._warn_at, self._suppressed = now + WARN_EVERY, 0
