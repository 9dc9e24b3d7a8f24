"""Long answers leave other tasks their turns."""

import pytest
import trio
from trio.testing import MockClock

from node.runtime.checkpoints import with_checkpoints
from node.runtime.slices import SLICE


@pytest.mark.parametrize(("seconds", "is_paused"), [(0, False), (SLICE, True)])
async def test_few_rows_get_pauses_if_they_take_long(mock_clock: MockClock, seconds: float, is_paused: bool) -> None:
    others: list[None] = []

    async def other() -> None:
        others.append(None)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(other)
        async for _ in with_checkpoints(range(9), at_a_time=10):
            mock_clock.jump(seconds)
        assert bool(others) == is_paused
