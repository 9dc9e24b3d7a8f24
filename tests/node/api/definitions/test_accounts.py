"""Access control through the API, as the 1.0 UI turns it on, and what each role may do afterwards."""

from typing import Any

import msgspec
import pytest

from node.api.v1 import Api
from node.auth.password_rule import SETTING as MIN_LENGTH
from node.http.server.messages import Request, Response
from node.plan.leader.quotas.limits import SETTING as QUOTA
from node.state.tables.accounts import PROVIDER_SETTING
from tests.fakes.replica import FakeReplica
from tests.fakes.states import ALLOW_HOST_PRIVILEGES, LET_USERS_CREATE_ENVIRONMENTS
from tests.node.api.client import Client
from tests.node.api.resources.test_methods import admit

ENABLE = {
    "type": "localAuthConfig",
    "enabled": True,
    "accessMode": "unrestricted",
    "name": "The Admin",
    "username": "root",
    "password": "secret of root",
}


async def enabled() -> tuple[FakeReplica, Client]:
    """A cluster with access control, and the first administrator's session."""
    replica = FakeReplica(open_access=True)
    await Client(replica).make("/v1/localauthconfig", ENABLE)
    return replica, await logged_in(replica, "root", "secret of root")


async def logged_in(replica: FakeReplica, login: str, password: str) -> Client:
    answer = await Client(replica).post("/v1/token", {"code": f"{login}:{password}", "authProvider": "localauthconfig"})
    assert answer.status == 201, answer.body
    return Client(replica, token=answer.body["jwt"])


async def person(replica: FakeReplica, admin: Client, login: str, kind: str = "user") -> str:
    """Create an account with a password, as the 1.0 UI does; return its id."""
    account = await admin.make("/v1/accounts", {"type": "account", "kind": kind, "name": login.title()})
    await admin.make(
        "/v1/passwords", {"accountId": account["id"], "publicValue": login, "secretValue": f"pw of {login}"}
    )
    return str(account["id"])


async def member(replica: FakeReplica, admin: Client, login: str, role: str) -> Client:
    number = await person(replica, admin, login)
    rows = (await admin.get("/v1/projects/1a5/projectmembers")).data
    kept = [{"role": row["role"], "externalId": row["externalId"], "externalIdType": "rancher_id"} for row in rows]
    wanted = [*kept, {"role": role, "externalId": number, "externalIdType": "rancher_id"}]
    answer = await admin.post("/v1/projects/1a5/?action=setmembers", {"members": wanted})
    assert answer.status in (200, 202), answer.body
    return await logged_in(replica, login, f"pw of {login}")


async def test_turning_it_on_makes_the_first_administrator_and_closes_the_door() -> None:
    replica = FakeReplica(open_access=True)
    open_door = Client(replica)
    told = (await open_door.get("/v1/token")).data[0]
    assert (told["security"], told["enabled"], told["authProvider"]) == (False, False, None)
    made = await open_door.make("/v1/localauthconfig", ENABLE)
    assert (made["enabled"], made["username"], made["password"]) == (True, "root", None)
    assert (await open_door.get("/v1")).status == 401
    told = (await open_door.get("/v1/token")).data[0]
    assert (told["security"], told["enabled"], told["authProvider"]) == (True, True, "localauthconfig")
    admin = await logged_in(replica, "root", "secret of root")
    assert (await admin.get("/v1")).headers["X-API-Account-Id"] == "1a1"
    assert (await admin.get("/v1/accounts/1a1")).body["name"] == "The Admin"
    assert [row["id"] for row in (await admin.get("/v1/projects")).data] == ["1a5"]
    assert "secret of root" not in repr(replica.submitted)


async def test_turning_it_off_opens_everything_again() -> None:
    replica, admin = await enabled()
    assert (await admin.post("/v1/localauthconfig", {"enabled": None})).body["enabled"] is False
    assert (await Client(replica).get("/v1/projects")).status == 200
    assert PROVIDER_SETTING not in replica.state.settings


