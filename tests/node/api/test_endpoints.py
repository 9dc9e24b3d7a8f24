"""What serves images, logins or templates to something protected is protected."""

import json
import re
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from node import commands as c
from node.model import TABLES, CatalogCopy
from node.state.protection import GRAPH_TYPES
from tests.node.api.client import make_service
from tests.node.api.test_restricted import INSIDE, PLAIN, Site
from tests.node.api.world import FOREIGN, OWN

STACKS = f"{INSIDE}/environments"
PORT = "hub: {image: a, ports: ['5000:80']}"
HTTPS = "hub: {image: a, ports: ['443:80']}"
DOMAIN = "hub: {image: a, x-corral: {domains: ['hub.example.org:80']}}"
LABEL = "hub: {image: a, expose: [80], labels: {traefik.http.routers.a.rule: 'Host(`hub.example.org`)'}}"
MIDDLEWARE = "traefik.http.routers.a.middlewares: m, traefik.http.middlewares.m.ratelimit.average: 9"
BALANCER = "hub: {image: a}\nlb: {image: rancher/load-balancer-service, links: [hub], ports: ['5000:80']%s}"
RULE = BALANCER % ", labels: {io.rancher.loadbalancer.target.hub: '%s=80'}"
WAYS = (
    ("localhost:5000", PORT),
    ("h1.example.org:5000", PORT),
    ("192.0.2.1", HTTPS),
    ("hub.example.org:443", HTTPS),
    ("Hub.example.org", DOMAIN),
    ("hub.example.org", LABEL),
    ("hub.example.org", LABEL.replace("labels: {", f"labels: {{{MIDDLEWARE}, ")),
    ("192.0.2.1:5000", BALANCER % ""),
    *(("hub.example.org", RULE % each) for each in ("hub.example.org", "*.example.org", "hub.*")),
    ("hub.tools:5000", "hub: {image: a}"),
    ("hub.tools.rancher.internal", "hub: {image: a}"),
)


@pytest.fixture(scope="module")
def built_site() -> Site:
    return trio.run(Site().build)


@pytest.fixture(params=["restricted", "owner"])
def site(built_site: Site, request: pytest.FixtureRequest) -> Site:
    built_site.role, replica = request.param, built_site.world.replica
    replica.restore(built_site.start)
    replica.apply(c.UpdateEnvironment(id=5, allows_host_privileges=request.param == "restricted"))
    return built_site


async def rely_on(site: Site, address: str, user: str = OWN) -> None:
    """Use `address` for logins, for templates, or for a privileged service in the environment `user`."""
    root, apply = site.world.root, site.world.replica.apply
    if user == "catalog":
        copy = CatalogCopy(commit="a" * 40, digest="a" * 64, size=1, templates=1, release="1", host_id=1)
        apply(c.AddCatalogSource(uuid="git", name="git", url=f"https://{address}/a.git", copy=copy))
    elif user == "oidc":
        settings = json.dumps({"issuer": f"https://{address}/realms/a"})
        apply(c.DraftProvider(uuid="login", kind="oidcconfig", realm="a", settings=settings))
    else:
        stack = await root.make(f"/v1/projects/{user}/environments", {"name": "canary"})
        await make_service(root, stack, launchConfig={"imageUuid": f"docker:{address}/agent", "privileged": True})


async def deploy(site: Site, text: str) -> str:
    """Return the URL of the service `hub` of a new stack."""
    stack = await site.world.root.make(STACKS, {"name": "tools", "dockerCompose": text})
    rows = (await site.world.root.get(stack["links"]["services"])).data
    return next(str(each["links"]["self"]) for each in rows if each["name"] == "hub")


async def change(site: Site, url: str) -> Any:
    return await site.ask("PUT", url, {"description": "mine"})


@pytest.mark.parametrize("user", [OWN, "oidc", "catalog"])
@pytest.mark.parametrize(("address", "text"), WAYS, ids=[each[0] for each in WAYS])
async def test_endpoint_can_be_neither_claimed_nor_changed(site: Site, user: str, address: str, text: str) -> None:
    await site.ask("POST", STACKS, {"name": "first"})  # From here on, the graph is updated instead of built.
    await rely_on(site, address, user)
    assert (await site.ask("POST", STACKS, {"name": "tools", "dockerCompose": text})).status == 403
    assert (await change(site, await deploy(site, text))).status == 403
    assert (await change(site, "mine")).status == 200


@pytest.mark.parametrize(
    ("settings", "port"),
    [
        ({"server": "a"}, 389),
        ({"server": "a", "tls": True}, 636),
        ({"server": "a,b [::1]:7"}, 7),
        ({"server": "a", "port": 8}, 8),
    ],
)
async def test_each_server_of_a_directory_is_protected(site: Site, settings: dict[str, Any], port: int) -> None:
    url = await deploy(site, PORT.replace("5000", str(port)))
    for text, status in ((json.dumps(settings), 403), ("{}", 200)):
        site.world.replica.apply(c.DraftProvider(uuid=str(status), kind="ldapconfig", realm="a", settings=text))
        assert (await change(site, url)).status == status


