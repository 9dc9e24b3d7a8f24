"""A login through the browser while it is under way: no host remembers it, the signed `state` holds it.

Pure.  Nonce and PKCE verifier follow from the state and the key that signed it, so any host knows them and nobody else.
The state counts only together with a cookie of the browser that began (RFC 9700, 4.7).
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
CALLBACK = f"{PATH}/callback"
LIFETIME_MS = 600_000
MAX_CHARS = 2048

Purpose = Literal["state", "ticket"]
"""A ticket lets its holder begin the login that turns a provider on."""


class BrowserLogin(msgspec.Struct, frozen=True, array_like=True):
    """What the end of a login must know of its beginning; the browser and the provider can read it."""

    provider: str
    """The uuid of its row; other settings have another."""
    ends: int
    page: str = "/"
    is_setup: bool = False
    back_url: str = ""
    browser: str = ""
    """The digest of the cookie."""
    salt: str = ""
    asker: Caller | None = None
    """Who got the ticket of a set-up; it counts only while that is an administrator."""


def digest_of(cookie: str) -> str:
    """Return what a state tells of the browser's cookie."""
    return _text(hashlib.sha256(cookie.encode()).digest())


def sign_login(keys: Sequence[bytes], purpose: Purpose, login: BrowserLogin) -> str:
    """Return a text for URLs."""
    body = _text(msgspec.msgpack.encode(login))
    return f"{body}.{_mac(keys[0], purpose, body)}"


def setup_url(keys: Sequence[bytes], site: str, draft_uuid: str, asker: Caller, now_ms: int) -> str:
    """Return the URL with which whoever has it turns a draft on, and becomes an administrator."""
    ticket = sign_login(keys, "ticket", BrowserLogin(draft_uuid, now_ms + LIFETIME_MS, is_setup=True, asker=asker))
    return f"{site.rstrip('/')}{PATH}?ticket={ticket}"


def read_login(keys: Sequence[bytes], purpose: Purpose, text: str, now_ms: int) -> BrowserLogin | None:
    """Return None for what is forged, has expired or has another purpose."""
    if _signer(keys, purpose, text) is None:
        return None
    login = msgspec.msgpack.decode(base64.urlsafe_b64decode(text.partition(".")[0] + "=="), type=BrowserLogin)
    return login if now_ms < login.ends else None


def redirect_of(keys: Sequence[bytes], login: BrowserLogin, state: str) -> Redirect:
    """Return what the provider needs for a valid state."""
    key = _signer(keys, "state", state)
    assert key is not None
    return Redirect(login.back_url, state, _mac(key, "nonce", state), _mac(key, "verifier", state))


def own_page(path: str) -> str:
    """Return the path if it can only be one of our pages, else that of the first page."""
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
    return _text(hmac.digest(key, f"browser login {purpose} {text}".encode(), "sha256"))


def _text(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()
