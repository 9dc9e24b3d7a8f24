"""The v1 API of a node: answers requests from the local replica, and submits changes to the leader.

Authenticates before anything else, and converts all errors to the API's format.
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import msgspec
import trio

from node.api.audit.entries import AuditedRequest, entry_of, name_caller
from node.api.browser_logins import MAX_LOGIN_REQUESTS, answer_login
from node.api.calls import browser
from node.api.calls.call import (
    Call,
    NodeContext,
    Urls,
)
from node.api.calls.catching_up import CatchUp
from node.api.calls.context import Scope, caller_of, role_of, scope_of, session_cookie, unauthorized, urls_of
from node.api.calls.ids import ADMIN_ACCOUNT, format_id
from node.api.calls.times import format_time
from node.api.compose_projects import check_no_compose_project
from node.api.definitions import BY_PATH, DEFINITIONS, LINKED_ONLY
from node.api.definitions.change_plans import CHANGE_PLAN, has_change_plan, plan_effects
from node.api.definitions.definition import Definition, Effect, Role
from node.api.definitions.projects import PROJECT
from node.api.definitions.remedies import refusal_error
from node.api.definitions.stack_plans import (
    DRY_RUN,
    IF_PLAN,
    STACK_PLAN,
    asks_for_plan,
    plan_stack,
    plan_unsupported_error,
)
from node.api.definitions.stacks import STACK
from node.api.derived.index import Index
from node.api.required_volumes import check_required_volumes
from node.api.resources import methods, schemas
from node.api.resources.command_line import has_ticket, read_command_line, send_archive, send_package
from node.api.resources.compression import Compressor
from node.api.resources.listing import Params, empty_collection
from node.api.resources.output import Json, check_revision, encode_in_pieces, is_listable, is_visible, render, role_for
from node.api.resources.parse import ResourcePath, method_of, parse_body, parse_params, parse_path, parse_spec
from node.api.resources.session_tokens import handle_token
from node.api.resources.transform import transform
from node.api.sockets.socket_routes import SocketRoutes, check_origin, find_socket
from node.api.webhooks import Webhooks
from node.auth import tickets
from node.auth.access import ANONYMOUS, Caller
from node.auth.throttle import RateLimit
from node.commands import AnyCommand, Batch
from node.http.server.errors import JSON, ApiError, unavailable_error
from node.http.server.messages import Request, Response
from node.http.server.websocket import SocketServer
from node.installation import archives
from node.membership.join_script import script
from node.model import RefusedError, host_of_node
from node.replica_ports import Unavailable
from node.runtime.checkpoints import off_loop

READ_TIMEOUT = 5.0
"""Seconds that a linearizable read waits for a majority of the Raft voters."""
FREED_AT_ONCE = 50
"""Number of cached results of an outdated state that are freed before other tasks get to run."""
Answer = tuple[int, Json | bytes | Response]
"""An HTTP status with a JSON body, which may be serialized already, or with a complete response, such as a file."""
OtherApi = Callable[[Call, Request, str], Awaitable[Response]]
"""Handler of another API, such as the catalog, for authenticated requests; the last argument is the HTTP method."""


@dataclass(slots=True)
class _Exchange:
    """What is known of a request while it is processed."""

    request: Request
    headers: dict[str, str]
    params: Params = ()
    call: Call | None = None
    """The call whose state the answer shows."""
    audited: AuditedRequest | None = None
    """For the audit log; only set for requests that may change something."""


class Api:
    """The request handler of the v1 API; one instance per node."""

    def __init__(self, context: NodeContext, sockets: SocketRoutes | None = None) -> None:
        """Create the handler; the node must already have loaded or received the cluster state."""
        self._node, self._replica, self._sockets = context, context.replica, sockets or {}
        self._index = Index(context.replica.state)
        self.context = context
        self.webhooks = Webhooks(context)
        self.answer_login = partial(answer_login, context, RateLimit(MAX_LOGIN_REQUESTS))
        """The request handler for OAuth browser logins under `/v1/login`."""
        self._compressor = Compressor(context.offload)
        self._catch_up = CatchUp(context.linearizable_read)

    async def upgrade(self, request: Request) -> Response | SocketServer:
        """Authenticate a websocket handshake; return the function that serves the socket, or an error response."""
        try:
            return await self._open_socket(request)
        except ApiError as error:
            return error.response()

    async def _open_socket(self, request: Request) -> SocketServer:
        found, params = find_socket(self._sockets, request.path), parse_params(request.query)
        if found.route.claim is not None:
            call = self._call_from_ticket(request, found.route.claim, dict(params).get("token", ""))
        else:
            check_origin(request, urls_of(request, Scope()))
            query = dict(params)
            await self._latest_caller(request, query)

            def again() -> Call:
                return self._scoped(request, self._caller(request, query), found.scope, query)

            call = replace(again(), again=again)
        return lambda socket: found.route.serve(call, socket, params)

    async def authenticate(self, request: Request) -> Caller:
        """Return the caller of a request to the Kubernetes or Swarm proxy; raises ApiError or Unavailable.

        A token in the query is ignored.
        """
        return await self._latest_caller(request, {})

    def _call_from_ticket(self, request: Request, claim: str, token: str) -> Call:
        claims = tickets.read(self._node.keys, token, self._node.now_ms())
        if claims is None or claim not in claims:
            raise ApiError(
                "Unauthorized", "this needs a token of the last five minutes, as the resource's action gives it"
            )
        return replace(self._call(ANONYMOUS, Scope(), urls_of(request, Scope()), "admin"), ticket=claims)

    async def handle(self, request: Request, other: OtherApi | None = None) -> Response:
        """Handle one HTTP request; API errors are returned as responses.

        If `other` is given, that handler builds the response instead of the v1 API, with the same authentication, CSRF
        check and error handling.
        """
        exchange = _Exchange(request, {"X-API-Client-IP": request.client})
        headers = exchange.headers
        try:
            await self._renew_index()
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

    async def _renew_index(self) -> None:
        """Forget what was computed for an earlier state; in pieces, because it may be 100,000 objects."""
        if self._index.state is self._replica.state:
            return
        old, self._index = self._index, Index(self._replica.state, self._index)
        results = old.results()
        del old
        while results:
            del results[-FREED_AT_ONCE:]
            await trio.lowlevel.checkpoint()

    def _audit(self, audited: AuditedRequest, response: Response) -> None:
        """Write an audit entry."""
        state = self._replica.state
        host = host_of_node(state, self._replica.consensus.node)
        entry = entry_of(audited, response, state, host, self._node.now_ms())
        if entry is not None:
            self._node.audit(entry)

    async def _handle_v1(self, request: Request, exchange: _Exchange) -> Response:
        urls, headers = urls_of(request, Scope()), exchange.headers
        headers["X-API-Schemas"] = f"{urls.base}/v1/schemas"
        if (cookie := browser.new_csrf_cookie(request, urls, self._node.rng)) is not None:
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
        public_handler = _PUBLIC_HANDLERS.get((path.type or "").lower())
        if public_handler is not None and (answer := await public_handler(self, audited, urls)) is not None:
            return answer
        caller = audited.caller = await self._latest_caller(request, query)
        if await self._waits_for_latest(request, query):
            caller = self._caller(request, query)
        is_project = _is_project(path)
        call = exchange.call = self._scoped(request, caller, path.scope, query, base=urls, is_unscoped=is_project)
        audited.call = call
        headers["X-API-Schemas"] = call.urls.collection("schemas")
        headers["X-API-Account-Id"] = format_id("project", call.scope or caller.account_id) or ADMIN_ACCOUNT
        if path.action is not None and method != "POST":
            raise ApiError("Method not allowed", "an action is run with POST")
        status, body = await self._dispatch(exchange, call, path, method, params)
        if isinstance(body, Response):
            return body
        if isinstance(body, bytes):
            return _json(status, body)
        may_be_large = "data" in body or "include" in query
        return _json(status, await encode_in_pieces(body) if may_be_large else msgspec.json.encode(body))

    async def _handle_other(self, exchange: _Exchange, other: OtherApi) -> Response:
        request = exchange.request
        params = exchange.params = parse_params(request.query)
        method, query = method_of(request, params), dict(params)
        browser.check_csrf(request, method, urls_of(request, Scope()))
        call = exchange.call = self._scoped(request, await self._latest_caller(request, query), None, query)
        return await other(call, request, method)

    async def _handle_join(self, audited: AuditedRequest, urls: Urls) -> Response | None:
        """Return what a joining host must know about the cluster."""
        if audited.method != "GET" or (audited.path.scope, audited.path.id) != (None, None):
            return None
        return _json(200, self._node.join_info())

    async def _handle_token(self, audited: AuditedRequest, urls: Urls) -> Response | None:
        """Log in or out."""
        if (audited.path.scope, audited.path.id) != (None, None):
            return None
        audited.caller = self._caller_or_anonymous(audited.request, dict(audited.params))
        status, body, headers = await handle_token(audited, urls, self._replica.state, self._node)
        return _json(status, msgspec.json.encode(body), headers)

    async def _handle_script(self, audited: AuditedRequest, urls: Urls) -> Response | None:
        """Return the join script or this release's archive; the join token replaces other credentials."""
        path = audited.path
        is_archive = (path.link or "").endswith(".tar.xz")
        if audited.method != "GET" or not (is_archive or path.link in (None, script.PINNED)):
            return None
        token = path.id or ""
        if not script.is_valid_join_token(self._replica.state, token, self._node.now_ms()):
            raise ApiError("Not Found")
        if is_archive:
            return await send_archive(path.link)
        if path.link == script.PINNED:
            text = script.render_pinned(token)
        else:
            digest = await self._node.offload(archives.own_digest)
            text = script.render_script(urls.base, token, audited.request.client, digest)
        headers = (("Content-Type", "text/x-sh; charset=utf-8"), ("Cache-Control", "no-store"))
        return Response(200, text.encode(), headers)

    async def _handle_package(self, audited: AuditedRequest, urls: Urls) -> Response | None:
        """Return the package to callers with a ticket for it."""
        return await send_package() if has_ticket(audited, self._node.keys, self._node.now_ms()) else None

    def _caller_or_anonymous(self, request: Request, query: Mapping[str, str]) -> Caller:
        access = self._node.access
        return caller_of(request, query, self._replica.state, access.keys, self._node.now_ms(), access.lasting())

    def _caller(self, request: Request, query: Mapping[str, str]) -> Caller:
        caller = self._caller_or_anonymous(request, query)
        if caller.kind == "anonymous":
            raise unauthorized(request)
        if caller.is_unproven:
            browser.check_host_header(request, self._replica.state)
        return caller

    async def _latest_caller(self, request: Request, query: Mapping[str, str]) -> Caller:
        """Return the caller.

        Before rejecting credentials, catch up with the leader, if there is one: they may be new.
        """
        try:
            return self._caller(request, query)
        except ApiError:
            has_credentials = request.header("authorization") or session_cookie(request) or query.get("token")
            may_be_new = has_credentials or request.certificate
            if not may_be_new or self._replica.stale_since is not None:
                raise
        await self._catch_up.wait()
        return self._caller(request, query)

    def _scoped(
        self,
        request: Request,
        caller: Caller,
        path_scope: str | None,
        query: Mapping[str, str],
        *,
        base: Urls | None = None,
        is_unscoped: bool = False,
    ) -> Call:
        """Return the call in the requested environment; with `is_unscoped`, only the path can name one."""
        state = self._replica.state
        requested_project = (
            None if is_unscoped else request.header("x-api-project-id") or query.get("projectId") or None
        )
        scope = scope_of(path_scope, requested_project, caller, state)
        role = role_of(caller, scope, query.get("_role"), state)
        urls = Urls((base or urls_of(request, scope)).base, scope.prefix)
        is_forwarded = request.header("x-forwarded-proto") is not None
        return self._call(
            caller, scope, urls, role, query=query, client=request.proven_client, is_forwarded=is_forwarded
        )

    async def _waits_for_latest(self, request: Request, query: Mapping[str, str]) -> bool:
        """Wait until this node has applied everything confirmed before the request, if it is a linearizable read or a
        change that depends on what it replaces."""
        consistency = (
            "linearizable" if request.header("if-match") or IF_PLAN in query else request.header("x-corral-read")
        )
        if consistency in (None, "local"):
            return False
        if consistency != "linearizable":
            raise ApiError("InvalidOption", "X-Corral-Read is `local` or `linearizable`", field="X-Corral-Read")
        await self._node.linearizable_read(READ_TIMEOUT)
        return True

    def _call(
        self,
        caller: Caller,
        scope: Scope,
        urls: Urls,
        role: Role,
        *,
        query: Mapping[str, str] = frozendict(),
        client: str = "",
        is_forwarded: bool = False,
    ) -> Call:
        state = self._replica.state
        if self._index.state is not state:
            self._index = Index(state, self._index)
        return Call(
            state=state,
            log_index=self._replica.applied_index,
            now=self._node.now_ms(),
            caller=caller,
            scope=scope.environment_id,
            role=role,
            urls=urls,
            index=self._index,
            node=self._node,
            query=query,
            client=client,
            is_forwarded=is_forwarded,
            is_viewed="_role" in query,
        )

    async def _dispatch(
        self, exchange: _Exchange, call: Call, path: ResourcePath, method: str, params: Params
    ) -> Answer:
        name, request = path.type or "", exchange.request
        if (read := _NON_RESOURCE_HANDLERS.get(name.lower())) is not None:
            return 200, read(call, path, method, request)
        if name.lower() == "commandline":
            return 200, await read_command_line(call, path, method)
        if name.lower() in self._sockets:
            raise ApiError("Upgrade Required", f"{name} is a websocket", headers=(("Upgrade", "websocket"),))
        definition = BY_PATH.get(name.lower())
        if _linked_only(name) is not None and (definition is None or not is_visible(call, definition)):
            return 200, _read_linked_only(call, path, method)
        if definition is None:
            raise ApiError("Not Found", f"there is no type {name[:60]}; see {call.urls.collection('schemas')}")
        call = await methods.prepare(call, definition, path.id, method)
        if method == "GET":
            return 200, await _read(call, definition, path, params)
        if (wanted := request.header("if-match")) is not None and path.id is not None:
            check_revision(call, definition, methods.find_row(call, definition, path.id), wanted)
        action = path.action or next((value for name, value in params if name == "action"), None)
        assert exchange.audited is not None
        planned = await _plan(call, exchange.audited, definition, action)
        _check_has_plan(call, planned)
        if isinstance(planned, methods.Operation):
            answer = await methods.operate(call, planned)
            return (200 if planned.action.output != definition.id else 202), answer
        if isinstance(planned, methods.Submission):
            return await self._submit(exchange, call, planned)
        return 200, planned

    async def _submit(self, exchange: _Exchange, call: Call, change: methods.Submission) -> Answer:
        if isinstance(change.command, Effect):
            return change.status, render(call, change.definition, await change.command.run())
        command = await change.command(self._node.access) if callable(change.command) else change.command
        who = name_caller(call.caller, call.state, host_of_node(call.state, self._replica.consensus.node))
        is_restricted = role_for(call, change.definition) == "restricted"
        # An environment is not inside the request's scope, and its definition judges the changes to it.
        confinement = call.confinement if change.definition is not PROJECT else None
        command = _with_fields(command, who=who, is_restricted=is_restricted, confinement=confinement)
        try:
            is_privileged = not is_restricted and confinement is None
            await check_required_volumes(call, command, is_privileged=is_privileged)
            if DRY_RUN in call.query and has_change_plan(command):
                exchange.audited = None
                return 200, render(call, CHANGE_PLAN, await plan_effects(call, change.row, command))
            if asks_for_plan(call):
                plan = await plan_stack(call, command)
                if DRY_RUN in call.query:
                    return 200, render(call, STACK_PLAN, plan)
            await check_no_compose_project(call, command, is_privileged=is_privileged)
            done = await self._replica.submit(command)
        except RefusedError as refused:
            raise methods.explain_refusal(call, command, refused) from None
        scope = Scope(call.scope, call.urls.scope)
        after = exchange.call = self._call(call.caller, scope, call.urls, call.role)
        return change.status, methods.render_changed(after, change, done.id)


