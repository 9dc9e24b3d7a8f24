"""Data that a container writes only when it stops, as Redis does before its first snapshot, is not left behind."""

from random import Random

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import Container, ContainerStatus, State
from node.state.jobs import START_ONCE
from tests.fakes.states import done, launch, seen_as_wanted
from tests.node.plan.leader.placement.test_volume_homes import CLOSE, NEWER
from tests.node.plan.leader.services.test_lifecycle import live, planned, shop

DRAIN = c.DrainHost(id=1)
DEPARTURES = [(DRAIN,), (c.MoveContainer(id=1, host_id=2),), (replace(NEWER, start_first=True),), (CLOSE, NEWER)]


def next_status(row: Container, *, saves: bool) -> ContainerStatus:
    """Return the next report on a container with one anonymous volume; with `saves`, a stop writes to that."""
    is_stopping = row.desired != "running" and row.seen.status == "running"
    seen = seen_as_wanted(replace(row, desired="stopped") if is_stopping else row)
    volumes = row.anonymous_volumes or ({"/data": f"volume-{row.id}"} if is_stopping and saves else {})
    return replace(seen, anonymous_volumes=volumes, has_unwritten_volumes=not volumes)


def history(state: State, *commands: c.SingleCommand, saves: bool) -> list[State]:
    """Apply commands, and return the state after each of the following rounds of planning and reporting."""
    rng, states = Random(len(commands)), []
    for command in commands:
        state = done(state, command)
    for _ in range(15):
        state = planned(state, rng)
        for row in [row for row in state.containers.values() if row.removed is None]:
            seen = c.Observation(container_id=row.id, seen=next_status(row, saves=saves))
            state = done(state, c.ReportContainers(node=state.hosts[row.host_id or 0].node, observations=(seen,)))
        states.append(state)
    return states


def running(state: State) -> list[tuple[int | None, dict[str, str]]]:
    return [(row.host_id, row.anonymous_volumes) for row in live(state) if row.seen.status == "running"]


def started(**fields: object) -> State:
    return history(shop(scale=1, launch=launch(**fields)), saves=False)[-1]


@pytest.mark.parametrize("commands", DEPARTURES)
def test_slot_stays_with_the_data_of_the_shutdown(commands: tuple[c.SingleCommand, ...]) -> None:
    state = history(started(), *commands, saves=True)[-1]
    assert running(state) == [(1, {"/data": "volume-1"})]
    assert not state.hosts[2].anonymous_volumes, "what the replacement wrote must not pass for the slot's data"


@pytest.mark.parametrize("commands", DEPARTURES)
def test_container_that_writes_nothing_leaves_without_a_gap(commands: tuple[c.SingleCommand, ...]) -> None:
    states = history(started(), *commands, saves=False)
    assert (running(states[-1]), all(map(running, states))) == ([(2, {})], True)


def test_server_that_restarts_only_on_failure_starts_again() -> None:
    state = started(labels={START_ONCE: "true"}, restart_policy="on-failure")
    assert running(history(state, DRAIN, saves=True)[-1]) == [(1, {"/data": "volume-1"})]


def test_data_that_may_be_lost_keeps_no_container() -> None:
    assert running(history(started(labels={"corral.move": "always"}), DRAIN, saves=True)[-1]) == [(2, {})]
