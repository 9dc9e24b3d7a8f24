"""Runs a long computation in slices, so that it blocks the event loop for one step at most."""

from contextlib import closing

import trio

from node.plan.leader.builder import Steps, T

SLICE = 0.005
"""Seconds after which other tasks may run."""


async def in_slices(steps: Steps[T]) -> T:
    """Run a `Steps` generator with a checkpoint every SLICE seconds, and return its result.

    In a simulation no time passes, so no other task runs in between.
    """
    with closing(steps):
        ends = trio.current_time() + SLICE
        while True:
            try:
                next(steps)
            except StopIteration as end:
                result: T = end.value
                return result
            if trio.current_time() >= ends:
                await trio.lowlevel.checkpoint()
                ends = trio.current_time() + SLICE
