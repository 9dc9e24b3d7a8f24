"""Checks of input: each error code with its field, conversions, and ignored fields."""

from typing import Any

import pytest

from node.api.definitions.services import SERVICE
from tests.fakes.replica import FakeReplica
from tests.node.api.client import Answer, Client, make_stack
from tests.node.api.samples import Maker


async def post_service(**changes: Any) -> Answer:
    client = Client(FakeReplica(open_access=True))
    await make_stack(client)
    body = {"name": "web", "environmentId": "1e1", "launchConfig": {"imageUuid": "docker:nginx"}, **changes}
    return await client.post("/v1/services", body)


def launch(**more: Any) -> dict[str, Any]:
    return {"launchConfig": {"imageUuid": "docker:nginx", **more}}


@pytest.mark.parametrize(
    ("changes", "code", "field"),
    [
        ({"name": "-a"}, "InvalidCharacters", "name"),
        ({"scale": -1}, "MinLimitExceeded", "scale"),
        ({"scale": 10**9}, "MaxLimitExceeded", "scale"),
        ({"launchConfig": None}, "MissingRequired", "launchConfig"),
        ({"launchConfig": {}}, "MissingRequired", "imageUuid"),
        (launch(imageUuid="nginx"), "InvalidFormat", "imageUuid"),
        (launch(ports=["99999:80"]), "InvalidFormat", "ports"),
        (launch(expose=["abc"]), "InvalidFormat", "expose"),
        (launch(extraHosts=["nocolon"]), "InvalidFormat", "extraHosts"),
        (launch(devices=["sda"]), "InvalidFormat", "devices"),
        (launch(restartPolicy={"name": "sometimes"}), "InvalidOption", "restartPolicy"),
        (launch(memory=-5), "MinLimitExceeded", "memory"),
    ],
)
async def test_service_that_no_schema_forbids_is_refused(changes: dict[str, Any], code: str, field: str) -> None:
    answer = await post_service(**changes)
    assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, code, field)
    assert answer.body["detail"]


@pytest.mark.parametrize(
    "label",
    [
        {"io.rancher.container.requested_ip": "10.42.0.9"},
        {"io.rancher.container.create_agent": "true"},
    ],
)
async def test_label_that_orders_what_cannot_be_done_is_refused_by_name(label: dict[str, str]) -> None:
    answer = await post_service(**launch(labels=label))
    assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, "InvalidOption", "labels")
    assert next(iter(label)) in answer.body["detail"]


@pytest.mark.parametrize(
    "label",
    [
        {"io.rancher.scheduler.global": "true"},
        {"io.rancher.scheduler.affinity:host_label": "disk=ssd"},
        {"io.rancher.scheduler.affinity:container_label_soft_ne": "app=web"},
    ],
)
async def test_label_for_the_scheduler_is_kept(label: dict[str, str]) -> None:
    answer = await post_service(**launch(labels=label))
    assert answer.body["launchConfig"]["labels"] == label


async def test_numbers_and_truths_may_come_as_text_and_one_value_for_a_list() -> None:
    answer = await post_service(scale="2", retainIp="true", **launch(command="sleep", labels={"n": 1}, tty="TRUE"))
    assert answer.status == 201
    assert (answer.body["scale"], answer.body["retainIp"]) == (2, True)
    config = answer.body["launchConfig"]
    assert (config["command"], config["labels"], config["tty"]) == (["sleep"], {"n": "1"}, True)


async def test_what_the_schema_does_not_let_be_set_is_dropped_at_every_depth() -> None:
    answer = await post_service(
        id="1s77",
        uuid="mine",
        state="active",
        links=None,
        actions=None,
        type="service",
        nonsense={"a": [1]},
        **launch(links=None, id="1i5", state="running", primaryIpAddress="10.42.0.9", version="7"),
    )
    assert answer.status == 201
    assert (answer.body["id"], answer.body["state"]) == ("1s1", "inactive")
    assert answer.body["uuid"] != "mine"
    assert answer.body["launchConfig"]["version"] == "0"
    assert "state" not in answer.body["launchConfig"]


async def test_port_and_first_state_of_a_service_are_shown_as_they_will_be() -> None:
    replica = FakeReplica(open_access=True)
    client = Client(replica)
    await make_stack(client)
    config = launch(ports=["8080"], startOnCreate=False)
    shown = (await client.make("/v1/services", {"name": "web", "environmentId": "1e1", **config}))["launchConfig"]
    assert (shown["ports"], shown["startOnCreate"]) == (["49153:8080/tcp"], False)
    box = await client.make("/v1/containers", {"name": "box", "startOnCreate": False, **config["launchConfig"]})
    assert (box["startOnCreate"], replica.state.containers[1].desired) == (False, "stopped")


