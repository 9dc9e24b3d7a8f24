"""Commands for accounts, passwords and sessions."""

from typing import Literal

from node.commands.command import Command
from node.model import PasswordConfig


class CreateAccount(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Make an account; it cannot log in before it has a password."""

    BY = "people"
    MAKES = "accounts"

    uuid: str
    kind: Literal["admin", "user"] = "user"
    name: str | None = None
    description: str | None = None
    external_id: str | None = None
    external_id_type: str | None = None


class UpdateAccount(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change an account; None leaves a field as it is."""

    BY = "people"
    CHANGES = "accounts"

    id: int
    kind: Literal["admin", "user"] | None = None
    name: str | None = None
    description: str | None = None


class SetAccountState(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Activate, deactivate, remove or purge an account; all but the first end its sessions."""

    BY = "people"

    id: int
    state: Literal["active", "inactive", "removed", "purged"]


class CreatePassword(Command, PasswordConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Give an account a login; `secret_hash` as made by node.auth.passwords."""

    BY = "people"
    MAKES = "passwords"

    uuid: str


class UpdatePassword(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change a login's name, description or state; None leaves a field as it is."""

    BY = "people"
    CHANGES = "passwords"

    id: int
    name: str | None = None
    description: str | None = None
    state: Literal["active", "inactive", "removed"] | None = None


class SetPassword(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace a login's hash if it still is `old_hash`; a new password ends the account's sessions, a new hash of the
    same password (`is_same`) does not."""

    BY = "people"
    CHANGES = "passwords"

    id: int
    old_hash: str
    secret_hash: str
    is_same: bool = False


class EnableLocalAuth(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Turn access control on: the first administrator gets this login, and every client must authenticate from now
    on."""

    BY = "people"

    uuid: str
    member_uuid: str
    """Environments without an owner go to the first administrator; uuids of new rows are derived from this one."""
    login: str
    name: str
    secret_hash: str
    access_mode: str = "unrestricted"
    is_trial: bool = False
    """Only create the login, so that the administrator can try it before access control is turned on."""


class DisableLocalAuth(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Turn access control off: every client is an administrator from now on, and logins are disabled."""

    BY = "people"


class SetPreference(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store a UI preference of an account, or remove it (None)."""

    BY = "people"

    account_id: int
    name: str
    value: str | None


class EndSession(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Log out: the session is refused until it would have expired."""

    BY = "people"

    session_id: str
    account_id: int
    ends: int
    """Time at which the session would have expired."""
