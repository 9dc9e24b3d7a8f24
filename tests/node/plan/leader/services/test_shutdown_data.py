"""The successor of a container with an anonymous volume starts only after that has stopped, and has been judged.

Some programs write their first data when they stop, as Redis does before its first snapshot.
"""

from random import Random

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import Container, ContainerStatus, State
from node.plan.host.agent import plan_host
from node.plan.host.agent_steps import AgentMemory, Create
from node.plan.leader.rounds import ClusterView
from node.ports import EngineContainer
from node.state.jobs import START_ONCE
from tests.fakes.states import done, launch, resolved, seen_as_wanted
from tests.node.plan.leader.placement.test_volumes import CLOSE, NEWER, OPEN
from tests.node.plan.leader.services.test_lifecycle import live, planned, shop

Commands = tuple[c.SingleCommand, ...]
DRAIN, START_FIRST = c.DrainHost(id=1), replace(NEWER, start_first=True)
DEPARTURES = [(DRAIN,), (c.MoveContainer(id=1, host_id=2),), (CLOSE, NEWER), (CLOSE, START_FIRST)]
ONE_HOST = tuple(c.SetHostState(id=each, state="inactive") for each in shop().hosts if each != 1)
ON_FAILURE = {"labels": {START_ONCE: "true"}, "restart_policy": "on-failure"}
DISPOSABLE = {"corral.move": "always"}


def may_start(state: State, row: Container) -> bool:
    """Whether the planner of its host would start a new container."""
    have = tuple(
        EngineContainer(
            external_id=each.uuid,
            uuid=each.uuid,
            name=each.uuid,
            status="running",
            exit_code=None,
            started=1,
            finished=None,
        )
        for each in state.containers.values()
        if (each.host_id, each.seen.status) == (row.host_id, "running")
    )
    plan = plan_host(resolved(state), row.host_id or 0, have, AgentMemory(), 0, state_is_current=True)
    return any(isinstance(step, Create) and step.key == row.uuid and step.starts for step in plan.actions)


def next_status(state: State, row: Container, *, saves: bool) -> ContainerStatus:
    """Return the next report on a container with one anonymous volume; with `saves`, a stop writes to that."""
    if row.desired != "removed" and not row.seen.starts and not may_start(state, row):
        return ContainerStatus(status="created", external_id=row.uuid)
    is_stopping = row.desired != "running" and row.seen.status == "running"
    seen = seen_as_wanted(replace(row, desired="stopped") if is_stopping else row)
    volumes = row.anonymous_volumes or ({"/data": f"volume-{row.id}"} if is_stopping and saves else {})
    return replace(seen, anonymous_volumes=volumes, has_unwritten_volumes=not volumes)


def history(state: State, *commands: c.SingleCommand, saves: bool = False, silent: int = 0) -> list[State]:
    """Apply commands, plan and report for a while, and return the state after each report.

    The host with the id `silent` reports nothing.
    """
    rng, states = Random(repr((commands, len(state.containers)))), []
    for command in commands:
        state = done(state, command)
    dead = {host.node: 999.0 for host in state.hosts.values() if not host.up}
    for _ in range(15):
        state = planned(state, rng, ClusterView(dead, frozenset(dead)))
        for row in [row for row in state.containers.values() if row.removed is None and row.host_id != silent]:
            seen = c.Observation(container_id=row.id, seen=next_status(state, row, saves=saves))
            state = done(state, c.ReportContainers(node=state.hosts[row.host_id or 0].node, observations=(seen,)))
            states.append(state)
    return states


def running(state: State) -> list[tuple[int | None, dict[str, str]]]:
    return [(row.host_id, row.anonymous_volumes) for row in live(state) if row.seen.status == "running"]


def started(**fields: object) -> State:
    return history(shop(scale=1, launch=launch(**fields)))[-1]


@pytest.mark.parametrize("commands", DEPARTURES)
def test_slot_stays_with_the_data_of_the_shutdown(commands: Commands) -> None:
    states = history(started(), *commands, saves=True)
    assert running(states[-1]) == [(1, {"/data": "volume-1"})]
    assert {host for state in states for host, _ in running(state)} == {1}, "an empty replacement has served"
    assert all(row.host_id != 2 for row in states[-1].volumes.values())


@pytest.mark.parametrize("commands", DEPARTURES)
def test_container_that_writes_nothing_leaves_without_an_overlap(commands: Commands) -> None:
    states = history(started(), *commands)
    assert (running(states[-1]), max(len(running(each)) for each in states)) == ([(2, {})], 1)


