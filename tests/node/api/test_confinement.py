"""Without the switch for host privileges, an environment is a boundary for its owners, members and keys."""

from collections.abc import Iterator
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from node import commands as c
from node.api.definitions import BY_ID, DEFINITIONS
from node.api.definitions.local_images import why_no_build
from node.api.definitions.streams import why_no_shell
from node.api.derived.index import Index
from node.api.sockets.orchestrator_rules import find_role, parse_target
from node.auth import tickets
from node.auth.access import Caller
from node.capabilities.monitoring.plan.problems import find_problems
from node.capabilities.monitoring.plan.problems.problem import LocalView
from node.capabilities.volumes.plan.snapshots import VolumeSnapshot
from node.http.server.errors import ApiError
from node.model import TABLE_OF, Confinement, RefusedError, State, TaskVolume
from node.steps import finish
from tests.fakes.replica import ME, FakeReplica
from tests.fakes.sealed import FixedRepository
from tests.fakes.states import admit, done, found, launch
from tests.node.api.client import KEYS, make_service
from tests.node.api.test_privileges import called
from tests.node.api.test_restricted import ATTACKS, INSIDE, PLAIN, SHELL, VALUE, Attacker, Site, guarded, upgrade
from tests.node.api.test_rights import changes

HOST = f"{INSIDE}/hosts/1h1"
OFF, ON = (c.UpdateEnvironment(id=5, allows_host_privileges=each) for each in (False, True))


@pytest.fixture(scope="module")
def built_site() -> Site:
    return trio.run(Site().build)


@pytest.fixture
def site(built_site: Site) -> Site:
    """An owner asks, and the cluster has its default settings."""
    built_site.role, replica = "owner", built_site.world.replica
    replica.restore(built_site.start)
    replica.apply(OFF)
    replica.apply(c.SetSetting(name="environment.creators", value=None))
    return built_site


def test_new_environments_are_confined() -> None:
    state = done(found(), c.CreateEnvironment(uuid="new", name="new"))
    assert [row.is_confined for row in state.environments.values()] == [True] * 2


WAYS_TO_A_HOST: tuple[tuple[str, str, Any], ...] = (
    *((method, what, body) for method, what, body, _ in ATTACKS if not what.startswith("key")),
    ("POST", "containers", {**PLAIN, "dataVolumes": ["/run/corral:/run/corral"]}),
    ("POST", "mine?upgrade", upgrade({"dataVolumes": ["mine:/mine"], "privileged": True})),
    ("PUT", HOST, {"labels": {"corral.api-names": "bank.example"}}),
    ("POST", f"{HOST}?evacuate", None),
    ("POST", f"{HOST}?buildimage", {"name": "web", "network": "host"}),
    ("POST", f"{HOST}?buildimage", {"name": "web", "remote": "http://127.0.0.1:2375/"}),
    ("PUT", f"{INSIDE}/backuprepositories/1br1", {"backup": {"every": "1m", "keep": "1", "mode": "stopped"}}),
    ("POST", "backuprepositories", {"location": "/srv/backups", "password": "secret"}),
    ("POST", "volumetasks", {"operation": "backup", "hostId": "1h1", "volumes": ["/opt"]}),
    ("POST", "volumetasks", {"operation": "backup", "hostId": "1h1", "volumes": ["alone"], "command": "reboot"}),
)


@pytest.mark.parametrize("role", ["owner", "environment key"])
@pytest.mark.parametrize(("method", "what", "body"), WAYS_TO_A_HOST, ids=[each[1] for each in WAYS_TO_A_HOST])
async def test_way_to_a_host_needs_the_switch(site: Site, role: str, method: str, what: str, body: Any) -> None:
    site.role, before = role, site.world.replica.state
    answer = await site.ask(method, what, body)
    assert (answer.status, "--host-privileges" in answer.body.get("detail", "")) == (403, True), answer.body
    assert site.world.replica.state is before
    site.world.replica.apply(ON)
    assert (await site.ask(method, what, body)).status != 403


