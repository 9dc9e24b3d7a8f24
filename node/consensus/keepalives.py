"""Sends Raft keepalives during long disk writes, so that a slow disk causes no election."""

from collections.abc import Callable
from math import inf

import trio

DISK_TIMEOUT = 2.0
"""Seconds for which a leader sends keepalives while it waits for its disk.  Then another voter may lead."""


class Keepalives:
    """The keepalive timer.  It is parked between writes, so that it does not wake an idle node."""

    def __init__(self, heartbeat_interval: float) -> None:
        self._interval = heartbeat_interval / 2
        """Half, since the last heartbeat may be a whole interval old when a write begins."""
        self._saving_since = inf
        self._until_write = trio.lowlevel.ParkingLot()

    def begin_write(self) -> None:
        """Note that a disk write begins. Keepalives are sent until `end_write`, for at most DISK_TIMEOUT."""
        self._saving_since = trio.current_time()
        self._until_write.unpark_all()

    def end_write(self) -> None:
        self._saving_since = inf

    async def run(
        self, send: Callable[[], None], *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Call `send` during long writes, until cancelled."""
        task_status.started()
        while True:
            if self._saving_since == inf:
                await self._until_write.park()
            await trio.sleep(self._interval)
            if 0 <= trio.current_time() - self._saving_since < DISK_TIMEOUT:
                send()
