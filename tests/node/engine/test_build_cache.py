"""No build uses a cache that a build with fewer or other rights has written to."""

from contextlib import suppress
from pathlib import Path
from random import Random

import pytest
import trio
from trio.testing import MockClock

from node.engine.build_cache import MAX_BLOCKING, BuildCacheGuard
from node.model.local_images import BuildOptions
from node.ports import EngineError

BUILDS = [BuildOptions(), *(BuildOptions(is_confined=True, stack_id=stack) for stack in (None, 1, 2))]
TRUSTED = [{0}, {0, 1}, {0, 1, 2}, {0, 1, 3}]
"""For each of BUILDS, the builds whose requesters have all its rights."""


@pytest.mark.parametrize("seed", range(10))
async def test_trusted_builds_never_meet_poison(tmp_path: Path, seed: int, autojump_clock: MockClock) -> None:
    rng, poison, cached, running = Random(seed), set[int](), set[int](), list[int]()

    async def clear() -> bool:
        await trio.sleep(rng.random())
        if rng.random() < 0.8:
            poison.clear()
        return not poison

    async def say(text: bytes) -> None:
        await trio.sleep(rng.random())

    async def build(guard: BuildCacheGuard, number: int) -> None:
        await trio.sleep(rng.uniform(0, 10))
        async with guard.admit(say, BUILDS[number]) as may_use_cache:
            poison.add(number)
            running.append(number)
            await trio.sleep(rng.uniform(0, 2))
            assert set(running) == {number}
            if may_use_cache:
                assert poison <= TRUSTED[number]
                cached.add(number)
            running.remove(number)

    for _ in range(3):  # The daemon restarts.
        async with trio.open_nursery() as nursery:
            guard = BuildCacheGuard(tmp_path / "marker", clear)
            for number in range(40):
                nursery.start_soon(build, guard, number % len(BUILDS))
    assert len(cached) == len(BUILDS)


@pytest.mark.parametrize(("slow", "later", "expected"), [(2, 0, [0]), (2, 3, [3]), (0, 2, [0, 2]), (2, 2, [2, 2])])
async def test_only_an_administrators_build_may_block_others_for_long(
    tmp_path: Path, slow: int, later: int, expected: list[int], autojump_clock: MockClock
) -> None:
    async def clear() -> bool:
        return True

    async def say(text: bytes) -> None:
        pass

    async def build(number: int, seconds: float, task_status: trio.TaskStatus[None]) -> None:
        with suppress(EngineError):
            async with guard.admit(say, BUILDS[number]):
                task_status.started()
                await trio.sleep(seconds)
            finished.append(number)

    guard, finished = BuildCacheGuard(tmp_path / "marker", clear), list[int]()
    async with trio.open_nursery() as nursery:
        await nursery.start(build, slow, MAX_BLOCKING + 10)
        await nursery.start(build, later, 1)
    assert finished == expected