@pytest.mark.parametrize("code", ["root:wrong", "nobody:x", "root", ":", "root:"])
async def test_wrong_login_is_401_whatever_was_wrong(code: str) -> None:
    replica, _ = await enabled()
    answer = await Client(replica).post("/v1/token", {"code": code})
    assert (answer.status, answer.body["code"]) == (401, "Unauthorized")


async def test_guessing_is_slowed_down_and_says_for_how_long() -> None:
    replica, _ = await enabled()
    client = Client(replica)
    statuses = [(await client.post("/v1/token", {"code": "root:wrong"})).status for _ in range(6)]
    assert statuses == [401] * 5 + [429]
    answer = await client.post("/v1/token", {"code": "root:secret of root"})
    assert (answer.status, answer.headers["Retry-After"], answer.body["retryAfter"]) == (429, "1", 1)
    replica.now += 1000
    assert (await client.post("/v1/token", {"code": "root:secret of root"})).status == 201


async def try_to_log_in(api: Api, password: str, address: str, login: str = "root", **headers: str) -> Response:
    """From any address."""
    body = msgspec.json.encode({"code": f"{login}:{password}"})
    sent = {"host": "h1:8080", "content-type": "application/json", **headers}
    return await api.handle(Request("POST", "/v1/token", headers=tuple(sent.items()), body=body, client=address))


async def test_right_password_is_let_in_while_five_addresses_guess() -> None:
    """From the address of an earlier login at once; from others at the second attempt, after the wait they are told."""
    replica, _ = await enabled()
    api, browser = Client(replica).api, {"user-agent": "Mozilla/5.0"}
    home, away = "198.51.100.7", "203.0.113.9"
    first = await try_to_log_in(api, "secret of root", home, **browser)
    [cookie] = [value for name, value in first.headers if name == "Set-Cookie" and value.startswith("DEVICE=")]
    assert "Path=/v1/token; Max-Age=7776000; HttpOnly; SameSite=Lax" in cookie
    back_at, statuses = replica.now + 300_000, list[int]()
    for second in range(0, 900, 5):
        for number in range(5):
            assert (await try_to_log_in(api, f"guess {second}", f"10.0.{number}.1")).status in (401, 429)
        if second % 200 == 0:
            assert (await try_to_log_in(api, "secret of root", home)).status == 201
            known = {**browser, "cookie": cookie.partition(";")[0]}
            assert (await try_to_log_in(api, "secret of root", f"192.0.2.{second // 200}", **known)).status == 201
        if replica.now >= back_at and 201 not in statuses:
            answer = await try_to_log_in(api, "secret of root", away)
            statuses.append(answer.status)
            back_at = replica.now + 1000 * int(dict(answer.headers).get("Retry-After", "0"))
        replica.now += 5000
    assert statuses == [429, 201]


async def test_device_cookie_gives_a_place_at_ones_own_login_only() -> None:
    replica, admin = await enabled()
    await person(replica, admin, "mallory")
    api, browser = Client(replica).api, {"user-agent": "Mozilla/5.0"}
    given = await try_to_log_in(api, "pw of mallory", "10.0.0.1", login="mallory", **browser)
    [cookie] = [value for name, value in given.headers if name == "Set-Cookie" and value.startswith("DEVICE=")]
    held = {**browser, "cookie": cookie.partition(";")[0]}
    while (await try_to_log_in(api, "wrong", "10.0.0.2")).status != 429:
        pass
    assert (await try_to_log_in(api, "secret of root", "10.0.0.3", **held)).status == 429
    assert (await try_to_log_in(api, "pw of mallory", "10.0.0.3", login="mallory", **held)).status == 201


