"""The `/v1/token` endpoint: logs in, logs out, and tells who is logged in. It needs no credentials.

By default a login returns the session token in the field `jwt`; Rancher's UI writes it into a cookie by script, and
deletes that to log out. If the login request sets the field `cookie`, half of the token comes in an HttpOnly cookie
instead, and the other half in a header.
"""

from collections.abc import Mapping
from typing import Any

from node.api.audit.entries import AuditedRequest
from node.api.calls.access import Access, NewSession, code_of, is_local_login, login_of
from node.api.calls.browser import (
    SESSION_COOKIE,
    SESSION_HEADER,
    check_host_header,
    cookie_header,
    cookie_of,
    is_browser,
    split_session,
)
from node.api.calls.call import NodeContext, Urls
from node.api.calls.context import session_cookie
from node.api.calls.ids import format_id
from node.api.calls.plain_http import clients_use_http
from node.api.definitions.identities import external_values, identities_of
from node.api.resources.listing import empty_collection
from node.api.resources.output import Json
from node.api.resources.parse import parse_body
from node.auth import devices
from node.auth.access import Caller
from node.auth.browser_logins import PATH
from node.auth.providers.kinds import DIRECTORIES, GITHUB, settings_of
from node.auth.sessions import SESSION_MS
from node.http.server.errors import ApiError, unavailable_error
from node.http.server.messages import Request
from node.model import Account, LoginProvider, State
from node.replica_ports import Unavailable
from node.state.site_access import active_provider, draft_provider
from node.state.tables.accounts import LOCAL_AUTH, PROVIDER_SETTING
from node.state.tables.members import find_account

Headers = tuple[tuple[str, str], ...]

_PATHS = ("/r/projects", "/v1-catalog", "/v1")
"""Paths of the session cookie: narrow, because applications on other ports may have a cookie of the same name."""


def _oauth_values(state: State, urls: Urls) -> Json:
    """Rancher's clients add `state` and `redirect_uri` to GitHub's URL; our pages always go to `/v1/login`."""
    row = active_provider(state)
    if row is None or row.kind in DIRECTORIES or (settings := settings_of(row.kind, row.settings)) is None:
        return {"clientId": None, "redirectUrl": None}
    return {
        "clientId": settings.client_id,
        "redirectUrl": settings.plain_login_url if row.kind == GITHUB else urls.base + PATH,
    }


def _values(state: State, urls: Urls, account: Account | None = None, token: str | None = None) -> Json:
    """Return the token of an account that is logged in, or what a client must know to log in."""
    identities = None if account is None else [external_values(each, urls) for each in identities_of(state, account)]
    return {
        "id": None,
        "type": "token",
        "links": {"self": urls.collection("tokens")},
        "actions": {},
        "accountId": None if account is None else format_id("project", account.id),
        "authProvider": state.settings.get(PROVIDER_SETTING),
        **_oauth_values(state, urls),
        "code": None,
        "enabled": not state.cluster.open_access and PROVIDER_SETTING in state.settings,
        "identities": identities,
        "jwt": token,
        "security": not state.cluster.open_access,
        "user": None if account is None else login_of(state, account.id),
        "userIdentity": identities[0] if identities else None,
        "userType": None if account is None else account.kind,
    }


def session_cookies(value: str, seconds: int, urls: Urls) -> Headers:
    """Return the Set-Cookie headers that store the cookie's half of a session for `seconds`; 0 deletes the cookies.

    Each path prefix of the API needs its own cookie, since to a browser `/v1-catalog` is not below `/v1`.
    """
    scopes = (f"Path={path}; HttpOnly; Max-Age={seconds}" for path in _PATHS)
    return tuple(cookie_header(SESSION_COOKIE, value, scope, urls) for scope in scopes)


def _device_cookie(request: Request, urls: Urls, login: NewSession) -> Headers:
    """Return the header that sets the device cookie after a login."""
    if not is_browser(request):
        return ()
    scope = f"Path=/v1/token; Max-Age={devices.MAX_AGE}; HttpOnly"
    return (cookie_header(devices.COOKIE, login.device, scope, urls),)


