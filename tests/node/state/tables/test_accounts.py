"""Accounts, passwords, members, sessions and settings as commands make them."""

from typing import Any

import msgspec
import pytest

from node import commands as c
from node.auth.sessions import SESSION_MS, Session, account_of
from node.commands import AnyCommand
from node.model import ExternalIdentity, MemberRole, Refused, State
from node.state.apply import apply
from node.state.codec import decode_state, encode_state
from node.state.tables.accounts import MAX_PREFERENCES, MAX_REVOKED_SESSIONS, PROVIDER_SETTING
from node.state.tables.members import all_accounts, find_account, is_member, roles_in
from tests.fakes.states import done, found

TEN_YEARS_MS = 3652 * 86_400_000
ENABLE = c.EnableLocalAuth(uuid="p", member_uuid="m", login="root", name="The Admin", secret_hash="hash")


def refusal(state: State, command: AnyCommand) -> Refused:
    applied = apply(state, command, at=1000)
    assert isinstance(applied.result, Refused), applied.result
    assert applied.state is state
    return applied.result


def with_account(state: State, number: int = 7, **more: object) -> State:
    state = done(state, msgspec.structs.replace(c.CreateAccount(uuid=f"a{number}", name=f"n{number}"), **more))
    return done(state, c.CreatePassword(uuid=f"p{number}", account_id=number, login=f"l{number}", secret_hash="h"))


def member(number: int, role: str = "member") -> c.Member:
    return c.Member(uuid=f"m{number}{role}", external_id=f"1a{number}", role=role)  # type: ignore[arg-type]


def test_fixed_accounts_exist_without_rows_and_share_numbers_with_environments() -> None:
    state = found()
    assert [row.id for row in all_accounts(state)] == [1, 2, 3, 4, 6]
    state = done(state, c.CreateEnvironment(uuid="e", name="e"))
    state = done(state, c.CreateAccount(uuid="a"))
    assert (list(state.environments), list(state.accounts)) == ([5, 7], [8])


def test_state_written_before_there_were_accounts_opens() -> None:
    new = ("accounts", "passwords", "members", "settings", "ended_sessions", "recent")
    old = {key: value for key, value in msgspec.to_builtins(found()).items() if key not in new}
    old["cluster"]["ca"] = b"ca"
    state = decode_state(msgspec.msgpack.encode(old))
    assert done(state, c.CreateAccount(uuid="a")).accounts[7].kind == "user"


def test_enabling_gives_the_first_administrator_a_login_and_what_nobody_owns() -> None:
    state = done(done(found(), c.DisableLocalAuth()), c.CreateEnvironment(uuid="e", name="e"))
    state = done(state, ENABLE)
    admin = find_account(state, 1)
    assert admin is not None
    assert (admin.kind, admin.name) == ("admin", "The Admin")
    assert [row.login for row in state.passwords.values() if row.account_id == 1] == ["root"]
    assert (state.cluster.open_access, state.settings[PROVIDER_SETTING]) == (False, "localauthconfig")
    assert roles_in(state, 1, 5) == roles_in(state, 1, 7) == ["owner"]


def test_enabling_again_replaces_the_login_and_disabling_opens_everything() -> None:
    state = done(done(found(), ENABLE), msgspec.structs.replace(ENABLE, uuid="p2", login="boss", secret_hash="other"))
    living = [row for row in state.passwords.values() if row.removed is None]
    assert [(row.login, row.secret_hash) for row in living] == [("boss", "other")]
    state = done(state, c.DisableLocalAuth())
    assert state.cluster.open_access
    assert PROVIDER_SETTING not in state.settings


def test_last_administrator_cannot_be_taken_away_while_access_is_controlled() -> None:
    state = done(found(), ENABLE)
    password = next(iter(state.passwords))
    for command in (
        c.SetAccountState(id=1, state="inactive"),
        c.UpdateAccount(id=1, kind="user"),
        c.UpdatePassword(id=password, state="removed"),
    ):
        assert "last administrator" in refusal(state, command).message
    state = with_account(state, kind="admin")
    assert done(state, c.SetAccountState(id=1, state="inactive")).accounts[1].state == "inactive"
    assert refusal(state, c.SetAccountState(id=1, state="removed")).code == "Conflict"


def test_longest_confirmation_fits_into_a_snapshot() -> None:
    state = done(found(), c.DraftProvider(uuid="p", kind="githubconfig", settings="{}", realm="a"))
    person = ExternalIdentity(type="github_user", id="1")
    state = done(state, c.AdmitPerson(uuid="a", provider_id=1, identity=person, valid_ms=2**64 - 1, sets_up=True))
    assert decode_state(encode_state(state)).external_accounts == state.external_accounts


