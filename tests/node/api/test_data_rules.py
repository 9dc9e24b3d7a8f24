"""While the state must behave as Corral 0.4 does, the API refuses the requests that would endanger data."""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import Sidekick, State
from node.plan.leader.features import supported_level
from node.state.resources.volumes import START_FIRST_LABEL
from node.state.rules.affinity import HOST_LABEL, pinned_to
from tests.fakes.states import done, grown, launch, node_id, with_service, with_stack
from tests.node.api.client import Client
from tests.node.api.test_existing_volumes import GLOBAL, IN_FOLDER, LAUNCH, PROJECT, Site
from tests.node.plan.leader.placement.test_volume_homes import after
from tests.node.plan.leader.test_features import heard
from tests.node.state.tables.test_volume_backups import report, with_database

OLDER = with_stack(grown(3, feature_level=4))
PER_HOST = {"corral.volumes": "per-host"}


def running(mount: str = "db:/data", sidekicks: tuple[Sidekick, ...] = (), **fields: Any) -> State:
    return after(with_service(OLDER, scale=1, launch=launch(data_volumes=(mount,), **fields), sidekicks=sidekicks))


async def upgrade(site: Site, config: dict[str, Any], **strategy: bool) -> int:
    body = {"inServiceStrategy": {"launchConfig": LAUNCH | config, **strategy}}
    return (await site.client.post(f"{PROJECT}/services/1s1?action=upgrade", body)).status


@pytest.mark.parametrize("level", [4, 5])
async def test_refusals_are_the_same_at_both_levels(level: int) -> None:
    def site(**fields: Any) -> Site:
        return Site(state=replace(running(**fields), feature_level=level))

    assert (await site().client.put(f"{PROJECT}/services/1s1", {"scale": 2})).status == 422
    assert await upgrade(site(), {}) == 202
    assert [await upgrade(site(labels=GLOBAL), {}, abandonData=each) for each in (False, True)] == [422, 202]
    assert await upgrade(site(requested_host_id=1), {"requestedHostId": "1h2"}, abandonData=True) == 422


async def test_service_must_be_confined_to_the_hosts_of_existing_data() -> None:
    assert (await Site(state=OLDER).create()).status == 201
    assert (await Site(1, state=with_stack(grown(1, feature_level=4))).create(0)).status == 409
    site = Site(3, state=OLDER)
    assert [(await site.create(labels=each)).status for each in ({}, pinned_to("h1", {}))] == [409, 409]
    await site.create(labels=pinned_to("h3", {}))
    assert site.placed_on() == [3]
    assert await upgrade(Site(1, state=running("log:/log")), {"dataVolumes": ["log:/log", "db:/data"]}) == 202
    site = Site(2, 3, state=done(OLDER, c.UpdateHost(id=1, labels={"db": "no"})))
    assert (await site.create(2, labels=PER_HOST)).status == 409
    await site.create(2, labels=PER_HOST | {f"{HOST_LABEL}_ne": "db=no"})
    assert site.placed_on() == [2, 3]


async def test_data_is_searched_for_again_until_a_container_has_had_it() -> None:
    state = after(with_service(OLDER, scale=0, launch=launch(data_volumes=("db:/data",), labels=pinned_to("h3", {}))))
    site = Site(3, state=state)
    assert [await upgrade(site, {"labels": each}) for each in ({}, pinned_to("h2", {}))] == [409, 409]
    del site.engines[node_id(3)]
    assert await upgrade(site, {}) == 409


@pytest.mark.parametrize("scale", [0, 1])
async def test_requested_host_must_not_make_the_state_forget_a_copy(scale: int) -> None:
    site = Site(state=after(running(), c.UpdateService(id=1, scale=scale)))
    assert (await site.create(requestedHostId="1h2", labels=PER_HOST)).status == 409
    assert (await site.create(labels=pinned_to("h2", PER_HOST))).status == 201


async def test_label_of_a_sidekick_lets_no_two_writers_overlap() -> None:
    labels = {START_FIRST_LABEL: "always"}
    site = Site(state=running(sidekicks=(Sidekick(name="helper", launch=launch(labels=labels)),)))
    assert [await upgrade(site, {"labels": each}, startFirst=True) for each in ({}, labels)] == [409, 202]


@pytest.mark.parametrize(("level", "status"), [(4, 409), (5, 201)])
async def test_older_host_cannot_say_that_it_lacks_a_folder(level: int, status: int) -> None:
    site = Site(state=OLDER)
    site.replica.known = heard(5, 5, level)
    assert [supported_level(OLDER, site.replica.known, node_id(each)) for each in (1, 3, 9)] == [5, level, 4]
    assert (await site.create(**IN_FOLDER)).status == status


async def test_backup_does_not_join_one_that_has_begun() -> None:
    replica, body = with_database(), {"operation": "backup", "hostId": "1h1", "volumes": ["db"]}
    replica.restore(replace(replica.state, feature_level=4))
    client = Client(replica, is_local=True)
    for status, outcome in ((201, "running"), (409, "done"), (201, "done")):
        assert (await client.post(f"{PROJECT}/volumetasks", body)).status == status
        report(replica, outcome)


async def test_volumes_of_an_older_host_count_beside_folders() -> None:
    site = Site(3, state=OLDER)
    site.replica.known = heard(5, 5, 4)
    assert (await site.create(requestedHostId="1h1", dataVolumes=["db:/data", "/srv/x:/x"])).status == 409


async def test_service_that_never_ran_is_searched_for_when_its_data_stops_being_disposable() -> None:
    config = launch(data_volumes=("db:/data",), labels={"corral.move": "always"})
    assert await upgrade(Site(3, state=after(with_service(OLDER, scale=0, launch=config))), {}) == 409


async def test_untracked_data_can_be_mended_on_each_requested_host() -> None:
    state = running("/var/lib:/var/lib", image_uuid="docker:mysql", requested_host_id=1)
    own = ("/var/lib/mysql:/var/lib/mysql",)
    state = after(with_service(state, "other", scale=1, launch=launch(data_volumes=own, requested_host_id=2)))
    mended = {"imageUuid": "docker:mysql", "dataVolumes": own, "requestedHostId": "1h1"}
    assert await upgrade(Site(state=state), mended) == 202
