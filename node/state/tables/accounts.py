"""Command handlers for accounts, passwords, sessions, access control and settings."""

import uuid
from collections.abc import Mapping
from unicodedata import ucd_3_2_0

import msgspec

from node.commands import (
    CreateAccount,
    CreatePassword,
    DisableLocalAuth,
    EnableLocalAuth,
    EndSession,
    SetAccountState,
    SetPassword,
    SetPreference,
    SetSetting,
    UpdateAccount,
    UpdatePassword,
)
from node.model import (
    ADMIN_ACCOUNT_ID,
    Account,
    ApiKey,
    Done,
    EndedSession,
    Environment,
    ExternalAccount,
    LoginProvider,
    Password,
    ProjectMember,
    RefusedError,
)
from node.model.casing import lowercase
from node.state.handlers import handles
from node.state.rules.configs import check_free_name
from node.state.site_access import active_provider, draft_provider, has_site_access
from node.state.tables.members import (
    account_member,
    add_member,
    find_account,
    is_fixed_account,
    live_account,
    remove_member_everywhere,
)
from node.state.tables.second_factors import drop_factor
from node.state.txn import Txn

MAX_REVOKED_SESSIONS = 64
"""Maximum number of revoked sessions stored per account.

At the limit, expired ones are dropped. If none has expired, all sessions of the account are revoked, which needs no
storage.
"""
EXPIRY_MARGIN_MS = 24 * 3600 * 1000
"""How long past its expiry a revoked session is kept at least, to allow for clock skew between hosts."""
MAX_SETTINGS = 1000
MAX_SETTING = 64 * 1024
"""Maximum length of one setting's value, in characters."""
MAX_PREFERENCES = 64 * 1024
"""Maximum total length of the names and values of one account's preferences, in characters."""
MAX_LOGIN = 255
"""Maximum length of a login name, in characters."""

PROVIDER_SETTING = "api.auth.provider.configured"
"""The setting that holds the kind of login provider in use; unset if none is configured."""
SECURITY_SETTING = "api.security.enabled"
"""The setting that tells clients whether access control is on."""
ACCESS_MODE_SETTING = "api.auth.local.access.mode"
READ_ONLY_SETTINGS = (PROVIDER_SETTING, SECURITY_SETTING)
"""Settings that access control writes; clients cannot set them."""
LOCAL_AUTH = "localauthconfig"
"""The value of PROVIDER_SETTING when users log in with passwords that the cluster stores itself."""


@handles(CreateAccount)
def create_account(txn: Txn, command: CreateAccount) -> Done:
    if command.name is not None:
        check_free_name(command.name, "account")
    row = txn.new_row(Account, command)
    txn.put(row)
    return Done("account", row.id)


def _existing(txn: Txn, account_id: int) -> Account:
    row = find_account(txn, account_id)
    if row is None or row.state == "purged":
        raise RefusedError("Not Found", f"there is no account 1a{account_id}: see `node account ls`")
    return row


@handles(UpdateAccount)
def update_account(txn: Txn, command: UpdateAccount) -> Done:
    row = _existing(txn, command.id)
    if row.removed is not None:
        raise RefusedError("Conflict", f"account 1a{row.id} is removed")
    if command.name:
        check_free_name(command.name, "account")
    if command.kind is not None and command.kind != row.kind:
        _check_not_essential(txn, row, "becomes a user")
    txn.put(
        msgspec.structs.replace(
            row,
            kind=row.kind if command.kind is None else command.kind,
            name=row.name if command.name is None else command.name,
            description=row.description if command.description is None else command.description,
        )
    )
    return Done("account", row.id)


