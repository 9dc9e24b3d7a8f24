"""Logins through a provider: setting it up, accounts, groups, site access, and how access ends."""

from functools import partial
from threading import Event, Semaphore
from typing import Any

import msgspec
import pytest
import trio
import trio.testing
from trio.testing import MockClock

from node.auth.access import Credentials, authenticate_caller, reauthenticate
from node.auth.approvals import request_of
from node.auth.providers.calls import THREADS_PER_LANE, VALID_MS
from node.auth.providers.confirmations import RENEW_MS, AccountConfirmer
from node.auth.providers.kinds import KINDS
from node.auth.providers.provider import ProviderError, ProviderIdentity
from node.commands import AdmitPerson, ConfirmPerson
from node.model import ExternalIdentity
from node.plan.leader.quotas.limits import Quotas, reserve_quota
from node.plan.leader.quotas.usage import QuotaUsage
from node.state.site_access import active_provider
from node.state.tables.login_providers import MAX_IDENTITIES
from protocol.seal import public_of
from tests.fakes.directory import OPS, SERVICE_PASSWORD, FakeDirectory
from tests.fakes.replica import FakeReplica
from tests.fakes.sealed import PRIVATE
from tests.fakes.states import LET_USERS_CREATE_ENVIRONMENTS, admit
from tests.node.api.client import Answer, Client

CONFIG = "/v1/openldapconfigs"
SETTINGS = {
    "server": "ldap.example.com",
    "domain": "dc=example,dc=com",
    "serviceAccountUsername": "cn=corral",
    "accessMode": "unrestricted",
}
LOCAL_PASSWORD = "a long local password"
GROUP = {"externalIdType": OPS.type, "externalId": OPS.id}


class Office:
    """A cluster with access control, and a directory with ada, and with bob of the group ops."""

    def __init__(self, replica: FakeReplica) -> None:
        self.replica, self.directory = replica, FakeDirectory()
        self.directory.add("ada")
        self.directory.add("bob", OPS)
        self.root, self.stranger = self.client(is_local=True), self.client()
        self.access = self.stranger.api.callers.node.access

    def client(self, **credentials: Any) -> Client:
        client = Client(self.replica, **credentials)
        client.api.callers.node.access.providers.make = self.directory.make
        return client

    async def draft(self, **more: Any) -> Answer:
        return await self.root.post(CONFIG, {**SETTINGS, "serviceAccountPassword": SERVICE_PASSWORD, **more})

    async def set_up(self, **more: Any) -> Client:
        assert (await self.draft(**more)).status == 201
        return self.client(token=(await self.root.make("/v1/token", {"code": "ada:ada", "setUp": True}))["jwt"])

    async def try_login(self, login: str, **more: Any) -> Answer:
        return await self.stranger.post("/v1/token", {"code": f"{login}:{login[::-1]}", **more})

    async def log_in(self, login: str) -> tuple[Client, Client]:
        """Return clients with a session and with a key."""
        answer = await self.try_login(login)
        assert answer.status == 201, answer.body
        session = self.client(token=answer.body["jwt"])
        key = await session.make("/v1/apikeys", {})
        return session, self.client(key=(key["publicValue"], key["secretValue"]))

    async def add_local_admin(self) -> None:
        await self.root.make("/v1/localauthconfigs", {"enabled": True, "username": "root", "password": LOCAL_PASSWORD})

    async def add_member(self, who: dict[str, str], role: str) -> None:
        answer = await self.root.post("/v1/projects/1a5?action=changemember", {**who, "role": role})
        assert answer.status < 300, answer.body

    async def confirm(self) -> AccountConfirmer:
        replica, provider = self.replica, active_provider(self.replica.state)
        assert provider is not None
        assert replica.consensus.leader is not None
        confirmations = AccountConfirmer(replica.consensus.leader, replica, self.access.providers, replica.now_ms)
        await confirmations.confirm_all(provider)
        return confirmations


@pytest.fixture
def office() -> Office:
    replica = FakeReplica()
    replica.apply(msgspec.structs.replace(admit(1), seal_key=public_of(PRIVATE)))
    return Office(replica)


async def statuses(*clients: Client, target: str = "/v1/projects") -> list[int]:
    return [(await client.get(target)).status for client in clients]


