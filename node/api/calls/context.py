"""Determines the caller, environment, role and base URL of an API request.

An environment (`project` in the API) is an isolated set of hosts and stacks.  Rules: docs/reference/api.md,
"Authentication" and "Roles".
"""

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from ipaddress import IPv6Address

import msgspec

from node.api.calls.browser import SESSION_COOKIE, SESSION_HEADER, is_browser, is_half_session
from node.api.calls.call import Urls
from node.api.calls.ids import format_id, parse_id
from node.api.definitions.definition import Role
from node.api.definitions.rights import VIEWABLE
from node.auth.access import Caller, Credentials, authenticate_caller
from node.http.server.errors import ApiError
from node.http.server.messages import Request
from node.model import State
from node.state.tables.members import roles_in, strongest

CHALLENGE = ("WWW-Authenticate", 'Basic realm="Enter API access key and secret key as username and password"')
"""The header of a 401 response that asks for HTTP basic authentication."""

_HOST = re.compile(r"(?:[A-Za-z0-9._-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\])(?::([0-9]{1,5}))?\Z")


class Scope(msgspec.Struct, frozen=True):
    """The environment that a request is limited to, if any."""

    environment_id: int | None = None
    prefix: str = ""
    """The URL prefix, such as `/projects/1a5`, if the request's path named the environment; else empty."""


def caller_of(
    request: Request, query: Mapping[str, str], state: State, keys: Sequence[bytes], now_ms: int, lasting: bytes
) -> Caller:
    """Authenticate a request by its headers, session cookie, client certificate or `token` in `query`.

    `keys` verify session tokens.  `lasting` is the key from which the API keys of containers are derived.
    Raises ApiError 403 if a key made for kubectl or Docker is used outside its proxy path.
    """
    enforce = (request.header("x-enforce-authentication") or "").lower() == "true"
    cookie, authorization = _token_of_cookie(request, query), request.header("authorization")
    given = Credentials(authorization, request.is_local, enforce, cookie or query.get("token"), request.certificate)
    caller = authenticate_caller(given, state, keys, now_ms, lasting=lasting)
    if caller.session is None and cookie is not None and _may_be_cached_key(request):
        session_caller = authenticate_caller(Credentials(enforce=True, token=cookie), state, keys, now_ms)
        caller = caller if session_caller.session is None else session_caller
    if caller.key_id is not None and (only := state.api_keys[caller.key_id].proxy_for) is not None:
        prefix = f"/r/projects/{format_id('project', only)}/"
        if not request.path.startswith(prefix):
            hint = "`node apikey create` makes one for the API"
            raise ApiError("Forbidden", f"this key is for kubectl or Docker, and works only at {prefix}: {hint}")
    return caller


def _token_of_cookie(request: Request, query: Mapping[str, str]) -> str | None:
    """Return the cookie's session token, completed with the page's half.  Links and websockets have that in `query`."""
    cookie = session_cookie(request)
    if not is_half_session(cookie):
        return cookie
    return f"{request.header(SESSION_HEADER.lower()) or query.get('token', '')}.{cookie}"


def _may_be_cached_key(request: Request) -> bool:
    """Return whether a browser may have added a key that was once typed into its password dialog.

    A session takes precedence over such a key: otherwise, users who log in would still act as the key, or be refused if
    it was deleted.
    """
    return request.header("authorization") is not None and is_browser(request) and not request.is_local


def session_cookie(request: Request) -> str | None:
    """Return the value of the session cookie, valid or not."""
    cookie = request.header("cookie")
    if cookie is None:
        return None
    pairs = (part.strip().partition("=") for part in cookie.split(";"))
    return next((value for name, _, value in pairs if name == SESSION_COOKIE and value), None)


