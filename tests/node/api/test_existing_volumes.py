"""A volume that exists on a host before the cluster knows it decides the host of its first container."""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.volumes.inventory import MAX_VOLUMES, VolumeInventory
from node.engine.memory import MemoryEngine
from node.model import State
from node.peers.rpc import LinkDownError, PeerCaller
from node.ports import EngineVolume
from node.state.rules.affinity import pinned_to
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.replica import FakeReplica
from tests.fakes.states import done, grown, node_id, with_service, with_stack
from tests.node.api.client import Answer, Client
from tests.node.plan.leader.placement.test_volume_homes import after, having, hosts

PROJECT = "/v1/projects/1a5"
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
        self.client = Client(self.replica, is_local=True, volumes=self._inventory(node_id(1)))

    def _inventory(self, node: NodeId) -> VolumeInventory:
        return VolumeInventory(self.replica, self.engines[node], self)

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        if node not in self.engines:
            raise LinkDownError("no route")
        return await self._inventory(node).part.handlers[kind](PeerCaller(node_id(1), "192.0.2.1"), payload)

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


async def test_volume_on_several_hosts_is_refused_until_a_rule_chooses_one_of_them() -> None:
    site = Site(2, 3)
    assert "several hosts (h2, h3)" in str((await site.create()).body)
    assert "the host rules exclude" in str((await site.create(labels=pinned_to("h1", {}))).body)
    await site.create(labels=pinned_to("h3", {}))
    assert (site.placed_on(), site.replica.state.hosts[2].volumes) == ([3], ())


async def test_data_per_host_takes_every_copy() -> None:
    site = Site(2, 3)
    await site.create(2, labels={"corral.volumes": "per-host"})
    assert site.placed_on() == [2, 3]


async def test_silent_host_refuses_the_request_until_it_is_left_out() -> None:
    site = Site(3)
    del site.engines[node_id(2)]
    assert "`node host deactivate h2`" in str((await site.create()).body)
    site.replica.apply(c.SetHostState(id=2, state="inactive"))
    await site.create()
    assert site.placed_on() == [3]


@pytest.mark.parametrize("scale", [0, 1])
async def test_copy_of_a_volume_with_a_home_never_becomes_a_second_home(scale: int) -> None:
    state = after(with_service(with_stack(grown(3)), scale=1, launch=having("db")), c.UpdateService(id=1, scale=scale))
    assert done(state, c.RecordVolumeHomes(name="db", host_ids=(2,))).hosts == state.hosts
    site = Site(1, 2, state=state)
    assert ((await site.create()).status, set(site.placed_on())) == (201, {1})


async def test_outdated_copy_is_no_home() -> None:
    state = with_stack(grown(3))
    state = replace(state, hosts=state.hosts | {2: replace(state.hosts[2], outdated_volumes=("db",))})
    site = Site(2, 3, state=state)
    await site.create()
    assert site.placed_on() == [3]


async def test_request_works_as_before_until_all_hosts_are_upgraded() -> None:
    assert (await Site(3, state=with_stack(grown(3, feature_level=4))).create()).status == 201