def _check_not_essential(txn: Txn, row: Account, what: str) -> None:
    """Refuse a change that leaves no administrator who can log in, or that removes what Rancher's clients expect."""
    if is_fixed_account(row.id) and row.id != ADMIN_ACCOUNT_ID:
        raise RefusedError("Conflict", f"account 1a{row.id} is one of the cluster's own and stays as it is")
    if row.kind != "admin" or txn.settings.get(PROVIDER_SETTING) is None:
        return
    others = [each.account_id for each in txn.table(Password).values() if each.state == "active"]
    if row.id in txn.table(ExternalAccount):  # The last local one stays for when the provider is down.
        others += txn.table(ExternalAccount)
    for account in (find_account(txn, number) for number in others if number != row.id):
        is_admin = account is not None and (account.kind, account.state) == ("admin", "active")
        if is_admin and account is not None and has_site_access(txn, account, txn.at):
            return
    raise RefusedError(
        "Conflict", f"account 1a{row.id} is the last administrator who can log in: make another before it {what}"
    )


@handles(SetAccountState)
def set_account_state(txn: Txn, command: SetAccountState) -> Done:
    """Activate, deactivate, remove or purge an account. All but activation end its sessions.

    Removal also removes its passwords, API keys, memberships and second factor.
    """
    row = _existing(txn, command.id)
    if command.state == row.state:
        return Done("account", row.id)
    if (command.state == "purged") != (row.state == "removed"):
        raise RefusedError("Conflict", f"account 1a{row.id} is {row.state} and cannot become {command.state}")
    if command.state == "active":
        txn.put(msgspec.structs.replace(row, state="active"))
        return Done("account", row.id)
    _check_not_essential(txn, row, f"is {command.state}")
    if command.state == "removed":
        if is_fixed_account(row.id):
            raise RefusedError(
                "Conflict", f"account 1a{row.id} is one of the cluster's own and stays; it can be renamed"
            )
        _remove_dependent_rows(txn, row.id)
    removed = row.removed if command.state == "purged" else txn.at if command.state == "removed" else None
    txn.put(msgspec.structs.replace(row, state=command.state, removed=removed, sessions=row.sessions + 1))
    return Done("account", row.id)


def _remove_dependent_rows(txn: Txn, account_id: int) -> None:
    for password in list(txn.table(Password).values()):
        if password.account_id == account_id and password.removed is None:
            txn.put(msgspec.structs.replace(password, state="removed", removed=txn.at))
    for key in list(txn.table(ApiKey).values()):
        if key.account_id == account_id and key.removed is None:
            txn.put(msgspec.structs.replace(key, state="removed", removed=txn.at))
    remove_member_everywhere(txn, account_id)
    drop_factor(txn, account_id)
    if account_id in txn.table(ExternalAccount):
        txn.drop(ExternalAccount, account_id)


def end_sessions(txn: Txn, account_id: int) -> None:
    """Invalidate all sessions of an account by incrementing its session generation."""
    row = find_account(txn, account_id)
    if row is not None:
        txn.put(msgspec.structs.replace(row, sessions=row.sessions + 1))


def _is_printable(char: str) -> bool:
    """Like str.isprintable, but by Unicode 3.2: releases of Python know different characters, and all of them know
    these."""
    return char == " " or ucd_3_2_0.category(char)[0] not in "CZ"


def _check_login(txn: Txn, login: str, besides: int = 0) -> None:
    if not login.strip():
        raise RefusedError("MissingRequired", "the account needs a login", "publicValue")
    if len(login) > MAX_LOGIN:
        raise RefusedError("MaxLengthExceeded", f"a login has at most {MAX_LOGIN} characters", "publicValue")
    if ":" in login or not all(map(_is_printable, login)):
        raise RefusedError("InvalidCharacters", "a login holds printable characters and no colon", "publicValue")
    for other in txn.table(Password).values():
        if other.removed is None and lowercase(other.login) == lowercase(login) and other.account_id != besides:
            raise RefusedError("NotUnique", f"the login {login} is taken", "publicValue")


@handles(CreatePassword)
def create_password(txn: Txn, command: CreatePassword) -> Done:
    live_account(txn, command.account_id)
    if command.account_id in txn.table(ExternalAccount):
        raise RefusedError("Conflict", "this account logs in through the provider, and has no password", "accountId")
    _check_login(txn, command.login)
    row = txn.new_row(Password, command)
    txn.put(row)
    return Done("password", row.id)


