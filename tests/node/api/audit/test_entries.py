"""The audit log through the API: who did what and from where, who may read it, and that it contains no secrets."""

import logging
from typing import Any

import msgspec
import pytest

from node.commands import RecordAudit
from node.model import AuditEntry
from node.state.tables.audit import MAX_TEXT
from tests.fakes.replica import ME, FakeReplica
from tests.fakes.states import LET_USERS_CREATE_ENVIRONMENTS
from tests.node.api.client import Client, make_service, make_stack
from tests.node.api.definitions.test_accounts import enabled, logged_in, member
from tests.node.api.resources.test_methods import add_container, admit, report

CANARY = "canary-7f3a"


def written(replica: FakeReplica, *clients: Client) -> None:
    """Write the entries of the clients' requests, as their node would."""
    entries = sorted((entry for client in clients for entry in client.audited), key=lambda entry: entry.created)
    unique = [msgspec.structs.replace(entry, created=replica.now + n) for n, entry in enumerate(entries)]
    replica.apply(RecordAudit(node=ME, entries=tuple(unique)))


def told(client: Client) -> list[tuple[str, str | None, int]]:
    return [(entry.event, entry.resource_id, entry.code) for entry in client.audited]


async def test_changes_are_told_in_the_words_of_people_and_reads_are_not() -> None:
    replica = FakeReplica(open_access=True)
    client = Client(replica)
    service = await make_service(client, await make_stack(client))
    await client.put(f"/v1/services/{service['id']}", {"scale": 2})
    await client.post(f"/v1/services/{service['id']}/?action=activate")
    await client.get("/v1/services")
    await client.post("/v1/scripts/transform", {"Config": {"Image": "nginx"}})
    await client.make("/v1/projects", {"name": "other"})
    await client.delete("/v1/environments/1e1")
    assert told(client) == [
        ("api.stack.create", "1e1", 201),
        ("api.service.create", "1s1", 201),
        ("api.service.update", "1s1", 200),
        ("api.service.activate", "1s1", 202),
        ("api.environment.create", "1a7", 201),
        ("api.stack.delete", "1e1", 200),
    ]
    assert [entry.environment_id for entry in client.audited] == [5, 5, 5, 5, 7, 5]
    assert client.audited[2].request == '{"scale":2}'
    assert msgspec.json.decode(client.audited[2].response)["name"] == "web"
    assert [entry.before for entry in client.audited] == [
        "{}",
        "{}",
        '{"scale":1}',
        '{"state":"inactive"}',
        "{}",
        '{"state":"active"}',
    ]


async def test_child_made_through_a_link_is_told_as_what_it_is() -> None:
    client = Client(FakeReplica(open_access=True))
    await make_stack(client)
    await client.make("/v1/environments/1e1/services", {"name": "web", "launchConfig": {"imageUuid": "docker:nginx"}})
    assert told(client)[1] == ("api.service.create", "1s1", 201)


async def test_wrong_requests_are_not_told_but_what_may_have_happened_is() -> None:
    replica = FakeReplica(open_access=True)
    client = Client(replica)
    await client.post("/v1/environments", {"name": "no good name"})
    await client.post("/v1/nonsense", {})
    await client.delete("/v1/environments/1e9")
    assert told(client) == []
    replica.leaderless_since = 1
    await client.post("/v1/environments", {"name": "web"})
    assert told(client) == [("api.stack.create", None, 503)]


async def test_each_way_of_calling_is_told_with_its_name() -> None:
    replica, admin = await enabled()
    member_ = await member(replica, admin, "alice", "member")
    key = await member_.make("/v1/apikeys", {"name": "ci"})
    own = Client(replica, key=(key["publicValue"], key["secretValue"]))
    key = await admin.make("/v1/projects/1a5/apikeys", {"name": "deploy"})
    project = Client(replica, key=(key["publicValue"], key["secretValue"]))
    admit(replica)
    root = Client(replica, is_local=True)
    for client in (member_, own, project, root):
        client.audited.clear()
        await client.post("/v1/projects/1a5/environments", {"name": f"s{id(client)}"})
    said = [client.audited[0] for client in (member_, own, project, root)]
    assert [(entry.who, entry.auth_type, entry.account_id) for entry in said] == [
        ("alice", "TokenAuth", 7),
        ("alice (key ci)", "BasicAuth", 7),
        ("key deploy (made by root)", "BasicAuth", 5),
        ("root on h1", "AdminAuth", 1),
    ]
    assert {entry.client for entry in said} == {"192.0.2.9"}


