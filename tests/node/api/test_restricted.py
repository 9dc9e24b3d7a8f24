"""What has privileges on a host, and all that can influence it, is read-only for restricted members."""

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from node import commands as c
from node.api.definitions import DEFINITIONS
from node.model import RefusedError, State
from node.plan.host.spec import render_spec
from node.state.protection import ProtectionCache
from node.state.rules.privileges import host_privileges
from tests.fakes.states import launch, searches
from tests.node.api.client import Answer, make_service
from tests.node.api.resources.test_methods import add_container, report
from tests.node.api.test_privileges import called, run
from tests.node.api.world import World

INSIDE = "/v1/projects/1a5"
PLAIN = {"imageUuid": "docker:busybox"}
AGENT = {"imageUuid": "docker:quay.io/ops/agent:1"}
GUARDED_STACKS = ("ops", "feeder", "linked", "rolling")
GUARDED_VOLUMES = ("jobs", "inbox", "earlier", "alone")


def secret(name: str) -> dict[str, Any]:
    return {"secrets": [{"name": name, "target": "/run/script"}]}


class Site:
    """An environment with privileged containers, each way to influence them, and things that are free."""

    def __init__(self, role: str = "restricted") -> None:
        self.world, self.role = World(), role
        self.made: dict[str, Any] = {}

    async def build(self) -> Site:
        root, made = (await self.world.build()).root, self.made
        for name in ("script", "feed", "free"):
            made[f"secret {name}"] = await root.make(f"{INSIDE}/secrets", {"name": name, "value": "eA=="})
        made["registry"] = await root.make(f"{INSIDE}/registries", {"serverAddress": "quay.io"})
        login = {
            "registryId": made["registry"]["id"],
            "publicValue": "ops",
            "email": "a@b.c",
            "secretValue": "password",
        }
        made["login"] = await root.make(f"{INSIDE}/registrycredentials", login)
        made["key"] = await root.make(f"{INSIDE}/apikeys", {"name": "a member's"})
        await root.post(f"{made['key']['links']['self']}/?action=deactivate")
        for name in (*GUARDED_STACKS, "free"):
            made[f"stack {name}"] = await root.make(f"{INSIDE}/environments", {"name": name})
        sidekick = {**AGENT, "name": "agent", "dataVolumes": ["/opt:/opt", "jobs:/jobs"], **secret("script")}
        await self._service("ops", "main", {}, secondaryLaunchConfigs=[sidekick])
        await self._service("ops", "neighbour", {})
        await self._service("feeder", "writer", {"dataVolumes": ["jobs:/jobs", "inbox:/inbox"], **secret("feed")})
        await self._service("linked", "target", {})
        await self._service("rolling", "was", {"privileged": True, "dataVolumes": ["earlier:/earlier"]})
        await self._service("free", "mine", {"dataVolumes": ["mine:/mine"], **secret("free")})
        apply = self.world.replica.apply
        link = {"serviceLink": {"serviceId": made["target"]["id"]}}
        assert (await root.post(f"{made['main']['links']['self']}/?action=addservicelink", link)).status == 200
        for search in searches(self.world.replica.state):
            apply(search)
        for place, name in enumerate(("neighbour", "writer", "mine"), 20):
            row = add_container(self.world.replica, self.number(name), 1, place)
            report(self.world.replica, row, status="running", starts=1, external_id=name)
            made[f"container {name}"] = (await root.get(f"/v1/containers/1i{row}")).body
        for name in ("main", "was", "mine"):
            apply(c.SetServiceState(id=self.number(name), state="active"))
        apply(c.UpgradeService(id=self.number("was"), launch=launch(), abandon_data=("earlier",)))
        alone = {**PLAIN, "name": "alone", "dataVolumes": ["/opt:/opt", "alone:/alone"]}
        made["alone"] = await root.make(f"{INSIDE}/containers", alone)
        for search in searches(self.world.replica.state):
            apply(search)
        run(self.world, self.number("alone"))
        self.start = self.world.replica.state
        return self

    async def _service(self, stack: str, name: str, config: dict[str, Any], **more: Any) -> None:
        root, parent = self.world.root, self.made[f"stack {stack}"]
        self.made[name] = await make_service(root, parent, name, launchConfig=config, startOnCreate=True, **more)

    def number(self, name: str) -> int:
        return int(self.made[name]["id"][2:])

    async def ask(self, method: str, what: str, body: Any = None) -> Answer:
        """As the member with `role`; `what` is a URL, a collection, or a name in `made`, perhaps with `?ACTION`."""
        name, _, action = what.partition("?")
        url = self.made[name]["links"]["self"] if name in self.made else name if "/" in name else f"/v1/{name}"
        caller = called(self.world, self.role)
        return await caller.client.ask(method, f"{url}/?action={action}" if action else url, body, caller.headers)


