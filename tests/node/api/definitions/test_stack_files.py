"""Stacks that the API makes and upgrades from compose files."""

from typing import Any

import pytest

from node.api.definitions.stack_files import MAX_SERVICES
from node.commands import SetSetting
from node.model import Service
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Client, make_service
from tests.node.cli.served import SettlingReplica

STACKS = "/v1/projects/1a5/environments"
SHOP = (
    "web: {image: 'web:$TAG', links: ['db:data', 'cache:data'], mac_address: a}\ndb: {image: db}\ncache: {image: a}\n"
)


def services(replica: FakeReplica) -> dict[str, Service]:
    return {row.name: row for row in replica.state.services.values()}


async def shop(**more: Any) -> tuple[SettlingReplica, Client, Any]:
    replica = SettlingReplica()
    replica.round_ms = 1000
    client = Client(replica, is_local=True)
    body = {"name": "shop", "dockerCompose": SHOP, "rancherCompose": "web: {scale: 2}", "environment": {"TAG": "1"}}
    return replica, client, await client.make(STACKS, body | more)


@pytest.mark.parametrize(("start", "state"), [(True, "active"), (False, "inactive")])
async def test_stack_is_made_with_its_services_and_links(start: bool, state: str) -> None:
    replica, _, stack = await shop(startOnCreate=start)
    web = services(replica)["web"]
    assert (web.state, web.scale, web.launch.image, [link.name for link in web.links]) == (
        state,
        2,
        "web:1",
        ["data"] * 2,
    )
    assert stack["dockerCompose"] == SHOP
    assert stack["warnings"] == ["docker-compose.yml:1:60: mac_address is ignored: each container gets its own"]


@pytest.mark.parametrize(
    ("text", "detail"),
    [
        ("a: {imag: a}", "docker-compose.yml:1:5: unknown key"),
        ("a:", "service a needs an image"),
        ("a: {image: a}\nb: {image: a, external_links: [no/db]}", "there is no service no/db"),
        ("a: {image: '${PATH:?}'}", "variable PATH needs a value"),
        ("a: {image: a, env_file: /etc/passwd}", "the API has no file"),
        ("a: {image: a, security_opt: [seccomp=/etc/passwd]}", "the API has no file"),
        ("a: {extends: {file: /etc/passwd, service: a}}", "the API has no file"),
        ("include: [/etc/passwd]", "the API has no file"),
        ("services: {a: {image: a, secrets: [s]}}\nsecrets: {s: {content: a}}", "make the secret first"),
        ("".join(f"s{number}: {{image: a}}\n" for number in range(MAX_SERVICES + 1)), "expected 1 to 200 services"),
        ("".join(f"s{number}: {{image: a, ports: [1-256]}}\n" for number in range(10)), "more than 20000 values"),
    ],
    ids=lambda text: text[:30],
)
async def test_files_that_cannot_be_used_make_nothing(text: str, detail: str) -> None:
    replica = FakeReplica()
    answer = await Client(replica, is_local=True).post(STACKS, {"name": "shop", "dockerCompose": text})
    assert (answer.status, replica.state.stacks, replica.state.services) == (422, {}, {})
    assert detail in answer.body["detail"]


async def test_request_that_needs_a_compose_file_and_has_none_says_so() -> None:
    client = Client(FakeReplica(), is_local=True)
    stack = await client.make(STACKS, {"name": "shop"})
    for url in (STACKS, f"{STACKS}/{stack['id']}?action=upgrade"):
        answer = await client.post(url, {"name": "other", "rancherCompose": "web: {scale: 2}"})
        assert (answer.body["code"], answer.body["fieldName"]) == ("MissingRequired", "dockerCompose")


