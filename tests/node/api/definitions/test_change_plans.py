"""Dry runs of removals, rollbacks and deactivations: what they name, and that they change nothing."""

from typing import Any

import pytest

from node import commands as c
from tests.fakes.replica import FakeReplica
from tests.fakes.states import with_service
from tests.node.api.client import Answer, Client, make_service
from tests.node.api.definitions.test_balancers import LB, WEB, Shop
from tests.node.api.world import FOREIGN, OWN, World
from tests.node.plan.leader.services.test_recovery import settled
from tests.node.state.tables.test_standbys import copied
from tests.node.state.tables.test_volume_backups import with_database

RULE = {"sourcePort": 80, "hostname": "shop.example", "serviceId": WEB, "targetPort": 8080}


def effects(answer: Answer) -> dict[str, list[str]]:
    assert answer.status == 200, answer.body
    return {f"{each['kind']} {each['fate']}": each["names"] for each in answer.body["effects"]}


async def with_balancer() -> Shop:
    shop = await Shop().build()
    made = await shop.post(launchConfig={"ports": ["80:80"]}, portRules=[RULE], startOnCreate=True)
    assert made.status == 201, made.body
    return shop


async def test_removal_of_a_stack_names_its_domain_and_releases_and_the_volume_that_stays() -> None:
    replica = with_database()
    client = Client(replica, is_local=True)
    await client.put("/v1/services/1s1", {"domains": ["db.example:80"]})
    replica.apply(c.DeployRelease(id=1, key="k", changes=(c.UpdateService(id=1, scale=1),)))
    before, client.audited[:] = replica.state, []
    found = effects(await client.delete("/v1/environments/1e1?dryRun=true"))
    assert found.pop("release goes") == [f"shop #{each.number}" for each in before.stacks[1].releases]
    assert found == {
        "stack goes": ["shop"],
        "service goes": ["shop/db"],
        "container goes": ["shop_db_1"],
        "domain goes": ["db.example"],
        "volume stays": ["db (h1)"],
    }
    assert (replica.state, client.audited) == (before, [])


async def test_removal_of_a_stack_names_what_only_its_end_removes() -> None:
    client = Client(FakeReplica(copied()), is_local=True)
    assert effects(await client.delete("/v1/environments/1e1?dryRun=true"))["standby goes"] == ["shop"]


async def test_removal_of_a_service_names_the_rules_and_links_of_others_that_go() -> None:
    shop = await with_balancer()
    await shop.act("setservicelinks", {"serviceLinks": [{"serviceId": WEB}]}, on="1s2")
    assert effects(await shop.client.delete(f"/v1/services/{WEB}?dryRun=true")) == {
        "unservedPort breaks": ["shop/lb :80"],
        "service goes": ["shop/web"],
        "rule goes": ["shop/lb shop.example:80 → shop/web:8080"],
        "link goes": ["shop/api → shop/web"],
    }


async def test_removal_of_a_service_names_the_secret_that_stays() -> None:
    shop = await Shop().build()
    await shop.client.make("/v1/secrets", {"name": "token", "value": "eA=="})
    launch = {"secrets": [{"name": "token", "target": "/token"}]}
    made = await make_service(shop.client, {"id": "1e1"}, "user", launchConfig=launch)
    assert effects(await shop.client.delete(f"{made['links']['self']}?dryRun=true"))["secret stays"] == ["token"]


@pytest.mark.parametrize("path", [f"services/{LB}", "environments/1e1"])
async def test_rollback_of_a_balancers_port_names_the_port_that_has_no_rule(path: str) -> None:
    shop = await with_balancer()
    shop.replica.restore(settled(shop.replica.state))
    launch = (await shop.client.get(f"/v1/services/{LB}")).body["launchConfig"] | {"ports": ["81:81"]}
    await shop.client.put(f"/v1/services/{LB}", {"portRules": [RULE | {"sourcePort": 81}]})
    assert (await shop.act("upgrade", {"inServiceStrategy": {"launchConfig": launch}})).status == 202
    found = effects(await shop.client.post(f"/v1/{path}?action=rollback&dryRun=true"))
    assert list(found) == ["unservedPort breaks", "port goes", "port comes"]
    assert found["unservedPort breaks"] == ["shop/lb :80"]


async def test_rollback_to_a_release_names_the_service_that_it_stops() -> None:
    shop = await Shop().build()
    await shop.client.post("/v1/environments/1e1?action=activateservices")
    shop.replica.restore(settled(shop.replica.state))
    shop.replica.apply(c.DeployRelease(id=1, key="k"))
    number = shop.replica.state.stacks[1].releases[-1].number
    shop.replica.apply(c.AdvanceRelease(id=1, number=number, state="succeeded"))
    await make_service(shop.client, {"id": "1e1"}, "later", startOnCreate=True)
    before, path = shop.replica.state, "/v1/environments/1e1?action=restorerelease"
    found = effects(await shop.client.post(f"{path}&dryRun=true", {"number": number}))
    assert found["stoppedService breaks"] == ["shop/later"]
    assert (await shop.client.post(f"{path}&ifPlan=abc", {"number": number})).body["fieldName"] == "dryRun"
    assert shop.replica.state is before


async def test_deactivation_names_who_is_locked_out_and_what_keeps_running(world: World) -> None:
    found = effects(await world.root.post(f"/v1/projects/{OWN}?action=deactivate&dryRun=true"))
    assert list(found) == ["member goes", "apiKey goes", "stack stays"]
    assert found["member goes"] == ["owner", "member", "restricted", "readonly"]
    assert "deployed" in found["stack stays"]


async def test_dry_run_has_the_refusal_of_its_change(world: World) -> None:
    answer = await world.root.delete(f"/v1/projects/{FOREIGN}?dryRun=true")
    assert (answer.status, "still has hosts" in answer.body["detail"]) == (409, True)


@pytest.mark.parametrize("name", ["restricted", "readonly", "anonymous"])
async def test_dry_run_needs_the_rights_of_its_change(world: World, name: str) -> None:
    caller = next(each for each in world.callers if each.name == name)
    [front] = (await world.root.get(f"/v1/projects/{OWN}/environments?name=front")).data
    dry, real = [await caller.client.delete(front["links"]["self"] + query) for query in ("?dryRun=true", "")]
    assert dry.status == real.status >= 400


@pytest.mark.parametrize(
    ("method", "target", "body"),
    [
        ("DELETE", "/v1/services/1s1?ifPlan=abc", None),
        ("DELETE", "/v1/containers/1i1?dryRun=true", None),
        ("POST", "/v1/services/1s1?action=deactivate&dryRun=true", None),
        ("PUT", "/v1/environments/1e1?dryRun=true", {"name": "other"}),
    ],
)
async def test_change_without_a_plan_is_refused_and_not_made(method: str, target: str, body: Any) -> None:
    replica = FakeReplica(with_service(with_database().state))
    before = replica.state
    assert (await Client(replica, is_local=True).ask(method, target, body)).body["fieldName"] == "dryRun"
    assert replica.state is before
