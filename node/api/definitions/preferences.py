"""The API resource `userPreference`: named UI settings, such as the theme and the chosen environment.

All callers see only their own, even administrators, since the UI applies all preferences that it gets.
"""

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.definitions.common import TRANSITION_FIELDS
from node.api.definitions.definition import Creation, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, REQUIRED, UPDATE
from node.commands import SetPreference
from node.model import ADMIN_ACCOUNT_ID
from node.state.tables.accounts import MAX_PREFERENCES
from node.state.tables.members import find_account

NAME_CHARS = "a-zA-Z0-9._-"
"""The characters allowed in a preference's name, as the inside of a regex character class."""


class Preference(msgspec.Struct, frozen=True):
    """One preference of an account."""

    account_id: int
    name: str
    value: str

    @property
    def id(self) -> str:
        """The API id, such as `1up7!theme` for the preference `theme` of account 7."""
        return f"1up{self.account_id}!{self.name}"


def _owner(call: Call) -> int:
    """Return the caller's account; callers without one share the first administrator's preferences."""
    return call.caller.account_id or ADMIN_ACCOUNT_ID


def _rows(call: Call) -> list[Preference]:
    account = find_account(call.state, _owner(call))
    return [] if account is None else [Preference(account.id, *each) for each in sorted(account.preferences.items())]


def _find(call: Call, text: str) -> Preference | None:
    return next((row for row in _rows(call) if row.id == text), None)


def _values(call: Call, row: Preference) -> Values:
    owner = format_id("account", row.account_id)
    return {"accountId": owner, "name": row.name, "value": row.value, "state": "active", "transitioning": "no"}


def _set(call: Call, name: str, value: str | None) -> SetPreference:
    return SetPreference(account_id=_owner(call), name=name, value=value)


def _create(call: Call, data: Input) -> Creation:
    made = Preference(_owner(call), data["name"], data["value"])
    return Creation(_set(call, made.name, made.value), identity=made.id)


USER_PREFERENCE = Definition(
    id="userPreference",
    plural="userPreferences",
    fields={
        "accountId": define("reference[account]", is_filter=False),
        "id": define("int", NULLABLE),
        "name": define("string", CREATE | REQUIRED, min_length=1, max_length=255, valid_chars=NAME_CHARS),
        "state": define("enum", options=("active",), is_filter=False),
        **TRANSITION_FIELDS,
        "value": define("string", CREATE | UPDATE | REQUIRED, max_length=MAX_PREFERENCES, is_filter=False),
    },
    acl={"admin": "crud", "user": "crud"},
    rows=_rows,
    find=_find,
    values=_values,
    create=_create,
    update=lambda call, row, data: _set(call, row.name, data.get("value", row.value)),
    delete=lambda call, row: _set(call, row.name, None),
    identify=lambda row: row.id,
)