@pytest.mark.parametrize(("action", "tag"), [("rollback", "1"), ("finishupgrade", "2")])
async def test_upgrade_changes_the_services_that_differ_until_it_ends(action: str, tag: str) -> None:
    replica, client, stack = await shop(startOnCreate=True, externalId="v1")
    files = {"dockerCompose": SHOP + "new: {image: a}", "environment": {"TAG": "2"}, "externalId": "v2"}
    found = (await client.post(f"{STACKS}/{stack['id']}?action=upgrade", files)).body
    assert (found["state"], found["previousExternalId"], found["previousEnvironment"]) == (
        "upgraded",
        "v1",
        {"TAG": "1"},
    )
    assert [row.state for row in services(replica).values()] == ["upgraded", "active", "active", "active"]
    found = (await client.post(f"{STACKS}/{stack['id']}?action={action}")).body
    assert (found["state"], found["externalId"], found["environment"]) == ("active", f"v{tag}", {"TAG": tag})
    assert services(replica)["web"].launch.image == f"web:{tag}"


async def test_second_upgrade_goes_forward_and_its_rollback_leads_to_the_files_that_served_last() -> None:
    replica, client, stack = await shop(startOnCreate=True)
    for tag in ("2", "3"):
        await client.post(f"{STACKS}/{stack['id']}?action=upgrade", {"environment": {"TAG": tag}})
        assert services(replica)["web"].launch.image == f"web:{tag}"
    found = (await client.post(f"{STACKS}/{stack['id']}?action=rollback")).body
    assert (found["state"], found["environment"]) == ("active", {"TAG": "2"})
    assert services(replica)["web"].launch.image == "web:2"


async def test_upgrade_keeps_the_variables_that_it_does_not_name() -> None:
    text = "db: {image: 'db:$TAG', environment: {A: $PASSWORD, B: $MODE}}"
    replica, client, stack = await shop(dockerCompose=text, environment={"TAG": "1", "PASSWORD": "p", "MODE": "m"})
    answer = await client.post(f"{STACKS}/{stack['id']}?action=upgrade", {"environment": {"TAG": "2", "MODE": ""}})
    assert answer.body["environment"] == {"TAG": "2", "PASSWORD": "p", "MODE": ""}
    launch = services(replica)["db"].launch
    assert (launch.image, launch.environment) == ("db:2", {"A": "p", "B": ""})


async def test_upgrade_keeps_an_undeclared_volume_that_the_stack_has_without_the_prefix() -> None:
    replica, client, stack = await shop(dockerCompose="db: {image: a, volumes: ['old:/a']}")
    files = {"dockerCompose": "services: {db: {image: a, volumes: ['old:/a', 'new:/b']}}"}
    await client.post(f"{STACKS}/{stack['id']}?action=upgrade", files)
    assert services(replica)["db"].launch.named_volumes == ("old", "shop_new")


async def test_upgrade_starts_only_new_services_and_leaves_an_equal_one_that_was_made_by_hand() -> None:
    replica, client, stack = await shop()
    body = {"name": "own", "environmentId": stack["id"], "launchConfig": {"imageUuid": "docker:a"}}
    await client.make("/v1/projects/1a5/services", body)
    before = services(replica)
    files = {"dockerCompose": SHOP + "own: {image: a}\nnew: {image: a}"}
    assert (await client.post(f"{STACKS}/{stack['id']}?action=upgrade", files)).body["state"] == "upgraded"
    after = services(replica)
    assert (after.pop("new").state, after) == ("active", before)


async def test_upgrade_that_changes_no_service_is_finished_like_any_other() -> None:
    _, client, stack = await shop()
    for action, state in (("upgrade", "upgraded"), ("finishupgrade", "active")):
        assert (await client.post(f"{STACKS}/{stack['id']}?action={action}", {})).body["state"] == state


@pytest.mark.parametrize(
    "last", ["z: {image: a, external_links: [no/db]}", "z: {image: a, volumes_from: [db], net: 'container:db'}"]
)
async def test_upgrade_that_fails_for_one_service_changes_none(last: str) -> None:
    replica, client, stack = await shop(startOnCreate=True)
    before = services(replica), dict(replica.state.stacks)
    files = {"dockerCompose": SHOP + last, "environment": {"TAG": "2"}}
    assert (await client.post(f"{STACKS}/{stack['id']}?action=upgrade", files)).status == 422
    assert (services(replica), replica.state.stacks) == before


def changes(plan: Any) -> dict[str, tuple[str, list[tuple[str, Any, Any]]]]:
    return {
        each["name"]: (each["change"], [(one["field"], one["old"], one["new"]) for one in each["differences"]])
        for each in plan["services"]
    }


