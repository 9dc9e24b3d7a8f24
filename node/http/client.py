"""The daemon's HTTP client for URLs: webhooks, login providers and clouds.

A request has one deadline, from name resolution to the last byte, and a size limit.  The client never follows a
redirect, which would take credentials elsewhere, and never decompresses a body.  Importing this module and calling its
functions both block, so do both in a worker thread.  An idle daemon does not load it.
"""

import logging
import ssl
import sys
import urllib.request
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import Any, Literal
from urllib.parse import urlsplit

import trio

from node.http.h11_patch import prevent_backtracking
from node.runtime.tls import client_context

# Otherwise httpx imports its own command line, and with it click and rich.
sys.modules.setdefault("httpx._main", None)  # type: ignore[arg-type]

import httpx  # noqa: E402

prevent_backtracking()
logging.getLogger("httpcore").setLevel("WARNING")  # Its debug lines quote headers.

FetchErrorCode = Literal["timeout", "unreachable", "certificate", "protocol", "too-large"]
_DEFAULT_HEADERS = {"User-Agent": "Corral", "Accept-Encoding": "identity"}


class FetchError(Exception):
    """A request has failed without a complete response.  The text quotes neither the request nor the response."""

    def __init__(self, code: FetchErrorCode, reason: str) -> None:
        super().__init__(reason)
        self.code = code


@dataclass(frozen=True, slots=True, repr=False)
class FetchResponse:
    """A response of any status.  Header names are case-insensitive."""

    status: int
    headers: Mapping[str, str]
    body: bytes


def tls_context(authority: str) -> ssl.SSLContext:
    """Return a TLS context that trusts the given CA in PEM format, or the host's CAs if `authority` is empty."""
    try:
        return client_context(authority or None)
    except ssl.SSLError, ValueError, TypeError:
        raise FetchError("certificate", "the authority is not a certificate in PEM format") from None


def environment_proxy(url: str, *, use_all_proxy: bool = False) -> str | None:
    """Return the proxy that variables such as `https_proxy` and `no_proxy` select for a URL."""
    parts, proxies = urlsplit(url), urllib.request.getproxies()
    proxy = proxies.get(parts.scheme) or (proxies.get("all") if use_all_proxy else None)
    if not proxy or urllib.request.proxy_bypass(parts.netloc):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def fetch(
    method: str,
    url: str,
    *,
    headers: Mapping[str, str],
    body: bytes | None = None,
    timeout: float,
    max_bytes: int,
    tls: ssl.SSLContext,
    proxy: str | None = None,
    addresses: Sequence[str] = (),
) -> FetchResponse:
    """Send one request and return its response, or raise FetchError.

    If `max_bytes` is 0, the response body is not read.  If `addresses` from node.http.ssrf are given, they are tried in
    order and the URL's host is not resolved again; the certificate must still match that host.
    """

    async def run() -> FetchResponse:
        request = httpx.Request(method, url, headers={**_DEFAULT_HEADERS, **headers}, content=body)
        # A bare transport, unlike httpx's client, does not log URLs, keep cookies or read ~/.netrc.
        transport = httpx.AsyncHTTPTransport(verify=tls, proxy=proxy)
        with trio.fail_after(timeout):
            async with transport, AsyncExitStack() as cleanup:
                _close_sockets_with(cleanup, request)
                response = await _send(transport, request, addresses, timeout / 4)
                content = await _read_body(response, max_bytes) if max_bytes else b""
        return FetchResponse(response.status_code, response.headers, content)

    try:
        # Only cancellation bounds the whole call: the timeouts of a blocking client start again with each byte.
        return trio.run(run)
    except trio.TooSlowError, httpx.TimeoutException:
        raise FetchError("timeout", "the request timed out") from None
    except httpx.ProxyError, ImportError:  # httpx needs another package for SOCKS.
        raise FetchError("unreachable", "the proxy refuses the connection, or is not an HTTP proxy") from None
    except (httpx.HTTPError, httpx.InvalidURL, OSError, ValueError, OverflowError) as error:
        raise _translate_error(error) from None


def _close_sockets_with(cleanup: AsyncExitStack, request: httpx.Request) -> None:
    """Register the request's sockets for closing, since httpcore leaks a socket whose TLS handshake is cancelled."""

    async def trace(event: str, details: Mapping[str, Any]) -> None:
        if event == "connection.connect_tcp.complete":
            cleanup.callback(details["return_value"].get_extra_info("socket").close)

    request.extensions["trace"] = trace


async def _send(
    transport: httpx.AsyncHTTPTransport, request: httpx.Request, addresses: Sequence[str], connect_timeout: float
) -> httpx.Response:
    if addresses:
        request.extensions |= {"sni_hostname": request.url.raw_host.decode(), "timeout": {"connect": connect_timeout}}
        for address in addresses[:-1]:
            request.url = request.url.copy_with(host=address)
            try:
                return await transport.handle_async_request(request)
            except (httpx.ConnectError, httpx.ConnectTimeout) as error:
                if _translate_error(error).code == "certificate":
                    raise
        request.url = request.url.copy_with(host=addresses[-1])
        del request.extensions["timeout"]  # The last address gets all the time that is left.
    return await transport.handle_async_request(request)


async def _read_body(response: httpx.Response, max_bytes: int) -> bytes:
    body = bytearray()
    with trio.CancelScope() as scope:
        async for piece in response.aiter_raw():
            body += piece
            if len(body) > max_bytes:
                scope.cancel()  # Unlike `break`, this unwinds the nested generators of httpx.
    if scope.cancel_called:
        raise FetchError("too-large", "the answer is too long")
    return bytes(body)


def _translate_error(error: BaseException | None) -> FetchError:
    """Describe an error by its root cause.  The texts of httpx and h11 are dropped, because they quote headers."""
    match error:
        case ssl.SSLCertVerificationError():
            return FetchError("certificate", error.verify_message)
        case None | ssl.SSLError():
            return FetchError("protocol", "no valid HTTP exchange")
        case OSError(strerror=str(reason)):
            return FetchError("unreachable", reason.rpartition(": ")[2])  # trio puts the address in front.
        case BaseExceptionGroup():
            return _translate_error(error.exceptions[0])
    return _translate_error(error.__cause__ or error.__context__)
