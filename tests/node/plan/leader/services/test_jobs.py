"""A job runs once, unless a person asks for another run."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import Container, ContainerStatus, Sidekick, State
from node.plan.host.agent import VANISHED, HostPlan, plan_host
from node.plan.host.agent_steps import AgentMemory
from node.plan.leader.rounds import ClusterView
from node.state.jobs import START_ONCE, has_ended
from node.state.units import PRIMARY_LAUNCH_CONFIG
from node.state.volumes.mounts import MOVE_LABEL
from tests.fakes.invariants import check_invariants
from tests.fakes.states import done, launch, node_id
from tests.node.plan.leader.services.test_lifecycle import NOW, live, planned, report, settled, shop

ONCE = {START_ONCE: "true"}
H1_DEAD = ClusterView(dead_for={node_id(1): 100.0}, lost=frozenset({node_id(1)}))


def running(*, sidekicks: tuple[Sidekick, ...] = (), **options: Any) -> State:
    """A job whose container, 1i1, runs on h1."""
    state = settled(shop(scale=1, launch=launch(**{"labels": ONCE} | options), sidekicks=sidekicks))
    assert (job(state).host_id, job(state).seen.status) == (1, "running")
    return state


def job(state: State) -> Container:
    return state.containers[1]


def exited(state: State, code: int = 0) -> State:
    return replanned(report(state, job(state), replace(job(state).seen, status="exited", exit_code=code)))


def replanned(state: State, *commands: c.AnyCommand, view: ClusterView | None = None) -> State:
    for command in commands:
        state = done(state, command, at=NOW)
    state = planned(state, Random(len(state.containers) + 100), view or ClusterView())
    check_invariants(state)
    return state


def is_to_run(state: State) -> bool:
    """Whether a host will start a container of the job."""
    return any(row.desired == "running" and row.seen.starts <= row.restarts_wanted for row in live(state))


def without_docker_container(state: State) -> HostPlan:
    return plan_host(state, 1, (), AgentMemory(), NOW, state_is_current=True)


@pytest.mark.parametrize(("code", "policy"), [(0, None), (3, None), (0, "on-failure")])
def test_ended_job_needs_its_host_no_more(code: int, policy: str | None) -> None:
    state = replanned(exited(running(restart_policy=policy), code), view=H1_DEAD)
    assert not state.hosts[1].up
    assert not is_to_run(state)
    assert (state.services[1].state, state.services[1].message) == ("active", None)


def test_job_that_ran_on_a_lost_host_waits_until_a_person_removes_it() -> None:
    state = replanned(running(), view=H1_DEAD)
    assert not is_to_run(state)
    assert f"`node container rm {job(state).name}` runs it again" in (state.services[1].message or "")
    assert is_to_run(replanned(state, c.SetContainerDesired(id=1, desired="removed", why=""), view=H1_DEAD))


@pytest.mark.parametrize("options", [{"restart_policy": "on-failure"}, {"labels": ONCE | {MOVE_LABEL: "always"}}])
def test_job_that_may_be_repeated_leaves_a_lost_host(options: dict[str, Any]) -> None:
    assert is_to_run(replanned(running(**options), view=H1_DEAD))


@pytest.mark.parametrize("policy", [None, "on-failure"])
@pytest.mark.parametrize(
    "requests",
    [
        [c.SetContainerDesired(id=1, desired="running", why="")],
        [c.RestartService(id=1)],
        [c.DeactivateService(id=1), c.ActivateService(id=1)],
    ],
)
def test_job_that_a_person_stops_stays_stopped_until_one_starts_it(
    policy: str | None, requests: list[c.AnyCommand]
) -> None:
    state = replanned(running(restart_policy=policy), c.SetContainerDesired(id=1, desired="stopped", why=""))
    state = exited(state, 137)
    assert (job(state).desired, state.services[1].state) == ("stopped", "active")
    for request in requests:
        state = replanned(state, request)
    assert is_to_run(state)


@pytest.mark.parametrize("had_ended", [True, False])
def test_rollback_starts_only_a_job_that_the_upgrade_has_cut_short(had_ended: bool) -> None:
    state = exited(running()) if had_ended else running()
    state = replanned(state, c.UpgradeService(id=1, launch=launch(labels=ONCE, user="new")))
    state = replanned(report(state, state.containers[2], ContainerStatus(status="created")))
    assert job(state).desired == "stopped"
    state = exited(state)
    state = replanned(state, c.RollBackUpgrade(id=1))
    assert job(state).desired == "running"
    assert has_ended(job(state)) == had_ended


@pytest.mark.parametrize("sidekicks", [(), (Sidekick(name="logs", launch=launch()),)])
def test_ended_job_outlives_its_host_and_runs_elsewhere_only_if_asked(sidekicks: tuple[Sidekick, ...]) -> None:
    state = replanned(exited(running(sidekicks=sidekicks)), c.RemoveHost(id=1))
    assert (job(state).removed, job(state).host_id, job(state).seen.exit_code) == (None, None, 0)
    assert not is_to_run(state)
    assert (state.services[1].state, state.services[1].health) == ("active", "started-once")
    state = replanned(state, c.SetContainerDesired(id=1, desired="running", why=""))
    assert {row.host_id for row in live(state)} == {2}
    assert is_to_run(state)


def test_unhealthy_job_is_left_to_do_its_work() -> None:
    state = running()
    state = replanned(report(state, job(state), replace(job(state).seen, health="unhealthy")))
    assert (job(state).desired, is_to_run(state)) == ("running", False)


def test_ended_job_that_docker_has_pruned_is_made_again_only_if_asked() -> None:
    state = exited(running(), 3)
    plan = without_docker_container(state)
    assert plan.actions == ()
    assert all(each.seen.exit_code == 3 for each in plan.observations)
    state = replanned(state, c.SetContainerDesired(id=1, desired="running", why=""))
    assert [each.key for each in without_docker_container(state).actions] == [job(state).uuid]


def test_job_that_is_deleted_in_docker_while_it_runs_has_ended() -> None:
    plan = without_docker_container(running())
    assert plan.actions == ()
    assert [(each.seen.status, each.seen.message) for each in plan.observations] == [("exited", VANISHED)]


def test_pruned_job_is_made_again_for_a_sidekick_that_has_its_volumes() -> None:
    user = Sidekick(name="server", launch=launch(data_volumes_from_launch_configs=(PRIMARY_LAUNCH_CONFIG,)))
    state = exited(running(sidekicks=(user,)))
    assert [each.key for each in without_docker_container(state).actions] == [job(state).uuid]


@pytest.mark.parametrize(("code", "ran_ms", "completions"), [(0, 5000, 1), (1, 5000, 0), (0, 86_400_000, 0)])
def test_short_run_that_ends_with_0_is_counted_once(code: int, ran_ms: int, completions: int) -> None:
    state = running(labels={})
    seen = ContainerStatus(status="exited", exit_code=code, starts=1, started=1, finished=ran_ms)
    state = report(report(state, job(state), seen), job(state), replace(seen, message="it is crashing"))
    assert job(state).completions == completions