async def test_logins_are_told_with_those_that_failed() -> None:
    replica, _ = await enabled()
    client = Client(replica)
    for code in ("root:wrong", f"{CANARY}:x", "root:secret of root"):
        await client.post("/v1/token", {"code": code})
    session = await logged_in(replica, "root", "secret of root")
    await session.delete("/v1/token")
    said = [(entry.event, entry.who, entry.code, entry.resource_id) for entry in (*client.audited, *session.audited)]
    assert said == [
        ("account.login", "root", 401, "1a1"),
        ("account.login", "unknown", 401, None),
        ("account.login", "root", 201, "1a1"),
        ("account.logout", "root", 200, "1a1"),
    ]
    assert CANARY not in repr(client.audited), "people type their password where the login belongs"


async def test_refused_change_is_told_and_nothing_of_what_strangers_send() -> None:
    replica, admin = await enabled()
    reader = await member(replica, admin, "bob", "readonly")
    reader.audited.clear()
    await reader.post("/v1/projects/1a7/environments", {"name": "x"})
    stranger = Client(replica, key=("nobody", "x"))
    await stranger.post("/v1/environments", {"name": CANARY})
    [refused], [unknown] = reader.audited, stranger.audited
    assert (refused.code, refused.who, refused.request) == (403, "bob", '{"name":"x"}')
    assert (unknown.code, unknown.who, unknown.auth_type, unknown.request) == (401, "unknown", None, "")
    assert CANARY not in repr(unknown)


async def test_members_see_their_environment_and_people_what_they_did() -> None:
    replica, admin = await enabled()
    replica.apply(LET_USERS_CREATE_ENVIRONMENTS)
    alice = await member(replica, admin, "alice", "readonly")
    bob = await member(replica, admin, "bob", "member")
    await bob.make("/v1/projects/1a5/environments", {"name": "web"})
    await bob.make("/v1/projects", {"name": "private"})
    await bob.make("/v1/apikeys", {"name": "ci"})
    written(replica, admin, bob)
    everything = {row["eventType"] for row in (await admin.get("/v1/auditlogs")).data}
    assert {"api.stack.create", "api.account.create", "api.apiKey.create", "api.environment.create"} <= everything
    seen = [row["eventType"] for row in (await alice.get("/v1/projects/1a5/auditlogs")).data]
    assert "api.stack.create" in seen
    assert not {"api.account.create", "api.apiKey.create", "api.environment.create"} & set(seen)
    assert (await alice.get("/v1/auditlogs")).data == []
    own = [row["eventType"] for row in (await bob.get("/v1/auditlogs")).data]
    assert sorted(own) == ["api.apiKey.create", "api.environment.create", "api.stack.create"]


async def test_row_has_the_contract_s_fields_and_filters() -> None:
    replica = FakeReplica(open_access=True)
    client = Client(replica)
    await make_service(client, await make_stack(client))
    written(replica, client)
    [row] = (await client.get("/v1/auditlogs?eventType_prefix=api.service&resourceId=1s1&clientIp=192.0.2.9")).data
    assert (row["id"], row["accountId"], row["authenticatedAsAccountId"]) == ("1al2", "1a5", "1a1")
    assert (row["responseCode"], row["resourceType"], row["authType"]) == ("201", "service", "AdminAuth")
    assert row["authenticatedAsIdentityId"] == "rancher_id:1a1"
    assert set(row["links"]) == {"self", "account", "authenticatedAsAccount"}
    newest = (await client.get("/v1/auditlogs?sort=created&order=desc&limit=1")).data
    assert newest[0]["id"] == "1al2"
    assert (await client.get("/v1/auditlogs?resourceId=1s2")).data == []
    assert (await client.post("/v1/auditlogs", {})).status == 405
    assert (await client.delete("/v1/auditlogs/1al1")).status == 405


