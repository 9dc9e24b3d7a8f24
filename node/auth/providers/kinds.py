"""Registry of login provider kinds: the settings, secret and realm (the namespace of user ids) of each."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

import msgspec

from node.auth.providers.github import GitHub, GitHubSettings
from node.auth.providers.ldap import ActiveDirectory, ActiveDirectorySettings, LdapSettings, OpenLdap, OpenLdapSettings
from node.auth.providers.oidc import Oidc, OidcSettings
from node.auth.providers.provider import Provider, ProviderError
from node.model import ProviderKind


@dataclass(frozen=True, slots=True)
class KindOfProvider:
    """Describes how one kind of login provider is configured and built."""

    settings: type[msgspec.Struct]
    make: Callable[[Any, str], Provider]
    """Builds the provider from its parsed settings and its decrypted secret."""
    secret_field: str
    """The name of the API field that carries the provider's secret."""
    realm: Callable[[Any], str]
    """Returns the realm, given the parsed settings."""


def _ldap_realm(settings: LdapSettings) -> str:
    """Return the domain, not the server: replicas have the same ids, and a narrower search base keeps them."""
    parts = [part.replace(" ", "") for part in settings.domain.lower().split(",")]
    return ",".join([part for part in parts if part.startswith("dc=")] or parts)


KINDS: Mapping[ProviderKind, KindOfProvider] = {
    "openldapconfig": KindOfProvider(OpenLdapSettings, OpenLdap, "serviceAccountPassword", _ldap_realm),
    "ldapconfig": KindOfProvider(ActiveDirectorySettings, ActiveDirectory, "serviceAccountPassword", _ldap_realm),
    "githubconfig": KindOfProvider(GitHubSettings, GitHub, "clientSecret", lambda each: each.web_url.lower()),
    "oidcconfig": KindOfProvider(OidcSettings, Oidc, "clientSecret", lambda each: each.issuer.rstrip("/")),
}
GITHUB = "githubconfig"
DIRECTORIES = ("openldapconfig", "ldapconfig")
"""The LDAP kinds, to which Corral passes the user's password instead of redirecting the browser."""


def settings_of(kind: ProviderKind, settings: str) -> Any:
    """Parse a provider's stored JSON `settings` into the settings class of its kind.

    Return None instead of raising if they are invalid for this release, so that local logins keep working.
    """
    try:
        return msgspec.json.decode(settings, type=KINDS[kind].settings)
    except msgspec.MsgspecError, ProviderError, UnicodeError:
        return None


def site_url_of(kind: ProviderKind, settings: str) -> str:
    """Return Corral's base URL for OAuth callbacks from a provider's JSON `settings`; empty if not set."""
    return str(getattr(settings_of(kind, settings), "site_url", "")).rstrip("/")


def make_provider(kind: ProviderKind, settings: str, secret: str) -> Provider:
    """Build a provider from its stored settings; raises ProviderError."""
    if (read := settings_of(kind, settings)) is None:
        raise ProviderError("connection", "this host cannot read the provider's settings: set it up again")
    return KINDS[kind].make(read, secret)
