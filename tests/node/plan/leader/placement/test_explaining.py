"""The scheduler explains itself: what it says is what it does."""

from random import Random

import msgspec
import pytest
from hypothesis import given, settings, strategies as st

from node.commands import Placement, SetHostState, UpdateHost, UpdateService
from node.model import State
from node.plan.leader.placement.explaining import MAX_EXPLAINED, Explanation, explain
from node.plan.leader.placement.scheduler import Scheduler
from node.plan.leader.services.balancing import find_moves
from node.state.apply import apply
from node.state.resources.allocations import Allocations
from node.state.rules.affinity import RULE_PREFIX
from node.steps import finish
from tests.fakes.crowds import STEP, full_cluster, timed
from tests.fakes.invariants import contents
from tests.fakes.states import done, launch, with_service
from tests.node.plan.leader.placement.test_ranking import zoned
from tests.node.plan.leader.services.test_lifecycle import commands_of_a_day, settled, shop

WEB = 1


def explained(state: State, service_id: int = WEB) -> Explanation:
    return finish(explain(state, state.services[service_id]))


def reasons(found: Explanation) -> dict[str, str]:
    return {each.container.name: each.why for each in found.placed}


def test_it_names_what_decided_for_each_container_and_for_the_next() -> None:
    state = settled(done(zoned(["a", "b", "b"]), UpdateService(id=WEB, scale=3)))
    found = explained(state)
    assert [(each.container.host_id, each.why) for each in found.placed] == [
        (1, "fewer other containers of the service in its zone (0) than h2 (2)"),
        (2, "fewer other containers of the service (0) than h1 (1)"),
        (3, "fewer other containers of the service (0) than h1 (1)"),
    ]
    assert found.next_host is not None
    assert (found.next_host.name, found.why) == ("h1", "fewer containers of the service in its zone (1) than h2 (2)")


def test_it_says_when_a_container_would_go_elsewhere_now() -> None:
    state = done(settled(shop(hosts=2, scale=1)), SetHostState(id=1, state="inactive"))
    assert reasons(explained(state)) == {"shop_web_1": "would not go there now: inactive"}
    state = settled(shop(hosts=2, scale=3))
    moved = {each: msgspec.structs.replace(row, host_id=1) for each, row in state.containers.items()}
    found = explained(msgspec.structs.replace(state, containers=moved))
    assert set(reasons(found).values()) == {
        "h2 suits better now: fewer other containers of the service (0) than h1 (2)",
    }


def test_what_has_no_place_is_told_for_each_host_with_the_holder_of_a_port() -> None:
    state = settled(with_service(shop(hosts=3, scale=0), "api", scale=2, launch=launch(ports=("10086:80",))))
    odd = launch(ports=("10086:81",), labels={f"{RULE_PREFIX}host_label": "ssd=true"})
    state = done(state, UpdateHost(id=1, labels={"ssd": "true"}))
    state = settled(with_service(state, "odd", launch=odd))
    found = explained(state, 3)
    assert found.next_host is None
    assert found.why == state.services[3].message
    assert "1 of 3 hosts has port 10086/tcp taken (shop_api_1 on h1), 2 are without the label ssd=true" in found.why
    assert [each.against for each in found.candidates] == [
        ("port 10086/tcp taken (shop_api_1 on h1)",),
        ("without the label ssd=true", "port 10086/tcp taken (shop_api_2 on h2)"),
        ("without the label ssd=true",),
    ]


@settings(max_examples=60, deadline=None)
@given(seed=st.integers(0, 2**32), steps=st.integers(1, 25))
def test_next_host_is_the_one_that_the_scheduler_takes_on_any_day(seed: int, steps: int) -> None:
    rng = Random(seed)
    state = with_service(shop(hosts=3, scale=2), "other", launch=launch(ports=("10086:80",)))
    for _ in range(steps):
        state = apply(state, commands_of_a_day(rng, state), at=1000).state
        state = settled(state, rng) if rng.random() < 0.3 else state
    for service in state.services.values():
        found, allocations = explained(state, service.id), Allocations(state.containers.values())
        placement = Scheduler(state, allocations).search_for(service).place()
        host_id = placement.host_id if isinstance(placement, Placement) else None
        assert (found.next_host and found.next_host.id) == host_id
        assert [each.host.id for each in found.candidates if not each.against][:1] == ([host_id] if host_id else [])
        assert {each.host.id for each in found.candidates} == {
            row.id for row in state.hosts.values() if not row.removed
        }


@pytest.mark.tier(4)
def test_no_step_is_long_in_a_full_cluster() -> None:
    state = full_cluster()
    service = max(state.services.values(), key=lambda row: row.scale)
    found, longest = timed(explain(state, service))
    assert len(found.placed) == min(found.count, MAX_EXPLAINED)
    print(f"longest step {longest:.3f} s")
    assert longest < STEP


def test_image_of_a_container_is_on_its_host_whatever_else_runs_there() -> None:
    state, rng = shop(hosts=2, scale=1), Random(1)
    for name, image in (("same", "docker:nginx:1.8-alpine"), ("other", "docker:other")):
        state = with_service(settled(state, rng), name, launch=launch(image_uuid=image))
    state = settled(state, rng)
    assert [row.host_id for row in state.containers.values()] == [1, 2, 1]
    assert reasons(explained(state)) == {"shop_web_1": "as good as h2, which joined later"}
    allocations = Allocations(state.containers.values())
    assert finish(find_moves(state, allocations, state.services.values())) == []
    assert contents(allocations) == contents(Allocations(state.containers.values()))


def test_next_container_goes_where_its_slot_has_kept_an_address() -> None:
    rng = Random(1)
    state = settled(shop(hosts=3, scale=2, retain_ip=True), rng)
    state = settled(done(state, UpdateService(id=WEB, scale=1)), rng)
    state = settled(with_service(state, "other", scale=3), rng)
    found = explained(state)
    assert found.next_host is not None
    assert (found.next_host.name, found.why) == ("h2", "slot 2 retains the address 10.42.1.2, which is there")