async def test_only_an_administrators_login_turns_a_draft_on(office: Office) -> None:
    await office.add_local_admin()
    draft = await office.draft()
    assert (draft.body["enabled"], draft.body["serviceAccountPassword"]) == (False, None)
    assert (await office.draft(enabled=True)).status == 409
    assert (await office.try_login("bob", authProvider="openldapconfig")).status == 401
    assert (await office.try_login("bob", setUp=True)).status == 403
    assert (await office.root.post("/v1/token", {"code": "ada:wrong", "setUp": True})).status == 401
    assert active_provider(office.replica.state) is None

    ada = await office.set_up()
    token = (await ada.get("/v1/token")).body["data"][0]
    assert (token["authProvider"], token["userType"], token["user"]) == ("openldapconfig", "admin", "ada")
    assert (await office.try_login("bob")).body["userType"] == "user"
    seen = msgspec.msgpack.encode((office.replica.state, office.root.audited, (await ada.get(CONFIG)).body))
    assert SERVICE_PASSWORD.encode() not in seen


async def test_a_user_cannot_use_a_draft_beside_the_active_provider(office: Office) -> None:
    await office.set_up()
    await office.draft(server="other.example.com")
    bob, _ = await office.log_in("bob")
    assert (await bob.post("/v1/token", {"code": "bob:bob", "setUp": True})).status == 403
    assert (await bob.get(CONFIG)).status == 404
    assert (await office.root.get(CONFIG)).body["data"][0]["server"] == SETTINGS["server"]


async def test_the_secret_is_not_sent_to_another_server_and_the_failing_step_is_named(office: Office) -> None:
    await office.set_up()
    assert (await office.root.post(CONFIG, SETTINGS)).status == 201
    answer = await office.root.post(CONFIG, {**SETTINGS, "server": "evil.example.com"})
    assert (answer.body["code"], answer.body["fieldName"], office.directory.secret) == ("ProviderFailed", "bind", "")


@pytest.mark.tier(2)
async def test_local_logins_work_while_the_directory_hangs_and_it_never_sees_them(office: Office) -> None:
    await office.set_up()
    await office.add_local_admin()
    office.directory.hangs_until, office.directory.passwords_seen = Event(), []
    answers = []

    async def wait_for(login: str) -> None:
        answers.append((await office.try_login(login)).status)

    async with trio.open_nursery() as nursery:
        for number in range(THREADS_PER_LANE + 2):
            nursery.start_soon(wait_for, f"user{number}")
        while len(office.directory.passwords_seen) < THREADS_PER_LANE:
            await trio.sleep(0.01)
        local = await office.stranger.post("/v1/token", {"code": f"root:{LOCAL_PASSWORD}"})
        assert (local.status, answers, len(office.directory.passwords_seen)) == (201, [], THREADS_PER_LANE)
        office.directory.hangs_until.set()
    assert LOCAL_PASSWORD not in office.directory.passwords_seen


async def test_guessing_is_slowed_down_however_the_login_is_spelled(office: Office) -> None:
    await office.set_up()
    codes = [f"{' ' * number}Bob:wrong" for number in range(7)]
    assert [(await office.stranger.post("/v1/token", {"code": code})).status for code in codes][-1] == 429
    assert (await office.stranger.post("/v1/token", {"code": "ada:"})).status == 401
    assert "" not in office.directory.passwords_seen


async def test_accounts_follow_the_id_and_the_server_but_not_the_name(office: Office) -> None:
    await office.set_up()
    await office.add_member(GROUP, "member")
    first, (bob, key) = (await office.try_login("bob")).body["accountId"], await office.log_in("bob")
    office.directory.add("robert", OPS, id="id-bob")
    office.directory.add("bob", id="another")
    assert (await office.try_login("robert")).body["accountId"] == first
    assert (await office.try_login("bob")).body["accountId"] != first

    await office.set_up(domain="dc=other,dc=com")
    assert await statuses(bob, key) == [401, 401]
    assert (await office.try_login("robert")).body["accountId"] != first
    robert, _ = await office.log_in("robert")
    assert await statuses(robert, target="/v1/projects/1a5/hosts") == [403]
    await office.add_member(GROUP, "member")
    assert await statuses(robert, target="/v1/projects/1a5/hosts") == [200]


async def test_the_strongest_role_wins_and_ends_with_the_group(office: Office) -> None:
    await office.set_up()
    await office.add_member(GROUP, "member")
    await office.add_member({"externalIdType": "openldap_user", "externalId": "id-bob"}, "readonly")
    bob, _ = await office.log_in("bob")
    assert (await bob.post("/v1/projects/1a5/environments", {"name": "one"})).status == 201
    office.directory.add("bob")
    await office.confirm()
    assert (await bob.post("/v1/projects/1a5/environments", {"name": "two"})).status == 405


