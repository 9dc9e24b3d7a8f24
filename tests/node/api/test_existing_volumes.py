"""A volume or folder that exists on a host before the cluster knows it decides the host of its first container."""

import json
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.api.existing_volumes import MAX_LABEL_REMOVALS
from node.capabilities.volumes.inventory import MAX_VOLUMES, VolumeInventory
from node.engine.memory import MemoryEngine
from node.model import Sidekick, State
from node.peers.rpc import LinkDownError, PeerCaller
from node.ports import EngineVolume
from node.state.resources.volumes import SHARED_SETTING
from node.state.rules.affinity import HOST_LABEL, pinned_to
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.replica import FakeReplica
from tests.fakes.states import done, grown, launch, node_id, with_service, with_stack
from tests.node.api.client import Answer, Client
from tests.node.plan.leader.placement.test_volume_homes import after, having, hosts

PROJECT = "/v1/projects/1a5"
GLOBAL = {"io.rancher.scheduler.global": "true"}
LAUNCH = {"imageUuid": "docker:postgres", "dataVolumes": ["db:/data"]}
FILE = "services: {db: {image: postgres, volumes: ['db:/data']}}\nvolumes: {db: {name: db}}"


class Site:
    """Three hosts, of which the numbers in `holders` have the volume `db` among very many others."""

    def __init__(self, *holders: int, state: State | None = None) -> None:
        self.replica = FakeReplica(state or with_stack(grown(3)))
        self.engines = {node_id(number): MemoryEngine(self.replica.now_ms) for number in (1, 2, 3)}
        for number in holders:
            names = (*map(str, range(MAX_VOLUMES)), "db")
            self.engines[node_id(number)].named_volumes = {name: EngineVolume(name, False) for name in names}
        self.client = Client(self.replica, is_local=True, volumes=self.inventory(node_id(1)))

    def inventory(self, node: NodeId) -> VolumeInventory:
        return VolumeInventory(self.replica, self.engines[node], self)

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        if node not in self.engines:
            raise LinkDownError("no route")
        return await self.inventory(node).part.handlers[kind](PeerCaller(node_id(1), "192.0.2.1"), payload)

    async def create(self, scale: int = 1, **launch: Any) -> Answer:
        body = {"name": "db", "environmentId": "1e1", "scale": scale, "startOnCreate": True}
        return await self.client.post(f"{PROJECT}/services", {**body, "launchConfig": LAUNCH | launch})

    def placed_on(self) -> list[int]:
        return hosts(after(self.replica.state))


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("containers", LAUNCH),
        ("services", {"name": "db", "environmentId": "1e1", "launchConfig": LAUNCH}),
        ("services/1s1?action=upgrade", {"inServiceStrategy": {"launchConfig": LAUNCH}}),
        ("environments", {"name": "other", "dockerCompose": FILE}),
        ("environments/1e1?action=upgrade", {"dockerCompose": FILE}),
        ("environments/1e1?action=upgrade", {"dockerCompose": FILE.replace("db", "web", 1)}),
    ],
)
async def test_each_request_with_a_launch_config_finds_the_home(path: str, body: dict[str, Any]) -> None:
    site = Site(3, state=after(with_service(with_stack(grown(3)), scale=1)))
    answer = await site.client.post(f"{PROJECT}/{path}", body)
    assert answer.status < 300, answer.body
    assert [host.volumes for host in site.replica.state.hosts.values()] == [(), (), (("db", 0),)]


async def test_volume_on_several_hosts_is_refused_until_a_pin_chooses_one_of_them() -> None:
    site = Site(2, 3)
    assert "several hosts (h2, h3)" in str((await site.create()).body)
    assert "which the host rules" in str((await site.create(labels=pinned_to("h1", {}))).body)
    await site.create(labels=pinned_to("h3", {}))
    assert (site.placed_on(), site.replica.state.hosts[2].volumes) == ([3], ())


