"""How long steps of the event loop take: processor time of this thread, so that a busy machine does not matter.

A step is what one task does between two checkpoints.  Other tasks wait for all of it, those that keep the leadership
of the cluster too.
"""

import gc
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

import trio

LONGEST = 0.1
"""Seconds that a step may take, whatever a client has sent."""
TRIES = 5
USUAL = 0.047
"""Seconds that the work in `slowness` takes on the machine where the bounds were set, while nothing else runs."""
SLOWEST = 3.0


def slowness() -> float:
    """Return how many times slower than usual this processor is now; one that shares its core takes twice as long."""
    with processor_time() as took:
        rows = {("tcp", number): (number,) for number in range(100_000)}
        for key in list(rows):
            del rows[key]
    return min(max(1.0, took() / USUAL), SLOWEST)


def least_of_tries(measure: Callable[[], float], bound: float = LONGEST) -> float:
    """Measure until the seconds are below `bound`, some times at most; further tries count as on a usual processor."""
    least = measure()
    for _ in range(TRIES - 1):
        if least >= bound:
            least = min(least, measure() / slowness())
    return least


@contextmanager
def processor_time() -> Iterator[Callable[[], float]]:
    """Measure what this thread does inside the block; the value says how long so far, or that the block took.

    The collector waits meanwhile: how long it takes depends on what else this test run has made.
    """
    was_enabled, ended = gc.isenabled(), None
    gc.disable()
    began = time.thread_time()
    try:
        yield lambda: (time.thread_time() if ended is None else ended) - began
    finally:
        ended = time.thread_time()
        if was_enabled:
            gc.enable()


class Rounds(trio.abc.Instrument):
    """Counts the steps in each round of the event loop; a task that is woken waits for all of its round."""

    def __init__(self) -> None:
        self.steps = [0]

    def before_io_wait(self, timeout: float) -> None:
        self.steps.append(0)

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        self.steps[-1] += 1


@contextmanager
def crowded_rounds(crowd: int) -> Iterator[Callable[[], int]]:
    """The value says how many rounds inside the block had at least `crowd` steps."""
    rounds = Rounds()
    trio.lowlevel.add_instrument(rounds)
    try:
        yield lambda: sum(steps >= crowd for steps in rounds.steps)
    finally:
        trio.lowlevel.remove_instrument(rounds)


@dataclass(slots=True, eq=False)
class StepClock(trio.abc.Instrument):
    """Measures each step, and remembers the longest one of each thing that was done."""

    took: dict[str, float] = field(default_factory=dict)
    """What was done → seconds of its longest step."""
    _longest: float = 0.0
    _began: float = 0.0

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        self._began = time.thread_time()

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        self._longest = max(self._longest, time.thread_time() - self._began)

    @contextmanager
    def measuring(self, what: str) -> Iterator[Callable[[], float]]:
        """Name what is done inside the block; afterwards the value says how long its longest step took.

        The step in which the block begins ends there for the clock.  Of several blocks with one name the best counts.
        """
        outer, self._longest, took = self._longest, 0.0, 0.0
        self._began = time.thread_time()
        try:
            yield lambda: took
        finally:
            took = max(self._longest, time.thread_time() - self._began)
            self.took[what] = min(took, self.took.get(what, took))
            self._longest, self._began = outer, time.thread_time()

    def check(self) -> None:
        """Print the longest steps, and fail with the names of those that are too long."""
        longest = sorted(self.took.items(), key=lambda pair: pair[1], reverse=True)
        for what, took in longest[:10]:
            print(f"{took * 1000:7.1f} ms  {what}")
        slow = [f"{what}: {took * 1000:.0f} ms" for what, took in longest if took > LONGEST]
        assert not slow, f"{len(slow)} things keep the event loop for more than {LONGEST * 1000:.0f} ms: {slow[:40]}"
