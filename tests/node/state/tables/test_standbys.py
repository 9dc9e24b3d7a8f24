"""What a standby covers, which copy counts, which snapshots stay, and what a failover does to the rows."""

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.volumes.plan.standbys import (
    choose_standby,
    refresh_due_at,
    release_awaiting_snapshot,
    snapshots_to_keep,
    uncovered_data,
    why_unprotected,
)
from node.model import Confinement, PoolSnapshot, Release, StackFiles, VolumeOptions
from node.model.hosts import POOL_LABEL
from node.plan.leader.placement.arrival import check_arrival
from node.state.host_removal import lost_host_advice
from node.state.launch_history import with_launch
from node.state.rules.affinity import pinned_host, pinned_to
from node.state.tables.standbys import RECENT_SNAPSHOTS
from node.state.volumes.migration_groups import migration_groups_on
from node.state.volumes.standbys import needed_beside, standby_of, volumes_in_snapshots
from node.steps import finish
from tests.fakes.states import admit, done, grown, launch, node_id, with_service, with_stack
from tests.node.state.tables.test_volume_backups import DB, task, with_database
from tests.node.state.tables.test_volume_moves import on_h1, refusal, running, settled

POOL = {POOL_LABEL: "/pool"}
DOWN = c.MarkHostDown(id=1, why="")
FAIL_OVER = c.FailOverStack(uuid="over", id=1, lose_after=500)
FINISH = c.ReportVolumeMove(node=node_id(2), uuid="over", step="done")


def after(state, *commands):
    for command in commands:
        state = done(state, command)
    return state


def with_standby(state=None):
    """The stack has its data on h1, and h1 and h2 have pools."""
    pools = (c.UpdateHost(id=each, labels=POOL) for each in (1, 2))
    return after(state or on_h1(), *pools, c.UpdateStack(id=1, standby_seconds=60))


def snapshot(state, at, release=0):
    taken = PoolSnapshot(taken_at=at, volume_ids=standby_of(state, 1).volume_ids, release=release)
    return done(state, c.ReportSnapshot(node=node_id(1), id=1, snapshot=taken))


def copied(state=None, at=500):
    return done(snapshot(state or with_standby(), at), c.ReportStandbyCopy(node=node_id(2), id=1, taken_at=at))


def test_the_volumes_of_a_standby_move_together_although_no_service_shares_them():
    state = on_h1(("aa:/a",), ("bb:/b",))
    assert len(migration_groups_on(state, state.hosts[1])) == 2
    state = with_standby(state)
    assert [each.volumes for each in migration_groups_on(state, state.hosts[1])] == [("aa", "bb")]


def test_folders_and_volumes_with_options_are_named_as_uncovered():
    options = {"disk": VolumeOptions(options={"type": "none", "o": "bind", "device": "/mnt"})}
    state = with_standby(on_h1(("db:/db", "/srv/files:/files", "disk:/disk"), volume_options=options))
    view = standby_of(state, 1)
    assert view.names == ("db",)
    assert sorted(each.name for each, _ in uncovered_data(state, view)) == ["/srv/files", "disk"]


def test_new_volumes_of_a_stack_with_a_standby_go_to_a_host_with_a_pool():
    state = after(with_stack(grown(3)), c.UpdateHost(id=3, labels=POOL), c.UpdateStack(id=1, standby_seconds=60))
    state = with_service(state, "db", launch=launch(data_volumes=("db:/db",)))
    assert [row.host_id for row in running(state)] == [3]


def test_the_copy_goes_to_the_chosen_host_else_to_another_zone_else_stays():
    def target(*commands):
        changed = after(state, *commands)
        return choose_standby(changed, standby_of(changed, 1)).id

    state = after(copied(), admit(3), c.UpdateHost(id=3, labels=POOL))
    assert target() == 2
    assert target(c.UpdateStack(id=1, standby_host_id=3)) == 3
    assert target(*(c.UpdateHost(id=each, labels=POOL | {"zone": "a"}) for each in (1, 2))) == 3
    assert target(c.MarkHostDown(id=2, why="")) == 3
    assert target(c.ReportHost(node=node_id(2), pool_is_full=True)) == 3


@pytest.mark.parametrize(
    ("command", "said"),
    [
        (c.UpdateHost(id=1, labels={}), "has no pool"),
        (c.UpdateHost(id=2, labels={}), "no other active host"),
        (c.ReportHost(node=node_id(1), pool_trouble="not mounted"), "cannot use its pool"),
        (c.ReportHost(node=node_id(2), pool_is_full=True), "takes no copies"),
        (c.MarkHostDown(id=2, why=""), "its standby h2 is down"),
        (c.ReportStandbyError(node=node_id(1), id=1, error="broken"), "refreshes fail: broken"),
    ],
)
def test_whatever_keeps_the_copy_from_being_fresh_is_said(command, said):
    state = copied()
    assert why_unprotected(state, standby_of(state, 1), 1000) is None
    assert "late" in why_unprotected(state, standby_of(state, 1), 200_000)[0]
    state = done(state, command)
    assert said in why_unprotected(state, standby_of(state, 1), 1000)[0]


