"""Database monitor: raises an alarm while two servers run on one data directory, whoever has started them.

Corral's start rules do not apply to `docker start` or `docker compose up`. The monitor stops neither server: only the
operator knows which of them the clients use.
"""

import logging
from collections.abc import Sequence
from dataclasses import dataclass

import trio

from node.parts import Part
from node.ports import Engine, EngineError

POLL_INTERVAL = 15.0
"""Seconds between two scans of the host's processes."""

log = logging.getLogger(__name__)


@dataclass(slots=True, eq=False)
class DatabaseWatch:
    """The loop that looks for database servers with the same data directory."""

    engine: Engine
    _groups: Sequence[Sequence[str]] = ()

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("database watch", self.run, alarms=self.alarms)

    def alarms(self) -> list[str]:
        """Return one alarm for all findings, so that they cannot crowd out the host's other alarms."""
        if not self._groups:
            return []
        return [
            "TWO DATABASE SERVERS run on one data directory, which corrupts it; stop one of these containers now, then"
            f" check the data or restore a backup: {'; '.join(' and '.join(each) for each in self._groups)}"
        ]

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Scan periodically until cancelled. The last result stands while Docker does not answer."""
        task_status.started()
        while True:
            await trio.sleep(POLL_INTERVAL)
            try:
                groups = await self.engine.find_second_servers()
            except EngineError as error:
                log.debug("the scan for database servers has failed: %s", error)
                continue
            is_new, self._groups = groups != self._groups, groups
            if is_new and groups:
                log.error("%s", *self.alarms())  # The damage outlasts the alarm.