@pytest.mark.parametrize("has_local", [False, True])
def test_provider_needs_no_local_administrator_but_keeps_the_last_one(has_local: bool) -> None:
    state = done(found(), ENABLE) if has_local else found()
    state = done(state, c.DraftProvider(uuid="p", kind="githubconfig", settings="{}", realm="a"))
    person = ExternalIdentity(type="github_user", id="1")
    state = done(state, c.AdmitPerson(uuid="a", provider_id=1, identity=person, valid_ms=10**9, sets_up=True))
    last = 1 if has_local else max(state.external_accounts)
    assert "last administrator" in refusal(state, c.SetAccountState(id=last, state="inactive")).message
    if has_local:
        assert done(state, c.DisableProvider()).settings[PROVIDER_SETTING] == "localauthconfig"
    else:
        assert "no one could log in" in refusal(state, c.DisableProvider()).message


def test_logins_are_unique_without_case_and_free_again_after_removal() -> None:
    state = with_account(with_account(found()), 8)
    again = c.CreatePassword(uuid="x", account_id=8, login="L7", secret_hash="h")
    assert (refusal(state, again).code, refusal(state, again).field) == ("NotUnique", "publicValue")
    assert done(done(state, c.SetAccountState(id=7, state="removed")), again)
    assert refusal(state, msgspec.structs.replace(again, login="a:b")).code == "InvalidCharacters"


def test_account_that_is_removed_loses_passwords_keys_and_memberships() -> None:
    state = with_account(found())
    state = done(state, c.CreateApiKey(uuid="k", environment_id=None, account_id=7, public="AB", secret_hash=b"x"))
    state = done(state, c.SetMembers(environment_id=5, members=(member(7),)))
    state = done(state, c.SetAccountState(id=7, state="removed"))
    owned: list[Any] = [*state.passwords.values(), *state.api_keys.values(), *state.members.values()]
    assert all(row.state == "removed" for row in owned)
    assert refusal(state, c.SetAccountState(id=7, state="active")).code == "Conflict"
    assert done(state, c.SetAccountState(id=7, state="purged")).accounts[7].state == "purged"


def test_new_password_and_deactivation_end_sessions_and_a_rehash_does_not() -> None:
    state = with_account(found())
    password = next(iter(state.passwords))
    rehashed = done(state, c.SetPassword(id=password, old_hash="h", secret_hash="h2", is_same=True))
    assert rehashed.accounts[7].sessions == 0
    assert done(state, c.SetPassword(id=password, old_hash="h", secret_hash="h2")).accounts[7].sessions == 1
    assert refusal(rehashed, c.SetPassword(id=password, old_hash="h", secret_hash="h3")).code == "Conflict"
    assert done(state, c.SetAccountState(id=7, state="inactive")).accounts[7].sessions == 1


def test_setting_members_replaces_them_and_keeps_rows_that_stay() -> None:
    state = with_account(with_account(found()), 8)
    state = done(state, c.SetMembers(environment_id=5, members=(member(7, "owner"), member(8))))
    state = done(state, c.SetMembers(environment_id=5, members=(member(7, "owner"), member(8, "readonly"))))
    rows = [(row.id, row.external_id, row.role, row.state) for row in state.members.values()]
    assert rows == [
        (1, "1a7", "owner", "active"),
        (2, "1a8", "member", "removed"),
        (3, "1a8", "readonly", "active"),
    ]
    for bad, code in (
        (member(99), "InvalidReference"),
        (c.Member(uuid="x", external_id="1a07"), "InvalidReference"),
        (c.Member(uuid="x", external_id="1a" + "9" * 5000), "InvalidReference"),
        (c.Member(uuid="x", external_id="1a7", external_id_type="github_user"), "InvalidOption"),
    ):
        assert refusal(state, c.SetMembers(environment_id=5, members=(bad,))).code == code


def change(account: int, role: MemberRole | None) -> c.ChangeMember:
    return c.ChangeMember(environment_id=5, uuid=f"c{account}{role}", external_id=f"1a{account}", role=role)


def test_member_is_changed_without_a_word_about_the_others() -> None:
    state = with_account(with_account(with_account(found()), 8), 9)
    state = done(state, c.SetMembers(environment_id=5, members=(member(7, "owner"),)))
    # Two people at one moment, neither of whom knows what the other does.
    state = done(done(state, change(8, "member")), change(9, "readonly"))
    assert [roles_in(state, account, 5) for account in (7, 8, 9)] == [["owner"], ["member"], ["readonly"]]
    state = done(done(state, change(8, "restricted")), change(9, None))
    assert [roles_in(state, account, 5) for account in (7, 8, 9)] == [["owner"], ["restricted"], []]
    assert next(row.id for row in state.members.values() if row.external_id == "1a7") == 1


def test_environment_keeps_an_owner_whoever_changes_its_members() -> None:
    state = with_account(with_account(found()), 8)
    assert refusal(state, change(7, "member")).field == "role"
    assert "`node access-control enable`" in str(refusal(state, change(7, "member")))
    state = done(done(state, change(7, "owner")), change(8, "owner"))
    state = done(state, change(7, None))
    for last in (change(8, None), change(8, "member")):
        assert (refusal(state, last).code, refusal(state, last).field) == ("Conflict", "role")
    assert refusal(state, change(7, None)).field == "externalId"
    assert refusal(state, change(99, "member")).code == "InvalidReference"


