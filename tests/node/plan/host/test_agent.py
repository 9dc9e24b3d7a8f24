"""What an agent does and reports: wanted and absent, exited, deleted by hand, strays, failures, restarts."""

from random import Random
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings, strategies as st

from node.commands import (
    CreateContainer,
    DrainHost,
    MarkHostDown,
    MarkHostUp,
    RemoveHost,
    ReportContainers,
    RestartContainer,
    SetContainerDesired,
    SetHostState,
    StopDrainedHost,
    UpdateRegistryCredential,
    UpdateService,
    UpgradeService,
)
from node.model import Change, Container, ServiceNetwork, State
from node.plan.host.agent import (
    CANNOT_PLAN,
    LEFTOVER_MS,
    MAX_REMOVAL_ATTEMPTS,
    STEADY_MS,
    Attempt,
    HostPlan,
    concerns_host,
    observe,
    plan_host,
)
from node.plan.host.agent_steps import (
    DNS_DRAIN_DELAY,
    AgentMemory,
    AgentStep,
    AnyAction,
    Create,
    Pull,
    Remove,
    Restart,
    Start,
    Stop,
    awaited_images,
    backoff_ms,
    note_begun,
    note_done,
    note_failed,
    note_image_arrived,
    note_leftovers,
    note_report_lost,
    note_reported,
    pruned,
)
from node.plan.host.spec import HEALTHCHECK_LABEL, render_spec
from node.plan.leader.builder import MAX_MESSAGE
from node.ports import EngineContainer
from tests.fakes.states import carried_out, done, grown, launch, resolved, with_service, with_stack
from tests.node.plan.leader.services import test_lifecycle
from tests.node.plan.leader.services.test_lifecycle import settled, shop
from tests.node.state.tables.test_containers import standalone
from tests.node.state.tables.test_registries import kept

NOW = 1_000_000
FRESH = AgentMemory()


def planned(state: State, rng: Random | None = None) -> State:
    """Containers are placed, and their images are resolved."""
    return resolved(test_lifecycle.planned(state, rng))


def make(row: Container, status: str = "running", **fields: Any) -> EngineContainer:
    there = EngineContainer(
        external_id=f"docker-{row.id}",
        uuid=row.uuid,
        name=f"r-{row.name}",
        given_name=row.name,
        status="running",
        exit_code=None,
        started=NOW - 1000,
        finished=None,
    )
    return msgspec.structs.replace(there, status=status, **fields)


def exited(row: Container, *, ran: int = 100, ago: int = 0) -> EngineContainer:
    return make(row, "exited", exit_code=1, started=NOW - ago - ran, finished=NOW - ago)


def one(hosts: int = 1, **fields: Any) -> tuple[State, Container]:
    """A placed container of a service of scale 1."""
    state = planned(shop(hosts=hosts, scale=1, **fields))
    return state, state.containers[1]


def desired(state: State, value: str) -> State:
    command = SetContainerDesired(id=1, desired="running", why="test")
    return done(state, msgspec.structs.replace(command, desired=value))


def test_new_container_searches_the_domains_of_its_host() -> None:
    state, _ = one()
    plan = plan_host(state, 1, (), FRESH, NOW, state_is_current=True, host_search=("corp.example",))
    [create] = plan.actions
    assert isinstance(create, Create)
    assert " corp.example\n" in (create.spec.resolv_conf or "")


def test_pause_and_health_are_reported() -> None:
    state, row = one()
    there = make(row, is_paused=True, health="unhealthy", health_output="curl: (7) refused")
    plan = plan_host(state, 1, (there,), FRESH, NOW, state_is_current=True)
    assert plan.actions == ()
    [seen] = [each.seen for each in plan.observations]
    assert (seen.status, seen.paused, seen.health) == ("running", True, "unhealthy")
    assert seen.message == "unhealthy: curl: (7) refused"


def test_end_is_reported_with_its_time_and_cause() -> None:
    state, row = one()
    there = make(row, "exited", exit_code=137, finished=77, out_of_memory=True)
    [seen] = [each.seen for each in plan_host(state, 1, (there,), FRESH, NOW, state_is_current=True).observations]
    assert (seen.exit_code, seen.finished, seen.out_of_memory) == (137, 77, True)
    assert seen.message == "exited with code 137: out of memory"


def test_start_that_docker_refuses_is_told_from_an_exit() -> None:
    state, row = one()
    there = make(row, "exited", exit_code=0)
    plan = planned_steps(state, there)
    assert plan.observations[0].seen.has_only_exited
    memory = note_failed(FRESH, plan.actions[0], "failed", "port is already allocated", NOW)
    [refused] = planned_steps(state, there, memory=memory).observations
    assert (refused.seen.status, refused.seen.step_failed) == ("exited", True)