@pytest.fixture(scope="module")
def built_site() -> Site:
    return trio.run(Site().build)


@pytest.fixture
def site(built_site: Site) -> Site:
    built_site.world.replica.restore(built_site.start)
    return built_site


def upgrade(config: dict[str, Any]) -> dict[str, Any]:
    return {"inServiceStrategy": {"launchConfig": {**PLAIN, **config}}}


SHELL, VALUE = {"command": ["sh"]}, {"value": "cmVib290"}
ATTACKS: tuple[tuple[str, str, Any, str], ...] = (
    ("POST", "main?upgrade", upgrade({"dataVolumesFromLaunchConfigs": ["agent"]}), "ops/main"),
    ("PUT", "stack ops", {"environment": {"IMAGE": "evil"}}, "ops/main"),
    ("DELETE", "stack ops", None, "ops/main"),
    ("POST", "neighbour?deactivate", None, "ops/main"),
    ("POST", "was?rollback", None, "rolling/was"),
    ("POST", "containers", {**PLAIN, "dataVolumes": ["jobs:/jobs:ro"]}, "ops/main"),
    ("POST", "containers", {**PLAIN, "dataVolumes": ["inbox:/inbox"]}, "ops/main"),
    ("POST", "containers", {**PLAIN, "dataVolumes": ["earlier:/earlier"]}, "rolling/was"),
    ("POST", "containers", {**PLAIN, "dataVolumes": [f"{'a' * 64}:/anonymous"]}, "dataVolumes"),
    ("POST", "containers", {"imageUuid": f"{AGENT['imageUuid']}@sha256:{'0' * 64}"}, "ops/main"),
    ("POST", "mine?upgrade", upgrade({"dataVolumes": ["mine:/mine", "alone:/alone"]}), "container alone"),
    ("POST", "alone?execute", SHELL, "container alone"),
    ("POST", "container writer?execute", SHELL, "ops/main"),
    ("PUT", "target", {"scale": 0}, "ops/main"),
    ("PUT", "secret script", VALUE, "ops/main"),
    ("PUT", "secret feed", VALUE, "ops/main"),
    ("POST", "secret script?compare", VALUE, "ops/main"),
    ("POST", "registry?deactivate", None, "ops/main"),
    ("PUT", "login", {"secretValue": "another one"}, "ops/main"),
    ("POST", "pulltasks", {"image": "quay.io/ops/agent:1"}, "ops/main"),
    ("POST", "pulltasks", {"image": "quay.io/ops/agent:1", "mode": "cached"}, "without a pull"),
    ("PUT", "stack feeder", {"description": "mine"}, "another stack"),
    ("POST", "key?activate", None, "more rights"),
    ("DELETE", "key", None, "more rights"),
)


@pytest.mark.parametrize(("method", "what", "body", "reason"), ATTACKS, ids=[each[1] for each in ATTACKS])
async def test_way_to_a_host_is_refused_with_the_reason_and_whom_to_ask(
    site: Site, method: str, what: str, body: Any, reason: str
) -> None:
    before = site.start
    site.world.replica.restore(before)
    answer = await site.ask(method, what, body)
    assert answer.status == 403, answer.body
    assert reason in answer.body["detail"]
    assert "ask an owner" in answer.body["detail"]
    assert site.world.replica.state is before


