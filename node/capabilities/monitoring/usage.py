"""The load of each host, requested from it when a client asks for it, and cached for a while.

Nothing of it is written to the Raft log.  Cached values have the time of their measurement.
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

FRESH = 10.0
"""How long an answer is used, or the fact that there was none."""
REPLY_TIMEOUT = 1.0
"""How long a client waits for hosts that do not answer."""
MAX_ASKED = 100
"""Hosts that are asked at the same time: one page of them."""
MAX_KNOWN = 10_000


USAGE = Rpc(Kind.USAGE, EMPTY, msgpack_codec(Usage), timeout=REPLY_TIMEOUT)


class _Asked(msgspec.Struct, frozen=True):
    at: float
    answer: SeenUsage | None
    """The latest answer."""


@dataclass(slots=True, eq=False)
class Usages:
    """Answers with this host's load, and asks other hosts for theirs."""

    machine: Machine
    link: PeerClient
    now_ms: Callable[[], int]
    _asked: dict[int, _Asked] = field(default_factory=dict)
    _under_way: dict[int, trio.Event] = field(default_factory=dict)

    @property
    def part(self) -> Part:
        return Part("usage", handlers=USAGE.serve(lambda *_: self.machine.usage()))

    def latest(self, host_id: int) -> SeenUsage | None:
        """Return the latest load of a host, or None."""
        asked = self._asked.get(host_id)
        return None if asked is None else asked.answer

    async def refresh(self, hosts: Collection[Host]) -> None:
        """Ask those hosts whose load is not known or too old."""
        due = sorted((host for host in hosts if self._age(host) >= FRESH), key=self._age, reverse=True)
        if due:
            await fan_out(due[:MAX_ASKED], self._ask, timeout=REPLY_TIMEOUT)

    def _age(self, host: Host) -> float:
        asked = self._asked.get(host.id)
        return float("inf") if asked is None else trio.current_time() - asked.at

    async def _ask(self, host: Host) -> None:
        """Ask a host, or wait for a request that is already under way."""
        if (other := self._under_way.get(host.id)) is not None:
            await other.wait()
            return
        done = self._under_way[host.id] = trio.Event()
        answer = self.latest(host.id)  # Kept if the call fails; it has the time of its measurement.
        try:
            usage = await USAGE.call(self.link, host.node, None)
            answer = SeenUsage(self.now_ms(), usage)
        finally:
            self._asked.pop(host.id, None)
            self._asked[host.id] = _Asked(trio.current_time(), answer)
            if len(self._asked) > MAX_KNOWN:
                del self._asked[next(iter(self._asked))]
            del self._under_way[host.id]
            done.set()
