"""Secrets for containers in the API: values go in and never come out, and what is in use stays."""

from base64 import b64encode
from typing import Any

import msgspec
import pytest

from node.commands import SetServiceState, UpdateSecret
from node.state.secrets import MAX_VALUE_BYTES
from tests.node.api.client import Client, make_service, make_stack
from tests.node.api.definitions.test_secrets import with_key
from tests.node.api.world import World

MOUNT = {"name": "db", "target": "/run/secrets/db"}
LAUNCH = {"imageUuid": "docker:nginx", "secrets": [MOUNT]}


def value(data: bytes) -> dict[str, str]:
    return {"value": b64encode(data).decode()}


async def make_secret(client: Client, data: bytes = b"correct horse") -> Any:
    return await client.make("/v1/projects/1a5/secrets", {"name": "db", **value(data)})


@pytest.mark.parametrize("data", [b"", b"\0\xff\n", bytes(MAX_VALUE_BYTES)], ids=len)
async def test_only_another_value_raises_the_version(data: bytes) -> None:
    replica, client = with_key()
    made = await make_secret(client, data)
    before = replica.state.secrets
    for same in (made, value(data)):
        assert (await client.put(made["links"]["self"], same)).body["version"] == 1
    assert replica.state.secrets[1].secret == before[1].secret
    assert (await client.post(made["actions"]["compare"], value(data))).body["equal"] is True
    assert (await client.put(made["links"]["self"], value(b"other"))).body["version"] == 2
    assert (await client.post(made["actions"]["compare"], value(data))).body["equal"] is False


async def test_comparing_is_audited_without_the_guess() -> None:
    _, client = with_key()
    made = await make_secret(client, b"the value")
    guess = value(b"a guess")
    await client.post(made["actions"]["compare"], guess)
    entry = client.audited[-1]
    assert (entry.event, entry.resource_id, entry.environment_id) == ("api.secret.compare", made["id"], 5)
    assert guess["value"] not in repr(client.audited)


async def test_value_that_was_compared_with_an_outdated_version_is_new() -> None:
    replica, client = with_key()
    made = await make_secret(client)
    late = UpdateSecret(id=1, secret=replica.state.secrets[1].secret, same_as=1)
    await client.put(made["links"]["self"], value(b"other"))
    replica.apply(late)
    assert replica.state.secrets[1].version == 3


async def test_value_is_in_no_answer_row_or_audit_entry() -> None:
    replica, client = with_key()
    made, body = await make_secret(client), value(b"correct horse")
    answers = [await client.post(made["actions"][name], body) for name in ("compare", "update")]
    everything = msgspec.msgpack.encode([made, [each.body for each in answers], replica.state, client.audited])
    assert b"correct horse" not in everything
    assert body["value"].encode() not in everything


@pytest.mark.parametrize("text", ["no base64", "ä", value(bytes(MAX_VALUE_BYTES + 1))["value"]], ids=len)
async def test_value_that_is_no_base64_or_too_long_is_refused(text: str) -> None:
    answer = await with_key()[1].post("/v1/secrets", {"name": "db", "value": text})
    assert (answer.status, answer.body["fieldName"]) == (422, "value")


@pytest.mark.parametrize(
    ("change", "why"),
    [
        ({"name": "other"}, "`node secret create other FILE`"),
        *(({"target": path}, "full path") for path in ("", "db", "/", "/a/../b", "/a/")),
        *(({"target": path}, "another target") for path in ("/data", "/first", "/first/below", "/etc/resolv.conf")),
        ({"mode": 0o4755}, "at most"),
    ],
)
async def test_file_that_cannot_be_mounted_is_refused(change: dict[str, Any], why: str) -> None:
    _, client = with_key()
    await make_secret(client)
    mounts = [MOUNT | {"target": "/first"}, MOUNT | change]
    answer = await client.post("/v1/containers", {**LAUNCH, "secrets": mounts, "dataVolumes": ["data:/data:ro"]})
    assert answer.status == 422
    assert why in answer.body["detail"]


async def test_secret_stays_while_a_container_or_a_rollback_needs_it() -> None:
    _, client = with_key()
    url = (await make_secret(client))["links"]["self"]
    alone = await client.make("/v1/containers", {"name": "one", **LAUNCH})
    assert "container one" in (await client.delete(url)).body["detail"]
    await client.delete(alone["links"]["self"])
    assert (await client.delete(url)).body["state"] == "removed"
    url = (await make_secret(client))["links"]["self"]
    service = await make_service(client, await make_stack(client), "web", launchConfig=LAUNCH, startOnCreate=True)
    without = {"inServiceStrategy": {"launchConfig": {"imageUuid": "docker:nginx", "secrets": []}}}
    assert (await client.post(service["actions"]["upgrade"], without)).status == 202
    assert "/web" in (await client.delete(url)).body["detail"]


async def test_service_is_transitioning_as_soon_as_its_secret_has_a_new_value() -> None:
    replica, client = with_key()
    made = await make_secret(client)
    service = await make_service(client, await make_stack(client), launchConfig=LAUNCH, startOnCreate=True)
    assert service["launchConfig"]["secrets"] == [{**MOUNT, "mode": 0o444}]
    replica.apply(SetServiceState(id=1, state="active", message=None))
    await client.put(made["links"]["self"], value(b"other"))
    assert (await client.get(service["links"]["self"])).body["transitioning"] == "yes"


async def test_restricted_member_writes_no_file_of_a_privileged_container(world: World) -> None:
    client = next(each.client for each in world.callers if each.name == "restricted")
    url = (await make_secret(client))["links"]["self"]
    assert (await client.put(url, value(b"echo"))).status == 200
    await world.root.make("/v1/projects/1a5/containers", {**LAUNCH, "privileged": True})
    assert (await client.put(url, value(b"reboot"))).status == 403
