"""External services, selectors and `rancher/none`, as Rancher's clients use them."""

from typing import Any

import pytest

from dns.zone import Alias, make_zone
from node.commands import SetServiceState
from node.plan.host.names import render_names
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Client, make_service, make_stack
from tests.node.api.resources.test_methods import add_container, admit, opened, report

ADDRESSES = ["192.0.2.7", "10.1.2.3"]
DB = {"labels": {"tier": "db"}}


class Shop:
    """The stack `shop` on one host."""

    replica: FakeReplica
    client: Client

    async def build(self) -> Shop:
        self.replica, self.client = opened()
        admit(self.replica)
        self.stack = await make_stack(self.client, "shop")
        return self

    async def ask(self, kind: str, name: str, **more: Any) -> Any:
        body = {"name": name, "environmentId": self.stack["id"], "startOnCreate": True, **more}
        return await self.client.post(f"/v1/{kind}s", body)

    async def make(self, kind: str, name: str, **more: Any) -> Any:
        answer = await self.ask(kind, name, **more)
        assert answer.status == 201, answer.body
        self.replica.apply(SetServiceState(id=int(answer.body["id"][2:]), state="active"))
        return (await self.client.get(answer.body["links"]["self"])).body

    async def running(self, name: str, number: int, **more: Any) -> Any:
        """Make a service with one container, whose address ends with 10 + `number`."""
        made = await make_service(self.client, self.stack, name, startOnCreate=True, **more)
        report(self.replica, add_container(self.replica, int(made["id"][2:]), 1, number), status="running", starts=1)
        return made

    async def put(self, row: Any, **body: Any) -> Any:
        return await self.client.ask("PUT", row["links"]["self"], body)

    async def act(self, row: Any, action: str, body: Any = None) -> Any:
        return await self.client.post(f"{row['links']['self']}/?action={action}", body)

    async def maps(self, row: Any) -> list[Any]:
        listed: list[Any] = (await self.client.get(f"/v1/serviceexposemaps?serviceId={row['id']}")).data
        assert (await self.client.get(row["links"]["serviceExposeMaps"])).data == listed
        inside = (await self.client.get("/v1/projects/1a5/serviceexposemaps")).data
        assert {each["id"] for each in listed} <= {each["id"] for each in inside}
        return listed

    async def linked(self, row: Any) -> list[str]:
        return [each["name"] for each in (await self.client.get(row["links"]["consumedservices"])).data]

    def lookup(self, name: str) -> Any:
        zone = make_zone(1, render_names(self.replica.state, 5, frozenset(), 1).names)
        return zone.resolve(zone.names[f"{name}.shop.rancher.internal"])


@pytest.fixture
async def shop() -> Shop:
    return await Shop().build()


def refusal(answer: Any) -> tuple[int, str]:
    return answer.status, answer.body.get("code")


async def test_addresses_are_maps_and_names_while_the_service_is_active(shop: Shop) -> None:
    made = await shop.make("externalService", "db", externalIpAddresses=ADDRESSES, healthCheck={"port": 5432})
    assert (made["type"], made["healthState"], made["healthCheck"]["port"]) == ("externalService", "healthy", 5432)
    first, second = await shop.maps(made)
    assert [first["ipAddress"], second["ipAddress"], first["instanceId"]] == [*ADDRESSES, None]
    assert shop.lookup("db") == tuple(sorted(ADDRESSES))
    await shop.put(made, externalIpAddresses=[ADDRESSES[1], "192.0.2.8"])
    assert [each["id"] == second["id"] for each in await shop.maps(made)] == [True, False]
    assert (await shop.client.get(first["links"]["self"])).body["state"] == "removed"
    await shop.act(made, "deactivate")
    assert (await shop.maps(made), shop.lookup("db")) == ([], ())
    assert (await shop.client.get(second["links"]["self"])).body["state"] == "removed"
    shop.replica.apply(SetServiceState(id=1, state="inactive"))
    await shop.act(made, "activate")
    assert (await shop.client.get(second["links"]["self"])).body["state"] == "active"


async def test_host_name_is_a_cname_also_through_links_and_aliases_unless_there_are_addresses(shop: Shop) -> None:
    made = await shop.make("externalService", "db", hostname="DB.example.com.")
    assert [(each["hostname"], each["ipAddress"]) for each in await shop.maps(made)] == [("DB.example.com.", None)]
    alias, web = await shop.make("dnsService", "alias"), await shop.running("web", 1)
    await shop.act(alias, "addservicelink", {"serviceLink": {"serviceId": made["id"]}})
    await shop.act(web, "addservicelink", {"serviceLink": {"serviceId": alias["id"], "name": "store"}})
    assert {shop.lookup(name) for name in ("db", "alias", "store.web")} == {Alias("db.example.com")}
    await shop.act(alias, "addservicelink", {"serviceLink": {"serviceId": web["id"]}})
    assert shop.lookup("alias") == shop.lookup("web")
    assert refusal(await shop.put(made, externalIpAddresses=ADDRESSES)) == (422, "InvalidOption")
    await shop.client.ask("PUT", f"/v1/services/{made['id']}", {"externalIpAddresses": ADDRESSES, "hostname": None})
    assert set(shop.lookup("store.web")) == {*ADDRESSES, *shop.lookup("web")}


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"externalIpAddresses": ADDRESSES, "hostname": "a.com"}, "InvalidOption"),
        *(
            ({"externalIpAddresses": [each]}, "InvalidOption")
            for each in ("127.0.0.2", "169.254.169.254", "0.0.0.0", "224.0.0.1", "255.255.255.255")
        ),
        *(({"externalIpAddresses": [each]}, "InvalidFormat") for each in ("::1", "0177.0.0.1", "a.com", "1.2.3.4\n")),
        ({"externalIpAddresses": ADDRESSES * 2}, "NotUnique"),
        *(({"hostname": each}, "InvalidOption") for each in ("LOCALHOST.", "a.localhost", "rancher-metadata")),
        *(({"hostname": each}, "InvalidFormat") for each in ("127.1", "0x7f000001", "a b", "a\n", "a..b", "\u212a.de")),
        ({"hostname": "a.com", "healthCheck": {"port": 80, "requestLine": "GET /\x01"}}, "InvalidFormat"),
        ({"name": "WEB", "hostname": "a.com"}, "NotUnique"),
    ],
)
async def test_external_service_is_refused(shop: Shop, fields: dict[str, Any], code: str) -> None:
    await shop.running("web", 1)
    assert refusal(await shop.ask("externalService", **{"name": "db", **fields})) == (422, code)


