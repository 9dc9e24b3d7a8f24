"""Commands for second factors, and for approvals of logins."""

from node.commands.command import Command
from node.model import LoginApproval, SealedSecret, SparedSession


class AddSecondFactor(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Enable two-factor authentication for an account, and revoke all its sessions except `spared_session`."""

    BY = "people"
    MAKES = "second_factors"

    uuid: str
    account_id: int
    secret: SealedSecret
    step: int
    recovery_hashes: tuple[bytes, ...]
    spared_session: SparedSession | None = None


class RemoveSecondFactor(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Disable two-factor authentication for an account."""

    BY = "people"

    account_id: int


class TrySecondFactor(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Use up the code of a time step, or a recovery code; with neither, count a wrong code."""

    BY = "people"

    id: int
    failures: int
    """The failure count when the node allowed this attempt.  Refused if outdated, so parallel guesses gain nothing."""
    step: int | None = None
    recovery_hash: bytes | None = None


class ApproveLogin(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Store an account's approval of a login request, replacing any earlier approval."""

    BY = "people"

    account_id: int
    approval: LoginApproval


class UseLoginApproval(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Consume an account's login approval; refused unless it is for this request."""

    BY = "people"

    account_id: int
    request: str
