"""The loop of a host with a pool: it refreshes the standbys of its stacks, and looks after the copies of others."""

import logging
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from math import inf
from random import Random

import trio
from msgspec.structs import replace

from node.capabilities.volumes.plan.standbys import (
    choose_standby,
    is_busy,
    move_in_task,
    refresh_due_at,
    release_awaiting_snapshot,
)
from node.capabilities.volumes.standbys.transfer import TRANSFER_ERRORS, SnapshotTransfers
from node.commands import ReportHost, ReportStandbyError
from node.model import Container, Host, RefusedError, host_of_node
from node.model.hosts import MAX_ALARM_TEXT, POOL_LABEL
from node.model.timing import backoff
from node.parts import Part
from node.plan.host.waking import Topic
from node.ports import EngineError
from node.replica_ports import Replica, Unavailable
from node.runtime.error_groups import first_error
from node.runtime.wakeup import Wakeup
from node.state.volumes.standbys import StandbyView, all_standbys, standby_of
from protocol.ids import NodeId

POLL_INTERVAL = 5.0
"""Seconds between two looks at the pool."""
MIN_ROUND_INTERVAL = 0.02
FIRST_RETRY, LONGEST_RETRY = 1.0, 60.0
TOLERATED_FAILURES = 3
"""Refreshes that may fail in a row, as while a daemon restarts, before that is reported."""
PRUNE_INTERVAL = 60.0
"""Seconds after which all stacks in the pool are looked at, also those whose standby has not changed."""
RELEASE_TIMEOUT = 30.0
"""Seconds that the new containers of a release wait for the snapshot before it."""
MAX_REFRESHES = 4
"""Most stacks that a host sends at a time."""

log = logging.getLogger("corral.standbys")


@dataclass(slots=True, eq=False)
class _Work:
    """One kind of work for one stack, of which at most one runs at a time."""

    running: trio.CancelScope | None = None
    target_id: int | None = None
    """For a refresh, the host to which it goes."""
    failures: int = 0
    not_before: float = -inf
    error: str = ""


