"""API resources for accounts, passwords and local access control."""

from collections.abc import Callable
from operator import attrgetter
from typing import Any, Literal

import msgspec

from node.api.calls.access import Access, login_of
from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.definitions.common import (
    CREDENTIAL_STATES,
    DEFAULT_STATES,
    common_fields,
    common_values,
    rows_of,
    text_or_keep,
)
from node.api.definitions.definition import Action, Creation, Definition, Input, Relationship, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE
from node.api.definitions.keys import why_no_delegation
from node.api.definitions.projects import PROJECT
from node.commands import (
    AnyCommand,
    CreateAccount,
    CreatePassword,
    DisableLocalAuth,
    EnableLocalAuth,
    SetAccountState,
    SetPassword,
    UpdateAccount,
    UpdatePassword,
)
from node.http.server.errors import ApiError
from node.model import ADMIN_ACCOUNT_ID, Account, Environment, Password
from node.state.site_access import active_provider
from node.state.tables.accounts import ACCESS_MODE_SETTING, LOCAL_AUTH, PROVIDER_SETTING
from node.state.tables.members import ACCOUNT_TYPE, all_accounts, find_account, is_fixed_account
from node.state.tables.second_factors import factor_of

_STATE = Literal["active", "inactive", "removed", "purged"]
_ACTIVE = frozenset({"active"})
_INACTIVE = frozenset({"inactive"})


def _account_values(call: Call, row: Account) -> Values:
    values = common_values(row, kind=row.kind, owner=row.id, state=row.state)
    del values["accountId"]
    identity = f"{ACCOUNT_TYPE}:{format_id('account', row.id)}"
    return {**values, "externalId": row.external_id, "externalIdType": row.external_id_type, "identity": identity}


def _all_rows(call: Call) -> list[Account | Environment]:
    """Return accounts and environments, whose ids are never the same: to clients of Rancher, both are accounts."""
    return sorted((*all_accounts(call.state), *call.state.environments.values()), key=attrgetter("id"))


def _find_account(call: Call, text: str) -> Account | None:
    number = parse_id(text)
    return None if number is None else find_account(call.state, number)


def _find_any(call: Call, text: str) -> Account | Environment | None:
    return call.state.environments.get(parse_id(text) or 0) or _find_account(call, text)


def _may_see_account(call: Call, row: Account | Environment) -> bool:
    if isinstance(row, Environment):
        return PROJECT.may_see(call, row)
    return call.caller.kind == "admin" or row.id == call.caller.account_id


def _kind_of(data: Input) -> Literal["admin", "user"] | None:
    match data.get("kind"):
        case None:
            return None
        case "admin":
            return "admin"
        case "user":
            return "user"
    raise ApiError("InvalidOption", "kind is admin or user", field="kind")


def _create_account(call: Call, data: Input) -> Creation:
    return Creation(
        CreateAccount(
            uuid=call.new_uuid(),
            kind=_kind_of(data) or "user",
            name=data.get("name"),
            description=data.get("description"),
            external_id=data.get("externalId"),
            external_id_type=data.get("externalIdType"),
        )
    )


def _update_account(call: Call, row: Account, data: Input) -> UpdateAccount:
    name, description = data.get("name"), text_or_keep(data, "description")
    return UpdateAccount(id=row.id, kind=_kind_of(data), name=name, description=description)


def _set_account(state: _STATE) -> Callable[[Call, Account, Input], AnyCommand]:
    return lambda call, row, data: SetAccountState(id=row.id, state=state)


def _remove_account(call: Call, row: Account) -> SetAccountState:
    return SetAccountState(id=row.id, state="removed")


def _may_remove(call: Call, row: Account) -> bool:
    """Whether an account may be removed; the cluster's own accounts may not."""
    return not is_fixed_account(row.id)


def _may_deactivate(call: Call, row: Account) -> bool:
    return row.id == ADMIN_ACCOUNT_ID or _may_remove(call, row)


