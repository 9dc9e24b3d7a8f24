"""Containers follow their volumes and folders."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import LaunchConfig, State, VolumeOptions
from node.state.host_removal import data_on_host
from node.state.rules.affinity import GLOBAL_LABEL
from node.state.volumes.mounts import MOVE_LABEL, SHARED_SETTING
from node.state.volumes.single_writer import VOLUMES_LABEL
from node.state.volumes.slots import MAX_ANONYMOUS
from tests.fakes.states import done, launch, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import live, planned, settled, shop
from tests.node.plan.leader.services.test_moving import without_h1


def having(*names: str, **more: Any) -> LaunchConfig:
    return launch(data_volumes=tuple(f"{name}:/{name}" for name in names), **more)


def after(state: State, *commands: c.SingleCommand) -> State:
    rng = Random(100 + len(state.containers))
    for command in commands:
        state = done(settled(state, rng), command)
    return settled(state, rng)


def hosts(state: State) -> list[int]:
    return sorted(row.host_id or 0 for row in live(state))


DB = having("db")
CLOSE, OPEN = c.SetHostState(id=1, state="inactive"), c.SetHostState(id=1, state="active")
REPLACE = c.SetContainerDesired(id=1, desired="removed", why="test")
AGAIN = c.CreateService(uuid="again", stack_id=1, name="web", launch=DB, start_on_create=True)


@pytest.mark.parametrize(
    "commands",
    [
        (REPLACE,),
        (c.UpdateService(id=1, scale=0), c.UpdateService(id=1, scale=1)),
        (c.RemoveService(id=1), AGAIN),
        (c.DeactivateService(id=1), c.UpgradeService(id=1, launch=having("db", "new")), c.ActivateService(id=1)),
    ],
)
def test_next_container_waits_for_the_host_with_the_volume(commands: tuple[c.SingleCommand, ...]) -> None:
    state = after(shop(scale=1, launch=DB), CLOSE, *commands)
    assert not live(state)
    assert "without the volume db (h2, h3)" in (state.services[max(state.services)].message or "")
    assert hosts(after(state, OPEN)) == [1]
    assert hosts(after(state, c.RemoveHost(id=1, lose_data=True))) == [2]


def test_container_that_is_removed_from_a_dead_host_does_not_start_empty_elsewhere() -> None:
    assert not live(without_h1(done(without_h1(after(shop(scale=1, launch=DB))), REPLACE)))


def test_container_that_never_ran_leaves_nothing() -> None:
    assert hosts(after(done(done(planned(shop(scale=1, launch=DB)), CLOSE), REPLACE))) == [2]


def test_services_that_volumes_connect_get_one_host_that_suits_all_in_the_same_round() -> None:
    state = done(shop(scale=2, launch=having("static")), c.UpdateHost(id=3, labels={"edge": "yes"}))
    edge = having("static", "certs", labels={"io.rancher.scheduler.affinity:host_label": "edge=yes"})
    state = with_service(state, "certbot", launch=having("certs"))
    assert hosts(after(with_service(state, "proxy", launch=edge))) == [3] * 4
    assert hosts(after(with_service(state, "proxy", launch=having("static", "certs")))) == [1] * 4


def test_volumes_per_host_are_all_taken_again_before_a_new_one_is_made() -> None:
    state = after(shop(scale=2, launch=having("db", labels={VOLUMES_LABEL: "per-host"})), CLOSE, REPLACE)
    assert hosts(state) == [2]
    assert hosts(after(done(state, c.UpdateService(id=1, scale=3)), OPEN)) == [1, 2, 3]


PER_HOST = having("db", labels={VOLUMES_LABEL: "per-host"})
DOWN_AND_UP = c.RemoveService(id=1), replace(AGAIN, launch=PER_HOST, scale=3)


def numbers(state: State) -> dict[int | None, int | None]:
    return {row.host_id: row.number for row in live(state) if row.launch == PER_HOST}


def numbered_out_of_order() -> State:
    """Return three replicas with data per host, in an order in which the scheduler would not place them again."""
    state = after(done(shop(scale=2, launch=PER_HOST), CLOSE), OPEN, c.UpdateService(id=1, scale=3))
    assert numbers(state) == {2: 1, 3: 2, 1: 3}
    return state


@pytest.mark.parametrize(
    "commands",
    [
        DOWN_AND_UP,
        (c.UpdateService(id=1, scale=0), c.UpdateService(id=1, scale=3)),
        (c.Batch(commands=tuple(replace(REPLACE, id=each) for each in (1, 2, 3))),),
    ],
)
def test_replica_with_data_per_host_keeps_its_number(commands: tuple[c.SingleCommand, ...]) -> None:
    assert numbers(after(numbered_out_of_order(), *commands)) == {2: 1, 3: 2, 1: 3}


def test_number_waits_for_its_host_and_the_other_replicas_do_not() -> None:
    state = after(numbered_out_of_order(), c.SetHostState(id=2, state="inactive"), *DOWN_AND_UP)
    assert numbers(state) == {3: 2, 1: 3}
    assert numbers(after(state, c.SetHostState(id=2, state="active"))) == {2: 1, 3: 2, 1: 3}


def test_replica_is_not_placed_beside_its_predecessor_that_is_being_removed() -> None:
    state = after(numbered_out_of_order(), REPLACE, CLOSE, replace(REPLACE, id=3))
    state = planned(done(state, replace(REPLACE, id=4)))
    assert [(row.host_id, row.number) for row in live(state) if row.desired == "running"] == [(3, 2)]


def test_new_volume_gets_the_number_whose_data_was_deleted() -> None:
    down, up = DOWN_AND_UP
    state = after(numbered_out_of_order(), down, c.ForgetVolume(host_id=3, name="db"))
    assert sorted(row.host_id for row in state.volumes.values()) == [1, 2]
    assert numbers(after(state, up)) == {2: 1, 3: 2, 1: 3}


def test_other_user_of_a_volume_does_not_change_its_number() -> None:
    state = after(numbered_out_of_order(), c.UpdateService(id=1, scale=0))
    state = after(with_service(state, "backup", launch=having("db", requested_host_id=1)))
    assert hosts(state) == [1]
    state = after(state, c.RemoveService(id=2), c.UpdateService(id=1, scale=3))
    assert numbers(state) == {2: 1, 3: 2, 1: 3}


def test_service_returns_to_its_own_copy_of_a_volume() -> None:
    state = with_service(after(shop(scale=1, launch=DB)), "other", launch=replace(PER_HOST, requested_host_id=2))
    assert hosts(after(state, CLOSE, REPLACE)) == [2]


@pytest.mark.parametrize(
    "config",
    [
        having("db", volume_options={"db": VolumeOptions(options={"type": "nfs", "device": ":/db"})}),
        launch(data_volumes=("/srv/www:/www:ro,Z",)),
    ],
)
def test_data_that_every_host_has_ties_nothing(config: LaunchConfig) -> None:
    state = after(shop(scale=2, launch=config))
    assert (hosts(state), hosts(without_h1(state))) == ([1, 2], [2, 3])


def mounting(*volumes: str, **more: Any) -> LaunchConfig:
    return launch(data_volumes=volumes, **more)


PG = mounting("/srv/pg:/data")
TO_ZERO_AND_BACK = c.UpdateService(id=1, scale=0), c.UpdateService(id=1, scale=1)


@pytest.mark.parametrize(
    "commands", [(REPLACE,), TO_ZERO_AND_BACK, (c.RemoveService(id=1), replace(AGAIN, launch=mounting("/srv//pg/:/d")))]
)
def test_next_container_waits_for_the_host_with_the_folder(commands: tuple[c.SingleCommand, ...]) -> None:
    state = after(shop(scale=1, launch=PG), CLOSE, *commands)
    assert "without the folder /srv/pg (h2, h3)" in (state.services[max(state.services)].message or "")
    assert (hosts(state), hosts(after(state, OPEN))) == ([], [1])


@pytest.mark.parametrize("other", ["/srv/pg:/data:ro", "/srv/pg/dumps:/d:ro,z", "/srv:/srv:ro", "/srv/pg/wal:/wal"])
@pytest.mark.parametrize("is_first", [False, True])
@pytest.mark.parametrize("at_once", [False, True])
def test_services_that_share_a_folder_get_one_host(other: str, is_first: bool, at_once: bool) -> None:
    first, second = (mounting(other), PG) if is_first else (PG, mounting(other))
    state = shop(scale=2 if at_once else 1, launch=first)
    assert set(hosts(after(with_service(state if at_once else after(state), "second", launch=second)))) == {1}


@pytest.mark.parametrize(
    "volume",
    ["/etc/localtime:/l", "/var/run/docker.sock:/s", "/opt/x.sock:/s", "/proc:/p", "/:/host", "/mnt/nfs/a:/a"],
)
def test_paths_of_every_host_and_shared_storage_tie_nothing(volume: str) -> None:
    state = done(shop(scale=2, launch=mounting(volume)), c.SetSetting(name=SHARED_SETTING, value="/mnt/nfs"))
    state = after(state)
    assert (hosts(state), hosts(without_h1(state))) == ([1, 2], [2, 3])


def test_folder_on_a_removable_disk_is_data() -> None:
    assert hosts(after(shop(scale=2, launch=mounting("/run/media/ann/disk:/data")))) == [1, 1]


def test_neither_a_folder_beside_another_nor_that_of_a_global_service_draws_containers() -> None:
    state = with_stack(shop(scale=1, launch=PG), "other")  # The data of one stack prefers one host.
    state = with_service(state, "beside", stack_id=2, launch=mounting("/srv/pg2:/data"))
    state = after(with_service(state, "agent", launch=mounting("/srv:/srv", labels={GLOBAL_LABEL: "true"})))
    assert hosts(state) == [1, 1, 2, 2, 3]
    state = after(with_service(state, "backup", launch=mounting("/srv/pg2/dumps:/dumps:ro")))
    assert hosts(state) == [1, 1, 2, 2, 2, 3]


ANONYMOUS = {"/var/lib/pg": "a" * 64}


def written(state: State, row_id: int = 1, volumes: dict[str, str] = ANONYMOUS) -> State:
    """Return the state after a host has reported data in an anonymous volume."""
    row = state.containers[row_id]
    seen = c.Observation(container_id=row.id, seen=replace(row.seen, anonymous_volumes=volumes))
    return done(state, c.ReportContainers(node=state.hosts[row.host_id or 0].node, observations=(seen,)))


def test_anonymous_volume_ties_its_container_once_it_is_written_to() -> None:
    state = after(shop(scale=1))
    assert hosts(without_h1(state)) == [2]
    state = without_h1(written(state))
    assert hosts(state) == [1]
    assert "it has data there in /var/lib/pg" in (state.services[1].message or "")
    assert hosts(without_h1(written(after(shop(scale=1, launch=launch(labels={MOVE_LABEL: "always"})))))) == [2]


NEWER = c.UpgradeService(id=1, launch=launch(image_uuid="docker:pg:2"))


@pytest.mark.parametrize(
    "commands", [(REPLACE,), TO_ZERO_AND_BACK, (c.DeactivateService(id=1), NEWER, c.ActivateService(id=1))]
)
def test_next_container_of_a_slot_gets_its_anonymous_volumes(commands: tuple[c.SingleCommand, ...]) -> None:
    state = after(written(after(shop(scale=1))), CLOSE, *commands)
    assert "without its data in /var/lib/pg (h2, h3)" in (state.services[1].message or "")
    ((left, *users),) = data_on_host(state, 1)
    assert (left.kind, left.name, left.path, users) == ("anonymous", "a" * 64, "/var/lib/pg", [(1,), ()])
    state = planned(done(state, OPEN), Random(7))
    assert [(row.host_id, row.anonymous_volumes) for row in live(state)] == [(1, ANONYMOUS)]
    assert [row.volume_ids for row in live(state)] == [tuple(state.volumes)] == [(left.id,)]


def test_slot_with_data_is_filled_before_a_lower_one() -> None:
    state = after(written(after(shop(scale=2)), 2), REPLACE, c.UpdateService(id=1, scale=1))
    state = planned(done(after(state, c.UpdateService(id=1, scale=0)), c.UpdateService(id=1, scale=1)), Random(7))
    assert [(row.number, row.host_id, row.anonymous_volumes) for row in live(state)] == [(2, 2, ANONYMOUS)]


def test_move_is_called_off_when_the_old_container_writes_its_first_data() -> None:
    state = planned(done(after(shop(scale=1)), c.DrainHost(id=1)), Random(7))
    assert hosts(state) == [1, 2]
    assert hosts(after(written(state))) == [1]


def test_state_keeps_only_so_many_anonymous_volumes_of_a_container() -> None:
    many = {"/" * 5000: "a", **{f"/{number}": "a" * 64 for number in range(500)}}
    row = written(after(shop(scale=1)), volumes=many).containers[1]
    assert len(row.anonymous_volumes) == len(row.seen.anonymous_volumes) == MAX_ANONYMOUS


def starts_first(state: State) -> bool:
    upgrade = state.services[1].upgrade
    return upgrade is not None and upgrade.start_first


@pytest.mark.parametrize(
    ("config", "overlaps"),
    [
        (DB, False),
        (PG, False),
        (mounting("db:/db:ro", "/etc/localtime:/l", "/cache"), True),
        (having("db", labels={VOLUMES_LABEL: "shared"}), True),
    ],
)
def test_containers_that_write_to_a_volume_stop_first_unless_people_insist(
    config: LaunchConfig, overlaps: bool
) -> None:
    upgrade = c.UpgradeService(id=1, launch=replace(config, image_uuid="docker:pg:2"), start_first=True)
    assert starts_first(done(after(shop(scale=1, launch=config)), upgrade)) == overlaps


def test_data_in_an_anonymous_volume_ends_start_first_before_and_during_an_upgrade() -> None:
    state, upgrade = after(shop(scale=1)), replace(NEWER, start_first=True)
    assert not starts_first(done(written(state), upgrade))
    assert not starts_first(written(done(state, upgrade)))


def test_service_that_waits_for_its_data_advises_what_is_safe_first() -> None:
    state = after(shop(scale=1, launch=replace(PG, requested_host_id=3)))
    state = after(done(state, c.RemoveService(id=1)), c.SetHostState(id=3, state="inactive"), replace(AGAIN, launch=PG))
    assert ": activate it or let it run on h3" in (state.services[2].message or "")


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ({}, {}, [1, 1]),
        ({"app": "db"}, {"io.rancher.scheduler.affinity:container_label_soft_ne": "app=db"}, [1, 2]),
        ({}, {VOLUMES_LABEL: "per-host"}, [1, 2]),
        ({VOLUMES_LABEL: "per-host"}, {}, [1, 2]),
    ],
)
def test_new_volume_prefers_the_host_with_the_other_volumes_of_its_stack(
    first: dict[str, str], second: dict[str, str], expected: list[int]
) -> None:
    state = shop(scale=1, launch=having("db", labels=first))
    assert hosts(after(with_service(state, "files", scale=1, launch=having("files", labels=second)))) == expected


def test_host_with_the_volumes_of_a_stack_is_not_required_and_attracts_nothing_else() -> None:
    state, files = after(shop(scale=1, launch=DB)), having("files")
    assert hosts(after(with_service(done(state, CLOSE), "files", scale=1, launch=files))) == [1, 2]
    assert hosts(after(with_service(state, "plain", scale=1))) == [1, 2]
    assert hosts(after(with_service(with_stack(state, "blog"), "files", stack_id=2, scale=1, launch=files))) == [1, 2]