async def test_restricted_site_access_is_not_kept_by_an_environment_of_ones_own(office: Office) -> None:
    ada = await office.set_up(accessMode="restricted")
    office.replica.apply(LET_USERS_CREATE_ENVIRONMENTS)
    assert (await office.try_login("bob")).status == 403
    assert len(office.replica.state.external_accounts) == 1
    await ada.make(CONFIG, {**SETTINGS, "enabled": True, "accessMode": "restricted", "allowedIdentities": [GROUP]})
    bob, key = await office.log_in("bob")
    await bob.make("/v1/projects", {"name": "mine"})
    office.directory.add("bob")
    await office.confirm()
    assert await statuses(bob, key, ada) == [401, 401, 200]
    await office.add_member({"externalIdType": "openldap_user", "externalId": "id-bob"}, "readonly")
    assert await statuses(key) == [200]


async def test_who_is_disabled_loses_sessions_keys_and_sockets(autojump_clock: MockClock, office: Office) -> None:
    await office.set_up()
    bob, key = await office.log_in("bob")
    replica = office.replica
    caller = authenticate_caller(Credentials(token=bob.token), replica.state, office.access.keys, replica.now)
    door = {"accountId": f"1a{caller.account_id}", "publicValue": "door", "secretValue": LOCAL_PASSWORD}
    assert [(await each.post("/v1/passwords", door)).status for each in (bob, office.root)] == [403, 409]
    del office.directory.people["bob"]
    await office.confirm()
    assert await statuses(bob, key) == [401, 401]
    assert (caller.kind, reauthenticate(caller, replica.state, replica.now).kind) == ("user", "anonymous")
    office.directory.add("bob")
    await office.confirm()
    assert await statuses(bob, key) == [401, 200]


async def test_an_outage_ends_access_in_time_and_deletes_nothing(office: Office) -> None:
    await office.set_up()
    _, key = await office.log_in("bob")
    before = office.replica.state
    await office.confirm()
    office.directory.failure = ProviderError("connection", "ldap.example.com refuses")
    office.replica.now += RENEW_MS + 1000
    assert "connection" in (await office.confirm()).part.alarms()[0]
    refused = await office.try_login("bob")
    assert (refused.status, "example.com" in str(refused.body), await statuses(key)) == (503, False, [200])
    office.replica.now += VALID_MS - RENEW_MS
    assert await statuses(key) == [401]
    assert office.replica.state is before
    office.directory.failure = None
    await office.confirm()
    assert await statuses(key) == [200]


async def test_a_token_is_sealed_and_a_late_verdict_does_not_undo_a_login(office: Office) -> None:
    await office.set_up()
    office.directory.add("bob", token="refresh me")
    await office.log_in("bob")
    row = max(office.replica.state.external_accounts.values(), key=lambda each: each.id)
    assert office.access.providers.token_of(row) == "refresh me"
    assert b"refresh me" not in msgspec.msgpack.encode(office.replica.state)
    office.replica.now += 1000
    bob, _ = await office.log_in("bob")
    await office.replica.submit(ConfirmPerson(id=row.id, before=row.confirmed_until, identity=row.identity, valid_ms=0))
    assert await statuses(bob) == [200]
    assert (await bob.delete("/v1/token?all=true")).status == 200
    assert await statuses(bob) == [401]


async def test_turning_it_off_ends_access_but_locks_no_one_out(office: Office) -> None:
    ada, disable = await office.set_up(), f"{CONFIG}/openldapconfig?action=disable"
    bob, key = await office.log_in("bob")
    assert (await ada.post(disable)).status == 409
    await office.add_local_admin()
    assert (await ada.post(disable)).body["enabled"] is False
    assert await statuses(ada, bob, key, office.stranger) == [401] * 4
    assert (await office.try_login("bob")).status == 401
    assert (await office.stranger.post("/v1/token", {"code": f"root:{LOCAL_PASSWORD}"})).status == 201


async def test_people_and_groups_are_found_but_not_with_an_environments_key(office: Office) -> None:
    ada = await office.set_up()
    found = (await ada.get("/v1/identities?name=op")).body["data"]
    assert [(each["id"], each["user"]) for each in found] == [("openldap_group:g-1", False)]
    assert (await ada.get("/v1/identities/openldap_user:id-bob")).body["login"] == "bob"
    key = await ada.make("/v1/projects/1a5/apikeys", {})
    assert not (await office.client(key=(key["publicValue"], key["secretValue"])).get("/v1/identities?name=op")).body[
        "data"
    ]
    office.directory.failure = ProviderError("connection", "down")
    assert [each["login"] for each in (await ada.get("/v1/identities?name=ada")).body["data"]] == ["ada"]


