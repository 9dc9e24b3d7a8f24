"""Backups and restores in the state: their bounds, the rescue of a dead host's data, schedules and their alarms."""

from contextlib import nullcontext
from random import Random
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.monitoring.plan.problems import find_problems
from node.capabilities.monitoring.plan.problems.cluster import notices_of_unscheduled_data, problems_of_volume_backups
from node.capabilities.monitoring.plan.problems.problem import LocalView
from node.capabilities.monitoring.problem_list import ProblemList
from node.capabilities.volumes.plan.backups import (
    FALLBACK_MS,
    FIRST_MS,
    LATE_MS,
    RETRY_MS,
    due_check,
    next_backup,
    volumes_in,
    volumes_of_other_schedules,
)
from node.model import DEFAULT_ENVIRONMENT_ID, RefusedError, Restore, State, TaskVolume
from node.model.sealing import copy_key, seal_secret
from node.model.secret_purposes import repository_purpose
from node.state.host_removal import data_on_host
from node.state.rules.affinity import GLOBAL_LABEL, HOST_LABEL, ON_HOST, ON_LABEL, pinned_to
from node.state.rules.backups import effective_settings, own_settings
from node.state.secrets import keys_of
from node.state.tables.volume_backups import MAX_OPEN
from node.steps import finish
from protocol.seal import new_private_key, public_of
from tests.fakes.replica import FakeReplica
from tests.fakes.sealed import PRIVATE
from tests.fakes.states import admit, done, found, launch, node_id, with_service, with_stack
from tests.node.plan.leader.services.test_recovery import settled

SEAL_PRIVATE = new_private_key(bytes([9]) * 32)
PASSWORD = "open sesame"
DB = TaskVolume(title="db", name="db", service_id=1)
HOUR = 3_600_000


def with_database(location: str = "/backups", **labels: str) -> FakeReplica:
    """The service shop/db runs on h1 with the volume db; h2 is empty."""
    state = done(found(), replace(admit(1), seal_key=public_of(SEAL_PRIVATE)))
    state = with_service(with_stack(state), "db", launch=launch(data_volumes=("db:/data",), labels=labels))
    replica = FakeReplica(done(settled(state), replace(admit(2), seal_key=public_of(SEAL_PRIVATE))))
    replica.now, here = replica.state.containers[1].created, {"uuid": "a", "environment_id": DEFAULT_ENVIRONMENT_ID}
    copies = dict(copy_key(PRIVATE, replica.state.hosts[1], Random(1)))
    replica.apply(c.AddEnvironmentKey(**here, after=0, public=public_of(PRIVATE), copies=copies))  # type: ignore[arg-type]
    key, keys = keys_of(replica.state, DEFAULT_ENVIRONMENT_ID)[-1], msgspec.json.encode({"password": PASSWORD})
    secret = seal_secret(key, keys, repository_purpose(location), Random(1))
    replica.apply(c.SetBackupRepository(**here, location=location, secret=secret))  # type: ignore[arg-type]
    return replica


def task(**fields: Any) -> c.CreateVolumeTask:
    usual = c.CreateVolumeTask(
        uuid="0123456789", environment_id=DEFAULT_ENVIRONMENT_ID, host_id=1, operation="backup", volumes=(DB,)
    )
    return replace(usual, **fields)


def rescue(**fields: Any) -> c.CreateVolumeTask:
    usual = task(operation="restore", host_id=2, dead_host_id=1, volumes=(replace(DB, snapshot="a" * 64),))
    return replace(usual, **fields)


def report(replica: FakeReplica, state: Any, message: str = "") -> None:
    row = replica.state.volume_tasks[max(replica.state.volume_tasks)]
    replica.apply(c.ReportVolumeTask(node=node_id(row.host_id), id=row.id, state=state, message=message))


def test_a_rescue_removes_the_dead_host_and_brings_its_service_to_the_restored_volume() -> None:
    replica = with_database()
    replica.apply(admit(3))
    with pytest.raises(RefusedError, match="h1 is up"):
        replica.apply(rescue())
    replica.apply(c.MarkHostDown(id=1, why=""))
    assert replica.apply(rescue(host_id=3)) == replica.apply(rescue(host_id=3, uuid="asked again"))
    assert not data_on_host(replica.state, 3), "until it is whole, nothing may start there"
    report(replica, "done")
    assert replica.state.hosts[1].removed is not None
    assert [row.host_id for row in settled(replica.state).containers.values() if row.removed is None] == [3]