@pytest.mark.parametrize("access", ["ro", "rw"])
@pytest.mark.parametrize(("labels", "mounts"), [({HOST_LABEL: "disk=ssd"}, []), ({}, ["other:/other"])])
async def test_host_rules_and_other_data_choose_no_copy(access: str, labels: dict[str, str], mounts: list[str]) -> None:
    site = Site(2, 3)
    site.replica.apply(c.UpdateHost(id=3, labels={"disk": "ssd"}))
    site.engines[node_id(3)].named_volumes["other"] = EngineVolume("other", False)
    answer = await site.create(labels=labels, dataVolumes=[f"db:/data:{access}", *mounts])
    assert "several hosts (h2, h3)" in str(answer.body)


@pytest.mark.parametrize("other", ["a", "z"])
async def test_writer_chooses_the_copies_for_its_stack(other: str) -> None:
    pin, per_host = pinned_to("h3", {}), {"corral.volumes": "per-host"}

    async def homes(own: dict[str, str], others: dict[str, str], access: str = "ro") -> list[int]:
        services = {
            "db": {"image": "postgres", "volumes": ["db:/data"], "labels": own},
            other: {"image": "agent", "volumes": [f"db:/data:{access}"], "labels": others},
        }
        site, body = Site(2, 3), {"name": "other", "dockerCompose": json.dumps(services, sort_keys=True)}
        site.replica.apply(c.UpdateHost(id=3, labels={"disk": "ssd"}))
        answer = await site.client.post(f"{PROJECT}/environments", body)
        recorded = [host.id for host in site.replica.state.hosts.values() if host.volumes]
        assert answer.status == (201 if recorded else 409)
        return recorded

    assert await homes({}, pin) == await homes({}, per_host | {HOST_LABEL: "disk=ssd"}, "rw") == []
    assert await homes(pin, {}) == await homes(pin, {}, "rw") == [3]
    assert await homes(per_host, {}) == await homes(per_host, pin) == await homes(per_host, pin, "rw") == [2, 3]


async def test_rule_against_its_own_containers_chooses_no_copy_for_a_single_replica() -> None:
    site = Site(2, 3)
    rule = {"io.rancher.scheduler.affinity:container_label_ne": "io.rancher.stack_service.name=shop/db"}
    assert ((await site.create(labels=rule)).status, site.placed_on()) == (201, [])
    assert hosts(after(site.replica.state, c.UpdateService(id=1, scale=2))) == [2, 3]


async def test_data_per_host_takes_every_copy() -> None:
    site = Site(2, 3)
    await site.create(2, labels={"corral.volumes": "per-host"})
    assert site.placed_on() == [2, 3]


@pytest.mark.parametrize("is_down", [False, True])
async def test_silent_host_refuses_the_request_until_it_is_left_out(is_down: bool) -> None:
    site = Site(3)
    del site.engines[node_id(2)]
    if is_down:
        site.replica.apply(c.MarkHostDown(id=2, why=""))
    assert (await site.client.post(f"{PROJECT}/containers", LAUNCH | {"dataVolumes": []})).status == 201
    site.replica.apply(c.SetContainerDesired(id=1, desired="removed", why=""))
    assert "`node host label h2 corral.data-search=optional`" in str((await site.create()).body)
    site.replica.apply(c.SetHostState(id=2, state="inactive"))
    assert (await site.create()).status == 409
    site.replica.apply(c.UpdateHost(id=2, labels={"corral.data-search": "optional"}))
    await site.create()
    assert site.placed_on() == [3]


@pytest.mark.parametrize(("labels", "scale", "status"), [({}, 0, 201), ({}, 1, 201), (GLOBAL, 1, 409)])
async def test_silent_host_does_not_matter_for_data_that_a_service_follows_already(
    labels: dict[str, str], scale: int, status: int
) -> None:
    site = Site(state=after(with_service(with_stack(grown(3)), scale=scale, launch=having("db", labels=labels))))
    del site.engines[node_id(3)]
    assert (await site.create()).status == status