_PUBLIC_HANDLERS: Mapping[str, Callable[[Api, AuditedRequest, Urls], Awaitable[Response | None]]] = {
    "commandline": Api._handle_package,
    "join": Api._handle_join,
    "scripts": Api._handle_script,
    "token": Api._handle_token,
    "tokens": Api._handle_token,
}
"""Handlers that need no credentials, by the type in the path. A handler may return None to decline."""


def _with_fields(command: AnyCommand, **fields: Any) -> AnyCommand:
    if isinstance(command, Batch):
        return Batch(commands=tuple(msgspec.structs.replace(each, **fields) for each in command.commands))
    return msgspec.structs.replace(command, **fields)


def _json(status: int, body: bytes, headers: tuple[tuple[str, str], ...] = ()) -> Response:
    return Response(status, body, (("Content-Type", JSON), *headers))


def _run_script(call: Call, path: ResourcePath, method: str, request: Request) -> Json:
    if (path.id or "").lower() != "transform" or path.link is not None:
        raise ApiError("Not Found")
    if method != "POST":
        raise ApiError("Method not allowed")
    return transform(parse_body(request, []))


def _is_project(path: ResourcePath) -> bool:
    """Whether the path is a project itself, which is read outside of all scopes."""
    return path.scope is None and (path.type or "").lower() in ("projects", "project")


