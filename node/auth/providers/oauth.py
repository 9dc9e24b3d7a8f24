"""OAuth 2 client for GitHub and OpenID Connect: size-limited requests, and the code flow with PKCE (RFC 6749, 7636).

Credentials are sent only over HTTPS or to loopback. Redirects are never followed.
"""

import base64
import hashlib
import re
import ssl
import string
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import ip_address
from urllib.parse import quote, urlencode, urlsplit

import msgspec

from node.auth.providers.provider import ProviderError, Redirect, Step
lazy from node.http.client import FetchError, environment_proxy, fetch, tls_context  # Slow to load: only in threads.

TIMEOUT = 10.0
"""Timeout of one HTTP request to the OAuth server, in seconds."""
MAX_RESPONSE_BYTES = 2 * 1024 * 1024
MAX_NAME = 255
"""Maximum characters in a user's or group's id or name from a provider."""

_ORIGIN = re.compile(r"https?://(?:[A-Za-z0-9._-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\])(?::[0-9]{1,5})?/?\Z")


class Tokens(msgspec.Struct, frozen=True):
    """The answer of a token endpoint."""

    access_token: str = ""
    refresh_token: str | None = None
    id_token: str | None = None
    error: str = ""
    error_description: str | None = None

    @property
    def problem(self) -> str:
        """The server's error and its description, quoted and truncated."""
        return repr(f"{self.error or 'no token'}: {self.error_description or ''}".removesuffix(": ")[:200])


@dataclass(frozen=True, slots=True, repr=False)
class OAuthResponse:
    """An HTTP response of any status, whose body is expected to be JSON."""

    url: str
    status: int
    headers: Mapping[str, str]
    body: bytes

    def read[T](self, shape: type[T], step: Step, statuses: tuple[int, ...] = (200,)) -> T:
        """Decode the JSON body into the type `shape`.

        Raises ProviderError if that fails, or if the status is not in `statuses`. `step` is the stage of the login that
        the error names.
        """
        if self.status not in statuses:
            raise ProviderError(step, f"{self.url} answers with status {self.status}: check the address, or try later")
        try:
            return msgspec.json.decode(self.body, type=shape)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise ProviderError(step, f"{self.url} gives an unexpected answer ({error}): check the address") from None


class OAuthClient:
    """A blocking HTTP client for an OAuth server; trusts the given CA, or else the host's trust store."""

    def __init__(self, authority: str, *, is_local: bool) -> None:
        """Create a client that trusts the CA certificate `authority` (PEM), or the host's trust store if it is empty.

        `is_local` means that the server is on this host; only then are plain HTTP URLs on loopback allowed. It also
        bypasses any proxy set in the environment.
        """
        self._authority, self._is_local = authority, is_local
        self._tls: ssl.SSLContext | None = None

    def checked(self, url: str) -> str:
        """Return `url` unchanged if it uses HTTPS, or is an allowed loopback URL; otherwise raise ProviderError."""
        if not (url.startswith("https://") or (self._is_local and url.startswith("http://") and is_on_loopback(url))):
            raise ProviderError("connection", f"{url[:200]!r} would get secrets without encryption: use https://")
        return url

    def ask(self, url: str, authorization: str = "", form: Mapping[str, str] | None = None) -> OAuthResponse:
        """Send a GET or, if `form` is given, a POST of its non-empty fields.

        `authorization` is the value of that header, if any. Raises ProviderError if no response arrives.
        """
        headers = {"Accept": "application/json"}
        headers |= {} if form is None else {"Content-Type": "application/x-www-form-urlencoded"}
        headers |= {"Authorization": authorization} if authorization else {}
        body, shown = None if form is None else _encode(form).encode(), url.partition("?")[0][:200]
        try:
            self._tls = self._tls or tls_context(self._authority)
            response = fetch(
                "GET" if form is None else "POST",
                self.checked(url),
                headers=headers,
                body=body,
                timeout=TIMEOUT,
                max_bytes=MAX_RESPONSE_BYTES,
                tls=self._tls,
                proxy=None if self._is_local else environment_proxy(url),
            )
        except FetchError as error:
            if error.code == "certificate":
                advice = "check the name, or give the authority that signed it"
                raise ProviderError("certificate", f"{shown}: {error}: {advice}") from None
            raise ProviderError("connection", f"{shown}: {error}: check the address and the firewall") from None
        except ValueError:
            raise ProviderError("connection", f"{shown} is not a valid URL: check the address") from None
        return OAuthResponse(shown, response.status, response.headers, response.body)


def _encode(fields: Mapping[str, str]) -> str:
    return urlencode({name: value for name, value in fields.items() if value})


def is_origin(url: str) -> bool:
    """Whether a URL has a scheme, a host, perhaps a port, and nothing else."""
    return _ORIGIN.match(url) is not None


def check_site_url(url: str) -> None:
    """Validate the setting `siteUrl`, Corral's own base URL: raise ValueError unless it is empty or an origin."""
    if url and not is_origin(url):
        raise ValueError("siteUrl: give Corral's address without a path, such as https://corral.example.org")


def is_on_loopback(url: str) -> bool:
    """Whether a URL leads to this host itself."""
    try:
        host = urlsplit(url).hostname or ""
        return host == "localhost" or ip_address(host).is_loopback
    except ValueError:
        return False


def authorization_url(endpoint: str, redirect: Redirect, **more: str) -> str:
    """Return the provider's URL to which the browser is sent to log in; `more` adds query parameters."""
    challenge = base64.urlsafe_b64encode(hashlib.sha256(redirect.verifier.encode()).digest()).rstrip(b"=").decode()
    fields = {"response_type": "code", "redirect_uri": redirect.back_url, "state": redirect.state, **more}
    query = _encode({**fields, "code_challenge": challenge, "code_challenge_method": "S256"})
    return f"{quote(endpoint, safe=string.punctuation)}{'&' if '?' in endpoint else '?'}{query}"


def code_grant(redirect: Redirect, code: str) -> dict[str, str]:
    """Return the form that trades a code for tokens."""
    proof = {"redirect_uri": redirect.back_url, "code_verifier": redirect.verifier}
    return {"grant_type": "authorization_code", "code": code, **proof}