@pytest.mark.parametrize("scale", [0, 1])
async def test_copy_of_a_volume_with_a_home_never_becomes_a_second_home(scale: int) -> None:
    state = after(with_service(with_stack(grown(3)), scale=1, launch=having("db")), c.UpdateService(id=1, scale=scale))
    assert done(state, c.RecordVolumeHomes(name="db", host_ids=(2,))).hosts == state.hosts
    site = Site(1, 2, state=state)
    assert ((await site.create()).status, set(site.placed_on())) == (201, {1})


@pytest.mark.parametrize("name", ["db", "/srv/db"])
@pytest.mark.parametrize("placement", [{"labels": GLOBAL}, {"requested_host_id": 1}])
async def test_empty_copy_of_a_unit_that_had_no_choice_hides_no_data(name: str, placement: dict[str, Any]) -> None:
    site = Site(3, state=after(with_service(with_stack(grown(3)), scale=1, launch=having(name, **placement))))
    site.engines[node_id(1)].named_volumes["db"] = EngineVolume("db", is_own=True)
    site.engines[node_id(3)].folders["/srv/db"] = True
    mounts = [f"{name}:/data"]
    assert "has data on h3, but the cluster would also use a copy on h1" in str(
        (await site.create(dataVolumes=mounts)).body
    )
    assert (await site.create(dataVolumes=mounts, labels=pinned_to("h3", {}))).status == 201


@pytest.mark.parametrize("home", [1, 2, 3])
def test_global_service_that_starts_first_does_not_draw_a_service_away_from_its_data(home: int) -> None:
    state = done(with_stack(grown(3)), c.RecordVolumeHomes(name="db", host_ids=(home,)))
    state = after(with_service(state, "agent", launch=having("db", labels=GLOBAL)))
    state = after(with_service(state, scale=1, launch=having("db")))
    assert hosts(state) == sorted([1, 2, 3, home])
    state = done(state, c.ForgetVolume(host_id=home, name="db"))
    assert hosts(after(with_service(state, "backup", scale=1, launch=having("db")))) == sorted([1, 2, 3, home, home])


@pytest.mark.parametrize(("holder", "status"), [(2, 201), (3, 409)])
async def test_home_that_nothing_uses_is_checked_again(holder: int, status: int) -> None:
    site = Site(holder, state=done(with_stack(grown(3)), c.RecordVolumeHomes(name="db", host_ids=(2,))))
    assert (await site.create()).status == status


async def test_outdated_copy_is_no_home() -> None:
    state = with_stack(grown(3))
    state = replace(state, hosts=state.hosts | {2: replace(state.hosts[2], outdated_volumes=("db",))})
    site = Site(2, 3, state=state)
    await site.create()
    assert site.placed_on() == [3]


FOLDER = "/srv/my db"
IN_FOLDER: dict[str, Any] = {"dataVolumes": [f"{FOLDER}:/data"]}


def with_folders(has_content: dict[int, bool], state: State | None = None) -> Site:
    site = Site(state=state)
    for number, value in has_content.items():
        site.engines[node_id(number)].folders[FOLDER] = value
    return site


@pytest.mark.parametrize("home", [1, 2, 3])
async def test_folder_with_content_is_the_home_and_empty_ones_are_not(home: int) -> None:
    site = with_folders({number: number == home for number in (1, 2, 3)})
    await site.create(**IN_FOLDER)
    assert site.placed_on() == [home]


async def test_folder_on_an_excluded_host_is_refused_until_its_data_is_copied() -> None:
    site, pinned = with_folders({1: False, 3: True}), pinned_to("h1", {})
    assert "the folder /srv/my db exists on h3, which" in str((await site.create(**IN_FOLDER, labels=pinned)).body)
    site.engines[node_id(1)].folders[FOLDER] = True
    await site.create(**IN_FOLDER, labels=pinned)
    assert site.placed_on() == [1]


