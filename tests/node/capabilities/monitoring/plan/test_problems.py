"""The list of problems: what is one, since when, because of what, and for whom."""

from random import Random

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.monitoring.plan.problems import find_problems
from node.capabilities.monitoring.plan.problems.cluster import DAY_MS
from node.capabilities.monitoring.plan.problems.problem import LocalView, key_of_text
from node.capabilities.monitoring.plan.problems.services import ROWS_PER_STEP, SLOW_MS
from node.model import (
    DEFAULT_ENVIRONMENT_ID,
    ClusterUpgrade,
    CorralRelease,
    Domain,
    DomainCertificate,
    OrchestratorStatus,
    State,
)
from node.model.containers import LEAKED_PORT_ADVICE
from node.model.hosts import HostAlarm
from node.state.jobs import ONE_OFF_LABEL
from node.state.recovery import recovered_state
from node.state.tables.health import RELAPSE_MS
from protocol.ids import Index
from scripts.chaoslib.app.terminal import advised_restarts
from tests.fakes.problems import problems_in
from tests.fakes.states import carried_out, done, grown, launch, node_id, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import settled
from tests.node.state.tables.test_volume_backups import DB, report, task, with_database

VOTERS = (node_id(1), node_id(2), node_id(3))


def serving(scale: int = 3) -> State:
    return settled(with_service(with_stack(grown(3)), scale=scale, start_on_create=True))


def kinds(state: State, now: int | None = None, **view: object) -> list[str]:
    return [each.kind for each in problems_in(state, now, **view)]


def with_seen(state: State, at: int, message: str | None, **seen: object) -> State:
    """Let the first container be reported so, and the planner say this."""
    row = state.containers[1]
    state = replace(state, containers={**state.containers, 1: replace(row, seen=replace(row.seen, **seen), since=at)})
    return done(state, c.SetServiceState(id=1, state="active", message=message), at=at)


def test_small_clusters_and_planned_changes_are_no_problem() -> None:
    assert not kinds(grown(1), voters=VOTERS[:1])
    assert not kinds(grown(2), voters=VOTERS[:1])
    assert not kinds(serving(), voters=VOTERS)
    assert not kinds(done(serving(), c.UpdateService(id=1, scale=9)))
    assert not kinds(done(serving(), c.DeactivateService(id=1)))


def test_dead_host_is_the_cause_of_what_suffers_only_from_it() -> None:
    state = done(serving(), c.MarkHostDown(id=2, why=""), at=50_000)
    host, *others = problems_in(state, voters=VOTERS)
    assert (host.key, host.since, host.affects, host.cause) == ("host-2-down", 50_000, ("shop/web",), None)
    assert [(each.kind, each.cause, each.since) for each in others] == [
        ("service-degraded", host.key, 50_000),
        ("no-spare-voter", host.key, 50_000),
    ]
    assert [each.concerns(5, is_admin=False) for each in (host, *others)] == [True, True, False]
    assert not any(each.concerns(6, is_admin=False) or each.concerns(None, is_admin=False) for each in (host, *others))
    assert state.containers[1].host_id != 2
    crashed = with_seen(state, 60_000, "exited", status="exited", exit_code=1)
    assert [each.cause for each in problems_in(crashed)] == [None, None]


def test_host_that_is_kept_for_its_data_after_a_recovery_is_not_to_be_started() -> None:
    data = launch(data_volumes=("db:/db",))
    state = settled(with_service(with_stack(grown(3)), launch=data, start_on_create=True))
    host = state.hosts[state.containers[1].host_id or 0]
    founder = next(each for each in VOTERS if each != host.node)
    found = problems_in(recovered_state(state, founder, Index(99), [host.node], 1, Random(1)), node=founder)[0]
    assert (found.what, found.severity) == (f"{host.name} was given up", "critical")
    assert f"`node volume rescue {host.name} --to HOST`" in found.advice


def test_manager_that_was_given_up_without_volumes_is_not_to_be_rescued() -> None:
    state = done(grown(3), c.UpdateEnvironment(id=DEFAULT_ENVIRONMENT_ID, orchestration="swarm"))
    lost, status = state.hosts[1].node, OrchestratorStatus(phase="ready", is_control=True)
    state = done(state, c.ReportOrchestrator(node=lost, status=status))
    founder = state.hosts[2].node
    found = problems_in(recovered_state(state, founder, Index(99), [lost], 1, Random(1)), node=founder)[0]
    assert found.advice == "keep it off; run `node swarm recover`, and then `node host rm h1`"


def test_advice_leads_to_a_log_only_if_there_is_one() -> None:
    for starts, command in ((0, "history"), (1, "logs")):
        state = with_seen(serving(1), 10_000, None, status="pulling", starts=starts)
        assert f"`node {command} shop/web`" in problems_in(state, 10_001 + SLOW_MS)[0].advice


