"""OpenID Connect login provider (Core 1.0, 3.1 and 12; Discovery 1.0). Users are identified by `sub`.

The provider's signing keys are fetched for each ID token, so new and withdrawn keys take effect at once.
"""

import base64
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any
from urllib.parse import quote_plus

import msgspec
lazy import jwt

from node.auth.providers.provider import (
    ClientRefusedError,
    LoginRefused,
    ProviderError,
    ProviderIdentity,
    ProviderUser,
    Redirect,
)
lazy from node.auth.providers.oauth import (
    MAX_NAME,
    OAuthClient,
    Tokens,
    authorization_url,
    check_site_url,
    code_grant,
    is_on_loopback,
)

USER, GROUP = "oidc_user", "oidc_group"
"""The values of `ProviderIdentity.type` for this provider."""
ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA")
"""The accepted signature algorithms. All are asymmetric, so that whoever can verify a token cannot forge one."""
SCOPES = ("profile", "email", "groups", "offline_access")
"""The scopes that are requested by default, if the provider supports them."""
LEEWAY = 120
"""Seconds by which clocks may differ."""
MAX_TRIED_KEYS = 16
"""The most keys that are tried on one ID token; a `kid` usually selects a single key."""

Claims = Mapping[str, Any]


class OidcSettings(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Settings of the OpenID Connect provider. Its secret, `clientSecret`, is stored separately."""

    issuer: str
    client_id: str
    scopes: str = ""
    """The scopes to request besides `openid`, separated by spaces; empty for SCOPES."""
    groups_claim: str = "groups"
    prompt: str = "consent"
    """The `prompt` of the authorization request. Without `consent`, some providers give no refresh token."""
    certificate_authority: str = ""
    """The CA certificate in PEM; empty to use the host's trust store."""
    site_url: str = ""
    """Corral's base URL for the OAuth callback; empty to use the one at which the login started."""

    def __post_init__(self) -> None:
        check_site_url(self.site_url)


class _Discovery(msgspec.Struct, frozen=True):
    issuer: str
    authorization_endpoint: str
    token_endpoint: str
    jwks_uri: str
    userinfo_endpoint: str | None = None
    scopes_supported: tuple[str, ...] = ("profile", "email")
    token_endpoint_auth_methods_supported: tuple[str, ...] = ("client_secret_basic",)


class _KeySet(msgspec.Struct, frozen=True):
    keys: list[dict[str, Any]]


def verify_id_token(token: str, keys: Sequence[dict[str, Any]], settings: OidcSettings, nonce: str | None) -> Claims:
    """Verify an ID token against the provider's JWKs, `keys`, and return its claims; raises ProviderError.

    Pass None as `nonce` for a token from a refresh, to skip that check.
    """
    try:
        header = jwt.get_unverified_header(token)
        if (algorithm := header.get("alg")) not in ALGORITHMS:
            raise jwt.InvalidAlgorithmError("have the provider sign with RS256, or another asymmetric algorithm")
        # `d` marks a private key. Loading one can block all threads for minutes, and anybody could sign with it.
        usable = (key for key in keys if key.get("use", "sig") == "sig" and "d" not in key)
        for key in [each for each in usable if header.get("kid") in (None, each.get("kid"))][:MAX_TRIED_KEYS]:
            with suppress(jwt.InvalidSignatureError, jwt.InvalidKeyError, jwt.PyJWKError):
                claims = jwt.decode(
                    token,
                    jwt.PyJWK(key, key.get("alg", algorithm)),
                    algorithms=ALGORITHMS,
                    audience=settings.client_id,
                    issuer=settings.issuer,
                    leeway=LEEWAY,
                    options={"require": ["exp", "iat", "sub"], "enforce_minimum_key_length": True},
                )
                return _check_claims(claims, settings.client_id, nonce)
        raise jwt.InvalidSignatureError("none of the provider's keys has signed it")
    except (jwt.PyJWTError, ValueError, TypeError, LookupError, RecursionError) as error:
        raise ProviderError("token", f"the ID token is not valid: {str(error)[:200]}") from None


def _check_claims(claims: Claims, client_id: str, nonce: str | None) -> Claims:
    is_only_ours = claims["aud"] in (client_id, [client_id])
    if claims.get("azp", client_id if is_only_ours else None) != client_id:
        raise ValueError("it was issued to another client")
    if nonce is not None and claims.get("nonce") != nonce:
        raise ValueError("it belongs to another login")
    if not 0 < len(claims["sub"]) <= MAX_NAME:
        raise ValueError(f"its `sub` must have 1 to {MAX_NAME} characters")
    return claims


class Oidc:
    """The RedirectProvider for OpenID Connect. A user's token is their refresh token, if the provider issues one."""

    def __init__(self, settings: OidcSettings, secret: str) -> None:
        self._settings, self._secret = settings, secret
        self._client = OAuthClient(settings.certificate_authority, is_local=is_on_loopback(settings.issuer))

    def check(self) -> None:
        """Test the issuer by fetching its signing keys. Raises ProviderError.

        Only a login proves the client's id and secret: Authentik and Gitea answer a made-up request as a wrong secret.
        """
        self._keys()

    def login_url(self, redirect: Redirect) -> str:
        found, settings = self._discovery, self._settings
        scopes = settings.scopes.split() or [each for each in SCOPES if each in found.scopes_supported]
        return authorization_url(
            self._client.checked(found.authorization_endpoint),
            redirect,
            client_id=settings.client_id,
            scope=" ".join(dict.fromkeys(("openid", *scopes))),
            nonce=redirect.nonce,
            prompt=settings.prompt,
            access_type="offline",  # Google's word for `offline_access`.
        )

    def finish(self, redirect: Redirect, code: str) -> ProviderUser:
        """Exchange the authorization code for tokens, and return the verified user with their groups."""
        tokens = self._require_tokens(code_grant(redirect, code))
        claims = verify_id_token(tokens.id_token or "", self._keys(), self._settings, redirect.nonce)
        return self._person(claims["sub"], claims, tokens, "")

    def confirm(self, person: ProviderUser) -> ProviderUser:
        """Revalidate a user with their refresh token. If the result has a new token, the old one is spent."""
        if not person.token:
            raise ProviderError("token", "the provider gave no refresh token: allow the scope offline_access there")
        keys = self._keys()  # First, so that a failure here spends no token.
        tokens = self._require_tokens({"grant_type": "refresh_token", "refresh_token": person.token})
        try:
            claims = verify_id_token(tokens.id_token, keys, self._settings, None) if tokens.id_token else {}
            return self._person(person.identity.id, claims, tokens, person.token)
        except ProviderError as error:
            error.new_token = tokens.refresh_token
            raise

    def search(self, text: str, token: str) -> Sequence[ProviderIdentity]:
        """Return `text` as a group name, since OpenID Connect has no search."""
        return [group] if (group := self.find(GROUP, text, token)) else []

    def find(self, type: str, id: str, token: str) -> ProviderIdentity | None:
        """Return a group named `id`, without asking the provider. Users cannot be looked up, and give None."""
        return ProviderIdentity(GROUP, id, id, id) if type == GROUP and 0 < len(id) <= MAX_NAME else None

    @cached_property
    def _discovery(self) -> _Discovery:
        issuer = self._settings.issuer
        response = self._client.ask(f"{issuer.removesuffix('/')}/.well-known/openid-configuration")
        found = response.read(_Discovery, "discovery")
        if found.issuer != issuer:
            raise ProviderError("discovery", f"the provider calls itself {found.issuer[:200]!r}: use that issuer")
        return found

    def _keys(self) -> list[dict[str, Any]]:
        return self._client.ask(self._discovery.jwks_uri).read(_KeySet, "discovery").keys

    def _request_tokens(self, form: dict[str, str]) -> Tokens:
        found, client_id = self._discovery, self._settings.client_id
        if self._secret and "client_secret_basic" in found.token_endpoint_auth_methods_supported:
            pair = base64.b64encode(f"{quote_plus(client_id)}:{quote_plus(self._secret)}".encode()).decode()
            response = self._client.ask(found.token_endpoint, f"Basic {pair}", form)
        else:
            form = form | {"client_id": client_id, "client_secret": self._secret}
            response = self._client.ask(found.token_endpoint, form=form)
        return response.read(Tokens, "token", (200, 400, 401, 403))

    def _require_tokens(self, form: dict[str, str]) -> Tokens:
        tokens = self._request_tokens(form)
        if tokens.error in ("invalid_client", "unauthorized_client"):
            raise ClientRefusedError(
                "token", f"{tokens.problem}: check the client's id and secret, and its redirect URI"
            )
        if tokens.error == "invalid_grant":
            raise LoginRefused(f"the provider says {tokens.problem}")
        if not tokens.access_token:
            raise ProviderError("token", f"{tokens.problem}: check the client's settings at the provider")
        return tokens

    def _person(self, subject: str, claims: Claims, tokens: Tokens, earlier: str) -> ProviderUser:
        """Build the user from the ID token's claims, filling gaps from the userinfo endpoint."""
        name, endpoint, sources = self._settings.groups_claim, self._discovery.userinfo_endpoint, [claims]
        if endpoint and not (name in claims and "preferred_username" in claims):
            sources.append(self._client.ask(endpoint, f"Bearer {tokens.access_token}").read(dict[str, Any], "search"))
        if {each.get("sub") == subject for each in sources if each} != {True}:
            raise ProviderError("token", "the provider answers about another person, or about none")
        claims = {**sources[-1], **claims}
        listed = claims[name] if isinstance(claims.get(name), list) else [claims.get(name)]
        groups = (self.find(GROUP, each, "") for each in listed if isinstance(each, str))
        login = _first_text(claims, "preferred_username", "email") or subject
        identity = ProviderIdentity(USER, subject, login, _first_text(claims, "name") or login)
        return ProviderUser(identity, tuple(dict.fromkeys(filter(None, groups))), tokens.refresh_token or earlier)


def _first_text(claims: Claims, *names: str) -> str:
    return next((value[:MAX_NAME] for name in names if isinstance(value := claims.get(name), str) and value), "")
