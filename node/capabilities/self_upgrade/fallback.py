"""Rolls back an upgrade to a later format once it has failed, since changes pause until all hosts run one release.

Every host does this, and not the leader: that may run an earlier release, which does not.
"""

import logging
from dataclasses import dataclass, field

import trio

from node.capabilities.self_upgrade.upgrader import READ_TIMEOUT, LinearizableReplica
from node.commands import RollBackClusterUpgrade
from node.model import RefusedError
from node.parts import Part
from node.plan.barrier import must_roll_back
from node.replica_ports import Unavailable
from node.runtime.wakeup import Wakeup

SHOW_FAILURE = 3.0
"""Seconds for which the failure stays in the state, so that a command that follows the upgrade reports it."""

log = logging.getLogger("corral.upgrade")


@dataclass(slots=True, eq=False)
class UpgradeFallback:
    """Asks for the rollback; the upgraders carry it out."""

    replica: LinearizableReplica
    wakeup: Wakeup = field(default_factory=Wakeup)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("upgrade fallback", self.run, wakes_on=("cluster",), wake=self.wakeup.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Watch upgrades until cancelled."""
        task_status.started()
        while True:
            while must_roll_back(self.replica.state) and self.replica.consensus.node not in self.replica.workers:
                await trio.sleep(SHOW_FAILURE)
                await self._roll_back()
            await self.wakeup.wait(at_most=300.0)

    async def _roll_back(self) -> None:
        try:
            await self.replica.linearizable_read(READ_TIMEOUT)
            if must_roll_back(self.replica.state) and (upgrade := self.replica.state.cluster.upgrade):
                log.error(
                    "all hosts return to their previous release, since the upgrade has failed: %s", upgrade.message
                )
                await self.replica.submit(RollBackClusterUpgrade())
        except (RefusedError, Unavailable) as error:
            log.debug("the rollback has to wait: %s", error)