def test_crashes_in_a_row_are_one_problem_with_the_time_of_the_first() -> None:
    state = serving(1)
    for starts, at in enumerate(range(100_000, 200_000, 20_000), 3):
        state = with_seen(state, at, "exited", status="exited", exit_code=1, starts=starts)
        assert [(each.kind, each.since) for each in problems_in(state, at)] == [("service-down", 100_000)]
        state = with_seen(state, at + 5000, None, status="running", starts=starts + 1)
        assert [(each.key, each.since) for each in problems_in(state, at + 6000)] == [("service-1", 100_000)]
    assert not kinds(state, at + 5000 + RELAPSE_MS)
    assert problems_in(with_seen(state, 900_000, "exited", status="exited"), 900_000)[0].since == 900_000


def test_port_that_docker_has_leaked_comes_with_the_host_to_restart_it_on() -> None:
    state = with_seen(serving(1), 1000, None, status="error")
    row = replace(state.containers[1], seen=replace(state.containers[1].seen, message=f"taken: {LEAKED_PORT_ADVICE}"))
    [problem] = problems_in(replace(state, containers={1: row}))
    assert (problem.what.endswith(": taken"), advised_restarts(problem.advice)) == (True, [f"h{row.host_id}"])


def test_container_that_never_gets_ready_becomes_a_problem() -> None:
    state = with_seen(serving(), 10_000, None, status="pulling")
    assert (kinds(state, 10_000 + SLOW_MS), kinds(state, 10_001 + SLOW_MS)) == ([], ["service-degraded"])


def test_what_hosts_report_is_listed_with_the_onset_that_was_noted_first() -> None:
    state = done(grown(3), c.ReportHost(node=node_id(1), is_tunnel_down=True))
    state = done(state, c.ReportOrchestrator(node=node_id(2), status=OrchestratorStatus(phase="problem", message="no")))
    for at in (500, 900):
        state = done(state, c.NoteOnsets(onsets={"host-1-tunnel-down": at}))
    found = problems_in(state, 9000, onsets={"host-1-tunnel-down": 8000, "orchestrator-5": 7000})
    assert [(each.kind, each.since) for each in found] == [("tunnel-down", 500), ("orchestrator", 7000)]


def test_alarms_of_several_hosts_are_one_problem_and_end_with_a_host() -> None:
    state = serving()
    for number, other in ((1, 2), (2, 1)):
        alarms = (
            HostAlarm(kind="unreachable", about=other, since=100 * number),
            HostAlarm(kind="targets-refuse", about=1, port=81, since=100 * number),
        )
        state = done(state, c.ReportAlarms(node=node_id(number), alarms=alarms))
    found = [(each.key, each.kind, each.since) for each in problems_in(state)]
    assert found == [("service-1", "targets-refuse", 100), ("host-1-unreachable-2", "unreachable", 100)]
    assert "unreachable" not in kinds(done(state, c.MarkHostDown(id=2, why="")))
    strangers = {number: replace(host, environment_id=6) for number, host in state.hosts.items()}
    assert "targets-refuse" not in kinds(replace(state, hosts=strangers))


def test_server_errors_are_a_problem_of_the_service_that_its_members_see() -> None:
    state = done(serving(), c.ReportAlarms(node=node_id(2), alarms=(HostAlarm(kind="alarm", about=1, text="5xx"),)))
    (found,) = problems_in(state)
    assert (found.key, found.kind, found.severity) == ("service-1", "server-errors", "critical")
    assert [found.concerns(each, is_admin=False) for each in (5, 6)] == [True, False]


def test_texts_of_alarms_are_for_administrators_and_keep_their_key() -> None:
    state = done(grown(1), c.ReportAlarms(node=node_id(1), alarms=(HostAlarm(kind="alarm", text="a secret"),)))
    (found,) = problems_in(state)
    assert (found.cause, found.concerns(5, is_admin=False), found.concerns(5, is_admin=True)) == (None, False, True)
    assert key_of_text("it has failed once; it restarts") == key_of_text("it has failed 12 times; it has restarted")


def test_certificates_and_a_failed_upgrade_of_corral() -> None:
    state, now = grown(1), 1000 * DAY_MS
    assert kinds(state, now, ca_ends=now + 200 * DAY_MS) == []
    assert kinds(state, now, ca_ends=now + 100 * DAY_MS) == ["certificate"]
    row = DomainCertificate(
        id=1, uuid="", created=7, environment_id=5, name="a.example", chain="", begins=0, ends=2 * now, problem="no DNS"
    )
    unpublished = replace(serving(), domain_certificates={1: row})
    assert kinds(unpublished, now) == []
    published = done(unpublished, c.UpdateService(id=1, domains=(Domain(name=row.name),)))
    (found,) = problems_in(published, now)
    assert (found.what, found.since) == ("the certificate of a.example is not issued: no DNS", 7)
    release = CorralRelease(version="9", feature_level=4, archives=())
    upgrade = ClusterUpgrade(number=1, release=release, source=1, from_level=4, since=5, turn=1)
    state = done(grown(2), c.MarkHostDown(id=1, why=""))
    assert kinds(replace(state, cluster=replace(state.cluster, upgrade=upgrade))) == []
    failed = replace(state.cluster, upgrade=replace(upgrade, state="failed"))
    assert kinds(replace(state, cluster=failed)) == ["host-down", "upgrade-stuck"]
    for level, severities in ((4, []), (5, ["warning"])):
        unfinished = replace(upgrade, state="upgraded", release=replace(release, feature_level=level))
        listed = problems_in(replace(grown(2), cluster=replace(state.cluster, upgrade=unfinished)))
        assert [each.severity for each in listed] == severities