async def test_refusal_first_advises_a_way_without_privileges(site: Site) -> None:
    answer = await site.ask("POST", "containers", {**PLAIN, "dataVolumes": ["/srv/data:/data"]})
    assert ": use a named volume" in answer.body["detail"]


@pytest.mark.parametrize(("more", "status"), [({}, 201), ({"syslog-address": "unix:///run/any.sock"}, 403)])
async def test_log_rotation_needs_no_driver(site: Site, more: dict[str, str], status: int) -> None:
    options = {"max-size": "10m", "max-file": "3", "compress": "true", **more}
    assert (await site.ask("POST", "containers", {**PLAIN, "logConfig": {"config": options}})).status == status


def test_log_rotation_without_a_driver_is_no_privilege() -> None:
    create = c.CreateContainer(uuid="a", name="a", environment_id=5, launch=launch(log_options={"max-size": "10m"}))
    replica = FakeReplica(done(found(), create))
    for command in (replace(create, uuid="b", name="b"), c.SetContainerDesired(id=1, desired="removed", why="")):
        replica.apply(replace(command, is_restricted=True))
    assert [row.desired for row in replica.state.containers.values()] == ["removed", "running"]


async def test_members_deploy_build_publish_and_back_up_without_the_switch(site: Site) -> None:
    site.role, inside = "member", {"environmentId": site.made["stack free"]["id"]}
    for method, what, body in (
        ("POST", "volumetasks", {"operation": "backup", "hostId": "1h1", "volumes": ["mine"], "command": "sync"}),
        ("PUT", "mine", {"backup": {"every": "1d"}}),
        ("PUT", "mine", {"domains": ["shop.example.com:80"]}),
        ("POST", "mine?upgrade", upgrade({"dataVolumes": ["mine:/mine"], "ports": ["8000:80"]})),
        ("POST", "loadbalancerservices", {**inside, "name": "front", "launchConfig": {"ports": ["81:80"]}}),
        ("POST", f"{HOST}?buildimage", {"name": "web"}),
        ("POST", "container mine?execute", SHELL),
        ("PUT", "secret free", VALUE),
        ("DELETE", "stack free", None),
    ):
        assert (answer := await site.ask(method, what, body)).status < 300, answer.body
    assert (await site.ask("GET", HOST)).body["actions"].keys() == {"buildimage", "loadimage", "removeimage"}


@pytest.mark.parametrize(
    "body", [{"allowHostPrivileges": True}, {"orchestration": "swarm"}, {"kubernetesImagePrefix": "evil.example"}]
)
async def test_owner_grants_itself_nothing_through_the_environment(site: Site, body: Any) -> None:
    shown = (await site.ask("GET", INSIDE)).body
    assert (await site.ask("PUT", INSIDE, body)).status == 403
    assert (await site.ask("PUT", INSIDE, {**shown, "description": "sent back whole"})).status == 200


@pytest.mark.parametrize("action", ["buildimage", "loadimage"])
async def test_image_of_a_protected_service_gets_no_newer_build(site: Site, action: str) -> None:
    replica, built = site.world.replica, {"imageUuid": f"docker:corral.internal/ops-agent:{'a' * 12}"}
    early = (await site.ask("POST", f"{HOST}?{action}", {"name": "ops-agent"})).body["token"]
    await make_service(site.world.root, site.made["stack ops"], "built", launchConfig=built)
    assert why_no_build(Index(replica.state), tickets.read(KEYS, early, replica.now) or {}, replica.now)
    for name, status in (("ops-agent", 403), ("copies/by-id", 403), ("ops", 200)):
        assert (await site.ask("POST", f"{HOST}?{action}", {"name": name})).status == status