ACCOUNT = Definition(
    id="account",
    prefix="1a",
    plural="accounts",
    fields={
        **{name: field for name, field in common_fields(DEFAULT_STATES).items() if name != "accountId"},
        "externalId": define("string", CREATE | NULLABLE, max_length=255, admin_only=True),
        "externalIdType": define("string", CREATE | NULLABLE, max_length=128, admin_only=True),
        "identity": define("reference[identity]", admin_only=True),
        "kind": define("string", CREATE | UPDATE | NULLABLE, max_length=255, default="user"),
    },
    links=(
        Relationship(
            "credentials",
            "password",
            lambda call, row: [one for one in rows_of("passwords")(call) if one.account_id == row.id],
            many=True,
        ),
    ),
    actions=(
        Action("update", _ACTIVE | _INACTIVE, output="account", command=_update_account),
        Action("activate", _INACTIVE, output="account", command=_set_account("active")),
        Action("deactivate", _ACTIVE, output="account", command=_set_account("inactive"), when=_may_deactivate),
        Action("remove", _INACTIVE, output="account", command=_set_account("removed"), when=_may_remove),
        Action("purge", frozenset({"removed"}), output="account", command=_set_account("purged")),
    ),
    acl={"admin": "crud", "project": "r"},
    rows=_all_rows,
    find=_find_any,
    may_see=_may_see_account,
    may_change=lambda call, row: call.caller.kind == "admin",
    values=_account_values,
    create=_create_account,
    update=_update_account,
    delete=_remove_account,
    delete_states=_ACTIVE | _INACTIVE,
    keeps_admin_rights=True,
)
"""The API type of accounts.  Its list also contains the environments, because Rancher treats them as accounts."""


def _password_values(call: Call, row: Password) -> Values:
    values = common_values(row, kind="password", owner=row.account_id, state=row.state)
    return {**values, "publicValue": row.login, "secretValue": None}


def _find_password(call: Call, text: str) -> Password | None:
    number = parse_id(text)
    return None if number is None else call.state.passwords.get(number)


def _may_see_password(call: Call, row: Password) -> bool:
    return call.caller.kind == "admin" or row.account_id == call.caller.account_id


def _is_session_or_admin(call: Call) -> bool:
    return call.caller.key_id is None or call.caller.kind == "admin"


def _check_may_add_login(call: Call, account_id: int) -> None:
    """Refuse non-administrators if a new login could take a provider user's name, or bypass the second factor."""
    if (why := why_no_delegation(call, "logins")) is not None:
        raise ApiError("Forbidden", why)
    if not _is_session_or_admin(call):
        raise ApiError("Forbidden", "a key adds no login, which would outlive it: log in, or ask an administrator")
    is_guarded = active_provider(call.state) is not None or factor_of(call.state, account_id) is not None
    if is_guarded and call.caller.kind != "admin":
        raise ApiError("Forbidden", "with a login provider or a second factor, only an administrator adds a login")


def _create_password(call: Call, data: Input) -> Creation:
    wanted = data.get("accountId") if call.caller.kind == "admin" else None
    account_id = wanted or call.caller.account_id or ADMIN_ACCOUNT_ID
    if account_id in call.state.environments:
        raise ApiError("InvalidReference", "accountId: an environment has no password", field="accountId")
    _check_may_add_login(call, account_id)
    for name in ("publicValue", "secretValue"):
        if not data.get(name):
            raise ApiError("MissingRequired", f"{name} is needed", field=name)
    uuid = call.new_uuid()

    async def command(access: Access) -> AnyCommand:
        return CreatePassword(
            uuid=uuid,
            account_id=account_id,
            login=data["publicValue"],
            secret_hash=await access.hash(data["publicValue"], data["secretValue"], "secretValue"),
            name=data.get("name"),
            description=data.get("description"),
        )

    return Creation(command)


def _change_secret(call: Call, row: Password, data: Input) -> Any:
    """Change a password; only administrators may set another account's without the old one."""
    is_others = call.caller.kind == "admin" and row.account_id != call.caller.account_id

    async def command(access: Access) -> AnyCommand:
        if not is_others and not await access.is_right(row, data["oldSecret"], call.client):
            raise ApiError("InvalidFormat", "oldSecret is wrong", field="oldSecret", status=400)
        hashed = await access.hash(row.login, data["newSecret"], "newSecret")
        if not is_others:
            await access.use_code(row.account_id, data.get("secondFactor") or "")
        return SetPassword(id=row.id, old_hash=row.secret_hash, secret_hash=hashed)

    return command


def _set_password_state(
    state: Literal["active", "inactive", "removed"],
) -> Callable[[Call, Password, Input], AnyCommand]:
    return lambda call, row, data: UpdatePassword(id=row.id, state=state)


def _update_password(call: Call, row: Password, data: Input) -> UpdatePassword:
    return UpdatePassword(id=row.id, name=data.get("name"), description=text_or_keep(data, "description"))


