"""Keepalives are sent while a write takes long, and at no other time."""

import trio
from trio.testing import MockClock

from node.consensus.keepalives import DISK_TIMEOUT, Keepalives

HEARTBEAT = 0.25


async def test_only_a_slow_disk_causes_keepalives_and_not_for_ever(autojump_clock: MockClock) -> None:
    keepalives, sent = Keepalives(HEARTBEAT), list[float]()
    async with trio.open_nursery() as nursery:
        await nursery.start(keepalives.run, lambda: sent.append(trio.current_time()))
        keepalives.begin_write()
        await trio.sleep(0.01)
        keepalives.end_write()
        await trio.sleep(1)
        assert not sent
        assert trio.lowlevel.current_statistics().seconds_to_next_deadline == float("inf")
        began = trio.current_time()
        keepalives.begin_write()
        await trio.sleep(2 * DISK_TIMEOUT)
        nursery.cancel_scope.cancel()
    assert sent[0] < began + HEARTBEAT
    assert began + DISK_TIMEOUT - HEARTBEAT < sent[-1] <= began + DISK_TIMEOUT