@pytest.mark.parametrize(("code", "exit_code"), [("no-program", 127), ("invalid", None)])
def test_command_that_cannot_be_run_is_reported_with_its_exit_code(code: Any, exit_code: int | None) -> None:
    state, row = one()
    there = make(row, "created")
    memory = note_failed(FRESH, planned_steps(state, there).actions[0], code, "any words", NOW)
    [refused] = planned_steps(state, there, memory=memory).observations
    assert (refused.seen.status, refused.seen.exit_code) == ("error", exit_code)


def test_label_leaves_out_the_healthcheck_of_the_image() -> None:
    for labels, ignores in (({}, False), ({HEALTHCHECK_LABEL: "none"}, True)):
        [create] = planned_steps(one(launch=launch(labels=labels))[0]).actions
        assert isinstance(create, Create)
        assert create.spec.ignores_health == ignores


def planned_steps(
    state: State, *have: EngineContainer, memory: AgentMemory = FRESH, now: int = NOW, current: bool = True
) -> HostPlan:
    return plan_host(state, 1, have, memory, now, state_is_current=current)


def reported(state: State, plan: HostPlan) -> State:
    return done(state, ReportContainers(node=state.hosts[1].node, observations=plan.observations))


def kinds(plan: HostPlan) -> list[type[AgentStep]]:
    return [type(action) for action in plan.actions]


def only(plan: HostPlan) -> AnyAction:
    (action,) = plan.actions
    return action


def test_container_is_created_when_it_is_wanted_and_absent() -> None:
    state, row = one()
    plan = planned_steps(state)
    action = only(plan)
    assert isinstance(action, Create)
    assert (action.key, action.spec.name) == (row.uuid, "r-shop_web_1")
    assert plan.observations == ()


def test_nothing_is_left_to_do_or_say_once_it_runs_and_is_reported() -> None:
    state, row = one()
    plan = planned_steps(state, make(row))
    assert plan.actions == ()
    assert [(said.seen.status, said.seen.starts) for said in plan.observations] == [("running", 1)]
    assert planned_steps(reported(state, plan), make(row)) == HostPlan()


def test_containers_of_other_hosts_are_not_ours() -> None:
    state = planned(shop(hosts=2, scale=2))
    assert len(planned_steps(state).actions) == 1


def test_host_need_not_look_when_only_containers_of_others_changed() -> None:
    state, row = one(hosts=2)
    mine = row.host_id or 0
    other = next(id for id in state.hosts if id != mine)
    assert concerns_host(state, mine, [Change("containers", row.id)])
    assert not concerns_host(state, other, [Change("containers", row.id), Change("tokens", 1)])
    assert concerns_host(state, other, [Change("containers", row.id), Change("services", 1)])
    assert concerns_host(state, other, [Change("containers", 999)])
    assert concerns_host(state, other, [])


def test_nothing_is_planned_for_a_container_while_a_step_is_under_way() -> None:
    state, _ = one()
    action = only(planned_steps(state))
    assert planned_steps(state, memory=note_begun(FRESH, action)).actions == ()


def test_container_deleted_by_hand_comes_back() -> None:
    state, row = one()
    state = reported(state, planned_steps(state, make(row)))
    plan = planned_steps(state)
    assert kinds(plan) == [Create]
    assert plan.observations[0].seen.status == "none"
    assert plan.observations[0].seen.starts == 1


def test_container_to_be_removed_is_stopped_then_removed_then_reported_gone() -> None:
    state, row = one()
    state = desired(state, "removed")
    assert kinds(planned_steps(state, make(row))) == [Stop]
    assert kinds(planned_steps(state, exited(row))) == [Remove]
    plan = planned_steps(state)
    assert plan.actions == ()
    assert plan.observations[0].seen.status == "gone"
    assert reported(state, plan).containers[1].removed is not None


def test_container_is_not_called_gone_while_its_creation_is_under_way() -> None:
    state, _ = one()
    memory = note_begun(FRESH, only(planned_steps(state)))
    assert planned_steps(desired(state, "removed"), memory=memory).observations == ()


def test_container_to_be_stopped_is_stopped_and_not_made_when_absent() -> None:
    state, row = one()
    state = desired(state, "stopped")
    assert kinds(planned_steps(state, make(row))) == [Stop]
    assert planned_steps(state, exited(row)).actions == ()
    assert planned_steps(state).actions == ()


