"""The counters of a balancer, from all its hosts."""

import pytest
import trio
from trio.testing import MockClock

from node.capabilities.balancers.counters import CACHE_TTL, BalancerCounters
from node.capabilities.balancers.plan.status import (
    MAX_TARGETS,
    BackendCounts,
    BalancerStatus,
    TargetState,
    TargetStatus,
    combine_statuses,
)
from node.peers.rpc import PeerCaller
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.states import grown, node_id

HOSTS = list(grown(4).hosts.values())
CALLER = PeerCaller(node_id(1), "192.0.2.1")


def counters(state: TargetState, link: OtherHosts) -> BalancerCounters:
    async def own(service_id: int) -> BalancerStatus:
        target = TargetStatus(target="a:1", state=state, requests=service_id)
        return BalancerStatus(containers=1, requests=service_id, targets=(target,))

    return BalancerCounters(own, link)


class OtherHosts:
    """h2 answers, h3 talks nonsense, h4 is silent."""

    asked = 0

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        if node == node_id(1):
            return await counters("up", self).part.handlers[kind](CALLER, payload)
        self.asked += 1
        if node == node_id(4):
            await trio.sleep_forever()
        return (
            await counters("down", self).part.handlers[Kind.BALANCER_STATUS](CALLER, payload)
            if node == node_id(2)
            else b"\xc1"
        )


async def test_hosts_that_answer_are_added_up_and_asked_once_for_all_clients(autojump_clock: MockClock) -> None:
    mine = counters("up", link := OtherHosts())
    async with trio.open_nursery() as nursery:
        nursery.start_soon(mine.status_of, 7, HOSTS)
        status = await mine.status_of(7, HOSTS)
    assert (status.containers, status.requests, link.asked) == (2, 14, 3)
    assert status.targets == (TargetStatus(target="a:1", state="down", requests=14),)
    await trio.sleep(CACHE_TTL + 0.1)
    await mine.status_of(7, HOSTS)
    assert link.asked == 6


@pytest.mark.parametrize("payload", [b"", b"x", b"9" * 5000])
async def test_request_without_an_id_is_refused(payload: bytes) -> None:
    with pytest.raises(DecodeError):
        await counters("up", OtherHosts()).part.handlers[Kind.BALANCER_STATUS](CALLER, payload)


def test_long_list_of_targets_is_cut_and_keeps_those_that_are_down() -> None:
    targets = [TargetStatus(target=f"a:{port}", state="up") for port in range(MAX_TARGETS)]
    listed = combine_statuses([BalancerStatus(targets=(*targets, TargetStatus(target="z:1", state="down")))]).targets
    assert (len(listed), listed[0].target) == (MAX_TARGETS, "z:1")


def test_counters_of_a_service_are_summed_over_its_backends_and_hosts() -> None:
    host = BalancerStatus(services=tuple(BackendCounts(service_id=each, requests=5, errors=1) for each in (2, 1, 2)))
    summed = combine_statuses([host, host, BalancerStatus()]).services
    assert [(each.service_id, each.requests, each.errors) for each in summed] == [(1, 10, 2), (2, 20, 4)]
