"""Anti-spoofing for the metadata server: firewall rules that bind each container's IP address to its bridge port.

The rules are loaded only once a container requests metadata or needs an API key.  They follow the engine's list of
containers and not the reports in the state, so this works without a leader.
"""

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Protocol

import trio

from node.model import Container, host_of_node
from node.parts import Part
from node.ports import EngineContainer, EngineError, Replica, StreamingEngine
from node.runtime.wakeup import Wakeup
from node.state.rules.privileges import requests_api_key
from protocol.ids import NodeId

MAX_ROUND_INTERVAL = 60.0
RETRY_AFTER = 2.0
MIN_ROUND_INTERVAL = 0.05
COVER_TIMEOUT = 10.0
"""Seconds that `AddressGuard.cover` waits for the rules."""

log = logging.getLogger("corral.metadata")

ContainerRun = tuple[str, int | None]
"""One run of a container: its Docker id and start time. Each run has a new bridge port."""


class MetadataNetwork(Protocol):
    """The host's side of the bridge."""

    async def listen(self) -> trio.abc.Listener[trio.abc.Stream]:
        """Open the port of the metadata server, or raise OSError."""

    async def has_rules(self) -> bool:
        """Whether rules are loaded, perhaps by an earlier daemon."""

    async def guard(self, addresses: Collection[str], processes: Mapping[int, str]) -> None:
        """Load rules that reserve each of `addresses` for its own container. Raises OSError.

        `processes` maps the PID of each running container to the address that it may send from.
        """

    async def watch(self, wake: Callable[[], None]) -> None:
        """Call `wake` when rules may have changed."""


@dataclass(slots=True, eq=False)
class AddressGuard:
    """The loop that keeps the bridge's anti-spoofing rules up to date."""

    me: NodeId
    replica: Replica
    engine: StreamingEngine
    network: MetadataNetwork
    wakeup: Wakeup = field(default_factory=Wakeup)
    problem: str | None = None
    """Why the rules could not be loaded, or None."""
    _is_needed: bool = False
    _guarded: frozenset[str] = frozenset()
    _running: Mapping[str, ContainerRun] | None = None
    """By uuid; None until the engine has listed its containers."""
    _pids: dict[ContainerRun, int] = field(default_factory=dict)
    _loaded: trio.Event = field(default_factory=trio.Event)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("address guard", self.run, wakes_on=("own containers",), wake=self.wakeup.set, alarms=self._alarms)

    def _alarms(self) -> tuple[str, ...]:
        advice = "run `node doctor`, and see that the kernel has nftables for bridges"
        return (f"containers get no metadata and no API here: {self.problem}; {advice}",) if self.problem else ()

    def note(self, containers: Iterable[EngineContainer]) -> None:
        """Record the engine's latest container list, and wake the loop if the running containers have changed."""
        running = {one.uuid: (one.external_id, one.started) for one in containers if one.status == "running"}
        if running != self._running:
            self._running = running
            self.wakeup.set()

    async def cover(self, address: str) -> bool:
        """Request the rules, and wait until they protect `address`. Return False after COVER_TIMEOUT."""
        self._is_needed = True
        with trio.move_on_after(COVER_TIMEOUT):
            while address not in self._guarded:
                if self.problem is None:
                    self.wakeup.set()
                await self._loaded.wait()
            return True
        return False

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep the rules until cancelled."""
        task_status.started()
        # Rules of an earlier daemon would keep restarted containers from asking.
        self._is_needed = await self.network.has_rules() or self._is_needed
        while not (self._is_needed or any(requests_api_key(row.launch.labels) for row in self._own_rows())):
            await self.wakeup.wait(at_most=MAX_ROUND_INTERVAL, min_interval=MIN_ROUND_INTERVAL)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.network.watch, self.wakeup.set)
            while True:
                wait = MAX_ROUND_INTERVAL if await self._attempt() else RETRY_AFTER
                await self.wakeup.wait(at_most=wait, min_interval=MIN_ROUND_INTERVAL)

    def _own_rows(self) -> list[Container]:
        state = self.replica.state
        host = host_of_node(state, self.me)
        return [row for row in state.containers.values() if host and row.host_id == host.id and row.removed is None]

    async def _attempt(self) -> bool:
        """Load the rules; return whether they have all containers that run."""
        if (running := self._running) is None:
            return False
        addresses = {row.uuid: row.address for row in self._own_rows() if row.address is not None}
        runs = {running[uuid]: address for uuid, address in addresses.items() if uuid in running}
        self._pids = {run: pid for run, pid in self._pids.items() if run in runs}
        for run in sorted(runs.keys() - self._pids.keys()):
            with suppress(EngineError):  # It has ended, or the next round finds it.
                self._pids[run] = (await self.engine.find_network(run[0])).pid
        guarded = frozenset(addresses.values())
        try:
            await self.network.guard(guarded, {pid: runs[run] for run, pid in self._pids.items()})
        except OSError as error:
            if str(error) != self.problem:
                log.warning("the addresses of containers are not guarded: %s", error)
            self._guarded, self.problem = frozenset(), str(error)
        else:
            self._guarded, self.problem = guarded, None
            self._loaded.set()
            self._loaded = trio.Event()
        return self.problem is None and len(self._pids) == len(runs)
