"""Clients of Rancher against real daemons: the same commands at the leader and at a follower."""

from collections.abc import Iterator
from contextlib import closing

import cattle
import gdapi
import pytest
import trio

from scripts.lightlib.cluster import PATIENCE, LightCluster, LightNode
from tests.clients.rancher_compose import RancherCompose, Wanted
from tests.clients.ui import Ui
from tests.clients.wire import Wire
from tests.tiers import variants

SERVICES = {"web": Wanted("nginx:1.8-alpine", links=("cache",)), "cache": Wanted("redis:alpine", scale=2)}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[LightNode]]:
    """A leader and a follower."""
    with LightCluster(tmp_path_factory.mktemp("clients")) as cluster:
        yield [cluster.found(), cluster.join()]


@pytest.fixture(scope="module")
def key(nodes: list[LightNode]) -> tuple[str, str]:
    """A key of the default environment."""
    made = nodes[0].ask("POST", "/v1/projects/1a5/apikeys", {}).body
    return made["publicValue"], made["secretValue"]


@pytest.mark.parametrize("asked", variants([1], [0]), ids=["follower", "leader"])
async def test_rancher_compose_brings_a_stack_up_and_down(
    nodes: list[LightNode], key: tuple[str, str], asked: int
) -> None:
    compose = await RancherCompose.start(Wire(), nodes[asked].url, key, f"day-{asked}", SERVICES)
    await compose.up()
    assert (await compose.scale("web", 2))["state"] == "active"
    names = await compose.containers()
    assert names == [f"day-{asked}_{name}" for name in ("cache_1", "cache_2", "web_1", "web_2")]
    # Half of them run on the other host; each socket opens, and nothing was written yet.
    assert await compose.logs(lines=0) == {name: [] for name in names}
    await compose.stop()
    await compose.start_services()
    assert len(await compose.containers()) == len(names)
    await compose.remove()
    with trio.fail_after(PATIENCE):
        while any([await compose.find(name) for name in SERVICES]):
            await trio.sleep(0.1)


async def test_ui_turns_access_control_on_at_a_follower_and_sees_what_is_done_at_the_leader(
    light: LightCluster,
) -> None:
    leader, follower = light.found(), light.join()
    here, there = Ui(Wire(), follower.url), Ui(Wire(), leader.url)
    await here.open()
    await here.enable_local("Tony Bai", "tonybai", "pw of tony")
    await here.open()
    await there.open()
    assert there.is_enabled
    await there.log_in("tonybai", "pw of tony")
    await there.open()
    with trio.fail_after(PATIENCE):
        async with here.follow() as frames:
            await there.ask("POST", "projects/1a5/environment", {"type": "environment", "name": "shop"})
            while '"name":"shop"' not in (await frames.receive() or ""):
                pass


def test_rancher_s_own_python_client_works_unmodified(nodes: list[LightNode], key: tuple[str, str]) -> None:
    access, secret = key
    client = cattle.Client(url=f"{nodes[1].url}/v1", access_key=access, secret_key=secret)
    with closing(client._session):
        stack = client.create_environment(name="python", environment={"A": "b"})
        launch = {"imageUuid": "docker:nginx:1.8-alpine", "ports": ["80"]}
        service = client.create_service(name="web", environmentId=stack.id, launchConfig=launch, scale=2)
        assert service.state == "inactive"
        service = client.wait_success(client.wait_success(service).activate())
        assert [row.state for row in service.instances()] == ["running", "running"]
        assert service.environment().environment.A == "b"

        other = client.create_service(name="db", environmentId=stack.id, launchConfig=launch)
        service = service.setservicelinks(serviceLinks=[{"serviceId": other.id, "name": "mysql"}])
        assert [row.name for row in service.consumedservices()] == ["db"]
        assert [row.name for row in other.consumedbyservices()] == ["web"]

        service = client.wait_success(client.update(service, scale=1))
        assert (service.state, service.scale) == ("active", 1)
        assert [row.name for row in client.list_service(name_like="w%", environmentId=stack.id)] == ["web"]
        container = client.wait_success(client.create_container(name="alone", imageUuid="docker:redis"))
        assert client.wait_success(container.stop()).state == "stopped"
        first = client.list_container(limit=1)
        assert first.data[0].id != first.next().data[0].id

        assert client.by_id_service("1s999") is None
        with pytest.raises(gdapi.ApiError) as caught:
            client.create_environment(name="python")
        assert (caught.value.error.status, caught.value.error.code) == (422, "NotUnique")
        assert client.delete(container).state == "removing"
        assert client.delete(stack).state == "removing"
