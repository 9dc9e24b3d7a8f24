"""Raft log commands for accounts, passwords and sessions.

A password row, also called a login, holds an account's user name and password hash.
"""

from typing import Literal

from node.commands.command import Command
from node.model import PasswordConfig


class CreateAccount(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Make an account; it cannot log in before it has a password."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "accounts"

    uuid: str
    kind: Literal["admin", "user"] = "user"
    name: str | None = None
    description: str | None = None
    external_id: str | None = None
    """The account's id at an external login provider; `external_id_type` says which kind of id it is."""
    external_id_type: str | None = None


class UpdateAccount(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change an account; None leaves a field as it is."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "accounts"

    id: int
    kind: Literal["admin", "user"] | None = None
    name: str | None = None
    description: str | None = None


class SetAccountState(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Activate, deactivate, remove or purge an account. Every state except `active` ends its sessions.

    Removal also removes its passwords, API keys, memberships and second factor.
    """

    SUBMITTED_BY = "user"

    id: int
    state: Literal["active", "inactive", "removed", "purged"]


class CreatePassword(Command, PasswordConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Add a user name and password to an account. The inherited `secret_hash` comes from node.auth.passwords."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "passwords"

    uuid: str


class UpdatePassword(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Change a login's name, description or state; None leaves a field as it is."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "passwords"

    id: int
    name: str | None = None
    description: str | None = None
    state: Literal["active", "inactive", "removed"] | None = None


class SetPassword(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Set the hash of the password row `id` to `secret_hash`, provided that it is still `old_hash`."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "passwords"

    id: int
    old_hash: str
    secret_hash: str
    is_same: bool = False
    """Whether the same password was only rehashed. Unless this is set, the account's sessions end."""


class EnableLocalAuth(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Turn access control on, so that every client must authenticate.

    The built-in administrator account gets the display `name`, the user name `login` and the password hash
    `secret_hash`.
    """

    SUBMITTED_BY = "user"

    uuid: str
    """The uuid of the new password row."""
    member_uuid: str
    """Seed for the uuids of the membership rows that make the administrator own each environment without an owner."""
    login: str
    name: str
    secret_hash: str
    access_mode: str = "unrestricted"
    """The value of the setting `api.auth.local.access.mode`, which the API reports as `accessMode`."""
    is_trial: bool = False
    """Whether to do everything except turn access control on, so that the administrator can try the login first."""


class DisableLocalAuth(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Turn access control off: every client is an administrator from now on, and logins are disabled."""

    SUBMITTED_BY = "user"


class SetPreference(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store a UI preference of an account, or remove it (None)."""

    SUBMITTED_BY = "user"

    account_id: int
    name: str
    value: str | None


class EndSession(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Log a session out, by putting its id on a revocation list until the session would have expired anyway."""

    SUBMITTED_BY = "user"

    session_id: str
    account_id: int
    ends: int
    """When the session would have expired, in epoch milliseconds."""
