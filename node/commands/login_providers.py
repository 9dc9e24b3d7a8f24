"""Commands for the login provider and its accounts."""

from node.commands.command import Command
from node.model import AccessMode, ExternalIdentity, ProviderConfig, SealedSecret


class DraftProvider(Command, ProviderConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Save a login provider's settings as the new draft.  They take effect when an administrator logs in with them."""

    BY = "people"
    MAKES = "login_providers"

    uuid: str


class SetSiteAccess(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Set which of the provider's users may log in."""

    BY = "people"
    CHANGES = "login_providers"

    id: int
    access_mode: AccessMode
    allowed: tuple[ExternalIdentity, ...] = ()


class DisableProvider(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Make the active provider the draft; its accounts lose their access.  Access control stays on."""

    BY = "people"


class AdmitPerson(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record a login through a provider; the first one makes the account."""

    BY = "people"

    uuid: str
    provider_id: int
    identity: ExternalIdentity
    groups: tuple[ExternalIdentity, ...] = ()
    secret: SealedSecret | None = None
    valid_ms: int
    sets_up: bool = False
    """Whether this is an administrator's test of the draft, which activates it and makes the account an admin."""


class ConfirmPerson(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record an account's revalidation by its provider; ignored if it was confirmed or has logged in meanwhile."""

    BY = "leader"

    id: int
    before: int
    """Its `confirmed_until` when the provider was asked."""
    identity: ExternalIdentity
    groups: tuple[ExternalIdentity, ...] = ()
    secret: SealedSecret | None = None
    """The provider's new token for the account; None keeps the current one."""
    valid_ms: int
    """How long the confirmation is valid; 0 if the provider rejected the account, which revokes its sessions."""


class EndAllSessions(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Revoke all sessions of an account that has no password."""

    BY = "people"

    id: int