def test_a_refresh_is_due_after_the_interval_and_at_once_for_a_new_standby_or_a_clock_that_was_set_back():
    state = after(copied(), admit(3))
    view = standby_of(state, 1)
    assert refresh_due_at(view, state.hosts[2], 1000) == 60_500
    assert refresh_due_at(view, state.hosts[3], 1000) == 1000
    assert refresh_due_at(view, state.hosts[2], 100) == 100


def test_recent_snapshots_stay_and_so_do_those_before_releases_and_one_that_is_being_restored():
    state = snapshot(snapshot(with_standby(), 1, release=1), 2)
    wanted = list(volumes_in_snapshots([standby_of(state, 1)]))[-1].id
    restore = task(operation="restore", volumes=(replace(DB, snapshot=wanted[:8]),))
    assert "in the pool of h1" in refusal(state, replace(restore, host_id=2))
    state = done(state, restore)
    for at in range(3, 20):
        state = snapshot(state, at)
    assert [each.taken_at for each in state.standbys[1].snapshots] == [1, 2, *range(20 - RECENT_SNAPSHOTS, 20)]


def test_hosts_delete_no_snapshot_that_may_be_the_last_of_the_data():
    def kept(state, host):
        return snapshots_to_keep(state, state.hosts[host], state.stacks[1].uuid, {400, 500, 600, 700})

    state = snapshot(copied(), 600)
    assert (kept(state, 1), kept(state, 2)) == ({500, 600, 700}, {500, 700})
    assert kept(done(state, c.ReportHost(node=node_id(1), pool_is_full=True)), 1) == {600, 700}
    assert kept(done(state, DOWN), 2) is None
    assert kept(done(state, c.UpdateStack(id=1, standby_seconds=0)), 2) == set()


def test_the_copy_of_a_removed_stack_stays_while_the_host_with_its_volumes_is_down():
    removed = settled(done(copied(), c.RemoveStack(id=1)))
    for uuid in (removed.stacks[1].uuid, "of a stack whose row is gone"):
        assert snapshots_to_keep(done(removed, DOWN), removed.hosts[2], uuid, {500}) is None
        assert snapshots_to_keep(removed, removed.hosts[2], uuid, {500}) == set()
        assert snapshots_to_keep(done(removed, c.MarkHostDown(id=2, why="")), removed.hosts[1], uuid, {500}) == set()


@pytest.mark.parametrize("change", [{"standby_seconds": 0}, {"standby_seconds": 5}, {"standby_host_id": 2}])
def test_the_standby_of_a_privileged_stack_is_read_only_for_restricted_members(change):
    state = with_standby(on_h1(privileged=True))
    for limit in ({"is_restricted": True}, {"confinement": Confinement()}):
        command = c.UpdateStack(id=1, **change, **limit)
        assert "has privileges on its host" in refusal(state, command)
        assert done(with_standby(), command).standbys != with_standby().standbys


def test_a_key_for_one_stack_changes_only_that_stacks_standby():
    state, off = with_stack(with_standby(), "other"), c.UpdateStack(id=1, standby_seconds=0)
    assert "changes only the stack other" in refusal(state, replace(off, confinement=Confinement(stack_id=2)))
    assert not done(state, replace(off, confinement=Confinement(stack_id=1))).standbys


def test_a_release_waits_for_its_snapshot_unless_that_cannot_come():
    state = copied()
    release = Release(number=4, began=0, progressed_at=0, files=StackFiles())
    state = replace(state, stacks={1: replace(state.stacks[1], releases=(release,))})
    failed = c.ReportStandbyError(node=node_id(1), id=1, error="full", release=4)
    outcomes = (state, snapshot(state, 600, release=4), done(state, failed), done(state, DOWN))
    assert [release_awaiting_snapshot(standby_of(each, 1)) for each in outcomes] == [4, 0, 0, 0]


def test_only_the_primary_reports_snapshots_and_no_copy_is_replaced_by_an_older_one():
    state = copied(copied(), at=600)
    taken = PoolSnapshot(taken_at=700, volume_ids=(1,))
    assert "are on h1" in refusal(state, c.ReportSnapshot(node=node_id(2), id=1, snapshot=taken))
    assert "newer copy" in refusal(state, c.ReportStandbyCopy(node=node_id(2), id=1, taken_at=500))
    assert "no such snapshot" in refusal(state, c.ReportStandbyCopy(node=node_id(2), id=1, taken_at=700))


