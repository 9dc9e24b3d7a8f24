"""Links between services: rancher-compose sets and reads them, and containers can look up their names."""

from typing import Any

import pytest

from dns.zone import Aname, make_zone
from node.api.definitions import links
from node.commands import SetContainerDesired, SetServiceState
from node.plan.host.names import render_names
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Client, make_service, make_stack
from tests.node.api.resources.test_methods import add_container, admit, report

SET = "/v1/services/1s1/?action=setservicelinks"


async def linked() -> tuple[FakeReplica, Client]:
    """`web` of one stack (1s1), `db` of the same (1s2) and `cache` of another (1s3); `db` runs."""
    replica = FakeReplica(open_access=True)
    client = Client(replica)
    host = admit(replica)
    stack, other = await make_stack(client, "shop"), await make_stack(client, "shared")
    await make_service(client, stack, "web")
    await make_service(client, stack, "db", startOnCreate=True, launchConfig={"ports": ["80"]})
    await make_service(client, other, "cache", startOnCreate=True, launchConfig={"ports": ["80"]})
    report(replica, add_container(replica, 2, host, 1, public=50001), status="running", starts=1)
    return replica, client


async def maps(client: Client, query: str = "serviceId=1s1") -> list[Any]:
    return (await client.get(f"/v1/serviceconsumemaps?{query}")).data


def names(replica: FakeReplica) -> dict[str, Any]:
    """Return the addresses for each name, aliases included."""
    zone = make_zone(1, render_names(replica.state, 5, frozenset(), 1).names)
    return {name: zone.gather(each) if isinstance(each, Aname) else each for name, each in zone.names.items()}


async def test_links_are_set_and_read_as_rancher_compose_does() -> None:
    _, client = await linked()
    sent = {"serviceLinks": [{"links": None, "actions": None, "name": "store", "serviceId": "1s2"}]}
    answer = await client.post(SET, sent)
    assert (answer.status, answer.body["id"], answer.body["type"]) == (200, "1s1", "service")
    [row] = await maps(client)
    assert (row["id"], row["name"], row["consumedServiceId"], row["state"]) == ("1scm1", "store", "1s2", "active")
    assert (row["serviceId"], row["ports"], row["transitioning"]) == ("1s1", [], "no")
    assert (await client.get(row["links"]["consumedService"])).body["name"] == "db"


async def test_no_links_means_that_all_go() -> None:
    _, client = await linked()
    await client.post(SET, {"serviceLinks": [{"serviceId": "1s2"}, {"serviceId": "1s3", "name": "cache"}]})
    assert len(await maps(client)) == 2
    assert (await client.post(SET, {"links": None, "actions": None})).status == 200
    assert await maps(client) == []


async def test_link_that_stays_keeps_its_id() -> None:
    _, client = await linked()
    await client.post(SET, {"serviceLinks": [{"serviceId": "1s2", "name": "store"}]})
    await client.post(SET, {"serviceLinks": [{"serviceId": "1s3"}, {"serviceId": "1s2", "name": "store"}]})
    assert [(row["id"], row["consumedServiceId"]) for row in await maps(client)] == [("1scm1", "1s2"), ("1scm2", "1s3")]


async def test_one_link_is_added_and_removed() -> None:
    _, client = await linked()
    one = {"serviceLink": {"serviceId": "1s2", "name": "store"}}
    assert (await client.post("/v1/services/1s1/?action=addservicelink", one)).status == 200
    again = await client.post("/v1/services/1s1/?action=addservicelink", one)
    assert (again.status, again.body["code"], again.body["fieldName"]) == (422, "NotUnique", "serviceId")
    assert len(await maps(client)) == 1
    assert (await client.post("/v1/services/1s1/?action=removeservicelink", one)).status == 200
    assert await maps(client) == []


async def test_both_ends_lead_to_each_other() -> None:
    _, client = await linked()
    await client.post(SET, {"serviceLinks": [{"serviceId": "1s3"}]})
    assert [row["id"] for row in (await client.get("/v1/services/1s1/consumedservices")).data] == ["1s3"]
    assert [row["id"] for row in (await client.get("/v1/services/1s3/consumedbyservices")).data] == ["1s1"]


async def test_alias_is_a_name_that_only_the_linked_service_searches() -> None:
    replica, client = await linked()
    address = names(replica)["db.shop.rancher.internal"]
    assert len(address) == 1
    await client.post(SET, {"serviceLinks": [{"serviceId": "1s2", "name": "Store"}, {"serviceId": "1s3"}]})
    assert names(replica)["store.web.shop.rancher.internal"] == address
    assert names(replica)["cache.web.shop.rancher.internal"] == ()
    await client.post(SET, {})
    assert "store.web.shop.rancher.internal" not in names(replica)


async def test_service_is_linked_to_itself_and_by_a_name_with_its_stack() -> None:
    replica, client = await linked()
    address = names(replica)["db.shop.rancher.internal"]
    sent = [{"serviceId": "1s1", "name": "me"}, {"serviceId": "1s1"}, {"serviceId": "1s2", "name": "shop/Stock"}]
    answer = await client.post(SET, {"serviceLinks": sent})
    assert answer.status == 200, answer.body["detail"]
    assert [(row["name"], row["consumedServiceId"]) for row in await maps(client)] == [
        ("me", "1s1"), (None, "1s1"), ("shop/Stock", "1s2"),
    ]  # fmt: skip
    assert names(replica)["stock.shop.web.shop.rancher.internal"] == address
    assert names(replica)["me.web.shop.rancher.internal"] == names(replica)["web.shop.rancher.internal"]


