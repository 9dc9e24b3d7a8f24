"""The requests of the v1 API that need no credentials: logins, and what a joining host or a new client downloads."""

from collections.abc import Awaitable, Callable, Mapping

import msgspec

from node.api.audit.entries import AuditedRequest
from node.api.callers import Callers
from node.api.calls.call import (
    Urls,
)
from node.api.exchange import json_response
from node.api.resources.command_line import has_ticket, send_archive, send_package
from node.api.resources.session_tokens import handle_token
from node.http.server.errors import ApiError
from node.http.server.messages import Response
from node.installation import archives
from node.membership.join_script import script


async def _handle_join(callers: Callers, audited: AuditedRequest, urls: Urls) -> Response | None:
    """Return what a joining host must know about the cluster."""
    if audited.method != "GET" or (audited.path.scope, audited.path.id) != (None, None):
        return None
    return json_response(200, callers.node.join_info())


async def _handle_token(callers: Callers, audited: AuditedRequest, urls: Urls) -> Response | None:
    """Log in or out."""
    if (audited.path.scope, audited.path.id) != (None, None):
        return None
    audited.caller = callers.caller_or_anonymous(audited.request, dict(audited.params))
    status, body, headers = await handle_token(audited, urls, callers.node.replica.state, callers.node)
    return json_response(status, msgspec.json.encode(body), headers)


async def _handle_script(callers: Callers, audited: AuditedRequest, urls: Urls) -> Response | None:
    """Return the join script or this release's archive; the join token replaces other credentials."""
    path = audited.path
    is_archive = (path.link or "").endswith(".tar.xz")
    if audited.method != "GET" or not (is_archive or path.link in (None, script.PINNED)):
        return None
    token = path.id or ""
    if not script.is_valid_join_token(callers.node.replica.state, token, callers.node.now_ms()):
        raise ApiError("Not Found")
    if is_archive:
        return await send_archive(path.link)
    if path.link == script.PINNED:
        text = script.render_pinned(token)
    else:
        digest = await callers.node.offload(archives.own_digest)
        text = script.render_script(urls.base, token, audited.request.client, digest)
    headers = (("Content-Type", "text/x-sh; charset=utf-8"), ("Cache-Control", "no-store"))
    return Response(200, text.encode(), headers)


async def _handle_package(callers: Callers, audited: AuditedRequest, urls: Urls) -> Response | None:
    """Return the package to callers with a ticket for it."""
    return await send_package() if has_ticket(audited, callers.node.keys, callers.node.now_ms()) else None


PUBLIC_HANDLERS: Mapping[str, Callable[[Callers, AuditedRequest, Urls], Awaitable[Response | None]]] = {
    "commandline": _handle_package,
    "join": _handle_join,
    "scripts": _handle_script,
    "token": _handle_token,
    "tokens": _handle_token,
}
"""Handlers that need no credentials, by the type in the path. A handler may return None to decline."""
