"""Samples the resource usage of this host and its containers once a minute, and serves a day of it to peers.

The samples are not in the replicated state. All hosts sample at the full minute, so that the samples of a service can
be added up. A subject names what was measured: `host`, `container/<id>` or `service/<id>`.
"""

import logging
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from pathlib import Path

import trio

from node.capabilities.monitoring.plan.usage_history import (
    MAX_MEASURED,
    STEPS,
    Period,
    UsageReading,
    UsageSample,
    UsageSamples,
    used_between,
)
from node.capabilities.monitoring.usage_ring import UsageRing
from node.model import Container, Host, State, host_of_node
from node.parts import Part
from node.peers.rpc import PeerClient, Rpc, msgpack_codec
from node.ports import Engine, Offload, UsageCounters
from node.replica_ports import HasState
from protocol.ids import NodeId
from protocol.messages import Kind

REPLY_TIMEOUT = 3.0
MAX_ASKED = 100
"""Most hosts that one call of `ask` queries; further hosts are ignored."""
FRESH_MS = 1000
"""How long `measure` reuses a reading, so that frequent metrics scrapes cannot keep the host busy."""

log = logging.getLogger("corral.usage")


USAGE_HISTORY = Rpc(
    Kind.USAGE_HISTORY, msgpack_codec(tuple[str, Period]), msgpack_codec(UsageSamples), timeout=REPLY_TIMEOUT
)
"""Returns a host's samples of a subject for a period."""


@dataclass(slots=True, eq=False)
class UsageHistory:
    """Records this host's usage samples on disk, and queries the samples of other hosts."""

    me: NodeId
    replica: HasState
    engine: Engine
    link: PeerClient
    read_host: Callable[[], UsageCounters]
    """Reads the host's counters; blocking."""
    folder: Path | None
    """Where samples are stored; None disables recording."""
    now_ms: Callable[[], int]
    offload: Offload = trio.to_thread.run_sync
    _latest: UsageReading | None = None
    _measuring: trio.Lock = field(default_factory=trio.Lock)
    _searching: trio.Lock = field(default_factory=trio.Lock)
    _cannot_write: bool = False

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        handlers = USAGE_HISTORY.serve(lambda _, request: self._read(*request))
        return Part("usage history", self.run if self.folder else None, handlers=handlers)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        task_status.started()
        before, shortest = dict.fromkeys(STEPS, await self.measure()), min(STEPS.values())
        while True:
            # A little more, so that no rounding makes it wake before the full minute.
            await trio.sleep(shortest - self.now_ms() / 1000 % shortest + 0.05)
            reading = await self.measure()
            time = reading.at // 1000 // shortest * shortest
            for period, step in STEPS.items():
                if time % step == 0:
                    # Otherwise the clock was set, or the host has slept.
                    if FRESH_MS <= reading.at - before[period].at <= 2000 * step:
                        await self.offload(self._store, period, time, before[period], reading)
                    before[period] = reading

    async def measure(self) -> UsageReading:
        """Return the cumulative usage counters of this host and its running containers, cached for FRESH_MS."""
        async with self._measuring:
            now = self.now_ms()
            if self._latest is None or not 0 <= now - self._latest.at < FRESH_MS:
                rows = await self.offload(_running_on, self.replica.state, self.me)
                found = await self.engine.measure(list(rows))
                containers = [(row, found[each]) for each, row in rows.items() if each in found]
                self._latest = UsageReading(now, await self.offload(self.read_host), containers)
            return self._latest

    def _store(self, period: Period, time: int, before: UsageReading, reading: UsageReading) -> None:
        assert self.folder is not None
        try:
            UsageRing(self.folder, period).write(time, used_between(before, reading))
            self._cannot_write = False
        except OSError as error:
            if not self._cannot_write:
                log.warning("the charts of this host will have a gap: %s", error)
            self._cannot_write = True

    async def ask(self, hosts: Collection[Host], subject: str, period: Period) -> dict[int, list[UsageSample]]:
        """Fetch a subject's samples from `hosts`, and return them by host id. Hosts that do not answer are left out."""
        return await USAGE_HISTORY.gather(self.link, list(hosts)[:MAX_ASKED], (subject, period))

    async def _read(self, subject: str, period: Period) -> list[UsageSample]:
        if self.folder is None:
            return []
        async with self._searching:
            ring = UsageRing(self.folder, period)
            found: list[UsageSample] = await self.offload(ring.read, subject, self.now_ms() // 1000)
            return found


def _running_on(state: State, node: NodeId) -> dict[str, Container]:
    """Return a host's running containers by the engine's id, the oldest first."""
    host = host_of_node(state, node)
    own = (row for row in state.containers.values() if host and row.host_id == host.id and row.removed is None)
    running = sorted((row for row in own if row.seen.status == "running"), key=lambda row: row.id)
    return {row.seen.external_id: row for row in running[:MAX_MEASURED] if row.seen.external_id}
