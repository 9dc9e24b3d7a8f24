"""Planning in rounds: what is remembered is right, and in the end there is as little to do as for the whole plan."""

import time
from random import Random

import msgspec
import pytest
from hypothesis import given, note, settings, strategies as st

from node.commands import (
    AddContainer,
    AnyCommand,
    Batch,
    CreateContainer,
    CreateService,
    CreateStack,
    PlaceContainer,
    RemoveStack,
    SetContainerDesired,
    SetHostState,
    SetServiceState,
    SingleCommand,
    UpdateService,
    encode_command,
)
from node.consensus.output_order import APPLY_BYTES_PER_STEP
from node.model import Drain, State
from node.plan.leader import rounds
from node.plan.leader.rounds import ClusterView, Planner
from node.plan.leader.services.lifecycle import CANNOT_PLAN
from node.state.apply import apply
from node.state.resources.allocations import Allocations
from node.state.rules.configs import MAX_PORTS
from tests.fakes.invariants import contents
from tests.fakes.planning import plan
from tests.fakes.states import carried_out, done, grown, launch, node_id, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import NOW, commands_of_a_day, live, settled, shop

ROUNDS = 300


def play(planner: Planner, state: State, rng: Random, *, now: int = NOW, carry_out: bool = True) -> State:
    """Make rounds and apply what they say until there is nothing more to do."""
    for _ in range(ROUNDS):
        planned = planner.round(state, ClusterView(), now, rng)
        if planned.commands:
            state = apply(state, Batch(commands=planned.commands), at=now).state
            state = carried_out(state) if carry_out else state
        elif not planned.more:
            return state
    raise AssertionError(f"the plan does not end: {planned.commands[:3]}")


@pytest.fixture
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rounds, "SERVICES_PER_ROUND", 1)
    monkeypatch.setattr(rounds, "ROWS_PER_ROUND", 2)


@pytest.mark.usefixtures("_small")
@settings(max_examples=60, deadline=None)
@given(seed=st.integers(0, 2**32), steps=st.integers(1, 25))
def test_any_day_planned_in_small_rounds_ends_where_the_whole_plan_has_nothing_to_do(seed: int, steps: int) -> None:
    note(f"seed {seed}")
    rng, planner = Random(seed), Planner()
    state = with_service(shop(hosts=3, scale=2), "other", launch=launch(ports=("10086:80",)))
    for _ in range(steps):
        state = apply(state, commands_of_a_day(rng, state), at=NOW).state
        if rng.random() < 0.5:
            commands = planner.round(state, ClusterView(), NOW, rng).commands
            state = apply(state, Batch(commands=commands), at=NOW).state
        if rng.random() < 0.5:
            state = carried_out(state)
    state = play(planner, carried_out(state), rng)
    assert plan(state, ClusterView(), NOW, rng) == ()
    assert contents(planner._allocations) == contents(Allocations(state.containers.values()))


def test_what_a_round_reserves_is_free_again_in_the_next() -> None:
    planner, state = Planner(), shop(hosts=2, scale=4)
    first = planner.round(state, ClusterView(), NOW, Random(1))
    again = Planner().round(state, ClusterView(), NOW, Random(1))
    assert first.commands == again.commands
    assert contents(planner._allocations) == contents(Allocations(state.containers.values()))


def test_address_of_a_purged_container_belongs_to_whoever_has_it_now() -> None:
    planner, before = Planner(), settled(shop(hosts=1, scale=2))
    planner.round(before, ClusterView(), NOW, Random(1))
    first, second = before.containers.values()
    successor = msgspec.structs.replace(first, address=second.address)
    after = msgspec.structs.replace(before, containers={first.id: successor})
    planner.round(after, ClusterView(), NOW, Random(2))
    assert contents(planner._allocations) == contents(Allocations(after.containers.values()))


