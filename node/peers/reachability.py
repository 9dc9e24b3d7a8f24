"""Distinguishes a host that is unreachable from a host on which only Corral's daemon is down.

Containers outlive their daemon, so in the second case they stay in DNS. Gossip only sees daemons. When it declares one
dead, this module connects to that host's peer port: if the kernel refuses or accepts the connection, the host is alive.
A host that failed to answer once stays unreachable until gossip sees it alive again, because after a power loss the
kernel is back before the containers are.
"""

import logging
from collections.abc import Awaitable, Callable

import trio

from protocol.ids import NodeId

ANSWER_TIMEOUT = 0.6
ATTEMPT_DELAYS = (0.0, 0.2)
"""Start times of a probe's parallel connection attempts, in seconds.

A second attempt covers a lost packet, which the kernel would retransmit only after a second.
"""

log = logging.getLogger("corral.reach")


class HostReachability:
    """Probes the hosts of the nodes that gossip has declared dead, and remembers which did not answer."""

    def __init__(
        self, resolve: Callable[[NodeId], tuple[str, int] | None], answers: Callable[[str, int], Awaitable[bool]]
    ) -> None:
        """`resolve` returns a node's address and peer port. `answers` probes them, as `is_host_reachable` does."""
        self._resolve, self._answers = resolve, answers
        self._lost: set[NodeId] = set()

    async def unreachable(self, dead: frozenset[NodeId]) -> frozenset[NodeId]:
        """Return which of the `dead` members have a host that does not answer either."""
        self._lost &= dead
        async with trio.open_nursery() as nursery:
            for node in dead - self._lost:
                nursery.start_soon(self._probe, node)
        return frozenset(self._lost)

    async def _probe(self, node: NodeId) -> None:
        where = self._resolve(node)
        if where is None or not await self._answers(*where):
            log.info("host of node %s is unreachable: DNS leaves out its containers", node[:8])
            self._lost.add(node)


async def is_host_reachable(address: str, port: int) -> bool:
    """Tell whether a host's kernel accepts or refuses a connection, instead of staying silent."""
    has_answered = trio.Event()

    async def ask(after: float) -> None:
        await trio.sleep(after)
        # The time begins here: a pause of this daemon before the first packet must not count against the other host.
        with trio.move_on_after(ANSWER_TIMEOUT - after):
            if await _connect(address, port):
                has_answered.set()
                nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        for after in ATTEMPT_DELAYS:
            nursery.start_soon(ask, after)
    return has_answered.is_set()


async def _connect(address: str, port: int) -> bool:
    family = trio.socket.AF_INET6 if ":" in address else trio.socket.AF_INET
    with trio.socket.socket(family, trio.socket.SOCK_STREAM) as sock:
        try:
            await sock.connect((address, port))
        except OSError as error:
            return isinstance(error, ConnectionRefusedError)
    return True
