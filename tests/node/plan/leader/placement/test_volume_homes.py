"""Containers follow their named volumes."""

from random import Random
from typing import Any

import pytest

from node import commands as c
from node.model import LaunchConfig, State, VolumeOptions
from node.plan.leader.placement.volume_homes import VOLUMES_LABEL
from tests.fakes.states import done, launch, with_service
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


def test_service_returns_to_its_own_copy_of_a_volume() -> None:
    state = with_service(after(shop(scale=1, launch=DB)), "other", launch=having("db", requested_host_id=2))
    assert hosts(after(state, CLOSE, REPLACE)) == [2]


def test_requested_host_becomes_the_home() -> None:
    restore = c.CreateContainer(uuid="u", environment_id=5, name="restore", launch=having("db", requested_host_id=3))
    assert hosts(after(shop(scale=1, launch=DB), c.RemoveService(id=1), restore, AGAIN)) == [3, 3]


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
