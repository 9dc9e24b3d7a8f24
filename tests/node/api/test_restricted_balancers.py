"""Load balancers hold private keys: restricted members read them, and go on working with what is behind them."""

from typing import Any

import pytest
import trio
from msgspec.structs import replace

from node.commands import CreateService
from node.model import RefusedError
from node.plan.leader.rounds import ClusterView
from node.state.traffic.balancers import DEFAULT_BALANCER_IMAGE, balancer_launch
from tests.fakes.planning import plan
from tests.fakes.sealed import certificate
from tests.fakes.states import launch
from tests.node.api.client import make_service
from tests.node.api.resources.test_methods import report
from tests.node.api.test_restricted import INSIDE, PLAIN, SHELL, Site, upgrade

PAIR = certificate("forged.example")
KEY = {"cert": PAIR.cert, "key": PAIR.key}


async def build() -> Site:
    site = Site()
    world, made = await site.world.build(), site.made
    made["stack"] = await world.root.make(f"{INSIDE}/environments", {"name": "shop"})
    for name in ("default", "other", "unused"):
        made[name] = await world.root.make(f"{INSIDE}/certificates", {"name": name, **KEY})
    for name in ("web", "linked"):
        made[name] = await make_service(world.root, made["stack"], name)
    body = {
        "name": "lb",
        "environmentId": made["stack"]["id"],
        "startOnCreate": True,
        "launchConfig": {"expose": ["81"]},
        "portRules": [{"protocol": "https", "sourcePort": 443, "serviceId": made["web"]["id"], "targetPort": 80}],
    }
    made["lb"] = await world.root.make(f"{INSIDE}/loadbalancerservices", body)
    url = made["lb"]["links"]["self"]
    await world.root.post(f"{url}/?action=addservicelink", {"serviceLink": {"serviceId": made["linked"]["id"]}})
    for command in plan(world.replica.state, ClusterView(), world.replica.now, world.replica.rng):
        world.replica.apply(command)
    [made["container"]] = (await world.root.get(f"{url}/instances")).data
    report(world.replica, site.number("container"), status="running", starts=1, external_id="lb")
    made["lb"] = {**made["lb"], "links": {"self": url.replace("loadbalancerservices", "services")}}
    assert (await site.ask("PUT", "other", {"description": "not served yet"})).status == 200
    await world.root.put(url, {"defaultCertificateId": made["default"]["id"], "certificateIds": [made["other"]["id"]]})
    site.start = world.replica.state
    return site


@pytest.fixture(scope="module")
def built() -> Site:
    return trio.run(build)


@pytest.fixture
def site(built: Site) -> Site:
    built.world.replica.restore(built.start)
    return built


@pytest.mark.parametrize(
    ("method", "what", "body"),
    [
        ("POST", "container?execute", SHELL),
        ("POST", "container?proxy", {"port": 42}),
        ("POST", "lb?upgrade", upgrade({"imageUuid": "docker:evil/haproxy"})),
        ("PUT", "lb", {"loadBalancerConfig": {"haproxyConfig": {"global": "lua-load /pages/evil.lua"}}}),
        ("POST", "lb?setservicelinks", {}),
        ("DELETE", "stack", None),
        ("PUT", "default", KEY),
        ("PUT", "other", KEY),
        ("POST", "pulltasks", {"image": DEFAULT_BALANCER_IMAGE}),
    ],
)
async def test_way_to_the_keys_of_a_balancer_is_refused(site: Site, method: str, what: str, body: Any) -> None:
    answer = await site.ask(method, what, body)
    assert answer.status == 403, answer.body
    assert "can read private keys" in answer.body["detail"]
    assert site.world.replica.state.services == site.start.services


async def test_volume_of_a_balancer_cannot_be_mounted(site: Site) -> None:
    mounts = {"dataVolumes": ["pages:/pages"]}
    body = {"name": "second", "environmentId": site.made["stack"]["id"], "launchConfig": mounts}
    await site.world.root.make(f"{INSIDE}/loadbalancerservices", body)
    assert "can read private keys" in (await site.ask("POST", "containers", {**PLAIN, **mounts})).body["detail"]


async def test_restricted_member_makes_no_balancer(site: Site) -> None:
    body = {"name": "mine", "environmentId": site.made["stack"]["id"]}
    assert (await site.ask("POST", "loadbalancerservices", body)).status == 405
    said = {"kind": "loadBalancerService", "launch": balancer_launch("haproxy:2", launch()), "is_restricted": True}
    command = CreateService(uuid="u", stack_id=site.number("stack"), name="mine", launch=launch())
    with pytest.raises(RefusedError, match="makes no load balancers"):
        site.world.replica.apply(replace(command, **said))


async def test_targets_stack_and_other_certificates_stay_free(site: Site) -> None:
    service = {"name": "new", "environmentId": site.made["stack"]["id"], "launchConfig": PLAIN}
    for method, what, body in (
        ("POST", "web?upgrade", upgrade({})),
        ("DELETE", "linked", None),
        ("POST", "services", service),
        ("PUT", "unused", KEY),
    ):
        assert (await site.ask(method, what, body)).status in (200, 201, 202), what


async def test_privileged_service_that_links_to_a_balancer_protects_its_targets(site: Site) -> None:
    root = site.world.root
    apart = await root.make(f"{INSIDE}/environments", {"name": "apart"})
    site.made["far"] = far = await make_service(root, apart, "far")
    await root.put(
        site.made["lb"]["links"]["self"], {"portRules": [{"sourcePort": 80, "serviceId": far["id"], "targetPort": 80}]}
    )
    ops = await root.make(f"{INSIDE}/environments", {"name": "ops"})
    agent = await make_service(root, ops, "agent", launchConfig={"privileged": True})
    await root.post(
        f"{agent['links']['self']}/?action=addservicelink", {"serviceLink": {"serviceId": site.made["lb"]["id"]}}
    )
    assert "ops/agent" in (await site.ask("PUT", "far", {"scale": 2})).body["detail"]
