"""A part that fails restarts after a longer wait each time; errors that mean that this host cannot run pass."""

from collections.abc import Callable
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from node.runtime.errors import CannotRunError
from node.runtime.supervisor import LAST_WAIT, STABLE_AFTER, Supervisor
from node.store.errors import StoreFailedError


class Part:
    """Fails `lasts` seconds after each start, as often as it is told."""

    def __init__(self, error: BaseException, failures: float, *, lasts: float = 0.0, is_ready: bool = True) -> None:
        self.error, self.failures, self.lasts, self.is_ready = error, failures, lasts, is_ready
        self.begun: list[float] = []

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        self.begun.append(trio.current_time())
        if self.is_ready:
            task_status.started()
        await trio.sleep(self.lasts)
        if len(self.begun) <= self.failures:
            raise self.error
        await trio.sleep_forever()


async def test_part_begins_again_later_each_time_and_is_an_alarm_meanwhile(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    supervisor, part = Supervisor(), Part(KeyError("odd"), 9)
    async with trio.open_nursery() as nursery:
        await nursery.start(supervisor.run, "names", part.run)
        await trio.sleep(16)
        [alarm] = supervisor.alarms
        assert alarm == (
            "the part names has failed 5 times, last with KeyError; it restarts in 15 s: "
            "report this with the daemon's log"
        )
        await trio.sleep(600)
        waits = [after - before for before, after in zip(part.begun, part.begun[1:], strict=False)]
        assert waits == pytest.approx([1, 2, 4, 8, 16, 32, *[LAST_WAIT] * 3])
        assert not supervisor.alarms
        assert caplog.text.count("KeyError: 'odd'") == 9
        nursery.cancel_scope.cancel()


async def test_part_that_has_worked_for_long_begins_again_soon(autojump_clock: MockClock) -> None:
    supervisor, part = Supervisor(), Part(KeyError("odd"), 5, lasts=STABLE_AFTER)
    async with trio.open_nursery() as nursery:
        await nursery.start(supervisor.run, "names", part.run)
        await trio.sleep(5 * (STABLE_AFTER + 1) + 1)
        assert len(part.begun) == 6
        assert "has failed once" in supervisor.alarms[0]
        nursery.cancel_scope.cancel()


async def test_others_go_on_while_one_fails(autojump_clock: MockClock) -> None:
    supervisor, good, poor = Supervisor(), Part(KeyError(), 0), Part(ExceptionGroup("", [KeyError()]), 100)
    async with trio.open_nursery() as nursery:
        await nursery.start(supervisor.run, "agent", good.run)
        await nursery.start(supervisor.run, "names", poor.run)
        await trio.sleep(600)
        assert (len(good.begun), len(poor.begun)) == (1, 15)
        assert "last with KeyError" in supervisor.alarms[0]
        nursery.cancel_scope.cancel()


def in_group(error: Exception) -> Exception:
    return ExceptionGroup("", [KeyError("odd"), ExceptionGroup("", [error])])


@pytest.mark.parametrize("wrap", [lambda error: error, in_group], ids=["bare", "in a group"])
@pytest.mark.parametrize(
    "error", [CannotRunError("port taken"), StoreFailedError(Path("log"), "no space left"), MemoryError()], ids=repr
)
async def test_error_that_says_this_host_cannot_run_ends_the_daemon(
    autojump_clock: MockClock, error: Exception, wrap: Callable[[Exception], Exception]
) -> None:
    part, seen = Part(wrap(error), 1, lasts=1), []
    try:
        async with trio.open_nursery() as nursery:
            await nursery.start(Supervisor().run, "names", part.run)
    except* type(error) as errors:
        seen.append(errors)
    assert len(seen) == len(part.begun) == 1


async def test_part_that_does_not_even_start_ends_the_daemon(autojump_clock: MockClock) -> None:
    part = Part(KeyError("odd"), 1, is_ready=False)
    with pytest.raises(ExceptionGroup) as raised:
        async with trio.open_nursery() as nursery:
            await nursery.start(Supervisor().run, "names", part.run)
    assert raised.group_contains(KeyError, match="odd")
    assert len(part.begun) == 1


async def test_part_that_fails_while_it_is_cancelled_is_logged_and_ends(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    async def fail_at_the_end() -> None:
        try:
            await trio.sleep_forever()
        finally:
            raise KeyError("odd")

    async def run(*, task_status: trio.TaskStatus[None]) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(fail_at_the_end)
            nursery.start_soon(trio.sleep_forever)
            task_status.started()

    supervisor = Supervisor()
    async with trio.open_nursery() as nursery:
        await nursery.start(supervisor.run, "names", run)
        nursery.cancel_scope.cancel()
    assert "KeyError: 'odd'" in caplog.text
    assert not supervisor.alarms


async def test_part_that_returns_is_not_begun_again(autojump_clock: MockClock) -> None:
    begun = []

    async def run(*, task_status: trio.TaskStatus[None]) -> None:
        begun.append(1)
        task_status.started()

    async with trio.open_nursery() as nursery:
        await nursery.start(Supervisor().run, "names", run)
    assert begun == [1]
