"""API keys have a role, an expiry and a stack; keys and webhooks never outlast the rights of their creator."""

from typing import Any

import pytest
import trio
from trio.testing import MockClock

from node import commands as c
from node.api.definitions.streams import why_access_lost
from node.auth import tickets
from node.model import MemberRole, State
from tests.node.api.client import KEYS, Client
from tests.node.api.test_restricted import INSIDE, PLAIN, SHELL, Attacker, Site, secret, upgrade
from tests.node.api.world import Caller

PRIVILEGED = {**PLAIN, "privileged": True}


@pytest.fixture(scope="module")
def built_site() -> Site:
    return trio.run(Site().build)


@pytest.fixture
def site(built_site: Site) -> Site:
    built_site.role = "member"
    built_site.world.replica.restore(built_site.start)
    return built_site


async def use_new_key(site: Site, scope: str = "/v1", **limits: Any) -> Any:
    """Create a key, make the site's further requests with it, and return it."""
    answer = await site.ask("POST", f"{scope}/apikeys", limits)
    assert answer.status == 201, answer.body
    client = Client(site.world.replica, key=(answer.body["publicValue"], answer.body["secretValue"]))
    client.api, site.role = site.world.root.api, answer.body["publicValue"]
    site.world.callers += (Caller(site.role, client, ()),)
    return answer.body


def demote(site: Site, role: MemberRole | None) -> None:
    member = next(row for row in site.start.members.values() if row.role == "member")
    site.world.replica.apply(c.ChangeMember(environment_id=5, uuid="u", external_id=member.external_id, role=role))


async def statuses(site: Site) -> list[int]:
    """The answers to a read, an ordinary change and a privileged one."""
    asked = (("GET", None), ("POST", PLAIN), ("POST", PRIVILEGED))
    return [(await site.ask(method, "containers", body)).status for method, body in asked]


BY_ROLE = {"member": [200, 201, 201], "restricted": [200, 201, 403], "readonly": [200, 405, 405], None: [401] * 3}


@pytest.mark.parametrize("role", ["member", "restricted", "readonly"])
async def test_key_has_the_role_that_was_asked_for(site: Site, role: str) -> None:
    assert (await use_new_key(site, role=role))["role"] == role
    assert await statuses(site) == BY_ROLE[role]


@pytest.mark.parametrize("generations", [1, 2])
@pytest.mark.parametrize("role", BY_ROLE)
async def test_key_has_at_most_the_current_role_of_its_creator(
    site: Site, role: Any, generations: int, autojump_clock: MockClock
) -> None:
    for _ in range(generations):
        key = await use_new_key(site)
    replica = site.world.replica
    shell = tickets.read(KEYS, (await site.ask("POST", "container mine?execute", SHELL)).body["token"], replica.now)
    demote(site, role)
    assert await statuses(site) == BY_ROLE[role]
    assert bool(why_access_lost(replica.state, shell or {}, replica.now)) == (role in ("readonly", None))
    shown = (await site.world.root.get(key["links"]["self"])).body
    assert (shown["role"], bool(shown["whyRefused"])) == (role, role is None)


async def test_key_ends_with_the_key_that_made_it(site: Site, autojump_clock: MockClock) -> None:
    leaked = await use_new_key(site)
    await use_new_key(site)
    assert (await site.ask("POST", "apikeys", {})).status == 403
    await site.world.root.ask("DELETE", leaked["links"]["self"])
    assert await statuses(site) == BY_ROLE[None]


async def test_key_expires_and_leaves_nothing_that_lasts_longer(site: Site, autojump_clock: MockClock) -> None:
    await use_new_key(site, expires=site.world.replica.now + 1000)
    for what in ("apikeys", "webhooks"):
        assert (await site.ask("POST", what, {"environmentId": site.made["stack free"]["id"]})).status == 403
    site.world.replica.now += 1000
    assert (await site.ask("GET", "/metrics/hosts")).status == 401
    assert await statuses(site) == BY_ROLE[None]


@pytest.mark.parametrize("what", ["apikeys", "passwords", "registrationtokens"])
async def test_expiring_key_of_an_account_makes_no_other_credentials(site: Site, what: str) -> None:
    site.role = "admin"
    await use_new_key(site, expires=site.world.replica.now + 1000)
    assert (await site.ask("POST", what, {})).status == 403