async def test_refusals_counted_together_say_how_often() -> None:
    replica = FakeReplica(open_access=True)
    entry = AuditEntry(created=replica.now, event="account.login", who="root", code=401, times=17)
    replica.apply(RecordAudit(node=ME, entries=(entry,)))
    [row] = (await Client(replica).get("/v1/auditlogs")).data
    assert (row["description"], row["authType"]) == ("root, 17 times", None)


async def test_entry_of_the_largest_request_is_one_that_the_log_takes() -> None:
    replica = FakeReplica(open_access=True)
    client = Client(replica)
    labels = {f"l{n}": "é" * 200 if n < 20 else "e" * 400 for n in range(500)}  # Non-ASCII labels have a lower limit.
    launch: dict[str, Any] = {"labels": labels, "dns": ["192.0.2.1"] * 400}
    await make_service(client, await make_stack(client), description="é" * 1000, launchConfig=launch)
    assert len(client.audited[1].request) <= MAX_TEXT
    written(replica, client)


@pytest.mark.tier(2)
async def test_canary_is_in_no_row_no_log_and_no_later_answer(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG)
    replica, admin = await enabled()
    host = admit(replica)
    launch = {
        "ports": ["10086:80"],
        "environment": {"DB_PASSWORD": CANARY, "PLAIN": CANARY},
        "command": ["mysqld", f"-p{CANARY}"],
        "labels": {"api-token": CANARY},
        "logConfig": {"driver": "splunk", "config": {"splunk-url": f"https://me:{CANARY}@x"}},
    }
    scoped = "/v1/projects/1a5"
    stack = await admin.make(f"{scoped}/environments", {"name": "web", "environment": {"ANSWER": CANARY}})
    service = {"name": "db", "environmentId": stack["id"], "metadata": {"note": CANARY}, "startOnCreate": True}
    await admin.make(f"{scoped}/services", {**service, "launchConfig": {"imageUuid": "docker:mysql", **launch}})
    report(replica, add_container(replica, 1, host), status="running", starts=1, external_id="c1")
    assert (await admin.post(f"{scoped}/containers/1i1/?action=execute", {"command": ["sh", CANARY]})).status == 200
    assert (await admin.post(f"{scoped}/containers/1i1/?action=logs")).status == 200
    account = await admin.make("/v1/accounts", {"name": "alice"})
    password = {"accountId": account["id"], "publicValue": "alice", "secretValue": CANARY}
    made = await admin.make("/v1/passwords", password)
    changed = {"oldSecret": CANARY, "newSecret": f"{CANARY}2"}
    assert (await admin.post(f"/v1/passwords/{made['id']}/?action=changesecret", changed)).status < 300
    await admin.post("/v1/token", {"code": f"alice:{CANARY}"})
    await admin.make("/v1/settings", {"name": "registry.password", "value": CANARY})
    await admin.put("/v1/settings/registry.password", {"value": f"{CANARY}3"})
    key = await admin.make(f"{scoped}/apikeys", {"name": "ci"})
    token = await admin.make(f"{scoped}/registrationtokens", {})
    written(replica, admin)
    assert len(replica.state.audit_log) == 11
    secrets = (CANARY, key["secretValue"], token["token"], admin.token or "")
    for text in (repr(replica.state.audit_log), (await admin.raw("GET", "/v1/auditlogs")).body.decode(), caplog.text):
        assert not [secret for secret in secrets if secret in text]
    for path in ("passwords", "accounts", "apikeys", "registrationtokens", "projects"):
        answer = (await admin.raw("GET", f"/v1/{path}")).body.decode()
        assert not [secret for secret in secrets if secret in answer], path
