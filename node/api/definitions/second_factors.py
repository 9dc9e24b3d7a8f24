"""The API resource `secondFactor`: TOTP for accounts that have a password.

See docs/guides/access.md, "A second factor".
"""

from node.api.calls.access import Access, login_of
from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.calls.second_factors import FIELD, wrong_code
from node.api.definitions.definition import Action, Deferred, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED
from node.auth import totp
from node.auth.sessions import cluster_session_counter
from node.commands import AddSecondFactor, AnyCommand, RemoveSecondFactor
from node.http.server.errors import ApiError
from node.model import Account, SparedSession
from node.model.secret_purposes import totp_purpose
from node.state.tables.members import all_accounts
from node.state.tables.second_factors import factor_of

_ACTIVE = frozenset({"active"})


def _rows(call: Call) -> list[Account]:
    local = {row.account_id for row in call.state.passwords.values() if row.removed is None}
    local.update(row.account_id for row in call.state.second_factors.values())
    return [row for row in all_accounts(call.state) if row.id in local]


def _values(call: Call, row: Account) -> Values:
    factor = factor_of(call.state, row.id)
    return {"enabled": factor is not None, "recoveryCodesLeft": len(factor.recovery_hashes) if factor else 0}


def _is_on(call: Call, row: Account) -> bool:
    return factor_of(call.state, row.id) is not None


def _is_off(call: Call, row: Account) -> bool:
    return not _is_on(call, row)


def _only_own(call: Call, row: Account) -> str | None:
    return None if row.id == call.caller.account_id else "only the account itself can do this: see `node login`"


def _only_others(call: Call, row: Account) -> str | None:
    is_allowed = call.caller.kind == "admin" and row.id != call.caller.account_id
    return None if is_allowed else "disable it with a code, or ask another administrator, or be root on a host"


async def _check_password(call: Call, row: Account, password: str) -> None:
    rows = (each for each in call.state.passwords.values() if each.account_id == row.id and each.state == "active")
    if (found := next(rows, None)) is None or not await call.node.access.is_right(found, password, call.client):
        raise ApiError("PasswordWrong", "this is not the account's password", field="password", status=403)


async def _prepare(call: Call, row: Account, data: Input) -> Values:
    key = totp.new_key(call.rng)
    return {"secret": key, "uri": totp.key_uri(key, login_of(call.state, row.id) or ""), "recoveryCodes": None}


async def _enable(call: Call, row: Account, data: Input) -> Values:
    if len(data["secret"]) < totp.KEY_CHARS:
        raise ApiError("MinLengthExceeded", "send the secret that the action `prepare` has given", field="secret")
    await _check_password(call, row, data["password"])
    if (step := totp.step_of(data["secret"], data[FIELD], call.now)) is None:
        raise wrong_code(403)
    codes, session = totp.new_recovery_codes(call.rng), call.caller.session
    counter = row.sessions + 1 + cluster_session_counter(call.state)
    command = AddSecondFactor(
        uuid=call.new_uuid(),
        account_id=row.id,
        secret=await call.node.cluster_secrets.seal(data["secret"], totp_purpose(row.id)),
        step=step,
        recovery_hashes=tuple(codes.values()),
        spared_session=None if session is None else SparedSession(session.session_id, counter),
    )
    await call.node.replica.submit(command)
    return {"secret": None, "uri": None, "recoveryCodes": list(codes)}


def _disable(call: Call, row: Account, data: Input) -> Deferred:
    async def command(access: Access) -> AnyCommand:
        await _check_password(call, row, data["password"])
        await access.use_code(row.id, data[FIELD])
        return RemoveSecondFactor(account_id=row.id)

    return command


def _reset(call: Call, row: Account, data: Input) -> RemoveSecondFactor:
    return RemoveSecondFactor(account_id=row.id)


_PROOFS = {"password": define("password", CREATE | REQUIRED), FIELD: define("password", CREATE | REQUIRED)}
_KEY = define("password", CREATE | REQUIRED, max_length=totp.KEY_CHARS, valid_chars="A-Z2-7")
ENABLE_INPUT = Definition(
    id="enableSecondFactorInput",
    plural="enableSecondFactorInputs",
    fields={**_PROOFS, "secret": _KEY},
    acl={"admin": "c", "user": "c"},
)
"""The request body of `enable`: the password, the TOTP secret from `prepare`, and a code made with that secret."""
DISABLE_INPUT = Definition(
    id="disableSecondFactorInput", plural="disableSecondFactorInputs", fields=_PROOFS, acl={"admin": "c", "user": "c"}
)
"""The request body of `disable`: the password, and a TOTP code or recovery code."""
SETUP = Definition(
    id="secondFactorSetup",
    plural="secondFactorSetups",
    fields={
        "secret": define("string", NULLABLE, is_private=True),
        "uri": define("string", NULLABLE, is_private=True),
        "recoveryCodes": define("array[string]", NULLABLE, is_private=True),
    },
    acl={"admin": "", "user": ""},
    values=lambda call, row: row,
    identify=lambda row: None,
    is_ephemeral=True,
)
"""The response of the actions `prepare` (a new TOTP secret and its URI) and `enable` (the recovery codes)."""
SECOND_FACTOR = Definition(
    id="secondFactor",
    plural="secondFactors",
    fields={"id": define("string"), "enabled": define("boolean"), "recoveryCodesLeft": define("int")},
    actions=(
        Action("prepare", _ACTIVE, None, SETUP.id, answer=_prepare, when=_is_off, why_forbidden=_only_own),
        Action("enable", _ACTIVE, ENABLE_INPUT.id, SETUP.id, answer=_enable, when=_is_off, why_forbidden=_only_own),
        Action("disable", _ACTIVE, DISABLE_INPUT.id, "secondFactor", _disable, when=_is_on, why_forbidden=_only_own),
        Action("reset", _ACTIVE, None, "secondFactor", _reset, when=_is_on, why_forbidden=_only_others),
    ),
    acl={"admin": "r", "user": "r"},
    rows=_rows,
    find=lambda call, text: next((row for row in _rows(call) if row.id == parse_id(text)), None),
    may_see=lambda call, row: call.caller.kind == "admin" or row.id == call.caller.account_id,
    values=_values,
    identify=lambda row: format_id("account", row.id),
    keeps_admin_rights=True,
)
"""The second-factor status of one account.

The account itself calls `prepare` and then `enable` to turn the factor on, and `disable` to turn it off.  With `reset`,
an administrator turns off the factor of another account, without a code.
"""
SECOND_FACTORS = (SECOND_FACTOR, SETUP, ENABLE_INPUT, DISABLE_INPUT)
"""All API types of this module."""
