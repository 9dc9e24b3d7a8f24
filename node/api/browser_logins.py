"""The OAuth redirect flow for browser logins at an external provider (docs/guides/access.md).

`/v1/login` redirects to the provider, and `/v1/login/callback` issues the session.  The browser is only ever sent to
the provider, to `siteUrl`, or to a path of our pages.  On failure an anonymous caller sees only a fixed reason code;
the details are in the audit log.

Cookies belong to one address, so the browser is sent to the callback's address before it gets its cookie. Passing the
code back instead would need a list of addresses that may receive codes, and containers listen on those of the hosts.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import urldefrag, urlencode

import msgspec

from node.api.calls.browser import cookie_header, cookie_of, split_session
from node.api.calls.call import NodeContext, Urls
from node.api.calls.context import Scope, urls_of
from node.api.calls.ids import format_id
from node.api.resources.parse import parse_params
from node.api.resources.session_tokens import Headers, session_cookies
from node.auth.access import ANONYMOUS, reauthenticate
from node.auth.browser_logins import (
    CALLBACK,
    LIFETIME_MS,
    PATH,
    BrowserLogin,
    Purpose,
    digest_of,
    read_login,
    redirect_of,
    safe_return_path,
    sign_login,
)
from node.auth.providers.kinds import DIRECTORIES, site_url_of
from node.auth.providers.provider import LoginRefused, ProviderError
from node.auth.sessions import SESSION_MS
from node.auth.throttle import RateLimit
from node.http.server.errors import ApiError, http_error
from node.http.server.messages import Request, Response
from node.model import AuditEntry, LoginProvider, RefusedError
from node.replica_ports import Unavailable
from node.state.site_access import active_provider
from node.state.tables.audit import LOGIN, MAX_WORD

COOKIE = "login"
"""The name of the cookie that ties a login in progress to the browser that began it."""
READ_TIMEOUT = 2.0
"""Seconds to wait for this node to catch up with the Raft leader before it reads new provider settings."""
MAX_LOGIN_REQUESTS = 120
"""Most requests per minute from one address, on each host; a login takes two or three."""
_HEADERS = (("Cache-Control", "no-store"), ("Referrer-Policy", "no-referrer"), ("X-Content-Type-Options", "nosniff"))


class _StaleLogin(Exception):
    """The request belongs to no login that is still valid."""


_FAILURES = (_StaleLogin, LoginRefused, ProviderError, RefusedError, Unavailable)


async def answer_login(node: NodeContext, limit: RateLimit, request: Request) -> Response:
    """Handle a request of the login flow.  Rate limited, as each may cost a provider call and an audit entry."""
    step = {PATH: _LoginStep.begin, CALLBACK: _LoginStep.end}.get(request.path)
    if step is None or request.method != "GET":
        return http_error(404 if step is None else 405)
    if wait := limit.take(request.proven_client, node.now_ms() / 1000):
        detail = "too many logins from this address: try again in a minute"
        return ApiError("TooManyRequests", detail, status=429, retry_after=wait).response()
    try:
        visit = _LoginStep(node, request, dict(parse_params(request.query)))
    except ApiError as error:
        return error.response()
    try:
        return await step(visit)
    except _FAILURES as error:
        return visit.fail(error)


class _LoginStep:
    """One request of the browser."""

    def __init__(self, node: NodeContext, request: Request, query: Mapping[str, str]) -> None:
        self._node, self._request, self._query = node, request, query
        self._urls, self._keys = urls_of(request, Scope()), node.keys.signing
        self._is_setup = False
        self._who = "unknown"

    async def begin(self) -> Response:
        node, query = self._node, self._query
        setup = self._read("ticket") if "ticket" in query else None
        row = active_provider(node.replica.state) if setup is None else await self._provider(setup)
        if row is None or row.kind in DIRECTORIES:
            return _see_other("/login")
        page, site = safe_return_path(query.get("next", "/")), site_url_of(row.kind, row.settings)
        if site and "there" not in query:
            # The cookie must be set at the callback's address.  Behind a proxy a host cannot tell whether it is there.
            ticket = {"ticket": query["ticket"]} if self._is_setup else {}
            return _see_other(f"{site}{PATH}?{urlencode({'there': 'true', 'next': page, **ticket})}")
        site = site or self._urls.base
        cookie = cookie_of(self._request, COOKIE) or node.rng.randbytes(16).hex()  # Tabs share it.
        expires_at, salt = node.now_ms() + LIFETIME_MS, node.rng.randbytes(16).hex()
        requester = None if setup is None else setup.asker
        login = BrowserLogin(
            row.uuid, expires_at, page, self._is_setup, site + CALLBACK, digest_of(cookie), salt, requester
        )
        redirect = redirect_of(self._keys, login, sign_login(self._keys, "state", login))
        url = await self._call_provider(row, lambda provider: provider.login_url(redirect))
        scope = f"Path={PATH}; Max-Age={LIFETIME_MS // 1000}; HttpOnly"
        return _see_other(url, (cookie_header(COOKIE, cookie, scope, Urls(site)),))

    async def end(self) -> Response:
        login, query = self._read("state"), self._query
        if digest_of(cookie_of(self._request, COOKIE) or "") != login.browser:
            raise _StaleLogin("the login has begun in another browser, or at another address than that of the callback")
        row = await self._provider(login)
        if not query.get("code"):
            raise LoginRefused(f"the provider says {query.get('error', '')!r} {query.get('error_description', '')!r}")
        redirect = redirect_of(self._keys, login, query["state"])
        person = await self._call_provider(row, lambda provider: provider.finish(redirect, query["code"]))
        self._who = person.identity.login
        session = await self._node.access.admit(row, person)
        self._audit(201, "", session.account.id)
        for_page, for_cookie = split_session(session.token)
        cookies = session_cookies(for_cookie, SESSION_MS // 1000, Urls(login.back_url))
        return _see_other(f"{urldefrag(login.page).url}#session={for_page}", cookies)

    def fail(self, error: Exception) -> Response:
        reason, status = _reason_of(error)
        detail = (f"the step {error.step} has failed: {error}" if isinstance(error, ProviderError) else str(error))[
            :300
        ]
        self._audit(status, msgspec.json.encode({"reason": reason, "detail": detail}).decode())
        if not self._is_setup:
            return _see_other(f"/login?failed={reason}")
        text = f"The provider is not turned on, because {detail}.\nPut that right, and begin again.\n"
        return Response(422, text.encode(), (("Content-Type", "text/plain; charset=utf-8"), *_HEADERS))

    def _read(self, purpose: Purpose) -> BrowserLogin:
        login = read_login(self._keys, purpose, self._query.get(purpose, ""), self._node.now_ms())
        if login is None:
            raise _StaleLogin(f"the {purpose} has expired, or is not of this cluster")
        return login

    async def _provider(self, login: BrowserLogin) -> LoginProvider:
        """Return the very settings with which a login has begun."""
        if login.is_setup:
            with suppress(Unavailable):  # The draft may have been saved on another host a moment ago.
                await self._node.linearizable_read(READ_TIMEOUT)
        wanted = login.provider, "draft" if login.is_setup else "active"
        rows = self._node.replica.state.login_providers.values()
        row = next((row for row in rows if (row.uuid, row.state) == wanted), None)
        if row is None:
            raise _StaleLogin("the provider's settings have changed, or were turned on already")
        if (
            login.is_setup
            and reauthenticate(login.asker or ANONYMOUS, self._node.replica.state, self._node.now_ms()).kind != "admin"
        ):
            raise _StaleLogin("who asked for the set-up has logged out, or is no administrator any more")
        self._is_setup = login.is_setup
        return row

    async def _call_provider[T](self, row: LoginProvider, use: Callable[[Any], T]) -> T:
        return await self._node.access.providers.call(
            row, "set-up" if self._is_setup else "login", use, address=self._request.proven_client
        )

    def _audit(self, status: int, response: str, account_id: int | None = None) -> None:
        self._node.audit(
            AuditEntry(
                created=self._node.now_ms(),
                event=LOGIN,
                who=self._who[:MAX_WORD],
                account_id=account_id,
                auth_type=None if account_id is None else "TokenAuth",
                client=self._request.client,
                resource_type="account",
                resource_id=format_id("account", account_id),
                code=status,
                response=response,
            )
        )


def _reason_of(error: Exception) -> tuple[str, int]:
    """Return the word for the login page, and the status for the audit log."""
    if isinstance(error, RefusedError) and error.code == "Forbidden":
        return "forbidden", 403
    if isinstance(error, _StaleLogin | LoginRefused):
        return "expired" if isinstance(error, _StaleLogin) else "refused", 401
    return "unavailable", 503


def _see_other(url: str, headers: Headers = ()) -> Response:
    return Response(303, b"", (("Location", url), *headers, *_HEADERS))
