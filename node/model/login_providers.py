"""Rows of the login provider, and of the accounts that come from one (docs/guides/access.md)."""

from typing import ClassVar, Literal

import msgspec

from node.model.row import Row
from node.model.secret_purposes import person_purpose, provider_purpose
from node.model.secrets import CLUSTER_WIDE, SealedSecret

ProviderKind = Literal["openldapconfig", "ldapconfig", "githubconfig", "oidcconfig"]
AccessMode = Literal["unrestricted", "restricted"]


class ExternalIdentity(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """A person or a group at a provider; only `type` and `id` give rights."""

    type: str
    id: str
    login: str = ""
    name: str = ""


class ProviderConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The fields that a LoginProvider row shares with the command that creates it."""

    kind: ProviderKind
    settings: str
    """JSON, which only the provider's own module reads."""
    realm: str
    """Names the server that gives out the ids.  Accounts and memberships hold only in their realm."""
    secret: SealedSecret | None = None
    access_mode: AccessMode = "restricted"
    allowed: tuple[ExternalIdentity, ...] = ()
    """The users and groups that are granted login when `access_mode` is `restricted`."""


class LoginProvider(Row, ProviderConfig, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The configuration of an external login provider (LDAP, GitHub or OIDC).

    At most one row is active, and at most one is a draft.  Changed settings make a new row.
    """

    state: Literal["draft", "active"] = "draft"

    @property
    def environment_id(self) -> int:
        return CLUSTER_WIDE

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return provider_purpose(self.kind, self.settings)


class ExternalAccount(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The identity and groups that the login provider last reported for the Account with the same id."""

    COUNTER: ClassVar[str] = "environments"
    realm: str
    identity: ExternalIdentity
    groups: tuple[ExternalIdentity, ...] = ()
    secret: SealedSecret | None = None
    """The token with which the provider is asked again."""
    confirmed_until: int = 0
    """Until when the account's sessions and API keys work, in epoch milliseconds; 0 if the provider has refused it."""

    @property
    def environment_id(self) -> int:
        return CLUSTER_WIDE

    @property
    def secret_purpose(self) -> str:
        """The associated data with which `secret` is encrypted."""
        return person_purpose(self.realm, self.identity.id)
