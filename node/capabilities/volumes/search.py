"""On the leader, asks the hosts for the volumes that containers are about to bind, and records the answers."""

from contextlib import suppress
from dataclasses import dataclass, field
from math import inf

import trio

from node.capabilities.volumes.inventory import VolumeInventory
from node.capabilities.volumes.plan.search import search_commands, wanted_names
from node.consensus.driver import Consensus
from node.model import RefusedError
from node.parts import Part
from node.replica_ports import Unavailable
from node.runtime.slices import in_slices
from node.runtime.wakeup import Wakeup

REPEAT_AFTER = 2.0
"""Seconds after which the hosts are asked again for a name that is still not bound."""
IDLE_FACTOR = 9
"""The least pause between two looks at the state, as a multiple of the last one's duration."""


@dataclass(slots=True, eq=False)
class VolumeSearch:
    """The loop that keeps the unbound rows of volumes current."""

    consensus: Consensus
    inventory: VolumeInventory
    _wakeup: Wakeup = field(default_factory=Wakeup)
    _asked: dict[int, tuple[set[str], float]] = field(default_factory=dict)
    """Environment id → the names of its last search, and when to repeat that."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "volume search", self.run, wakes_on=("services", "containers", "volumes", "group"), wake=self._wakeup.set
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Search whenever this node leads, until cancelled. A slow host delays only its own environment."""
        self._asked.clear()
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                began = trio.current_time()
                wanted = await in_slices(wanted_names(self.consensus.state)) if self.consensus.is_leader else {}
                now = trio.current_time()
                self._asked = {key: last for key, last in self._asked.items() if now < last[1]}
                for environment_id, names in wanted.items():
                    last, due = self._asked.get(environment_id, (None, now))
                    if last is None or (due < inf and names != last):
                        self._asked[environment_id] = names, inf
                        nursery.start_soon(self._search, environment_id, names)
                await trio.sleep(IDLE_FACTOR * (now - began))
                await self._wakeup.wait(at_most=REPEAT_AFTER if wanted else inf)

    async def _search(self, environment_id: int, names: set[str]) -> None:
        rows = self.consensus.state.hosts.values()
        hosts = [row for row in rows if row.environment_id == environment_id and row.removed is None and row.up]
        replies = await self.inventory.find(hosts, names) if names else {}
        with suppress(Unavailable, RefusedError):  # The next search tries again.
            for command in list(search_commands(self.consensus.state, environment_id, names, replies)):
                await self.consensus.submit(command)
        self._asked[environment_id] = names, trio.current_time() + REPEAT_AFTER
        self._wakeup.set()
