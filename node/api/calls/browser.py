"""Special rules for browsers: outside of `/v1` they get the web pages, and their changes need a CSRF token.

Pure.  A browser sends cookies and saved passwords for every page that it shows.  So a change from a browser must have
the CSRF cookie's value in a header, which only our own pages can set.  Rules: docs/reference/api.md, "Browsers".
"""

import hmac
import re
from collections.abc import Sequence
from ipaddress import ip_address
from random import Random

from node.api.calls.call import Urls
from node.http.server.errors import ApiError
from node.http.server.messages import Request
from node.model import State
from node.plan.api_names import API_NAMES_LABEL, known_names

COOKIE = "CSRF"
"""The name of the cookie that holds the CSRF token."""
COOKIE_BITS = 80
"""The number of random bits in a CSRF token."""
SESSION_COOKIE = "token"
"""The name of the cookie with the session token, set by Rancher's UI or node.api.resources.session_tokens."""
SESSION_HEADER = "X-API-Session"
"""The header with the half of a session token that our pages keep: see `split_session`."""
API_HOST = "api.host"
"""The setting with the cluster's public URL."""
BROWSER_HEADERS = ("accept-language", "cookie", "referer", "sec-fetch-mode", "sec-fetch-site")
"""Headers that reveal a browser: scripts and Rancher's clients never send them.

Browsers always send `accept-language`, and a page cannot remove it.
"""

_COOKIE_VALUE = re.compile(r"[0-9A-Za-z_-]{1,64}\Z")


def is_browser(request: Request) -> bool:
    """Whether the request comes from a browser."""
    return "mozilla" in (request.header("user-agent") or "").lower()


def wants_html(request: Request, params: Sequence[tuple[str, str]]) -> bool:
    """Whether to answer with an HTML page: as `_format` says, else for browsers that did not ask for JSON."""
    asked = next((value.lower() for name, value in params if name == "_format"), None)
    if asked in ("json", "html"):
        return asked == "html"
    accept = (request.header("accept") or "*/*").lower()
    # Scripts in pages send `application/json, */*`; a browser's own requests never name JSON.
    return is_browser(request) and "json" not in accept and ("*/*" in accept or "html" in accept)


def split_session(token: str) -> tuple[str, str]:
    """Split a session token into the half for a page's storage, and the half for its cookie.

    Browsers send cookies to every port of a host, and so to containers; storage belongs to one port, but scripts can
    read it. Neither half follows from the other: the first has the random id of the session, the second its signature.
    """
    claims, _, signature = token.rpartition(".")
    return claims, signature


def is_half_session(cookie: str | None) -> bool:
    """Whether a session cookie comes from `split_session`.  That of Rancher's UI has the whole token."""
    return cookie is not None and "." not in cookie


def check_csrf(request: Request, method: str, urls: Urls) -> None:
    """Raise ApiError 403 if a modifying request may be a cross-site request forgery.

    A request with the CSRF cookie must repeat it in a header.  One without the cookie must not come from another site.
    `method` is the effective HTTP method, which the query parameter `_method` may have overridden.
    """
    if method == "GET" and request.method in ("GET", "HEAD"):
        return
    header_token, cookie = request.header("x-api-csrf"), cookie_of(request, COOKIE)
    if cookie is not None:
        if header_token is None or not hmac.compare_digest(header_token.encode(), cookie.encode()):
            raise ApiError("InvalidCSRFToken", "send the cookie CSRF's value as header X-API-CSRF", status=403)
    elif _is_cross_site(request, urls):
        # For requests caused by other sites, browsers leave out cookies, so that they look like those of plain clients.
        raise ApiError("InvalidCSRFToken", "another site's page asked for this change", status=403)


def _is_cross_site(request: Request, urls: Urls) -> bool:
    origin = request.header("origin")
    if origin is not None:
        # Compare only the host: a proxy that ends TLS may not report the scheme.
        return origin.lower().partition("://")[2] != urls.base.lower().partition("://")[2]
    return (request.header("sec-fetch-site") or "none").lower() not in ("none", "same-origin")


def check_host_header(request: Request, state: State) -> None:
    """Guard against DNS rebinding: raise ApiError 403 if a browser's Host header is not a name of this cluster.

    Call this for requests without credentials.  Any site can make its own name resolve to a node.  The site's page then
    has the same origin as the API, and could send any request and read the response; but it cannot change the Host
    header.  HTTPS requests, clients other than browsers, IP addresses and names without a dot always pass.
    """
    host = request.header("host") or ""
    # Over TLS, the browser has checked the name in the certificate.
    if request.scheme == "https" or not _has_browser_headers(request) or _is_own_name(_without_port(host), state):
        return
    raise ApiError(
        "Forbidden",
        f"access control is off, and {host[:100]!r} may be the name of a site that had it point here: use the host's "
        f"address, tell the cluster this name (`node setting set {API_HOST} http://NAME:PORT`, or the label "
        f"{API_NAMES_LABEL} of a host), or turn access control on (`node access-control enable`)",
    )


def _has_browser_headers(request: Request) -> bool:
    if is_browser(request) or any(name in BROWSER_HEADERS for name, _ in request.headers):
        return True
    # Websocket libraries send Origin, too.
    return request.header("origin") is not None and request.header("upgrade") is None


def _is_own_name(name: str, state: State) -> bool:
    # Names without a dot cannot be registered on the internet; only the local name server answers for them.
    if _is_address(name) or "." not in name:
        return True
    configured_host = state.settings.get(API_HOST, "").lower().rpartition("://")[2].partition("/")[0]
    return name in (_without_port(configured_host), *known_names(state))


def _without_port(host: str) -> str:
    """`H1.example:8080` → `h1.example`, `[::1]:8080` → `::1`."""
    if host.startswith("["):
        return host[1:].partition("]")[0]
    return host.partition(":")[0].lower()


def _is_address(name: str) -> bool:
    try:
        ip_address(name)
    except ValueError:
        return False
    return True


def new_csrf_cookie(request: Request, urls: Urls, rng: Random) -> tuple[str, str] | None:
    """Return the header that sets the CSRF cookie; None for other clients, and for browsers that have it."""
    if not is_browser(request) or cookie_of(request, COOKIE) is not None:
        return None
    # Our pages' script has to read it, so it is not HttpOnly.  It is no credential.
    return cookie_header(COOKIE, f"{rng.getrandbits(COOKIE_BITS):0{COOKIE_BITS // 4}X}", "Path=/", urls)


def cookie_header(name: str, value: str, scope: str, urls: Urls) -> tuple[str, str]:
    """Return a `Set-Cookie` header with SameSite=Lax, and with Secure if `urls` are HTTPS.

    `scope` holds further cookie attributes, such as `Path=/; HttpOnly`.
    """
    secure = "; Secure" if urls.base.startswith("https:") else ""
    return "Set-Cookie", f"{name}={value}; {scope}; SameSite=Lax{secure}"


def cookie_of(request: Request, name: str) -> str | None:
    """Return a cookie's value: None if the cookie is missing, and "" if its value is malformed."""
    for key, value in request.headers:
        if key != "cookie":
            continue
        for part in value.split(";"):
            have, _, text = part.strip().partition("=")
            if have == name:
                return text if _COOKIE_VALUE.match(text) else ""
    return None
