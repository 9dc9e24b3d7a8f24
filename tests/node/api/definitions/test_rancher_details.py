"""Details on which Rancher's clients rely: versions of launch configs, first starts, names and preferences."""

from typing import Any
from uuid import UUID

import pytest
from msgspec.structs import replace

from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, with_stack
from tests.node.api.client import Client, make_service, make_stack
from tests.node.api.resources.test_methods import add_container, admit, opened, report
from tests.node.cli.served import SettlingReplica
from tests.node.plan.leader.services.test_lifecycle import settled

WEB = "/v1/services/1s1"
LAUNCH = {"imageUuid": "docker:nginx:1.8-alpine"}


async def act(client: Client, action: str, body: Any = None) -> Any:
    answer = await client.post(f"{WEB}/?action={action}", body)
    assert answer.status == 202, answer.body
    return (await client.get(WEB)).body


async def versions(client: Client) -> set[tuple[str, str]]:
    rows = (await client.get("/v1/containers?removed_null=true")).data
    return {(row["state"], row["version"]) for row in rows}


async def test_version_tells_old_containers_from_new_ones_also_of_an_equal_launch_config() -> None:
    replica = SettlingReplica()
    replica.round_ms = 1000
    client = Client(replica, is_local=True)
    sidekicks = [{"name": "side", **LAUNCH}]
    await make_service(client, await make_stack(client), startOnCreate=True, secondaryLaunchConfigs=sidekicks)
    seen = ["0"]
    for ending in ("finishupgrade", "rollback"):
        sent = (await client.get(WEB)).body["launchConfig"]
        service = await act(client, "upgrade", {"inServiceStrategy": {"launchConfig": sent}})
        new = str(UUID(service["launchConfig"]["version"]))
        assert new not in seen
        assert service["secondaryLaunchConfigs"][0]["version"] == new
        assert service["upgrade"]["inServiceStrategy"]["previousLaunchConfig"]["version"] == seen[-1]
        assert await versions(client) == {("stopped", seen[-1]), ("running", new)}
        seen.append(new)
        service = await act(client, ending)
        assert (service["launchConfig"]["version"], await versions(client)) == (seen[1], {("running", seen[1])})


async def test_first_running_is_the_first_start_for_good() -> None:
    replica, client = opened()
    await make_service(client, await make_stack(client), startOnCreate=True)
    number, times = add_container(replica, 1, admit(replica)), []
    for started in (None, 1000, 2000, None, 3000):
        report(replica, number, status="running" if started else "created", started=started)
        times.append((await client.get(f"/v1/containers/1i{number}")).body.get("firstRunningTS"))
    assert times == [None, 1000, 1000, 1000, 1000]


@pytest.mark.parametrize("more", [{"name": "a--b"}, {"secondaryLaunchConfigs": [{"name": "a--b", **LAUNCH}]}])
async def test_new_name_has_no_two_hyphens_in_a_row(more: dict[str, Any]) -> None:
    _, client = opened()
    wish = {"name": "web", "environmentId": (await make_stack(client))["id"], "launchConfig": LAUNCH}
    answer = await client.post("/v1/services", wish | more)
    assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, "InvalidCharacters", "name")


async def test_service_that_has_two_hyphens_keeps_them() -> None:
    replica, client = opened()
    await make_service(client, await make_stack(client))
    state = replica.state
    client = Client(FakeReplica(replace(state, services={1: replace(state.services[1], name="a--b")})))
    assert (await client.put(WEB, {"name": "a--b", "description": "old"})).status == 200
    assert (await client.put(WEB, {"name": "a--c"})).status == 422


async def test_preference_is_not_transitioning() -> None:
    _, client = opened()
    made = await client.make("/v1/userpreferences", {"name": "theme", "value": "dark"})
    assert (made["transitioning"], made["transitioningMessage"]) == ("no", None)


async def test_every_api_key_links_to_its_account() -> None:
    _, client = opened()
    user = await client.make("/v1/accounts", {"name": "ann"})
    for owner, kind in ((user["id"], "account"), ("1a5", "project"), (None, "account")):
        key = await client.make("/v1/apikeys", {"accountId": owner})
        found = (await client.get(key["links"]["account"])).body
        assert (found["id"], found["type"]) == (key["accountId"], kind)


async def test_containers_show_their_sidekick_name_volume_providers_and_hostname() -> None:
    client = Client(SettlingReplica(), is_local=True)
    labels = {"io.rancher.container.hostname_override": "container_name"}
    sidekicks = [{"name": "side", "dataVolumesFromLaunchConfigs": ["web"], "labels": labels, **LAUNCH}]
    await make_service(client, await make_stack(client), scale=2, startOnCreate=True, secondaryLaunchConfigs=sidekicks)
    assert [each["dnsPrefix"] for each in (await client.get(f"{WEB}/serviceexposemaps")).data] == [None, "side"] * 2
    rows = (await client.get(f"{WEB}/instances")).data
    for primary, side in (rows[:2], rows[2:]):
        assert (primary["dataVolumesFrom"], side["dataVolumesFrom"]) == (None, [primary["id"]])
        assert (primary["hostname"], side["hostname"]) == (None, side["name"])


@pytest.mark.parametrize("labels", [{}, {"io.rancher.scheduler.global": "true"}])
async def test_containers_run_only_on_their_valid_hosts(labels: dict[str, str]) -> None:
    client = Client(replica := FakeReplica(with_stack(grown(4))), is_local=True)
    launch = {**LAUNCH, "validHostIds": ["1h2", "1h4"]}
    service = {"name": "web", "environmentId": "1e1", "scale": 4, "startOnCreate": True}
    await client.make("/v1/projects/1a5/services", {**service, "launchConfig": {**launch, "labels": labels}})
    assert (await client.make("/v1/projects/1a5/containers", launch))["validHostIds"] == ["1h2", "1h4"]
    state = settled(replica.state)
    assert ({row.host_id for row in state.containers.values()}, state.services[1].state) == ({2, 4}, "active")
    assert (await client.post("/v1/projects/1a5/containers", {**LAUNCH, "validHostIds": ["1h9"]})).status == 422


async def test_upgrade_stays_readable_after_it_is_finished() -> None:
    replica = SettlingReplica()
    replica.round_ms = 1000
    client = Client(replica, is_local=True)
    assert (await make_service(client, await make_stack(client), startOnCreate=True))["upgrade"] is None
    for image, ending in (("docker:second", "finishupgrade"), ("docker:third", "rollback")):
        sent = {"inServiceStrategy": {"launchConfig": {"imageUuid": image}, "batchSize": 2}}
        assert not (await act(client, "upgrade", sent))["upgrade"]["finished"]
        upgrade = (await act(client, ending))["upgrade"]
        strategy = upgrade["inServiceStrategy"]
        assert (upgrade["finished"], strategy["batchSize"]) == (True, 2)
        assert strategy["launchConfig"]["imageUuid"] == "docker:second"
        assert strategy["previousLaunchConfig"]["imageUuid"] == LAUNCH["imageUuid"]
    await act(client, "upgrade", upgrade)  # Clients send back what they have read.
