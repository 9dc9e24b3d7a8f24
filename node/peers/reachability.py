"""Tells unreachable hosts from hosts whose daemon alone is down: containers outlive their daemon, as do their names.

Gossip only sees daemons.  Where gossip says dead, this module opens a connection to the host's peer port.  A kernel
that refuses it, or accepts it for a frozen daemon, is alive, and so are its containers.  A host that did not answer
once stays unreachable until gossip sees it alive again: after a power loss the kernel is back before the containers
are.
"""

import logging
from collections.abc import Awaitable, Callable

import trio

from protocol.ids import NodeId

ANSWER_TIMEOUT = 0.6
ATTEMPT_DELAYS = (0.0, 0.2)
"""Seconds after which connections are opened: a packet may be lost, and the kernel repeats it only after a second."""

log = logging.getLogger("corral.reach")


class HostReachability:
    """Remembers which dead members are unreachable as hosts, too."""

    def __init__(
        self, resolve: Callable[[NodeId], tuple[str, int] | None], answers: Callable[[str, int], Awaitable[bool]]
    ) -> None:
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
