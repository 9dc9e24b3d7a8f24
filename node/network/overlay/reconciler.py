"""Overlay reconciler: makes this host's Docker bridge network and overlay match the state, and reports their status.

Level-triggered: changes of hosts, netlink events and a timer wake it; then it reads, compares and repairs.  The overlay
keeps working while the daemon is down.
"""

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace

import trio

from node.consensus.driver import Consensus
from node.model import Host, State, host_of_node
from node.parts import Part
from node.plan.host.overlay_model import OverlayReport, gateway_of
from node.plan.host.peers import render_overlay
from node.ports import Engine, EngineError, NetworkSpec
from node.runtime.wakeup import Wakeup
from protocol.ids import NodeId
lazy from node.network.overlay.overlay import Overlay

# A dataclass evaluates its annotations, which would load a lazy import; an alias defers that.
type _Overlay = Overlay

MAX_ROUND_INTERVAL = 60.0
"""Longest time between two checks of the overlay, in seconds."""
RETRY_AFTER = 2.0
MEASURE_INTERVAL = 30.0
"""Seconds between two measurements of the paths to the other hosts."""
REMOVE_ROUNDS = 5
"""How many times `OverlayLoop.remove` tries to remove the Docker network."""
ATTEMPT_TIMEOUT = 30.0
"""Seconds that stopping the loop waits for its current round before cancelling it, in case Docker hangs."""
NETWORK_NAME = "corral"
BRIDGE = "corral0"

log = logging.getLogger("corral.overlay")


class IncompleteOverlayError(RuntimeError):
    """Some overlay steps have failed.  This is a class of its own because the log quotes only Corral's own errors."""


