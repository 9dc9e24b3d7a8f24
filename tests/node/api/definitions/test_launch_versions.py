"""What a service ran before, as clients see it and send it back."""

from tests.node.api.client import make_service, make_stack
from tests.node.api.resources.test_methods import add_container, admit, opened

CHECK = {"port": 80, "requestLine": "GET /ping HTTP/1.0", "interval": 500, "strategy": "recreateOnQuorum"}
RICH = {
    "environment": {"PASSWORD": "a"},
    "ports": ["80/tcp", "8443:443"],
    "labels": {"a": "b"},
    "healthCheck": {**CHECK, "recreateOnQuorumStrategyConfig": {"quorum": 1}},
    "restartPolicy": {"name": "on-failure", "maximumRetryCount": 3},
    "logConfig": {"driver": "json-file", "config": {"max-size": "1m"}},
    "requestedHostId": "1h1",
    "memory": 10**8,
    "command": ["nginx"],
}
LOGS = {"name": "logs", "imageUuid": "docker:fluentd", "networkMode": "container", "networkLaunchConfig": "web"}


async def test_upgrade_to_an_earlier_version_as_it_is_shown_restores_it_exactly() -> None:
    replica, client = opened()
    admit(replica)
    service = await make_service(client, await make_stack(client), launchConfig=RICH, secondaryLaunchConfigs=[LOGS])
    before = replica.state.services[1]
    other = {"launchConfig": {"imageUuid": "docker:nginx:2"}, "secondaryLaunchConfigs": [{**LOGS, "tty": True}]}
    assert (await client.post(service["actions"]["upgrade"], {"inServiceStrategy": other})).status == 202
    first, second = (await client.get(service["links"]["launchVersions"])).data
    assert (first["number"], second["number"]) == (1, 2)
    assert first["untilTS"] == replica.now
    assert second["until"] is None
    again = {name: first[name] for name in ("launchConfig", "secondaryLaunchConfigs")}
    assert (await client.post(service["actions"]["upgrade"], {"inServiceStrategy": again})).status == 202
    after = replica.state.services[1]
    assert (after.launch, after.sidekicks, after.launch_number) == (before.launch, before.sidekicks, 1)


async def test_upgrade_says_which_containers_are_its_new_ones() -> None:
    replica, client = opened()
    host = admit(replica)
    service = await make_service(client, await make_stack(client), startOnCreate=True, scale=2)
    old = add_container(replica, 1, host)
    strategy = {"launchConfig": {"imageUuid": "docker:nginx:2"}}
    upgraded = (await client.post(service["actions"]["upgrade"], {"inServiceStrategy": strategy})).body
    after = upgraded["upgrade"]["inServiceStrategy"]["newAfterIndex"]
    new = add_container(replica, 1, host, number=2)
    indexes = [(await client.get(f"/v1/containers/1i{number}")).body["createIndex"] for number in (old, new)]
    assert indexes[0] <= after < indexes[1]


async def test_upgrade_from_an_older_version_is_refused_if_it_names_that_version() -> None:
    replica, client = opened()
    service = await make_service(client, await make_stack(client))

    async def upgrade(version: int | None, **launch: object) -> int:
        strategy = {"launchConfig": service["launchConfig"] | launch, "ifLaunchVersion": version}
        return (await client.post(service["actions"]["upgrade"], {"inServiceStrategy": strategy})).status

    await client.put(service["links"]["self"], {"scale": 3})
    assert await upgrade(service["launchVersion"], environment={"THEIRS": "1"}) == 202
    assert [await upgrade(version, tty=True) for version in (service["launchVersion"], 99)] == [412, 412]
    assert replica.state.services[1].launch.environment == {"THEIRS": "1"}
    assert await upgrade(None, tty=True) == 202
