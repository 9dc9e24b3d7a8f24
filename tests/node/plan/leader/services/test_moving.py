"""What happens to the containers of a host that is down, and when it returns."""

from random import Random
from typing import Any

import msgspec
import pytest

from node.commands import Batch, MarkHostDown, MarkHostUp, RemoveService, ReportHost, SetContainerDesired, SetSetting
from node.model import EngineProblem, State
from node.plan.engine_health import GRACE
from node.plan.host.agent import plan_host
from node.plan.host.agent_steps import AgentMemory, Remove
from node.plan.leader import move_delay
from node.plan.leader.builder import MoveBudget
from node.plan.leader.rounds import ClusterView, Planner
from node.state.volumes.mounts import MOVE_LABEL
from tests.fakes.planning import plan
from tests.fakes.states import carried_out, done, launch, node_id
from tests.node.plan.host.test_agent import make
from tests.node.plan.leader.services.test_lifecycle import NOW, live, report, settled, shop

DEAD = ClusterView(dead_for={node_id(1): 100.0}, lost=frozenset({node_id(1)}))


def without_h1(state: State, *, rounds: int = 20) -> State:
    """Let h1 die, and the others do what is planned."""
    state, rng = done(state, MarkHostDown(id=1, why="test")), Random(2)
    for _ in range(rounds):
        if commands := plan(state, DEAD, NOW, rng):
            state = done(state, Batch(commands=commands), at=NOW)
        state = carried_out(state)
    return state


def modern(**fields: Any) -> State:
    return settled(shop(**fields))


def test_containers_of_a_dead_host_run_elsewhere_with_their_names() -> None:
    before = modern(scale=6)
    after = without_h1(before)
    assert {row.host_id for row in live(after)} == {2, 3}
    assert sorted(row.name for row in live(after)) == sorted(row.name for row in live(before))
    assert after.services[1].state == "active"


def test_host_that_returns_finds_its_containers_given_up_and_gets_none_back() -> None:
    after = without_h1(modern(scale=3))
    given_up = [row for row in after.containers.values() if row.host_id == 1]
    assert given_up
    assert all(row.removed is not None and row.desired == "removed" for row in given_up)
    after = settled(done(after, MarkHostUp(id=1, why="test")), Random(3))
    assert {row.host_id for row in live(after)} == {2, 3}


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"data_volumes": ("/srv/db:/var/lib/db",)}, "it has data there in /srv/db"),
        ({"data_volumes": ("db:/var/lib/db",)}, "it has data there in db"),
        ({"labels": {MOVE_LABEL: "no"}}, "its label"),
        ({"requested_host_id": 1}, "it was requested there"),
        ({"ports": ("8088:80/tcp",)}, "no other host has a place"),
    ],
)
def test_container_that_cannot_move_waits_for_its_host_and_says_why(options: dict[str, object], why: str) -> None:
    after = without_h1(modern(scale=3, launch=launch(**options)))
    assert [row.number for row in live(after)] == [1, 2, 3]
    assert why in (after.services[1].message or "")


@pytest.mark.parametrize(
    "options",
    [
        {"data_volumes": ("/etc/localtime:/etc/localtime:ro", "/var/run/docker.sock:/var/run/docker.sock", "/cache")},
        {"data_volumes": ("/srv/www:/www:ro",)},
        {"data_volumes": ("db:/var/lib/db",), "labels": {MOVE_LABEL: "always"}},
    ],
)
def test_mounts_without_data_of_its_own_keep_no_container(options: dict[str, object]) -> None:
    after = without_h1(modern(scale=3, launch=launch(**options)))
    assert {row.host_id for row in live(after)} == {2, 3}


def test_containers_outlive_their_daemon() -> None:
    state, daemon_dead = done(modern(scale=3), MarkHostDown(id=1, why="test")), ClusterView({node_id(1): 100.0})
    assert plan(state, daemon_dead, NOW, Random(2)) == ()


def silent(state: State, planner: Planner, seconds: float, *, is_lost: bool = True) -> State:
    """The leader plans when h1 has been dead for so long."""
    view = ClusterView({node_id(1): seconds}, DEAD.lost if is_lost else frozenset())
    rng, now = Random(seconds), NOW + int(1000 * seconds)
    for _ in range(5):
        if commands := planner.round(state, view, now, rng).commands:
            state = done(state, Batch(commands=commands), at=now)
    return state


def is_on_h1(state: State) -> bool:
    return any(row.host_id == 1 for row in live(state))


@pytest.mark.parametrize(("hosts", "scale", "waits"), [(3, 1, False), (3, 2, False), (2, 4, False), (3, 3, True)])
def test_containers_move_at_once_only_if_their_service_has_lost_half(hosts: int, scale: int, waits: bool) -> None:
    planner = Planner()
    state = silent(modern(hosts=hosts, scale=scale), planner, 3)
    assert is_on_h1(state) == waits
    state = silent(state, planner, 29)
    assert (
        "which is down: it starts elsewhere if the host stays away for 30 s" in (state.services[1].message or "")
    ) == waits
    assert is_on_h1(state) == waits
    assert not is_on_h1(silent(state, planner, 30))


def test_wait_for_a_dead_host_ends_when_another_container_fails() -> None:
    planner = Planner()
    state = silent(modern(scale=3), planner, 3)
    row = next(row for row in live(state) if row.host_id == 2)
    state = report(state, row, msgspec.structs.replace(row.seen, status="exited"))
    assert not is_on_h1(silent(state, planner, 4))