async def test_alias_that_is_linked_to_itself_too_stands_for_the_others() -> None:
    replica, client = await linked()
    front = await client.make("/v1/dnsservices", {"name": "front", "environmentId": "1e1", "startOnCreate": True})
    sent = {"serviceLinks": [{"serviceId": front["id"]}, {"serviceId": "1s2"}]}
    assert (await client.post(front["links"]["self"] + "/?action=setservicelinks", sent)).status == 200
    assert names(replica)["front.shop.rancher.internal"] == names(replica)["db.shop.rancher.internal"]


async def test_link_to_a_removed_service_is_gone_with_its_name() -> None:
    _, client = await linked()
    await client.post(SET, {"serviceLinks": [{"serviceId": "1s3"}]})
    await client.delete("/v1/services/1s3")
    assert [row["state"] for row in await maps(client)] == ["removing"]
    answer = await client.post(SET, {"serviceLinks": [{"serviceId": "1s3", "name": "new"}]})
    assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, "InvalidReference", "serviceId")


async def test_links_that_cannot_be_are_refused_with_the_field() -> None:
    _, client = await linked()
    await client.make("/v1/projects", {"name": "other"})
    for link, code, field in (
        ({"serviceId": "1s99"}, "InvalidReference", "serviceId"),
        ({"name": "db"}, "MissingRequired", "serviceId"),
        ({"serviceId": "1s2", "name": "a b"}, "InvalidCharacters", "name"),
        ({"serviceId": "1s2", "name": ".."}, "InvalidCharacters", "name"),
        ({"serviceId": "1s2", "name": "/db"}, "InvalidCharacters", "name"),
        ({"serviceId": "1s2", "name": "shop/db/1"}, "InvalidCharacters", "name"),
        ({"serviceId": "1s2", "name": "a" * 64}, "InvalidCharacters", "name"),
        ({"serviceId": "1s2", "name": ".".join(["abc"] * 40)}, "MaxLengthExceeded", "name"),
        ({"serviceId": "1s2", "name": "rancher-metadata"}, "InvalidOption", "name"),
    ):
        answer = await client.post(SET, {"serviceLinks": [link]})
        assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, code, field), link
    assert await maps(client) == []


async def test_links_beyond_those_of_an_environment_are_refused_and_fewer_are_not(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    _, client = await linked()
    pair = [{"serviceId": "1s2"}, {"serviceId": "1s3"}]
    assert (await client.post(SET, {"serviceLinks": pair})).status == 200
    monkeypatch.setattr(links, "MAX_ENVIRONMENT_LINKS", 1)
    for action, sent in (
        (SET, {"serviceLinks": [*pair, {"serviceId": "1s2", "name": "store"}]}),
        ("/v1/services/1s2/?action=addservicelink", {"serviceLink": {"serviceId": "1s3"}}),
    ):
        answer = await client.post(action, sent)
        assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (
            422,
            "MaxLimitExceeded",
            "serviceLinks",
        )
    assert (await client.post(SET, {"serviceLinks": pair[:1]})).status == 200


async def test_alias_too_long_to_be_looked_up_below_its_service_is_refused() -> None:
    _, client = await linked()
    stack = await make_stack(client, "s" * 63)
    service = await make_service(client, stack, "w" * 63)
    links = f"/v1/services/{service['id']}/?action=addservicelink"
    answer = await client.post(links, {"serviceLink": {"serviceId": "1s2", "name": ".".join(["a" * 50] * 3)[:128]}})
    assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, "MaxLengthExceeded", "name")


async def test_two_equal_links_are_refused_and_nothing_changes() -> None:
    _, client = await linked()
    for name in ("db", None, ""):
        link = {"serviceId": "1s2", "name": name}
        refused = await client.post(SET, {"serviceLinks": [link, link]})
        assert (refused.status, refused.body["code"], await maps(client)) == (422, "NotUnique", [])
    twice = [{"serviceId": "1s2", "name": "a"}, {"serviceId": "1s2", "name": "b"}, {"serviceId": "1s3", "name": "a"}]
    assert (await client.post(SET, {"serviceLinks": twice})).status == 200


async def test_links_that_were_read_can_be_saved_while_a_linked_service_goes() -> None:
    """Editors of a service send back every link that they have read."""
    replica, client = await linked()
    await client.post(SET, {"serviceLinks": [{"serviceId": "1s2"}, {"serviceId": "1s3", "name": "cache"}]})
    assert (await client.delete("/v1/services/1s2")).body["state"] == "removing"

    async def save() -> tuple[int, list[str]]:
        read = await maps(client)
        sent = [{"serviceId": row["consumedServiceId"], "name": row["name"]} for row in read]
        return (await client.post(SET, {"serviceLinks": sent})).status, [row["consumedServiceId"] for row in read]

    assert await save() == (200, ["1s2", "1s3"])
    replica.apply(SetContainerDesired(id=1, desired="removed", why="test"))
    report(replica, 1, status="gone")
    replica.apply(SetServiceState(id=2, state="removed"))
    assert await save() == (200, ["1s3"])
