"""What moves together, what is refused, and where containers run before and after the point of no return."""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.volumes.plan.backups import last_backups
from node.model import Confinement, Container, RefusedError, State
from node.plan.leader.placement.arrival import check_arrival
from node.state.apply import apply
from node.state.tables.volume_moves import MAX_MOVES
from node.state.volumes.migration_groups import MAX_GROUP_VOLUMES, migration_groups_on
from node.steps import finish
from tests.fakes.service_world import ServiceWorld
from tests.fakes.states import admit, done, grown, launch, node_id, with_service, with_stack
from tests.node.state.tables.test_volume_backups import rescue, task, with_database

UUID = "move"
MOVE = c.MoveVolume(uuid=UUID, host_id=1, target_id=2, volumes=("db",))


def settled(state: State) -> State:
    world = ServiceWorld(state)
    for _ in range(8):
        world.step()
    return world.state


def on_h1(*volumes: tuple[str, ...], **fields: Any) -> State:
    """A service for each tuple of mounts on h1, and an empty h2."""
    state = with_stack(grown(1))
    for number, mounts in enumerate(volumes or [("db:/db",)]):
        state = with_service(state, f"s{number}", launch=launch(data_volumes=mounts, **fields))
    return done(settled(state), admit(2))


def step(name: Any) -> c.ReportVolumeMove:
    return c.ReportVolumeMove(node=node_id(1), uuid=UUID, step=name)


def stopping() -> State:
    return done(on_h1(), c.Batch(commands=(MOVE, step("copying"), step("stopping"))))


def cancelled() -> State:
    return done(stopping(), c.CancelVolumeMove(uuid=UUID, host_id=1))


def running(state: State) -> list[Container]:
    return [row for row in settled(state).containers.values() if row.removed is None and row.seen.status == "running"]


def refusal(state: State, command: c.AnyCommand) -> str:
    return str(getattr(apply(state, command, at=1000).result, "message", None))


def test_volumes_that_share_a_service_move_together() -> None:
    state = on_h1(("aa:/a", "bb:/b"), ("bb:/b", "cc:/c:ro"), ("dd:/d",))
    found = migration_groups_on(state, state.hosts[1])
    assert [(each.volumes, each.service_ids) for each in found] == [(("aa", "bb", "cc"), (1, 2)), (("dd",), (3,))]
    assert "other volumes" in refusal(state, replace(MOVE, volumes=("aa",)))


@pytest.mark.parametrize(
    ("mounts", "fields", "said"),
    [
        (("db:/db", "/srv/files:/files"), {}, "put that data into a volume"),
        (("db:/db",), {"requested_host_id": 1}, "requested"),
        (("db:/db",), {"labels": {"corral.move": "no"}}, "label corral.move"),
        (("db:/db",), {"labels": {"io.rancher.scheduler.global": "true"}}, "each host"),
        (("db:/db",), {"labels": {"io.rancher.container.start_once": "true"}}, "has not ended"),
        (("db:/db",), {"volume_driver": "plugin"}, "driver"),
        (("db:/db", *(f"v{each}:/{each}" for each in range(MAX_GROUP_VOLUMES))), {}, f"at most {MAX_GROUP_VOLUMES}"),
    ],
)
def test_what_cannot_start_elsewhere_is_refused(mounts: tuple[str, ...], fields: dict[str, Any], said: str) -> None:
    state = on_h1(mounts, **fields)
    assert said in refusal(state, replace(MOVE, volumes=migration_groups_on(state, state.hosts[1])[0].volumes))


def test_scheduler_is_asked_before_anything_stops() -> None:
    state = on_h1(ports=("80:80",))
    (cargo,) = migration_groups_on(state, state.hosts[1])
    finish(check_arrival(state, state.hosts[1], state.hosts[2], cargo))
    rival = c.CreateContainer(uuid="rival", environment_id=5, name="rival", launch=launch(ports=("80:80",)))
    state = settled(done(state, rival))
    with pytest.raises(RefusedError, match=r"s0 would not start on h2.*port 80"):
        finish(check_arrival(state, state.hosts[1], state.hosts[2], cargo))


def test_move_is_done_only_after_the_stop_and_cannot_be_called_off_then() -> None:
    assert "still runs" in refusal(stopping(), step("done"))
    assert not running(stopping())
    state = done(settled(stopping()), step("done"))
    assert [row.host_id for row in running(state)] == [2]
    assert "is over" in refusal(state, c.CancelVolumeMove(uuid=UUID, host_id=1))


