"""Which data lives on a host."""

from node import commands as c
from node.state.resources.volumes import SHARED_SETTING, HostData, data_on_host
from tests.fakes.states import done, launch
from tests.node.plan.leader.placement.test_volume_homes import after
from tests.node.plan.leader.services.test_lifecycle import shop

MOUNTS = ("db:/db", "/srv//pg/:/pg", "/srv/www:/www:ro", "/etc/localtime:/etc/localtime", "/opt/a.sock:/a.sock")


def test_data_of_a_host_is_its_volumes_and_the_folders_that_are_written_to() -> None:
    state = after(shop(scale=1, launch=launch(data_volumes=MOUNTS)))
    assert data_on_host(state, 1) == (
        HostData(kind="folder", name="/srv/pg", service_ids=(1,), container_ids=(1,)),
        HostData(kind="volume", name="db", service_ids=(1,), container_ids=(1,)),
    )
    assert data_on_host(state, 2) == ()


def test_data_outlives_its_service_and_shared_storage_is_none() -> None:
    state = after(shop(scale=1, launch=launch(data_volumes=MOUNTS)), c.RemoveService(id=1))
    assert [each.name for each in data_on_host(state, 1)] == ["/srv/pg", "db"]
    state = done(state, c.SetSetting(name=SHARED_SETTING, value="/mnt, /srv/"))
    assert data_on_host(state, 1) == (HostData(kind="volume", name="db"),)