@pytest.mark.parametrize(("holders", "placed"), [((2, 3), [2]), ((3,), [])])
async def test_folder_is_used_only_on_the_host_with_the_other_data(holders: tuple[int, ...], placed: list[int]) -> None:
    site = with_folders(dict.fromkeys(holders, True))
    site.engines[node_id(2)].named_volumes["db"] = EngineVolume("db", is_own=False)
    mounts = ["db:/data", f"{FOLDER}:/backups"]
    assert (await site.create(dataVolumes=mounts)).status == 409, "the other data does not choose between copies"
    answer = await site.create(dataVolumes=mounts, labels=pinned_to(f"h{holders[0]}", {}))
    assert (answer.status, site.placed_on()) == (201 if placed else 409, placed)


@pytest.mark.parametrize("in_use", ["db", "/srv"])
@pytest.mark.parametrize(("holders", "homes"), [((1, 3), [1]), ((3,), [])])
async def test_stale_folder_does_not_become_a_home_apart_from_the_data_in_use(
    in_use: str, holders: tuple[int, ...], homes: list[int]
) -> None:
    state = after(with_service(with_stack(grown(3)), scale=1, launch=having(in_use)))
    site = with_folders(dict.fromkeys(holders, True), state)
    mounts = ["db:/data", f"{FOLDER}:/backups"]
    assert (await site.create(dataVolumes=mounts)).status == 409, "the other data does not choose between copies"
    answer = await site.create(dataVolumes=mounts, labels=pinned_to(f"h{holders[0]}", {}))
    recorded = [host.id for host in site.replica.state.hosts.values() if FOLDER in dict(host.volumes)]
    assert (answer.status, recorded) == (201 if homes else 409, homes)


@pytest.mark.parametrize(
    ("launch", "shared", "status"),
    [
        (IN_FOLDER, "", 409),
        (IN_FOLDER, "/srv", 201),
        ({"dataVolumes": [f"{FOLDER}:/data:ro"]}, "", 201),
        (IN_FOLDER | {"labels": pinned_to("h3", {})}, "", 201),
        (IN_FOLDER | {"labels": GLOBAL}, "", 201),
    ],
)
async def test_folder_on_several_hosts_is_refused_unless_the_choice_is_clear(
    launch: dict[str, Any], shared: str, status: int
) -> None:
    site = with_folders({2: True, 3: True}, replace(with_stack(grown(3)), settings={SHARED_SETTING: shared}))
    assert (await site.create(**launch)).status == status


@pytest.mark.parametrize(("role", "allows_privileges"), [("member", False), ("restricted", True)])
@pytest.mark.parametrize("holders", [(2,), (2, 3)])
async def test_caller_without_privileges_learns_no_folders_and_no_names_of_volumes(
    role: str, allows_privileges: bool, holders: tuple[int, ...]
) -> None:
    site = with_folders(dict.fromkeys(holders, True))
    site.replica.apply(c.UpdateEnvironment(id=5, allows_host_privileges=allows_privileges))
    key = (await site.client.post(f"{PROJECT}/apikeys", {"role": role})).body
    site.client.is_local, site.client.key, before = False, (key["publicValue"], key["secretValue"]), site.replica.state
    assert ((await site.create(**IN_FOLDER)).status, site.replica.state) == (403, before)
    site.engines[node_id(2)].named_volumes["D_B"] = EngineVolume("D_B", is_own=False)
    refused = await site.create()
    assert (refused.status, "D_B" in str(refused.body)) == (409, False)


@pytest.mark.parametrize("labels", [{}, GLOBAL])
@pytest.mark.parametrize("existing", ["my_shop_data", "myshop_data", "MyShop_data"])
async def test_volume_in_another_spelling_is_refused_until_the_user_chooses(
    existing: str, labels: dict[str, str]
) -> None:
    site = Site()
    site.engines[node_id(3)].named_volumes[existing] = EngineVolume(existing, is_own=False)
    launch: dict[str, Any] = {"dataVolumes": ["my-shop_data:/data"], "labels": labels}
    assert f"`name: {existing}`" in str((await site.create(**launch)).body)
    site.engines[node_id(2)].named_volumes["my-shop_data"] = EngineVolume("my-shop_data", is_own=False)
    assert (await site.create(**launch)).status == 201