def test_own_environment_is_made_once_under_a_free_name() -> None:
    state = done(with_account(found()), c.CreateEnvironment(uuid="e", name="L7-Default"))
    own = c.CreateOwnEnvironment(uuid="o", account_id=7, name="l7-Default", member_uuid="m")
    state = done(state, own)
    assert state.environments[9].name == "l7-Default-2"
    assert roles_in(state, 7, 9) == ["owner"]
    assert done(state, own).environments == state.environments
    assert not is_member(done(state, c.RemoveEnvironment(id=9)), 7)


@pytest.mark.parametrize("wrong", [-TEN_YEARS_MS, 0, TEN_YEARS_MS])
def test_session_that_was_ended_stays_so_whatever_the_leaders_clock_says(wrong: int) -> None:
    now = 3 * TEN_YEARS_MS
    state = with_account(found())
    for number, at in enumerate([now, now + wrong, now, now + wrong]):
        state = done(state, c.EndSession(session_id=f"s{number}", account_id=7, ends=now + SESSION_MS), at=at)
        account = state.accounts[7]
        for ended in range(number + 1):
            assert account_of(Session(7, account.sessions, f"s{ended}", now + SESSION_MS), state) is None


def test_sessions_of_nobody_take_no_room() -> None:
    assert done(found(), c.EndSession(session_id="s", account_id=99, ends=9000)).ended_sessions == {}


def test_ended_sessions_are_forgotten_once_their_account_is_purged() -> None:
    state = with_account(with_account(found()), 8)
    state = done(state, c.EndSession(session_id="old", account_id=7, ends=9000))
    state = done(state, c.SetAccountState(id=7, state="removed"))
    logins = [("passwords", row.id) for row in state.passwords.values() if row.account_id == 7]
    state = done(state, c.PurgeRows(rows=(*logins, ("accounts", 7))))
    assert 7 not in state.accounts
    state = done(state, c.EndSession(session_id="new", account_id=8, ends=9000))
    assert list(state.ended_sessions) == ["new"]


def test_ended_sessions_of_an_account_are_never_remembered_without_bound() -> None:
    state = done(with_account(found()), c.EndSession(session_id="new", account_id=7, ends=9000), at=3000)
    for number in range(MAX_REVOKED_SESSIONS):
        state = done(state, c.EndSession(session_id=f"s{number}", account_id=7, ends=9000), at=3000)
    assert state.ended_sessions == {}
    assert state.accounts[7].sessions == 1


def test_job_that_logs_out_each_day_ends_no_other_session_of_its_account() -> None:
    state, day = with_account(found()), 86_400_000
    for number in range(3 * MAX_REVOKED_SESSIONS):
        ends = number * day + 16 * 3_600_000
        state = done(state, c.EndSession(session_id=f"s{number}", account_id=7, ends=ends), at=number * day)
    assert state.accounts[7].sessions == 0
    assert f"s{number}" in state.ended_sessions


def test_login_that_is_tried_first_leaves_the_door_open_and_is_kept_with_its_sessions_when_it_closes() -> None:
    state = done(found(), c.DisableLocalAuth())
    state = done(state, msgspec.structs.replace(ENABLE, is_trial=True))
    assert (state.cluster.open_access, state.settings[PROVIDER_SETTING]) == (True, "localauthconfig")
    tried = find_account(state, 1)
    state = done(state, ENABLE)
    assert (state.cluster.open_access, find_account(state, 1), len(state.passwords)) == (False, tried, 1)
    state = done(state, msgspec.structs.replace(ENABLE, secret_hash="another"))
    assert state.accounts[1].sessions == 2
    assert [row.secret_hash for row in state.passwords.values() if row.removed is None] == ["another"]


def test_preferences_are_kept_for_each_account_within_a_bound() -> None:
    state = done(with_account(found()), c.SetPreference(account_id=7, name="theme", value="dark"))
    state = done(state, c.SetPreference(account_id=1, name="theme", value="light"))
    assert (state.accounts[7].preferences, state.accounts[1].preferences) == ({"theme": "dark"}, {"theme": "light"})
    much = c.SetPreference(account_id=7, name="much", value="x" * (MAX_PREFERENCES - len("themedarkmuch")))
    state = done(state, much)
    assert refusal(state, c.SetPreference(account_id=7, name="a", value="")).code == "MaxLimitExceeded"
    state = done(state, c.SetPreference(account_id=7, name="much", value=None))
    assert state.accounts[7].preferences == {"theme": "dark"}
    assert refusal(state, c.SetPreference(account_id=9, name="a", value="")).code == "InvalidReference"


def test_settings_are_set_and_dropped_but_not_those_that_follow_from_access_control() -> None:
    state = done(found(), c.SetSetting(name="api.host", value="http://h1"))
    assert state.settings == {"api.host": "http://h1"}
    assert done(state, c.SetSetting(name="api.host", value=None)).settings == {}
    assert refusal(state, c.SetSetting(name="api.security.enabled", value="false")).code == "InvalidOption"
