"""Tunnel health monitor: probes other hosts through the overlay, and reports to the cluster when none is reachable.

A probe connects to the peer port at another host's overlay address.  That tests both directions, and works with
WireGuard and VXLAN alike.  node.plan.tunnel_health has the rules.
"""

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from random import Random

import trio

from node.commands import ReportHost
from node.consensus.driver import Consensus
from node.model import Host, RefusedError, host_of_node
from node.parts import Part
from node.plan.host.overlay_model import gateway_of
from node.plan.tunnel_health import pick_probe_targets
from node.replica_ports import Unavailable
from protocol.ids import NodeId

PROBE_INTERVAL = 10.0
PROBE_RETRY_INTERVAL = 4.0
"""Seconds between probes after one has failed."""
FAILURE_THRESHOLD = 3
"""Consecutive failed probes after which the tunnel is reported down.

They take longer than gossip needs to detect dead hosts, so dead peers are not mistaken for a broken tunnel.
"""

log = logging.getLogger("corral.overlay")


@dataclass(slots=True, eq=False)
class TunnelHealth:
    """The loop that keeps `Host.is_tunnel_down` up to date."""

    me: NodeId
    consensus: Consensus
    answers: Callable[[str, int], Awaitable[bool]]
    """Whether the kernel at an address and port answers."""
    rng: Random

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part("tunnel health", self.run)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Probe until cancelled."""
        task_status.started()
        failures = 0
        while True:
            await trio.sleep(PROBE_RETRY_INTERVAL if failures else PROBE_INTERVAL)
            if (host := host_of_node(self.consensus.state, self.me)) is None:
                continue
            failures = failures + 1 if await self._fails(host) else 0
            if not 0 < failures < FAILURE_THRESHOLD and host.is_tunnel_down != bool(failures):
                await self._report(is_down=bool(failures))

    async def _fails(self, host: Host) -> bool:
        """Whether there are other hosts, and none of them answers through the tunnel."""
        alive = {node for node, member in self.consensus.members.items() if member.status == "alive"}
        others = pick_probe_targets(self.consensus.state, host, alive, self.rng)
        for other in others:
            if await self.answers(gateway_of(other.subnet), other.peer_port):
                return False
        return bool(others)

    async def _report(self, *, is_down: bool) -> None:
        if is_down:
            log.warning("the tunnel reaches no other host: see `node doctor`")
        else:
            log.info("the tunnel works again")
        try:
            await self.consensus.submit(ReportHost(node=self.me, is_tunnel_down=is_down))
        except (RefusedError, Unavailable) as error:
            log.debug("the state of the tunnel is not reported yet: %s", error)
