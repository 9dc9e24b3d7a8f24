"""A whole state is counted in pieces, so that other work goes on meanwhile."""

import msgspec
import pytest
import trio
import trio.testing

from node.commands import CreateContainer, CreateStack, UpdateStack
from node.consensus.quota_watch import COUNT_AFTER, QuotaWatch
from node.model import State
from node.plan.leader.quotas.usage import ROWS_PER_STEP, QuotaUsage
from node.state.apply import apply
from tests.fakes.consensus import leading_alone
from tests.fakes.states import done, grown, launch, with_stack


def crowded(count: int) -> State:
    """A state with so many containers."""
    state = done(with_stack(grown(1)), CreateContainer(uuid="u", environment_id=5, name="n", launch=launch()))
    row = state.containers[1]
    rows = {number: msgspec.structs.replace(row, id=number) for number in range(1, count + 1)}
    return msgspec.structs.replace(state, containers=rows)


async def test_large_state_is_counted_while_others_have_their_turn() -> None:
    watch = QuotaWatch()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch.run)
        watch.note(crowded(5 * ROWS_PER_STEP), ())
        turns = 0
        while watch.usage.is_behind:
            await trio.lowlevel.checkpoint()
            turns += 1
        assert turns >= 4
        assert watch.usage.share(5).rows["containers"] == 5 * ROWS_PER_STEP
        nursery.cancel_scope.cancel()


@pytest.mark.tier(2)
async def test_every_member_knows_what_its_state_takes() -> None:
    async with leading_alone() as consensus:
        await consensus.submit(CreateStack(uuid="s", environment_id=5, name="shop", docker_compose="x" * 10_000))
        fresh = QuotaUsage()
        fresh.follow(consensus.state, ())
        assert not fresh.catch_up()
        assert consensus.quotas.alarms == [], "this counts, too"
        assert consensus.quotas.usage.share(5).stored == fresh.share(5).stored > 10_000


async def test_row_that_changes_all_the_time_is_counted_now_and_then(autojump_clock: trio.testing.MockClock) -> None:
    watch, state = QuotaWatch(), with_stack(grown(1))
    counts = 0
    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch.run)
        for number in range(3000):
            changed = apply(state, UpdateStack(id=1, description="x" * number), at=number)
            state = changed.state
            watch.note(state, changed.changes)
            was_behind = watch.usage.is_behind
            await trio.sleep(COUNT_AFTER / 1000)
            counts += was_behind and not watch.usage.is_behind
        await trio.sleep(2 * COUNT_AFTER)
        assert not watch.usage.is_behind, "without anybody asking"
        nursery.cancel_scope.cancel()
    assert 2 <= counts <= 3
