"""The counters of load balancers, requested from their hosts when a client asks.  Nothing of them is in the state."""

from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, field

import msgspec
import trio

from node.model import Host
from node.parts import Part
from node.peers.link import LinkDownError, PeerCaller, RequestFailedError
from node.plan.host.balancer_status import BalancerStatus, combined
from node.ports import AsksPeers, Offload
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind

FRESH = 1.0
"""How long an answer is used: clients cannot keep the hosts busy."""
REPLY_TIMEOUT = 2.0
MAX_ASKED = 100
MAX_ID_BYTES = 18


@dataclass(slots=True, eq=False)
class _LastStatus:
    status: BalancerStatus = field(default_factory=BalancerStatus)
    until: float = float("inf")
    is_known: trio.Event = field(default_factory=trio.Event)


@dataclass(slots=True, eq=False)
class BalancerCounters:
    """Answers for this host's balancers, and asks other hosts for theirs."""

    me: NodeId
    own_status: Callable[[int], Awaitable[BalancerStatus]]
    link: AsksPeers
    offload: Offload = trio.to_thread.run_sync
    _last: dict[int, _LastStatus] = field(default_factory=dict)

    @property
    def part(self) -> Part:
        return Part("balancer counters", handlers={Kind.BALANCER_STATUS: self.answer})

    async def answer(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Handler of Kind.BALANCER_STATUS."""
        if len(payload) > MAX_ID_BYTES or not payload.isdigit():
            raise DecodeError("expected the id of a service")
        return msgspec.msgpack.encode(await self.own_status(int(payload)))

    async def status_of(self, service_id: int, hosts: Collection[Host]) -> BalancerStatus:
        """Return what the hosts say that answer in time."""
        self._last = {key: each for key, each in self._last.items() if each.until > trio.current_time()}
        if (last := self._last.get(service_id)) is None:
            last = self._last[service_id] = _LastStatus()
            try:
                last.status = await self.offload(combined, await self._ask_all(service_id, hosts))
            finally:
                last.until = trio.current_time() + FRESH
                last.is_known.set()
        await last.is_known.wait()
        return last.status

    async def _ask_all(self, service_id: int, hosts: Collection[Host]) -> list[BalancerStatus]:
        found: list[BalancerStatus] = []

        async def ask(node: NodeId) -> None:
            if node == self.me:
                found.append(await self.own_status(service_id))
                return
            with suppress(LinkDownError, RequestFailedError, msgspec.MsgspecError, UnicodeDecodeError):
                reply = await self.link.request(node, Kind.BALANCER_STATUS, b"%d" % service_id, timeout=REPLY_TIMEOUT)
                found.append(msgspec.msgpack.decode(reply, type=BalancerStatus))

        with trio.move_on_after(REPLY_TIMEOUT):
            async with trio.open_nursery() as nursery:
                for host in list(hosts)[:MAX_ASKED]:
                    nursery.start_soon(ask, host.node)
        return found