async def test_dry_run_of_a_new_stack_makes_nothing_and_is_not_audited() -> None:
    replica = FakeReplica()
    client, before = Client(replica, is_local=True), replica.state
    files = "web: {image: a, ports: [80], links: [db], mac_address: a}\ndb: {image: rancher/dns-service}"
    plan = (await client.post(f"{STACKS}?dryRun=true", {"name": "shop", "dockerCompose": files})).body
    web = [("image", None, "a"), ("ports", None, ["49153:80/tcp"]), ("links", None, ["db"])]
    assert changes(plan) == {"web": ("add", web), "db": ("add", [])}
    assert [each["name"] for each in plan["unplaced"]] == ["web"]
    assert "mac_address is ignored" in plan["warnings"][0]
    assert (replica.state, client.audited) == (before, [])


async def test_dry_run_of_an_upgrade_names_what_happens_to_each_service() -> None:
    replica, client, stack = await shop(startOnCreate=True)
    before, url = services(replica), f"{STACKS}/{stack['id']}?action=upgrade&dryRun=true"
    assert {change for change, _ in changes((await client.post(url, {})).body).values()} == {"none"}
    text = SHOP.replace("\ncache: {image: a}", "\nnew: {image: b}").replace(", 'cache:data'", "")
    files = {"dockerCompose": text.replace("image: db", "image: db, scale: 3"), "environment": {"TAG": "2"}}
    assert changes((await client.post(url, files)).body) == {
        "web": ("upgrade", [("image", "web:1", "web:2"), ("links", ["cache:data", "db:data"], ["db:data"])]),
        "db": ("update", [("scale", 1, 3)]),
        "cache": ("unnamed", []),
        "new": ("add", [("image", None, "b")]),
    }
    assert services(replica) == before


@pytest.mark.parametrize(("name", "text"), [("shop", "a: {image: a}"), ("new", "a: {image: a, external_links: [n/o]}")])
async def test_dry_run_is_refused_like_the_change(name: str, text: str) -> None:
    _, client, _ = await shop()
    body = {"name": name, "dockerCompose": text}
    tried, real = [await client.post(url, body) for url in (f"{STACKS}?dryRun=true", STACKS)]
    assert (tried.status, tried.body["detail"]) == (422, real.body["detail"])


async def test_plan_is_applied_only_while_it_holds() -> None:
    replica, client, stack = await shop(startOnCreate=True)
    url, files = f"{STACKS}/{stack['id']}?action=upgrade", {"environment": {"TAG": "2"}}
    first = (await client.post(f"{url}&dryRun=true", files)).body["digest"]
    await client.put(f"/v1/projects/1a5/services/1s{services(replica)['web'].id}", {"scale": 5})
    assert (await client.post(f"{url}&ifPlan={first}", files)).status == 412
    assert services(replica)["web"].launch.image == "web:1"
    second = (await client.post(f"{url}&dryRun=true", files)).body["digest"]
    assert (await client.post(f"{url}&ifPlan={second}", files)).body["state"] == "upgraded"


@pytest.mark.parametrize(
    "path",
    [
        "environments/1e1?action=deactivateservices&dryRun=true",
        "environments/1e1?action=upgrade&dryRun=1",
        "environments/1e1?action=logs&dryRun=true",
        "services/1s1?action=deactivate&dryRun=true",
        "services/1s1?action=deactivate&ifPlan=a",
    ],
)
async def test_request_without_a_plan_is_refused_and_not_run_instead(path: str) -> None:
    replica, client, _ = await shop(startOnCreate=True)
    before = replica.state
    assert (await client.post(f"/v1/projects/1a5/{path}", {})).body["code"] == "InvalidOption"
    assert replica.state is before


async def test_dry_run_says_that_a_service_with_data_stops_first() -> None:
    client = Client(FakeReplica(), is_local=True)
    text = "db: {image: a, volumes: ['db:/db'], upgrade_strategy: {start_first: true}}"
    stack = (await client.post(STACKS, {"name": "shop", "dockerCompose": text})).body
    files = {"dockerCompose": text.replace("image: a", "image: b")}
    plan = (await client.post(f"{STACKS}/{stack['id']}?action=upgrade&dryRun=true", files)).body
    assert "db: each old container stops first" in plan["warnings"][-1]