def test_drained_host_stops_its_containers_at_the_deadline_and_starts_them_once_it_is_activated() -> None:
    state, row = one()
    there = make(row, started=5001)
    state = carried_out(done(state, DrainHost(id=1, deadline_ms=1000)))
    assert planned_steps(state, there).actions == ()
    state = done(state, StopDrainedHost(id=1, why="test"))
    assert isinstance(only(planned_steps(state, there)), Stop)
    ended = exited(row)
    assert planned_steps(state, ended).actions == ()
    assert planned_steps(state).actions == ()
    state = reported(state, planned_steps(state, ended))
    assert isinstance(only(planned_steps(done(state, SetHostState(id=1, state="active")), ended)), Start)


def test_container_that_others_stand_in_for_leaves_their_name_before_it_stops() -> None:
    """Clients may keep the answer with its address for a second."""
    state = settled(shop(hosts=1, scale=2))
    have = [make(row, started=row.seen.started) for row in state.containers.values()]

    def pause_of(changed: State) -> set[float]:
        now = max(row.since or 0 for row in changed.containers.values())
        actions = planned_steps(changed, *have, now=now).actions
        return {action.after for action in actions if isinstance(action, Stop | Restart)}

    assert pause_of(done(state, desired_of(2, "removed"))) == {DNS_DRAIN_DELAY}
    assert pause_of(done(state, RestartContainer(id=2))) == {DNS_DRAIN_DELAY}
    # The host has been away: the names lead elsewhere since long.
    later = planned_steps(done(state, desired_of(2, "removed")), *have, now=NOW + 60_000)
    assert [action.after for action in later.actions if isinstance(action, Stop)] == [0.0]
    # Nothing answers in their place: there is nothing to wait for.
    assert pause_of(done(done(state, desired_of(1, "stopped")), desired_of(2, "stopped"))) == {0.0}
    assert pause_of(done(done(state, RestartContainer(id=1)), RestartContainer(id=2))) == {0.0}


def desired_of(row_id: int, value: str) -> SetContainerDesired:
    return msgspec.structs.replace(SetContainerDesired(id=row_id, desired="running", why="test"), desired=value)


def test_container_left_created_is_started() -> None:
    state, row = one()
    assert kinds(planned_steps(state, make(row, "created", started=None))) == [Start]


def test_exited_service_container_starts_again_later_each_time() -> None:
    state, row = one()
    state = reported(state, planned_steps(state, make(row)))
    memory, waits = FRESH, []
    for _ in range(9):
        there = exited(row)
        plan = planned_steps(state, there, memory=memory)
        waits.append((plan.wake_at or NOW) - NOW)
        assert plan.actions == () or plan.wake_at is None
        action = only(planned_steps(state, there, memory=memory, now=plan.wake_at or NOW))
        memory = note_done(memory, action)
    assert waits == [0, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000]


def test_exited_service_container_starts_at_once_after_a_long_run() -> None:
    state, row = one()
    state = reported(state, planned_steps(state, make(row)))
    memory = FRESH
    for _ in range(5):
        action = only(planned_steps(state, exited(row, ago=60_000), memory=memory))
        memory = note_done(memory, action)
    action = only(planned_steps(state, exited(row, ran=STEADY_MS), memory=memory))
    assert isinstance(action, Start)
    assert action.quick_exits == 1


def test_exit_in_the_future_of_a_clock_set_back_holds_nobody() -> None:
    state, row = one()
    state = reported(state, planned_steps(state, make(row)))
    memory = note_done(FRESH, only(planned_steps(state, exited(row))))
    assert kinds(planned_steps(state, exited(row, ago=-3_600_000), memory=memory)) == [Start]


def test_container_that_keeps_ending_says_how_long_it_waits() -> None:
    state, row = one()
    memory = note_done(FRESH, Start(key=row.uuid, external_id="docker", quick_exits=5, why="test"))
    plan = planned_steps(state, exited(row), memory=memory)
    assert plan.observations[0].seen.message == "exited with code 1; it is crashing, so it waits 16 s"
    assert plan.wake_at == NOW + 16_000
    assert planned_steps(state, exited(row, ran=STEADY_MS), memory=memory).observations[0].seen.message == (
        "exited with code 1"
    )


def test_exited_container_says_its_exit_code() -> None:
    state, row = one()
    seen = planned_steps(state, exited(row)).observations[0].seen
    assert (seen.status, seen.exit_code, seen.message) == ("exited", 1, "exited with code 1")


