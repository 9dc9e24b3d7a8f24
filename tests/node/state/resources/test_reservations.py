"""Memory and processors that containers reserve: no host gets more than it has."""

from random import Random
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings, strategies as st

from node.commands import (
    Batch,
    CreateContainer,
    FinishUpgrade,
    PlaceContainer,
    Placement,
    RollBackUpgrade,
    UpgradeService,
)
from node.model import HostFacts, Refused, State
from node.plan.leader.rounds import ClusterView, Planner
from node.state.apply import apply
from node.state.resources.reservations import ResourceAmounts, capacity_of, reserved_on
from tests.fakes.states import carried_out, done, launch, with_service
from tests.node.plan.leader.placement.test_scheduler import chosen, container, refused
from tests.node.plan.leader.services.test_lifecycle import NOW, commands_of_a_day, live, settled, shop
from tests.node.plan.leader.test_rounds import play

GIB = 2**30
HALF = launch(memory_reservation=2 * GIB)


def equipped(state: State, memory: int = 4 * GIB, cpus: int = 2) -> State:
    """Give all hosts this much."""
    facts = HostFacts(memory_bytes=memory, cpus=cpus)
    return msgspec.structs.replace(
        state, hosts={each: msgspec.structs.replace(host, facts=facts) for each, host in state.hosts.items()}
    )


def reserving(hosts: int, scale: int, **fields: Any) -> State:
    return settled(equipped(shop(hosts=hosts, scale=scale, launch=launch(**fields))))


def test_service_waits_for_memory_and_says_how_much_each_host_has() -> None:
    state = reserving(2, 5, memory_reservation=2 * GIB)
    assert sorted(row.host_id or 0 for row in live(state)) == [1, 1, 2, 2]
    assert state.services[1].message == (
        "no host fits: 2 of 2 hosts are without 2.0 GiB of unreserved memory (h1: 4.0 GiB of 4.0 GiB reserved, "
        "h2: 4.0 GiB of 4.0 GiB reserved): reserve less, remove containers or add a host"
    )


def test_container_waits_for_processors_and_goes_where_they_are() -> None:
    state = equipped(shop(hosts=2))
    busy = container(1, 1, launch=launch(milli_cpu_reservation=1500))
    assert chosen(state, busy, config=launch(milli_cpu_reservation=501)).host_id == 2
    assert chosen(state, busy, container(2, 2), container(3, 2), config=launch(milli_cpu_reservation=500)).host_id == 1
    why = refused(state, busy, config=launch(milli_cpu_reservation=2500))
    assert "without 2.5 unreserved CPUs (h1: 1.5 of 2 reserved, h2: 0 of 2 reserved)" in why


def test_host_that_has_told_nothing_gets_only_what_reserves_nothing() -> None:
    state = shop(hosts=1)
    assert "h1: 0 MiB of 0 MiB reserved" in refused(state, config=HALF)
    assert chosen(state).host_id == 1


def test_planner_looks_again_when_a_host_has_told_how_much_it_has() -> None:
    planner, rng = Planner(), Random(1)
    state = play(planner, shop(hosts=1, scale=1, launch=HALF), rng)
    assert not live(state)
    assert len(live(play(planner, equipped(state), rng))) == 1


def test_upgrade_in_place_and_its_rollback_need_no_second_share() -> None:
    state = reserving(1, 2, memory_reservation=2 * GIB)
    config = launch(image_uuid="docker:nginx:2", memory_reservation=2 * GIB)
    rng = Random(2)
    state = settled(done(state, UpgradeService(id=1, launch=config, interval_ms=0)), rng)
    assert state.services[1].state == "upgraded"
    assert len(live(state)) == 4
    assert reserved_on(state.containers.values()).memory == 4 * GIB
    assert settled(done(state, RollBackUpgrade(id=1)), rng).services[1].state == "active"
    assert settled(done(state, FinishUpgrade(id=1)), rng).services[1].state == "active"


def test_stopped_container_keeps_what_it_needs_to_start_again() -> None:
    rows = [container(1, 1, launch=HALF, desired="stopped"), container(2, 1, launch=HALF, desired="removed")]
    assert reserved_on(rows) == ResourceAmounts(4 * GIB, 0)
    assert reserved_on([msgspec.structs.replace(rows[0], removed=1)]) == ResourceAmounts(0, 0)


@pytest.mark.parametrize(("amount", "is_refused"), [(2 * GIB, False), (2 * GIB + 1, True)])
def test_state_refuses_an_outdated_plan_for_a_host_that_is_full_by_now(amount: int, is_refused: bool) -> None:
    state = reserving(1, 1, memory_reservation=2 * GIB)
    config = launch(memory_reservation=amount, network_mode="host")
    state = done(state, CreateContainer(uuid="late", environment_id=5, name="late", launch=config))
    placement = Placement(host_id=1, address=None)
    command = PlaceContainer(id=max(state.containers), placement=placement, why="an old plan")
    assert isinstance(apply(state, command, at=NOW).result, Refused) == is_refused


@settings(max_examples=60, deadline=None)
@given(seed=st.integers(0, 2**32), steps=st.integers(1, 25))
def test_no_host_gets_more_than_it_has_on_any_day(seed: int, steps: int) -> None:
    rng, planner = Random(seed), Planner()
    state = equipped(shop(hosts=2, scale=2, launch=HALF))
    state = with_service(state, "other", launch=launch(memory_reservation=GIB + 1, milli_cpu_reservation=700))
    for _ in range(steps):
        state = apply(state, commands_of_a_day(rng, state), at=NOW).state
        state = apply(state, Batch(commands=planner.round(state, ClusterView(), NOW, rng).commands), at=NOW).state
        state = carried_out(state) if rng.random() < 0.5 else state
        for host in state.hosts.values():
            reserved = reserved_on(row for row in state.containers.values() if row.host_id == host.id)
            assert all(held <= has for held, has in zip(reserved, capacity_of(host), strict=True))
