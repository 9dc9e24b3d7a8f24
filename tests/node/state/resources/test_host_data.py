"""Which data lives on a host."""

from node import commands as c
from node.state.host_removal import data_on_host
from node.state.volumes.mounts import SHARED_SETTING
from tests.fakes.states import done, launch
from tests.node.plan.leader.placement.test_volumes import after
from tests.node.plan.leader.services.test_lifecycle import shop

MOUNTS = ("db:/db", "/srv//pg/:/pg", "/srv/www:/www:ro", "/etc/localtime:/etc/localtime", "/opt/a.sock:/a.sock")


def test_data_of_a_host_is_its_volumes_and_the_folders_that_are_written_to() -> None:
    state = after(shop(scale=1, launch=launch(data_volumes=MOUNTS)))
    found = [(each.volume.name, each.service_ids, each.container_ids) for each in data_on_host(state, 1)]
    assert found == [("/srv/pg", (1,), (1,)), ("db", (1,), (1,))]
    assert data_on_host(state, 2) == ()


def test_data_outlives_its_service_and_shared_storage_is_none() -> None:
    state = after(shop(scale=1, launch=launch(data_volumes=MOUNTS)), c.RemoveService(id=1))
    assert [each.volume.name for each in data_on_host(state, 1)] == ["/srv/pg", "db"]
    state = done(state, c.SetSetting(name=SHARED_SETTING, value="/mnt, /srv/"))
    assert [(each.volume.name, each.service_ids) for each in data_on_host(state, 1)] == [("db", ())]