@pytest.mark.parametrize(("is_own", "mounts"), [(True, []), (False, ["d_b:/other"])])
async def test_other_spelling_that_the_cluster_owns_or_uses_is_not_left_behind(is_own: bool, mounts: list[str]) -> None:
    site = Site()
    site.engines[node_id(3)].named_volumes["d_b"] = EngineVolume("d_b", is_own)
    assert (await site.create(dataVolumes=["db:/data", *mounts])).status == 201


@pytest.mark.parametrize(
    ("launch", "refused_folder"),
    [
        ({"dataVolumes": ["/var/lib:/var/lib"]}, "/var/lib/postgresql/data"),
        ({"imageUuid": "docker:own", "dataVolumes": ["/:/host"], "environment": {"PGDATA": "/host/pg"}}, "/pg"),
        ({"imageUuid": "docker:own", "dataVolumes": ["/var:/v"], "command": ["mysqld", "--datadir=/v/a"]}, "/var/a"),
        ({"dataVolumes": ["/:/host", "/pg:/host/pg"], "environment": {"PGDATA": "/host/pg"}}, None),
        ({"dataVolumes": ["/dev/shm:/var/lib/postgresql"]}, "/dev/shm/data"),
        ({"dataVolumes": ["/dev/shm:/var/lib/postgresql"], "labels": {"corral.move": "always"}}, None),
        ({"imageUuid": "docker:redis", "dataVolumes": ["/tmp:/data"]}, "/tmp"),
        ({"dataVolumes": ["/tmp:/data", "/run/postgresql:/run/postgresql"]}, None),
        ({"imageUuid": "docker:monitor", "dataVolumes": ["/var/lib:/var/lib"]}, None),
    ],
)
async def test_database_may_not_keep_its_data_below_a_mounted_system_folder(
    launch: dict[str, Any], refused_folder: str | None
) -> None:
    answer = await Site().create(**launch)
    is_named = f"keeps in {refused_folder} " in str(answer.body)
    assert (answer.status, is_named) == ((422, True) if refused_folder else (201, False))


async def test_removal_of_the_move_label_needs_no_confirmation() -> None:
    site = Site(state=with_stack(grown(3)))
    await site.create(labels={"corral.move": "always"})
    site = Site(state=after(site.replica.state))
    body = {"inServiceStrategy": {"launchConfig": LAUNCH}}
    assert (await site.client.post(f"{PROJECT}/services/1s1?action=upgrade", body)).status == 202


@pytest.mark.parametrize(("count", "code"), [(MAX_LABEL_REMOVALS, None), (MAX_LABEL_REMOVALS + 1, "MaxLimitExceeded")])
async def test_removals_of_the_move_label_in_one_command_are_bounded(count: int, code: str | None) -> None:
    label, site = "corral.move=always", Site()
    text = "".join(f"s{n}: {{image: a, volumes: ['v{n}:/v'], labels: [{label}]}}\n" for n in range(count))
    await site.client.post(f"{PROJECT}/environments", {"name": "many", "dockerCompose": text, "startOnCreate": True})
    site, body = Site(state=after(site.replica.state)), {"dockerCompose": text.replace(label, "")}
    assert (await site.client.post(f"{PROJECT}/environments/1e2?action=upgrade", body)).body.get("code") == code


async def test_question_about_the_move_label_hides_no_other_loss() -> None:
    site = Site(state=with_stack(grown(3)))
    text = "a: {image: a, volumes: ['cache:/v'], labels: [corral.move=always]}\nb: {image: a, volumes: ['orders:/v']}"
    await site.client.post(f"{PROJECT}/environments", {"name": "two", "dockerCompose": text, "startOnCreate": True})
    site, body = Site(state=after(site.replica.state)), {"dockerCompose": "a: {image: a}\nb: {image: a}"}
    said = str((await site.client.post(f"{PROJECT}/environments/1e2?action=upgrade", body)).body)
    assert ("cache" in said, "orders" in said) == (True, True)