@pytest.mark.parametrize(("value", "seconds"), [("0", 3), ("600", 600), ("soon", 30), ("9" * 5000, 30)])
def test_setting_says_how_long_containers_wait_for_a_dead_host(value: str, seconds: int) -> None:
    state = done(modern(scale=3), SetSetting(name=move_delay.SETTING, value=value))
    assert is_on_h1(silent(state, Planner(), seconds - 1.5))
    assert not is_on_h1(silent(state, Planner(), seconds))


def test_containers_move_as_soon_as_a_host_is_lost_whose_daemon_had_ended_before() -> None:
    planner = Planner()
    state = silent(modern(scale=2), planner, 3, is_lost=False)
    assert is_on_h1(state)
    assert not is_on_h1(silent(state, planner, 10))


def test_container_that_ended_before_its_daemon_does_not_blame_the_other_hosts() -> None:
    state = modern(scale=2)
    row = next(row for row in live(state) if row.host_id == 1)
    state = report(state, row, msgspec.structs.replace(row.seen, status="exited"))
    assert "only the daemon there is silent" in (silent(state, Planner(), 3, is_lost=False).services[1].message or "")


GRACE_MS = int(GRACE * 1000)


def without_docker(state: State, trouble: EngineProblem = "down", *, runs: bool = False) -> State:
    """Docker of h1 ceases to answer; its containers end with it, or run on."""
    state = done(state, ReportHost(node=node_id(1), engine_trouble=trouble), at=NOW)
    for row in live(state) if not runs else ():
        if row.host_id == 1:
            state = report(state, row, msgspec.structs.replace(row.seen, status="exited"))
    return state


def later(state: State, *times: int) -> State:
    """The same leader plans at these times."""
    planner, rng = Planner(), Random(3)
    for now in times:
        for _ in range(3):
            if commands := planner.round(state, ClusterView(), now, rng).commands:
                state = done(state, Batch(commands=commands), at=now)
    return state


@pytest.mark.parametrize("trouble", ["down", "hangs"])
def test_containers_that_ended_with_docker_move_after_a_grace_time_and_keep_their_names(trouble: EngineProblem) -> None:
    before = without_docker(modern(scale=3), trouble)
    waiting = later(before, NOW, NOW + GRACE_MS - 1)
    assert live(waiting) == live(before)
    assert f"it starts elsewhere if that takes longer than {GRACE:g} s" in (waiting.services[1].message or "")
    moved = later(before, NOW, NOW + GRACE_MS)
    assert {row.host_id for row in live(moved)} == {2, 3}
    assert sorted(row.name for row in live(moved)) == sorted(row.name for row in live(before))


def test_docker_that_returns_starts_nothing_that_runs_elsewhere() -> None:
    moved = later(without_docker(modern(scale=3)), NOW, NOW + GRACE_MS)
    moved = done(moved, ReportHost(node=node_id(1), engine_trouble=""))
    assert moved.hosts[1].engine_silent_since is None
    (row,) = [row for row in moved.containers.values() if row.host_id == 1]
    there = make(row, "exited", exit_code=0, finished=NOW)
    (step,) = plan_host(moved, 1, (there,), AgentMemory(), NOW, state_is_current=True).actions
    assert isinstance(step, Remove)


def test_containers_that_run_on_while_docker_hangs_run_nowhere_else() -> None:
    state = without_docker(modern(scale=3), "hangs", runs=True)
    assert live(later(state, NOW, NOW + GRACE_MS, NOW + 100 * GRACE_MS)) == live(state)


def test_container_that_ends_long_after_docker_has_ceased_to_answer_moves_at_once() -> None:
    state = later(without_docker(modern(scale=3), "hangs", runs=True), NOW, NOW + GRACE_MS)
    assert {row.host_id for row in live(later(without_docker(state), NOW + GRACE_MS))} == {2, 3}


def test_container_with_data_waits_for_docker_and_says_why() -> None:
    config = launch(data_volumes=("db:/var/lib/db",))
    state = without_docker(modern(scale=3, launch=config))
    after = later(state, NOW, NOW + GRACE_MS)
    assert live(after) == live(state)
    assert "it waits there: it has data there in db" in (after.services[1].message or "")


def test_service_on_a_dead_host_can_be_removed() -> None:
    state = done(modern(hosts=1, scale=2), RemoveService(id=1))
    assert without_h1(state).services[1].state == "removed"


def test_container_that_was_being_removed_when_its_host_died_blocks_no_slot() -> None:
    state = done(modern(hosts=2, scale=2), SetContainerDesired(id=1, desired="removed", why="test"))
    assert sorted(row.number or 0 for row in live(without_h1(state))) == [1, 2]


def test_many_containers_move_at_a_limited_rate() -> None:
    state = done(modern(hosts=2, scale=200), MarkHostDown(id=1, why="test"))
    planner, rng, moved = Planner(), Random(2), list[int]()
    for second in range(8):
        now = NOW + 1000 * second
        for _ in range(4):
            planned = planner.round(state, DEAD, now, rng)
            state = carried_out(done(state, Batch(commands=planned.commands), at=now)) if planned.commands else state
        moved.append(sum(row.host_id == 1 and row.removed is not None for row in state.containers.values()))
    assert moved[0] == MoveBudget.BURST
    assert moved[-1] == min(100, MoveBudget.BURST + 7 * MoveBudget.PER_SECOND)
