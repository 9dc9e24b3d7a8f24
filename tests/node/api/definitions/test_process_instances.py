"""The list of running processes, with their start and what delays them."""

from typing import Any

from node.commands import (
    CreatePullTask,
    MarkHostDown,
    PlaceContainer,
    RemoveStack,
    SetContainerDesired,
    SetServiceState,
)
from tests.fakes.replica import START, FakeReplica
from tests.node.api.client import Client, make_service, make_stack
from tests.node.api.resources.test_methods import add_container, admit, report

LAUNCH = {"ports": ["10086:80/tcp"]}
URL = "/v1/processinstances"


def scene() -> tuple[FakeReplica, Client]:
    replica = FakeReplica()
    admit(replica)
    return replica, Client(replica, is_local=True)


async def told(client: Client) -> dict[tuple[str, str], tuple[str | None, int | None]]:
    """(process, resource) → (why it is not done, since when)."""
    rows: list[Any] = (await client.get(URL)).data
    return {(row["processName"], row["resourceId"]): (row["exitReason"], row["startTimeTS"]) for row in rows}


async def test_nothing_goes_on_where_all_has_settled() -> None:
    _, client = scene()
    await make_service(client, await make_stack(client))
    assert await told(client) == {}


async def test_service_and_its_containers_say_since_when_and_why() -> None:
    replica, client = scene()
    service = await make_service(client, await make_stack(client), startOnCreate=True, launchConfig=LAUNCH)
    replica.now += 1000
    add_container(replica, 1, 1)
    replica.now += 1000
    replica.apply(SetServiceState(id=1, state="activating", message="no host fits"))
    report(replica, 1, status="error", message="no such image")
    assert await told(client) == {
        ("service.activate", service["id"]): ("no host fits", START),
        ("instance.start", "1i1"): ("no such image", START + 2000),
    }
    # A change that leaves the state as it is does not change the time.
    replica.now += 1000
    report(replica, 1, status="error", message="still no such image")
    assert (await told(client))["instance.start", "1i1"] == ("still no such image", START + 2000)
    report(replica, 1, status="running", starts=1)
    assert list(await told(client)) == [("service.activate", "1s1")]


async def test_host_that_is_down_and_what_waits_for_it_are_told() -> None:
    replica, client = scene()
    await make_service(client, await make_stack(client), startOnCreate=True, launchConfig=LAUNCH)
    add_container(replica, 1, 1)
    report(replica, 1, status="running", starts=1)
    replica.now += 5000
    replica.apply(MarkHostDown(id=1, why="test"))
    replica.apply(SetContainerDesired(id=1, desired="stopped", why="test"))
    found = await told(client)
    assert found["host.reconnect", "1h1"] == ("the host does not answer", START + 5000)
    assert found["instance.stop", "1i1"] == ("its host h1 does not answer", START + 5000)


async def test_container_without_a_host_is_requested_only() -> None:
    replica, client = scene()
    await client.make("/v1/containers", {"name": "box", "imageUuid": "docker:nginx"})
    replica.apply(PlaceContainer(id=1, placement=None, why="no host fits"))
    (row,) = (await client.get(URL)).data
    assert (row["processName"], row["phase"], row["exitReason"]) == ("instance.create", "REQUESTED", "no host fits")
    shown = (await client.get("/v1/containers/1i1")).body
    assert [shown[name] for name in ("state", "transitioning", "transitioningMessage")] == [
        "error",
        "error",
        "no host fits",
    ]
    assert (await client.get(row["links"]["self"])).body["resourceId"] == "1i1"


async def test_stack_removal_and_pulls_are_told() -> None:
    replica, client = scene()
    await make_stack(client)
    replica.apply(RemoveStack(id=1))
    replica.apply(CreatePullTask(uuid="u", environment_id=5, image="nginx"))
    found = await told(client)
    assert found["environment.remove", "1e1"] == (None, START)
    assert found["pulltask.create", "1go1"] == ("h1 pull nginx", START)


async def test_only_administrators_see_processes_each_in_the_scope_that_was_asked_for() -> None:
    replica, client = scene()
    replica.apply(MarkHostDown(id=1, why="test"))
    project = await client.make("/v1/projects", {"name": "other"})
    assert len((await client.get("/v1/projects/1a5/processinstances")).data) == 1
    assert (await client.get(f"/v1/projects/{project['id']}/processinstances")).data == []
    key = await client.make("/v1/projects/1a5/apikeys", {})
    assert (await Client(replica, key=(key["publicValue"], key["secretValue"])).get(URL)).status == 404