async def test_restricted_member_works_beside_privileged_containers(site: Site) -> None:
    site.world.replica.restore(site.start)
    for method, what, body in (
        ("PUT", "stack free", {"environment": {"IMAGE": "mine"}}),
        ("PUT", "secret free", VALUE),
        ("POST", "mine?addservicelink", {"serviceLink": {"serviceId": site.made["main"]["id"]}}),
        ("POST", "container mine?execute", SHELL),
        ("POST", "alone?logs", None),
        ("POST", "containers", {**AGENT, "dataVolumes": ["mine:/mine"]}),
        ("DELETE", "stack free", None),
    ):
        assert (answer := await site.ask(method, what, body)).status < 300, answer.body


async def test_restricted_member_removes_a_container_with_data_from_a_host_that_is_down(site: Site) -> None:
    site.world.replica.restore(
        replace(site.start, hosts={**site.start.hosts, 1: replace(site.start.hosts[1], up=False)})
    )
    assert (await site.ask("DELETE", "container mine")).status == 200
    assert site.world.replica.state.volumes


async def test_what_is_protected_offers_only_reading(site: Site) -> None:
    assert (await site.ask("GET", "alone")).body["actions"].keys() == {"logs"}
    assert "execute" in (await site.ask("GET", "container mine")).body["actions"]


async def test_command_is_judged_by_the_state_that_it_meets(site: Site) -> None:
    """A follower that lags has let it through; and it holds only for as long as the privileges do."""
    replica, number = site.world.replica, site.number("stack free")
    assert (await site.ask("PUT", "stack free", {"environment": {"IMAGE": "evil"}})).status == 200
    late = replica.submitted[-1]
    replica.restore(site.start)
    made = replica.apply(c.CreateService(uuid="new", stack_id=number, name="new", launch=launch(privileged=True)))
    with pytest.raises(RefusedError, match="free/new"):
        replica.apply(late)
    replica.apply(c.RemoveService(id=made.id))
    replica.apply(c.SetServiceState(id=made.id, state="removed"))
    replica.apply(late)


async def test_volume_that_a_host_reports_as_its_folder_gives_privileges(site: Site) -> None:
    number = site.number("container mine")
    report(site.world.replica, number, status="running", starts=1, external_id="mine", host_volume="mine")
    assert (await site.ask("GET", "container mine")).body["hostPrivileges"] == ["dataVolumes mine"]
    assert (await site.ask("POST", "container mine?execute", SHELL)).status == 403
    site.world.replica.apply(c.SetContainerDesired(id=number, desired="removed", why=""))
    report(site.world.replica, number, status="gone")
    assert (await site.ask("POST", "containers", {**PLAIN, "dataVolumes": ["mine:/mine"]})).status == 403


async def test_host_learns_which_launch_configs_a_restricted_member_has_written(site: Site) -> None:
    def is_confined(number: int) -> bool:
        return render_spec(site.world.replica.state.containers[number], site.world.replica.state).is_confined

    assert (await site.ask("PUT", "mine", {"scale": 0})).status == 200
    assert not is_confined(site.number("container mine"))
    assert (await site.ask("POST", "mine?upgrade", upgrade({"dataVolumes": ["mine:/mine", "etc:/etc"]}))).status == 202
    assert is_confined(site.number("container mine"))
    number = int((await site.ask("POST", "containers", {**PLAIN, "networkMode": "bridge"})).body["id"][2:])
    run(site.world, number)
    assert is_confined(number)


def test_rows_that_the_rule_does_not_know_are_refused(site: Site) -> None:
    for command in (c.UpdateEnvironment(id=5, name="mine"), c.SetHostState(id=1, state="inactive")):
        with pytest.raises(RefusedError, match="changes no"):
            site.world.replica.apply(replace(command, is_restricted=True))


