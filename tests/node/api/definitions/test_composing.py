"""A stack's compose files: as texts by `exportconfig`, as an archive under the link `composeConfig`."""

import io
import threading
import zipfile
from typing import Any

import yaml
from msgspec.structs import replace

from tests.fakes.replica import FakeReplica
from tests.node.api.client import BASE, Client, make_service, make_stack

BROWSER = {"User-Agent": "Mozilla/5.0", "Accept": "text/html,*/*"}


async def shop() -> Client:
    """A stack with the services `web`, linked to `db`, and another stack with `mail`."""
    client = Client(FakeReplica(), is_local=True)
    stack = await make_stack(client, "shop")
    web = await make_service(client, stack, scale=2, launchConfig={"ports": ["22:22"]})
    db = await make_service(client, stack, "db", launchConfig={"environment": {"PASSWORD": "a$b"}})
    await client.post(web["actions"]["setservicelinks"], {"serviceLinks": [{"serviceId": db["id"]}]})
    await make_service(client, await make_stack(client, "other"), "mail")
    return client


async def test_exportconfig_gives_the_services_of_the_stack_by_name() -> None:
    client = await shop()
    stack = (await client.get("/v1/environments/1e1")).body
    answer = await client.post(stack["actions"]["exportconfig"])
    assert (answer.status, answer.body["type"]) == (200, "composeConfig")
    docker = yaml.safe_load(answer.body["dockerComposeConfig"])
    assert list(docker) == ["db", "web"]
    assert docker["db"]["environment"] == {"PASSWORD": "a$$b"}
    assert (docker["web"]["ports"], docker["web"]["links"]) == (["22:22"], ["db:db"])
    assert yaml.safe_load(answer.body["rancherComposeConfig"]) == {"db": {"scale": 1}, "web": {"scale": 2}}


async def test_export_is_written_outside_of_the_event_loop() -> None:
    readers = set[threading.Thread]()

    class Watched(dict[str, Any]):
        def items(self) -> Any:
            readers.add(threading.current_thread())
            return super().items()

    replica = FakeReplica()
    client = Client(replica, is_local=True)
    await make_service(client, await make_stack(client, "shop"))
    replica.restore(replace(replica.state, services={1: replace(replica.state.services[1], metadata=Watched(a=1))}))
    assert (await client.raw("GET", "/v1/environments/1e1/composeconfig")).status == 200
    assert readers
    assert threading.current_thread() not in readers


async def test_exportconfig_gives_only_the_services_asked_for() -> None:
    client = await shop()
    answer = await client.post("/v1/environments/1e1/?action=exportconfig", {"serviceIds": ["1s1"]})
    docker = yaml.safe_load(answer.body["dockerComposeConfig"])
    assert list(docker) == ["web"]
    assert docker["web"]["external_links"] == ["shop/db:db"]


async def test_exportconfig_refuses_a_service_of_another_stack() -> None:
    answer = await (await shop()).post("/v1/environments/1e1/?action=exportconfig", {"serviceIds": ["1s1", "1s3"]})
    assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, "InvalidReference", "serviceIds")
    assert answer.body["detail"] == "stack shop has no service 1s3"


async def test_exportconfig_leaves_out_services_that_are_leaving() -> None:
    client = await shop()
    await client.delete("/v1/services/1s2")
    answer = await client.post("/v1/environments/1e1/?action=exportconfig")
    assert list(yaml.safe_load(answer.body["dockerComposeConfig"])) == ["web"]


async def test_exportconfig_of_an_empty_stack_gives_empty_files() -> None:
    client = Client(FakeReplica(), is_local=True)
    stack = await make_stack(client)
    answer = await client.post(stack["actions"]["exportconfig"])
    assert (answer.body["dockerComposeConfig"], answer.body["rancherComposeConfig"]) == ("", "")


async def test_compose_config_link_is_an_archive_of_both_files_for_browsers_too() -> None:
    client = await shop()
    link = (await client.get("/v1/environments/1e1")).body["links"]["composeConfig"]
    assert link == f"{BASE}/v1/environments/1e1/composeconfig"
    texts = (await client.post("/v1/environments/1e1/?action=exportconfig")).body
    for headers in ({}, BROWSER):
        response = await client.raw("GET", link, headers=headers)
        told = dict(response.headers)
        assert (response.status, told["Content-Type"]) == (200, "application/zip")
        assert told["Content-Disposition"] == 'attachment; filename="compose.zip"'
        with zipfile.ZipFile(io.BytesIO(response.body)) as archive:
            assert archive.read("docker-compose.yml").decode() == texts["dockerComposeConfig"]
            assert archive.read("rancher-compose.yml").decode() == texts["rancherComposeConfig"]


async def test_compose_config_of_another_environment_is_not_found() -> None:
    client = await shop()
    project = await client.make("/v1/projects", {"name": "elsewhere"})
    for url in ("environments/1e1/composeconfig", "environments/1e1"):
        assert (await client.get(f"/v1/projects/{project['id']}/{url}")).status == 404