@pytest.mark.parametrize("kind", ["externalService", "dnsService"])
async def test_service_without_containers_keeps_its_labels_and_an_upgrade_changes_them(shop: Shop, kind: str) -> None:
    web = await shop.running("web", 1, selectorLink="tier=db")
    made = await shop.make(kind, "db", launchConfig={"imageUuid": "docker:x", "privileged": True, **DB})
    assert (made["launchConfig"]["labels"], made["launchConfig"]["privileged"]) == (DB["labels"], False)
    assert await shop.linked(web) == ["db"]
    upgraded = await shop.act(made, "upgrade", {"inServiceStrategy": {"launchConfig": {"labels": {"tier": "old"}}}})
    assert (upgraded.body["launchConfig"]["labels"], await shop.linked(web)) == ({"tier": "old"}, [])
    await shop.act(made, "rollback")
    assert await shop.linked(web) == ["db"]


async def test_selector_links_to_earlier_and_later_services_and_its_links_survive_setservicelinks(shop: Shop) -> None:
    await shop.running("early", 1, launchConfig=DB)
    other = await shop.running("other", 2, launchConfig={"labels": {"tier": "cache"}})
    web = await make_service(shop.client, shop.stack, "web", selectorLink="tier=db")
    await make_service(shop.client, await make_stack(shop.client, "far"), "late", launchConfig=DB)
    await shop.act(web, "setservicelinks", {"serviceLinks": [{"serviceId": other["id"]}]})
    maps = (await shop.client.get(f"/v1/serviceconsumemaps?serviceId={web['id']}")).data
    assert [(each["id"], each["selected"]) for each in maps] == [("1scm1", True), ("1scm2", True), ("1scm3", False)]
    assert shop.lookup("early.web") == shop.lookup("early") != ()
    assert refusal(await shop.put(web, selectorLink="tier not in db")) == (422, "InvalidFormat")
    assert (await shop.put(web, selectorLink=None)).body["selectorLink"] is None
    assert await shop.linked(web) == ["other"]


async def test_adopted_containers_share_the_name_and_are_not_the_services(shop: Shop) -> None:
    await shop.running("db", 1, launchConfig=DB)
    front = await shop.running("front", 2, launchConfig=DB, selectorContainer="tier=db")
    own, adopted = await shop.maps(front)
    assert [(each["instanceId"], each["managed"]) for each in (own, adopted)] == [("1i2", True), ("1i1", False)]
    assert adopted in (await shop.client.get("/v1/containers/1i1/serviceexposemaps")).data
    assert len(shop.lookup("front")) == 2
    assert (await shop.client.get(front["links"]["self"])).body["currentScale"] == 1
    await shop.put(front, selectorContainer="tier=web")
    assert (await shop.maps(front), len(shop.lookup("front"))) == ([own], 1)
    assert (await shop.client.get(adopted["links"]["self"])).body["state"] == "removed"


@pytest.mark.parametrize("image", ["rancher/none", "docker:rancher/none"])
async def test_service_without_an_image_needs_a_selector_and_cannot_be_upgraded(shop: Shop, image: str) -> None:
    db, config = await shop.running("db", 1, launchConfig=DB), {"imageUuid": image}
    assert refusal(await shop.ask("service", "all", launchConfig=config)) == (422, "InvalidOption")
    made = await shop.make("service", "all", launchConfig=config, selectorContainer="tier", scale=3)
    assert (made["healthState"], made["scale"], shop.lookup("all")) == ("healthy", 0, shop.lookup("db"))
    assert (await shop.put(made, scale=2)).body["scale"] == 0
    assert refusal(await shop.put(made, selectorContainer=None)) == (422, "InvalidOption")
    for row, to in ((made, "docker:nginx"), (db, image)):
        upgrade = {"inServiceStrategy": {"launchConfig": {"imageUuid": to}}}
        assert refusal(await shop.act(row, "upgrade", upgrade)) == (422, "InvalidAction")


async def test_stable_address_leads_to_adopted_containers(shop: Shop) -> None:
    await shop.running("db", 1, launchConfig=DB)
    config = {"imageUuid": "docker:rancher/none"}
    made = await shop.make("service", "all", launchConfig=config, selectorContainer="tier", assignServiceIpAddress=True)
    forwards = render_names(shop.replica.state, 5, frozenset(), 1).forwards
    assert (shop.lookup("all"), forwards["all.shop"]) == ((made["vip"],), (made["vip"], shop.lookup("db")))