def test_a_rescue_does_not_remove_a_kept_host_of_a_paused_cluster() -> None:
    state = done(with_database().state, c.MarkHostDown(id=1, why=""))
    replica = FakeReplica(replace(state, cluster=replace(state.cluster, restore=Restore(at=1, is_paused=True))))
    with pytest.raises(RefusedError, match="--without h1"):
        replica.apply(rescue())
    replica.apply(c.ResumeCluster())
    replica.apply(rescue())


def test_a_rescue_records_all_users_of_a_volume() -> None:
    replica = FakeReplica(settled(with_service(with_database().state, launch=launch(data_volumes=("db:/b",)))))
    for command in (c.MarkHostDown(id=1, why=""), rescue()):
        replica.apply(command)
    report(replica, "done")
    assert [each.service_ids for each in data_on_host(replica.state, 2)] == [(1, 2)]


def test_a_host_that_comes_back_during_its_rescue_keeps_its_data_and_its_place() -> None:
    replica = with_database()
    for command in (c.MarkHostDown(id=1, why=""), rescue(), c.MarkHostUp(id=1, why="")):
        replica.apply(command)
    report(replica, "done")
    assert replica.state.volume_tasks[1].has_failed
    assert replica.state.hosts[1].removed is None
    assert not data_on_host(replica.state, 2)


@pytest.mark.parametrize(
    ("event", "advice"),
    [(c.MarkHostUp(id=1, why=""), "volume rescue h1 --to h2"), (c.RemoveHost(id=1, lose_data=True), "volume restore")],
)
def test_an_overtaken_rescue_names_its_copies_and_the_next_step(event: c.SingleCommand, advice: str) -> None:
    replica = with_database()
    for command in (c.MarkHostDown(id=1, why=""), rescue(), event):
        replica.apply(command)
    report(replica, "done")
    message = replica.state.volume_tasks[1].message
    assert ("h2 keeps unused copies of db" in message, advice in message) == (True, True)


@pytest.mark.parametrize("pin", [{"labels": pinned_to("h1", {ON_LABEL: "h1"})}, {"requested_host_id": 1}])
def test_a_rescue_takes_pinned_services_along_also_through_a_rollback(pin: dict[str, Any]) -> None:
    state = settled(with_service(with_database().state, "web", launch=launch(**pin)))
    replica = FakeReplica(settled(done(state, c.UpgradeService(id=2, launch=launch(command=("new",), **pin)))))
    for command in (admit(3), c.MarkHostDown(id=1, why=""), rescue(host_id=3)):
        replica.apply(command)
    report(replica, "done")
    for state in (settled(replica.state), settled(done(replica.state, c.RollBackUpgrade(id=2)))):
        assert [row.host_id for row in state.containers.values() if row.removed is None] == [3, 3]
        assert "h1" not in str(state.services[2].launch.labels)


def test_a_rescue_is_refused_if_the_service_could_not_start_on_the_target() -> None:
    replica = with_database(**{f"{HOST_LABEL}_ne": f"{ON_HOST}h2"})
    replica.apply(c.MarkHostDown(id=1, why=""))
    with pytest.raises(RefusedError, match="rules of db exclude h2"):
        replica.apply(rescue())


def test_a_service_that_is_created_during_a_restore_starts_where_the_data_arrives() -> None:
    replica = with_database()
    replica.apply(admit(3))
    replica.apply(
        task(operation="restore", host_id=3, volumes=(TaskVolume(title="new", name="new", snapshot="a" * 8),))
    )
    state = settled(with_service(replica.state, "next", launch=launch(data_volumes=("new:/data",))))
    assert state.containers[2].host_id == 3