def test_container_that_docker_cannot_start_again_is_made_again_unless_it_is_a_standalone_one() -> None:
    state, row = one()
    there = exited(row)
    memory = note_failed(FRESH, only(planned_steps(state, there)), "spoiled", "mkdir …: file exists", NOW)
    removal = only(planned_steps(state, there, memory=memory))
    assert isinstance(removal, Remove)
    assert kinds(planned_steps(state, memory=note_done(memory, removal))) == [Create]

    state = planned(done(grown(1), standalone()))
    there = make(state.containers[1], "created", started=None)
    memory = note_failed(FRESH, only(planned_steps(state, there)), "spoiled", "mkdir …: file exists", NOW)
    plan = planned_steps(state, there, memory=memory)
    assert plan.actions == ()
    assert "file exists" in str(plan.observations[0].seen.message)


def test_start_once_container_stays_ended() -> None:
    state, row = one(launch=launch(labels={"io.rancher.container.start_once": "true"}))
    state = reported(state, planned_steps(state, make(row)))
    there = make(row, "exited", exit_code=0, finished=NOW)
    assert planned_steps(state, there).actions == ()


def test_standalone_container_that_ended_is_left_to_its_restart_policy_until_somebody_starts_it() -> None:
    state = planned(done(grown(1), standalone()))
    row = state.containers[1]
    state = reported(state, planned_steps(state, make(row)))
    there = make(row, "exited", exit_code=0, finished=NOW)
    plan = planned_steps(state, there)
    assert plan.actions == ()
    state = desired(reported(state, plan), "running")
    assert kinds(planned_steps(state, there)) == [Start]
    again = make(row, started=NOW + 5)
    plan = planned_steps(state, again)
    assert plan.actions == ()
    assert plan.observations[0].seen.starts == 2


def test_restart_happens_once_and_not_again_when_the_memory_is_lost() -> None:
    state, row = one()
    state = reported(state, planned_steps(state, make(row)))
    state = done(state, RestartContainer(id=1))
    assert kinds(planned_steps(state, make(row))) == [Restart]
    plan = planned_steps(state, make(row, started=NOW))
    assert plan.actions == ()
    assert planned_steps(reported(state, plan), make(row, started=NOW)) == HostPlan()


def test_missing_image_is_pulled_once_for_all_then_they_are_created() -> None:
    state = planned(shop(hosts=1, scale=2))
    plan, memory = planned_steps(state), FRESH
    for action in plan.actions:
        memory = note_failed(memory, action, "image-missing", "no such image", NOW)
    plan = planned_steps(state, memory=memory)
    pull = only(plan)
    assert isinstance(pull, Pull)
    assert pull.image == "nginx:1.8-alpine"
    assert [said.seen.message for said in plan.observations] == ["pulling nginx:1.8-alpine"] * 2
    assert planned_steps(state, memory=note_begun(memory, pull)).actions == ()
    assert kinds(planned_steps(state, memory=note_done(memory, pull))) == [Create, Create]


def test_failed_pull_is_said_and_tried_again_later() -> None:
    state, _ = one()
    memory = note_failed(FRESH, only(planned_steps(state)), "image-missing", "no such image", NOW)
    for delay in (1_000, 2_000):
        memory = note_failed(
            memory, only(planned_steps(state, memory=memory, now=NOW + 9_000)), "failed", "denied", NOW
        )
        plan = planned_steps(state, memory=memory)
        assert plan.actions == ()
        assert plan.wake_at == NOW + delay
        assert (plan.observations[0].seen.status, plan.observations[0].seen.message) == ("error", "denied")


def test_failed_pull_is_tried_again_at_once_with_another_login_and_not_with_the_same() -> None:
    state = kept()
    state = planned(with_service(with_stack(state), launch=launch(image_uuid="docker:quay.io/shop/web")))
    memory = note_failed(FRESH, only(planned_steps(state)), "image-missing", "no such image", NOW)
    pull = only(planned_steps(state, memory=memory))
    assert isinstance(pull, Pull)
    assert pull.login is not None
    for _ in range(3):
        memory = note_failed(memory, pull, "image-missing", "unauthorized", NOW)
    assert planned_steps(state, memory=memory).wake_at == NOW + 4_000
    (credential,) = state.registry_credentials
    again = only(planned_steps(done(state, UpdateRegistryCredential(id=credential, username="bob")), memory=memory))
    assert isinstance(again, Pull)
    memory = note_failed(memory, again, "image-missing", "unauthorized", NOW)
    assert memory.attempt(again.key).retry_at == NOW + 1_000


