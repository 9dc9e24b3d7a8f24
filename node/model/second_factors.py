"""What proves a login besides a password: an account's second factor, and its approval of a login elsewhere."""

from typing import ClassVar

import msgspec

from node.model.row import Row
from node.model.secret_purposes import totp_purpose
from node.model.secrets import CLUSTER_WIDE, SealedSecret


class SecondFactor(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The authenticator app of an account, which has at most one; the row is dropped when it is turned off."""

    environment_id: ClassVar[int] = CLUSTER_WIDE
    account_id: int
    secret: SealedSecret | None
    """The app's key; None if no host can open it any more: then only recovery codes work."""
    step: int
    """The time step of the latest code that was used: only later ones work."""
    recovery_hashes: tuple[bytes, ...]
    """Of the recovery codes that are left."""
    failures: int = 0
    """Wrong codes since the last right one."""
    failed: int = 0
    """When the latest of them was tried."""

    @property
    def secret_purpose(self) -> str:
        return totp_purpose(self.account_id)


class SparedSession(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, omit_defaults=True):
    """The session that has ended all others of its account."""

    session_id: str
    sessions: int
    """It is valid while the session counters of account and cluster have this sum."""


class LoginApproval(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, omit_defaults=True):
    """Whoever has a certain secret may log in as this account, once."""

    request: str
    """The hash of the secret."""
    sessions: int
    """As for a SparedSession."""
    ends: int
