"""Tasks that are ready at the same time go on a few at a time."""

import trio

from node.runtime.turns import BurstLimiter


async def test_a_few_tasks_go_on_each_time_the_loop_comes_round() -> None:
    turns, done = BurstLimiter(4), []

    async def work(number: int) -> None:
        await turns.take()
        done.append(number)

    most = 0
    async with trio.open_nursery() as nursery:
        for number in range(100):
            nursery.start_soon(work, number)
        while len(done) < 100:
            before = len(done)
            await trio.lowlevel.checkpoint()
            most = max(most, len(done) - before)
    assert sorted(done) == list(range(100))
    assert most <= 8


async def test_turn_of_a_task_that_is_cancelled_goes_to_the_next() -> None:
    turns, done = BurstLimiter(1), []

    async def work(number: int, scope: trio.CancelScope) -> None:
        with scope:
            await turns.take()
            done.append(number)

    scopes = [trio.CancelScope() for _ in range(30)]
    with trio.fail_after(5):
        async with trio.open_nursery() as nursery:
            for number, scope in enumerate(scopes):
                nursery.start_soon(work, number, scope)
            for scope in scopes[::2]:
                await trio.lowlevel.checkpoint()
                scope.cancel()
        await work(99, trio.CancelScope())
    assert set(done) >= {*range(1, 30, 2), 99}
