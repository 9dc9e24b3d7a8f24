"""No request creates a stack or service beside a Docker Compose project of that name which has data."""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.api.compose_projects import MAX_NAMED
from node.compose.project import HASH
from node.ports import ComposeContainer
from node.state.volumes.users import blank_volume
from tests.fakes.states import grown, node_id, with_stack
from tests.fakes.volume_site import PROJECT, Site

ANONYMOUS = ComposeContainer(
    name="my_shop-my_db-1", project="my_shop", service="my_db", is_running=False, data={"a" * 64: "/var/lib/db"}
)
FILE = "services: {my_db: {image: store}}"
STACK = {"name": "my-shop", "dockerCompose": FILE}
SERVICE = {"name": "my-db", "environmentId": "1e1", "launchConfig": {"imageUuid": "docker:db", "labels": {HASH: "1"}}}
BY_HAND = SERVICE | {"name": "other", "launchConfig": {"imageUuid": "docker:db"}}


def site_with(container: ComposeContainer, stack: str = "other") -> Site:
    site = Site(state=with_stack(grown(3), stack))
    site.engines[node_id(3)].compose_containers.append(container)
    return site


@pytest.mark.parametrize(
    ("stack", "path", "body"),
    [
        ("other", "environments?", {"name": "MyShop", "dockerCompose": FILE}),
        ("my-shop", "services?", SERVICE),
        ("my-shop", "services?", SERVICE | {"name": "web"}),
        ("my-shop", "environments/1e1?action=upgrade&", {"dockerCompose": FILE}),
        ("my-shop", "environments/1e1?action=upgrade&", {"dockerCompose": FILE, "releaseKey": "a"}),
    ],
)
async def test_each_way_to_deploy_the_project_is_refused_until_the_caller_insists(
    stack: str, path: str, body: dict[str, Any]
) -> None:
    site = site_with(ANONYMOUS, stack)
    refused = await site.client.post(f"{PROJECT}/{path}", body)
    assert (refused.status, "my_shop-my_db-1 on h3, with data in /var/lib/db" in str(refused.body)) == (409, True)
    [name] = (await site.client.post(f"{PROJECT}/{path}ignoreCompose=other", body)).body["missing"]
    assert (await site.client.post(f"{PROJECT}/{path}ignoreCompose=other,{name}", body)).status < 300


@pytest.mark.parametrize("change", [{"project": "blog"}, {"data": {}}])
async def test_other_projects_and_containers_without_data_refuse_nothing(change: dict[str, Any]) -> None:
    site = site_with(replace(ANONYMOUS, **change), "my-shop")
    assert (await site.client.post(f"{PROJECT}/services", BY_HAND)).status == 201
    assert (await site.client.post(f"{PROJECT}/services", SERVICE)).status == 201


@pytest.mark.parametrize(
    ("is_running", "home", "volume", "status"),
    [(False, 3, "db", 201), (False, 2, "db", 409), (True, 3, "db", 409), (False, 3, "other", 409)],
)
async def test_stopped_container_refuses_nothing_if_its_service_gets_the_adopted_data(
    is_running: bool, home: int, volume: str, status: int
) -> None:
    site = Site(state=replace(grown(3), volumes={1: blank_volume(1, 5, "db", home, 0)}))
    site.engines[node_id(3)].compose_containers.append(replace(ANONYMOUS, is_running=is_running, data={"db": "/db"}))
    file = "services: {my_db: {image: store, volumes: ['db:/db']}}\nvolumes: {db: {name: NAME}}"
    body = STACK | {"dockerCompose": file.replace("NAME", volume)}
    assert (await site.client.post(f"{PROJECT}/environments", body)).status == status


@pytest.mark.parametrize("role", ["member", "restricted"])
async def test_caller_without_privileges_is_refused_and_learns_no_host_or_path(role: str) -> None:
    site = site_with(replace(ANONYMOUS, data={"/home/ann/db": "/db"}))
    site.replica.apply(c.UpdateEnvironment(id=5, allows_host_privileges=False))
    key = (await site.client.post(f"{PROJECT}/apikeys", {"role": role})).body
    site.client.is_local, site.client.key = False, (key["publicValue"], key["secretValue"])
    refused = await site.client.post(f"{PROJECT}/environments", STACK)
    assert (refused.status, "ann" in str(refused.body), "h3" in str(refused.body)) == (409, False, False)


@pytest.mark.parametrize("is_running", [False, True])
async def test_container_refuses_a_service_of_another_name(is_running: bool) -> None:
    site = site_with(replace(ANONYMOUS, service="renamed", is_running=is_running), "my-shop")
    assert (await site.client.post(f"{PROJECT}/services", BY_HAND)).status == 201
    assert (await site.client.post(f"{PROJECT}/services", SERVICE)).status == 409


async def test_empty_stack_asks_no_host() -> None:
    site = site_with(ANONYMOUS)
    assert (await site.client.post(f"{PROJECT}/environments", {"name": "my-shop"})).status == 201


@pytest.mark.parametrize(("is_running", "status"), [(False, 201), (True, 409)])
async def test_container_that_an_adoption_has_kept_hinders_no_other_service(is_running: bool, status: int) -> None:
    site = site_with(replace(ANONYMOUS, is_running=is_running), "my-shop")
    assert (await site.client.post(f"{PROJECT}/services?ignoreCompose=true", SERVICE)).status == 201
    assert (await site.client.post(f"{PROJECT}/services", SERVICE | {"name": "web"})).status == status


async def test_refusal_names_all_data_that_insisting_would_abandon() -> None:
    site = site_with(ANONYMOUS)
    caches = {f"cache{number}": "/cache" for number in range(MAX_NAMED + 2)}
    site.engines[node_id(2)].compose_containers.append(replace(ANONYMOUS, service="web", data=caches))
    refusal = str((await site.client.post(f"{PROJECT}/environments", STACK)).body)
    assert all(each in refusal for each in ("cache0", "and 2 more", "/var/lib/db"))


async def test_consent_for_the_data_that_was_found_does_not_cover_a_silent_host() -> None:
    site = site_with(ANONYMOUS)
    del site.engines[node_id(2)]
    body = STACK | {"dockerCompose": FILE.replace("store", "postgres")}
    refused = await site.client.post(f"{PROJECT}/environments?ignoreCompose=true", body)
    assert (refused.status, "no answer from h2" in str(refused.body)) == (409, True)


async def test_host_that_the_client_has_chosen_on_its_own_does_not_excuse_a_silent_one() -> None:
    site = Site()
    del site.engines[node_id(3)]
    body = STACK | {"dockerCompose": FILE + "\nx-corral: {on: h1}"}
    assert (await site.client.post(f"{PROJECT}/environments?requireAllHosts=true", body)).status == 409
    assert (await site.client.post(f"{PROJECT}/environments", body)).status == 201


async def test_silent_host_refuses_a_database_whose_image_declares_no_volume() -> None:
    site = Site()
    del site.engines[node_id(3)]
    body = STACK | {"dockerCompose": FILE.replace("store", "postgres")}
    assert (await site.client.post(f"{PROJECT}/environments", body)).status == 409
