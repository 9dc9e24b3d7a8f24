"""Raft log commands for two-factor authentication (TOTP), and for login approvals.

A `step` is a TOTP time step. A login approval is a one-time permission to log in as an account, granted to the client
that holds a certain secret.
"""

from node.commands.command import Command
from node.model import LoginApproval, SealedSecret, SparedSession


class AddSecondFactor(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Enable two-factor authentication for an account, and revoke all its sessions except `spared_session`."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "second_factors"

    uuid: str
    account_id: int
    secret: SealedSecret
    """The encrypted TOTP key."""
    step: int
    """The time step of the code that confirmed the setup; only codes of later steps are accepted."""
    recovery_hashes: tuple[bytes, ...]
    """The hashes of the single-use recovery codes."""
    spared_session: SparedSession | None = None


class RemoveSecondFactor(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Disable two-factor authentication for an account."""

    SUBMITTED_BY = "user"

    account_id: int


class TrySecondFactor(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record one attempt to pass the second factor `id`.

    A correct code is marked as used: `step` identifies a TOTP code, and `recovery_hash` a recovery code. If both are
    None, the code was wrong and a failure is counted.
    """

    SUBMITTED_BY = "user"

    id: int
    failures: int
    """The failure count when the node allowed this attempt.  Refused if outdated, so parallel guesses gain nothing."""
    step: int | None = None
    recovery_hash: bytes | None = None


class ApproveLogin(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store an account's approval of a login request, replacing any earlier approval."""

    SUBMITTED_BY = "user"

    account_id: int
    approval: LoginApproval


class UseLoginApproval(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Consume an account's login approval; refused unless it is for this request."""

    SUBMITTED_BY = "user"

    account_id: int
    request: str
    """The hash of the secret that the client presented."""
