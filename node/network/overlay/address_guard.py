"""Reconciler for the bridge's firewall: binds each container's addresses to its port, and enforces the network policy.

The ports follow the engine's list of containers and not the reports in the state, so this works without a leader.
node.plan.host.bridge_rules explains the rules.

The hosts at both ends filter. The one that started the newer container knew of both, so a reused address inherits no
access even while the other daemon is down.
"""

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

import trio

from node.model import Host, State, host_of_node
from node.parts import Part
from node.plan.host.bridge_rules import BridgeLink, BridgeRules
from node.plan.host.isolation import HostIsolation, has_isolated_stacks, plan_isolation
from node.ports import EngineContainer, EngineError, Offload
from node.replica_ports import Replica
from node.runtime.wakeup import Wakeup
from protocol.ids import NodeId

MAX_ROUND_INTERVAL = 60.0
RETRY_AFTER = 2.0
MIN_ROUND_INTERVAL = 0.05
LOAD_TIMEOUT = 10.0
"""Seconds that a metadata request or the start of a container waits for the rules."""
UNBOUND_ALARM_DELAY = 30.0
"""Seconds after which a running container without a bound port is reported."""
CATCH_UP_POLL = 0.25
"""Seconds between two checks of whether this node has caught up with the cluster state."""
ADVICE = "run `node doctor`, and check that the kernel has nftables for bridges"

log = logging.getLogger("corral.overlay")


class ContainerRun(NamedTuple):
    """One run of a container on the overlay. Each run has a new bridge port."""

    uuid: str
    started: int | None
    mac: str


FoundPorts = tuple[BridgeLink, Mapping[ContainerRun, BridgeLink]]
"""The bridge, and the ports of containers."""


class Bridge(Protocol):
    """The host's side of the bridge."""

    async def listen(self) -> trio.abc.Listener[trio.abc.Stream]:
        """Open the port of the metadata server, or raise OSError."""

    async def has_rules(self) -> bool:
        """Whether rules are loaded, perhaps by an earlier daemon."""

    async def find_ports(self, runs: Collection[ContainerRun]) -> FoundPorts | None:
        """Return the bridge and the ports of running containers; None without a bridge. Raises OSError."""

    async def load(self, rules: BridgeRules) -> bool:
        """Replace the rules atomically.  Return False if the overlay is not applied.  Raises OSError."""

    async def watch(self, wake: Callable[[], None]) -> None:
        """Call `wake` when rules may have changed."""


@dataclass(slots=True, eq=False)
class AddressGuard:
    """The loop that keeps the bridge's rules up to date."""

    me: NodeId
    replica: Replica
    bridge: Bridge
    offload: Offload
    is_current: Callable[[], bool] = lambda: True
    """Returns whether this node has caught up with the cluster state since it started."""
    wakeup: Wakeup = field(default_factory=Wakeup)
    problem: str | None = None
    """Why the rules could not be loaded, or None."""
    _is_urgent: bool = False
    """Whether a container starts and needs new rules, even if they come from a stale state."""
    _keeps_earlier_rules: bool = False
    _loaded: BridgeRules | None = None
    _running: frozenset[ContainerRun] | None = None
    """None until the engine has listed its containers."""
    _unbound_since: dict[ContainerRun, float] = field(default_factory=dict)
    _overdue: str = ""
    """The name of a container whose port has not been found for UNBOUND_ALARM_DELAY, if there is one."""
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
        if self._overdue and not self.problem:
            return (
                f"the bridge port of {self._overdue} is not found, so it reaches no isolated container: restart it",
            )
        effects = "containers are not isolated here, can forge addresses, and get no metadata"
        return (f"{effects}: {self.problem}; {ADVICE}",) if self.problem else ()

    def note(self, containers: Iterable[EngineContainer]) -> None:
        """Record the engine's latest container list, and wake the loop if the running containers have changed."""
        connected = (one for one in containers if one.status == "running" and one.overlay_mac)
        running = frozenset(ContainerRun(one.uuid, one.started, one.overlay_mac) for one in connected)
        if running != self._running:
            self._is_urgent |= self._running is not None and not running <= self._running
            self._running = running
            self.wakeup.set()

    async def cover(self, address: str) -> bool:
        """Wait until the rules protect `address` for the metadata server. Return False after LOAD_TIMEOUT."""
        if self._keeps_earlier_rules:
            return True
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
        self._keeps_earlier_rules = await self.bridge.has_rules()
        while self._keeps_earlier_rules and not (self.is_current() or self._is_urgent):
            await self.wakeup.wait(at_most=CATCH_UP_POLL)
        self._keeps_earlier_rules = False
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.bridge.watch, self.wakeup.set)
            while True:
                wait = MAX_ROUND_INTERVAL if await self._run_round() else RETRY_AFTER
                await self.wakeup.wait(at_most=wait, min_interval=MIN_ROUND_INTERVAL)

    async def _run_round(self) -> bool:
        """Load the rules; return whether they bind all containers that run."""
        this_round, self._next_round = self._next_round, trio.Event()
        state, running, loaded = self.replica.state, self._running, None
        host = host_of_node(state, self.me)
        try:
            if running is not None and host is not None and host.subnet:
                loaded = await self._load(state, host, running)
            self.problem = None
        except OSError as error:
            if str(error) != self.problem:
                log.warning("the firewall rules of the containers' bridge are not loaded: %s", error)
            self.problem = str(error)
        finally:
            self._loaded = loaded
            this_round.set()
        return loaded is not None and not self._unbound_since

    async def _load(self, state: State, host: Host, running: Iterable[ContainerRun]) -> BridgeRules | None:
        """Load the rules and return them; None without an overlay."""
        own = {row.uuid: row for row in state.containers.values() if row.host_id == host.id and row.removed is None}
        addresses = {uuid: row.address for uuid, row in own.items() if row.address is not None}
        runs = {run for run in running if run.uuid in addresses}
        if (found := await self.bridge.find_ports(runs)) is None:
            return None
        (bridge, ports), now = found, trio.current_time()
        self._unbound_since = {run: self._unbound_since.get(run, now) for run in runs - ports.keys()}
        overdue = (own[run.uuid] for run, since in self._unbound_since.items() if now - since > UNBOUND_ALARM_DELAY)
        # While Docker does not answer, only the state knows that a container has exited.
        self._overdue = min((row.title for row in overdue if row.seen.status == "running"), default="")
        has_policy = has_isolated_stacks(state, host.environment_id)
        rules = BridgeRules(
            bridge=bridge,
            network=state.cluster.overlay_network,
            subnet=host.subnet,
            addresses=frozenset(addresses.values()),
            ports={addresses[run.uuid]: port for run, port in ports.items()},
            isolation=await self.offload(plan_isolation, state, host) if has_policy else HostIsolation(),
        )
        return rules if await self.bridge.load(rules) else None