async def _read(call: Call, definition: Definition, path: ResourcePath, params: Params) -> Json | bytes | Response:
    if definition.refresh is not None and path.link is None:
        await definition.refresh(call, path.id)
    if path.id is None:
        return await methods.read_collection(call, definition, params)
    if path.link is None:
        return await methods.read_one(call, definition, path.id, params)
    return await methods.read_link(call, definition, path.id, path.link, params)


async def _plan(
    call: Call, audited: AuditedRequest, definition: Definition, action: str | None
) -> methods.Submission | methods.Operation | Json:
    path, method, record = audited.path, audited.method, audited.record
    if definition is STACK and method == "POST" and path.id is None and action is not None:
        spec = await off_loop(lambda: parse_spec(audited.request))
        return await methods.plan_spec(call, record, action, spec)
    data = parse_body(audited.request, list(audited.params))
    if method == "POST" and path.id is None:
        return methods.plan_create(call, record, definition, data)
    if path.id is None:
        methods.not_allowed(method, definition)
    if method == "POST" and path.link is None and action is not None:
        return methods.plan_action(call, record, definition, path.id, action, data)
    if method == "POST" and path.link is not None:
        return methods.plan_create_child(call, record, definition, path.id, path.link, data)
    if path.link is not None or method == "POST":
        methods.not_allowed(method, definition)
    if method == "PUT":
        return methods.plan_update(call, record, definition, path.id, data)
    return methods.plan_delete(call, record, definition, path.id)