def test_standalone_container_gets_its_host_once() -> None:
    planner, rng = Planner(), Random(1)
    state = play(planner, shop(hosts=2), rng)
    command = CreateContainer(uuid="u", environment_id=5, name="alone", launch=launch())
    state = done(state, command)
    planned = planner.round(state, ClusterView(), NOW, rng)
    assert [type(each).__name__ for each in planned.commands] == ["PlaceContainer"]
    state = play(planner, state, rng)
    assert [row.host_id for row in live(state) if row.name == "alone"] != [None]


def test_service_without_room_is_looked_at_again_when_a_host_may_take_it() -> None:
    planner, rng = Planner(), Random(1)
    state = done(shop(hosts=1, scale=0), SetHostState(id=1, state="inactive"))
    state = play(planner, done(state, UpdateService(id=1, scale=2)), rng)
    assert state.services[1].message is not None
    state = play(planner, done(state, SetHostState(id=1, state="active")), rng)
    assert len(live(state)) == 2
    assert state.services[1].message is None


def test_settled_services_are_not_looked_at_again_until_it_is_time() -> None:
    planner, rng = Planner(), Random(1)
    state = play(planner, shop(hosts=2, scale=2), rng)
    assert not planner._services
    assert not planner.round(state, ClusterView(), NOW, rng).more
    assert planner._resync_at == NOW + rounds.RESYNC_INTERVAL_MS
    planner.round(state, ClusterView(), NOW + rounds.RESYNC_INTERVAL_MS, rng)
    assert planner._resync_at == NOW + 2 * rounds.RESYNC_INTERVAL_MS


@pytest.mark.usefixtures("_small")
def test_nothing_is_planned_before_all_is_taken_in() -> None:
    planner, state = Planner(), play(Planner(), shop(hosts=2, scale=9), Random(1))
    planned = [planner.round(state, ClusterView(), NOW, Random(1)) for _ in range(3)]
    assert [each.more for each in planned] == [True, True, True]
    assert all(each.commands == () for each in planned)
    assert play(planner, state, Random(1)) == state


def test_round_is_bounded_and_the_next_goes_on() -> None:
    state = shop(hosts=2, scale=0)
    for number in range(rounds.SERVICES_PER_ROUND + 10):
        command = CreateService(uuid=f"u{number}", stack_id=1, name=f"s{number}", launch=launch(), scale=0)
        state = done(state, command)
    planner = Planner()
    assert planner.round(state, ClusterView(), NOW, Random(1)).more
    assert not planner.round(state, ClusterView(), NOW, Random(1)).more


def test_hosts_are_judged_in_every_round() -> None:
    planner = Planner()
    state = play(planner, shop(hosts=2), Random(1))
    planned = planner.round(state, ClusterView(dead_for={node_id(2): 60.0}), NOW, Random(1))
    assert [type(each).__name__ for each in planned.commands] == ["MarkHostDown"]


def crowded_day(rng: Random, state: State) -> AnyCommand:
    """Something that makes room, or needs it."""
    name, config = f"a{rng.randrange(9)}", launch(ports=rng.choice(((), ("10086:80",), ("80", "81"))))
    return rng.choice(
        (
            commands_of_a_day(rng, state),
            CreateContainer(uuid=f"{rng.random()}", environment_id=5, name=name, launch=config),
            SetContainerDesired(id=rng.randrange(1, 30), desired=rng.choice(("removed", "stopped")), why="test"),
            SetHostState(id=rng.randint(1, 2), state=rng.choice(("active", "inactive"))),
        )
    )


def is_reworded(state: State, command: SingleCommand) -> bool:
    """Whether a command only says in other words why there is no place."""
    if isinstance(command, SetServiceState):
        return command.message is not None and state.services[command.id].state == command.state
    return isinstance(command, PlaceContainer) and command.placement is None


