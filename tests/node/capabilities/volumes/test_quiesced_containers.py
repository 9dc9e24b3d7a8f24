"""A pause or stop for a backup or restore is named, and nothing takes it for a failure."""

from random import Random
from typing import Any

import pytest

from node.commands import ReportContainers, RestartContainer, RollBackFailedUpgrade, SetContainerDesired, UpgradeService
from node.model import HealthCheck, State
from node.plan.conditions import condition_of
from node.plan.host.agent import plan_host
from node.plan.host.agent_steps import AgentMemory, Quiescence
from node.plan.host.health_checks import CheckSchedule
from node.plan.host.names import serving_containers
from node.state.jobs import START_ONCE, has_ended
from tests.fakes.planning import plan
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.host.test_agent import make
from tests.node.plan.leader.services.test_lifecycle import ALL_UP, NOW, planned
from tests.node.plan.leader.services.test_recovery import settled

PAUSED: dict[str, Any] = {"is_paused": True}
STOPPED: dict[str, Any] = {"status": "exited", "exit_code": 0, "finished": NOW}


def database(**fields: Any) -> State:
    return settled(with_service(with_stack(grown(1)), "db", launch=launch(data_volumes=("db:/db",), **fields)))


def reported(state: State, reason: Any, *, stops: bool = True, **there: Any) -> State:
    """Return the state after the agent has reported the container, and the leader has planned."""
    row = state.containers[max(state.containers)]
    found = make(row, **{"started": row.seen.started, **there})
    quiesced = {found.external_id: Quiescence(reason, stops)} if reason else {}
    observations = plan_host(
        state, 1, (found,), AgentMemory(), NOW, state_is_current=True, quiesced=quiesced
    ).observations
    return planned(done(state, ReportContainers(node=state.hosts[1].node, observations=observations)))


@pytest.mark.parametrize("labels", [{}, {START_ONCE: "true"}])
@pytest.mark.parametrize(("there", "reason"), [(PAUSED, "backup"), (STOPPED, "backup"), (STOPPED, "restore")])
def test_quiesced_container_is_changing_and_says_why(
    there: dict[str, Any], reason: str, labels: dict[str, str]
) -> None:
    state = reported(database(labels=labels), reason, **there)
    row, service = state.containers[1], state.services[1]
    assert (condition_of(state, row, ()), has_ended(row), row.completions) == ("changing", False, 0)
    assert str(row.seen.message).endswith(f"for a {reason}")
    assert (service.health, service.failing_since) == ("initializing", None)
    assert f"waits for a {reason} of its data" in str(service.message)
    events = [event for history in state.histories.values() for event in history.events]
    assert (events[-1].what, events[-1].why) == ("pause" if there is PAUSED else "stop", f"for a {reason}")
    assert not [
        each for each in plan(state, ALL_UP, NOW, Random(1)) if isinstance(each, RestartContainer | SetContainerDesired)
    ]

    state = reported(state, "") if there is PAUSED else reported(state, "", started=NOW)
    assert (condition_of(state, state.containers[1], ()), state.services[1].message) == ("ok", None)


def test_job_that_ends_around_a_pause_does_not_run_again() -> None:
    assert has_ended(reported(database(labels={START_ONCE: "true"}), "backup", stops=False, **STOPPED).containers[1])


def test_backup_rolls_back_no_upgrade() -> None:
    upgrade = UpgradeService(id=1, launch=database().services[1].launch, roll_back_after_ms=60_000, monitor_ms=300_000)
    state = reported(settled(done(database(), upgrade)), "backup", **PAUSED)
    assert (state.services[1].state, state.containers[2].seen.quiesced_for) == ("upgrading", "backup")
    assert not [
        each for each in plan(state, ALL_UP, NOW + 100_000, Random(1)) if isinstance(each, RollBackFailedUpgrade)
    ]


def test_same_stop_without_a_reason_is_a_failure() -> None:
    state = reported(database(), "", **STOPPED)
    assert condition_of(state, state.containers[1], ()) == "failed"


@pytest.mark.parametrize(("reason", "is_named"), [("backup", True), ("", False)])
def test_container_that_is_paused_for_a_backup_keeps_its_name_and_is_not_checked(reason: str, is_named: bool) -> None:
    state = reported(database(health_check=HealthCheck(port=5432)), reason, **PAUSED)
    schedule = CheckSchedule(state.hosts[1].node, lambda: 0.0)
    list(schedule.follow(state, 0.0))
    assert bool(serving_containers(state.containers.values(), frozenset())) is is_named
    assert bool(schedule.targets) is not is_named
