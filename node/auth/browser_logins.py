"""Stateless OAuth browser logins: a pending login is stored in the signed `state` parameter, not on any host.

Pure. The nonce and the PKCE verifier are derived from `state` and its signing key, so every host can compute them and
nobody else can. `state` is valid only with a cookie of the browser that started the login (RFC 9700, 4.7).

Throughout, `keys` are the cluster's signing keys: the first signs, and any of them verifies.
"""

import base64
import hashlib
import hmac
from collections.abc import Sequence
from typing import Literal

import msgspec

from node.auth.access import Caller
from node.auth.providers.provider import Redirect

PATH = "/v1/login"
"""The URL path at which a browser starts a login."""
CALLBACK = f"{PATH}/callback"
LIFETIME_MS = 600_000
"""How long a pending login or a setup ticket is valid."""
MAX_CHARS = 2048
"""Maximum length of a signed login."""

Purpose = Literal["state", "ticket"]
"""The use for which a BrowserLogin is signed; a signature for one use is invalid for the other.

`state` is the OAuth parameter of that name. `ticket` is the query parameter in a URL from `setup_url`.
"""


class BrowserLogin(msgspec.Struct, frozen=True, array_like=True):
    """A pending login, as the callback needs it. Signed, not encrypted: the browser and the provider can read it."""

    provider: str
    """The uuid of the login provider's configuration; new settings get a new uuid."""
    ends: int
    """Expiry time, in milliseconds since the epoch."""
    page: str = "/"
    """The path in the web UI to which the browser is sent after the login."""
    is_setup: bool = False
    """Whether this login tests a newly configured provider, and enables it on success."""
    back_url: str = ""
    """The OAuth `redirect_uri`."""
    browser: str = ""
    """The digest of the cookie of the browser that started the login."""
    salt: str = ""
    asker: Caller | None = None
    """The caller who requested the setup ticket; it is valid only while that caller is an administrator."""


def digest_of(cookie: str) -> str:
    """Return the cookie digest that binds a `state` to one browser."""
    return _base64url(hashlib.sha256(cookie.encode()).digest())


def sign_login(keys: Sequence[bytes], purpose: Purpose, login: BrowserLogin) -> str:
    """Serialize and sign a login as a URL-safe string."""
    body = _base64url(msgspec.msgpack.encode(login))
    return f"{body}.{_mac(keys[0], purpose, body)}"


def setup_url(keys: Sequence[bytes], site: str, draft_uuid: str, asker: Caller, now_ms: int) -> str:
    """Return the URL at which an administrator tests a newly configured login provider by logging in with it.

    A successful login there enables the provider, and makes the user who logged in an administrator. `site` is Corral's
    base URL, `draft_uuid` identifies the configuration that is not enabled yet, and `asker` is the administrator who
    requests the URL.
    """
    ticket = sign_login(keys, "ticket", BrowserLogin(draft_uuid, now_ms + LIFETIME_MS, is_setup=True, asker=asker))
    return f"{site.rstrip('/')}{PATH}?ticket={ticket}"


def read_login(keys: Sequence[bytes], purpose: Purpose, text: str, now_ms: int) -> BrowserLogin | None:
    """Verify and decode a signed login; return None if it is forged, expired or signed for another purpose."""
    if _signer(keys, purpose, text) is None:
        return None
    login = msgspec.msgpack.decode(base64.urlsafe_b64decode(text.partition(".")[0] + "=="), type=BrowserLogin)
    return login if now_ms < login.ends else None


def redirect_of(keys: Sequence[bytes], login: BrowserLogin, state: str) -> Redirect:
    """Derive the OAuth request parameters from a verified `state`."""
    key = _signer(keys, "state", state)
    assert key is not None
    return Redirect(login.back_url, state, _mac(key, "nonce", state), _mac(key, "verifier", state))


def safe_return_path(path: str) -> str:
    """Return `path` if it can only be a page of our web UI, else `/`; this prevents open redirects."""
    is_plain = len(path) <= 500 and all("!" <= char <= "~" and char != "\\" for char in path)
    folders = path.partition("?")[0].lower().replace("%2e", ".")
    is_page = folders.startswith("/") and not folders.startswith(("//", "/v1")) and "/." not in folders
    return path if is_plain and is_page else "/"


def _signer(keys: Sequence[bytes], purpose: Purpose, text: str) -> bytes | None:
    body, _, mac = text.partition(".")
    if len(text) > MAX_CHARS or not text.isascii():
        return None
    return next((key for key in keys if hmac.compare_digest(mac, _mac(key, purpose, body))), None)


def _mac(key: bytes, purpose: str, text: str) -> str:
    return _base64url(hmac.digest(key, f"browser login {purpose} {text}".encode(), "sha256"))


def _base64url(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()