@pytest.mark.parametrize("commands", [(START_FIRST,), (*ONE_HOST, START_FIRST)])
def test_upgrade_that_is_to_start_first_stops_first_on_the_same_host(commands: Commands) -> None:
    states = history(started(), *commands)
    assert (running(states[-1]), max(len(running(each)) for each in states)) == ([(1, {})], 1)
    service = states[-1].services[1]
    assert (service.state, service.upgrade and service.upgrade.start_first) == ("upgraded", False)


@pytest.mark.parametrize("labels", [DISPOSABLE, {"corral.volumes": "shared"}])
def test_label_lets_an_upgrade_start_first(labels: dict[str, str]) -> None:
    states = history(started(), replace(START_FIRST, launch=launch(labels=labels)))
    assert (states[-1].services[1].state, all(map(running, states))) == ("upgraded", True)


@pytest.mark.parametrize("commands", DEPARTURES)
def test_predecessor_runs_until_its_successor_is_created(commands: Commands) -> None:
    assert all(map(running, history(started(), *commands, silent=2)))


@pytest.mark.parametrize("commands", DEPARTURES)
def test_successor_waits_for_a_slow_stop_but_not_for_a_dead_host(commands: Commands) -> None:
    state = history(started(), *commands, silent=1)[-1]
    assert running(state) == [(1, {})]
    assert (2, {}) in running(history(state, c.MarkHostDown(id=1, why=""), silent=1)[-1])


@pytest.mark.parametrize("saves", [False, True])
@pytest.mark.parametrize("fields", [{}, ON_FAILURE])
@pytest.mark.parametrize(
    "commands", [(OPEN,), (OPEN, NEWER), (c.SetContainerDesired(id=2, desired="removed", why=""),)]
)
def test_move_that_is_interrupted_at_any_step_ends_with_one_server(
    commands: Commands, fields: dict[str, object], saves: bool
) -> None:
    for state in history(started(**fields), DRAIN, saves=saves):
        if len(live(state)) == 2:
            states = history(state, *commands, saves=saves)
            assert len(running(states[-1])) == max(len(running(each)) for each in states) == 1
            assert not saves or {host for each in states for host, _ in running(each)} == {1}


def test_replacements_that_do_not_run_cost_the_service_only_one_container() -> None:
    state = history(shop(scale=3), *ONE_HOST)[-1]
    state = history(state, c.SetHostState(id=2, state="active"), DRAIN, silent=2)[-1]
    for _ in range(4):
        for row in (row for row in live(state) if row.host_id == 2):
            seen = ContainerStatus(status="gone" if row.desired == "removed" else "created")
            report = c.ReportContainers(
                node=state.hosts[2].node, observations=(c.Observation(container_id=row.id, seen=seen),)
            )
            state = history(state, report, silent=2)[-1]
            if row.id == 4 and row.desired != "removed":
                state = history(state, c.SetContainerDesired(id=4, desired="removed", why="unhealthy"), silent=2)[-1]
    assert (len(running(state)), state.containers[4].seen.status) == (2, "gone")


def test_move_that_begins_before_the_first_report_waits_too() -> None:
    states = history(planned(shop(scale=1), Random(7)), DRAIN, saves=True)
    assert {host for state in states for host, _ in running(state)} == {1}


def test_server_that_restarts_only_on_failure_starts_again() -> None:
    assert running(history(started(**ON_FAILURE), DRAIN, saves=True)[-1]) == [(1, {"/data": "volume-1"})]


def test_container_whose_data_may_be_lost_leaves_without_a_gap() -> None:
    states = history(started(labels=DISPOSABLE), DRAIN, saves=True)
    assert (running(states[-1]), all(map(running, states))) == ([(2, {})], True)


def test_rollback_recreates_the_old_version_beside_the_volume_of_the_new_one() -> None:
    upgraded = history(started(), CLOSE, NEWER)[-1]
    states = history(upgraded, OPEN, c.RollBackUpgrade(id=1))
    assert {host for state in states for host, _ in running(state)} == {2}
    (row,) = live(states[-1])
    assert (row.launch, states[-1].services[1].state) == (launch(), "active")
    created = next(
        state for state in states if row.id in state.containers and state.containers[row.id].seen.external_id
    )
    assert created.containers[2].desired == "running", "the engine takes the volume from the existing container"


@pytest.mark.parametrize("saves", [False, True])
def test_rollback_leaves_a_closed_host_only_without_data(saves: bool) -> None:
    upgraded = history(started(), CLOSE, NEWER)[-1]
    states = history(upgraded, OPEN, replace(CLOSE, id=2), c.RollBackUpgrade(id=1), saves=saves)
    assert {host for state in states for host, _ in running(state)} == ({2} if saves else {1, 2})
    reopened = history(states[-1], replace(OPEN, id=2))[-1]
    assert running(reopened) == [(2, {"/data": "volume-2"}) if saves else (1, {})]