async def test_image_of_a_protected_service_gets_no_newer_build_through_an_alias(site: Site) -> None:
    replica, built = site.world.replica, {"imageUuid": f"docker:corral.internal/ops-agent:{'a' * 12}"}
    request = "POST", f"{HOST}?buildimage", {"name": "ops", "aliases": ["ops-agent"]}
    early = (await site.ask(*request)).body["token"]
    await make_service(site.world.root, site.made["stack ops"], "built", launchConfig=built)
    assert why_no_build(Index(replica.state), tickets.read(KEYS, early, replica.now) or {}, replica.now)
    assert (await site.ask(*request)).status == 403


async def test_only_administrators_decide_about_votes(site: Site) -> None:
    site.world.replica.apply(ON)
    assert (await site.ask("PUT", HOST, {"labels": {"corral.vote": "yes"}})).status == 403
    site.world.replica.apply(c.UpdateHost(id=1, labels={"corral.vote": "no"}))
    assert (await site.ask("PUT", HOST, {"labels": {}})).status == 403
    assert (await site.ask("PUT", HOST, {"labels": {"corral.vote": "no", "zone": "a"}})).status == 200


@pytest.mark.parametrize(
    ("volume", "environment", "status"), [("mine", 5, 201), ("mine", 7, 403), ("/var/lib/corral", 5, 403)]
)
async def test_volume_is_restored_only_from_its_own_snapshots(
    site: Site, volume: str, environment: int, status: int
) -> None:
    uuid, repository = site.start.environments[environment].uuid, site.world.root.api.context.repositories
    assert isinstance(repository, FixedRepository)
    repository.snapshots = [VolumeSnapshot(id="a" * 64, time=1, volume=volume, host="h1", environment=uuid, mode="")]
    body = {"operation": "restore", "hostId": "1h1", "volumes": ["mine"], "snapshots": {"mine": "a" * 8}}
    assert (await site.ask("POST", "volumetasks", body)).status == status
    listed = await site.ask("POST", f"{INSIDE}/backuprepositories/1br1?snapshots", {})
    assert bool(listed.body["snapshots"]) == (environment == 5)


def test_state_refuses_what_the_api_might_let_through(site: Site) -> None:
    def restore(name: str) -> c.CreateVolumeTask:
        volumes = (TaskVolume(title=name, name=name, snapshot="a" * 8),)
        return c.CreateVolumeTask(uuid="u", environment_id=5, host_id=1, operation="restore", volumes=volumes)

    for command in (ON, c.UpdateHost(id=1, name="mine"), *map(restore, ("/etc/cron.d", "jobs", "b" * 64))):
        with pytest.raises(RefusedError, match="host-privileges"):
            site.world.replica.apply(replace(command, confinement=Confinement()))


async def test_open_connections_end_with_the_switch(site: Site) -> None:
    replica = site.world.replica
    replica.apply(ON)
    asked = (("alone?execute", SHELL), (f"{HOST}?buildimage", {"name": "web", "network": "host"}))
    shell, build = [tickets.read(KEYS, (await site.ask("POST", *each)).body["token"], replica.now) for each in asked]
    for is_refused in (False, True):
        assert bool(why_no_shell(Index(replica.state), shell or {}, replica.now)) == is_refused
        assert bool(why_no_build(Index(replica.state), build or {}, replica.now)) == is_refused
        replica.apply(OFF)


@pytest.mark.parametrize("name", ["swarm", "kubernetes"])
def test_clients_of_orchestrators_are_for_administrators(name: Any) -> None:
    state, target = done(found(), c.UpdateEnvironment(id=5, orchestration=name)), f"/r/projects/1a5/{name}/"
    assert find_role(Caller("admin"), parse_target(target), state) == (5, "owner")
    assert find_role(Caller("environment", 5), parse_target(target), done(state, ON)) == (5, "owner")
    with pytest.raises(ApiError, match="host-privileges"):
        find_role(Caller("environment", 5), parse_target(target), state)


