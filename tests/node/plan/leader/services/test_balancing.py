"""Which containers would move to even out the cluster, how they do, and that it comes to an end."""

from collections import Counter
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings, strategies as st

from node.commands import Command, DrainHost, MoveContainer, SetHostState, UpdateHost, UpdateService
from node.model import Service
from node.plan.leader.services.balancing import BALANCE_LABEL, STEADY_MS, Move, find_moves
from node.state.resources.allocations import Allocations
from node.state.volumes.mounts import MOVE_LABEL
from node.steps import finish
from tests.fakes.service_world import STEP_MS, ServiceWorld, describe
from tests.fakes.states import admit, grown, launch, with_service, with_stack

YES = {BALANCE_LABEL: "yes"}


def world(*scales: int, hosts: int = 2, seed: int = 1, **options: Any) -> ServiceWorld:
    """Services that run, and then one more host."""
    state = with_stack(grown(hosts))
    for number, scale in enumerate(scales, 1):
        state = with_service(state, f"s{number}", scale=scale, launch=launch(**options))
    cluster = ServiceWorld(state, seed)
    pass_time(cluster, 12)
    cluster.try_(admit(hosts + 1))
    return cluster


def pass_time(cluster: ServiceWorld, steps: int) -> None:
    for _ in range(steps):
        cluster.step()


def moves(cluster: ServiceWorld) -> list[Move]:
    """Return the moves, and check that looking for them changes nothing."""
    allocations = Allocations(cluster.state.containers.values())
    before = dict(allocations.on_host), dict(allocations.of_service_on_host), dict(allocations.addresses)
    found = finish(find_moves(cluster.state, allocations, cluster.state.services.values()))
    after = dict(allocations.on_host), dict(allocations.of_service_on_host), dict(allocations.addresses)
    assert [{key: value for key, value in each.items() if value} for each in after] == [
        {key: value for key, value in each.items() if value} for each in before
    ]
    return found


def shares(cluster: ServiceWorld, *services: int) -> list[int]:
    """Return how many containers of these services each host has, of all if none is named."""
    chosen = services or tuple(cluster.state.services)
    rows = [row for each in chosen for row in cluster.live(each)]
    count = Counter(row.host_id for row in rows)
    return [count[host.id] for host in cluster.state.hosts.values() if host.removed is None]


def test_new_host_gets_its_share_of_each_service_and_of_small_ones() -> None:
    cluster = world(6, 1, 1, 1)
    found = moves(cluster)
    assert [(move.container.name.rpartition("_")[0], move.to.name) for move in found] == [
        *[("shop_s1", "h3")] * 2,
        ("shop_s2", "h3"),
    ]
    assert found[0].why == "fewer other containers of the service (0) than h1 (2)"
    for move in found:
        assert cluster.try_(MoveContainer(id=move.container.id, host_id=move.to.id))
    for _ in range(30):
        cluster.step()
        assert len(cluster.serving(1)) >= 6
        assert len(cluster.live(1)) <= 8
    assert shares(cluster, 1) == [2, 2, 2]
    assert shares(cluster) == [3, 3, 3]
    assert moves(cluster) == []


@pytest.mark.parametrize(
    "options",
    [
        {"data_volumes": ("db:/db",)},
        {"labels": {MOVE_LABEL: "no"}},
        {"labels": {"io.rancher.scheduler.affinity:host_label_ne": "new=true"}},
    ],
)
def test_nothing_moves_that_stays_with_its_host_or_that_the_new_one_cannot_have(options: dict[str, Any]) -> None:
    cluster = world(4, **options)
    cluster.try_(UpdateHost(id=3, labels={"new": "true"}))
    assert moves(cluster) == []


def test_nothing_moves_between_equal_hosts() -> None:
    cluster = world(hosts=2)
    for host_id in (1, 2):
        cluster.try_(SetHostState(id=host_id, state="inactive"))
    cluster.state = with_service(cluster.state, scale=1)
    pass_time(cluster, 6)
    for host_id in (1, 2):
        cluster.try_(SetHostState(id=host_id, state="active"))
    assert shares(cluster) == [0, 0, 1]
    assert moves(cluster) == []


def test_move_that_is_no_longer_possible_is_given_up() -> None:
    cluster = world(4)
    (move,) = moves(cluster)
    cluster.try_(MoveContainer(id=move.container.id, host_id=3))
    cluster.try_(SetHostState(id=3, state="inactive"))
    pass_time(cluster, 6)
    assert cluster.state.containers[move.container.id].moves_to is None
    assert shares(cluster) == [2, 2, 0]


def test_move_that_is_taken_back_leaves_the_old_container() -> None:
    cluster = world(4)
    (move,) = moves(cluster)
    cluster.try_(MoveContainer(id=move.container.id, host_id=3))
    pass_time(cluster, 2)
    assert shares(cluster) == [2, 2, 1]
    cluster.try_(MoveContainer(id=move.container.id, host_id=None))
    pass_time(cluster, 6)
    assert move.container.id in {row.id for row in cluster.serving(1)}
    assert shares(cluster) == [2, 2, 0]


def test_service_with_the_label_moves_by_itself_once_the_new_host_has_stayed_a_while() -> None:
    cluster = world(4, 1, labels={BALANCE_LABEL: "True"})
    quiet = world(4, 1)
    for each in (cluster, quiet):
        pass_time(each, STEADY_MS // STEP_MS - 20)
        assert shares(each)[2] == 0
        pass_time(each, 100)
    assert shares(cluster) == [2, 2, 1]
    assert shares(quiet)[2] == 0


def even(cluster: ServiceWorld, service: Service) -> bool:
    counts = shares(cluster, service.id)
    return max(counts) - min(counts) <= 1


Event = tuple[str, int, int]


def happen(cluster: ServiceWorld, event: str, number: int) -> None:
    host_id = 1 + number % 4
    commands: dict[str, Command] = {
        "drain": DrainHost(id=host_id),
        "activate": SetHostState(id=host_id, state="active"),
        "scale": UpdateService(id=1 + number % 3, scale=number),
        "zone": UpdateHost(id=host_id, labels={"zone": "ab"[number % 2]}),
    }
    if event in commands:
        cluster.try_(commands[event])
    elif event == "down":
        cluster.dead.add(host_id)
    else:
        cluster.dead.discard(host_id)


@settings(max_examples=40, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(
    history=st.lists(
        st.tuples(
            st.sampled_from(["drain", "activate", "scale", "zone", "down", "up"]), st.integers(0, 7), st.integers(0, 12)
        ),
        max_size=6,
    ),
    seed=st.integers(0, 99),
    one_by_one=st.booleans(),
)
def test_labelled_services_become_even_and_then_rest_whatever_has_happened(
    history: list[Event], seed: int, one_by_one: bool
) -> None:
    cluster = world(3, 2, 1, hosts=3, seed=seed, labels=YES)
    cluster.one_by_one = one_by_one
    for event, number, steps in history:
        happen(cluster, event, number)
        pass_time(cluster, steps)
    cluster.dead.clear()
    cluster.one_by_one = False
    for host_id in range(1, 5):
        cluster.try_(SetHostState(id=host_id, state="active"))
        cluster.try_(UpdateHost(id=host_id, labels={}))
    pass_time(cluster, (STEADY_MS + 60_000) // STEP_MS)
    before = cluster.state.containers
    pass_time(cluster, 60_000 // STEP_MS)
    assert cluster.state.containers == before, "moves without end"
    assert moves(cluster) == []
    for service in cluster.state.services.values():
        assert len(cluster.serving(service.id)) == service.scale, describe(cluster, service)
        assert even(cluster, service), describe(cluster, service)