def test_image_that_arrives_without_a_pull_is_used_at_once() -> None:
    state = planned(shop(hosts=1, scale=2))
    row, other = state.containers[1], state.containers[2]
    memory = FRESH
    for each in (row, other):
        create = Create(key=each.uuid, spec=render_spec(each, state), why="test")
        memory = note_failed(memory, create, "image-missing", "no such image", NOW)
    pull = only(planned_steps(state, memory=memory))
    memory = note_failed(memory, pull, "image-missing", "no such host", NOW)
    assert awaited_images(memory) == (row.launch.image,)
    memory = note_image_arrived(memory, "another:latest")
    assert kinds(planned_steps(state, memory=memory)) == [Pull], "the other container's turn"
    memory = note_image_arrived(memory, row.launch.image)
    assert awaited_images(memory) == ()
    plan = planned_steps(state, memory=memory)
    assert kinds(plan) == [Create, Create]
    assert {said.seen.status for said in plan.observations} <= {"none"}, "the old error is over"


def test_image_of_a_stand_alone_container_is_pulled_first_when_the_label_says_always() -> None:
    always = launch(labels={"io.rancher.container.pull_image": "always"})
    state = planned(done(grown(1), CreateContainer(uuid="one", environment_id=5, name="one", launch=always)))
    pull = only(planned_steps(state))
    assert isinstance(pull, Pull)
    assert kinds(planned_steps(state, memory=note_done(FRESH, pull))) == [Create]


def test_docker_name_falls_back_to_the_uuid_when_somebody_else_has_it() -> None:
    state, row = one()
    memory = note_failed(FRESH, only(planned_steps(state)), "name-taken", "in use", NOW)
    action = only(planned_steps(state, memory=memory))
    assert isinstance(action, Create)
    assert action.spec.name == row.uuid


def test_failed_start_is_an_error_with_its_reason_and_holds_up_nothing_else() -> None:
    state, row = one()
    there = make(row, "created", started=None)
    memory = note_failed(FRESH, only(planned_steps(state, there)), "port-taken", "port 80 is in use", NOW)
    plan = planned_steps(state, there, memory=memory)
    assert (plan.actions, plan.wake_at) == ((), NOW + 1_000)
    assert (plan.observations[0].seen.status, plan.observations[0].seen.message) == ("error", "port 80 is in use")
    assert kinds(planned_steps(desired(state, "removed"), there, memory=memory)) == [Remove]


def test_container_of_an_image_committed_from_one_of_ours_is_left_alone() -> None:
    state, row = one()
    committed = make(row, external_id="theirs", name="elegant_curie")
    assert planned_steps(state, make(row), committed).actions == ()
    assert kinds(planned_steps(state, committed)) == [Create], "it does not stand in for the one that is gone"
    forgotten = make(msgspec.structs.replace(row, id=9, uuid="unknown"), name="elegant_curie")
    assert planned_steps(state, make(row), forgotten).actions == ()


def test_container_of_ours_is_known_when_it_was_renamed_by_hand() -> None:
    state, row = one()
    seen = msgspec.structs.replace(row.seen, external_id="docker-1", status="running")
    state = msgspec.structs.replace(state, containers={1: msgspec.structs.replace(row, seen=seen)})
    assert planned_steps(state, make(row, name="renamed")).actions == ()


def test_stray_that_bears_the_uuid_as_its_name_is_ours() -> None:
    state, row = one()
    stray = make(msgspec.structs.replace(row, id=9, uuid="unknown"), name="unknown")
    assert kinds(planned_steps(state, make(row), stray)) == [Stop]


def test_stray_is_removed_only_if_the_state_is_current() -> None:
    state, row = one()
    stray = make(msgspec.structs.replace(row, id=9, uuid="unknown"))
    assert planned_steps(state, make(row), stray, current=False).actions == ()
    assert kinds(planned_steps(state, make(row), stray)) == [Stop]
    ended = msgspec.structs.replace(stray, status="exited")
    assert kinds(planned_steps(state, make(row), ended)) == [Remove]


def test_second_container_of_one_row_is_removed_and_the_running_one_kept() -> None:
    state, row = one()
    twin = msgspec.structs.replace(exited(row), external_id="another")
    action = only(planned_steps(state, twin, make(row)))
    assert isinstance(action, Remove)
    assert action.external_id == "another"


def test_host_that_is_no_member_any_more_leaves_its_containers_alone() -> None:
    state, row = one()
    assert planned_steps(done(state, RemoveHost(id=1)), make(row)) == HostPlan()


