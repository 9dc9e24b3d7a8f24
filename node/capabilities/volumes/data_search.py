"""Searches all hosts once, after the feature level has risen to 5, for the data whose records level 4 has erased.

The copies that exist are recorded as data that was left on their hosts, so the usual rules apply to them from then on.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import groupby
from math import inf

import trio

from node.capabilities.volumes.inventory import VolumeInventory
from node.commands import FinishDataSearch
from node.lists import abbreviate
from node.model import RefusedError, State
from node.parts import Part
from node.ports import Replica, Unavailable
from node.runtime.slices import in_slices
from node.runtime.wakeup import Wakeup
from node.state.resources.volume_copies import find_copies
from node.state.rules.unrecorded_data import UnrecordedData, find_unrecorded_data, plan_forget, plan_record

RETRY_INTERVAL = 10.0
"""Seconds between attempts while the search is unfinished."""
NAMES_PER_REQUEST = 100
MAX_NAMED_HOSTS = 5


@dataclass(slots=True, eq=False)
class DataSearch:
    """Runs the search while this node is the leader and the state has `Cluster.awaits_data_search`."""

    replica: Replica
    inventory: VolumeInventory
    _wakeup: Wakeup = field(default_factory=Wakeup)
    _alarms: tuple[str, ...] = ()

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        wake, alarms = self._wakeup.set, lambda: self._alarms
        return Part("data search", self.run, wakes_on=("cluster", "group"), wake=wake, alarms=alarms)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Attempt the search whenever it is due, until cancelled."""
        task_status.started()
        while True:
            view, is_awaited = self.replica.consensus, self.replica.state.cluster.awaits_data_search
            why = await self.attempt() if is_awaited and view.leader == view.node else None
            self._alarms = (f"the search for data that release 0.4 has not recorded waits: {why}",) if why else ()
            await self._wakeup.wait(at_most=RETRY_INTERVAL if is_awaited else inf, min_interval=1.0)

    async def attempt(self) -> str | None:
        """Record the copies that the hosts report, and finish the search. Return why it is unfinished, or None."""
        state, obstacles = self.replica.state, list[str]()
        wanted = sorted(await in_slices(find_unrecorded_data(state)), key=lambda each: each.service.environment_id)
        try:
            for environment_id, group in groupby(wanted, key=lambda each: each.service.environment_id):
                if why := await self._search_environment(state, environment_id, list(group)):
                    obstacles.append(why)
            if not obstacles:
                await self.replica.submit(FinishDataSearch())
        except (RefusedError, Unavailable) as error:
            return str(error)
        return next(iter(obstacles), None)

    async def _search_environment(
        self, state: State, environment_id: int, wanted: Sequence[UnrecordedData]
    ) -> str | None:
        """Nothing is recorded unless all hosts answer: a single known copy would count as the only one."""
        members = (each for each in state.hosts.values() if each.environment_id == environment_id)
        hosts = [each for each in members if each.removed is None and not each.is_placeholder]
        listed = await in_slices(find_copies(state, environment_id))
        for start in range(0, len(wanted), NAMES_PER_REQUEST):
            batch = wanted[start : start + NAMES_PER_REQUEST]
            replies = await self.inventory.find(hosts, {each.name for each in batch})
            if silent := [host.name for host in hosts if host.id not in replies]:
                return f"no answer from {abbreviate(silent, MAX_NAMED_HOSTS)}; see `node host ls`"
            for data in batch:
                copies = [(host, copy) for host in hosts if (copy := replies[host.id].get(data.name))]
                holders = (host for host, copy in copies if copy.size_bytes != 0)
                empty, users = (host for host, copy in copies if copy.size_bytes == 0), listed.get(data.name, {})
                commands = (plan_record(state, data, holders, users), *plan_forget(data, empty, users))
                for command in filter(None, commands):
                    await self.replica.submit(command)
        return None
