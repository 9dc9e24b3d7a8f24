"""Logins through an OAuth app at GitHub or GitHub Enterprise Server; organisations and teams are groups.

Users and groups are identified by their numeric ids, since names can be given up and taken by others. Written from
GitHub's documentation ("Authorizing OAuth apps", the REST API).
"""

from collections.abc import Sequence
from typing import Literal
from urllib.parse import quote

import msgspec

from node.auth.providers.provider import LoginRefused, ProviderError, ProviderIdentity, ProviderUser, Redirect
lazy from node.auth.providers.oauth import (
    OAuthClient,
    OAuthResponse,
    Tokens,
    authorization_url,
    check_site_url,
    code_grant,
    is_on_loopback,
    is_origin,
)

USER, ORGANISATION, TEAM = "github_user", "github_org", "github_team"
"""The values of `ProviderIdentity.type` for this provider."""
PUBLIC = "github.com"
SCOPE = "read:org"
MAX_PAGES = 10
"""Maximum pages read of a user's organisations or teams, at 100 each; further ones grant no permissions."""
MAX_FOUND = 50
"""Maximum number of search results."""


class GitHubSettings(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Settings of the GitHub provider. Its secret, `clientSecret`, is stored separately."""

    client_id: str
    hostname: str = ""
    """The host of a GitHub Enterprise Server, with an optional port; empty for github.com."""
    scheme: Literal["https://", "http://"] = "https://"
    certificate_authority: str = ""
    """The CA certificate in PEM; empty to use the host's trust store."""
    site_url: str = ""
    """Corral's base URL for the OAuth callback; empty to use the one at which the login started."""

    def __post_init__(self) -> None:
        check_site_url(self.site_url)
        if not is_origin(self.web_url) or "/" in self.hostname:
            raise ValueError("hostname: give only the name, such as git.example.org")

    @property
    def web_url(self) -> str:
        return f"{self.scheme}{self.hostname or PUBLIC}"

    @property
    def api_url(self) -> str:
        return f"https://api.{PUBLIC}" if self.hostname in ("", PUBLIC) else f"{self.web_url}/api/v3"

    @property
    def authorize_url(self) -> str:
        return f"{self.web_url}/login/oauth/authorize"

    @property
    def plain_login_url(self) -> str:
        """The authorization URL without `state`, `redirect_uri` and PKCE, for clients that run the flow themselves."""
        return f"{self.authorize_url}?client_id={quote(self.client_id)}&scope={SCOPE}"


class _Owner(msgspec.Struct, frozen=True):
    """A user or an organisation."""

    id: int
    login: str
    name: str | None = None
    type: str = "Organization"
    """Lists of organisations leave it out."""

    @property
    def identity(self) -> ProviderIdentity:
        kind = ORGANISATION if self.type == "Organization" else USER
        return ProviderIdentity(kind, str(self.id), self.login, self.name or self.login)


class _Team(msgspec.Struct, frozen=True):
    id: int
    slug: str
    name: str
    organization: _Owner

    @property
    def identity(self) -> ProviderIdentity:
        return ProviderIdentity(TEAM, str(self.id), f"{self.organization.login}/{self.slug}", self.name)


class GitHub:
    """The RedirectProvider for GitHub. A user's token is their access token, valid until they revoke it."""

    def __init__(self, settings: GitHubSettings, secret: str) -> None:
        self._settings, self._secret = settings, secret
        self._client = OAuthClient(settings.certificate_authority, is_local=is_on_loopback(settings.web_url))

    def check(self) -> None:
        """Verify the app's credentials by sending a dummy code; GitHub checks them before the code."""
        self._request_tokens({"code": "check"})

    def login_url(self, redirect: Redirect) -> str:
        endpoint = self._client.checked(self._settings.authorize_url)
        return authorization_url(endpoint, redirect, client_id=self._settings.client_id, scope=SCOPE)

    def finish(self, redirect: Redirect, code: str) -> ProviderUser:
        """Exchange the authorization code for a token, and return the user with their groups; raises LoginRefused."""
        tokens = self._request_tokens(code_grant(redirect, code))
        if not tokens.access_token:
            raise LoginRefused(f"GitHub refuses the code: {tokens.problem}")
        return self._person(tokens.access_token)

    def confirm(self, person: ProviderUser) -> ProviderUser:
        """Fetch a user's current identity and groups with their stored token; raise LoginRefused if it is revoked."""
        now = self._person(person.token)
        if now.identity.id != person.identity.id:
            raise LoginRefused("the token is another user's")
        return now

    def search(self, text: str, token: str) -> Sequence[ProviderIdentity]:
        """Find a user or organisation by exact login, and the token owner's groups by prefix."""
        wanted = text.lower()
        named = self._owner(f"/users/{quote(text, safe='')}", token) if text.strip(".") else None
        own = self._groups(token) if token else ()
        found = [each for each in own if each.login.lower().startswith(wanted) or each.name.lower().startswith(wanted)]
        return list({(each.type, each.id): each for each in (named, *found) if each}.values())[:MAX_FOUND]

    def find(self, type: str, id: str, token: str) -> ProviderIdentity | None:
        """Look up an identity by id; a team is found only if the token's owner belongs to it."""
        if not (id.isascii() and id.isdecimal()):
            return None
        found = self._groups(token) if type == TEAM and token else (self._owner(f"/user/{id}", token),)
        return next((each for each in found if each and (each.type, each.id) == (type, id)), None)

    def _request_tokens(self, form: dict[str, str]) -> Tokens:
        app = {"client_id": self._settings.client_id, "client_secret": self._secret}
        response = self._client.ask(f"{self._settings.web_url}/login/oauth/access_token", form=form | app)
        tokens = Tokens(error="no such app") if response.status == 404 else response.read(Tokens, "token", (200, 400))
        if tokens.error in ("no such app", "incorrect_client_credentials", "redirect_uri_mismatch"):
            raise ProviderError("token", f"{tokens.problem}: check the app's client id, secret and callback URL")
        return tokens

    def _person(self, token: str) -> ProviderUser:
        user = self._get("/user", token).read(_Owner, "search")
        return ProviderUser(
            ProviderIdentity(USER, str(user.id), user.login, user.name or user.login), self._groups(token), token
        )

    def _groups(self, token: str) -> tuple[ProviderIdentity, ...]:
        organisations = self._list("/user/orgs", list[_Owner], token)
        teams = self._list("/user/teams", list[_Team], token)
        return (*(each.identity for each in organisations), *(each.identity for each in teams))

    def _owner(self, path: str, token: str) -> ProviderIdentity | None:
        response = self._get(path, token)
        return None if response.status == 404 else response.read(_Owner, "search").identity

    def _list[T](self, path: str, shape: type[list[T]], token: str) -> list[T]:
        rows: list[T] = []
        # Pages are counted here: the token must not follow a link.
        for page in range(1, MAX_PAGES + 1):
            response = self._get(f"{path}?per_page=100&page={page}", token)
            rows += response.read(shape, "search")
            if 'rel="next"' not in response.headers.get("Link", ""):
                break
        return rows

    def _get(self, path: str, token: str) -> OAuthResponse:
        response = self._client.ask(self._settings.api_url + path, f"Bearer {token}" if token else "")
        if response.status == 429 or (response.status == 403 and b"rate limit" in response.body.lower()):
            raise ProviderError("search", "GitHub's rate limit is reached: try again later")
        if response.status == 401 or (response.status == 403 and b"suspended" in response.body):
            raise LoginRefused("GitHub refuses the token: it is revoked, or the user is suspended")
        return response