async def test_strangers_who_guess_do_not_keep_a_person_from_a_new_password() -> None:
    _, admin = await enabled()
    api = admin.api
    while (await try_to_log_in(api, "wrong", "10.0.0.1")).status != 429:
        pass
    [row] = (await admin.get("/v1/passwords")).data
    changed = {"oldSecret": "secret of root", "newSecret": "new secret"}
    assert (await admin.post(f"{row['links']['self']}/?action=changesecret", changed)).status in (200, 202)


async def test_logging_out_ends_the_session_and_no_other() -> None:
    replica, admin = await enabled()
    other = await logged_in(replica, "ROOT", "secret of root")
    assert (await admin.delete("/v1/token")).status == 200
    assert (await admin.get("/v1")).status == 401
    assert (await other.get("/v1")).status == 200


async def test_first_login_makes_a_project_of_ones_own_once_if_users_may_have_one() -> None:
    replica, admin = await enabled()
    await person(replica, admin, "alice")
    assert not (await (await logged_in(replica, "alice", "pw of alice")).get("/v1/projects")).data
    replica.apply(LET_USERS_CREATE_ENVIRONMENTS)
    for _ in range(2):
        alice = await logged_in(replica, "alice", "pw of alice")
        rows = (await alice.get("/v1/projects")).data
        assert [row["name"] for row in rows] == ["alice-Default"]
    assert "setmembers" in rows[0]["actions"]
    members = (await alice.get(f"/v1/projects/{rows[0]['id']}/projectmembers")).data
    assert [(row["role"], row["externalId"]) for row in members] == [("owner", "1a7")]


async def test_environments_are_accounts_too_and_shown_as_projects() -> None:
    replica, admin = await enabled()
    user = await member(replica, admin, "mem", "member")
    own = (await user.get("/v1/identities")).data[0]["externalId"]
    await admin.make("/v1/projects", {"name": "secret"})
    seen = {(row["type"], row["id"]) for row in (await user.get("/v1/accounts")).data}
    assert seen == {("account", own), ("project", "1a5")}
    for caller, names in ((user, ["Default"]), (admin, ["Default", "secret"])):
        found = (await caller.get("/v1/accounts?kind=project")).data
        assert [row["name"] for row in found] == names
    [row] = (await admin.get("/v1/accounts?name=secret&removed_null=1")).data
    assert row["links"]["self"].endswith(f"/v1/projects/{row['id']}")
    changed = await admin.put(f"/v1/accounts/{row['id']}", {"description": "hush"})
    assert (changed.status, changed.body["type"], changed.body["description"]) == (200, "project", "hush")
    assert (await user.get(f"/v1/accounts/{row['id']}")).status == 404
    assert (await admin.get(f"/v1/identities/rancher_id:{row['id']}")).status == 404


async def test_session_without_a_project_changes_nothing_inside_of_one() -> None:
    replica, admin = await enabled()
    user = await member(replica, admin, "mem", "member")
    assert (await user.post("/v1/environments", {"name": "shop"})).status in (404, 405)
    assert (await user.post("/v1/accounts", {"name": "eve", "kind": "admin"})).status == 405
    assert (await user.post("/v1/localauthconfig", {"enabled": False})).status == 404
    assert (await user.post("/v1/projects/1a5/environments", {"name": "shop"})).status == 201
    assert (await user.get("/v1/projects/1a7/environments")).status == 403
    assert (await user.get("/v1/projects/zzz/environments")).status == 400


async def test_members_lose_sight_of_an_inactive_project_and_owners_keep_it() -> None:
    replica, admin = await enabled()
    mem = await member(replica, admin, "mem", "member")
    boss = await member(replica, admin, "boss", "owner")
    assert (await boss.post("/v1/projects/1a5/?action=deactivate")).status == 202
    assert (await mem.get("/v1/projects/1a5")).status == 404
    assert (await boss.get("/v1/projects/1a5")).body["state"] == "inactive"
    for client in (mem, boss, admin):
        assert (await client.get("/v1/projects/1a5/environments")).status == 403
    assert (await boss.post("/v1/projects/1a5/?action=activate")).status == 202
    assert (await mem.get("/v1/projects/1a5")).status == 200