def test_each_action_that_bypasses_the_state_has_been_judged() -> None:
    """The state cannot confine these.  Decide about a new one in node.api.resources.privileged, then list it here."""
    open_to_owners = {(BY_ID[type_], name[1:]) for type_, name in changes("owner")}
    actions = (each for one in DEFINITIONS for each in one.actions if (one, each.name) in open_to_owners)
    assert {each.name for each in actions if each.answer or each.access or each.operate} == {
        "attach", "buildimage", "clientconfig", "compare", "copy", "dockersocket", "execute", "exportconfig", "forward",
        "loadimage", "lookup", "planclone", "planetcdrecovery", "planrescue", "planswarmrecovery", "planvolumemoves",
        "proxy", "removeimage", "snapshots", "test", "volumes",
    }  # fmt: skip


async def test_only_administrators_create_environments_unless_a_setting_says_otherwise(site: Site) -> None:
    site.role = "user"
    refused = await site.ask("POST", "projects", {"name": "mine"})
    assert (refused.status, "environment.creators" in refused.body["detail"]) == (403, True)
    assert (await site.world.root.put("/v1/settings/environment.creators", {"value": "all"})).status == 422
    assert (await site.world.root.put("/v1/settings/environment.creators", {"value": "users"})).status == 200
    assert (await site.ask("POST", "projects", {"name": "mine", "allowHostPrivileges": True})).status == 403
    assert (await site.ask("POST", "projects", {"name": "mine"})).body["allowHostPrivileges"] is False


async def test_account_without_a_role_learns_of_no_other_person(site: Site) -> None:
    site.role = "user"
    site.world.replica.apply(c.SetMembers(environment_id=5, members=()))
    assert [row["name"] for row in (await site.ask("GET", "identities")).data] == ["member"]
    assert "owner" not in str((await called(site.world, "user").client.get("/v1/identities?name=own")).data)
    assert (await site.ask("GET", "/v1/identities/rancher_id:1a1")).status == 404


async def test_environment_of_a_user_has_no_problems_until_it_gets_a_host(site: Site) -> None:
    replica, user = site.world.replica, called(site.world, "user").client
    replica.apply(c.SetSetting(name="environment.creators", value="users"))
    made = (await user.make("/v1/projects", {"name": "mine"}))["id"]
    files = {"name": "a", "dockerCompose": "b: {image: nginx}", "startOnCreate": True}
    await user.make(f"/v1/projects/{made}/environments", files)
    stuck = replace(replica.state.services[max(replica.state.services)], is_stuck=True)
    replica.restore(replace(replica.state, services=replica.state.services | {stuck.id: stuck}))

    def has_problems() -> bool:
        problems = finish(find_problems(replica.state, LocalView(node=ME), replica.now + 3_600_000))
        return any(each.environment_id == int(made[2:]) and each.subject.type == "service" for each in problems)

    assert not has_problems()
    replica.apply(admit(9, int(made[2:])))
    assert has_problems()


def beyond_the_boundary(state: State) -> list[Any]:
    """All that leads to a host or lies outside the environment, found without the rule."""
    *privileged, _keys, _members, settings = guarded(state)
    tables = (getattr(state, name) for name in TABLE_OF.values() if name not in ("accounts", "environments"))
    return [
        privileged,
        settings,
        state.cluster,
        [row for table in tables for row in table.values() if getattr(row, "environment_id", None) == 7],
        [replace(row, name="", description=None) if row.id == 5 else row for row in state.environments.values()],
        [*state.hosts.values()],
        [(row.id, row.kind) for row in state.accounts.values() if row.kind != "user"],
        [(row.location, row.secret) for row in state.backup_repositories.values()],
        [each for row in state.volume_tasks.values() for each in row.volumes if each.name in ("/opt", "jobs", "alone")],
        [row for row in state.api_keys.values() if row.environment_id is None],
        state.tokens,
    ]


