"""Runs the load balancers of this host, with one reconciling task for each HAProxy container.

A host without load balancers only watches the services for one to appear, and does not import the HAProxy modules.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import trio
from msgspec.structs import replace

from node.capabilities.balancers.plan.status import (
    LASTING_PROBLEM,
    BackendCounts,
    BalancerStatus,
    ConfigVerdict,
    TargetStatus,
    combine_statuses,
    keeps_running,
)
from node.engine.balancer_folder import BalancerFolder, drop_balancers
from node.model import Container, Service, State, host_of_node
from node.parts import Part
from node.plan.host.spec import BALANCER_HANDOVER, ipv6_ports, runs_haproxy
from node.ports import EngineError, Offload, StreamingEngine
from node.replica_ports import Replica
from node.runtime.wakeup import Wakeup
from protocol.ids import NodeId
lazy from node.capabilities.balancers.files import HaproxyFiles
lazy from node.capabilities.balancers.haproxy import Haproxy, check_in_container
lazy from node.capabilities.balancers.ipv6 import Ipv6Handover, has_ipv6
lazy from node.capabilities.balancers.plan.layout import BalancerLayout, plan_layout
lazy from node.capabilities.balancers.plan.targets import TargetFinder

# A dataclass evaluates its annotations, which would load a lazy import; an alias defers that.
type _Haproxy = Haproxy
type _Ipv6Handover = Ipv6Handover
type _TargetFinder = TargetFinder

DEBOUNCE_DELAY = 0.01
"""Seconds that `Balancers.run` waits after a wakeup, so that a burst of changes causes a single pass."""
MIN_INTERVAL = 0.05
"""Shortest time between two passes of `Balancers.run`, in seconds; MAX_INTERVAL is the longest."""
MAX_INTERVAL = 60.0
POLL_INTERVAL = 0.25
"""Seconds between checks for unreachable hosts and for state changes, while this host has a load balancer."""


@dataclass(slots=True, eq=False)
class _OwnBalancer:
    row: Container
    haproxy: _Haproxy
    wakeup: Wakeup = field(default_factory=Wakeup)
    task: trio.CancelScope | None = None
    handover: _Ipv6Handover | None = None
    ipv6_problem: str | None = None
    verdict: ConfigVerdict | None = None

    @property
    def problem(self) -> str | None:
        return self.haproxy.problem or self.ipv6_problem

    def close_handover(self) -> None:
        if self.handover is not None:
            self.handover.close()
        self.handover = None


@dataclass(slots=True, eq=False)
class Balancers:
    """Writes the configuration of each load balancer container on this host, and keeps its HAProxy up to date."""

    me: NodeId
    replica: Replica
    engine: StreamingEngine
    root: Path | None
    """The parent directory of the balancers' configuration folders; None disables this class, as with a fake engine."""
    is_current: Callable[[], bool]
    """Returns whether this node's copy of the cluster state has caught up with the leader."""
    lost: Callable[[], frozenset[NodeId]]
    """Returns the nodes that are unreachable, whose containers should get no traffic."""
    on_problem: Callable[[], None]
    """Called when `problems` has changed."""
    seal_private: bytes = field(default=b"", repr=False)
    """This host's private key, needed to decrypt the keys of TLS certificates."""
    offload: Offload = trio.to_thread.run_sync
    wakeup: Wakeup = field(default_factory=Wakeup)
    _own: dict[str, _OwnBalancer] = field(default_factory=dict)
    _finder: _TargetFinder | None = None
    _services: tuple[Mapping[int, Service], bool] = ({}, False)
    """The last table that was searched, and whether it has a balancer."""
    _kept: set[str] | None = None
    _sweeping: trio.Lock = field(default_factory=trio.Lock)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "load balancers", self.run, wakes_on=("containers", "services"), wake=self.wakeup.set, alarms=self._alarms
        )

    def _alarms(self) -> list[str]:
        troubled = (own for own in self._own.values() if (own.problem or "").startswith(LASTING_PROBLEM))
        layouts = (own.haproxy.files.layout for own in troubled if own.row.seen.status == "running")
        is_affected = any(each and each.is_built_in for each in layouts)
        return ["domains are not served as they are configured: see `node domain ls`"] if is_affected else []

    def problems(self) -> Mapping[str, str]:
        """Return what is wrong with balancers, by the uuid of their container."""
        return {uuid: own.problem for uuid, own in self._own.items() if own.problem}

    async def prepare(self, uuid: str) -> None:
        """Write the files of a container that is about to start, or raise EngineError."""
        if self.root is not None:
            if (row := self._rows(self.replica.state).get(uuid)) is None:
                raise EngineError("failed", "its load balancer was removed")
            own = self._own_of(row, self.root)
            async with self._sweeping:
                pass  # A sweep that began earlier does not know this container, and would delete its folder.
            await own.haproxy.prepare(*await self._plan(row))
            self._open_handover(own)
            own.wakeup.set()
            self.wakeup.set()

    async def status_of(self, service_id: int) -> BalancerStatus:
        """Return the counters and verdicts of a balancer's containers on this host."""
        found = [await own.haproxy.status() for own in list(self._own.values()) if own.row.service_id == service_id]
        status: BalancerStatus = await self.offload(combine_statuses, found)
        if self.root is None:  # A fake engine runs no HAProxy to wait for.
            return replace(status, verdicts=(ConfigVerdict(self.me, self.replica.applied_index),))
        running = (own for own in self._own.values() if own.row.service_id == service_id and keeps_running(own.row))
        return replace(status, verdicts=tuple(own.verdict or ConfigVerdict(self.me) for own in running))

    async def targets(self) -> list[TargetStatus]:
        """Return the state and counters of each backend server of all load balancers on this host."""
        return [each for own in list(self._own.values()) for each in (await own.haproxy.status()).targets]

    async def backends(self) -> dict[str, BackendCounts]:
        """Return the counters of the HTTP backends of all load balancers on this host, by `CONTAINER_UUID/BACKEND`."""
        return {
            f"{uuid}/{name}": counts
            for uuid, own in list(self._own.items())
            for name, counts in (await own.haproxy.backends()).items()
        }

    async def remove_all(self) -> None:
        """Stop managing load balancers and delete their files; called when this host leaves the cluster."""
        root, self.root = self.root, None
        self._forget(besides={})
        if root is not None:
            await self.offload(drop_balancers, root, ())

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Until cancelled, run one reconciling task per load balancer container here, and delete unused folders."""
        task_status.started()
        seen_state, seen_facts = None, None
        try:
            async with trio.open_nursery() as nursery:
                while True:
                    state = self.replica.state
                    facts = self.lost(), self.is_current(), len(self._own), self.replica.applied_index
                    if self.root is not None and (state is not seen_state or facts != seen_facts):
                        seen_state, seen_facts = state, facts
                        await self._reconcile(state, self.root, nursery)
                    polls = self.root is not None and (self._own or not self.is_current())
                    await self.wakeup.wait(
                        at_most=POLL_INTERVAL if polls else MAX_INTERVAL,
                        debounce=DEBOUNCE_DELAY,
                        min_interval=MIN_INTERVAL,
                    )
        finally:
            for own in self._own.values():
                own.task = None
                own.close_handover()

    async def _reconcile(self, state: State, root: Path, nursery: trio.Nursery) -> None:
        rows = self._rows(state)
        self._forget(besides=rows)
        for uuid, row in rows.items():
            # Until this node has caught up, the files of its last run may be newer than its state.
            if self.is_current() or uuid in self._own:
                own = self._own_of(row, root)
                own.wakeup.set()
                if own.task is None:
                    own.task = trio.CancelScope()
                    nursery.start_soon(self._follow, own, own.task)
        if self.is_current() and self._kept != rows.keys():
            self._kept = set(rows)
            if root.exists():
                async with self._sweeping:
                    await self.offload(drop_balancers, root, {*rows, *self._own})

    def _forget(self, besides: Mapping[str, Container]) -> None:
        for uuid in self._own.keys() - besides.keys():
            self._own[uuid].close_handover()
            if (task := self._own.pop(uuid).task) is not None:
                task.cancel()
        if not self._own:
            self._finder = None

    def _rows(self, state: State) -> dict[str, Container]:
        """Return the containers of balancers on this host, by uuid."""
        if self._services[0] is not state.services:
            self._services = state.services, any(row.kind == "loadBalancerService" for row in state.services.values())
        if not self._services[1] or (host := host_of_node(state, self.me)) is None:
            return {}
        rows = (row for row in state.containers.values() if row.host_id == host.id and row.removed is None)
        return {row.uuid: row for row in rows if runs_haproxy(row, state)}

    def _own_of(self, row: Container, root: Path) -> _OwnBalancer:
        if (own := self._own.get(row.uuid)) is None:
            files = HaproxyFiles(BalancerFolder.of(root, row.uuid), self.seal_private)
            haproxy = Haproxy(files, lambda: check_in_container(self.engine, new.row.seen.external_id), self.offload)
            haproxy.has_run = row.seen.starts > 0
            own = new = self._own[row.uuid] = _OwnBalancer(row, haproxy)
        own.row = row
        return own

    def _open_handover(self, own: _OwnBalancer) -> None:
        if own.handover is None and (ports := [each.public for each in ipv6_ports(own.row, self.replica.state)]):
            try:
                path = own.haproxy.files.folder.config / BALANCER_HANDOVER.name
                own.handover = Ipv6Handover(path, ports if has_ipv6() else ())
            except OSError as error:
                own.ipv6_problem = f"HAProxy cannot get this host's IPv6 ports: {error.strerror}"

    async def _follow(self, own: _OwnBalancer, scope: trio.CancelScope) -> None:
        with scope:
            async with trio.open_nursery() as nursery:
                is_serving = False
                while True:
                    # This comes first, since HAProxy does not answer before it has its sockets.
                    if own.handover is not None and not is_serving:
                        nursery.start_soon(own.handover.serve)
                        is_serving = True
                    await own.wakeup.wait(at_most=await self._follow_once(own))

    async def _follow_once(self, own: _OwnBalancer) -> float:
        before, wait = own.problem, MAX_INTERVAL
        is_to_run = own.row.desired == "running" and own.haproxy.files.layout is not None
        if is_to_run or own.row.seen.status == "running":
            index = self.replica.applied_index
            layout, finder = await self._plan(own.row)
            wait = await own.haproxy.follow(layout, finder)
            if own.haproxy.has_judged(layout):
                own.verdict = ConfigVerdict(self.me, index, own.haproxy.problem, own.haproxy.has_routes_of(layout))
            self._open_handover(own)
        if own.handover is not None:
            own.ipv6_problem = own.handover.find_problem() if own.haproxy.is_responsive and is_to_run else None
        if own.problem != before:
            self.on_problem()
        return wait

    async def _plan(self, row: Container) -> tuple[BalancerLayout, TargetFinder]:
        state, lost, finder = self.replica.state, self.lost(), self._finder
        if finder is None or finder.state is not state or finder.lost != lost:
            finder = self._finder = TargetFinder(state, row.environment_id, lost)
        if (service := state.services.get(row.service_id or 0)) is None:
            return BalancerLayout(), finder
        layout = await self.offload(plan_layout, state, service, finder)
        return replace(layout, has_ipv6=layout.is_built_in and has_ipv6()), finder
