"""A request is refused if it mounts an external volume, or a folder that must exist, and no host has that."""

from typing import Any

import pytest
from msgspec.structs import replace

from node.engine.memory import MemoryEngine
from node.model import Volume
from node.ports import EngineVolume
from tests.fakes.states import grown, node_id, with_service, with_stack
from tests.node.api.test_compose_projects import Site
from tests.node.plan.leader.placement.test_volumes import after

PROJECT = "/v1/projects/1a5"
LAUNCH = {"imageUuid": "docker:a", "dataVolumes": ["db:/data:ro,nocreate"]}
FILE = "services: {db: {image: a, volumes: ['db:/data']}}\nvolumes: {db: {external: true}}"
BIND = "services: {db: {image: a, volumes: [{type: bind, source: /mnt/db/, target: /a, bind: {create_host_path: no}}]}}"


def engine_of(site: Site, number: int) -> MemoryEngine:
    return site.engines[node_id(number)]


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("containers", LAUNCH),
        ("services", {"name": "db", "environmentId": "1e1", "launchConfig": LAUNCH}),
        ("services/1s1?action=upgrade", {"inServiceStrategy": {"launchConfig": LAUNCH}}),
        ("environments", {"name": "other", "dockerCompose": FILE}),
        ("environments?dryRun=true", {"name": "other", "dockerCompose": FILE}),
        ("environments/1e1?action=upgrade", {"dockerCompose": FILE}),
        ("environments/1e1?action=upgrade", {"dockerCompose": FILE.replace("db", "web", 1), "releaseKey": "a"}),
    ],
)
async def test_external_volume_is_refused_until_a_host_has_it(path: str, body: dict[str, Any]) -> None:
    site = Site(state=after(with_service(with_stack(grown(3)), scale=1)))
    engine_of(site, 2).named_volumes["DB"] = EngineVolume("DB", False)
    refused = await site.client.post(f"{PROJECT}/{path}", body)
    assert (refused.status, "`docker volume create db`" in str(refused.body)) == (422, True)
    engine_of(site, 3).named_volumes["db"] = EngineVolume("db", False)
    assert (await site.client.post(f"{PROJECT}/{path}", body)).status < 300


async def plan_status(site: Site, file: str, **more: str) -> int:
    body = {"name": "other", "dockerCompose": file, **more}
    return (await site.client.post(f"{PROJECT}/environments?dryRun=true", body)).status


async def test_silent_host_may_have_the_volume() -> None:
    site = Site()
    del site.engines[node_id(3)]
    assert await plan_status(site, FILE) == 200


@pytest.mark.parametrize(
    ("fields", "status"),
    [({}, 200), ({"name": "old", "alias": "db"}, 200), ({"state": "unbound"}, 422), ({"environment_id": 6}, 422)],
)
async def test_volume_that_the_state_knows_is_not_looked_for(fields: dict[str, Any], status: int) -> None:
    row = replace(Volume(id=1, uuid="a", created=0, environment_id=5, name="db", host_id=1), **fields)
    assert await plan_status(Site(state=replace(grown(3), volumes={1: row})), FILE) == status


async def test_template_of_a_catalog_gets_an_empty_volume() -> None:
    assert await plan_status(Site(), FILE, rancherCompose=".catalog: {name: a}") == 200


async def test_folder_must_exist_and_may_be_empty() -> None:
    site = Site()
    assert await plan_status(site, BIND) == 422
    engine_of(site, 2).folders["/mnt/db"] = False
    assert await plan_status(site, BIND) == 200


async def test_caller_without_privileges_cannot_tell_whether_a_folder_exists() -> None:
    site = Site()
    key = (await site.client.post(f"{PROJECT}/apikeys", {"role": "restricted"})).body
    member = site.client
    member.is_local, member.key = False, (key["publicValue"], key["secretValue"])
    body = {"name": "other", "dockerCompose": BIND}
    missing = await member.post(f"{PROJECT}/environments", body)
    engine_of(site, 2).folders["/mnt/db"] = True
    present = await member.post(f"{PROJECT}/environments", body)
    assert (missing.status, missing.body["detail"]) == (403, present.body["detail"])