async def test_recreated_service_does_not_return_to_a_copy_from_before_its_move_label() -> None:
    def site_with(state: State, *holders: int) -> Site:
        site = Site(state=state)
        for number in holders:
            site.engines[node_id(number)].named_volumes["db"] = EngineVolume("db", is_own=True)
        return site

    state = after(with_service(with_stack(grown(3)), scale=1, launch=having("db")))
    moved = having("db", labels={"corral.move": "always"}, valid_host_ids=(2,))
    state = after(state, c.UpgradeService(id=1, launch=moved, interval_ms=0), c.RemoveService(id=1))
    assert "has data on h2, but" in str((await site_with(state, 1, 2).create()).body)
    site = site_with(done(state, c.ForgetVolume(host_id=1, name="db")), 2)
    assert ((await site.create()).status, site.placed_on()) == (201, [2])


def _with_database(*commands: c.SingleCommand, **launch: Any) -> State:
    """Return a cluster in which a service has run with the volume `db` on h1."""
    return after(with_service(with_stack(grown(3)), launch=having("db", **launch), scale=1), *commands)


@pytest.mark.parametrize("scale", [0, 1])
async def test_requested_host_must_have_the_data_of_a_service(scale: int) -> None:
    site = Site(state=_with_database(c.UpdateService(id=1, scale=scale)))
    for host, status in (("1h3", 409), ("1h1", 201)):
        assert (await site.client.post(f"{PROJECT}/containers", LAUNCH | {"requestedHostId": host})).status == status
        assert (await site.create(requestedHostId=host)).status == status


@pytest.mark.parametrize("placement", [{}, {"requested_host_id": 1}, {"labels": pinned_to("h1", GLOBAL)}])
async def test_recreated_service_cannot_request_a_host_without_its_data(placement: dict[str, Any]) -> None:
    site = Site(state=_with_database(c.RemoveService(id=1), **placement))
    assert "the volume db is on h1" in str((await site.create(requestedHostId="1h3")).body)


async def test_services_that_request_their_hosts_may_each_have_a_copy() -> None:
    assert (await Site(state=_with_database(requested_host_id=1)).create(requestedHostId="1h3")).status == 201


async def test_service_that_requests_a_host_without_the_existing_volume_must_ask_for_its_own() -> None:
    site = Site(3)
    assert "the volume db is on h3" in str((await site.create(requestedHostId="1h1")).body)
    assert (await site.create(requestedHostId="1h1", labels={"corral.volumes": "per-host"})).status == 201


async def test_folder_that_a_purged_global_service_has_left_is_not_ignored() -> None:
    config = having("/srv/db", labels=pinned_to("h3", GLOBAL))
    state = after(with_service(with_stack(grown(3)), launch=config), c.RemoveService(id=1))
    site = Site(state=replace(state, services={}, containers={}))
    site.engines[node_id(3)].folders["/srv/db"] = True
    assert "has data on h3" in str((await site.create(dataVolumes=["/srv/db:/data"])).body)
    for host, status in (("h2", 409), ("h3", 201)):
        assert (await site.create(dataVolumes=["/srv/db:/data"], labels=pinned_to(host, {}))).status == status


@pytest.mark.parametrize("scale", [0, 1])
@pytest.mark.parametrize("placement", [{"requested_host_id": 1}, {"labels": pinned_to("h1", GLOBAL)}])
async def test_neighbour_does_not_hide_the_copy_of_a_removed_service(scale: int, placement: dict[str, Any]) -> None:
    state = with_service(_with_database(**placement), "backup", launch=having("db", requested_host_id=1), scale=1)
    site = Site(state=after(state, c.RemoveService(id=1), c.UpdateService(id=2, scale=scale)))
    assert (await site.create(requestedHostId="1h3")).status == 409