async def test_launch_config_comes_back_as_it_was_given() -> None:
    given: dict[str, Any] = {
        "imageUuid": "docker:nginx:1.8-alpine",
        "command": ["nginx", "-g", "daemon off;"],
        "entryPoint": ["/bin/sh"],
        "environment": {"A": "b", "EMPTY": ""},
        "labels": {"io.rancher.service.hash": "f00", "plain": ""},
        "ports": ["10086:80", "1053:53/udp", "127.0.0.1:81:81/tcp"],
        "expose": ["90"],
        "dataVolumes": ["/data", "/h:/c:ro"],
        "restartPolicy": {"type": "restartPolicy", "name": "on-failure", "maximumRetryCount": 3},
        "logConfig": {"type": "logConfig", "driver": "json-file", "config": {"max-size": "1m"}},
        "privileged": True,
        "stdinOpen": True,
        "tty": True,
        "capAdd": ["NET_ADMIN"],
        "dns": ["8.8.8.8"],
        "dnsSearch": ["example.com"],
        "extraHosts": ["a:10.0.0.1"],
        "memory": 1024 * 1024 * 64,
        "cpuShares": 512,
        "user": "nobody",
        "workingDir": "/tmp",
        "hostname": "web",
        "networkMode": "bridge",
        "pidMode": "host",
    }
    answer = await post_service(launchConfig={"links": None, **given})
    assert answer.status == 201, answer.body
    assert {name: answer.body["launchConfig"][name] for name in given} == given


async def test_null_means_the_default_when_it_is_made_and_no_change_later() -> None:
    made = await post_service(scale=None, startOnCreate=None, **launch(tty=None, networkMode=None, startOnCreate=None))
    assert (made.status, made.body["scale"]) == (201, 1), made.body
    assert (made.body["launchConfig"]["tty"], made.body["launchConfig"]["networkMode"]) == (False, "managed")
    client = Client(FakeReplica(open_access=True))
    await make_stack(client)
    service = await client.make("/v1/services", {"name": "web", "environmentId": "1e1", "scale": 3, **launch()})
    kept = await client.put(service["links"]["self"], {"scale": None, "description": "d"})
    assert (kept.status, kept.body["scale"], kept.body["description"]) == (200, 3, "d")


async def test_null_empties_a_description_and_absence_keeps_it() -> None:
    client = Client(FakeReplica(open_access=True))
    stack = await client.make("/v1/environments", {"name": "one", "description": "d"})
    assert (await client.put(stack["links"]["self"], {"name": "two"})).body["description"] == "d"
    assert (await client.put(stack["links"]["self"], {"description": None})).body["description"] is None
    assert (await client.put(stack["links"]["self"], {})).body["name"] == "two"


async def test_null_empties_whatever_of_a_service_may_be_null() -> None:
    client = Client(FakeReplica(open_access=True))
    await make_stack(client)
    new = await client.make("/v1/services", {"name": "web", "environmentId": "1e1", "startOnCreate": True, **launch()})
    schemas = {each["id"]: each for each in (await client.get("/v1/schemas")).data}
    may_be_null = {
        name: Maker(schemas, lambda kind: None).value("service", name, spec)
        for name, spec in schemas["service"]["resourceFields"].items()
        if spec["update"] and spec.get("nullable") and not spec.get("required") and SERVICE.fields[name].later is None
    }
    assert {"description", "metadata"} <= may_be_null.keys()
    del may_be_null["schedule"]  # It can be neither added nor removed.
    may_be_null["skipDependencies"] = list(may_be_null["dependsOn"])  # It takes no other names.
    may_be_null["networks"] = [{"type": "serviceNetwork", "name": "back", "sharedName": "edge", "internal": True}]
    changed = (await client.put(new["links"]["self"], may_be_null)).body
    assert {name: changed[name] for name in may_be_null} == may_be_null
    emptied = (await client.put(new["links"]["self"], dict.fromkeys(may_be_null))).body
    assert {name: emptied[name] for name in may_be_null} == {name: new[name] for name in may_be_null}


async def test_body_too_deep_or_no_json_is_a_400() -> None:
    client = Client(FakeReplica(open_access=True))
    for body in (b"{", b"[1]", b'{"a":' + b"[" * 50 + b"]" * 50 + b"}"):
        response = await client.raw("POST", "/v1/environments", body)
        assert response.status == 400
        assert b"InvalidBodyContent" in response.body