@settings(max_examples=60, deadline=None)
@given(seed=st.integers(0, 2**32), steps=st.integers(1, 40))
def test_who_found_no_place_has_one_as_soon_as_the_whole_plan_would_give_it(seed: int, steps: int) -> None:
    note(f"seed {seed}")
    rng, planner = Random(seed), Planner()
    state = with_service(with_stack(grown(2, network="10.42.0.0/24", bits=29)), scale=4)
    state = with_service(state, "other", launch=launch(ports=("10086:80",)), scale=2)
    for _ in range(steps):
        state = apply(state, crowded_day(rng, state), at=NOW).state
        if rng.random() < 0.5:
            commands = planner.round(state, ClusterView(), NOW, rng).commands
            # Now and then they are lost, and with them the places that they gave away.
            state = apply(state, Batch(commands=commands if rng.random() < 0.8 else ()), at=NOW).state
        if rng.random() < 0.5:
            state = carried_out(state)
    now = NOW + 1000
    for _ in range(5):  # The first tries may have to wait for a second, since their commands were lost.
        state, now = play(planner, carried_out(state), rng, now=now), now + 2000
    assert all(is_reworded(state, command) for command in plan(state, ClusterView(), now, rng))
    state = play(planner, state, rng, now=now + rounds.RESYNC_INTERVAL_MS)
    assert plan(state, ClusterView(), now, rng) == ()


def full_house(alone: int) -> State:
    """Three hosts without an address left, and containers that fit nowhere."""
    state = settled(with_service(with_stack(grown(3, network="10.42.0.0/24", bits=29)), scale=15))
    create = (CreateContainer(uuid=f"{n}", environment_id=5, name=f"a{n}", launch=launch()) for n in range(alone))
    return done(state, Batch(commands=tuple(create)))


@pytest.mark.tier(2)
def test_what_fits_nowhere_is_told_once_and_left_alone() -> None:
    planner, rng = Planner(), Random(1)
    state = play(planner, full_house(1600), rng, now=NOW + 1)
    assert sum("subnet of h1: 5 of 5 used" in (row.message or "") for row in live(state)) == 1600
    began = time.thread_time()
    for _ in range(100):
        assert planner.round(state, ClusterView(), NOW + 2, rng) == rounds.Round((), False)
    assert time.thread_time() - began < 1, "a round in which nothing happened takes no time"


def test_what_fits_nowhere_gets_the_place_that_is_given_back() -> None:
    planner, rng = Planner(), Random(1)
    state = play(planner, full_house(300), rng)
    state = play(planner, done(state, UpdateService(id=1, scale=13)), rng)
    assert sum(row.service_id is None and row.host_id is not None for row in live(state)) == 2


def test_place_that_was_planned_for_another_and_never_taken_is_free() -> None:
    planner, rng = Planner(), Random(1)
    state = settled(with_service(with_stack(grown(1, network="10.42.0.0/24", bits=29)), scale=4))
    state = done(with_service(state, "other"), CreateContainer(uuid="u", environment_id=5, name="a", launch=launch()))
    for _ in range(2):
        commands = planner.round(state, ClusterView(), NOW, rng).commands
        assert slots(commands) == {2}
        state = done(state, Batch(commands=tuple(each for each in commands if not slots((each,)))))
    state = play(planner, done(state, UpdateService(id=2, scale=0)), rng)
    assert [row.host_id for row in live(state) if row.name == "a"] == [1]


def test_plan_is_a_piece_that_replicas_apply_at_once_however_many_ports_there_are() -> None:
    most = launch(ports=tuple(map(str, range(1, MAX_PORTS + 1))))
    commands = Planner().round(shop(hosts=3, scale=200, launch=most), ClusterView(), NOW, Random(1)).commands
    assert len(commands) >= 3
    assert len(encode_command(Batch(commands=commands))) < APPLY_BYTES_PER_STEP


def slots(commands: tuple[SingleCommand, ...]) -> set[int]:
    return {command.service_id for command in commands if isinstance(command, AddContainer)}


