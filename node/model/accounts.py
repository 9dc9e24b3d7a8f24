"""Rows of accounts and passwords, and sessions that have ended."""

from typing import ClassVar, Literal

import msgspec

from node.model.row import Row
from node.model.second_factors import LoginApproval, SparedSession

AccountKind = Literal["admin", "user", "system", "superadmin", "token", "service"]
ADMIN_ACCOUNT_ID = 1


class Account(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An account that can log in; ids are shared with environments, so that `1a7` is only one thing."""

    COUNTER: ClassVar[str] = "environments"
    kind: AccountKind = "user"
    name: str | None = None
    description: str | None = None
    external_id: str | None = None
    external_id_type: str | None = None
    state: Literal["active", "inactive", "removed", "purged"] = "active"
    sessions: int = 0
    """Raised by a new password or by deactivation: sessions with a smaller number are invalid."""
    preferences: dict[str, str] = {}
    """What a UI stores for this account, by name."""
    spared_session: SparedSession | None = None
    approval: LoginApproval | None = None


class PasswordConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The fields of a password that its command sets: the row and the command have them."""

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
    """When it would have expired; it is forgotten after that."""
