"""Rows of accounts and passwords, and sessions that have ended."""

from typing import ClassVar, Literal

import msgspec

from node.model.row import Row
from node.model.second_factors import LoginApproval, SparedSession

AccountKind = Literal["admin", "user", "system", "superadmin", "token", "service"]
ADMIN_ACCOUNT_ID = 1


class Account(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An account that can log in.

    Accounts and environments share one id counter, since the API ids of both look like `1a7`.
    """

    COUNTER: ClassVar[str] = "environments"
    kind: AccountKind = "user"
    name: str | None = None
    description: str | None = None
    external_id: str | None = None
    external_id_type: str | None = None
    state: Literal["active", "inactive", "removed", "purged"] = "active"
    sessions: int = 0
    """A revocation counter, raised by a new password or deactivation. Sessions issued at a lower value are invalid."""
    preferences: dict[str, str] = {}
    """What a UI stores for this account, by name."""
    spared_session: SparedSession | None = None
    """The session that revoked the account's other sessions, and itself stays valid."""
    approval: LoginApproval | None = None
    """A pending one-time permission to log in, granted from another session."""


class PasswordConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The fields that a Password row shares with the command that creates it."""

    account_id: int
    login: str
    """Unique among passwords that are not removed; case does not count."""
    secret_hash: str
    """As made by node.auth.passwords; the password itself is never kept."""
    name: str | None = None
    description: str | None = None


class Password(Row, PasswordConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A login and its password (the API's credential of kind `password`)."""

    COUNTER: ClassVar[str] = "credentials"
    state: Literal["active", "inactive", "removed"] = "active"


class EndedSession(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A session that ended early by a logout."""

    account_id: int
    ends: int
    """When the session would have expired, in epoch milliseconds. This record is dropped after that."""
