"""The OpenID Connect provider against a server that lies; tests/ui/test_browser_logins.py has the real one."""

import time
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from math import inf
from typing import Any

import jwt
import msgspec
import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from node.auth.providers.calls import stored_identity
from node.auth.providers.confirmations import AccountConfirmer
from node.auth.providers.kinds import make_provider
from node.auth.providers.oidc import Oidc, OidcSettings
from node.auth.providers.provider import LoginRefused, ProviderError, ProviderUser, Redirect
from node.commands import AdmitPerson
from protocol.seal import public_of
from tests.fakes.oauth_servers import CLIENT, SECRET, Reply, json_server
from tests.fakes.replica import ME, FakeReplica
from tests.fakes.sealed import PRIVATE
from tests.fakes.states import admit
from tests.node.api.client import Client

pytestmark = pytest.mark.tier(2)

CALLBACK = "https://corral.example/v1/login/callback"
REDIRECT = Redirect(CALLBACK, "state", "nonce", "v" * 43)
KEY, OTHER_KEY = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))


def public(key: ec.EllipticCurvePrivateKey) -> dict[str, Any]:
    return dict(jwt.algorithms.ECAlgorithm.to_jwk(key.public_key(), as_dict=True))


@dataclass
class Liar:
    """Each field changes what an honest provider would say; None leaves something out."""

    issuer: str = ""
    discovery: dict[str, Any] = field(default_factory=dict)
    claims: dict[str, Any] = field(default_factory=dict)
    tokens: dict[str, Any] = field(default_factory=dict)
    userinfo: dict[str, Any] = field(default_factory=lambda: {"sub": "17", "groups": ["ops", 5, ""]})
    keys: list[dict[str, Any]] = field(default_factory=lambda: [{"kty": "unknown"}, public(KEY)])
    signer: tuple[Any, str] = (KEY, "ES256")
    asked: dict[str, str] = field(default_factory=dict)
    foreign_redirect_error: str = "invalid_client"
    """Authentik and Gitea check the redirect URI before the code, and blame the client for it."""

    def reply(self, path: str, fields: dict[str, str], authorization: str) -> Reply:
        if path == "/token" and fields.get("redirect_uri", CALLBACK) != CALLBACK:
            return 400, {"error": self.foreign_redirect_error}, {}
        if path == "/token":
            self.asked, now = fields, int(time.time())
            honest = {"iss": self.issuer, "aud": CLIENT, "sub": "17", "nonce": "nonce", "iat": now, "exp": now + 60}
            claims = {name: value for name, value in (honest | self.claims).items() if value is not None}
            secret, algorithm = self.signer
            key = "" if algorithm == "none" else jwt.Key.load(secret, algorithm)
            tokens = {"access_token": "a", "refresh_token": "r", "id_token": jwt.encode(claims, key, algorithm)}
            return (400, self.tokens, {}) if "error" in self.tokens else (200, tokens | self.tokens, {})
        found = {f"{name}_endpoint": f"{self.issuer}/{name}" for name in ("authorization", "token", "userinfo")}
        found |= {"issuer": self.issuer, "jwks_uri": f"{self.issuer}/keys", **self.discovery}
        return 200, {"/keys": {"keys": self.keys}, "/userinfo": self.userinfo}.get(path, found), {}


@pytest.fixture
def liar() -> Iterator[Liar]:
    liar = Liar()
    with json_server(liar.reply) as place:
        liar.issuer = f"http://{place}"
        yield liar


@pytest.fixture
def oidc(liar: Liar) -> Oidc:
    return Oidc(OidcSettings(issuer=liar.issuer, client_id=CLIENT), SECRET)


def groups_of(person: ProviderUser) -> list[str]:
    return [each.id for each in person.groups]


def test_groups_come_from_the_token_or_else_from_userinfo(oidc: Oidc, liar: Liar) -> None:
    person = oidc.finish(REDIRECT, "code")
    assert (person.identity.id, groups_of(person), liar.asked["code_verifier"]) == ("17", ["ops"], REDIRECT.verifier)
    liar.claims = {"groups": "dev", "email": "ann@example.org", "aud": [CLIENT, "other"], "azp": CLIENT}
    person = oidc.finish(REDIRECT, "code")
    assert (person.identity.id, person.identity.login, groups_of(person)) == ("17", "ann@example.org", ["dev"])


@pytest.mark.parametrize(
    ("part", "lie", "why"),
    [
        ("claims", {"iss": "https://evil.example"}, "issuer"),
        ("claims", {"aud": "other"}, "Audience"),
        ("claims", {"aud": [CLIENT, "other"]}, "another client"),
        ("claims", {"azp": "other"}, "another client"),
        ("claims", {"exp": 1}, "expired"),
        ("claims", {"exp": None}, "exp"),
        ("claims", {"nonce": "other"}, "another login"),
        ("claims", {"nonce": None}, "another login"),
        ("claims", {"sub": ""}, "sub"),
        ("signer", (OTHER_KEY, "ES256"), "none of the provider's keys"),
        ("signer", (None, "none"), "asymmetric"),
        ("signer", (SECRET * 2, "HS256"), "asymmetric"),
        ("keys", [public(KEY) | {"use": "enc"}], "none of the provider's keys"),
        ("keys", [{"kty": "oct", "k": "c2VjcmV0", "alg": "HS256"}], "not valid"),
        ("keys", [public(OTHER_KEY)] * 100 + [public(KEY)], "none of the provider's keys"),
        ("tokens", {"id_token": None}, "not valid"),
        ("userinfo", {"sub": "18", "groups": ["admins"]}, "another person"),
        ("discovery", {"issuer": "https://evil.example"}, "calls itself"),
        ("discovery", {"token_endpoint": "http://evil.example/token"}, "without encryption"),
        ("discovery", {"jwks_uri": "file:///etc/passwd"}, "without encryption"),
    ],
)
def test_a_lie_logs_nobody_in(oidc: Oidc, liar: Liar, part: str, lie: object, why: str) -> None:
    setattr(liar, part, lie)
    with pytest.raises(ProviderError, match=why):
        oidc.finish(REDIRECT, "code")


