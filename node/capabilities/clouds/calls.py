"""Shared code of the cloud drivers: HTTP requests with time and size limits, error redaction, and resource names."""

import functools
import os
import re
import ssl
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Concatenate, Protocol
from urllib.parse import quote, urlencode, urlsplit

import certifi
import msgspec

from node.capabilities.clouds.cloud import REQUEST_TIMEOUT, CloudError, CloudSettings
from node.http.client import FetchError, environment_proxy, fetch
from node.runtime.tls import client_context

MAX_RESPONSE_BYTES = 16 * 2**20
MAX_PAGES = 50
MAX_MESSAGE = 1000
"""Maximum characters of an error message."""
_TRY_AGAIN = {408, 409, 423, 429}
_MISSING = {"not_found", "NotFound", "ResourceNotFound", "ResourceGroupNotFound", "DeploymentNotFound"}
"""Error codes that prove a resource absent. Other 404s, from a proxy or about the subscription, do not."""


class CloudResponseError(CloudError):
    """An error response from the provider, with its HTTP `status` and the provider's own error `code`."""

    def __init__(self, status: int, code: str, message: str) -> None:
        text = f"{code or f'HTTP {status}'}: {message or 'no reason was given'}"
        # EC2 says this of a token with which it has started an instance already.
        is_unsure = status in _TRY_AGAIN or code == "IdempotentParameterMismatch"
        super().__init__(text, is_refusal=400 <= status < 500 and not is_unsure)
        self.status, self.code = status, code


class _HasSettings(Protocol):
    @property
    def settings(self) -> CloudSettings: ...


def sanitize_errors[D: _HasSettings, **P, R](
    method: Callable[Concatenate[D, P], R],
) -> Callable[Concatenate[D, P], R]:
    """Decorate a driver method to raise only CloudError, truncated and without the credentials that providers echo."""

    @functools.wraps(method)
    def call(driver: D, /, *args: P.args, **kwargs: P.kwargs) -> R:
        try:
            return method(driver, *args, **kwargs)
        except CloudError as error:
            text, is_refusal = str(error), error.is_refusal
        except (LookupError, TypeError, ValueError, AttributeError, SyntaxError, RecursionError) as error:
            text, is_refusal = f"the provider's answer is not what its API describes ({type(error).__name__})", False
        fields = msgspec.to_builtins(driver.settings)
        for key in sorted((fields[name] for name in driver.settings.KEYS), key=len, reverse=True):
            text = text.replace(key, "(key)").replace(quote(key, safe=""), "(key)") if key else text
        raise CloudError(" ".join(text.split())[:MAX_MESSAGE], is_refusal=is_refusal)

    return call


@functools.cache
def _tls_context() -> ssl.SSLContext:
    """Return a TLS context that trusts the CAs named in the environment, or else those of certifi."""
    path = os.environ.get("REQUESTS_CA_BUNDLE") or os.environ.get("CURL_CA_BUNDLE") or certifi.where()
    return client_context(path=Path(path))


def send(
    method: str, url: str, headers: Mapping[str, str], body: bytes | None = None, *, timeout: float = REQUEST_TIMEOUT
) -> tuple[int, bytes]:
    """Send a request to a provider, and return the status and the body of its response."""
    if not all(value.isascii() and value.isprintable() for value in headers.values()):
        raise CloudError("a key has a line break or another character that keys do not have", is_refusal=True)
    try:
        tls, proxy = _tls_context(), environment_proxy(url, use_all_proxy=True)
        response = fetch(
            method, url, headers=headers, body=body, timeout=timeout, max_bytes=MAX_RESPONSE_BYTES, tls=tls, proxy=proxy
        )
    except (FetchError, OSError) as error:
        raise CloudError(f"no answer from {urlsplit(url).hostname}: {error}") from None
    return response.status, response.body


def send_json(
    method: str,
    url: str,
    explain: Callable[[Any], tuple[str, str]],
    *,
    headers: Mapping[str, str],
    json: object = None,
    content: bytes | None = None,
    params: Mapping[str, object] | None = None,
) -> Any:
    """Send a request and return the response's JSON; `explain` extracts the code and message from an error's JSON.

    The body is either `json`, which is encoded here, or the raw `content`. Raises CloudResponseError for a status of
    300 or more.
    """
    if params:
        url += ("&" if "?" in url else "?") + urlencode(params)
    if json is not None:
        headers, content = {**headers, "Content-Type": "application/json"}, msgspec.json.encode(json)
    status, body = send(method, url, headers, content)
    if status < 300:
        return msgspec.json.decode(body or b"{}")
    try:
        code, message = explain(msgspec.json.decode(body))
    except LookupError, TypeError, ValueError:
        code, message = "", ""
    raise CloudResponseError(status, code, message)


def unless_missing(request: Callable[..., Any], *arguments: Any) -> Any:
    """Return `request(*arguments)`, or None if the provider responds that the resource does not exist."""
    try:
        return request(*arguments)
    except CloudResponseError as error:
        if error.status == 404 and error.code in _MISSING:
            return None
        raise


def page_numbers() -> Iterator[int]:
    """Yield page numbers from 1; raise CloudError after MAX_PAGES."""
    yield from range(1, MAX_PAGES + 1)
    raise CloudError(f"the provider's list has more than {MAX_PAGES} pages")


def resource_name(uuid: str) -> str:
    """Return the name of a machine's firewall, key or resource group."""
    return f"corral-{uuid}"


def unique_hostname(name: str, uuid: str) -> str:
    """Return a host name that is valid at every provider: the machine's sanitized `name` and the end of its uuid."""
    return f"{re.sub('[^a-z0-9]+', '-', name.lower())[:50].strip('-') or 'corral'}-{uuid[-8:]}"