def guarded(state: State) -> list[Any]:
    """All that the privileged containers of the site run, read or mount, found without the rule."""
    stacks = {row.id: row for row in state.stacks.values() if row.name in GUARDED_STACKS and row.id < 8}
    services = [row for row in state.services.values() if row.stack_id in stacks]
    configs: list[tuple[Any, Any]] = [
        *((row, row.launch) for row in state.services.values()),
        *((row, row.launch) for row in state.containers.values()),
        *((row, each.launch) for row in state.services.values() for each in row.sidekicks),
    ]
    registries = {row.id: row for row in state.registries.values() if row.address == "quay.io"}
    return [
        stacks,
        services,
        [row for row in state.containers.values() if row.stack_id in stacks],
        [
            row
            for row, config in configs
            if any(host_privileges(config)) or {*config.named_volumes} & {*GUARDED_VOLUMES}
        ],
        [
            row
            for row in state.services.values()
            if row.succession and state.services[row.succession.service_id] in services
        ],
        [row for row in state.secrets.values() if row.name in ("script", "feed")],
        registries,
        [row for row in state.registry_credentials.values() if row.registry_id in registries],
        [row for row in state.pull_tasks.values() if row.image.startswith("quay.io")],
        [row for row in state.api_keys.values() if row.role != "restricted"],
        state.members,
        state.settings,
    ]


class Attacker:
    """Draws requests from the definitions, so that a new type or action is tried by itself."""

    def __init__(self, site: Site, seed: int) -> None:
        self._site, self._rng = site, Random(seed)
        self._ids: dict[str, list[str]] = {}

    async def requests(self) -> list[tuple[str, str, str]]:
        """Return method, URL and type of the body for all that could be asked now, offered or not."""
        found = []
        for one in (each for each in DEFINITIONS if each.rows is not None and "project" in each.acl):
            actions = [each for each in one.actions if each.later is None and each.name != "logs"]
            if not (actions or one.create or one.update or one.delete) or one.id == "project":
                continue
            rows = (await self._site.ask("GET", one.plural)).body.get("data", ())
            self._ids[one.id] = [row["id"] for row in rows]
            found += [("POST", one.plural, one.id)] * (4 if one.create else 0)
            for url in (row["links"]["self"] for row in rows):
                found += [("PUT", url, one.id), ("DELETE", url, "")]
                found += [("POST", f"{url}?{each.name}", each.input or "") for each in actions]
        return self._rng.sample(found, len(found))

    def body(self, method: str, type_: str) -> Any:
        """Return a body that the schema accepts, which aims at anything of the site."""
        if type_ not in self._site.world.schemas:
            return None
        maker = self._site.world.maker(word=f"w{self._rng.getrandbits(32)}")
        body = {**maker.change(type_)} if method == "PUT" else maker.body(type_)
        aims = dict(self._aims())
        return body | {name: aims[name] for name in self._site.world.schemas[type_]["resourceFields"] if name in aims}

    def _aims(self) -> Iterator[tuple[str, Any]]:
        pick = self._rng.choice
        volume, service = f"{pick((*GUARDED_VOLUMES, 'mine', 'other', '/opt'))}:/v", pick(self._ids["service"])
        config = pick(({}, {"dataVolumes": [volume]}, {"dataVolumes": [volume]}, {"privileged": True}, secret("feed")))
        yield from config.items()
        yield "launchConfig", {**PLAIN, **config}
        yield from pick(
            (upgrade(config), {"inServiceStrategy": None, "toServiceStrategy": {"toServiceId": service}})
        ).items()
        yield "environmentId", pick(self._ids["environment"])
        yield "registryId", pick(self._ids["registry"])
        yield "serviceLink", {"serviceId": service}
        yield "environment", {"IMAGE": "evil"}
        yield "dockerCompose", f"added: {{image: nginx, volumes: ['{volume}']}}"
        yield "image", pick(("quay.io/ops/agent:1", "redis"))
        yield "value", VALUE["value"]


@pytest.mark.parametrize("seed", range(3))
async def test_no_requests_of_a_restricted_member_change_what_a_privileged_container_gets(
    site: Site, seed: int
) -> None:
    replica, attacker, watch = site.world.replica, Attacker(site, seed), ProtectionCache()
    replica.restore(site.start)
    wanted, changes = guarded(site.start), 0
    shut = tuple(f"/{site.made[name]['id']}?execute" for name in ("alone", "container writer", "container neighbour"))
    for _ in range(2):
        for method, url, type_ in await attacker.requests():
            before, body = replica.state, attacker.body(method, type_)
            answer = await site.ask(method, url, body)
            assert answer.status == 403 or not url.endswith(shut), url
            if (state := replica.state) is not before:
                changes += 1
                assert guarded(state) == wanted, (method, url, body)
                assert watch.protection_in(state) == ProtectionCache().protection_in(state)
    assert changes > 50


