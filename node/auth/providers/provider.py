"""The interface of external login providers (docs/guides/access.md).

Every call blocks, has its own timeout, and runs in a thread. A provider keeps no login state between calls, so a login
may start on one host and finish on another. It knows nothing of Corral's accounts or the cluster state.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Literal, Protocol

Step = Literal["connection", "certificate", "bind", "search", "discovery", "token"]
"""The stage at which a call to a provider has failed."""


class ProviderError(Exception):
    """The provider is down or misconfigured. The message says what to try, and contains no secret."""

    def __init__(self, step: Step, message: str) -> None:
        super().__init__(message)
        self.step = step
        self.new_token: str | None = None
        """The user's new OAuth token, if `Provider.confirm` had spent the old token before it failed."""


class ClientRefusedError(ProviderError):
    """The provider blames Corral's OAuth client. Gitea also does that for one user's expired refresh token."""


class LoginRefused(Exception):
    """The provider does not know the user, or rejects the login. The message is for administrators only."""


@dataclass(frozen=True, slots=True)
class ProviderIdentity:
    """A user or group at the provider."""

    type: str
    """Rancher's `externalIdType`, such as `openldap_user`, `ldap_group` or `github_org`."""
    id: str
    """The provider's stable id, not a name, DN or mail address. Only OpenID Connect groups have their name as id."""
    login: str = ""
    name: str = ""


@dataclass(frozen=True, slots=True)
class ProviderUser:
    """An authenticated user with their current groups at the provider."""

    identity: ProviderIdentity
    groups: tuple[ProviderIdentity, ...] = ()
    token: str = field(default="", repr=False)
    """The OAuth token, if any, with which `Provider.confirm` revalidates the user later; stored encrypted."""


class Provider(Protocol):
    """The methods common to all login providers; each may raise ProviderError."""

    def check(self) -> None:
        """Test the settings as far as possible without a user's login."""

    def confirm(self, person: ProviderUser) -> ProviderUser:
        """Return the user's current identity and groups; raise LoginRefused if they are deleted or disabled."""

    def search(self, text: str, token: str) -> Sequence[ProviderIdentity]:
        """Return at most 50 users and groups that match `text`, by prefix where the provider supports that.

        `token` is the `ProviderUser.token` of the user who searches.
        """

    def find(self, type: str, id: str, token: str) -> ProviderIdentity | None:
        """Return the user or group with this `ProviderIdentity.type` and id, or None. `token` is as for `search`."""


class PasswordProvider(Provider, Protocol):
    """A provider to which Corral passes the user's password, such as an LDAP directory."""

    def log_in(self, login: str, password: str) -> ProviderUser:
        """Verify a password and return the user; raises LoginRefused."""


@dataclass(frozen=True, slots=True)
class Redirect:
    """The parameters of one OAuth authorization request; any host can derive them for the callback."""

    back_url: str
    """The OAuth `redirect_uri`."""
    state: str
    nonce: str
    verifier: str = field(repr=False)
    """The PKCE code verifier (RFC 7636)."""


class RedirectProvider(Provider, Protocol):
    """An OAuth server: the browser goes there, and comes back with a code."""

    def login_url(self, redirect: Redirect) -> str:
        """Return the authorization URL to which the browser is redirected."""

    def finish(self, redirect: Redirect, code: str) -> ProviderUser:
        """Exchange the authorization code and return the user; raises LoginRefused."""
