"""Runs of scheduled jobs: their outcomes, their hosts, their problems, and who may start them.

Elections and deployments are in the simulator's scene `schedules`.
"""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.volumes.plan.backups import FIRST_MS, next_backup
from node.model import MAX_RUNS, Confinement, Container, Domain, JobRun, RefusedError, Schedule, Service, Sidekick
from node.plan.leader.rounds import ClusterView
from node.state.rules.affinity import GLOBAL_LABEL
from node.state.volumes.mounts import MOVE_LABEL
from node.steps import finish
from tests.fakes.invariants import check_invariants
from tests.fakes.planning import plan
from tests.fakes.problems import problems_in
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, launch, node_id, reports, with_stack
from tests.node.state.tables.test_volume_backups import with_database

HOUR = 3_600_000
DAY = 24 * HOUR
NIGHTLY = Schedule(cron="0 0 * * *", timeout_ms=HOUR)
JOB = c.CreateService(uuid="job", stack_id=1, name="job", launch=launch(), schedule=NIGHTLY, start_on_create=True)
H1_LOST = ClusterView(dead_for={node_id(1): 100.0}, lost=frozenset({node_id(1)}))


class Cluster(FakeReplica):
    """Three hosts, and a job that was created at noon and is due at midnight."""

    def __init__(self, **options: Any) -> None:
        super().__init__(with_stack(grown(3)))
        self.now, self.view = 12 * HOUR, ClusterView()
        self.apply(replace(JOB, launch=launch(**options)))
        self.wait(0)

    @property
    def job(self) -> Service:
        return self.state.services[1]

    @property
    def last(self) -> JobRun:
        return self.job.runs[-1]

    @property
    def container(self) -> Container:
        return self.state.containers[self.last.container_id or 0]

    @property
    def problems(self) -> list[str]:
        return [each.what for each in problems_in(self.state, self.now) if each.kind == "job-failed"]

    def wait(self, span: int) -> None:
        """Let time pass, and then the leader and the hosts do their work.  Containers do not end by themselves."""
        self.now += span
        for _ in range(8):
            for command in plan(self.state, self.view, self.now, self.rng):
                self.apply(command)
            for report in reports(self.state):
                self.apply(report)
        check_invariants(self.state)

    def report(self, **seen: Any) -> None:
        row = self.container
        observation = c.Observation(container_id=row.id, seen=replace(row.seen, **seen))
        self.apply(c.ReportContainers(node=node_id(row.host_id or 0), observations=(observation,)))
        self.wait(0)

    def run(self, code: int) -> None:
        self.apply(c.StartRun(id=1))
        self.wait(0)
        self.report(status="exited", exit_code=code)


def test_failed_run_is_a_problem_until_a_later_one_succeeds() -> None:
    cluster = Cluster()
    assert (cluster.job.state, cluster.job.runs, cluster.state.containers) == ("active", (), {})
    cluster.run(3)
    failure = ["shop/job has failed in run 1: it exited with code 3"]
    assert (cluster.last.exit_code, cluster.problems) == (3, failure)
    cluster.wait(12 * HOUR)
    assert (cluster.last.due, cluster.last.ended, cluster.problems) == (DAY, None, failure)
    cluster.report(status="exited", exit_code=0)
    assert (cluster.last.exit_code, cluster.problems) == (0, [])


def test_missed_runs_are_a_problem_and_are_caught_up_once() -> None:
    cluster = Cluster()
    cluster.now += 3 * DAY
    assert cluster.problems == ["shop/job has missed a run: the cluster has not started it"]
    cluster.wait(0)
    cluster.report(status="exited", exit_code=0)
    assert ([run.due for run in cluster.job.runs], cluster.problems) == ([DAY], [])


def test_new_schedule_counts_from_its_change() -> None:
    cluster = Cluster()
    cluster.now += 3 * HOUR
    cluster.apply(c.UpdateService(id=1, schedule=Schedule(cron="0 14,16 * * *", timeout_ms=HOUR)))
    cluster.wait(0)
    assert not cluster.job.runs
    cluster.wait(HOUR)
    assert cluster.last.due == 16 * HOUR


def test_time_limit_stops_the_container_and_fails_the_run_although_it_exits_with_0() -> None:
    cluster = Cluster()
    cluster.wait(12 * HOUR)
    cluster.wait(HOUR - 1)
    assert cluster.container.seen.status == "running"
    cluster.wait(1)
    assert (cluster.container.seen.exit_code, cluster.last.exit_code) == (0, None)
    assert cluster.last.message == "it did not end within its time limit of 3600 s"