def test_problems_advise_a_rescue_exactly_for_a_lost_host_whose_data_may_have_backups() -> None:
    def advised(state: State, host_id: int) -> set[str]:
        view = LocalView(node=node_id(3), lost=frozenset({node_id(host_id)}))
        problems = finish(find_problems(done(state, c.MarkHostDown(id=host_id, why="")), view, state.last_at))
        return {command for each in problems for command in ("volume rescue", "host rm") if command in each.text}

    state = with_database().state
    assert advised(state, 1) == advised(settled(done(state, c.UpdateService(id=1, scale=0))), 1) == {"volume rescue"}
    assert advised(state, 2) == advised(done(state, c.RemoveBackupRepository(id=1)), 1) == {"host rm"}


def test_a_rescue_gives_up_no_data_unasked() -> None:
    replica, other = with_database(), (TaskVolume(title="logs", name="logs", snapshot="a" * 8),)
    replica.apply(c.MarkHostDown(id=1, why=""))
    with pytest.raises(RefusedError, match=r"only h1 has db \(shop/db\)"):
        replica.apply(rescue(volumes=other))
    replica.apply(rescue(volumes=other, lose_data=True))


def test_an_anonymous_volume_is_called_after_its_slot_and_is_rescued_into_it() -> None:
    replica, name = with_database(), "f" * 64
    seen = replace(replica.state.containers[1].seen, anonymous_volumes={"/pg": name})
    replica.apply(c.ReportContainers(node=node_id(1), observations=(c.Observation(container_id=1, seen=seen),)))
    volumes = [each.volume for each in finish(volumes_in(replica.state, DEFAULT_ENVIRONMENT_ID))]
    assert [each.title for each in volumes] == ["db", "shop/db/1:/pg"]
    replica.apply(c.MarkHostDown(id=1, why=""))
    replica.apply(rescue(volumes=tuple(replace(each, snapshot="a" * 8) for each in volumes)))
    report(replica, "done")
    (row,) = (row for row in settled(replica.state).containers.values() if row.removed is None)
    assert (row.host_id, row.anonymous_volumes) == (2, {"/pg": name})


@pytest.mark.parametrize("name", ["/", "/etc", "/proc/1", "/srv/../etc", "../x", "-x", "a/b", "/a:b", "/a\0"])
def test_only_volumes_and_folders_with_data_are_taken(name: str) -> None:
    with pytest.raises(RefusedError, match="neither a volume nor a folder"):
        with_database().apply(task(volumes=(TaskVolume(title=name, name=name),)))


def test_tasks_are_bounded_and_the_last_good_one_stays() -> None:
    replica = with_database()
    for state in ("done", "done", "failed", "failed"):
        replica.apply(task())
        report(replica, state)
    assert list(replica.state.volume_tasks) == [2, 4]
    for number in range(MAX_OPEN):
        replica.apply(task(volumes=(TaskVolume(title=f"v{number}", name=f"v{number}"),)))
    with pytest.raises(RefusedError, match="busy"):
        replica.apply(task())


def test_the_last_step_of_a_restore_cannot_be_canceled() -> None:
    replica = with_database()
    replica.apply(rescue(host_id=1, dead_host_id=0))
    report(replica, "running", "replacing the data")  # The code that released hosts send.
    report(replica, "running", "an earlier report that comes late")
    with pytest.raises(RefusedError, match="replacing"):
        replica.apply(c.CancelVolumeTask(id=1))


def test_a_schedule_is_kept_tried_again_and_missed() -> None:
    replica = with_database(**{"corral.backup": "6h", "corral.backup.keep": "daily=7", "corral.backup.mode": "paused"})

    def run_next(state: str) -> int:
        due_at, command = finish(next_backup(replica.state, replica.state.hosts[1], replica.now)) or pytest.fail(
            "none is due"
        )
        waited, replica.now = due_at - replica.now, due_at
        assert (command.keep, command.mode, command.volumes) == ({"daily": 7}, "paused", (DB,))
        replica.apply(command)
        report(replica, state, "no space left")
        return waited

    def alarms(after: int = 0) -> str:
        return "".join(each.what for each in problems_of_volume_backups(replica.state, replica.now + after) if each)

    assert run_next("done") == FIRST_MS
    assert not alarms(12 * HOUR)
    assert "overdue" in alarms(12 * HOUR + LATE_MS + 1)
    assert run_next("failed") == 6 * HOUR
    assert "shop_db_1 on h1: the last one has failed: no space left" in alarms()
    assert run_next("done") == RETRY_MS
    assert not alarms()
    assert finish(next_backup(replica.state, replica.state.hosts[2], replica.now)) is None
    assert (
        finish(next_backup(replica.state, replace(replica.state.hosts[1], outdated_volumes=("db",)), replica.now))
        is None
    )
    replica.apply(c.RemoveBackupRepository(id=1))
    assert "no repository" in alarms()