def _existing_password(txn: Txn, password_id: int) -> Password:
    row = txn.table(Password).get(password_id)
    if row is None or row.removed is not None:
        raise RefusedError("Not Found", f"there is no password 1c{password_id}")
    return row


@handles(UpdatePassword)
def update_password(txn: Txn, command: UpdatePassword) -> Done:
    """Change the name, description or state of a password row. `set_password` changes the password itself.

    Deactivating or removing an active password ends the account's sessions.
    """
    row = _existing_password(txn, command.id)
    if command.state in ("inactive", "removed") and row.state == "active":
        account = find_account(txn, row.account_id)
        if account is not None:
            _check_not_essential(txn, account, "loses its password")
        end_sessions(txn, row.account_id)
    txn.put(
        msgspec.structs.replace(
            row,
            name=row.name if command.name is None else command.name,
            description=row.description if command.description is None else command.description,
            state=row.state if command.state is None else command.state,
            removed=txn.at if command.state == "removed" else None,
        )
    )
    return Done("password", row.id)


@handles(SetPassword)
def set_password(txn: Txn, command: SetPassword) -> Done:
    """Replace a password's hash, and end the account's sessions unless the same password was only rehashed."""
    row = _existing_password(txn, command.id)
    if row.secret_hash != command.old_hash:
        raise RefusedError("Conflict", "the password was changed meanwhile: try again with the new one")
    txn.put(msgspec.structs.replace(row, secret_hash=command.secret_hash))
    if not command.is_same:
        end_sessions(txn, row.account_id)
    return Done("password", row.id)


@handles(EnableLocalAuth)
def enable_local_auth(txn: Txn, command: EnableLocalAuth) -> Done:
    """Turn access control on, and replace the built-in administrator's name, login and password.

    That account is activated, and becomes the owner of every environment without one. With `command.is_trial` the login
    is set up for testing, but authentication is not yet required.
    """
    check_free_name(command.name, "account")
    _check_login(txn, command.login, besides=ADMIN_ACCOUNT_ID)
    account = find_account(txn, ADMIN_ACCOUNT_ID)
    assert account is not None
    txn.put(msgspec.structs.replace(account, name=command.name, kind="admin", state="active", removed=None))
    _set_only_login(txn, command)
    assign_missing_owners(txn, command.member_uuid)
    if not command.is_trial:
        txn.set_cluster(msgspec.structs.replace(txn.cluster, open_access=False))
    txn.set_setting(PROVIDER_SETTING, LOCAL_AUTH if (provider := active_provider(txn)) is None else provider.kind)
    txn.set_setting(ACCESS_MODE_SETTING, command.access_mode)
    return Done("account", ADMIN_ACCOUNT_ID)


def _set_only_login(txn: Txn, command: EnableLocalAuth) -> None:
    """Replace the first administrator's login. If it is unchanged, sessions stay valid, such as that of a trial."""
    had = [row for row in txn.table(Password).values() if row.account_id == ADMIN_ACCOUNT_ID and row.removed is None]
    wanted = (command.login, command.secret_hash, "active")
    if [(row.login, row.secret_hash, row.state) for row in had] == [wanted]:
        return
    for old in had:
        txn.put(msgspec.structs.replace(old, state="removed", removed=txn.at))
    end_sessions(txn, ADMIN_ACCOUNT_ID)
    create_password(
        txn,
        CreatePassword(
            uuid=command.uuid, account_id=ADMIN_ACCOUNT_ID, login=command.login, secret_hash=command.secret_hash
        ),
    )


def assign_missing_owners(txn: Txn, seed: str, account_id: int = ADMIN_ACCOUNT_ID) -> None:
    """Make `account_id` the owner of every environment that has no owner.

    Such environments were created before there were accounts. The uuids of the new memberships are derived from `seed`,
    so that they are equal on all hosts.
    """
    owned = {
        row.environment_id for row in txn.table(ProjectMember).values() if row.role == "owner" and row.removed is None
    }
    for environment in list(txn.table(Environment).values()):
        if environment.removed is not None or environment.id in owned:
            continue
        member = account_member(account_id, str(uuid.uuid5(uuid.NAMESPACE_URL, f"{seed}/{environment.id}")), "owner")
        add_member(txn, environment.id, member)