class Owner(Attacker):
    """Also aims at hosts, backups, the environment itself, and the other environment."""

    async def requests(self) -> list[tuple[str, str, str]]:
        # An owner who has deactivated or left the environment could try nothing more.
        found = [
            each for each in await super().requests() if not each[1].endswith(("1a5?deactivate", "1a5?setmembers"))
        ]
        return [*found, *[("PUT", INSIDE, "project")] * 4]

    def _aims(self) -> Iterator[tuple[str, Any]]:
        pick, state = self._rng.choice, self._site.start
        yield from super()._aims()
        yield from {"operation": "backup", "volumes": [pick(("/opt", "jobs", "alone", "mine"))]}.items()
        yield pick((("allowHostPrivileges", True), ("orchestration", "swarm"), ("labels", {"corral.vote": "yes"})))
        if self._rng.random() < 0.3:
            stack, service = (
                pick([row.id for row in table.values() if row.environment_id == 7])
                for table in (state.stacks, state.services)
            )
            yield from {"accountId": "1a7", "environmentId": f"1e{stack}", "hostId": "1h2"}.items()
            yield from {"requestedHostId": "1h2", "toServiceStrategy": {"toServiceId": f"1s{service}"}}.items()


@pytest.mark.parametrize("seed", range(3))
async def test_no_requests_of_an_owner_reach_a_host_or_another_environment(site: Site, seed: int) -> None:
    replica, attacker = site.world.replica, Owner(site, seed)
    wanted, accepted = beyond_the_boundary(replica.state), 0
    for _ in range(2):
        for method, url, type_ in await attacker.requests():
            before, body = replica.state, attacker.body(method, type_)
            await site.ask(method, url, body)
            if replica.state is not before:
                accepted += 1
                assert beyond_the_boundary(replica.state) == wanted, (method, url, body)
    assert accepted > 50


@pytest.mark.parametrize("role", ["restricted", "readonly"])
async def test_owner_cannot_demote_an_administrator(site: Site, role: str) -> None:
    member = {"externalIdType": "rancher_id", "externalId": "1a1", "role": role}
    assert (await site.ask("POST", f"{INSIDE}?changemember", member)).status < 300
    site.role, replica = "admin inside", site.world.replica
    assert (await site.ask("POST", "containers", {**PLAIN, "privileged": True})).status == 201
    shell = tickets.read(KEYS, (await site.ask("POST", "alone?execute", SHELL)).body["token"], replica.now)
    assert why_no_shell(Index(replica.state), shell or {}, replica.now) is None


@pytest.mark.parametrize("port", ["169.254.169.250:80:80", "[::ffff:a9fe:a9fa]:443:80", "942:80", "0.0.0.0:942:80"])
async def test_nobody_publishes_where_dns_and_metadata_listen(site: Site, port: str) -> None:
    inside, config = {"environmentId": site.made["stack free"]["id"], "name": "new"}, {**PLAIN, "ports": [port]}
    for what, body in (
        ("containers", config),
        ("services", {**inside, "launchConfig": PLAIN, "secondaryLaunchConfigs": [{**config, "name": "side"}]}),
        ("loadbalancerservices", {**inside, "launchConfig": {"ports": [port]}}),
        ("mine?upgrade", upgrade({"dataVolumes": ["mine:/mine"], "ports": [port]})),
    ):
        answer = await site.ask("POST", what, body)
        assert (answer.status, "metadata" in answer.body.get("detail", "")) == (422, True), body


async def test_only_administrators_rename_an_environment(site):
    name = site.world.replica.state.environments[5].name
    refused = await site.ask("PUT", INSIDE, {"name": "prod"})
    assert (refused.status, refused.body.get("fieldName")) == (403, "name")
    assert (await site.ask("PUT", INSIDE, {"name": name, "description": "sent back"})).status == 200
    assert (await site.world.root.put(INSIDE, {"name": "prod"})).body["name"] == "prod"
