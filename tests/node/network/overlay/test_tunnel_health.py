"""The cluster learns that a host's tunnel reaches no other host, and that it does again."""

from dataclasses import dataclass, field
from random import Random
from typing import cast

import msgspec
import trio
from trio.testing import MockClock

from node.commands import ReportHost
from node.consensus.driver import Consensus
from node.model import HostFacts
from node.network.overlay.tunnel_health import FAILURE_THRESHOLD, PROBE_INTERVAL, PROBE_RETRY_INTERVAL, TunnelHealth
from node.plan.host.overlay_model import gateway_of
from node.replica_ports import MemberView
from protocol.ids import NodeId
from tests.fakes.consensus import MYSELF
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, node_id

SOON = PROBE_INTERVAL + FAILURE_THRESHOLD * (PROBE_RETRY_INTERVAL + 1)


class ThreeHosts(FakeReplica):
    """The replica of h1."""

    def __init__(self) -> None:
        super().__init__(grown(3))
        self.others = MYSELF
        """What gossip says of the other hosts."""
        for number in (1, 2, 3):
            self.apply(ReportHost(node=node_id(number), facts=HostFacts(mtu=1420)))

    @property
    def members(self) -> dict[NodeId, MemberView]:
        return {node_id(2): self.others, node_id(3): self.others}


@dataclass(eq=False)
class Tunnel:
    """The tunnel of h1, which reaches nobody at first."""

    replica: ThreeHosts = field(default_factory=ThreeHosts)
    reaches: set[str] = field(default_factory=set)

    @property
    def health(self) -> TunnelHealth:
        return TunnelHealth(node_id(1), cast(Consensus, self.replica), self.answers, Random(1))

    @property
    def is_down(self) -> bool:
        return self.replica.state.hosts[1].is_tunnel_down

    async def answers(self, address: str, port: int) -> bool:
        await trio.sleep(0.1)
        return address in self.reaches


async def test_tunnel_is_down_after_some_probes_until_one_host_answers(autojump_clock: MockClock) -> None:
    tunnel = Tunnel()
    async with trio.open_nursery() as nursery:
        await nursery.start(tunnel.health.run)
        told = []
        for wait in (PROBE_INTERVAL + 1, SOON):
            await trio.sleep(wait)
            told.append(tunnel.is_down)
        tunnel.reaches.add(gateway_of(tunnel.replica.state.hosts[3].subnet))
        await trio.sleep(SOON)
        assert [*told, tunnel.is_down] == [False, True, False]
        nursery.cancel_scope.cancel()


async def test_dead_hosts_say_nothing_of_the_tunnel(autojump_clock: MockClock) -> None:
    tunnel = Tunnel()
    tunnel.replica.others = msgspec.structs.replace(MYSELF, status="dead")
    with trio.move_on_after(3 * SOON):
        await tunnel.health.run()
    assert not tunnel.is_down
