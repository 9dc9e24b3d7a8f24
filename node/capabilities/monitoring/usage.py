"""Fetches the resource usage of hosts on demand, and caches it briefly.

Usage is never written to the Raft log. Each cached value carries the time of its measurement.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field

import msgspec
import trio

from node.capabilities.monitoring.machine import Machine
from node.capabilities.monitoring.plan.machine import SeenUsage, Usage
from node.model import Host
from node.parts import Part
from node.peers.rpc import EMPTY, PeerClient, Rpc, fan_out, msgpack_codec
from protocol.messages import Kind

CACHE_TTL = 10.0
"""Seconds for which a response, or the lack of one, is cached."""
REPLY_TIMEOUT = 1.0
"""Seconds to wait for a host to report its load."""
MAX_ASKED = 100
"""Most hosts that one refresh queries: as many as one page of an API listing has."""
MAX_CACHED = 10_000
"""Most hosts in the cache."""


USAGE = Rpc(Kind.USAGE, EMPTY, msgpack_codec(Usage), timeout=REPLY_TIMEOUT)
"""The RPC that returns the current load of the called host."""


class _CacheEntry(msgspec.Struct, frozen=True):
    at: float
    answer: SeenUsage | None
    """The latest answer."""


@dataclass(slots=True, eq=False)
class HostUsageCache:
    """Fetches and caches the current load of hosts, and serves this host's load to others."""

    machine: Machine
    """Measures this host's own load."""
    link: PeerClient
    now_ms: Callable[[], int]
    _cache: dict[int, _CacheEntry] = field(default_factory=dict)
    _in_flight: dict[int, trio.Event] = field(default_factory=dict)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("usage", handlers=USAGE.serve(lambda *_: self.machine.usage()))

    def latest(self, host_id: int) -> SeenUsage | None:
        """Return the cached load of a host, however old; None if there is none."""
        entry = self._cache.get(host_id)
        return None if entry is None else entry.answer

    async def refresh(self, hosts: Collection[Host]) -> None:
        """Fetch and cache the load of the `hosts` whose cache entry is missing or older than CACHE_TTL.

        At most MAX_ASKED hosts are asked, oldest entries first. A host that does not answer keeps its old value.
        """
        due = sorted((host for host in hosts if self._age(host) >= CACHE_TTL), key=self._age, reverse=True)
        if due:
            await fan_out(due[:MAX_ASKED], self._ask, timeout=REPLY_TIMEOUT)

    def _age(self, host: Host) -> float:
        entry = self._cache.get(host.id)
        return float("inf") if entry is None else trio.current_time() - entry.at

    async def _ask(self, host: Host) -> None:
        """Ask a host, or wait for a request that is already under way."""
        if (other := self._in_flight.get(host.id)) is not None:
            await other.wait()
            return
        done = self._in_flight[host.id] = trio.Event()
        answer = self.latest(host.id)  # Kept if the call fails; it has the time of its measurement.
        try:
            usage = await USAGE.call(self.link, host.node, None)
            answer = SeenUsage(self.now_ms(), usage)
        finally:
            self._cache.pop(host.id, None)
            self._cache[host.id] = _CacheEntry(trio.current_time(), answer)
            if len(self._cache) > MAX_CACHED:
                del self._cache[next(iter(self._cache))]
            del self._in_flight[host.id]
            done.set()
