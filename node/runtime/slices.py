"""Runs a long computation in short time slices, so that it does not block the event loop."""

from contextlib import closing

import trio

from node.steps import Steps

SLICE = 0.005
"""Seconds that a computation may run before it lets other tasks run."""


async def in_slices[T](steps: Steps[T]) -> T:
    """Run the generator `steps` to its end, and return its return value.

    Other tasks run at a `yield` once SLICE seconds have passed since they last could. Under a mock clock no time
    passes, so the generator runs without interruption.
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