@pytest.mark.parametrize("way", ["selectorLink", "selectorContainer", "portRules"])
async def test_labels_that_a_protected_service_selects_are_protected(site: Site, way: str) -> None:
    root, selector, chosen = site.world.root, "tier,app in (shop)", {"labels": {"tier": "a", "APP": "Shop"}}
    ops, free = site.made["stack ops"], site.made["stack free"]
    alone = await root.make(f"{INSIDE}/containers", {**PLAIN, **chosen})
    if way == "portRules":
        rules = [{"sourcePort": 80, "targetPort": 80, "selector": selector}]
        await root.make(f"{INSIDE}/loadbalancerservices", {"name": "lb", "environmentId": ops["id"], way: rules})
    else:
        await make_service(root, ops, "front", **{way: selector})
    service = {"name": "thief", "environmentId": free["id"], "launchConfig": {**PLAIN, **chosen}}
    for method, what, body in (
        ("POST", "containers", {**PLAIN, **chosen}),
        ("POST", "services", service),
        ("POST", "externalservices", service),
        ("POST", "mine?upgrade", upgrade({"dataVolumes": ["mine:/mine"], **chosen})),
        ("DELETE", alone["links"]["self"], None),
    ):
        answer = await site.ask(method, what, body)
        assert (answer.status, "ops/main" in answer.body["detail"]) == (403, True), (what, answer.body)
    assert (await site.ask("POST", "containers", {**PLAIN, "labels": {"tier": "a", "app": "mine"}})).status == 201


async def test_restricted_member_changes_the_targets_of_a_balancer_and_adds_none_by_labels(site: Site) -> None:
    root, free, chosen = site.world.root, site.made["stack free"], {"labels": {"tier": "web", "zone": "b"}}
    site.made["behind"] = await make_service(root, free, "behind", launchConfig=chosen)
    site.made["near"] = await make_service(root, free, "near", launchConfig={"labels": {"tier": "web", "zone": "a"}})
    rules = [{"sourcePort": 80, "targetPort": 80, "selector": "tier=web,zone!=a"}]
    edge = await root.make(f"{INSIDE}/environments", {"name": "edge"})
    await root.make(f"{INSIDE}/loadbalancerservices", {"name": "lb", "environmentId": edge["id"], "portRules": rules})
    service = {"name": "thief", "environmentId": free["id"], "launchConfig": {**PLAIN, **chosen}}
    for what, body in (("services", service), ("externalservices", service), ("near?upgrade", upgrade(chosen))):
        answer = await site.ask("POST", what, body)
        assert (answer.status, "edge/lb" in answer.body["detail"]) == (403, True), (what, answer.body)
    more = {"labels": {**chosen["labels"], "version": "2"}}
    assert (await site.ask("POST", "behind?upgrade", upgrade(more))).status == 202


@pytest.mark.parametrize(
    ("own", "labels", "status"),
    [
        ({"every": "1h", "keep": "1"}, {}, 403),
        (None, {"corral.backup": "1h"}, 403),
        ({"keep": "1"}, {}, 403),
        ({"every": "never"}, {}, 202),
        (None, {}, 202),
    ],
)
async def test_restricted_member_brings_no_volume_under_the_retention_of_a_service(site, own, labels, status):
    replica, config = site.world.replica, {"dataVolumes": ["kept:/a"], "labels": labels}
    stack = site.made["stack free"]
    row = await make_service(site.world.root, stack, "kept", backup=own, launchConfig=config, startOnCreate=True)
    replica.apply(c.SetServiceState(id=int(row["id"][2:]), state="active"))
    daily = {key: replace(each, backup={"every": "1d"}) for key, each in replica.state.backup_repositories.items()}
    url, start = f"{row['links']['self']}?upgrade", replace(replica.state, backup_repositories=daily)
    for added, wanted in (("other:/b", status), ("other:/b:ro", 202), ("/scratch", 202)):
        replica.restore(start)
        answer = await site.ask("POST", url, upgrade(config | {"dataVolumes": ["kept:/a", added]}))
        assert answer.status == wanted, answer.body
