"""The actions `apply` and `plan`: one request deploys a whole spec, or nothing."""

from typing import Any

import pytest
import trio

from node.api.definitions.stack_specs import MAX_SPEC_VALUES
from node.state.rules.bounds import MAX_DEPENDENCY_STEPS
from tests.fakes.sealed import give_key
from tests.node.api.client import Answer, Client
from tests.node.api.test_restricted import INSIDE, Site
from tests.node.cli.served import SettlingReplica

STACKS = "/v1/projects/1a5/environments"
KEY = {"name": "shop_key", "value": "b25l"}


def service(name: str, more: Any = None, **launch: Any) -> Any:
    return {"name": name, "launchConfig": {"imageUuid": "docker:a", **launch}, **(more or {})}


class Deployer(Client):
    """Root on a host of a cluster that carries deployments out."""

    def __init__(self) -> None:
        self.replica = SettlingReplica()
        self.replica.round_ms = 1000
        give_key(self.replica)
        super().__init__(self.replica, is_local=True)


@pytest.fixture
def client() -> Deployer:
    return Deployer()


async def ask(client: Deployer, *services: Any, action: str = "apply", **more: Any) -> Answer:
    return await client.post(f"{STACKS}?action={action}", {"name": "shop", "services": services, **more})


async def test_stack_secrets_services_and_links_are_one_release(client: Deployer) -> None:
    web = service(
        "web", {"links": [{"service": "db", "name": "data"}]}, scale=0, secrets=[{"name": "shop_key", "target": "/k"}]
    )
    answer = await ask(client, web, service("db"), secrets=[KEY], key="first")
    assert (answer.status, answer.body["type"], answer.body["release"]["key"]) == (202, "environment", "first")
    state = client.replica.state
    [release] = state.stacks[1].releases
    assert (release.number, len(release.watched), release.order) == (1, 2, {"web": ("db",)})
    assert [(row.name, row.owner) for row in state.secrets.values()] == [("shop_key", None)]
    assert [(link.name, link.service_id) for link in state.services[1].links] == [("data", 2)]


@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.parametrize(
    ("bad", "detail"),
    [
        (service("z", ports=["169.254.169.250:80:80"]), "169.254.169.250"),
        (service("z", {"dependsOn": {"z": "started"}}), "each would wait"),
        (service("z", {"links": [{"service": "no/db", "name": "db"}]}), "no service no/db"),
        (service("z", secrets=[{"name": "missing", "target": "/k"}]), "no secret missing"),
        (service("z", networkMode="nonsense"), "z: networkMode is one of"),
        (
            service("z", {"domains": ["a.example:80"], "domainOptions": {"a.example": {"newUser": "a:b"}}}),
            "z: a spec has hashes",
        ),
        (service("WEB"), "the same name"),
    ],
)
async def test_refused_spec_leaves_nothing(client: Deployer, exists: bool, bad: Any, detail: str) -> None:
    if exists:
        await ask(client, service("web"))
    before = client.replica.state
    answer = await ask(client, service("web", user="x"), service("new"), bad, secrets=[KEY])
    assert (answer.status, detail in answer.body["detail"]) == (422, True), answer.body["detail"]
    after = client.replica.state
    assert (after.stacks, after.services, after.secrets) == (before.stacks, before.services, before.secrets)


async def test_spec_cannot_set_what_only_the_cluster_may(client: Deployer) -> None:
    await ask(client, service("web", {"builtIn": True, "startOnCreate": True}, isSystem=True, isBalancer=True))
    [row] = client.replica.state.services.values()
    assert (row.launch.is_system, row.launch.is_balancer, row.balancer) == (False, False, None)


@pytest.mark.parametrize("exists", [False, True])
async def test_second_of_two_deployments_at_once_is_told_so(client: Deployer, exists: bool) -> None:
    if exists:
        await ask(client, service("web"))
    after = (await ask(client, service("web", user="a"), action="plan")).body["after"]
    first, second = [await ask(client, service("web", user=user), after=after) for user in "ab"]
    assert (first.status, second.status) == (202, 409)
    assert second.body["detail"].startswith("another deployment of shop is under way")
    assert client.replica.state.services[1].launch.user == "a"


async def test_secret_is_overwritten_only_if_the_spec_says_so(client: Deployer) -> None:
    await ask(client, secrets=[KEY])
    assert "another deployment" in (await ask(client, secrets=[KEY | {"value": "dHdv"}])).body["detail"]
    assert (await ask(client, secrets=[KEY | {"value": "dHdv", "replaces": True}])).status == 202
    assert [row.version for row in client.replica.state.secrets.values()] == [2]


async def test_plan_and_dry_run_change_nothing_and_a_spec_without_news_is_no_release(client: Deployer) -> None:
    await ask(client, service("web"))
    before = client.replica.state
    [entry] = (await ask(client, service("web", user="x"), action="plan")).body["entries"]
    assert (entry["steps"]["upgrade"], entry["differences"][0]["new"]) == ("the files change user", "x")
    [changed] = (await ask(client, service("web", user="x"), action="apply&dryRun=true")).body["services"]
    assert changed["change"] == "upgrade"
    assert (await ask(client, service("web"))).body["release"]["number"] == 1
    assert (client.replica.state.stacks, client.replica.state.services) == (before.stacks, before.services)


async def test_many_dependencies_are_refused_only_if_they_reach_far(client: Deployer) -> None:
    def needing(first: str, number: int) -> Any:
        return service(f"s{number}", {"scale": 0, "dependsOn": {first: "started", "cache": "started"}})

    client.replica.settles = False
    shared = [service(name, {"scale": 0}) for name in ("s0", "cache")]
    chain = await ask(client, *shared, *(needing(f"s{each - 1}", each) for each in range(1, 300)))
    assert f"over {MAX_DEPENDENCY_STEPS} dependencies" in chain.body["detail"]
    assert (await ask(client, *shared, *(needing("s0", each) for each in range(1, 300)))).status == 202


async def test_spec_beyond_its_limit_is_refused_before_it_is_read(client: Deployer) -> None:
    answer = await ask(client, otherServices=[""] * (MAX_SPEC_VALUES + 1))
    assert f"more than {MAX_SPEC_VALUES} values" in answer.body["detail"]


@pytest.fixture(scope="module")
def site() -> Site:
    return trio.run(Site().build)


@pytest.mark.parametrize(
    ("role", "stack", "launch", "status"),
    [
        ("readonly", "free", {}, 403),
        ("readonly", "new", {}, 405),
        ("restricted", "free", {}, 202),
        ("restricted", "new", {}, 202),
        ("restricted", "free", {"privileged": True}, 403),
        ("restricted", "new", {"dataVolumes": ["/etc:/etc"]}, 403),
        ("member", "new", {"privileged": True}, 202),
    ],
)
async def test_all_may_plan_and_apply_needs_the_rights_for_each_change(
    site: Site, role: str, stack: str, launch: Any, status: int
) -> None:
    site.role, spec = role, {"name": stack, "services": [service("added", **launch)]}
    site.world.replica.restore(site.start)
    assert (await site.ask("POST", f"{INSIDE}/environments?plan", spec)).status == 200
    assert (await site.ask("POST", f"{INSIDE}/environments?apply", spec)).status == status