@pytest.mark.parametrize("address", ["docker.io", "quay.io", "public.tools", "localhost:5001"])
async def test_other_registries_protect_nothing(site: Site, address: str) -> None:
    await rely_on(site, address)
    assert (await change(site, await deploy(site, HTTPS))).status == 200


async def test_port_of_a_protected_domain_is_protected(site: Site) -> None:
    await rely_on(site, "hub.example.org")
    await deploy(site, DOMAIN)
    assert (await site.ask("POST", "containers", {**PLAIN, "ports": ["443:443"]})).status == 403


@pytest.mark.parametrize(("address", "status"), [("192.0.2.1:5000", 403), ("localhost:5000", 200)])
async def test_other_environment_counts_but_is_not_named(site: Site, address: str, status: int) -> None:
    await rely_on(site, address, FOREIGN)
    answer = await change(site, await deploy(site, PORT))
    assert (answer.status, "canary" in str(answer.body)) == (status, False)


async def test_balancer_cannot_freeze_another_environment(site: Site) -> None:
    stack = await site.world.root.make(f"/v1/projects/{FOREIGN}/environments", {"name": "edge"})
    body = {"name": "lb", "environmentId": stack["id"], "launchConfig": {"imageUuid": "docker:192.0.2.1:5000/a"}}
    await site.world.root.make(f"/v1/projects/{FOREIGN}/loadbalancerservices", body)
    assert (await change(site, await deploy(site, PORT))).status == 200


async def test_restricted_member_takes_no_requests_from_a_protected_wildcard_or_the_api_domain() -> None:
    world = (await Site().build()).world
    restricted = next(each.client for each in world.callers if each.name == "restricted")
    wildcard = "w: {image: z, privileged: true, x-corral: {domains: ['*.example.org:80']}}"
    await world.root.make(STACKS, {"name": "wild", "dockerCompose": wildcard})
    world.replica.apply(c.UpdateEnvironment(id=5, allows_host_privileges=True, api_domain="corral.example.com"))
    with_middleware = LABEL.replace("labels: {", f"labels: {{{MIDDLEWARE}, ")
    for file, why in ((LABEL, "is served by *."), (with_middleware, "is served by *."), (HTTPS, "for all domains")):
        assert why in str((await restricted.post(STACKS, {"name": "thief", "dockerCompose": file})).body)


async def follow(site, url, *, has_host_privileges=True):
    stack = int((await site.world.root.make(STACKS, {"name": "agents"}))["id"][2:])
    site.world.replica.apply(c.SetGitSource(id=stack, uuid="git", url=url, has_host_privileges=has_host_privileges))


@pytest.mark.parametrize(
    ("url", "text"),
    [
        ("https://hub.example.org/a.git", DOMAIN),
        ("http://192.0.2.1:5000/a.git", PORT),
        ("ssh://git@h1.example.org:5000/a.git", PORT),
        ("git@h1.example.org:5000/a.git", PORT.replace("5000", "22")),
    ],
)
async def test_git_server_of_a_stack_with_host_privileges_is_protected(site, url, text):
    await follow(site, url)
    assert (await site.ask("POST", STACKS, {"name": "tools", "dockerCompose": text})).status == 403
    hub = await deploy(site, text)
    assert (await change(site, hub)).status == 403
    assert (await site.ask("GET", hub)).body["actions"].keys() == {"logs"}
    assert (await change(site, "mine")).status == 200


async def test_git_source_that_any_member_can_add_protects_nothing(site):
    await follow(site, "https://hub.example.org/a.git", has_host_privileges=False)
    assert (await change(site, await deploy(site, DOMAIN))).status == 200


@pytest.mark.parametrize(("is_by_admin", "status"), [(True, 403), (False, 200)])
async def test_dns_server_of_an_administrator_is_protected(site, is_by_admin, status):
    hub, state = await deploy(site, PORT), site.world.replica.state
    rows = {
        key: replace(row, url="http://192.0.2.1:5000", is_by_admin=is_by_admin)
        for key, row in state.dns_providers.items()
    }
    site.world.replica.restore(replace(state, dns_providers=rows))
    assert (await change(site, hub)).status == status


ADDRESS_FIELD = re.compile("url|uri|address|location|directory|target|endpoint|server|settings")
NOT_IN_GRAPH = {
    "AlertReceiver": "it only receives alerts, and its answers are not used",
    "BackupRepository": "restic encrypts and authenticates what it stores",
    "CloudMachine": "its URLs are those of a cloud's API and of a node, which no container serves",
    "DomainCertificate": "an ACME server gets no private key, and browsers judge what it issues",
    "Host": "peers authenticate each other with the cluster's certificates",
    "Registry": "the graph has the registry of each image that is used, with or without this row",
}


def test_each_row_with_an_address_is_in_the_graph_or_exempt():
    found = {kind for kind in TABLES.values() if any(map(ADDRESS_FIELD.search, kind.__struct_fields__))}
    assert {kind.__name__ for kind in found - set(GRAPH_TYPES)} == NOT_IN_GRAPH.keys()
