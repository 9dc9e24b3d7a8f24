"""An alarm that is set many times rings once, at the time that was set last."""

from collections import Counter
from math import inf

import pytest
import trio
from trio.testing import MockClock

from node.runtime.alarm import DeadlineTimer


@pytest.mark.parametrize(
    ("settings", "rings"),
    [
        ([(0.0, 5.0)], [5.0]),
        ([(0.0, 5.0), (1.0, 3.0)], [3.0]),
        ([(0.0, 5.0), (1.0, 9.0)], [9.0]),
        ([(0.0, 5.0), (1.0, inf)], []),
        ([(0.0, 5.0), (6.0, 2.0), (7.0, 8.0)], [5.0, 6.0, 8.0]),
        ([(0.0, 1.0), (0.5, 2.0), (1.5, 3.0), (2.5, 2.7)], [2.7]),
    ],
)
async def test_alarm_rings_when_it_was_set_to_last(
    settings: list[tuple[float, float]], rings: list[float], autojump_clock: MockClock
) -> None:
    start, rung = trio.current_time(), list[float]()
    alarm = DeadlineTimer(lambda: rung.append(round(trio.current_time() - start, 3)))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(alarm.run)
        for at, due in settings:
            await trio.sleep_until(start + at)
            alarm.set(start + due)
        await trio.sleep(20)
        nursery.cancel_scope.cancel()
    assert rung == rings


class Steps(trio.abc.Instrument):
    """Counts the steps of all tasks by name."""

    def __init__(self) -> None:
        self.of = Counter[str]()

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        self.of[task.name] += 1


async def test_alarm_that_is_put_off_all_the_time_never_wakes(autojump_clock: MockClock) -> None:
    steps, alarm = Steps(), DeadlineTimer(lambda: None)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(alarm.run, name="alarm")
        trio.lowlevel.add_instrument(steps)
        for _ in range(500):
            alarm.set(trio.current_time() + 0.01)
            await trio.sleep(0.002)
        nursery.cancel_scope.cancel()
    assert steps.of["alarm"] <= 2


async def test_alarm_that_is_put_off_by_each_heartbeat_never_wakes(autojump_clock: MockClock) -> None:
    steps, alarm = Steps(), DeadlineTimer(lambda: None)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(alarm.run, name="alarm")
        trio.lowlevel.add_instrument(steps)
        for _ in range(50):
            alarm.set(trio.current_time() + 0.7)
            await trio.sleep(0.25)
        nursery.cancel_scope.cancel()
    assert steps.of["alarm"] <= 2
