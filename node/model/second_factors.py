"""Rows for two-factor authentication (TOTP), and for approving a login from another session."""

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
    """Hashes of the unused recovery codes."""
    failures: int = 0
    """Wrong codes since the last right one."""
    failed: int = 0
    """When the latest wrong code was tried, in epoch milliseconds."""

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return totp_purpose(self.account_id)


class SparedSession(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, omit_defaults=True):
    """The session that stays valid after it has revoked all other sessions of its account."""

    session_id: str
    sessions: int
    """The sum of the account's and the cluster's session revocation counters. The session ends when the sum changes."""


class LoginApproval(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, omit_defaults=True):
    """A one-time permission to log in as an account, for the holder of a certain secret."""

    request: str
    """The hash of the secret."""
    sessions: int
    """The sum of the account's and the cluster's session revocation counters.

    The approval ends when the sum changes.
    """
    ends: int
    """When the approval expires, in epoch milliseconds."""