@pytest.mark.parametrize("by_hand", [False, True])
async def test_first_privileges_of_a_stack_rest_on_nothing_that_it_keeps(by_hand: bool) -> None:
    replica, client, stack = await shop()
    if by_hand:
        await make_service(client, stack, "other", launchConfig={"privileged": True})
    url, text = f"{STACKS}/{stack['id']}?action=upgrade", SHOP + "agent: {image: 'agent:$TAG', privileged: true}"
    answer = await client.post(url, {"dockerCompose": text})
    assert (answer.status, "agent" in services(replica)) == (422, False)
    assert "other members can have set rancherCompose, TAG" in answer.body["detail"]
    whole = {"dockerCompose": text, "rancherCompose": "", "environment": {"TAG": "1"}}
    assert (await client.post(url, whole)).status == 202
    assert (await client.post(f"{url}&dryRun=true", {"dockerCompose": text})).status < 300


async def test_kept_variable_cannot_lead_a_stack_to_a_protected_volume() -> None:
    _, client, stack = await shop(environment={"TAG": "1", "CACHE": "scripts"})
    vault = await client.make(STACKS, {"name": "vault"})
    await make_service(client, vault, "agent", launchConfig={"privileged": True, "dataVolumes": ["scripts:/bin"]})
    url, text = f"{STACKS}/{stack['id']}?action=upgrade", SHOP + "job: {image: job, volumes: ['${CACHE}:/data']}"
    answer = await client.post(url, {"dockerCompose": text})
    assert (answer.status, "job gets the protected volume scripts" in answer.body["detail"]) == (422, True)
    assert (await client.post(url, {"dockerCompose": text, "environment": {"CACHE": "own"}})).status == 202


async def test_balancer_with_an_earlier_default_image_is_not_replaced_by_the_same_files() -> None:
    replica = SettlingReplica()
    replica.round_ms = 1000
    client = Client(replica, is_local=True)
    files = {"dockerCompose": "lb: {image: rancher/load-balancer-service, ports: ['80:80']}"}
    replica.apply(SetSetting(name="lb.image", value="haproxy:3.2.6"))
    stack = await client.make(STACKS, {"name": "shop", "startOnCreate": True, **files})
    replica.apply(SetSetting(name="lb.image", value=""))
    assert (await client.post(f"{STACKS}/{stack['id']}?action=upgrade", files)).status == 202
    balancer = services(replica)["lb"]
    assert (balancer.launch.image, balancer.upgrade) == ("haproxy:3.2.6", None)


async def test_stack_that_shares_the_hosts_network_is_kept_on_one_host_through_upgrades() -> None:
    text = "services: {web: {image: 'web:$TAG', network_mode: host}, db: {image: 'db:$TAG'}}"
    replica, client, stack = await shop(dockerCompose=text, rancherCompose="", startOnCreate=True)
    assert "the stack is kept on host h1, since web shares a namespace with its host" in stack["warnings"]
    await client.post(f"{STACKS}/{stack['id']}?action=upgrade", {"environment": {"TAG": "2"}})
    found = {row.launch.image: row.launch.labels["corral.on"] for row in services(replica).values()}
    assert found == {"web:2": "h1", "db:2": "h1"}


async def test_warning_about_kept_domains_goes_with_them() -> None:
    replica, client, stack = await shop()
    web, url = f"/v1/services/1s{services(replica)['web'].id}", stack["links"]["self"]
    await client.put(web, {"domains": ["a.example.com:80", "b.example.com:80"]})
    await client.post(f"{url}?action=upgrade", {"dockerCompose": SHOP, "rancherCompose": "web: {scale: 2}"})
    assert "web: it keeps a.example.com, b.example.com, which" in (await client.get(url)).body["warnings"][-1]
    await client.put(web, {"domains": ["b.example.com:80"]})
    assert "web: it keeps b.example.com, which" in (await client.get(url)).body["warnings"][-1]
    await client.put(web, {"domains": []})
    assert (await client.get(url)).body["warnings"] == stack["warnings"]