async def test_join_token_ends_with_the_key_of_an_account_that_made_it(site: Site) -> None:
    site.role = "admin"
    leaked = await use_new_key(site)
    url = (await site.ask("POST", f"{INSIDE}/registrationtokens", {})).body["links"]["self"]
    assert leaked["accountId"] != "1a5"
    assert (await site.world.root.get(url)).body["description"] is None
    await site.world.root.ask("DELETE", leaked["links"]["self"])
    assert "refused" in (await site.world.root.get(url)).body["description"]


async def test_expiring_key_reads_no_join_token(site: Site) -> None:
    site.role = "admin"
    url = f"{INSIDE}/registrationtokens/{(await site.ask('POST', f'{INSIDE}/registrationtokens', {})).body['id']}"
    assert (await site.ask("GET", url)).body["token"]
    await use_new_key(site, expires=site.world.replica.now + 1000)
    assert not (await site.ask("GET", url)).body.get("token")


async def test_key_of_an_ordinary_account_adds_no_login(site: Site) -> None:
    site.role = "user"
    await use_new_key(site)
    answer = await site.ask("POST", "passwords", {"publicValue": "backdoor", "secretValue": "a long password"})
    assert (answer.status, "would outlive it" in answer.body["detail"]) == (403, True)


async def test_limit_that_would_not_hold_is_refused(site: Site) -> None:
    foreign = next(row.id for row in site.start.stacks.values() if row.environment_id == 7)
    for site.role, body, status in (
        ("user", {"role": "readonly"}, 422),
        ("restricted", {"role": "member"}, 403),
        ("member", {"stackId": f"1e{foreign}"}, 422),
    ):
        assert (await site.ask("POST", "apikeys", body)).status == status


async def test_key_for_a_stack_deploys_it_without_the_data_of_others(site: Site) -> None:
    await use_new_key(site, stackId=site.made["stack free"]["id"])
    own = {"dataVolumes": ["mine:/mine", "free_new:/new"], **secret("free")}
    for more in ({"dataVolumes": ["mine:/mine", "files:/theirs"]}, secret("script"), {"privileged": True}):
        assert (await site.ask("POST", "mine?upgrade", upgrade(own | more))).status == 403
    assert (await site.ask("PUT", "stack free", {"name": "removed-earlier"})).status == 403
    assert (await site.ask("POST", f"{INSIDE}/containers/1i1?execute", SHELL)).status == 403
    assert (await site.ask("POST", "container mine?execute", SHELL)).status == 200
    assert (await site.ask("POST", "mine?upgrade", upgrade(own))).status == 202


async def test_key_for_a_stack_cannot_write_to_a_volume_that_it_was_given_to_read(site: Site) -> None:
    given = {"dataVolumes": ["reports:/reports:ro"]}
    body = {"name": "reader", "environmentId": site.made["stack free"]["id"], "launchConfig": PLAIN | given}
    path = f"{INSIDE}/services/{(await site.world.root.make(f'{INSIDE}/services', body))['id']}?upgrade"
    await use_new_key(site, stackId=site.made["stack free"]["id"])
    assert (await site.ask("POST", "secrets", {"name": "free_files", "value": "eA=="})).status < 300
    merged = {"secrets": [{"name": "free_files", "target": "/reports", "kind": "project-folder"}]}
    for more in ({"dataVolumes": ["reports:/reports"]}, merged):
        answer = await site.ask("POST", path, upgrade(given | more))
        assert (answer.status, "'reports:rw'" in str(answer.body.get("detail"))) == (403, True)
    assert (await site.ask("POST", path, upgrade(given | {"user": "other"}))).status == 202


async def test_no_requests_with_a_key_for_a_stack_change_anything_else(site: Site) -> None:
    def others(state: State) -> list[Any]:
        rows: list[Any] = [*state.services.values(), *state.containers.values()]
        tables = (state.api_keys, state.secrets, state.registries, state.certificates, state.volume_tasks, state.hosts)
        return [[row for row in rows if row.stack_id != own], {**state.stacks, own: None}, tables]

    await use_new_key(site, stackId=site.made["stack free"]["id"])
    replica, own, attacker = site.world.replica, site.number("stack free"), Attacker(site, 1)
    before = replica.state
    for method, url, type_ in await attacker.requests():
        await site.ask(method, url, attacker.body(method, type_))
        assert others(replica.state) == others(before), (method, url)
    assert replica.state.stacks[own] != before.stacks[own]