def test_a_failover_takes_the_volumes_and_the_pins_and_leaves_the_old_host_as_the_standby():
    state = copied(with_standby(on_h1(("db:/db",), (), labels=pinned_to("h1", {}))))
    assert "h1 is up" in refusal(state, FAIL_OVER)
    state = done(state, DOWN)
    assert "`node stack failover shop` starts it on h2" in lost_host_advice(state, state.hosts[1], has_data=True)
    assert "older than that" in refusal(state, replace(FAIL_OVER, lose_after=501))
    state = done(state, FAIL_OVER)
    assert "does not carry out" in refusal(state, replace(FINISH, node=node_id(1)))

    state = done(state, FINISH)

    view = standby_of(state, 1)
    assert (view.primary.id, view.holder.id, view.holder.outdated_volumes) == (2, 1, ("db",))
    assert [pinned_host(row.launch.labels) for row in state.services.values()] == ["h2", "h2"]
    assert [row.host_id for row in running(state)] == [2, 2]


def test_a_failover_repins_the_versions_that_a_rollback_restores():
    state = copied(with_standby(on_h1(("db:/db",), labels=pinned_to("h1", {}))))
    row = state.services[1]
    upgraded = with_launch(row, replace(row.launch, command=("new",)), (), row.builds, 1)
    state = after(replace(state, services=state.services | {1: upgraded}), DOWN, FAIL_OVER, FINISH)
    assert [pinned_host(each.launch.labels) for each in state.services[1].launch_history] == ["h2"]


def test_a_move_by_snapshots_takes_the_pins_along_too():
    state = copied(with_standby(on_h1(("db:/db",), labels=pinned_to("h1", {}))))
    source, target = state.hosts[1], state.hosts[2]
    finish(check_arrival(state, source, target, migration_groups_on(state, source)[0]))
    state = done(state, c.MoveVolume(uuid="over", host_id=1, target_id=2, volumes=("db",)))
    state = after(state, *(replace(FINISH, node=node_id(1), step=each) for each in ("copying", "stopping")))
    stopped = {key: replace(row, seen=replace(row.seen, status="exited")) for key, row in state.containers.items()}
    state = done(replace(state, containers=state.containers | stopped), replace(FINISH, node=node_id(1)))
    assert [(pinned_host(row.launch.labels), row.host_id) for row in running(state)] == [("h2", 2)]


def test_a_service_waits_for_data_that_the_copy_lacks_unless_the_failover_is_forced():
    state = on_h1(("db:/db", "/srv/files:/files"))
    state = done(copied(with_standby(state), at := state.last_at + 1), DOWN)
    assert [each.name for each in needed_beside(state, standby_of(state, 1))] == ["/srv/files"]
    over = replace(FAIL_OVER, lose_after=at)
    assert [row.host_id for row in running(after(state, over, FINISH)) if row.host_id] == []
    assert [row.host_id for row in running(after(state, replace(over, is_forced=True), FINISH))] == [2]


def test_a_host_that_has_the_stacks_port_is_avoided_or_else_is_a_problem():
    state = with_service(
        copied(with_standby(on_h1(("db:/db",), ports=("5432:5432/tcp",)))),
        "other",
        launch=launch(ports=("5432:5432/tcp",)),
    )
    state = settled(state)
    assert "has its port 5432 on h2" in why_unprotected(state, standby_of(state, 1), 500)[0]
    state = after(state, admit(3), c.UpdateHost(id=3, labels=POOL))
    assert choose_standby(state, standby_of(state, 1)).id == 3


def test_a_standby_does_not_end_while_its_copy_may_be_all_that_is_left():
    assert "may be all that is left" in refusal(done(copied(), DOWN), c.UpdateStack(id=1, standby_seconds=0))


def test_a_failover_ends_without_a_loss_if_the_primary_is_back_first():
    state = after(copied(), DOWN, FAIL_OVER, c.MarkHostUp(id=1, why=""), FINISH)
    assert (standby_of(state, 1).primary.id, state.hosts[1].volume_moves[-1].step) == (1, "failed")
    forced = after(copied(), replace(FAIL_OVER, is_forced=True), FINISH)
    assert standby_of(forced, 1).primary.id == 2


def test_a_failover_ends_the_backups_of_the_old_host_which_would_save_outdated_data():
    state = after(copied(with_standby(settled(with_database().state))), task(), DOWN, FAIL_OVER)
    assert [row.has_failed for row in state.volume_tasks.values()] == [True]


@pytest.mark.parametrize("seconds", [-1, 4, 86_401])
def test_an_interval_out_of_range_is_refused(seconds):
    assert "every 5 seconds to every 24 hours" in refusal(on_h1(), c.UpdateStack(id=1, standby_seconds=seconds))