def test_observation_is_not_said_twice_while_it_is_on_its_way() -> None:
    state, row = one()
    plan = planned_steps(state, make(row))
    memory = note_reported(FRESH, plan.observations)
    assert planned_steps(state, make(row), memory=memory).observations == ()
    assert planned_steps(state, make(row), memory=note_report_lost(memory)).observations == plan.observations
    assert planned_steps(state, exited(row), memory=memory).observations != ()


def test_memory_forgets_what_is_gone_but_not_what_is_under_way() -> None:
    state, row = one()
    action = only(planned_steps(state))
    failed = note_failed(FRESH, action, "failed", "no", NOW)
    assert pruned(failed, {row.uuid}, {1}).attempts == failed.attempts
    assert pruned(failed, set(), set()) == FRESH
    assert pruned(note_begun(FRESH, action), set(), set()).attempts != {}


@pytest.mark.parametrize(("failures", "seconds"), [(0, 0), (1, 1), (2, 2), (6, 32), (7, 60), (1000, 60)])
def test_backoff_doubles_from_a_second_to_a_minute(failures: int, seconds: int) -> None:
    assert backoff_ms(failures) == seconds * 1000


def carry_out(have: dict[str, EngineContainer], action: AnyAction, now: int) -> None:
    """An engine that does what it is told."""
    match action:
        case Create():
            fresh = EngineContainer(
                external_id=f"e-{action.key}-{now}",
                uuid=action.key,
                name=action.spec.name,
                given_name=action.spec.launch.labels["io.rancher.container.name"],
                status="running",
                exit_code=None,
                started=now,
                finished=None,
            )
            have[fresh.external_id] = fresh
        case Start() | Restart():
            old = have[action.external_id]
            have[action.external_id] = msgspec.structs.replace(old, status="running", started=now, finished=None)
        case Stop():
            old = have[action.external_id]
            have[action.external_id] = msgspec.structs.replace(old, status="exited", exit_code=0, finished=now)
        case Remove():
            del have[action.external_id]
        case Pull():
            pass


STATUSES = st.sampled_from(["absent", "created", "running", "exited"])


@settings(max_examples=60, deadline=None)
@given(
    wants=st.lists(st.sampled_from(["running", "stopped", "removed"]), min_size=6, max_size=6),
    statuses=st.lists(STATUSES, min_size=6, max_size=6),
    strays=st.lists(STATUSES, max_size=3),
)
def test_any_host_settles_within_five_rounds(wants: list[str], statuses: list[str], strays: list[str]) -> None:
    state = planned(with_service(with_stack(grown(1)), scale=6))
    have: dict[str, EngineContainer] = {}
    for row, want, status in zip(list(state.containers.values()), wants, statuses, strict=True):
        command = SetContainerDesired(id=row.id, desired="running", why="test")
        state = done(state, msgspec.structs.replace(command, desired=want))
        if status != "absent":
            have[f"docker-{row.id}"] = make(row, status)
    for place, status in enumerate(strays):
        stray = msgspec.structs.replace(state.containers[1], id=100 + place, uuid=f"stray-{place}")
        if status != "absent":
            have[f"docker-{stray.id}"] = make(stray, status)
    memory, now = FRESH, NOW
    for _ in range(5):
        now += 100_000
        plan = plan_host(state, 1, tuple(have.values()), memory, now, state_is_current=True)
        for action in plan.actions:
            carry_out(have, action, now)
            memory = note_done(note_begun(memory, action), action)
        state = reported(state, plan)
    assert plan_host(state, 1, tuple(have.values()), memory, now, state_is_current=True) == HostPlan()
    running = {there.uuid for there in have.values() if there.status == "running"}
    assert running == {row.uuid for row in state.containers.values() if row.desired == "running"}
    assert {row.id for row in state.containers.values() if row.removed is not None} == {
        row.id for row in state.containers.values() if row.desired == "removed"
    }


def test_ideal_hosts_of_the_other_tests_agree_with_the_agent() -> None:
    state, row = one()
    state = carried_out(state)
    assert planned_steps(state, make(row, started=state.containers[1].seen.started)) == HostPlan()


def test_container_that_cannot_be_planned_is_told_and_costs_the_others_nothing() -> None:
    state = planned(shop(hosts=1, scale=2))
    odd = msgspec.structs.replace(state.containers[1], stack_id=1, launch=launch(dns_search=(7,)))
    state = msgspec.structs.replace(state, containers={**state.containers, 1: odd})
    plan = planned_steps(state)
    assert [failure.what for failure in plan.failures] == ["container shop_web_1 (1i1)"]
    assert [action.key for action in plan.actions] == [state.containers[2].uuid]
    assert [(each.container_id, each.seen.status, each.seen.message) for each in plan.observations] == [
        (1, "error", CANNOT_PLAN)
    ]
    assert planned_steps(reported(state, plan)).observations == ()