def test_number_of_a_replica_moves_with_its_data() -> None:
    state = done(
        on_h1(labels={"corral.volumes": "per-host"}), c.Batch(commands=(MOVE, step("copying"), step("stopping")))
    )
    state = done(settled(state), step("done"))
    assert [(row.host_id, row.number, row.is_per_host) for row in state.volumes.values()] == [(2, 1, True)]


def test_all_users_of_a_volume_are_recorded_on_its_new_host() -> None:
    state = done(on_h1(("db:/a",), ("db:/b",)), c.Batch(commands=(MOVE, step("copying"), step("stopping"))))
    volumes = done(settled(state), step("done")).volumes.values()
    assert [(row.host_id, row.service_ids) for row in volumes] == [(2, (1, 2))]


def test_last_backup_moves_with_its_volume() -> None:
    state = done(on_h1(), c.Batch(commands=(MOVE, step("copying"), step("stopping"))))
    state = replace(state, volumes={key: replace(row, backed_up_at=7) for key, row in state.volumes.items()})
    assert finish(last_backups(done(settled(state), step("done")))) == {(2, "db"): 7}


def test_move_from_a_dead_host_is_refused_and_names_the_rescue() -> None:
    assert "`node volume rescue h1 --to h2`" in refusal(done(on_h1(), c.MarkHostDown(id=1, why="")), MOVE)


def test_containers_run_on_the_source_again_after_a_failure() -> None:
    state = done(settled(stopping()), step("failed"))
    assert [(row.id, row.host_id) for row in running(state)] == [(1, 1)]
    assert "is over" in refusal(state, step("done"))


def test_outdated_copy_is_never_used_and_replaced_only_on_request() -> None:
    state = settled(done(settled(stopping()), step("done")))
    back = c.MoveVolume(uuid="back", host_id=2, target_id=1, volumes=("db",))
    assert "--overwrite" in refusal(state, back)
    done(state, replace(back, overwrites=True))
    state = done(state, c.Batch(commands=(c.SetHostState(id=2, state="inactive"), c.RemoveHost(id=2, lose_data=True))))
    assert not running(state)
    assert "outdated copy of db" in (settled(state).services[1].message or "")
    assert [row.host_id for row in running(done(state, c.ForgetVolume(host_id=1, name="db")))] == [1]


def test_backup_and_move_wait_for_each_other() -> None:
    state = with_database().state
    assert "backup of these volumes" in refusal(done(state, task()), MOVE)
    state = settled(done(state, c.Batch(commands=(MOVE, step("copying"), step("stopping")))))
    assert "being moved" in refusal(state, task())
    assert "outdated" in refusal(done(state, step("done")), task())


def test_backup_that_is_restored_over_an_outdated_copy_is_used() -> None:
    state = settled(done(with_database().state, c.Batch(commands=(MOVE, step("copying"), step("stopping")))))
    state = done(settled(done(state, step("done"))), c.MarkHostDown(id=2, why=""))
    state = done(
        done(state, rescue(host_id=1, dead_host_id=2)), c.ReportVolumeTask(node=node_id(1), id=1, state="done")
    )
    assert [row.host_id for row in running(state)] == [1]


def test_restricted_member_moves_nothing() -> None:
    assert "restricted" in refusal(on_h1(), replace(MOVE, is_restricted=True))


def test_moves_of_a_host_are_bounded() -> None:
    state = on_h1(*((f"v{each}:/v",) for each in range(MAX_MOVES + 1)))
    *allowed, last = (replace(MOVE, uuid=str(each), volumes=(f"v{each}",)) for each in range(MAX_MOVES + 1))
    assert f"at most {MAX_MOVES}" in refusal(done(state, c.Batch(commands=tuple(allowed))), last)


def test_host_that_is_admitted_again_keeps_its_moves_and_holds() -> None:
    state = done(stopping(), admit(1))
    assert (running(state), state.hosts[1].volume_moves) == ([], stopping().hosts[1].volume_moves)


def test_outdated_copy_does_not_become_live_when_its_host_is_admitted_again() -> None:
    state = on_h1()
    state = replace(state, hosts=state.hosts | {1: replace(state.hosts[1], outdated_volumes=("db",))})
    assert running(state) == running(done(state, admit(1))) == []


def test_member_without_host_privileges_removes_the_copy_that_a_move_has_left() -> None:
    state = on_h1()
    state = replace(state, hosts=state.hosts | {2: replace(state.hosts[2], outdated_volumes=("db",))})
    assert not done(state, c.ForgetVolume(host_id=2, name="db", confinement=Confinement())).hosts[2].outdated_volumes
