"""The v1 API of a node: the steps that every request takes.

Authenticates before anything else, converts all errors to the API's format, and writes the audit entry.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

import msgspec

from node.api.audit.entries import AuditedRequest, entry_of
from node.api.browser_logins import MAX_LOGIN_REQUESTS, answer_login
from node.api.callers import Callers
from node.api.calls import browser
from node.api.calls.call import (
    Call,
    NodeContext,
)
from node.api.calls.context import Scope, urls_of
from node.api.calls.ids import ADMIN_ACCOUNT, format_id
from node.api.calls.times import format_time
from node.api.definitions import BY_PATH
from node.api.definitions.remedies import refusal_error
from node.api.dispatch import dispatch
from node.api.exchange import Exchange, json_response
from node.api.public import PUBLIC_HANDLERS
from node.api.resources.compression import Compressor
from node.api.resources.output import encode_in_pieces
from node.api.resources.parse import ResourcePath, method_of, parse_params, parse_path
from node.api.sockets.socket_routes import SocketRoutes, check_origin, find_socket
from node.api.webhooks import Webhooks
from node.auth.access import Caller
from node.auth.throttle import RateLimit
from node.http.server.errors import ApiError, unavailable_error
from node.http.server.messages import Request, Response
from node.http.server.websocket import SocketServer
from node.model import RefusedError, host_of_node
from node.replica_ports import Unavailable

OtherApi = Callable[[Call, Request, str], Awaitable[Response]]
"""Handler of another API, such as the catalog, for authenticated requests; the last argument is the HTTP method."""


class Api:
    """The request handler of the v1 API; one instance per node."""

    def __init__(self, context: NodeContext, sockets: SocketRoutes | None = None) -> None:
        """Create the handler; the node must already have loaded or received the cluster state."""
        self.context, self._replica, self._sockets = context, context.replica, sockets or {}
        self.callers = Callers(context)
        self.webhooks = Webhooks(context)
        self.answer_login = partial(answer_login, context, RateLimit(MAX_LOGIN_REQUESTS))
        """The request handler for OAuth browser logins under `/v1/login`."""
        self._compressor = Compressor(context.offload)

    async def upgrade(self, request: Request) -> Response | SocketServer:
        """Authenticate a websocket handshake; return the function that serves the socket, or an error response."""
        try:
            return await self._open_socket(request)
        except ApiError as error:
            return error.response()

    async def _open_socket(self, request: Request) -> SocketServer:
        found, params = find_socket(self._sockets, request.path), parse_params(request.query)
        if found.route.claim is not None:
            call = self.callers.call_from_ticket(request, found.route.claim, dict(params).get("token", ""))
        else:
            check_origin(request, urls_of(request, Scope()))
            query = dict(params)
            await self.callers.latest_caller(request, query)

            def again() -> Call:
                return self.callers.scoped(request, self.callers.caller(request, query), found.scope, query)

            call = replace(again(), again=again)
        return lambda socket: found.route.serve(call, socket, params)

    async def authenticate(self, request: Request) -> Caller:
        """Return the caller of a request to the Kubernetes or Swarm proxy; raises ApiError or Unavailable.

        A token in the query is ignored.
        """
        return await self.callers.latest_caller(request, {})

    async def handle(self, request: Request, other: OtherApi | None = None) -> Response:
        """Handle one HTTP request; API errors are returned as responses.

        If `other` is given, that handler builds the response instead of the v1 API, with the same authentication, CSRF
        check and error handling.
        """
        exchange = Exchange(request, {"X-API-Client-IP": request.client})
        headers = exchange.headers
        try:
            await self.callers.renew_index()
            response = await (
                self._handle_v1(request, exchange) if other is None else self._handle_other(exchange, other)
            )
        except ApiError as error:
            response = error.response()
        except RefusedError as refused:
            response = refusal_error(refused).response()
        except Unavailable as missing:
            response = unavailable_error(missing).response()
        if exchange.audited is not None:
            self._audit(exchange.audited, response)
        if exchange.call is not None:
            headers["X-Corral-Index"] = str(exchange.call.log_index)
        if (stale_since := self._replica.stale_since) is not None:
            headers["X-Corral-Stale-Since"] = format_time(stale_since)
        response = Response(response.status, response.body, (*response.headers, *headers.items()))
        return await self._compressor.compress(request, exchange.call, exchange.params, response)

    def _audit(self, audited: AuditedRequest, response: Response) -> None:
        """Write an audit entry."""
        state = self._replica.state
        host = host_of_node(state, self._replica.consensus.node)
        entry = entry_of(audited, response, state, host, self.context.now_ms())
        if entry is not None:
            self.context.audit(entry)

    async def _handle_v1(self, request: Request, exchange: Exchange) -> Response:
        urls, headers = urls_of(request, Scope()), exchange.headers
        headers["X-API-Schemas"] = f"{urls.base}/v1/schemas"
        if (cookie := browser.new_csrf_cookie(request, urls, self.context.rng)) is not None:
            headers[cookie[0]] = cookie[1]
        params = exchange.params = parse_params(request.query)
        query = dict(params)
        path = parse_path(request.path)
        method = method_of(request, params)
        browser.check_csrf(request, method, urls)
        # A request that is refused before it is dispatched is logged with the type in its path, and with no action.
        verb = "delete" if method == "DELETE" else "create" if path.id is None else "update"
        audited = AuditedRequest(
            request, method, path, params, definition=BY_PATH.get((path.type or "").lower()), verb=verb
        )
        exchange.audited = None if method == "GET" else audited
        public_handler = PUBLIC_HANDLERS.get((path.type or "").lower())
        if public_handler is not None and (answer := await public_handler(self.callers, audited, urls)) is not None:
            return answer
        caller = audited.caller = await self.callers.latest_caller(request, query)
        if await self.callers.waits_for_latest(request, query):
            caller = self.callers.caller(request, query)
        is_project = _is_project(path)
        call = exchange.call = self.callers.scoped(
            request, caller, path.scope, query, base=urls, is_unscoped=is_project
        )
        audited.call = call
        headers["X-API-Schemas"] = call.urls.collection("schemas")
        headers["X-API-Account-Id"] = format_id("project", call.scope or caller.account_id) or ADMIN_ACCOUNT
        if path.action is not None and method != "POST":
            raise ApiError("Method not allowed", "an action is run with POST")
        if (name := path.type or "").lower() in self._sockets:
            raise ApiError("Upgrade Required", f"{name} is a websocket", headers=(("Upgrade", "websocket"),))
        status, body = await dispatch(self.callers, exchange, call, path, method, params)
        if isinstance(body, Response):
            return body
        if isinstance(body, bytes):
            return json_response(status, body)
        may_be_large = "data" in body or "include" in query
        return json_response(status, await encode_in_pieces(body) if may_be_large else msgspec.json.encode(body))

    async def _handle_other(self, exchange: Exchange, other: OtherApi) -> Response:
        request = exchange.request
        params = exchange.params = parse_params(request.query)
        method, query = method_of(request, params), dict(params)
        browser.check_csrf(request, method, urls_of(request, Scope()))
        call = exchange.call = self.callers.scoped(
            request, await self.callers.latest_caller(request, query), None, query
        )
        return await other(call, request, method)


def _is_project(path: ResourcePath) -> bool:
    """Whether the path is a project itself, which is read outside of all scopes."""
    return path.scope is None and (path.type or "").lower() in ("projects", "project")