@pytest.mark.parametrize("launch", [{}, IN_FOLDER])
async def test_global_service_waits_for_the_host_with_existing_data(launch: dict[str, Any]) -> None:
    site = with_folders({3: True}) if launch else Site(3)
    await site.create(labels=GLOBAL, **launch)
    assert site.placed_on() == [1, 2, 3]
    site.replica.apply(c.SetHostState(id=3, state="inactive"))
    assert site.placed_on() == []


@pytest.mark.parametrize(
    ("holders", "mount", "status"), [((), "db:/d", 409), ((), "db:/d:ro", 201), ((1,), "db:/d", 409)]
)
async def test_silent_host_matters_to_a_global_writer(holders: tuple[int, ...], mount: str, status: int) -> None:
    site = Site(*holders)
    del site.engines[node_id(3)]
    assert (await site.create(labels=GLOBAL, dataVolumes=[mount])).status == status


async def test_folder_of_a_global_service_does_not_attract_the_users_of_subfolders() -> None:
    site = with_folders({3: True})
    await site.create(labels=GLOBAL, **IN_FOLDER)
    state = with_service(site.replica.state, scale=1, launch=having(f"{FOLDER}/a", labels=pinned_to("h1", {})))
    assert hosts(after(state)) == [1, 1, 2, 3]


@pytest.mark.parametrize("placement", [{"labels": GLOBAL}, {"requested_host_id": 2}])
async def test_separate_copies_hide_no_existing_data_from_a_requested_host(placement: dict[str, Any]) -> None:
    site = Site(3, state=_with_database(**placement))
    site.engines[node_id(1)].named_volumes["db"] = EngineVolume("db", is_own=True)
    assert [(await site.create(requestedHostId=host)).status for host in ("1h1", "1h3")] == [409, 201]


async def test_global_reader_hides_no_existing_data_from_a_global_writer() -> None:
    reader = replace(having("db", labels=GLOBAL), data_volumes=("db:/db:ro",))
    site = Site(3, state=after(with_service(with_stack(grown(3)), launch=reader)))
    site.engines[node_id(1)].named_volumes["db"] = EngineVolume("db", is_own=True)
    assert [(await site.create(labels=pinned_to(host, GLOBAL))).status for host in ("h1", "h3")] == [409, 201]


@pytest.mark.parametrize(("access", "is_refused"), [("rw", True), ("ro", False)])
async def test_writable_folder_whose_path_is_too_long_to_track_is_refused(access: str, is_refused: bool) -> None:
    answer = await Site().create(dataVolumes=[f"{'/srv' * 64}:/data:{access}"])
    assert (answer.status != 201, "neither back up" in str(answer.body)) == (is_refused, is_refused)


@pytest.mark.parametrize(
    ("labels", "status"),
    [({}, 409), ({HOST_LABEL: "a=b"}, 409), (GLOBAL | {HOST_LABEL: "a=b"}, 409), (pinned_to("h3", {}), 201)],
)
async def test_only_a_pin_excuses_a_silent_host(labels: dict[str, str], status: int) -> None:
    site = Site(3, state=after(with_service(with_stack(grown(3)), scale=1, launch=having("log", valid_host_ids=(3,)))))
    site.replica.apply(c.UpdateHost(id=3, labels={"a": "b"}))
    del site.engines[node_id(2)]
    assert (await site.create(labels=labels, dataVolumes=["db:/data", "log:/log:ro"])).status == status


@pytest.mark.parametrize("is_labelled", [False, True])
async def test_label_of_a_sidekick_lets_no_two_writers_overlap(is_labelled: bool) -> None:
    labels = {"corral.start_first": "always"}
    config, helper = launch(data_volumes=("db:/data",)), Sidekick(name="helper", launch=launch(labels=labels))
    site = Site(state=after(with_service(with_stack(grown()), scale=1, launch=config, sidekicks=(helper,))))
    strategy = {"launchConfig": LAUNCH | {"labels": labels if is_labelled else {}}, "startFirst": True}
    await site.client.post(f"{PROJECT}/services/1s1?action=upgrade", {"inServiceStrategy": strategy})
    assert (begun := site.replica.state.services[1].upgrade) is not None
    assert begun.start_first == is_labelled
