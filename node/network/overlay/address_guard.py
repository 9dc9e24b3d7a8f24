"""Reconciler for the bridge's firewall: binds each container's addresses to its port, and enforces the network policy.

The ports follow the engine's list of containers and not the reports in the state, so this works without a leader.
node.plan.host.bridge_rules explains the rules.
"""

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Protocol

import trio

from node.model import Host, State, host_of_node
from node.parts import Part
from node.plan.host.bridge_rules import BridgeLink, BridgeRules
from node.plan.host.isolation import HostIsolation, has_isolated_stacks, plan_isolation
from node.ports import EngineContainer, EngineError, Offload, Replica, StreamingEngine
from node.runtime.wakeup import Wakeup
from protocol.ids import NodeId

MAX_ROUND_INTERVAL = 60.0
RETRY_AFTER = 2.0
MIN_ROUND_INTERVAL = 0.05
LOAD_TIMEOUT = 10.0
"""Seconds that a metadata request or the start of a container waits for the rules."""
CATCH_UP_POLL = 0.25
"""Seconds between two checks of whether this node has caught up with the cluster state."""
ADVICE = "run `node doctor`, and check that the kernel has nftables for bridges"

log = logging.getLogger("corral.overlay")

ContainerRun = tuple[str, int | None]
"""One run of a container: its Docker id and start time. Each run has a new bridge port."""


class Bridge(Protocol):
    """The host's side of the bridge."""

    async def listen(self) -> trio.abc.Listener[trio.abc.Stream]:
        """Open the port of the metadata server, or raise OSError."""

    async def has_rules(self) -> bool:
        """Whether rules are loaded, perhaps by an earlier daemon."""

    async def find_ports(self, pids: Collection[int]) -> tuple[BridgeLink, Mapping[int, BridgeLink]] | None:
        """Return the bridge, and by PID the ports that lead to the processes; None without a bridge. Raises OSError."""

    async def load(self, rules: BridgeRules) -> bool:
        """Replace the rules atomically.  Return False if the overlay is not applied.  Raises OSError."""

    async def watch(self, wake: Callable[[], None]) -> None:
        """Call `wake` when rules may have changed."""


@dataclass(slots=True, eq=False)
class AddressGuard:
    """The loop that keeps the bridge's rules up to date."""

    me: NodeId
    replica: Replica
    engine: StreamingEngine
    bridge: Bridge
    offload: Offload
    is_current: Callable[[], bool] = lambda: True
    """Returns whether this node has caught up with the cluster state since it started."""
    wakeup: Wakeup = field(default_factory=Wakeup)
    problem: str | None = None
    """Why the rules could not be loaded, or None."""
    _is_urgent: bool = False
    """Whether a container needs new rules, even if they come from a stale state."""
    _loaded: BridgeRules | None = None
    _running: Mapping[str, ContainerRun] | None = None
    """By uuid; None until the engine has listed its containers."""
    _pids: dict[ContainerRun, int] = field(default_factory=dict)
    _next_round: trio.Event = field(default_factory=trio.Event)
    """Set at the end of the next round that has not begun yet."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "address guard",
            self.run,
            wakes_on=("containers", "services", "stacks", "hosts"),
            wake=self.wakeup.set,
            alarms=self._alarms,
        )

    def _alarms(self) -> tuple[str, ...]:
        effects = "containers are not isolated here, can forge addresses, and get no metadata"
        return (f"{effects}: {self.problem}; {ADVICE}",) if self.problem else ()

    def note(self, containers: Iterable[EngineContainer]) -> None:
        """Record the engine's latest container list, and wake the loop if the running containers have changed."""
        running = {one.uuid: (one.external_id, one.started) for one in containers if one.status == "running"}
        if running != self._running:
            self._is_urgent |= self._running is not None
            self._running = running
            self.wakeup.set()

    async def cover(self, address: str) -> bool:
        """Wait until the rules protect `address` for the metadata server. Return False after LOAD_TIMEOUT."""
        self._is_urgent = True
        with trio.move_on_after(LOAD_TIMEOUT):
            while self._loaded is None or address not in self._loaded.addresses:
                if self.problem is None:
                    self.wakeup.set()
                await self._next_round.wait()
            return True
        return False

    async def prepare_start(self) -> None:
        """Wait until the rules match the current state, and reserve no address for a container that has stopped.

        Raises EngineError if they cannot be loaded while a stack is isolated: the new container might be unprotected,
        or inherit the access of its address's previous owner.
        """
        self._is_urgent = True
        with trio.move_on_after(LOAD_TIMEOUT):
            self.wakeup.set()
            await self._next_round.wait()
            if self._loaded is not None:
                return
        host = host_of_node(self.replica.state, self.me)
        if host and has_isolated_stacks(self.replica.state, host.environment_id):
            why = self.problem or "the network is not ready"
            raise EngineError("failed", f"the firewall rules for isolated stacks are not loaded: {why}; {ADVICE}")

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep the rules until cancelled."""
        task_status.started()
        # The rules of an earlier daemon may be newer than the state that this one starts with.
        has_rules = await self.bridge.has_rules()
        while has_rules and not (self.is_current() or self._is_urgent):
            await self.wakeup.wait(at_most=CATCH_UP_POLL)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.bridge.watch, self.wakeup.set)
            while True:
                wait = MAX_ROUND_INTERVAL if await self._run_round() else RETRY_AFTER
                await self.wakeup.wait(at_most=wait, min_interval=MIN_ROUND_INTERVAL)

    async def _run_round(self) -> bool:
        """Load the rules; return whether they bind all containers that run."""
        this_round, self._next_round = self._next_round, trio.Event()
        state, running, loaded, is_complete = self.replica.state, self._running, None, False
        host = host_of_node(state, self.me)
        try:
            if running is not None and host is not None and host.subnet:
                loaded, is_complete = await self._load(state, host, running)
            self.problem = None
        except OSError as error:
            if str(error) != self.problem:
                log.warning("the firewall rules of the containers' bridge are not loaded: %s", error)
            self.problem = str(error)
        finally:
            self._loaded = loaded
            this_round.set()
        return is_complete

    async def _load(
        self, state: State, host: Host, running: Mapping[str, ContainerRun]
    ) -> tuple[BridgeRules | None, bool]:
        """Return the rules that were loaded, or None without an overlay, and whether they bind all containers."""
        own = (row for row in state.containers.values() if row.host_id == host.id and row.removed is None)
        addresses = {row.uuid: row.address for row in own if row.address is not None}
        runs = {running[uuid]: address for uuid, address in addresses.items() if uuid in running}
        self._pids = {run: pid for run, pid in self._pids.items() if run in runs}
        for run in sorted(runs.keys() - self._pids.keys()):
            # The container has ended or Docker hangs; the next round tries again.
            with suppress(EngineError), trio.move_on_after(RETRY_AFTER):
                self._pids[run] = (await self.engine.find_network(run[0])).pid
        if (found := await self.bridge.find_ports({*self._pids.values()})) is None:
            return None, False
        bridge, ports = found
        has_policy = has_isolated_stacks(state, host.environment_id)
        rules = BridgeRules(
            bridge=bridge,
            network=state.cluster.overlay_network,
            subnet=host.subnet,
            addresses=frozenset(addresses.values()),
            ports={runs[run]: ports[pid] for run, pid in self._pids.items() if pid in ports},
            isolation=await self.offload(plan_isolation, state, host) if has_policy else HostIsolation(),
        )
        return (rules, len(ports) == len(runs)) if await self.bridge.load(rules) else (None, False)
