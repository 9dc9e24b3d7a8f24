"""`Steps`, the type of a long, pure computation that can be paused. node.runtime.slices runs one on the event loop."""

from collections.abc import Generator

type Steps[T] = Generator[None, None, T]
"""A generator that yields wherever other tasks may run, and returns a T. It must not read data that they can change."""


def finish[T](steps: Steps[T]) -> T:
    """Run a `Steps` generator to completion and return its result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