def test_run_that_cannot_start_fails_at_once_and_one_without_a_host_waits() -> None:
    cluster = Cluster()
    cluster.wait(12 * HOUR)
    cluster.report(status="error", message="no such image")
    assert (cluster.last.ended, cluster.last.message) == (DAY, "it could not start: no such image")
    cluster = Cluster(labels={"io.rancher.scheduler.affinity:host_label": "disk=ssd"})
    cluster.wait(12 * HOUR)
    assert (cluster.last.ended, cluster.last.container_id) == (None, None)
    assert "is held up in run 1" in cluster.problems[0]


@pytest.mark.parametrize(
    ("options", "moves"),
    [({}, True), ({"labels": {MOVE_LABEL: "no"}}, False), ({"data_volumes": ("rows:/rows",)}, False)],
)
def test_run_on_a_lost_host_stays_open_until_its_limit_and_the_next_moves_unless_pinned(
    options: dict[str, Any], moves: bool
) -> None:
    cluster = Cluster(**options)
    cluster.wait(12 * HOUR)
    cluster.view = H1_LOST
    cluster.wait(HOUR - 1)
    assert "its host h1 does not answer" in cluster.problems[0]
    with pytest.raises(RefusedError, match="run 1 of job has not ended"):
        cluster.apply(c.StartRun(id=1))
    cluster.wait(1)
    assert "has failed in run 1" in cluster.problems[0]
    cluster.wait(DAY)
    assert (cluster.last.number, cluster.last.container_id is not None) == (2, moves)


def test_next_run_waits_for_a_host_of_which_only_the_daemon_is_silent() -> None:
    cluster = Cluster()
    cluster.wait(12 * HOUR)
    cluster.view = replace(H1_LOST, lost=frozenset())
    cluster.wait(DAY)
    assert (cluster.last.number, cluster.last.container_id) == (2, None)
    assert cluster.last.message.startswith("an earlier run has not stopped")


def test_only_the_last_runs_and_their_containers_are_kept_and_none_starts_again() -> None:
    cluster = Cluster(labels={"io.rancher.scheduler.affinity:container_label_ne": "app=job", "app": "job"})
    for _ in range(MAX_RUNS + 2):
        cluster.run(0)
    kept = [row for row in cluster.state.containers.values() if row.removed is None]
    assert [run.number for run in cluster.job.runs] == [row.id for row in kept] == [3, 4, 5, 6, 7]
    assert {row.host_id for row in kept} == {1}
    for command in (c.SetContainerDesired(id=7, desired="running", why=""), c.RestartContainer(id=7)):
        with pytest.raises(RefusedError, match="`node service run` starts another"):
            cluster.apply(command)
    cluster.apply(c.RemoveService(id=1))
    cluster.wait(0)
    assert cluster.job.state == "removed"


OTHER = replace(JOB, uuid="other", name="other")


@pytest.mark.parametrize(
    ("command", "why"),
    [
        (replace(OTHER, scale=2), "has no scale"),
        (replace(OTHER, sidekicks=(Sidekick(name="beside", launch=launch()),)), "cannot have sidekicks"),
        (replace(OTHER, kind="dnsService"), "needs an image"),
        (replace(OTHER, schedule=None, depends_on={"job": "completed"}), "nothing can wait for"),
        (c.UpdateService(id=1, scale=1), "has no scale"),
        (c.UpdateService(id=1, domains=(Domain(name="a.example", port=80),)), "cannot have domains"),
        (c.UpdateService(id=1, schedule=Schedule(cron="* * * * * *", timeout_ms=HOUR)), "no cron expression"),
        (c.UpdateService(id=1, schedule=replace(NIGHTLY, timeout_ms=0)), "time limit"),
        (c.UpgradeService(id=1, launch=launch(labels={GLOBAL_LABEL: "true"})), "cannot be global"),
        (c.UpgradeService(id=1, launch=launch(ports=("80:80",))), "cannot publish ports"),
    ],
)
def test_what_makes_no_sense_for_a_scheduled_job_is_refused(command: c.SingleCommand, why: str) -> None:
    with pytest.raises(RefusedError, match=why):
        Cluster().apply(command)


@pytest.mark.parametrize("limits", [{"is_restricted": True}, {"confinement": Confinement(stack_id=1)}])
def test_restricted_member_or_key_runs_and_reschedules_a_job_unless_it_is_protected(limits: dict[str, Any]) -> None:
    for command in (
        c.StartRun(id=1, **limits),
        c.UpdateService(id=1, schedule=Schedule(cron="* * * * *", timeout_ms=HOUR), **limits),
    ):
        Cluster().apply(command)
        with pytest.raises(RefusedError, match="has privileges on its host"):
            Cluster(privileged=True).apply(command)


