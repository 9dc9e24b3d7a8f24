"""The audit log records names, and finds entries by them."""

import pytest

from node.commands import PurgeRows, RecordAudit
from node.model import AuditedService, AuditEntry, RefusedError
from node.state.tables.audit import MAX_SERVICES_BYTES
from tests.fakes.replica import ME, FakeReplica
from tests.node.api.audit.test_entries import written
from tests.node.api.client import Client, make_service, make_stack
from tests.node.api.definitions.test_accounts import enabled, logged_in, person
from tests.node.api.definitions.test_stack_files import SHOP, shop
from tests.node.api.resources.test_methods import add_container, admit


async def found(client: Client, of: str) -> list[str]:
    return [row["eventType"].removeprefix("api.") for row in (await client.get(f"/v1/auditlogs?of={of}")).data]


@pytest.mark.parametrize(
    ("of", "events"),
    [
        ("shop/web", ["service.create", "service.update", "service.delete"]),
        ("WEB", ["service.create", "service.update", "service.delete"]),
        ("shop", ["stack.create", "service.create", "service.update", "service.delete"]),
        ("1e1", ["stack.create"]),
        ("1e1,test", ["stack.create", "environment.create", "environment.delete"]),
        ("sho", []),
    ],
)
async def test_deleted_things_are_found_by_name(of: str, events: list[str]) -> None:
    replica = FakeReplica(open_access=True)
    client = Client(replica)
    url = (await make_service(client, await make_stack(client, "shop")))["links"]["self"]
    await client.put(url, {"scale": 2})
    await client.delete(url)
    await client.delete((await client.make("/v1/projects", {"name": "test"}))["links"]["self"])
    written(replica, client)
    replica.apply(PurgeRows(rows=(("services", 1),)))
    assert await found(client, of) == events
    row = (await client.get("/v1/auditlogs/1al3")).body
    assert (row["resourceName"], row["projectName"]) == ("shop/web", "Default")


@pytest.mark.parametrize("release", [{"releaseKey": "a"}, {}])
async def test_deployment_counts_for_the_services_that_it_changed(release: dict[str, str]) -> None:
    replica, client, stack = await shop(startOnCreate=True)
    files = {"dockerCompose": SHOP, "rancherCompose": "web: {scale: 2}", "environment": {"TAG": "2"}}
    assert (await client.post(f"{stack['links']['self']}?action=upgrade", files | release)).status == 202
    written(replica, client)
    web = next(row.id for row in replica.state.services.values() if row.name == "web")
    assert await found(client, "shop/web") == await found(client, f"1s{web}") == ["stack.create", "stack.upgrade"]
    assert await found(client, "shop/db") == ["stack.create"]


async def test_request_on_a_container_counts_for_its_service() -> None:
    replica = FakeReplica(open_access=True)
    client, host = Client(replica), admit(replica)
    await make_service(client, await make_stack(client, "shop"), startOnCreate=True)
    add_container(replica, 1, host)
    await client.delete("/v1/containers/1i1")
    assert (client.audited[-1].resource_name, client.audited[-1].services) == (
        "shop_web_1",
        (AuditedService(id=1, name="shop/web"),),
    )


async def test_refused_stranger_learns_no_name() -> None:
    replica, admin = await enabled()
    await make_service(admin, await make_stack(admin, "shop"))
    await person(replica, admin, "eve")
    eve = await logged_in(replica, "eve", "pw of eve")
    for path in ("/v1/projects/1a5", "/v1/projects/1a5/services/1s1", "/v1/services/1s1", "/v1/environments/1e1"):
        assert (await eve.delete(path)).status in (403, 404, 405)
    refused = AuditEntry(created=1, event="api.environment.delete", code=403, environment_id=5, account_id=7)
    eve.audited.append(refused)
    written(replica, eve)
    rows = (await eve.get("/v1/auditlogs")).data
    assert {(row["resourceName"], row["projectName"], *row["serviceNames"]) for row in rows} == {(None, None)}
    assert await found(eve, "Default,shop") == []


def test_entry_with_too_many_services_is_refused() -> None:
    services = tuple(AuditedService(id=number, name="a/b") for number in range(MAX_SERVICES_BYTES))
    with pytest.raises(RefusedError, match="too many services"):
        FakeReplica().apply(RecordAudit(node=ME, entries=(AuditEntry(created=1, event="e", services=services),)))


async def test_entry_of_a_large_stack_is_kept_with_its_first_services() -> None:
    files = "".join(f"service-{number}: {{image: a}}\n" for number in range(100))
    replica, client, _ = await shop(dockerCompose=files, rancherCompose="")
    written(replica, client)
    assert 40 < len((await client.get("/v1/auditlogs/1al1")).body["serviceNames"]) < 100
