"""Raft log commands for the external login provider (LDAP, GitHub or OpenID Connect) and its accounts.

The draft is a provider configuration that is saved but not active.
"""

from node.commands.command import Command
from node.model import AccessMode, ExternalIdentity, ProviderConfig, SealedSecret


class DraftProvider(Command, ProviderConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Save a login provider's settings as the new draft.  They take effect when an administrator logs in with them."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "login_providers"

    uuid: str


class SetSiteAccess(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Set which of the provider's users may log in."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "login_providers"

    id: int
    access_mode: AccessMode
    allowed: tuple[ExternalIdentity, ...] = ()
    """The users and groups that may log in when `access_mode` is "restricted"."""


class DisableProvider(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Deactivate the login provider, and keep its settings as the draft.

    Its accounts lose their access. Access control stays on.
    """

    SUBMITTED_BY = "user"


class AdmitPerson(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record that a user has logged in through a provider, and create the account at the first login."""

    SUBMITTED_BY = "user"

    uuid: str
    provider_id: int
    identity: ExternalIdentity
    groups: tuple[ExternalIdentity, ...] = ()
    secret: SealedSecret | None = None
    """The encrypted token with which the account is later revalidated at the provider, if there is one."""
    valid_ms: int
    """For how long the account's sessions and API keys work without a revalidation (ConfirmPerson)."""
    sets_up: bool = False
    """Whether this is an administrator's test of the draft, which activates it and makes the account an admin."""


class ConfirmPerson(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record the result of asking the provider whether the account `id` is still valid."""

    SUBMITTED_BY = "leader"

    id: int
    before: int
    """The account's `confirmed_until` timestamp when the provider was asked.

    The command is ignored if a login or another confirmation has changed it since.
    """
    identity: ExternalIdentity
    groups: tuple[ExternalIdentity, ...] = ()
    secret: SealedSecret | None = None
    """The provider's new token for the account; None keeps the current one."""
    valid_ms: int
    """How long the confirmation is valid; 0 if the provider rejected the account, which revokes its sessions."""


class EndAllSessions(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Revoke all sessions of an account, whether or not it has a password."""

    SUBMITTED_BY = "user"

    id: int