def _check_has_plan(call: Call, planned: methods.Submission | methods.Operation | Json) -> None:
    if not asks_for_plan(call):
        return
    if not isinstance(planned, methods.Submission):
        raise plan_unsupported_error()
    is_supported = IF_PLAN not in call.query if has_change_plan(planned.command) else planned.definition is STACK
    if not is_supported:
        raise plan_unsupported_error()


def _read_root(call: Call, path: ResourcePath, method: str, request: Request) -> Json:
    if method != "GET":
        raise ApiError("Method not allowed")
    self_url = f"{call.urls.base}/v1"
    if path.version is not None:
        listable = sorted(definition.plural for definition in DEFINITIONS if is_listable(call, definition))
        links = {name: call.urls.collection(name) for name in listable}
        return {"id": "v1", "type": "apiVersion", "links": {"self": self_url, **links}, "actions": {}}
    version = {"id": "v1", "type": "apiVersion", "links": {"self": self_url}, "actions": {}}
    collection = empty_collection("apiVersion", f"{call.urls.base}/")
    links = {"latest": self_url, "self": f"{call.urls.base}/"}
    return {**collection, "links": links, "data": [version], "pagination": None}


def _read_schemas(call: Call, path: ResourcePath, method: str, request: Request) -> Json:
    if method != "GET":
        raise ApiError("Method not allowed")
    if path.link is not None:
        raise ApiError("Not Found")
    return schemas.render_schemas(call) if path.id is None else schemas.find_schema(call, path.id)


_NON_RESOURCE_HANDLERS: Mapping[str, Callable[[Call, ResourcePath, str, Request], Json]] = {
    "": _read_root,
    "schema": _read_schemas,
    "schemas": _read_schemas,
    "scripts": _run_script,
}
"""By the type in the path, in lower case: things that are not resources."""


def _linked_only(name: str) -> str | None:
    return next((link for link in LINKED_ONLY if link.lower() == name.lower()), None)


def _read_linked_only(call: Call, path: ResourcePath, method: str) -> Json:
    name = _linked_only(path.type or "")
    assert name is not None
    if method != "GET":
        raise ApiError("Method not allowed", f"{name} are not built yet")
    if path.id is not None or path.scope is None:
        raise ApiError("Not Found", f"{name} are not built yet")
    return empty_collection(LINKED_ONLY[name], call.urls.collection(name))