def test_first_backup_of_a_job_is_not_put_off_by_each_new_container() -> None:
    cluster = Cluster(data_volumes=("rows:/rows",), labels={"corral.backup": "1d"})
    cluster.now += HOUR // 2
    cluster.run(0)
    due, _ = finish(next_backup(cluster.state, cluster.state.hosts[1], cluster.now)) or (0, None)
    assert due == cluster.job.created + FIRST_MS


@pytest.mark.parametrize(
    ("labels", "view"), [({MOVE_LABEL: "no"}, H1_LOST), ({}, replace(H1_LOST, lost=frozenset()))], ids=["pin", "silent"]
)
def test_job_waits_for_the_host_of_its_running_container_however_many_runs_fail(
    labels: dict[str, str], view: ClusterView
) -> None:
    cluster = Cluster(labels=labels)
    cluster.wait(12 * HOUR)
    cluster.view = view
    for _ in range(MAX_RUNS + 2):
        cluster.wait(DAY)
    assert [(run.number, run.container_id) for run in cluster.job.runs] == [(1, 1), *((n, None) for n in range(5, 9))]


def test_run_that_is_due_during_a_move_of_its_volume_waits_for_the_move() -> None:
    cluster = Cluster(data_volumes=("rows:/rows",))
    cluster.run(0)
    cluster.apply(c.MoveVolume(uuid="move", host_id=1, target_id=2, volumes=("rows",)))
    report = c.ReportVolumeMove(node=node_id(1), uuid="move", step="copying")
    cluster.apply(c.Batch(commands=(report, replace(report, step="stopping"))))
    cluster.wait(12 * HOUR)
    assert ": rows is being moved: see `node volume moves`" in cluster.last.message
    assert "outdated" not in cluster.last.message
    cluster.apply(replace(report, step="done"))
    cluster.wait(0)
    assert (cluster.last.number, cluster.container.host_id) == (2, 2)


def run_with_anonymous_volume(cluster: Cluster) -> None:
    cluster.apply(c.StartRun(id=1))
    cluster.wait(0)
    cluster.report(status="exited", exit_code=0, anonymous_volumes={"/data": "rows"})


def test_run_follows_its_anonymous_volume_although_an_older_run_was_elsewhere() -> None:
    cluster = Cluster()
    cluster.run(0)
    cluster.apply(c.DrainHost(id=1))
    run_with_anonymous_volume(cluster)
    cluster.apply(c.SetHostState(id=1, state="active"))
    home = cluster.container.host_id
    cluster.apply(c.SetContainerDesired(id=cluster.container.id, desired="removed", why=""))
    cluster.wait(0)
    cluster.run(0)
    assert (cluster.container.host_id, cluster.container.anonymous_volumes) == (home, {"/data": "rows"})


def test_run_that_could_not_start_does_not_unpin_a_job_from_its_anonymous_volume() -> None:
    cluster = Cluster()
    run_with_anonymous_volume(cluster)
    cluster.wait(12 * HOUR)
    cluster.report(status="error", message="no such image")
    cluster.apply(c.DrainHost(id=1))
    cluster.wait(DAY)
    assert (cluster.last.number, cluster.last.container_id) == (3, None)


def test_run_that_could_not_start_leaves_the_job_in_the_backups_of_its_environment() -> None:
    cluster = Cluster()
    cluster.restore(with_database().state)
    cluster.apply(c.SetBackupSchedule(id=1, backup={"every": "1h"}))
    cluster.apply(c.RemoveService(id=1))
    job_id = cluster.apply(replace(JOB, launch=launch(data_volumes=("rows:/rows",)))).id
    cluster.wait(0)
    for status in ("exited", "error"):
        cluster.apply(c.StartRun(id=job_id))
        for _ in ("search", "placement"):
            cluster.apply(c.Batch(commands=plan(cluster.state, cluster.view, cluster.now, cluster.rng)))
        row = cluster.state.containers[cluster.state.services[job_id].runs[-1].container_id or 0]
        seen = replace(row.seen, status=status, starts=int(status == "exited"), exit_code=0)
        report = c.Observation(container_id=row.id, seen=seen)
        cluster.apply(c.ReportContainers(node=node_id(row.host_id or 0), observations=(report,)))
        cluster.wait(0)
        assert finish(next_backup(cluster.state, cluster.state.hosts[row.host_id or 0], cluster.now)) is not None


def test_job_runs_at_its_next_due_time_after_the_clock_is_set_back():
    cluster = Cluster()
    cluster.wait(3 * DAY)
    cluster.report(status="exited", exit_code=0)
    created = cluster.job.created
    cluster.wait(-3 * DAY - HOUR)
    assert (cluster.job.due_after, cluster.job.since, cluster.job.created) == (cluster.now, cluster.now, created)
    assert (len(cluster.job.runs), cluster.problems) == (1, [])
    cluster.wait(13 * HOUR)
    assert (len(cluster.job.runs), cluster.last.due) == (2, DAY)