def test_a_new_key_counts_at_once_and_a_withdrawn_one_no_longer(oidc: Oidc, liar: Liar) -> None:
    oidc.finish(REDIRECT, "code")
    liar.keys = [public(OTHER_KEY)]
    with pytest.raises(ProviderError, match="keys"):
        oidc.finish(REDIRECT, "code")
    liar.keys, liar.signer = [public(KEY), public(OTHER_KEY)], (OTHER_KEY, "ES256")
    oidc.finish(REDIRECT, "code")


def test_a_confirmation_keeps_the_newest_refresh_token(oidc: Oidc, liar: Liar) -> None:
    person = oidc.finish(REDIRECT, "code")
    liar.tokens, liar.userinfo = {"refresh_token": "next", "id_token": None}, {"sub": "17"}
    person = oidc.confirm(person)
    assert (person.token, person.groups) == ("next", ())
    liar.tokens = {"refresh_token": None}
    assert oidc.confirm(person).token == liar.asked["refresh_token"] == "next"


def test_only_an_invalid_grant_is_a_refusal(oidc: Oidc, liar: Liar) -> None:
    person = oidc.finish(REDIRECT, "code")
    with pytest.raises(ProviderError, match="no refresh token"):
        oidc.confirm(replace(person, token=""))
    liar.claims = {"sub": "18"}
    with pytest.raises(ProviderError, match="another person"):
        oidc.confirm(person)
    for error, verdict in (("invalid_client", ProviderError), ("busy", ProviderError), ("invalid_grant", LoginRefused)):
        liar.tokens = {"error": error}
        with pytest.raises(verdict, match=error):
            oidc.confirm(person)


def test_the_secret_goes_into_the_form_if_the_provider_wants_that(oidc: Oidc, liar: Liar) -> None:
    liar.discovery = {"token_endpoint_auth_methods_supported": ["client_secret_post"]}
    oidc.finish(REDIRECT, "code")
    assert liar.asked["client_secret"] == SECRET


def test_a_private_key_in_the_key_set_is_not_loaded(oidc: Oidc, liar: Liar) -> None:
    """Loading a private RSA key of 5 KB takes many seconds."""
    liar.keys = [dict(jwt.algorithms.ECAlgorithm.to_jwk(KEY, as_dict=True))]
    with pytest.raises(ProviderError, match="none of the provider's keys"):
        oidc.finish(REDIRECT, "code")


async def logged_in(liar):
    """Return the state with one account of the provider, and what is needed to confirm it."""
    replica = FakeReplica()
    replica.apply(msgspec.structs.replace(admit(1), seal_key=public_of(PRIVATE)))
    root = Client(replica, is_local=True)
    calls = root.api.context.access.providers
    calls.make, calls.timeout = make_provider, inf
    await root.make("/v1/oidcconfigs", {"issuer": liar.issuer, "clientId": CLIENT, "clientSecret": SECRET})
    [provider] = replica.state.login_providers.values()
    person = await calls.call(provider, "login", lambda each: each.finish(REDIRECT, "code"))
    who, secret = stored_identity(person.identity), await calls.seal_token(provider.realm, person)
    login = AdmitPerson(uuid="u", provider_id=provider.id, identity=who, secret=secret, valid_ms=1000, sets_up=True)
    account_id, confirmer = replica.apply(login).id, AccountConfirmer(ME, replica, calls, replica.now_ms)
    return replica, calls, provider, account_id, confirmer


async def test_a_rotated_refresh_token_outlasts_a_failed_confirmation(liar: Liar) -> None:
    replica, calls, provider, account_id, confirmer = await logged_in(liar)
    liar.tokens, liar.discovery = {"refresh_token": "next"}, {"userinfo_endpoint": "http://127.0.0.1:1/"}
    await confirmer.confirm_all(provider)
    liar.tokens, liar.discovery = {"refresh_token": None}, {}
    await confirmer.confirm_all(provider)
    assert calls.token_of(replica.state.external_accounts[account_id]) == "next"


@pytest.mark.parametrize("error", ["invalid_client", "unauthorized_client"], ids=["Authentik", "Gitea"])
def test_right_settings_pass_at_a_provider_that_checks_the_redirect_uri_first(oidc, liar, error):
    liar.foreign_redirect_error = error
    oidc.check()
    assert oidc.finish(REDIRECT, "code").identity.id == "17"


async def test_client_secret_that_the_provider_no_longer_takes_is_an_alarm(liar):
    _, _, provider, _, confirmer = await logged_in(liar)
    liar.tokens = {"error": "invalid_client"}
    await confirmer.confirm_all(provider)
    [alarm] = confirmer.part.alarms()
    assert "the client's id and secret" in alarm
    liar.tokens = {}
    await confirmer.confirm_all(provider)
    assert not confirmer.part.alarms()
