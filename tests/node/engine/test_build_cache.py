"""No trusted build uses a cache that a confined build has written to."""

from pathlib import Path
from random import Random

import pytest
import trio
from trio.testing import MockClock

from node.engine.build_cache import BuildCacheGuard


@pytest.mark.parametrize("seed", range(10))
async def test_trusted_builds_never_meet_poison(tmp_path: Path, seed: int, autojump_clock: MockClock) -> None:
    rng, poison, cached, confined = Random(seed), list[int](), list[int](), set[int]()

    async def clear() -> bool:
        await trio.sleep(rng.random())
        if rng.random() < 0.8:
            poison.clear()
        return not poison

    async def say(text: bytes) -> None:
        await trio.sleep(rng.random())

    async def build(guard: BuildCacheGuard, number: int) -> None:
        await trio.sleep(rng.uniform(0, 10))
        async with guard.admit(say, is_confined=number % 3 == 0) as may_use_cache:
            if number % 3 == 0:
                poison.append(number)
                confined.add(number)
            await trio.sleep(rng.uniform(0, 2))
            assert number in confined or not (confined or (may_use_cache and poison))
            cached.extend([number] * (may_use_cache and number not in confined))
            confined.discard(number)

    for _ in range(3):  # The daemon restarts.
        async with trio.open_nursery() as nursery:
            guard = BuildCacheGuard(tmp_path / "marker", clear)
            for number in range(9):
                nursery.start_soon(build, guard, number)
    assert cached
