"""Counts steps of the event loop that blocked the other tasks for too long.

A step is what one task does between two checkpoints; one longer than SLOW_STEP is a defect to be found and split.
"""

import logging
import time
from collections.abc import Callable

import trio

SLOW_STEP = 0.02
LOUD_STEP = 0.25
WARN_EVERY = 600.0
"""Seconds between two warnings: on a slow host most steps are loud."""

log = logging.getLogger("corral.watchdog")


class Watchdog(trio.abc.Instrument):
    """Measures each step, from the end of the one before it or of the wait for events."""

    def __init__(self, clock: Callable[[], float] = time.perf_counter) -> None:
        self.slow_steps = 0
        self.longest, self.longest_of = 0.0, ""
        self._clock = clock
        self._began = self._warn_at = clock()
        self._untold = 0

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
        if took <= LOUD_STEP:
            return
        if now < self._warn_at:
            self._untold += 1
            return
        others = f"; {self._untold} more were slow since the last warning" if self._untold else ""
        log.warning("a step of %s took %.0f ms%s", task.name, took * 1000, others)
        self._warn_at, self._untold = now + WARN_EVERY, 0
