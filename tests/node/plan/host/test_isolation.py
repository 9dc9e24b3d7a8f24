"""The network policy: who is a peer, and what each host enforces."""

from collections.abc import Sequence
from itertools import permutations
from typing import Any

import pytest
from hypothesis import given, strategies as st
from msgspec.structs import replace

from node.model import BalancerConfig, Container, Domain, PortRule, ServiceLink, ServiceNetwork, State
from node.plan.host.isolation import HostIsolation, NetworkPolicy, plan_isolation
from node.state.rules.networks import NETWORKS_OF_LABEL
from tests.fakes.states import grown, launch, with_service, with_stack

BASE = with_service(with_stack(with_stack(with_stack(grown(2)), "blog"), "open"))
SHOP, BLOG, OPEN = BASE.stacks
BACK, EDGE = ServiceNetwork(name="back", is_internal=True), ServiceNetwork(name="edge", shared_name="edge")
NETWORKS = (ServiceNetwork(name="default"), BACK, EDGE, ServiceNetwork(name="theirs", shared_name="shop_default"))


def address(number: int) -> str:
    return f"10.42.{1 + number % 2}.{10 + number}"


def state_of(*services: dict[str, Any]) -> State:
    """Return a state in which shop and blog are isolated, and service N has the container N at `address(N)`."""
    rows = {n: replace(BASE.services[1], id=n, name=f"s{n}", **each) for n, each in enumerate(services, 1)}
    own: dict[str, Any] = {"uuid": "", "name": "", "created": 0, "environment_id": 5}
    containers = {
        n: Container(id=n, service_id=n, launch=row.launch, host_id=1 + n % 2, address=address(n), **own)
        for n, row in rows.items()
    }
    stacks = {n: replace(row, is_isolated=n != OPEN) for n, row in BASE.stacks.items()}
    return replace(BASE, stacks=stacks, services=rows, containers=containers)


def links(targets: Sequence[int]) -> tuple[ServiceLink, ...]:
    return tuple(ServiceLink(id=each, service_id=each) for each in targets)


def passes(plan: HostIsolation, source: str, target: str) -> bool:
    """Judge a new connection as the rules of one host do."""
    are_peers = target in plan.peers.get(source, ()) or source in plan.peers.get(target, ())
    return are_peers or not (source in plan.internal or target in plan.isolated)


def connects(state: State, source: int, target: int) -> bool:
    """Return whether both hosts let a connection pass; `node dns lookup` must say the same."""
    plans = (plan_isolation(state, state.hosts[1 + each % 2]) for each in (source, target))
    found = all(passes(each, address(source), address(target)) for each in plans)
    assert found == (NetworkPolicy(state, 5).why_blocked(address(source), address(target)) is None)
    return found


FIELDS: dict[str, st.SearchStrategy[Any]] = {
    "stack_id": st.sampled_from([SHOP, BLOG, OPEN]),
    "networks": st.lists(st.sampled_from(NETWORKS), unique=True, max_size=2).map(tuple),
    "links": st.lists(st.integers(1, 6), max_size=1).map(links),
}
SERVICES = st.lists(st.fixed_dictionaries(FIELDS), min_size=2, max_size=5)


@given(SERVICES)
def test_only_a_common_network_or_a_link_crosses_isolation(services: list[dict[str, Any]]) -> None:
    state = state_of(*services)
    for one, other in permutations(state.services.values(), 2):
        mine, theirs = (
            {
                each.shared_name or f"{state.stacks[row.stack_id].name}_{each.name}"
                for each in row.networks or NETWORKS[:1]
            }
            for row in (one, other)
        )
        is_linked = one.links == links([other.id]) or other.links == links([one.id])
        is_free = other.stack_id == OPEN and (one.stack_id == OPEN or one.networks != (BACK,))
        assert connects(state, one.id, other.id) == bool(mine & theirs or is_linked or is_free)


def test_host_of_a_new_container_protects_others_alone_when_it_reuses_the_address_of_a_peer() -> None:
    before, after = state_of({}, {}), state_of({}, {"stack_id": OPEN})
    assert passes(plan_isolation(before, BASE.hosts[2]), address(2), address(1))
    assert not passes(plan_isolation(after, BASE.hosts[1]), address(2), address(1))


def balancer(**target: Any) -> dict[str, Any]:
    return {"balancer": BalancerConfig(port_rules=(PortRule(source_port=80, target_port=80, **target),))}


@pytest.mark.parametrize(
    ("client", "middle", "is_open"),
    [
        (balancer(service_id=1), {}, True),
        (balancer(selector="tier=web"), {}, True),
        ({"balancer": BalancerConfig(is_built_in=True)}, {}, True),
        ({"links": links([4])}, {"kind": "dnsService", "links": links([1, 4])}, True),
        (balancer(service_id=4), {"selector_container": "tier=web"}, True),
        ({"links": links([3])}, {}, False),
        ({"links": links([4])}, {"links": links([1])}, False),
    ],
    ids=["rule", "selector", "domain", "alias", "selected container", "other service", "link of a link"],
)
def test_balancers_aliases_and_selectors_open_only_their_targets(
    client: dict[str, Any], middle: dict[str, Any], is_open: bool
) -> None:
    web = {"launch": launch(labels={"tier": "web"}), "domains": (Domain(name="shop.example", port=80),)}
    state = state_of(web, {"stack_id": OPEN, **client}, {}, {"stack_id": OPEN, **middle}, {})
    assert (connects(state, 2, 1), connects(state, 2, 5)) == (is_open, False)


@pytest.mark.parametrize(("name", "reached"), [("Shop", [1, 2]), ("shop/s2", [2]), ("blog", []), ("", [])])
def test_only_a_standalone_container_joins_networks_by_its_label(name: str, reached: list[int]) -> None:
    state = state_of({}, {"networks": (BACK,)}, {"stack_id": OPEN, "launch": launch(labels={NETWORKS_OF_LABEL: name})})
    assert not connects(state, 3, 2)
    state = replace(state, containers={**state.containers, 3: replace(state.containers[3], service_id=None)})
    assert [each for each in (1, 2) if connects(state, 3, each)] == reached


def test_stable_address_is_as_closed_as_its_containers() -> None:
    policy = NetworkPolicy(state_of({"vip": "169.254.64.2"}, {}, {"stack_id": OPEN}), 5)
    assert [policy.why_blocked(address(each), "169.254.64.2") is None for each in (2, 3)] == [True, False]