def unauthorized(request: Request) -> ApiError:
    """Return the 401 error for a request: `SessionEnded` if it relied on a session cookie, else `Unauthorized`.

    The CHALLENGE header, which opens a browser's password dialog, is omitted for websockets, for requests with
    `X-API-No-Challenge: true`, and with the cookie of our pages, which have a login of their own.
    """
    is_quiet = (request.header("x-api-no-challenge") or "").lower() == "true" or request.header("upgrade") is not None
    headers = () if is_quiet or is_half_session(session_cookie(request)) else (CHALLENGE,)
    if session_cookie(request) is not None and (request.header("authorization") is None or _may_be_cached_key(request)):
        return ApiError("SessionEnded", "this session is over: log in again", status=401, headers=headers)
    return ApiError("Unauthorized", headers=headers)


def scope_of(path_scope: str | None, asked: str | None, caller: Caller, state: State) -> Scope:
    """Return the environment that a request is for; raise ApiError 403 if the caller may not use it.

    `path_scope` is the project id (`1a5`) in the URL path, and takes precedence over `asked`, the one in a header or
    the query.  Without either, the caller's credentials decide.
    """
    wanted = path_scope or asked or caller.project
    if wanted is None:
        return Scope(caller.environment_id)
    number = parse_id(wanted)
    if number is None:
        raise ApiError("InvalidFormat", f"expected a project id such as 1a5, got {wanted[:40]!r}", status=400)
    environment = state.environments.get(number)
    is_foreign = caller.kind == "environment" and caller.environment_id != number
    if caller.kind == "user" and caller.account_id is not None:
        is_foreign = not roles_in(state, caller.account_id, number)
    if is_foreign or environment is None or environment.state != "active":
        raise ApiError("Forbidden", f"there is no active project {format_id('project', number)} that you may use")
    return Scope(number, f"/projects/{format_id('project', number)}" if path_scope else "")


def role_of(caller: Caller, scope: Scope, viewed: str | None, state: State) -> Role:
    """Return the caller's role in `scope`.

    `viewed` is the query parameter `_role`, with which an administrator sees the API as another role does.
    """
    if viewed is not None and caller.kind == "admin":
        for role in VIEWABLE:
            if role.lower() == viewed.lower():
                return role
        raise ApiError("InvalidOption", f"_role is one of {', '.join(VIEWABLE)}", field="_role")
    if scope.environment_id is None:
        return "user" if caller.kind == "user" else "admin"
    roles = () if caller.account_id is None else roles_in(state, caller.account_id, scope.environment_id)
    if caller.kind == "admin" and "owner" not in roles:
        return "project"  # Owners choose the members' roles, so these must not limit an administrator.
    return strongest(roles) or caller.role or "project"


def urls_of(request: Request, scope: Scope) -> Urls:
    """Return the URLs as the client sees them; valid X-Forwarded-* headers of a proxy are respected."""
    scheme = (_first(request.header("x-forwarded-proto")) or request.scheme).lower()
    scheme = {"http": "http", "https": "https", "ws": "http", "wss": "https"}.get(scheme, request.scheme)
    host = _first(request.header("x-forwarded-host"))
    if host is None or not _is_host(host):
        host = request.header("host") or ""
        host = host if _is_host(host) else "localhost"
    port = _first(request.header("x-forwarded-port"))
    if port is not None and _is_port(port):
        name = re.sub(r":[0-9]+\Z", "", host)
        host = name if port == {"http": "80", "https": "443"}[scheme] else f"{name}:{port}"
    return Urls(f"{scheme}://{host}", scope.prefix)


@lru_cache(maxsize=64)
def _is_host(text: str) -> bool:
    match = _HOST.match(text)
    if match is None or (text.startswith("[") and not _is_ipv6(text[1:].partition("]")[0])):
        return False
    return match[1] is None or _is_port(match[1])


def _is_ipv6(text: str) -> bool:
    try:
        IPv6Address(text)
    except ValueError:
        return False
    return True


def _is_port(text: str) -> bool:
    return re.fullmatch(r"[0-9]{1,5}", text) is not None and 0 < int(text) < 65536


def _first(value: str | None) -> str | None:
    return None if value is None else value.partition(",")[0].strip() or None
