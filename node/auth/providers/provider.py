"""What a login provider does (docs/access.md).

Every call blocks, within a timeout of its own, and runs in a thread.  A provider keeps nothing that a login needs
between calls, so a login may begin on one host and end on another.  It knows nothing of accounts or the state.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Literal, Protocol

Step = Literal["connection", "certificate", "bind", "search", "discovery", "token"]


class ProviderError(Exception):
    """The provider gives no verdict: it is down, or set up wrongly.  The text says what to try, and has no secret."""

    def __init__(self, step: Step, message: str) -> None:
        super().__init__(message)
        self.step = step


class LoginRefused(Exception):
    """The provider knows no such person, or says no.  The text is for administrators only."""


@dataclass(frozen=True, slots=True)
class ProviderIdentity:
    """A person or a group."""

    type: str
    """Rancher's `externalIdType`, such as `openldap_user`, `ldap_group` or `github_org`."""
    id: str
    """The provider's stable id: never a name, a DN or a mail address."""
    login: str = ""
    name: str = ""


@dataclass(frozen=True, slots=True)
class Person:
    """Who has logged in, as the provider sees them now."""

    identity: ProviderIdentity
    groups: tuple[ProviderIdentity, ...] = ()
    token: str = field(default="", repr=False)
    """What `confirm` needs to ask again without the person, if anything; it is kept sealed."""


class Provider(Protocol):
    """All methods may raise ProviderError."""

    def check(self) -> None:
        """Try the settings as far as that is possible without a person."""

    def confirm(self, person: Person) -> Person:
        """Return the person as they are now; raise LoginRefused if they are gone or disabled."""

    def search(self, text: str, token: str) -> Sequence[ProviderIdentity]:
        """Return at most 50 people and groups whose names begin with the text; `token` is that of who asks."""

    def find(self, type: str, id: str, token: str) -> ProviderIdentity | None:
        """Return one person or group."""


class PasswordProvider(Provider, Protocol):
    """A directory: Corral gets the password."""

    def log_in(self, login: str, password: str) -> Person:
        """Raises LoginRefused."""


@dataclass(frozen=True, slots=True)
class Redirect:
    """One login through the browser; both hosts can derive it."""

    back_url: str
    state: str
    nonce: str
    verifier: str = field(repr=False)
    """Of PKCE (RFC 7636)."""


class RedirectProvider(Provider, Protocol):
    """An OAuth server: the browser goes there, and comes back with a code."""

    def login_url(self, redirect: Redirect) -> str:
        """Return where the browser goes."""

    def finish(self, redirect: Redirect, code: str) -> Person:
        """Raises LoginRefused."""