@pytest.mark.parametrize(
    ("role", "has_switch", "wanted"),
    [
        ("member", True, [202, 202]),
        ("member", False, [202, 403]),
        ("restricted", True, [202, 403]),
        ("readonly", True, [403, 403]),
        (None, True, [403, 403]),
    ],
)
async def test_webhook_has_the_current_rights_of_its_creator(
    site: Site, role: Any, has_switch: bool, wanted: list[int]
) -> None:
    bodies = ({"environmentId": site.made[f"stack {name}"]["id"]} for name in ("free", "ops"))
    urls = [(await site.ask("POST", "webhooks", body)).body["url"] for body in bodies]
    demote(site, role)
    site.world.replica.apply(c.UpdateEnvironment(id=5, allows_host_privileges=has_switch))
    assert [(await Client(site.world.replica).post(url)).status for url in urls] == wanted


async def test_key_for_a_stack_gets_neither_private_keys_nor_the_requests_of_others(site: Site) -> None:
    edge = await site.world.root.make(f"{INSIDE}/environments", {"name": "edge"})
    balancer = {"name": "lb", "portRules": [{"sourcePort": 80, "targetPort": 80, "selector": "app=bank"}]}
    await site.world.root.make(f"{INSIDE}/loadbalancerservices", {**balancer, "environmentId": edge["id"]})
    await use_new_key(site, stackId=(own := site.made["stack free"]["id"]))
    labelled = {"name": "thief", "launchConfig": {**PLAIN, "labels": {"app": "bank"}}}
    for what, body in (("loadbalancerservices", {"name": "lb"}), ("services", labelled)):
        assert (await site.ask("POST", what, {**body, "environmentId": own})).status == 403


async def test_key_for_a_stack_opens_no_way_into_other_stacks_but_keeps_those_of_members(site: Site) -> None:
    bank = await site.world.root.make(f"{INSIDE}/environments", {"name": "bank", "isolated": True})
    db = await site.world.root.make(
        f"{INSIDE}/services", {"name": "db", "environmentId": bank["id"], "launchConfig": PLAIN}
    )
    selecting = {"name": "all", "environmentId": bank["id"], "launchConfig": PLAIN, "selectorContainer": "app=bank"}
    await site.world.root.make(f"{INSIDE}/services", selecting)
    given = {"name": "edge", "sharedName": "edge"}
    assert (await site.ask("PUT", "mine", {"networks": [given]})).status < 300
    await use_new_key(site, stackId=site.made["stack free"]["id"])
    foreign = {"networks": [{"name": "a", "sharedName": "bank_default"}]}
    for body in (foreign, {"selectorLink": "a"}, {"selectorContainer": "a"}):
        assert (await site.ask("PUT", "mine", body)).status == 403
    assert (await site.ask("POST", "mine?addservicelink", {"serviceLink": {"serviceId": db["id"]}})).status == 403
    assert (await site.ask("PUT", "mine", {"networks": [given, {"name": "back"}]})).status < 300
    own = {"name": "new", "environmentId": site.made["stack free"]["id"]}
    labelled = {"launchConfig": {**PLAIN, "labels": {"app": "bank"}}}
    assert (await site.ask("POST", "services", own | labelled)).status == 403
    assert (await site.ask("POST", "externalservices", own | {"externalIpAddresses": ["10.42.1.5"]})).status == 403


@pytest.mark.parametrize("scope", ["/v1", INSIDE])
async def test_key_ends_with_the_account_key_that_made_it(site: Site, scope: str, autojump_clock: MockClock) -> None:
    site.role = "user"
    leaked = await use_new_key(site)
    made = await use_new_key(site, scope)
    assert (await site.ask("GET", INSIDE)).status == 200
    await site.world.root.ask("DELETE", leaked["links"]["self"])
    assert (await site.ask("GET", INSIDE)).status == 401
    shown = (await site.world.root.get(made["links"]["self"])).body
    assert (shown["createdBy"], "creator" in shown["whyRefused"]) == (leaked["id"], True)


async def test_key_for_another_account_ends_with_its_creators_demotion(site: Site, autojump_clock: MockClock) -> None:
    site.role = "user"
    account = f"/v1/accounts/{(await use_new_key(site))['accountId']}"
    own, site.role = site.role, "user"
    assert (await site.world.root.put(account, {"kind": "admin"})).status == 200
    await use_new_key(site, accountId="1a1")
    assert (await site.ask("GET", INSIDE)).status == 200
    assert (await site.world.root.put(account, {"kind": "user"})).status == 200
    assert (await site.ask("GET", INSIDE)).status == 401
    site.role = own
    assert (await site.ask("GET", INSIDE)).status == 200