def test_containers_only_end_while_they_may_not_run() -> None:
    state = planned(shop(hosts=1, scale=2))
    row = state.containers[2]
    state = done(state, SetContainerDesired(id=row.id, desired="removed", why="test"))
    plan = plan_host(state, 1, (make(row),), FRESH, NOW, state_is_current=True, may_run=False)
    assert kinds(plan) == [Stop]


def test_what_an_engine_says_is_cut_short() -> None:
    state, _ = one()
    memory = note_failed(FRESH, only(planned_steps(state)), "failed", "x" * 10**6, NOW)
    assert len(planned_steps(state, memory=memory).observations[0].seen.message or "") == MAX_MESSAGE


def upgrading(*, start_first: bool = False) -> tuple[State, Container, Container]:
    """An old container and the new one that takes its slot on the same host."""
    state = settled(shop(hosts=1, scale=1))
    new = launch(image_uuid="docker:nginx:1.9-alpine")
    state = planned(done(state, UpgradeService(id=1, launch=new, start_first=start_first)), Random(2))
    return state, state.containers[1], state.containers[2]


def test_new_container_of_an_upgrade_is_made_while_the_old_one_runs_and_starts_after_it() -> None:
    state, old, new = upgrading()
    action = only(planned_steps(state, make(old)))
    assert isinstance(action, Create)
    assert (action.key, action.starts) == (new.uuid, False)
    assert not kinds(planned_steps(state, make(old), make(new, "created")))
    state = desired(state, "stopped")
    assert kinds(planned_steps(state, make(old), make(new, "created"))) == [Stop]
    assert kinds(planned_steps(state, make(old, "exited"), make(new, "created"))) == [Start]


def test_new_container_that_starts_first_does_not_wait_for_the_old_one() -> None:
    state, old, new = upgrading(start_first=True)
    action = only(planned_steps(state, make(old)))
    assert isinstance(action, Create)
    assert action.starts
    assert kinds(planned_steps(state, make(old), make(new, "created"))) == [Start]


def test_old_and_new_container_never_start_at_once() -> None:
    """They may share a volume or an address: the old one has crashed, or a rollback comes in the middle of a swap."""
    state, old, new = upgrading()
    have = (exited(old, ago=60_000), make(new, "created"))
    first = only(plan_host(state, 1, have, FRESH, NOW, state_is_current=True))
    assert (type(first), first.key) == (Start, old.uuid)
    for key in (old.uuid, new.uuid):
        memory = note_begun(FRESH, Start(key=key, external_id="docker", why="test"))
        assert plan_host(state, 1, have, memory, NOW, state_is_current=True).actions == ()


def returned(*, is_purged: bool = False) -> tuple[State, Container]:
    """A host that has a container to start, and another one that was given up while it was down."""
    state = done(planned(shop(hosts=1, scale=2)), MarkHostDown(id=1, why="test"))
    state = done(desired(state, "removed"), MarkHostUp(id=1, why="test"))
    left = {2: state.containers[2]} if is_purged else state.containers
    return msgspec.structs.replace(state, containers=left), state.containers[1]


@pytest.mark.parametrize("is_purged", [False, True])
def test_host_that_returns_removes_what_was_given_up_before_it_starts_anything(is_purged: bool) -> None:
    state, old = returned(is_purged=is_purged)
    stop = only(planned_steps(state, make(old)))
    assert isinstance(stop, Stop)
    assert kinds(planned_steps(state, make(old), memory=note_begun(FRESH, stop))) == []
    assert kinds(planned_steps(state, exited(old), exited(state.containers[2]))) == [Remove]
    assert kinds(planned_steps(state)) == [Create]


@pytest.mark.parametrize("status", ["running", "exited"])
def test_leftover_that_docker_refuses_to_end_holds_up_its_host_for_three_attempts(status: str) -> None:
    (state, old), memory, now = returned(), FRESH, NOW
    for _ in range(MAX_REMOVAL_ATTEMPTS):
        step = only(planned_steps(state, make(old, status), memory=memory, now=now))
        memory = note_failed(note_begun(memory, step), step, "failed", "device is busy", now)
        now = memory.attempt(step.key).retry_at
    assert kinds(planned_steps(state, make(old, status), memory=memory, now=now)) == [type(step), Create]