async def test_members_must_have_an_owner() -> None:
    replica, admin = await enabled()
    number = await person(replica, admin, "alice")
    answer = await admin.post("/v1/projects/1a5/?action=setmembers", {"members": [{"externalId": number}]})
    assert (answer.status, answer.body["code"]) == (400, "InvalidFormat")


async def test_changing_a_password_needs_the_old_one_and_ends_sessions() -> None:
    replica, admin = await enabled()
    await person(replica, admin, "alice")
    alice = await logged_in(replica, "alice", "pw of alice")
    [password] = (await alice.get("/v1/passwords")).data
    url = f"/v1/passwords/{password['id']}/?action=changesecret"
    assert (await alice.post(url, {"oldSecret": "wrong", "newSecret": "new of alice"})).status == 400
    assert (await alice.post(url, {"oldSecret": "pw of alice", "newSecret": "new of alice"})).status in (200, 202)
    assert (await alice.get("/v1")).status == 401
    assert (await logged_in(replica, "alice", "new of alice")).token is not None


async def test_deactivated_account_is_out_with_its_session_and_keys() -> None:
    replica, admin = await enabled()
    number = await person(replica, admin, "alice")
    alice = await logged_in(replica, "alice", "pw of alice")
    made = await alice.make("/v1/apikeys", {"name": "mine"})
    key = Client(replica, key=(made["publicValue"], made["secretValue"]))
    assert made["accountId"] == number
    assert (await key.get("/v1/apikeys")).data[0]["id"] == made["id"]
    assert (await admin.post(f"/v1/accounts/{number}/?action=deactivate")).status == 202
    assert (await alice.get("/v1")).status == (await key.get("/v1")).status == 401
    assert (await Client(replica).post("/v1/token", {"code": "alice:pw of alice"})).status == 401


async def test_people_see_their_own_identity_and_find_others_by_name() -> None:
    replica, admin = await enabled()
    user = await member(replica, admin, "mem", "member")
    assert [row["login"] for row in (await user.get("/v1/identities")).data] == ["mem"]
    [found] = (await user.get("/v1/identities?name=roo")).data
    assert (found["id"], found["externalIdType"], found["login"]) == ("rancher_id:1a1", "rancher_id", "root")
    assert (await user.get("/v1/identities/rancher_id:1a1")).body["name"] == "The Admin"


async def test_administrator_sees_all_projects_only_when_it_asks() -> None:
    replica, admin = await enabled()
    replica.apply(LET_USERS_CREATE_ENVIRONMENTS)
    await person(replica, admin, "alice")
    await logged_in(replica, "alice", "pw of alice")
    assert [row["id"] for row in (await admin.get("/v1/projects")).data] == ["1a5"]
    assert [row["id"] for row in (await admin.get("/v1/projects?all=true")).data] == ["1a5", "1a8"]


async def test_administrator_views_as_another_role_and_nobody_else_does() -> None:
    replica, admin = await enabled()
    assert (await admin.post("/v1/environments?_role=readonly", {"name": "x"})).status == 405
    assert (await admin.get("/v1/schemas/setting?_role=user")).body["collectionMethods"] == ["GET"]
    user = await member(replica, admin, "mem", "readonly")
    assert (await user.post("/v1/projects/1a5/environments?_role=superadmin", {"name": "x"})).status == 405


