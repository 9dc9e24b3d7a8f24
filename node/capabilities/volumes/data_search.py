"""Searches all hosts once, after the feature level has risen to 5, for the data whose records level 4 has erased.

The copies that exist are recorded as data that was left on their hosts, so the usual rules apply to them from then on.
"""

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, field
from itertools import groupby
from math import inf

import trio

from node.capabilities.volumes.inventory import VolumeInventory
from node.commands import FinishDataSearch
from node.lists import abbreviate
from node.model import RefusedError, State
from node.parts import Part
from node.ports import EngineVolume, Replica, Unavailable
from node.runtime.slices import in_slices
from node.runtime.wakeup import Wakeup
from node.state.resources.volume_copies import find_copies
from node.state.resources.volumes import is_folder
from node.state.rules.unrecorded_data import (
    UnrecordedData,
    find_unrecorded_data,
    plan_forget,
    plan_mark,
    plan_record,
)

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
                copies = {host.id: copy for host in hosts if (copy := replies[host.id].get(data.name))}
                await self._record(state, data, copies, listed.get(data.name, {}))
        return None

    async def _record(
        self, state: State, data: UnrecordedData, copies: Mapping[int, EngineVolume], users: Mapping[int, Set[int]]
    ) -> None:
        """Record the `copies` of `data`, except the blank ones. `copies` and their known `users` are by host id."""
        blank = [host_id for host_id, copy in copies.items() if _is_blank(copy, users.get(host_id))]
        holders = [state.hosts[host_id] for host_id in copies.keys() - blank]
        for command in filter(None, (plan_mark(data, holders), plan_record(state, data, holders, users))):
            await self.replica.submit(command)
        for forget in plan_forget(self.replica.state, data, blank):
            await self.replica.submit(forget)


def _is_blank(copy: EngineVolume, users: Set[int] | None) -> bool:
    """Whether a copy is an empty folder, or an empty volume of only global services, which leave one on each host.

    Any other empty volume may be a service's current data. `users` is None if the copy has no record or container.
    """
    return copy.size_bytes == 0 and (is_folder(copy.name) or users == set())