@dataclass(slots=True, eq=False)
class Standbys:
    """Keeps this host's pool, and the standbys that concern it, as the cluster state says."""

    me: NodeId
    replica: Replica
    transfers: SnapshotTransfers
    get_images: Callable[[Host, Iterable[Container]], Awaitable[None]]
    """Brings the images of containers to this host."""
    is_current: Callable[[], bool]
    """Returns whether the state has caught up, and this host is not fenced."""
    rng: Random
    _wakeup: Wakeup = field(default_factory=Wakeup)
    _work: dict[tuple[str, int], _Work] = field(default_factory=dict)
    """By its kind and the id of its stack."""
    _limit: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(MAX_REFRESHES))
    _pruned: dict[str, object] = field(default_factory=dict)
    """The row of each stack's standby when its snapshots were last pruned, by the stack's uuid."""
    _has_images: dict[int, int] = field(default_factory=dict)
    """The time of the copy for which the images were last checked, by the id of its stack."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        topics: tuple[Topic, ...] = ("standbys", "stacks", "hosts", "volumes", "volume_tasks")
        return Part("standbys", self.run, wakes_on=topics, wake=self._wakeup.set, alarms=self._alarms)

    def _alarms(self) -> list[str]:
        failed = ((key, work) for (kind, key), work in self._work.items() if kind == "images" and work.error)
        stacks = self.replica.state.stacks
        return [
            f"it is the standby of {stacks[key].name}, but lacks an image: {work.error}"
            for key, work in failed
            if key in stacks
        ]

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Work in rounds until cancelled."""
        self._work = {}
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                host, wait = host_of_node(self.replica.state, self.me), inf
                if host is not None and (POOL_LABEL in host.labels or host.pool_trouble or host.pool_is_full):
                    wait = self._reconcile(nursery, host) if self.is_current() else FIRST_RETRY
                await self._wakeup.wait(at_most=wait, min_interval=MIN_ROUND_INTERVAL)

    def _reconcile(self, nursery: trio.Nursery, host: Host) -> float:
        """Start what is due, end what is no longer wanted, and return the seconds until the next round."""
        state, wanted, wait = self.replica.state, {("pool", 0), ("prune", 0)}, POLL_INTERVAL
        self._start(nursery, ("pool", 0), partial(self._check_pool, host))
        views = [each for each in all_standbys(state) if host.pool and not state.cluster.is_paused]
        for view in (each for each in views if each.primary is host):
            wanted |= {("release", view.row.id), ("refresh", view.row.id)}
            if release := release_awaiting_snapshot(view):
                self._start(nursery, ("release", view.row.id), partial(self._before_release, view.row.id, release))
            wait = min(wait, self._follow_schedule(nursery, view))
        for view in (each for each in views if each.holder is host):
            wanted.add(("images", view.row.id))
            if self._has_images.get(view.row.id) != view.copied_at:
                self._start(nursery, ("images", view.row.id), partial(self._get_images, host, view))
        if host.pool and not state.cluster.is_paused:
            self._start(nursery, ("prune", 0), self._prune)
        for key in self._work.keys() - wanted:
            if (running := self._work.pop(key).running) is not None:
                running.cancel()
        now = trio.current_time()
        return min([wait, *(each.not_before - now for each in self._work.values() if each.not_before > now)])

    def _follow_schedule(self, nursery: trio.Nursery, view: StandbyView) -> float:
        """Start a refresh if one is due, and return the seconds until the next one."""
        state, now = self.replica.state, self.transfers.now_ms()
        target, work = choose_standby(state, view), self._work.setdefault(("refresh", view.row.id), _Work())
        if work.target_id != (target_id := target.id if target else None) or is_busy(state, view):
            work.target_id, work.failures, work.not_before = target_id, 0, -inf
            if work.running is not None:
                work.running.cancel()
        if is_busy(state, view):
            return inf
        if (due_at := refresh_due_at(view, target, now)) > now:
            return (due_at - now) / 1000
        self._start(nursery, ("refresh", view.row.id), partial(self._refresh, view, target))
        return inf

    def _start(self, nursery: trio.Nursery, key: tuple[str, int], job: Callable[[], Awaitable[float]]) -> None:
        """Start a job unless it runs, or rests. A job returns the seconds for which it rests."""
        work = self._work.setdefault(key, _Work())
        if work.running is None and work.not_before <= trio.current_time():
            work.running = trio.CancelScope()
            nursery.start_soon(self._do, key, work, work.running, job)

    async def _do(
        self, key: tuple[str, int], work: _Work, scope: trio.CancelScope, job: Callable[[], Awaitable[float]]
    ) -> None:
        with scope:
            try:
                rest, work.failures, work.error = await job(), 0, ""
            except* TRANSFER_ERRORS as errors:
                work.failures, work.error = work.failures + 1, str(first_error(errors)) or "the connection has broken"
                rest = backoff(work.failures, FIRST_RETRY, LONGEST_RETRY)
                log.info("%s of stack 1e%d has failed: %s", *key, work.error)
            if key[0] == "refresh" and work.failures >= TOLERATED_FAILURES:
                await self._report_error(key[1], work.error)
            work.not_before = trio.current_time() + rest
        work.running = None
        self._wakeup.set()

    async def _report_error(self, stack_id: int, error: str, release: int = 0) -> None:
        with suppress(RefusedError, Unavailable):
            await self.replica.submit(ReportStandbyError(node=self.me, id=stack_id, error=error, release=release))

    async def _check_pool(self, host: Host) -> float:
        trouble, is_full = "", False
        try:
            is_full = POOL_LABEL in host.labels and await self.transfers.engine.pool(host.labels[POOL_LABEL]).is_full()
        except EngineError as error:
            trouble = str(error)[:MAX_ALARM_TEXT]
        if (trouble, is_full) != (host.pool_trouble, host.pool_is_full):
            self._pruned.clear()
            await self.replica.submit(ReportHost(node=self.me, pool_trouble=trouble, pool_is_full=is_full))
        return POLL_INTERVAL

    async def _refresh(self, view: StandbyView, target: Host | None) -> float:
        """Refresh a copy; but first have the volumes moved into the pool that are not there."""
        if outside := await self.transfers.own_pool().find_outside(view.stack.uuid, view.names):
            if command := move_in_task(self.replica.state, view, outside, self.transfers.now_ms()):
                await self.replica.submit(replace(command, uuid=f"{self.rng.getrandbits(128):032x}"))
            return FIRST_RETRY
        try:
            async with self._limit:
                await self.transfers.refresh(view.row.id, target)
        finally:
            self._pruned.pop(view.stack.uuid, None)
        return FIRST_RETRY  # The state has the copy by then.

    async def _before_release(self, stack_id: int, release: int) -> float:
        try:
            await self.transfers.take(stack_id, release)
        except EngineError as error:
            await self._report_error(stack_id, str(error), release)
        return 0.0

    async def _get_images(self, host: Host, view: StandbyView) -> float:
        rows = self.replica.state.containers.values()
        await self.get_images(host, [row for row in rows if row.stack_id == view.row.id and row.removed is None])
        self._has_images[view.row.id] = view.copied_at
        return POLL_INTERVAL

    async def _prune(self) -> float:
        """Prune the stacks whose standby has changed, and now and then all."""
        rows = {row.uuid: row for row in self.replica.state.standbys.values()}
        for stack in await self.transfers.own_pool().list_stacks():
            seen = rows.get(stack), trio.current_time() // PRUNE_INTERVAL
            if self._pruned.get(stack) != seen and await self.transfers.prune(stack):
                self._pruned[stack] = seen
        return POLL_INTERVAL / 2

    async def wait_for_snapshot(self, container_uuid: str) -> None:
        """Return once a new container may be created: its release may migrate the data, also from another host."""
        state = self.replica.state
        rows = state.containers.values() if state.standbys else ()
        stack_id = next((row.stack_id or 0 for row in rows if row.uuid == container_uuid), 0)
        with trio.move_on_after(RELEASE_TIMEOUT):
            while (view := standby_of(self.replica.state, stack_id)) and release_awaiting_snapshot(view):
                await trio.sleep(MIN_ROUND_INTERVAL)