@pytest.mark.parametrize("was_stopping", [False, True])
def test_leftover_whose_stop_hangs_holds_up_its_host_for_a_minute(was_stopping: bool) -> None:
    state, old = returned()
    stop = Stop(key=old.uuid, external_id=make(old).external_id, timeout=3600, why="it is removed")
    before = note_begun(FRESH, stop) if was_stopping else FRESH
    memory = note_leftovers(note_begun(FRESH, stop), planned_steps(state, make(old), memory=before).leftovers)
    waiting = planned_steps(state, make(old), memory=memory, now=NOW + LEFTOVER_MS - 1)
    assert (waiting.actions, waiting.wake_at) == ((), NOW + LEFTOVER_MS)
    for now in (NOW + LEFTOVER_MS, NOW - LEFTOVER_MS):
        assert kinds(planned_steps(state, make(old), memory=memory, now=now)) == [Create]


def test_container_that_is_removed_while_its_host_is_there_holds_up_no_other() -> None:
    state = desired(planned(shop(hosts=1, scale=2)), "removed")
    assert kinds(planned_steps(state, make(state.containers[1]))) == [Stop, Create]


def test_kill_goes_beside_a_stop_and_spares_the_next_run() -> None:
    state = settled(shop(1))
    row = state.containers[1]
    state = done(state, SetContainerDesired(id=1, desired="stopped", why="", kills=True))

    def actions(started: int | None, memory: AgentMemory) -> tuple[AnyAction, ...]:
        there = make(row, started=started, stop_timeout=86400)
        plan = plan_host(state, row.host_id or 0, (there,), memory, NOW, state_is_current=True)
        return tuple(each for each in plan.actions if each.key in (row.uuid, there.external_id))

    [stop] = actions((row.seen.started or 0) + 1, FRESH)
    [kill] = actions(row.seen.started, note_begun(FRESH, stop))
    assert [each.timeout for each in (stop, kill) if isinstance(each, Stop)] == [86400, 0]
    assert actions(row.seen.started, note_begun(FRESH, kill)) == ()


@pytest.mark.parametrize("drops_net_raw", [False, True])
def test_container_with_net_raw_never_starts_once_its_service_is_internal(drops_net_raw: bool) -> None:
    state, row = one()
    state = done(state, UpdateService(id=1, networks=(ServiceNetwork(name="back", is_internal=True),)))

    def steps(*have: EngineContainer) -> list[AnyAction]:
        return list(plan_host(state, 1, have, FRESH, NOW, state_is_current=True).actions)

    running = make(row, drops_net_raw=drops_net_raw)
    assert steps(running) == []
    observations = plan_host(state, 1, (running,), FRESH, NOW, state_is_current=True).observations
    state = done(state, ReportContainers(node=state.hosts[1].node, observations=observations))
    stopped = msgspec.structs.replace(exited(row, ran=60_000, ago=60_000), drops_net_raw=drops_net_raw)
    assert [type(each) for each in steps(stopped)] == [Start if drops_net_raw else Remove]
    (create,) = steps()
    assert isinstance(create, Create)
    assert create.spec.launch.cap_drop == ("NET_RAW",)
    state = done(state, RestartContainer(id=1))
    assert [type(each) for each in steps(running)] == [Restart if drops_net_raw else Stop]


def test_container_is_recreated_only_once_the_state_has_the_volume_that_it_wrote_when_it_stopped() -> None:
    state, row = one(networks=(ServiceNetwork(name="back", is_internal=True),))
    stopped = msgspec.structs.replace(exited(row, ran=60_000, ago=60_000), anonymous_volumes={"/data": "a" * 64})
    first = plan_host(state, 1, (stopped,), FRESH, NOW, state_is_current=True)
    assert first.actions == ()
    state = done(state, ReportContainers(node=state.hosts[1].node, observations=first.observations))
    assert [type(each) for each in plan_host(state, 1, (stopped,), FRESH, NOW, state_is_current=True).actions] == [
        Remove
    ]
    (create,) = plan_host(state, 1, (), FRESH, NOW, state_is_current=True).actions
    assert isinstance(create, Create)
    assert create.spec.anonymous_volumes == stopped.anonymous_volumes


@pytest.mark.parametrize(("killed_at", "expected"), [(None, (2, 70)), (70, (2, 70)), (90, (3, 90))])
def test_each_oom_kill_is_counted_once_also_after_a_restart_of_the_daemon(killed_at, expected):
    _, row = one()
    row = msgspec.structs.replace(row, seen=msgspec.structs.replace(row.seen, oom_kills=2, oom_killed_at=70))
    seen = observe(row, make(row, "running", oom_killed_at=killed_at), Attempt())
    assert (seen.oom_kills, seen.oom_killed_at) == expected