@pytest.mark.parametrize(
    ("name", "value"), [("", "0h"), ("", "daily"), (".keep", "0"), (".keep", "all=1"), (".mode", "cold"), (".kep", "1")]
)
def test_a_wrong_label_is_an_alarm_and_deletes_nothing(name: str, value: str) -> None:
    labels = {"corral.backup": "1h", f"corral.backup{name}": value}
    replica, settings = with_database(**labels), own_settings(None, labels)
    created = c.CreateService(uuid="s", stack_id=1, name="new", launch=launch(), backup=settings)
    for command in (created, c.UpdateService(id=1, backup=settings), c.SetBackupSchedule(id=1, backup=settings)):
        with pytest.raises(RefusedError, match="the backup setting"):
            replica.apply(command)
    assert finish(next_backup(replica.state, replica.state.hosts[1], replica.now)) is None
    (found,) = filter(None, problems_of_volume_backups(replica.state, replica.now))
    assert f"a label corral.backup is wrong: the backup setting '{name[1:] or 'every'}'" in found.what
    assert found.environment_id == 5


def due_backups(replica: FakeReplica) -> dict[str, dict[str, int]]:
    """Return the retention policy of each backup that h1 has scheduled, by its volumes."""
    found, skipped = {}, list[int]()
    while due := finish(next_backup(replica.state, replica.state.hosts[1], replica.now, skipped)):
        found[" ".join(each.name for each in due[1].volumes)] = due[1].keep
        skipped.append(due[1].container_id)
    return found


@pytest.mark.parametrize(
    ("labels", "field", "kept"),
    [
        ({}, None, 1),
        ({"corral.backup.keep": "2"}, None, 2),
        ({"corral.backup.keep": "2"}, {"keep": "3"}, 3),
        ({"corral.backup.keep": "2"}, {}, 1),
        ({"corral.backup": "1h"}, {"every": "never"}, 0),
        ({"corral.backup": "never"}, None, 0),
    ],
)
def test_the_schedule_of_the_environment_applies_unless_a_service_says_otherwise(
    labels: dict[str, str], field: dict[str, str] | None, kept: int
) -> None:
    replica = with_database(**labels)
    before = replica.state.containers
    replica.apply(c.SetBackupSchedule(id=1, backup={"every": "6h", "keep": "1"}))
    replica.apply(c.UpdateService(id=1, backup=field))
    assert due_backups(replica) == ({"db": {"last": kept}} if kept else {})
    assert settled(replica.state).containers == before


def test_mounting_a_volume_does_not_put_it_under_the_retention_of_the_environment() -> None:
    replica = with_database(**{"corral.backup.keep": "100"})
    replica.apply(c.SetBackupSchedule(id=1, backup={"every": "6h", "keep": "1"}))
    reader, writer = (
        FakeReplica(settled(with_service(replica.state, "other", launch=launch(data_volumes=(mount, "own:/own")))))
        for mount in ("db:/db:ro", "db:/db")
    )
    assert due_backups(reader) == {"db": {"last": 100}, "own": {"last": 1}}
    # A writer needs both volumes of one instant, so its snapshots get a retention series of their own.
    assert due_backups(writer) == {"db": {"last": 100}, "db own": {"last": 1}}
    writer.apply(task(volumes=(DB, TaskVolume(title="own", name="own"))))
    assert finish(volumes_of_other_schedules(writer.state, writer.state.volume_tasks[1])) == {"db"}