async def test_settings_are_written_by_administrators_and_only_some_are_read_by_others() -> None:
    replica, admin = await enabled()
    assert (await admin.put("/v1/settings/api.host", {"value": "http://h1"})).body["activeValue"] == "http://h1"
    made: Any = await admin.make("/v1/settings", {"name": "my.own", "value": "x"})
    assert (made["id"], made["source"], made["inDb"]) == ("1s!my.own", "Database", True)
    assert (await admin.put("/v1/settings/api.security.enabled", {"value": "false"})).status == 422
    user = await member(replica, admin, "mem", "member")
    assert (await user.get("/v1/settings/api.host")).body["value"] == "http://h1"
    assert (await user.get("/v1/settings/my.own")).status == 404
    assert (await user.put("/v1/settings/api.host", {"value": "x"})).status == 405


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *((QUOTA, text) for text in ("1 GB", "1.5", "-1", "６４")),
        *(("api.host", text) for text in ("http://h1 ", "h1 8080", "ftp://h1", "h1?x", "h1：8080")),
    ],
)
async def test_setting_that_would_have_no_effect_is_refused(name: str, value: str) -> None:
    root = Client(FakeReplica(), is_local=True)
    assert (await root.put(f"/v1/settings/{name}", {"value": value})).body["fieldName"] == "value"
    assert (await root.ask("POST", "/v1/settings", {"name": name, "value": value})).status == 422


async def test_keys_that_were_there_before_go_on_working() -> None:
    replica = FakeReplica()
    root = Client(replica, is_local=True)
    admins, environments = await root.make("/v1/apikeys", {}), await root.make("/v1/projects/1a5/apikeys", {})
    await root.make("/v1/localauthconfig", ENABLE)
    for made in (admins, environments):
        key = Client(replica, key=(made["publicValue"], made["secretValue"]))
        assert (await key.get("/v1/projects")).data[0]["id"] == "1a5"
    assert (await root.get("/v1/accounts")).status == 200


async def test_key_that_a_restricted_member_makes_may_do_no_more_than_its_maker() -> None:
    replica, admin = await enabled()
    replica.apply(ALLOW_HOST_PRIVILEGES)
    restricted, plain = await member(replica, admin, "res", "restricted"), await member(replica, admin, "mem", "member")
    host = f"/v1/hosts/1h{admit(replica, 1)}"
    for maker, status in ((restricted, 405), (plain, 200)):
        made = await maker.make("/v1/projects/1a5/apikeys", {})
        key = Client(replica, key=(made["publicValue"], made["secretValue"]))
        assert (await key.put(host, {"name": "h1"})).status == status
        again = await key.make("/v1/apikeys", {})
        successor = Client(replica, key=(again["publicValue"], again["secretValue"]))
        assert (await successor.put(host, {"name": "h1"})).status == status


async def test_owner_of_a_project_gets_no_join_token_and_is_told_whom_to_ask() -> None:
    """A new user gets a project; with a host in it, they would administer the cluster."""
    replica, admin = await enabled()
    replica.apply(LET_USERS_CREATE_ENVIRONMENTS)
    await person(replica, admin, "ann")
    ann = await logged_in(replica, "ann", "pw of ann")
    (project,) = (await ann.get("/v1/projects")).data
    scope = f"/v1/projects/{project['id']}"
    made = await ann.make(f"{scope}/apikeys", {})
    assert "registrationTokens" not in project["links"]
    for caller in (ann, Client(replica, key=(made["publicValue"], made["secretValue"]))):
        for url in (f"{scope}/registrationtokens", f"{scope}/schemas/registrationtoken"):
            refused = await caller.get(url)
            assert (refused.status, "ask one" in refused.body["detail"]) == (404, True)
        assert (await caller.post(f"{scope}/registrationtokens", {})).status == 404
    assert not replica.state.tokens
    assert (await admin.post(f"{scope}/registrationtokens", {})).status == 201
    assert (await ann.get(f"{scope}/registrationtokens/1c4")).status == 404