def _provider_for(data: Mapping[str, Any], caller: Caller, state: State) -> LoginProvider | None:
    """Return the provider that verifies a login: a directory for a password, GitHub for an OAuth code, None if local.

    Rancher's clients test a draft provider without saying so, while access control is off and everybody is an
    administrator.
    """
    named, active, draft = data.get("authProvider"), active_provider(state), draft_provider(state)
    kinds = DIRECTORIES if ":" in code_of(data) else (*DIRECTORIES, GITHUB)
    if _is_set(data, "setUp"):
        if caller.kind != "admin":
            raise ApiError("Forbidden", "only an administrator sets up a provider: log in as one first")
        if draft is None or draft.kind not in kinds or named not in (None, "", draft.kind):
            raise ApiError("Conflict", "there is no such draft: send the settings with `enabled: false` first")
        return draft
    row = draft if active is None and caller.is_unproven else active
    if row is None or row.kind not in kinds or str(named).lower() == LOCAL_AUTH:
        return None
    return row if named == row.kind or not is_local_login(state, code_of(data)) else None


async def _log_in(
    request: Request, caller: Caller, urls: Urls, state: State, access: Access
) -> tuple[int, Json, Headers]:
    data = parse_body(request, [])
    wants_cookie = _is_set(data, "cookie")
    device = cookie_of(request, devices.COOKIE)
    if secret := _text(data, "approvalSecret"):
        login = await access.log_in_approved(secret)
    elif (provider := _provider_for(data, caller, state)) is not None:
        if caller.is_unproven:
            check_host_header(request, state)
        if provider.kind == GITHUB:
            login = await access.log_in_by_code(provider, code_of(data), request.proven_client)
        else:
            login = await access.log_in_at_directory(provider, code_of(data), request.proven_client, device)
    else:
        login = await access.log_in(code_of(data), request.proven_client, device, _text(data, "secondFactor"))
    state = access.state
    headers = _device_cookie(request, urls, login)
    if not wants_cookie:
        return 201, _values(state, urls, login.account, login.token), headers
    for_page, for_cookie = split_session(login.token)
    cookies = session_cookies(for_cookie, SESSION_MS // 1000, urls)
    return 201, _values(state, urls, login.account), (*headers, *cookies, (SESSION_HEADER, for_page))


def _text(data: Mapping[str, Any], name: str) -> str:
    if not isinstance(value := data.get(name) or "", str):
        raise ApiError("InvalidFormat", f"{name} is a text", field=name)
    return value


def _is_set(data: Mapping[str, Any], name: str) -> bool:
    value = data.get(name)
    if value not in (None, True, False, "true", "false"):
        raise ApiError("InvalidFormat", f"{name} is true or false", field=name)
    return value in (True, "true")


async def _log_out(audited: AuditedRequest, urls: Urls, access: Access) -> Headers:
    """End the session; in any case have the browser forget it, since scripts cannot delete the cookie."""
    has_cookie, session = session_cookie(audited.request) is not None, audited.caller.session
    headers = session_cookies("", 0, urls) if has_cookie else ()
    end = access.log_out_everywhere if _is_set(dict(audited.params), "all") else access.log_out
    if session is None:
        raise ApiError("Unauthorized", "log out with the session's own token", headers=headers)
    try:
        await end(session)
    except Unavailable as missing:
        raise unavailable_error(missing, headers=headers) from None
    return headers


async def handle_token(
    audited: AuditedRequest, urls: Urls, state: State, node: NodeContext
) -> tuple[int, Json, Headers]:
    """Handle a request to `/v1/token`; return the HTTP status, the body and extra headers.

    GET tells how to log in and who is logged in. POST logs in. DELETE ends the request's own session or, with
    `?all=true`, all sessions of its account. `audited` is the parsed request with its caller.
    """
    match audited.method:
        case "GET":
            account = find_account(state, audited.caller.account_id or 0)
            rows = [{**_values(state, urls, account), "clientsUseHttp": clients_use_http(audited.request, node)}]
            return 200, {**empty_collection("token", urls.collection("tokens")), "data": rows}, ()
        case "POST":
            return await _log_in(audited.request, audited.caller, urls, state, node.access)
        case "DELETE":
            return 200, _values(state, urls), await _log_out(audited, urls, node.access)
    raise ApiError("Method not allowed")