async def test_groups_ids_and_new_accounts_are_bounded(office: Office) -> None:
    await office.set_up()
    office.directory.add(
        "bob", *(ProviderIdentity(OPS.type, str(number), "g" * 999) for number in range(MAX_IDENTITIES + 9))
    )
    office.directory.add("eve", id="x" * 256)
    assert len((await office.try_login("bob")).body["identities"]) == 2 + MAX_IDENTITIES
    assert (await office.try_login("eve")).body["code"] == "MaxLengthExceeded"

    state, provider = office.replica.state, active_provider(office.replica.state)
    assert provider is not None
    full, usage = Quotas(cluster_rows={"accounts": len(state.accounts)}), QuotaUsage()
    usage.follow(state, ())
    for who, has_room in (("id-bob", True), ("id-new", False)):
        identity = ExternalIdentity(type="openldap_user", id=who)
        login = AdmitPerson(uuid="u", provider_id=provider.id, identity=identity, valid_ms=1)
        assert (reserve_quota(usage, state, login, quotas=full) is None) == has_room


async def test_a_local_user_cannot_take_the_login_of_a_person_of_the_directory(office: Office) -> None:
    await office.set_up()
    eve = {"accountId": (await office.root.make("/v1/accounts", {}))["id"], "secretValue": LOCAL_PASSWORD}
    await office.root.make("/v1/passwords", {**eve, "publicValue": "eve"})
    session = office.client(token=(await office.stranger.make("/v1/token", {"code": f"eve:{LOCAL_PASSWORD}"}))["jwt"])
    await session.post("/v1/passwords", {"publicValue": "ada", "secretValue": LOCAL_PASSWORD})
    assert (await office.try_login("ada")).status == 201


async def test_a_login_is_audited_as_who_has_logged_in_whatever_name_was_sent(office: Office) -> None:
    await office.set_up()
    await office.add_local_admin()
    bob, _ = await office.log_in("bob")
    await bob.make("/v1/loginapprovals", {"request": request_of("secret")})
    token = await office.stranger.make("/v1/token", {"approvalSecret": "secret", "code": "root:"})
    assert (office.stranger.audited[-1].who, office.stranger.audited[-1].resource_id) == ("bob", token["accountId"])


async def test_an_environments_key_cannot_list_the_people_who_have_logged_in(office: Office) -> None:
    key = await (await office.set_up()).make("/v1/projects/1a5/apikeys", {})
    client = office.client(key=(key["publicValue"], key["secretValue"]))
    assert (await client.get("/v1/identities?name=ada")).body["data"] == []


async def test_a_stranger_whom_only_the_provider_knows_writes_nothing_to_the_log(office: Office) -> None:
    await office.set_up(accessMode="restricted")
    before = len(office.replica.submitted)
    assert ((await office.try_login("bob")).status, len(office.replica.submitted)) == (403, before)
    await office.add_member(GROUP, "readonly")
    assert (await office.try_login("bob")).status == 201


@pytest.mark.tier(2)
async def test_a_flood_from_one_address_does_not_keep_others_from_the_provider(office: Office) -> None:
    await office.set_up()
    provider, calls, answers = active_provider(office.replica.state), office.access.providers, Semaphore(0)
    assert provider is not None
    async with trio.open_nursery() as nursery:
        for _ in range(3 * THREADS_PER_LANE):
            nursery.start_soon(
                partial(calls.call, provider, "login", lambda each: answers.acquire(), address="192.0.2.1")
            )
        await trio.testing.wait_all_tasks_blocked()
        try:
            calls.timeout = 30
            async with trio.open_nursery() as other:
                other.start_soon(partial(calls.call, provider, "login", lambda each: None, address="198.51.100.1"))
                await trio.testing.wait_all_tasks_blocked()
                answers.release()
        finally:
            answers.release(3 * THREADS_PER_LANE)


@pytest.mark.parametrize("kind", KINDS)
async def test_new_provider_has_restricted_site_access(office: Office, kind: str) -> None:
    root = Client(office.replica, is_local=True)
    assert (await root.get(f"/v1/{kind}s/{kind}")).body["accessMode"] == "restricted"
    assert (await root.get(f"/v1/schemas/{kind}")).body["resourceFields"]["accessMode"]["default"] == "restricted"