def test_many_containers_are_looked_at_in_slices() -> None:
    state = serving(1)
    many = replace(state, containers=dict.fromkeys(range(10_000), state.containers[1]))
    assert len(list(find_problems(many, LocalView(node=node_id(1)), 1))) >= 10_000 // ROWS_PER_STEP


@pytest.mark.parametrize(
    ("seen", "words"),
    [
        ({"status": "exited", "exit_code": 3}, "solo has failed: exited with code 3"),
        ({"status": "exited", "exit_code": 137, "out_of_memory": True}, "solo has failed: exited with code 137"),
        ({"status": "error", "message": "no such image"}, "solo has failed: no such image"),
        ({"started": 5, "finished": 6}, "it is crashing"),
        ({"started": 6, "finished": 5, "starts": 9}, None),
        ({"status": "exited", "exit_code": 0}, None),
        ({"status": "exited", "exit_code": 143}, None),
    ],
)
def test_stand_alone_container_that_crashes_is_a_problem(seen: dict[str, object], words: str | None) -> None:
    state = done(grown(1), c.CreateContainer(uuid="c", environment_id=5, name="solo", launch=launch()))
    state = carried_out(replace(state, containers={1: replace(state.containers[1], host_id=1)}))
    row = replace(state.containers[1], seen=replace(state.containers[1].seen, **seen))
    found = problems_in(replace(state, containers={1: row}))
    assert [(each.kind, (words or "") in each.what) for each in found] == [("container-failed", True)] * bool(words)
    for wanted in (replace(row, desired="stopped"), replace(row, launch=launch(labels={ONE_OFF_LABEL: "keep"}))):
        assert not kinds(replace(state, containers={1: wanted}))


def test_orchestrator_of_an_environment_is_one_group_that_keeps_its_key() -> None:
    state = grown(3)
    for number in (1, 2, 3):
        status = OrchestratorStatus(phase="problem", message="no", is_control=number == 2)
        state = done(state, c.ReportOrchestrator(node=node_id(number), status=status))
    found = [(each.subject.name, each.cause) for each in problems_in(state)]
    assert found == [("h2", None), ("h1", "orchestrator-5"), ("h3", "orchestrator-5")]
    state = done(state, c.ReportHost(node=node_id(2), engine_trouble="down"))
    assert [each.key for each in problems_in(state)] == ["host-2-docker-down", "orchestrator-5", "host-3-orchestrator"]


def test_host_without_a_leader_says_only_what_it_knows() -> None:
    found, other = problems_in(grown(3), node=node_id(3), voters=VOTERS, stale_since=5, lost=frozenset(VOTERS[:1]))
    assert "there is no leader for h3, which reaches 1 of 3 voters: the others are down, or it is cut off" in found.what
    assert found.advice.startswith("ask another host first")
    assert (other.what, "host rm" in other.advice) == ("h1 does not answer", False)


def test_host_that_is_locked_out_points_to_its_alarm_before_it_speaks_of_a_recovery() -> None:
    alarm = HostAlarm(kind="alarm", text="THIS HOST HAS NO VALID CERTIFICATE")
    found, *_ = problems_in(grown(3), node=node_id(3), voters=VOTERS, stale_since=5, alarms=(alarm,))
    assert found.advice.startswith("this host's alarms may say why")


def test_failed_backup_that_was_started_by_hand_is_a_problem_until_the_next_good_one_of_its_data():
    replica = with_database()

    def after(command, state, message=""):
        replica.apply(command)
        report(replica, state, message)
        return [each.what for each in problems_in(replica.state) if each.kind == "backup" and each.severity != "notice"]

    failure = ["the backup of db on h1 has failed: no space"]
    assert after(task(), "failed", "it was canceled") == []
    assert after(task(), "failed", "no space") == failure
    assert after(task(volumes=(replace(DB, name="log", title="log"),)), "done") == failure
    assert after(task(keep={"last": 1}), "done") == []
    assert after(task(volumes=(replace(DB, name="gone", title="gone"),)), "failed", "no such volume") == []


def test_repeated_oom_kills_in_running_containers_are_a_problem_for_a_day():
    once, twice = (with_seen(serving(), 0, None, oom_kills=kills, oom_killed_at=5000) for kills in (1, 2))
    assert (kinds(once, 6000), kinds(twice, 6000), kinds(twice, 6000 + DAY_MS)) == ([], ["out-of-memory"], [])
    assert "mem_limit" in problems_in(twice, 6000)[0].advice