async def test_member_who_was_removed_does_not_return_when_clients_save_what_they_read() -> None:
    replica, admin = await enabled()
    mem, boss = await person(replica, admin, "mem"), await person(replica, admin, "boss")
    act, url = "/v1/projects/1a5/?action=setmembers", "/v1/projects/1a5/projectmembers"
    owner = {"externalId": boss, "externalIdType": "rancher_id", "role": "owner"}
    await admin.post(act, {"members": [owner, {"externalId": mem, "role": "member"}]})
    assert (await admin.post(act, {"members": [owner]})).status < 300
    read = [(await admin.get(each)).data for each in (url, "/v1/projectmembers")]
    read.append((await admin.get("/v1/projects/1a5?include=projectMembers")).body["projectMembers"])
    assert [[row["externalId"] for row in rows] for rows in read] == [[boss]] * 3
    assert (await admin.post(act, {"members": read[0]})).status < 300
    assert [row["externalId"] for row in (await admin.get(url)).data] == [boss]


async def test_administrators_key_lists_all_projects_while_access_control_is_off() -> None:
    """Also one that belongs to an account, which is a member of none."""
    replica = FakeReplica(open_access=True)
    admin = Client(replica)
    for body in ({}, {"accountId": "1a1"}):
        made = await admin.make("/v1/apikeys", body)
        client = Client(replica, key=(made["publicValue"], made["secretValue"]))
        assert [row["id"] for row in (await client.get("/v1/projects")).data] == ["1a5"]


@pytest.mark.parametrize(
    ("weak", "code"), [("x", "MinLengthExceeded"), ("7 chars", "MinLengthExceeded"), ("Margaret", "InvalidOption")]
)
async def test_weak_password_is_refused_on_every_way_in(weak: str, code: str) -> None:
    replica = FakeReplica(open_access=True)
    root = Client(replica, is_local=True)

    async def check_refused(client: Client, url: str, field: str, **more: Any) -> None:
        before = replica.state
        answer = await client.post(url, {**more, field: weak})
        assert (answer.status, answer.body["code"], answer.body["fieldName"]) == (422, code, field)
        assert replica.state is before

    for enabled in (True, None):
        await check_refused(root, "/v1/localauthconfig", "password", username="margaret", enabled=enabled)
    await root.make("/v1/localauthconfig", ENABLE)
    login = {"accountId": (await root.make("/v1/accounts", {}))["id"], "publicValue": "margaret"}
    await check_refused(root, "/v1/passwords", "secretValue", **login)
    change = (await root.make("/v1/passwords", {**login, "secretValue": "8 chars!"}))["actions"]["changesecret"]
    await check_refused(root, change, "newSecret", oldSecret="-")
    await check_refused(await logged_in(replica, "margaret", "8 chars!"), change, "newSecret", oldSecret="8 chars!")


async def test_setting_allows_weak_passwords_and_they_outlast_it() -> None:
    replica = FakeReplica(open_access=True)
    root, weak = Client(replica, is_local=True), {**ENABLE, "password": "root"}
    for senseless in ("0", "-1", "few", "129"):
        assert (await root.put(f"/v1/settings/{MIN_LENGTH}", {"value": senseless})).status == 422
    await root.put(f"/v1/settings/{MIN_LENGTH}", {"value": "1"})
    await root.make("/v1/localauthconfig", weak)
    await root.delete(f"/v1/settings/{MIN_LENGTH}")
    await logged_in(replica, "root", "root")
    await root.make("/v1/localauthconfig", weak)
    assert (await root.post("/v1/localauthconfig", {**weak, "password": "other"})).status == 422


async def test_environment_counts_for_the_account_that_made_it() -> None:
    replica, admin = await enabled()
    replica.apply(LET_USERS_CREATE_ENVIRONMENTS)
    number = await person(replica, admin, "alice")
    alice = await logged_in(replica, "alice", "pw of alice")
    await alice.make("/v1/projects", {"name": "gift", "members": [{"externalId": "1a1", "role": "owner"}]})
    made = [row.name for row in replica.state.environments.values() if f"1a{row.creator}" == number]
    assert made == ["alice-Default", "gift"]