CHANGE_SECRET_INPUT = Definition(
    id="changeSecretInput",
    plural="changeSecretInputs",
    fields={
        "newSecret": define("string", CREATE | REQUIRED),
        "oldSecret": define("string", CREATE | REQUIRED),
        "secondFactor": define(
            "password",
            CREATE | NULLABLE,
            description="the account's TOTP code or a recovery code, if it has a second factor",
        ),
    },
    acl={"admin": "c", "project": "c", "user": "c"},
)
"""The request body of `changesecret`, the action that changes a password."""
PASSWORD = Definition(
    id="password",
    prefix="1c",
    plural="passwords",
    may_create=_is_session_or_admin,
    fields={
        **common_fields(CREDENTIAL_STATES),
        "accountId": define("reference[account]", CREATE | NULLABLE, max_length=255),
        "publicValue": define("string", CREATE | NULLABLE, max_length=4096),
        "secretValue": define("password", CREATE | NULLABLE, max_length=4096, is_once=True),
    },
    links=(Relationship("account", "account", lambda call, row: find_account(call.state, row.account_id)),),
    actions=(
        Action("update", _ACTIVE | _INACTIVE, output="credential", command=_update_password),
        Action("activate", _INACTIVE, output="credential", command=_set_password_state("active")),
        Action("deactivate", _ACTIVE, output="credential", command=_set_password_state("inactive")),
        Action("remove", _INACTIVE, output="credential", command=_set_password_state("removed")),
        Action("changesecret", _ACTIVE, input="changeSecretInput", output="changeSecretInput", command=_change_secret),
    ),
    acl={"admin": "crud", "user": "crud"},
    rows=rows_of("passwords"),
    find=_find_password,
    may_see=_may_see_password,
    values=_password_values,
    create=_create_password,
    update=_update_password,
    delete=lambda call, row: UpdatePassword(id=row.id, state="removed"),
    keeps_admin_rights=True,
)
"""An account's local login: `publicValue` is the user name, and `secretValue` the password."""


class LocalAuth(msgspec.Struct, frozen=True):
    """A placeholder record for the single `localAuthConfig` resource, whose values come from the cluster state."""

    id: int = ADMIN_ACCOUNT_ID


def _local_values(call: Call, row: LocalAuth) -> Values:
    admin = find_account(call.state, ADMIN_ACCOUNT_ID)
    return {
        "accessMode": call.state.settings.get(ACCESS_MODE_SETTING, "unrestricted"),
        "enabled": not call.state.cluster.open_access and call.state.settings.get(PROVIDER_SETTING) == LOCAL_AUTH,
        "name": None if admin is None else admin.name,
        "password": None,
        "username": login_of(call.state, ADMIN_ACCOUNT_ID),
    }


def _configure(call: Call, data: Input) -> Creation:
    """Turn access control on or off; when it is turned on with a login that does not exist, create that login."""
    is_trial = not data.get("enabled")
    if is_trial and not (call.state.cluster.open_access and data.get("username") and data.get("password")):
        return Creation(DisableLocalAuth(), identity=LOCAL_AUTH)
    for name in ("username", "password"):
        if not data.get(name):
            raise ApiError("MissingRequired", f"{name} is needed", field=name)
    if data.get("accessMode") not in (None, "unrestricted"):
        raise ApiError("InvalidOption", "accessMode is unrestricted: logins are made one by one", field="accessMode")
    uuid, member_uuid = call.new_uuid(), call.new_uuid()

    async def command(access: Access) -> AnyCommand:
        return EnableLocalAuth(
            uuid=uuid,
            member_uuid=member_uuid,
            login=data["username"],
            name=data.get("name") or data["username"],
            secret_hash=await access.reuse_or_hash(ADMIN_ACCOUNT_ID, data["username"], data["password"], call.client),
            is_trial=is_trial,
        )

    return Creation(command, identity=LOCAL_AUTH)


LOCAL_AUTH_CONFIG = Definition(
    id="localAuthConfig",
    plural="localAuthConfigs",
    fields={
        "accessMode": define("string", CREATE | NULLABLE, default="unrestricted", is_filter=False),
        "enabled": define("boolean", CREATE | NULLABLE, is_filter=False),
        "name": define("string", CREATE | NULLABLE, default="admin", is_filter=False, max_length=255),
        "password": define("password", CREATE | NULLABLE, is_once=True, is_filter=False),
        "username": define("string", CREATE | NULLABLE, is_filter=False),
    },
    acl={"admin": "cr"},
    rows=lambda call: [LocalAuth()],
    find=lambda call, text: LocalAuth() if text == LOCAL_AUTH else None,
    values=_local_values,
    create=_configure,
    identify=lambda row: None,
    keeps_admin_rights=True,
)
"""The resource to which an administrator POSTs to turn access control with local passwords on or off.

A POST without `enabled: true` turns it off.  If it is off already, a login in such a POST is stored for a trial.
"""
