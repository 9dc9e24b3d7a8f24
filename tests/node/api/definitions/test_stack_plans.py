"""The plan of a stack shows whatever a restricted member would be refused."""

from itertools import combinations_with_replacement
from typing import Any

import pytest
import yaml

from tests.fakes.replica import FakeReplica
from tests.fakes.sealed import give_key
from tests.node.api.client import Client, make_service
from tests.node.api.resources.test_methods import admit
from tests.node.api.test_restricted import INSIDE, Site
from tests.node.capabilities.catalog.templates.launching import LIBRARY

STACKS = f"{INSIDE}/environments"
SERVICES = (
    "{image: a}",
    "{image: a, volumes: ['own:/a:ro'], x-corral: {domains: []}}",
    "{image: a, privileged: true}",
    "{image: rancher/load-balancer-service, ports: ['81:80']}",
    "{image: a, volumes: ['alone:/a']}",
    "{image: 'quay.io/ops/agent:1', labels: {io.rancher.container.pull_image: always}}",
    "{image: a, labels: {app: linked}}",
    "{image: a, labels: {app: balanced}}",
)


@pytest.mark.parametrize("stack", ["new", "free", "ops"])
async def test_plan_lists_privileges_exactly_if_a_restricted_member_is_refused(stack: str) -> None:
    site = await Site().build()
    root, replica = site.world.root, site.world.replica
    await make_service(root, site.made["stack ops"], "front", selectorLink="app=linked")
    rules = [{"sourcePort": 80, "targetPort": 80, "selector": "app=balanced"}]
    edge = await root.make(STACKS, {"name": "edge"})
    await root.make(f"{INSIDE}/loadbalancerservices", {"name": "lb", "environmentId": edge["id"], "portRules": rules})
    url = STACKS if stack == "new" else f"{STACKS}/{site.made[f'stack {stack}']['id']}"
    start = replica.state
    for first, second in combinations_with_replacement(SERVICES, 2):
        replica.restore(start)
        body = {"name": stack, "dockerCompose": f"a: {first}\nb: {second.replace('81', '82')}"}
        plan = await root.post(f"{url}?dryRun=true{'' if stack == 'new' else '&action=upgrade'}", body)
        assert plan.status == 200, plan.body
        listed = [text for each in plan.body["services"] if each["change"] != "unnamed" for text in each["privileges"]]
        answer = await site.ask("POST", url if stack == "new" else f"{url}?upgrade", body)
        assert bool(listed) == (answer.status == 403), (body, listed)


async def planned(text: str) -> tuple[Any, dict[str, Any]]:
    client = Client(FakeReplica(), is_local=True)
    (service,) = (await client.post(f"{STACKS}?dryRun=true", {"name": "shop", "dockerCompose": text})).body["services"]
    return service, {each["field"]: each["new"] for each in service["differences"]}


async def test_plan_shows_sidekicks_and_domains_from_labels() -> None:
    labels = "{io.rancher.sidekicks: b, traefik.http.routers.a.rule: 'Host(`a.example`)'}"
    service, shown = await planned(f"a: {{image: a, expose: [80], labels: {labels}}}\nb: {{image: miner}}")
    assert service["domains"] == shown["domains"] == ["a.example:80"]
    assert shown["sidekicks.b.image"] == "miner"


@pytest.mark.parametrize("keys", ["x-corral: {backup: {every: 6h}}", "labels: {corral.backup: 6h}"])
async def test_backup_settings_are_shown_but_are_no_privilege(keys: str) -> None:
    service, shown = await planned(f"a: {{image: a, volumes: ['data:/a'], {keys}}}")
    assert service["privileges"] == []
    assert "6h" in shown["backup"][0]


@pytest.mark.parametrize("path", sorted(each for each in LIBRARY if each.endswith("/docker-compose.yml")))
async def test_built_in_template_has_no_privileges(path: str) -> None:
    replica = FakeReplica()
    admit(replica, 1, 5)
    give_key(replica)
    questions = LIBRARY[path.replace("docker-", "rancher-")].decode()
    asked = yaml.safe_load(questions)[".catalog"]["questions"]
    answers = {each["variable"]: "abcdefghijklmnopqrst" for each in asked if each["type"] == "password"}
    body = {"name": "app", "dockerCompose": LIBRARY[path].decode(), "rancherCompose": questions}
    body_with_answers = body | {"environment": answers | {"DOMAIN": "a.example"}}
    plan = await Client(replica, is_local=True).post(f"{STACKS}?dryRun=true", body_with_answers)
    assert plan.status == 200, plan.body
    assert not any(each["privileges"] for each in plan.body["services"])


async def test_plan_shows_the_ports_of_sidekicks():
    main = "a: {image: a, ports: ['81:80'], labels: {io.rancher.sidekicks: b}}"
    _, shown = await planned(f"{main}\nb: {{image: b, ports: ['5432:5432']}}")
    assert (shown["ports"], shown.get("sidekicks.b.ports")) == (["81:80/tcp"], ["5432:5432/tcp"])