def test_a_command_runs_only_in_the_container_for_which_it_was_given() -> None:
    replica, settings = with_database(), {"every": "1h", "command": "dump"}
    with pytest.raises(RefusedError, match="only a service"):
        replica.apply(c.SetBackupSchedule(id=1, backup=settings))
    replica.apply(c.UpdateService(id=1, backup=settings))
    row, service = replica.state.containers[1], replica.state.services[1]
    assert effective_settings(row, service, {}) == settings
    assert effective_settings(replace(row, sidekick="log"), service, {}) == {"every": "1h", "command": ""}


@pytest.mark.parametrize("kind", [c.SetBackupSchedule, c.UpdateService])
def test_a_new_schedule_for_old_data_is_not_overdue_at_once(kind: Any) -> None:
    replica = with_database()
    replica.now += 100 * HOUR
    replica.apply(kind(id=1, backup={"every": "1h"}))
    assert not any(problems_of_volume_backups(replica.state, replica.now))
    assert any(problems_of_volume_backups(replica.state, replica.now + 2 * LATE_MS))


def test_backups_by_cron_are_due_at_its_times_and_overdue_after_the_second() -> None:
    replica, day = with_database(), 24 * HOUR
    replica.apply(c.UpdateService(id=1, backup={"every": "0 12 * * MON,TUE Europe/Berlin"}))
    monday_noon = 4 * day + 11 * HOUR  # 1970 began on a Thursday.
    replica.now = monday_noon - 5000  # The leader's clock is behind that of the host.
    _, command = finish(next_backup(replica.state, replica.state.hosts[1], replica.now)) or (0, task())
    replica.apply(replace(command, uuid="0123456789"))
    for step in ("running", "done"):
        report(replica, step)
    assert finish(next_backup(replica.state, replica.state.hosts[1], replica.now)) == (monday_noon + day, command)
    assert not any(problems_of_volume_backups(replica.state, monday_noon + 7 * day + LATE_MS))
    assert any(problems_of_volume_backups(replica.state, monday_noon + 7 * day + LATE_MS + 1))


def test_backups_go_on_when_their_cron_expression_has_no_further_due_time() -> None:
    replica = with_database()
    replica.apply(c.UpdateService(id=1, backup={"every": "0 0 1 1 *"}))
    replica.now = 253_400_000_000_000  # December 9999 stands in for a change of rules: the calendar has no next year.
    _, command = finish(next_backup(replica.state, replica.state.hosts[1], replica.now)) or (0, task())
    replica.apply(replace(command, uuid="0123456789"))
    for step in ("running", "done"):
        report(replica, step)
    assert finish(next_backup(replica.state, replica.state.hosts[1], replica.now)) == (
        replica.now + FALLBACK_MS,
        command,
    )


@pytest.mark.parametrize("kind", [c.SetBackupSchedule, c.UpdateService])
@pytest.mark.parametrize("every", ["1d", "never"])
async def test_data_is_a_notice_without_an_alert_until_someone_decides_on_backups(kind: Any, every: str) -> None:
    replica = FakeReplica(settled(with_service(with_database().state, "without-data")))
    problems = ProblemList(replica, replica.now_ms, frozenset, lambda: LocalView.of(replica))
    (notice,) = {*await problems.with_notices()} - {*await problems.current()}
    assert (notice.severity, notice.subject.name) == ("notice", "shop/db")
    replica.apply(kind(id=1, backup={"every": every}))
    assert not any(notices_of_unscheduled_data(replica.state))


def test_one_host_checks_the_repository_weekly_and_a_failure_is_a_problem_until_a_check_passes() -> None:
    replica = with_database()

    def days_until_check() -> int:
        for day in range(1, 10):
            replica.now += 25 * HOUR
            if due := [
                one for host in replica.state.hosts.values() if (one := due_check(replica.state, host, replica.now))
            ]:
                replica.apply(*due)
                return day
        pytest.fail("none is due")

    assert days_until_check() == 1
    report(replica, "done")
    assert days_until_check() == 7
    report(replica, "failed", "a pack is missing")
    replica.apply(c.MarkHostDown(id=1, why=""))
    assert days_until_check() == 1
    assert any(problems_of_volume_backups(replica.state, replica.now))
    assert replica.state.backup_repositories[1].passed_checks == 1, "the same data is read again"
    report(replica, "done")
    assert not any(problems_of_volume_backups(replica.state, replica.now))


