"""Commands for the login provider and its accounts."""

from node.commands.command import Command
from node.model import AccessMode, ExternalIdentity, ProviderConfig, SealedSecret


class DraftProvider(Command, ProviderConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Save settings in place of the earlier draft.  They have no effect before an administrator logs in with them."""

    BY = "people"
    MAKES = "login_providers"

    uuid: str


class SetSiteAccess(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Say who of the provider's people may log in."""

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
    """An administrator has tried the draft: it becomes active, and the account an administrator."""


class ConfirmPerson(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record what the provider says of an account now; ignored if it was confirmed or has logged in meanwhile."""

    BY = "leader"

    id: int
    before: int
    """Its `confirmed_until` when the provider was asked."""
    identity: ExternalIdentity
    groups: tuple[ExternalIdentity, ...] = ()
    secret: SealedSecret | None = None
    """None keeps the token."""
    valid_ms: int
    """0: the provider has refused it, and its sessions end."""


class EndAllSessions(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Log an account without a password out everywhere."""

    BY = "people"

    id: int
