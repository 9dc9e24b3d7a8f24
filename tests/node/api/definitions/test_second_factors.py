"""Second factors and approvals of logins, through the API; two clients are two nodes with the same state."""

from base64 import b32encode
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from node.auth import totp
from node.auth.approvals import APPROVAL_MS, request_of
from node.commands import SetAccountState, SetPassword, TrySecondFactor
from node.model import RefusedError
from node.model.secret_purposes import totp_purpose
from node.state.secrets import purpose_of
from protocol.seal import public_of
from tests.fakes.replica import FakeReplica
from tests.fakes.sealed import PRIVATE
from tests.fakes.states import admit
from tests.node.api.client import Answer, Client

PASSWORD = "correct horse"


class Alice:
    """An account with a password and a session."""

    def __init__(self) -> None:
        self.replica = FakeReplica()
        self.replica.apply(replace(admit(1), seal_key=public_of(PRIVATE)))
        self.root = Client(self.replica, is_local=True)

    async def arrive(self, kind: str = "user") -> Alice:
        await self.root.make("/v1/localauthconfigs", {"enabled": True, "username": "root", "password": PASSWORD})
        self.id = (await self.root.make("/v1/accounts", {"name": "alice", "kind": kind}))["id"]
        login = {"accountId": self.id, "publicValue": "alice", "secretValue": PASSWORD}
        self.password = await self.root.make("/v1/passwords", login)
        self.client = await self.session()
        return self

    async def log_in(self, code: Any = None, password: str = PASSWORD) -> Answer:
        return await Client(self.replica).post("/v1/token", {"code": f"alice:{password}", "secondFactor": code})

    async def session(self, code: str | None = None) -> Client:
        return Client(self.replica, token=(await self.log_in(code)).body["jwt"])

    async def act(self, action: str, by: Client | None = None, **body: str) -> Answer:
        return await (by or self.client).post(f"/v1/secondfactors/{self.id}?action={action}", body)

    async def enable(self) -> list[str]:
        self.key = (await self.act("prepare")).body["secret"]
        answer = await self.act("enable", password=PASSWORD, secret=self.key, secondFactor=self.code())
        self.wait(30)
        return list(answer.body["recoveryCodes"])

    def code(self, steps: int = 0) -> str:
        return totp.code_at(self.key, self.replica.now_ms() // totp.STEP_MS + steps)

    def wait(self, seconds: float) -> None:
        self.replica.now += int(seconds * 1000)


def outcome(answer: Answer) -> tuple[int, str | None]:
    return answer.status, answer.body["code"]


@pytest.mark.parametrize(("seconds", "code"), [(59, "287082"), (1111111109, "081804"), (20000000000, "353130")])
def test_codes_are_those_of_the_rfc(seconds: int, code: str) -> None:
    key = b32encode(b"12345678901234567890").decode()
    assert totp.step_of(key, f"{code[:3]} {code[3:]}", seconds * 1000) == seconds // 30


async def test_enrolment_needs_password_and_code_and_ends_only_other_sessions() -> None:
    alice = await Alice().arrive()
    other, alice.key = await alice.session(), (await alice.act("prepare")).body["secret"]
    good = {"password": PASSWORD, "secret": alice.key, "secondFactor": alice.code()}
    assert outcome(await alice.act("enable", None, **{**good, "password": "guess"})) == (403, "PasswordWrong")
    assert outcome(await alice.act("enable", None, **{**good, "secondFactor": "é"})) == (403, "SecondFactorWrong")
    for secret in ("1" * 32, "A" * 16):
        assert (await alice.act("enable", None, **{**good, "secret": secret})).status == 422
    assert (await alice.act("enable", alice.root, **good)).status == 403
    assert (await alice.log_in()).status == 201
    codes = (await alice.act("enable", None, **good)).body["recoveryCodes"]
    assert [(await each.get("/v1/projects")).status for each in (alice.client, other)] == [200, 401]
    assert outcome(await alice.log_in(good["secondFactor"])) == (401, "SecondFactorWrong")
    kept = f"{alice.replica.state} {alice.client.audited}"
    assert "api.secondFactor.enable" in kept
    assert not [each for each in (alice.key, PASSWORD, *codes, codes[0].replace("-", "")) if each in kept]
    (row,) = alice.replica.state.second_factors.values()
    assert purpose_of(alice.replica.state, row) == totp_purpose(row.account_id)
    await alice.client.delete("/v1/token?all=true")
    assert (await alice.client.get("/v1/projects")).status == 401


async def test_login_tells_of_the_factor_only_after_the_password_and_each_code_works_once() -> None:
    alice = await Alice().arrive()
    recovery = (await alice.enable())[3]
    assert outcome(await alice.log_in(alice.code(), "guess")) == (401, "Unauthorized")
    assert outcome(await alice.log_in()) == (401, "SecondFactorRequired")
    assert (await alice.log_in(123456)).status == 422
    alice.wait(300)
    for code in (alice.code(-2), alice.code(2)):
        assert outcome(await alice.log_in(code)) == (401, "SecondFactorWrong")
    for code in (alice.code(-1), alice.code(1), recovery.upper()):
        assert [(await alice.log_in(code)).status for _ in range(2)] == [201, 401]
    assert (await alice.client.get(f"/v1/secondfactors/{alice.id}")).body["recoveryCodesLeft"] == 9


async def test_nodes_with_an_old_state_cannot_repeat_codes_or_guess_for_free() -> None:
    alice = await Alice().arrive()
    await alice.enable()
    (row,) = alice.replica.state.second_factors.values()
    for more in ({"step": row.step + 1}, {"recovery_hash": row.recovery_hashes[0]}, {}):
        command = TrySecondFactor(id=row.id, failures=0, **more)
        await alice.replica.submit(command)
        with pytest.raises(RefusedError):
            await alice.replica.submit(command)


async def test_guesses_wait_on_all_nodes_but_recovery_codes_do_not() -> None:
    alice = await Alice().arrive()
    codes = await alice.enable()
    for _ in range(totp.GUESSES.free):
        assert (await alice.log_in("guess")).status == 401
    for seconds in (1, 2, 4):
        assert (await alice.log_in(alice.code())).body["retryAfter"] == seconds
        alice.wait(seconds)
        assert (await alice.log_in("guess")).status == 401
    assert [(await alice.log_in(code)).status for code in (codes[0], alice.code())] == [201, 201]


async def test_new_password_and_disabling_need_a_code() -> None:
    alice = await Alice().arrive("admin")
    codes = await alice.enable()
    change = await alice.client.post(
        alice.password["actions"]["changesecret"], {"oldSecret": PASSWORD, "newSecret": "battery staple"}
    )
    assert outcome(change) == (403, "SecondFactorRequired")
    assert (await alice.act("reset")).status == 403
    assert (await alice.act("disable", password="guess", secondFactor=codes[0])).status == 403
    assert (await alice.act("disable", password=PASSWORD, secondFactor="guess")).status == 403
    assert (await alice.act("disable", password=PASSWORD, secondFactor=codes[0])).body["enabled"] is False
    assert (await alice.log_in()).status == 201


async def test_reset_and_removal_of_the_account_drop_the_factor() -> None:
    alice = await Alice().arrive()
    await alice.enable()
    assert [row["id"] for row in (await alice.client.get("/v1/secondfactors")).data] == [alice.id]
    assert (await alice.act("reset", alice.root)).status == 202
    assert (await alice.log_in()).status == 201
    await alice.enable()
    await alice.replica.submit(SetAccountState(id=int(alice.id[2:]), state="removed"))
    assert not alice.replica.state.second_factors


async def test_approval_gives_one_session_to_whoever_has_the_secret() -> None:
    alice = await Alice().arrive()
    stranger, approval = Client(alice.replica), {"request": request_of("secret")}

    async def poll(secret: str = "secret") -> Answer:
        return await stranger.post("/v1/token", {"approvalSecret": secret})

    key = await alice.client.make("/v1/apikeys", {})
    for client in (
        Client(alice.replica, key=(key["publicValue"], key["secretValue"])),
        alice.root,
        Client(alice.replica),
    ):
        assert (await client.post("/v1/loginapprovals", approval)).status in (401, 403)
    assert outcome(await poll()) == (400, "AuthorizationPending")
    await alice.client.make("/v1/loginapprovals", approval)
    assert (await poll(approval["request"])).status == 400
    token = (await poll()).body["jwt"]
    assert (await Client(alice.replica, token=token).get("/v1/token")).data[0]["user"] == "alice"
    assert (await poll()).status == 400
    assert [entry.who for entry in stranger.audited] == ["alice"]
    await alice.client.make("/v1/loginapprovals", approval)
    alice.wait(APPROVAL_MS / 1000)
    assert (await poll()).status == 400
    await alice.client.make("/v1/loginapprovals", approval)
    await alice.client.delete("/v1/token?all=true")
    assert (await poll()).status == 400


async def test_a_login_under_way_does_not_outlive_a_change_of_the_password() -> None:
    alice = await Alice().arrive()
    first, row = alice.replica.state.passwords.values()
    access = alice.root.api.callers.node.access

    async def change() -> None:
        while not len(access._throttle):
            await trio.lowlevel.checkpoint()
        alice.replica.apply(SetPassword(id=row.id, old_hash=row.secret_hash, secret_hash=first.secret_hash))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(change)
        session = await access.log_in(f"alice:{PASSWORD}", "192.0.2.1")
    assert (await Client(alice.replica, token=session.token).get("/v1/projects")).status == 401


async def test_a_session_alone_gives_an_account_with_a_second_factor_no_other_password() -> None:
    alice = await Alice().arrive()
    await alice.enable()
    assert (await alice.client.post("/v1/passwords", {"publicValue": "thief", "secretValue": PASSWORD})).status == 403


@pytest.mark.parametrize("end", ["logout", "deactivation"])
async def test_approval_ends_with_the_session_that_gave_it(end):
    alice = await Alice().arrive()
    await alice.client.make("/v1/loginapprovals", {"request": request_of("secret")})
    (account,) = (row for row in alice.replica.state.accounts.values() if row.approval)
    if end == "logout":
        await alice.client.delete("/v1/token")
    else:
        assert (await alice.root.post(f"/v1/accounts/1a{account.id}?action=deactivate")).status < 300
    assert (await Client(alice.replica).post("/v1/token", {"approvalSecret": "secret"})).status == 400