def test_restricted_members_have_no_say_in_backups() -> None:
    replica = with_database(**{"corral.backup": "1h"})
    scheduled = c.CreateService(uuid="s", stack_id=1, name="own", launch=launch(labels={"corral.backup": "1m"}))
    changes = [c.UpdateService(id=1, backup=each) for each in ({}, {"every": "never"}, {"keep": "1"}, {"command": "x"})]
    others = (
        replace(scheduled, launch=launch(), backup={"keep": "1"}),
        c.SetBackupSchedule(id=1, backup={"keep": "1"}),
    )
    for command in (task(), c.RemoveBackupRepository(id=1), scheduled, *changes, *others):
        with pytest.raises(RefusedError, match="your role restricted"):
            replica.apply(replace(command, is_restricted=True))
    replica.apply(c.UpdateService(id=1, scale=0, is_restricted=True))


def test_what_a_restore_keeps_of_a_protected_volume_is_protected_too() -> None:
    replica = with_database()
    replica.apply(c.CreateService(uuid="p", stack_id=1, name="vault", launch=launch(privileged=True)))
    state = with_stack(replica.state, "own")
    for name, is_refused in (("db.before-0123abcd", True), ("other.before-0123abcd", False)):
        reader = c.CreateService(uuid="s", stack_id=2, name="a", launch=launch(data_volumes=(f"{name}:/data",)))
        with pytest.raises(RefusedError, match="volume db can influence") if is_refused else nullcontext():
            FakeReplica(state).apply(replace(reader, is_restricted=True))


@pytest.mark.parametrize("name", ["/srv", "/srv/backups", "/srv/backups/data"])
def test_no_restore_replaces_the_repository(name: str) -> None:
    volume = TaskVolume(title=name, name=name, snapshot="0123abcd")
    with pytest.raises(RefusedError, match="files of the repository"):
        with_database("/srv/backups").apply(task(operation="restore", volumes=(volume,)))


def test_a_scheduled_backup_waits_for_a_move_from_its_first_step() -> None:
    replica = with_database(**{"corral.backup": "1h"})
    replica.apply(c.MoveVolume(uuid="move", host_id=1, target_id=2, volumes=("db",)))
    assert finish(next_backup(replica.state, replica.state.hosts[1], replica.now + HOUR)) is None
    with pytest.raises(RefusedError, match="db is being moved"):
        replica.apply(task())
    replica.apply(c.CancelVolumeMove(host_id=1, uuid="move"))
    assert finish(next_backup(replica.state, replica.state.hosts[1], replica.now + HOUR)) is not None


def test_a_scheduled_backup_waits_while_an_upgrade_judges_its_containers() -> None:
    replica = with_database(**{"corral.backup": "1h"})
    replica.apply(c.UpgradeService(id=1, launch=replica.state.services[1].launch, roll_back_after_ms=60_000))
    assert finish(next_backup(replica.state, replica.state.hosts[1], replica.now + HOUR)) is None


def test_a_backup_that_has_begun_does_not_stand_in_for_a_later_request() -> None:
    replica = with_database()
    first = replica.apply(task())
    assert replica.apply(task(uuid="while it waits")) == first
    report(replica, "running")
    assert replica.apply(task(uuid="after further writes")) == replica.apply(task(uuid="once more")) != first
    assert [row.finished for row in replica.state.volume_tasks.values()] == [None, None]


@pytest.mark.parametrize("has_left", [False, True])
def test_restore_over_the_empty_copy_of_a_global_reader_makes_it_the_home(has_left: bool) -> None:
    replica, reader = with_database(), launch(data_volumes=("old:/old:ro",), labels={GLOBAL_LABEL: "true"})
    state = settled(with_service(replica.state, "agent", launch=reader))
    replica.restore(settled(done(state, c.RemoveService(id=2) if has_left else c.DeactivateService(id=2))))
    replica.apply(rescue(dead_host_id=0, volumes=(TaskVolume(title="old", name="old", snapshot="a" * 64),)))
    report(replica, "done")
    kept = [row.host_id for row in replica.state.volumes.values() if row.name == "old" and not row.is_disposable]
    assert kept == [2]
