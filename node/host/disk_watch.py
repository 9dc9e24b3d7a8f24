"""Disk monitor: reports when Docker's disk is nearly full, and garbage-collects unused images that Corral pulled.

Level-triggered; node.plan.host.disk decides.  A restart of the daemon resets the grace period of unused images.
"""

import logging
from dataclasses import dataclass, field

import trio

from node.commands import ReportHost
from node.consensus.driver import Consensus
from node.model import Host, RefusedError, host_of_node
from node.parts import Part
from node.plan.host.disk import find_unneeded, is_nearly_full, pick_removals
from node.ports import Engine, EngineError
from node.replica_ports import Unavailable
from node.runtime.slices import in_slices
from protocol.ids import NodeId

SPACE_CHECK_INTERVAL = 10.0
"""Seconds between two measurements of the free disk space."""
IMAGE_CLEANUP_INTERVAL = 300.0
"""Seconds between two searches for unused images."""

log = logging.getLogger("corral.images")


@dataclass(slots=True, eq=False)
class DiskWatch:
    """The loop that keeps `Host.disk_is_full` up to date and removes unused images."""

    me: NodeId
    consensus: Consensus
    engine: Engine
    _is_full: bool = False
    _images_at: float = 0.0
    _unneeded_since: dict[str, float] = field(default_factory=dict)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("disk watch", self.run)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check the disk periodically until cancelled."""
        task_status.started()
        while True:
            for step in (self._report_space, self._remove_images):
                try:
                    if (host := host_of_node(self.consensus.state, self.me)) is not None:
                        await step(host)
                except (EngineError, RefusedError, Unavailable) as error:
                    log.debug("the disk is looked at again later: %s", error)
            await trio.sleep(SPACE_CHECK_INTERVAL)

    async def _report_space(self, host: Host) -> None:
        space = await self.engine.disk_space()
        self._is_full = space is not None and is_nearly_full(space, was_full=host.disk_is_full)
        if self._is_full != host.disk_is_full:
            await self.consensus.submit(ReportHost(node=self.me, disk_is_full=self._is_full))

    async def _remove_images(self, host: Host) -> None:
        now = trio.current_time()
        # An old state does not know what new services need.
        if now < self._images_at or not self.consensus.is_current:
            return
        self._images_at = now + IMAGE_CLEANUP_INTERVAL
        pulled = await self.engine.list_pulled()
        unneeded = await in_slices(find_unneeded(self.consensus.state, host.environment_id, pulled)) if pulled else []
        self._unneeded_since = {each: self._unneeded_since.get(each, now) for each in unneeded}
        for image_id in pick_removals(self._unneeded_since, now, is_full=self._is_full):
            try:
                if await self.engine.remove_pulled(image_id):
                    log.info("removed the image %s: no container or version needs it", image_id)
            except EngineError as error:
                log.debug("the image %s stays: %s", image_id, error)
