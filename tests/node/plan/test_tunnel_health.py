"""A host whose tunnel reaches no other gets no containers, unless no host is better."""

from random import Random

import pytest

from node.commands import ReportHost, SetHostState
from node.model import HostFacts, State
from node.plan.tunnel_health import pick_probe_targets
from tests.fakes.states import done, grown, node_id
from tests.node.plan.leader.services.test_lifecycle import live, settled, shop


def cut(state: State, *hosts: int) -> State:
    for number in hosts:
        state = done(state, ReportHost(node=node_id(number), is_tunnel_down=True))
    return state


@pytest.mark.parametrize(("hosts", "down", "used"), [(3, (2,), {1, 3}), (2, (1, 2), {1, 2}), (3, (1, 2, 3), {1, 2, 3})])
def test_host_without_a_tunnel_gets_containers_only_if_none_has_one(
    hosts: int, down: tuple[int, ...], used: set[int]
) -> None:
    assert {row.host_id for row in live(settled(cut(shop(hosts=hosts, scale=6), *down)))} == used


def test_working_tunnel_of_a_host_that_takes_no_containers_excludes_no_other() -> None:
    state = done(cut(shop(hosts=2, scale=1), 2), SetHostState(id=1, state="inactive"))
    assert [row.host_id for row in live(settled(state))] == [2]


def test_containers_stay_on_a_host_that_loses_its_tunnel() -> None:
    state = settled(shop(scale=3))
    assert live(settled(cut(state, 2))) == live(state)


def test_living_hosts_with_a_working_tunnel_are_probed_first() -> None:
    state = cut(grown(7), 2, 3, 4)
    for number in range(1, 7):
        state = done(state, ReportHost(node=node_id(number), facts=HostFacts(mtu=1420)))
    alive = {node_id(number) for number in (1, 2, 3, 4, 5, 7)}
    first, *others = (host.id for host in pick_probe_targets(state, state.hosts[1], alive, Random(1)))
    assert (first, len({2, 3, 4} & {*others})) == (5, 2)