@dataclass(slots=True, eq=False)
class OverlayLoop:
    """The loop that keeps this host's overlay and Docker network configured as the replicated state requires.

    The event `ready` is set once containers can be attached to the network.
    """

    me: NodeId
    address: Callable[[], str]
    """Returns the address that this host has now."""
    private_key: bytes
    """This host's WireGuard private key."""
    consensus: Consensus
    engine: Engine
    overlay: _Overlay
    on_news: Callable[[], None] = lambda: None
    """Called when the kind of tunnel or the MTU has changed."""
    address_is_own: bool = True
    """Whether `address` is on one of this host's interfaces, unlike a NAT address."""
    wakeup: Wakeup = field(default_factory=Wakeup)
    ready: trio.Event = field(default_factory=trio.Event)
    report: OverlayReport | None = None
    problem: str | None = None
    """Why the overlay is incomplete, for `node status` and `node doctor`."""
    path_mtus: dict[str, int] = field(default_factory=dict)
    """The size of the largest packet that reaches each peer through the tunnel, by the peer's overlay address."""
    _gateways: frozenset[str] = frozenset()
    _new_peers: Wakeup = field(default_factory=Wakeup)
    _loop: trio.CancelScope = field(default_factory=trio.CancelScope)
    _is_ending: bool = False
    _ended: trio.Event = field(default_factory=trio.Event)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("overlay", self.run, wakes_on=("hosts", "own address"), wake=self.wakeup.set)

    def facts(self) -> tuple[str, int]:
        """Return the kind of tunnel and its MTU; empty and 0 while there is none."""
        return (self.report.kind or "", self.report.mtu or 0) if self.report else ("", 0)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Apply the plan until cancelled, or until `remove` is called."""
        self._loop, self._ended = trio.CancelScope(), trio.Event()
        try:
            with self._loop:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._watch)
                    nursery.start_soon(self._measure)
                    task_status.started()
                    while not self._is_ending:
                        wait = MAX_ROUND_INTERVAL if await self._attempt(self._apply) else RETRY_AFTER
                        await self.wakeup.wait(at_most=wait, debounce=0.05)
                    nursery.cancel_scope.cancel()
        finally:
            self._ended.set()

    async def remove(self) -> None:
        """Stop the loop, and remove the overlay and its Docker network. All containers must be gone before the call.

        Raises EngineError if the Docker network still exists after REMOVE_ROUNDS attempts to remove it.
        """
        await self._end()
        failures = 0
        # The engine detaches a container from the network a moment after its removal.
        while not await self._attempt(lambda: self.engine.remove_network(NETWORK_NAME)):
            failures += 1
            if failures == REMOVE_ROUNDS:
                break
            await trio.sleep(RETRY_AFTER)
        if left := (await self.overlay.apply(None)).failures:
            raise EngineError("failed", f"the overlay is not removed completely: {'; '.join(left)}")
        if failures == REMOVE_ROUNDS:
            what = f"the Docker network {NETWORK_NAME} is still here: {self.problem}"
            raise EngineError("failed", f"{what}; `docker network rm {NETWORK_NAME}`")

    async def cut(self) -> None:
        """Stop the loop, and remove the tunnel, routes and rules. Containers keep running on their bridge."""
        await self._end()
        await self.overlay.apply(None)

    async def _end(self) -> None:
        """End the loop, or it would create everything again.

        Wait for its current attempt: the engine carries out a request even if the client has gone, and might create the
        network after its removal.
        """
        self._is_ending = True
        self.wakeup.set()
        with trio.move_on_after(ATTEMPT_TIMEOUT):
            await self._ended.wait()
        self._loop.cancel()
        await self._ended.wait()

    async def _watch(self) -> None:
        while True:
            try:
                await self.overlay.watch(self.wakeup.set)
            except* Exception:
                # Without events the overlay is still checked periodically, so the daemon can continue.
                log.exception("watching the overlay failed")
            await trio.sleep(RETRY_AFTER)

    async def _measure(self) -> None:
        while True:
            await self._new_peers.wait(at_most=MEASURE_INTERVAL, debounce=RETRY_AFTER)
            _, mtu = self.facts()
            found = await self.overlay.measure_paths(self._gateways, mtu) if mtu else {}
            for gateway, size in found.items():
                if size != self.path_mtus.get(gateway, mtu):
                    log.info("the path MTU to %s is %d, that of the tunnel %d", gateway, size, mtu)
            if found != self.path_mtus:
                self.path_mtus = found
                self.wakeup.set()

    async def _attempt(self, step: Callable[[], Awaitable[None]]) -> bool:
        """Carry out `step`; keep an error of the host or the engine as `problem`, and return whether it worked."""
        try:
            await step()
        except (EngineError, OSError, ValueError, RuntimeError) as error:
            if str(error) != self.problem:
                log.warning("the overlay is not complete: %s", error)
            self.problem = str(error)
            return False
        return True

    async def _apply(self) -> None:
        if not self.consensus.has_state:
            return
        state = self.consensus.state
        host = host_of_node(state, self.me)
        if host is None or not host.subnet:
            return
        config = render_overlay(state, host, self.private_key, self.address(), address_is_own=self.address_is_own)
        peers = tuple(replace(each, path_mtu=self.path_mtus.get(each.gateway)) for each in config.peers)
        report = await self.overlay.apply(config := replace(config, peers=peers))
        if report.mtu is not None:
            # Docker creates the bridge, with the tunnel's MTU; then the rest of the plan can follow.
            await self.engine.ensure_network(_network_of(state, host, report.mtu))
            report = await self.overlay.apply(config) if report.failures else report
        before, self.report = self.facts(), report
        if self.facts() != before:
            self.on_news()
        if (gateways := frozenset(each.gateway for each in peers)) != self._gateways:
            self._gateways = gateways
            self._new_peers.set()
        if report.failures:
            raise IncompleteOverlayError("; ".join(report.failures))
        self.problem = None
        self.ready.set()


def _network_of(state: State, host: Host, mtu: int) -> NetworkSpec:
    rows = (row for row in state.containers.values() if row.host_id == host.id and row.removed is None)
    addresses = {row.seen.external_id: row.address for row in rows if row.seen.external_id and row.address}
    return NetworkSpec(
        name=NETWORK_NAME,
        bridge=BRIDGE,
        subnet=host.subnet,
        gateway=gateway_of(host.subnet),
        mtu=mtu,
        addresses=addresses,
    )
