"""Commands for second factors, and for approvals of logins."""

from node.commands.command import Command
from node.model import LoginApproval, SealedSecret, SparedSession


class AddSecondFactor(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Require codes of an account, and end all its sessions but one."""

    BY = "people"
    MAKES = "second_factors"

    uuid: str
    account_id: int
    secret: SealedSecret
    step: int
    recovery_hashes: tuple[bytes, ...]
    spared_session: SparedSession | None = None


class RemoveSecondFactor(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """The account's password is enough again."""

    BY = "people"

    account_id: int


class TrySecondFactor(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Use up the code of a time step, or a recovery code; with neither, count a wrong code."""

    BY = "people"

    id: int
    failures: int
    """As the node saw them when it allowed this attempt.  Refused if outdated, so parallel guesses gain nothing."""
    step: int | None = None
    recovery_hash: bytes | None = None


class ApproveLogin(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace the account's approval."""

    BY = "people"

    account_id: int
    approval: LoginApproval


class UseLoginApproval(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Drop the account's approval; refused unless it is for this request."""

    BY = "people"

    account_id: int
    request: str
