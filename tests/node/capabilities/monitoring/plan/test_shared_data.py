"""Services that can write to the same data have a label or a notice, whatever their programs and its names are."""

from typing import Any

import pytest

from node import commands as c
from node.capabilities.monitoring.plan.problems.shared_data import notices_of_shared_data
from node.model import DEFAULT_ENVIRONMENT_ID, Sidekick, State, VolumeOptions
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.host.test_agent import planned
from tests.node.plan.host.test_twins import NFS, SHARED, pair

ELSEWHERE = {"requested_host_id": 2}
NESTED = {"volume_options": {"db": VolumeOptions(options={"type": "nfs4", "o": "rw", "device": "nas:/db/a"})}}
OTHER_ROOT = {"volume_options": {"db": VolumeOptions(options={"type": "nfs", "o": "addr=efs", "device": ":/"})}}
PLUGIN = {"volume_driver": "rexray"}
BOUND = {"volume_options": {"db": VolumeOptions(options={"type": "none", "o": "bind", "device": "/srv/db/"})}}


def mounts(*texts: str) -> dict[str, Any]:
    return {"data_volumes": texts}


def noticed(state: State) -> set[str]:
    return {name for each in notices_of_shared_data(state) if each for name in each.affects}


@pytest.mark.parametrize(
    ("first", "second", "overlaps"),
    [
        ({}, {"image_uuid": "docker:unknown", "command": ("serve",)}, True),
        (mounts("/srv:/all"), mounts("/srv/db/:/data"), True),
        (mounts("/var/lib:/all"), mounts("/var/lib/db:/data"), True),
        (mounts("/srv/db:/data"), BOUND, True),
        (mounts("/:/host"), {}, True),
        (mounts("/var/lib/docker/volumes/db/_data:/data"), {}, True),
        (mounts("/mnt/docker/volumes/db/_data/pg:/data"), {}, True),
        (NFS, {}, True),
        (NFS, NESTED | ELSEWHERE, True),
        (PLUGIN, PLUGIN | ELSEWHERE, True),
        (mounts("/nfs/db:/data"), mounts("/nfs/db:/data") | ELSEWHERE, True),
        (OTHER_ROOT, OTHER_ROOT | ELSEWHERE, True),
        (NFS, OTHER_ROOT | ELSEWHERE, False),
        ({}, SHARED, False),
        ({}, mounts("db:/data:ro"), False),
        (mounts("/srv/a:/data"), mounts("/srv/ab:/data"), False),
        (mounts("/srv/a:/data"), mounts("/srv/a:/data") | ELSEWHERE, False),
        (mounts("/etc/localtime:/etc/localtime"), mounts("/etc/localtime:/etc/localtime"), False),
    ],
)
def test_overlap_is_noticed_in_either_order(first: dict[str, Any], second: dict[str, Any], overlaps: bool) -> None:
    expected = {"shop/db", "shop/clone"} if overlaps else set()
    assert noticed(pair(first, second)) == noticed(pair(second, first)) == expected


@pytest.mark.parametrize(
    ("fields", "affects"),
    [
        (mounts("db:/data"), [()]),
        (mounts("db:/data") | NFS | {"labels": {"io.rancher.scheduler.global": "true"}}, [("shop/db",)]),
        (mounts("/nfs/db:/data") | {"labels": {"corral.volumes": "per-host"}}, [("shop/db",)]),
        (mounts("db:/data") | {"labels": {"corral.volumes": "per-host"}}, []),
    ],
)
def test_replicas_are_noticed_unless_each_has_its_own_data(fields: dict[str, Any], affects: list[object]) -> None:
    state = pair(fields | {"requested_host_id": None}, mounts(), scale=2)
    assert [each.affects for each in notices_of_shared_data(state) if each] == affects


def test_mounts_count_that_are_inherited_through_another_sidekick() -> None:
    sidekicks = (
        Sidekick(name="middle", launch=launch(data_volumes_from_launch_configs=("db",), **SHARED)),
        Sidekick(name="last", launch=launch(data_volumes_from_launch_configs=("middle",))),
        Sidekick(name="reader", launch=launch(data_volumes_from_launch_configs=("db",), **mounts("db:/data:ro"))),
    )
    state = with_service(with_stack(grown(1)), "db", scale=1, launch=launch(**mounts("db:/data")), sidekicks=sidekicks)
    assert noticed(planned(state)) == {"shop/db", "shop/db/last"}


def test_standalone_containers_of_one_name_are_two_writers() -> None:
    state, config = grown(1), launch(**mounts("db:/data"))
    for uuid in "ab":
        state = done(
            state, c.CreateContainer(uuid=uuid, environment_id=DEFAULT_ENVIRONMENT_ID, name="db", launch=config)
        )
    assert noticed(planned(state)) == {"db"}
