"""No step of the leader's planning holds the event loop, however much there is and whatever changes at once."""

from collections.abc import Callable
from functools import partial
from random import Random

import pytest
from msgspec.structs import replace

from node.commands import ReportContainers, encode_command
from node.consensus.output_order import APPLY_BYTES_PER_STEP
from node.model import ContainerStatus, State
from node.plan.host.agent import MAX_PENDING_STEPS, host_steps, split_report
from node.plan.host.agent_steps import AgentMemory
from node.plan.leader.members import plan_members
from node.plan.leader.rounds import RESYNC_INTERVAL_MS, ClusterView, Planner, Round
from node.ports import EngineContainer
from node.state.rules.bounds import MAX_LABELS, MAX_NON_ASCII
from node.state.rules.configs import MAX_PORTS, MAX_SCALE
from node.steps import Steps
from protocol.raft.messages import Config, make_config
from tests.fakes.crowds import HOSTS, STEP, crowd, full_cluster, make_alone, make_service, timed
from tests.fakes.states import launch, node_id
from tests.node.plan.host.test_agent import make
from tests.node.plan.leader.services.test_lifecycle import NOW

pytestmark = pytest.mark.tier(4)

MOST_PORTS = launch(ports=tuple(map(str, range(1, MAX_PORTS + 1))))
ALIVE = ClusterView()
DEAD = ClusterView(dead_for={node_id(number): 60.0 for number in range(1, HOSTS + 1)})


def longest_step(
    planner: Planner, state: State, view: ClusterView = ALIVE, *, now: int = NOW, rounds: int = 500
) -> tuple[Round, float]:
    """Make rounds while there is more to do; return the last one, and how long the longest step took."""
    longest, rng = 0.0, Random(1)
    for _ in range(rounds):
        planned, took = timed(planner.steps(state, view, now, rng))
        longest = max(longest, took)
        if not planned.more:
            break
    return planned, longest


@pytest.fixture(scope="module")
def full() -> State:
    return full_cluster()


def all_down(state: State) -> State:
    return replace(state, hosts={each: replace(host, up=False) for each, host in state.hosts.items()})


def all_stopped(state: State) -> State:
    return replace(state, containers={each: replace(row, desired="stopped") for each, row in state.containers.items()})


def all_ended(state: State) -> State:
    services = {each: replace(row, state="removed", removed=1) for each, row in state.services.items()}
    rows = {each: replace(row, desired="removed", removed=1) for each, row in state.containers.items()}
    return replace(state, services=services, containers=rows)


def all_scaled(state: State) -> State:
    return replace(state, services={each: replace(row, scale=MAX_SCALE) for each, row in state.services.items()})


@pytest.mark.parametrize("change", [all_down, all_stopped, all_ended, all_scaled])
def test_no_step_is_long_when_everything_changes_at_once(full: State, change: Callable[[State], State]) -> None:
    planner = Planner()
    planned, began = longest_step(planner, full)
    assert planned.commands == ()
    view = DEAD if change is all_down else ALIVE
    _, changed = longest_step(planner, change(full), view, rounds=60)
    _, later = longest_step(planner, change(full), view, now=NOW + RESYNC_INTERVAL_MS + 10**6, rounds=60)
    print(f"longest steps: a new leader's {began:.3f} s, {change.__name__} {changed:.3f} s, everything {later:.3f} s")
    assert max(began, changed, later) < STEP


def test_no_step_is_long_when_all_hosts_die_at_once(full: State) -> None:
    planner = Planner()
    longest_step(planner, full)
    planned, longest = longest_step(planner, full, DEAD)
    assert {type(each).__name__ for each in planned.commands} == {"MarkHostDown"}
    assert longest < STEP


def test_no_step_is_long_for_the_largest_services_with_the_most_ports() -> None:
    state = crowd(services=[make_service(number, MAX_SCALE, MOST_PORTS) for number in range(1, 11)])
    planned, longest = longest_step(Planner(), state, rounds=3)
    assert planned.commands
    print(f"longest step {longest:.3f} s")
    assert longest < STEP


@pytest.mark.parametrize("count", [1, MAX_LABELS])
@pytest.mark.parametrize("piece", ["a", "İ", "Σ\ua7cc"])
def test_no_step_is_long_for_the_largest_service_with_the_most_non_ascii_labels(piece: str, count: int) -> None:
    value = (piece * MAX_NON_ASCII)[: MAX_NON_ASCII // count - 4] + "\ua7cc"
    services = [make_service(1, MAX_SCALE, launch(labels={f"{number:03}": value for number in range(count)}))]
    planned, longest = longest_step(Planner(), crowd(services=services), rounds=3)
    assert planned.commands
    print(f"longest step {longest:.3f} s")
    assert longest < STEP


def test_no_step_is_long_when_nothing_fits_and_everything_is_refused_for_another_reason() -> None:
    ports = [launch(ports=("8080:80", *(f"{20_000 + number}:80" for number in range(n, n + 200)))) for n in range(300)]
    state = crowd(containers=[make_alone(row_id, config) for row_id, config in enumerate(ports, 1)])
    planned, longest = longest_step(Planner(), state, rounds=2)
    assert planned.commands
    print(f"longest step {longest:.3f} s")
    assert longest < STEP


def on_one_host(full: State) -> tuple[State, tuple[EngineContainer, ...]]:
    """Host 1 has a tenth of all containers, and its engine runs them; nothing of it is known yet."""
    rows = {
        each: replace(row, host_id=1, seen=ContainerStatus()) if each % 10 == 0 else row
        for each, row in full.containers.items()
    }
    return replace(full, containers=rows), tuple(make(row) for row in rows.values() if row.host_id == 1)


def test_no_step_is_long_when_a_host_comes_back_with_all_its_containers(full: State) -> None:
    state, have = on_one_host(full)
    steps = partial(host_steps, state, 1, memory=AgentMemory(), now=NOW, state_is_current=True)
    knows, comparing = timed(steps(have=have))
    assert not knows.actions
    assert len(knows.observations) >= 5000
    makes, making = timed(steps(have=()))
    assert {type(action).__name__ for action in makes.actions} == {"Create"}
    assert len(makes.actions) == MAX_PENDING_STEPS
    others = tuple(replace(one, uuid=f"x{one.uuid}", name=f"x{one.uuid}") for one in have)
    removes, removing = timed(steps(have=others))
    assert len(removes.actions) == MAX_PENDING_STEPS
    print(f"longest steps: comparing {comparing:.3f} s, making {making:.3f} s, removing {removing:.3f} s")
    assert max(comparing, making, removing) < STEP
    for piece in split_report(knows.observations):
        assert len(encode_command(ReportContainers(node=node_id(1), observations=piece))) < APPLY_BYTES_PER_STEP


def test_group_of_all_hosts_is_planned_in_a_moment() -> None:
    nodes = [node_id(number) for number in range(1, HOSTS + 1)]
    config = make_config(nodes[:3], nodes[3:])

    def steps() -> Steps[Config | None]:
        yield
        return plan_members(config, set(nodes[:500]), nodes[0], caught_up=set(nodes))

    planned, longest = timed(steps())
    assert planned is not None
    assert longest < STEP