@handles(DisableLocalAuth)
def disable_local_auth(txn: Txn, command: DisableLocalAuth) -> Done:
    """Turn access control off altogether, including any external login provider."""
    txn.set_cluster(msgspec.structs.replace(txn.cluster, open_access=True))
    txn.set_setting(PROVIDER_SETTING, None)
    retire_provider(txn)
    return Done("account", ADMIN_ACCOUNT_ID)


def retire_provider(txn: Txn) -> None:
    """Disable the active external login provider, if any, and keep its configuration as the draft.

    An earlier draft is deleted. The provider gets a new uuid, so that login tickets issued for it cannot be reused.
    """
    if (row := active_provider(txn)) is None:
        return
    if (draft := draft_provider(txn)) is not None:
        txn.drop(LoginProvider, draft.id)
    txn.put(msgspec.structs.replace(row, state="draft", uuid=str(uuid.uuid5(uuid.NAMESPACE_URL, row.uuid))))


@handles(EndSession)
def end_session(txn: Txn, command: EndSession) -> Done:
    """Revoke one session, or all sessions of the account if there is no room to record it; see MAX_REVOKED_SESSIONS.

    The record stays for as long as there is room, since a wrong clock could make an expired session valid again.
    """
    if find_account(txn, command.account_id) is None:
        return Done("account", command.account_id)  # The account's sessions are invalid anyway.
    ended = {key: row for key, row in txn.ended_sessions.items() if find_account(txn, row.account_id) is not None}
    if _count_ended(ended, command.account_id) >= MAX_REVOKED_SESSIONS:
        ended = {
            key: row
            for key, row in ended.items()
            if row.account_id != command.account_id or row.ends + EXPIRY_MARGIN_MS > txn.at
        }
    if _count_ended(ended, command.account_id) >= MAX_REVOKED_SESSIONS:
        ended = {key: row for key, row in ended.items() if row.account_id != command.account_id}
        end_sessions(txn, command.account_id)
    else:
        ended[command.session_id] = EndedSession(account_id=command.account_id, ends=command.ends)
    txn.set_ended_sessions(ended)
    return Done("account", command.account_id)


def _count_ended(ended: Mapping[str, EndedSession], account_id: int) -> int:
    return sum(row.account_id == account_id for row in ended.values())


@handles(SetPreference)
def set_preference(txn: Txn, command: SetPreference) -> Done:
    row = live_account(txn, command.account_id)
    preferences = {name: value for name, value in row.preferences.items() if name != command.name}
    if command.value is not None:
        preferences[command.name] = command.value
        if sum(len(name) + len(value) for name, value in preferences.items()) > MAX_PREFERENCES:
            raise RefusedError(
                "MaxLimitExceeded",
                f"an account's preferences have at most {MAX_PREFERENCES} characters together",
                "value",
            )
    txn.put(msgspec.structs.replace(row, preferences=preferences))
    return Done("account", row.id)


@handles(SetSetting)
def set_setting(txn: Txn, command: SetSetting) -> Done:
    if command.name in READ_ONLY_SETTINGS:
        raise RefusedError(
            "InvalidOption", f"{command.name} follows from access control: see `node access-control`", "name"
        )
    check_free_name(command.name, "setting")
    if command.value is not None and len(command.value) > MAX_SETTING:
        raise RefusedError("MaxLengthExceeded", f"a setting has at most {MAX_SETTING} characters", "value")
    if command.value is not None and command.name not in txn.settings and len(txn.settings) >= MAX_SETTINGS:
        raise RefusedError("MaxLimitExceeded", f"there are {MAX_SETTINGS} settings already: drop some first", "name")
    txn.set_setting(command.name, command.value)
    return Done("setting", 0)
