"""Who may change a git source, and what the key of its deployments may do."""

from typing import Any

import pytest

from node import commands as c
from node.auth.deployment_keys import deployment_key
from node.model import GitCommit, GitSource, GitSourceConfig
from node.model.results import RefusedError
from node.state.tables.git_sources import check_source
from node.state.tables.redeploys import next_number
from tests.node.api.client import Client
from tests.node.api.world import OWN, World

SCOPE = f"/v1/projects/{OWN}"
URL = "https://git.example/shop.git"


class Followed:
    """A world with a stack whose source a member has set."""

    async def build(self) -> Followed:
        self.world = await World().build()
        self.clients = {each.name: each.client for each in self.world.callers}
        self.stack = (await self.world.root.make(f"{SCOPE}/environments", {"name": "shop"}))["id"]
        body = {"environmentId": self.stack, "url": URL, "password": "token", "variables": {"A": "1"}}
        self.url = f"{SCOPE}/gitsources/{(await self.clients['member'].make(f'{SCOPE}/gitsources', body))['id']}"
        return self

    @property
    def source(self) -> GitSource:
        return self.world.replica.state.git_sources[int(self.stack[2:])]

    def deploy(self) -> Client:
        """Begin a deployment, and return a client with its key."""
        replica, stack = self.world.replica, self.world.replica.state.stacks[self.source.id]
        number = stack.running_redeploy.number if stack.running_redeploy else next_number(stack)
        replica.apply(c.AdvanceRedeploy(id=stack.id, number=number))
        replica.apply(c.AdvanceGitDeployment(id=stack.id, redeploy=number, commit=GitCommit(id="a"), log="secret"))
        return Client(replica, key=deployment_key(b"l" * 32, self.source, self.source.deployments[-1].number))

    async def add_service(self, client: Client, name: str, stack: str = "", **launch: Any) -> int:
        body = {"environmentId": stack or self.stack, "name": name, "launchConfig": {"imageUuid": "docker:a", **launch}}
        return (await client.post(f"{SCOPE}/services", body)).status


@pytest.fixture
async def shop() -> Followed:
    return await Followed().build()


async def test_international_domain_is_encoded_before_it_reaches_the_replicas(shop: Followed) -> None:
    assert (await shop.clients["member"].put(shop.url, {"domain": "bücher.example:8000"})).status == 200
    assert shop.source.domain == "xn--bcher-kva.example:8000"
    with pytest.raises(RefusedError, match="xn--"):
        check_source(GitSourceConfig(url=URL, domain="bücher.example"))


async def test_deployment_changes_only_its_stack_and_has_no_privileges(shop: Followed) -> None:
    key = shop.deploy()
    assert await shop.add_service(key, "web") == 201
    assert await shop.add_service(key, "root", privileged=True) == 403
    assert await shop.add_service(key, "other", "1e1") == 403
    assert (await key.put(shop.url, {"branch": "other"})).status == 403
    assert (await key.post(f"{SCOPE}/webhooks", {"environmentId": shop.stack})).status == 403


async def test_key_ends_when_the_next_leader_begins_again_even_without_access_control(shop: Followed) -> None:
    old, new = shop.deploy(), shop.deploy()
    assert old.key is not None
    assert new.key is not None
    forged = Client(shop.world.replica, key=(new.key[0], old.key[1]))
    shop.world.replica.apply(c.DisableLocalAuth())
    assert [(await each.get(shop.url)).status for each in (old, forged, new)] == [401, 401, 200]


async def test_key_ends_when_its_issuer_is_demoted(shop: Followed) -> None:
    key, issuer = shop.deploy(), shop.source.issuer
    assert issuer is not None
    body = {"externalId": f"1a{issuer.account_id}", "role": "restricted"}
    assert (await shop.world.root.post(f"/v1/projects/{OWN}?action=changemember", body)).status < 300
    assert (await key.get(shop.url)).status == 401


async def test_privileges_are_an_administrators_grant_that_a_members_change_ends(shop: Followed) -> None:
    assert (await shop.clients["owner"].put(shop.url, {"hostPrivileges": True})).status == 403
    assert (await shop.clients["admin"].put(shop.url, {"hostPrivileges": True})).body["hostPrivileges"]
    assert await shop.add_service(shop.deploy(), "root", privileged=True) == 201
    assert not (await shop.clients["member"].put(shop.url, {"branch": "mine"})).body["hostPrivileges"]
    assert await shop.add_service(shop.deploy(), "again", privileged=True) == 403


@pytest.mark.parametrize("role", ["restricted", "readonly"])
async def test_weaker_roles_neither_change_the_source_nor_read_variables_and_logs(shop: Followed, role: str) -> None:
    shop.deploy()
    for name, variables, log in (("member", {"A": "1"}, "secret"), (role, None, None)):
        assert (await shop.clients[name].get(shop.url)).body["variables"] == variables
        assert (await shop.clients[name].get(f"{shop.url}/deployments")).data[0]["log"] == log
    assert (await shop.clients[role].put(shop.url, {"variables": {}})).status == 405


async def test_credentials_stay_with_their_url(shop: Followed) -> None:
    member, sealed = shop.clients["member"], shop.source.secret
    await member.put(shop.url, {"url": URL, "branch": "next"})
    assert shop.source.secret == sealed is not None
    await member.put(shop.url, {"url": "https://thief.example/shop.git"})
    assert (shop.source.secret, shop.source.username) == (None, "")
    urls = ("git@a.example:shop.git", "git@a.example:shop.git", "ssh://git@b.example:2222/shop.git")
    first, same, other = [(await member.put(shop.url, {"url": each})).body["deployKey"] for each in urls]
    assert first.startswith("ssh-ed25519 ")
    assert first == same != other


async def test_nothing_that_git_or_ssh_would_act_on_is_accepted(shop: Followed) -> None:
    urls = (
        "/etc",
        "file:///etc",
        "ext::sh",
        "-oProxyCommand=x@a:b",
        "git@-oa:b",
        "git@a:-b",
        "git@a:b;c",
        "https://a:b@c/",
    )
    others = ({"path": "a/../.."}, {"path": "$HOME"}, {"branch": "--all"}, {"hostKey": "a b\n* c d"})
    for body in (
        *({"url": each} for each in urls),
        *others,
        {"variables": {str(each): "x" * 999 for each in range(99)}},
    ):
        assert (await shop.clients["member"].put(shop.url, body)).status == 422, body