def test_service_whose_commands_change_nothing_waits_longer_each_time() -> None:
    planner, rng, state = Planner(), Random(1), with_service(shop(hosts=2, scale=1), "other", scale=1)
    times = []
    for second in range(20):
        commands = planner.round(state, ClusterView(), NOW + second * 1000, rng).commands
        if 1 in slots(commands):
            times.append(second)
        # Those of the other service are taken, and it has something new to do each time.
        others = tuple(each for each in commands if slots((each,)) == {2})
        assert others
        state = done(done(state, Batch(commands=others)), UpdateService(id=2, scale=second + 2))
    assert times == [0, 1, 2, 4, 8, 16]
    state = done(state, UpdateService(id=1, scale=2))
    assert 1 in slots(planner.round(state, ClusterView(), NOW + 20_000, rng).commands), "it has changed"


def test_stack_whose_removal_is_never_taken_waits_longer_each_time() -> None:
    state = done(grown(1), CreateStack(uuid="u", environment_id=5, name="shop"))
    planner, state = Planner(), done(state, RemoveStack(id=1))
    tried = [bool(planner.round(state, ClusterView(), NOW + second * 1000, Random(1)).commands) for second in range(9)]
    assert [second for second, was_tried in enumerate(tried) if was_tried] == [0, 1, 2, 4, 8]


def test_clock_that_is_set_back_puts_nothing_off() -> None:
    planner, rng, state = Planner(), Random(1), shop(hosts=1, scale=1)
    for _ in range(4):
        planner.round(state, ClusterView(), NOW + 10**12, rng)
    assert planner.round(state, ClusterView(), NOW, rng).commands
    assert planner._resync_at == NOW + rounds.RESYNC_INTERVAL_MS


def test_service_that_cannot_be_planned_is_told_and_costs_the_others_nothing() -> None:
    planner, rng = Planner(), Random(1)
    state = with_service(shop(hosts=1, scale=1), "other")
    odd = msgspec.structs.replace(state.services[1], stack_id=99)
    state = msgspec.structs.replace(state, services={**state.services, 1: odd})
    planned = planner.round(state, ClusterView(), NOW, rng)
    assert [(each.what, type(each.error)) for each in planned.failures] == [("service web", KeyError)]
    state = play(planner, done(state, Batch(commands=planned.commands)), rng)
    assert state.services[1].message == CANNOT_PLAN
    assert [row.service_id for row in live(state)] == [2]
    assert plan(state, ClusterView(), NOW, rng) == ()


def test_container_that_cannot_be_placed_for_an_error_costs_the_others_nothing() -> None:
    create = (CreateContainer(uuid=f"{n}", environment_id=5, name=f"a{n}", launch=launch()) for n in range(2))
    state = done(grown(1), Batch(commands=tuple(create)))
    odd = msgspec.structs.replace(state.containers[1], launch=launch(ports=("not a port",)))
    state = msgspec.structs.replace(state, containers={**state.containers, 1: odd})
    state = play(Planner(), state, Random(1))
    assert [(row.host_id, row.message) for row in live(state)] == [(None, CANNOT_PLAN), (1, None)]


@pytest.mark.parametrize("fields", [{"drain": Drain(until=NOW + 1)}, {"engine_trouble": "down"}])
def test_planner_is_not_at_rest_while_a_host_has_a_deadline(fields: dict[str, object]) -> None:
    planner = Planner()
    state = play(planner, grown(1), Random(1))
    assert planner.is_at_rest(state, (), NOW)
    hosts = {each: msgspec.structs.replace(host, **fields) for each, host in state.hosts.items()}
    assert not planner.is_at_rest(msgspec.structs.replace(state, hosts=hosts), (), NOW)


def test_planner_is_not_at_rest_while_its_commands_have_had_no_effect() -> None:
    planner, state = Planner(), shop()
    while planner.round(state, ClusterView(), NOW, Random(1)).commands:
        pass
    assert not planner.is_at_rest(state, (), NOW)
    assert planner.is_at_rest(play(planner, state, Random(1), now=NOW + 60_000), (), NOW)
