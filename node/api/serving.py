"""Runs the HTTP server of the API, with its websockets and proxies, as a part (supervised task) of the daemon.

Throughout, `context` has the node's components that the API uses, `feed` publishes state changes to subscribers, and
`streams` connects to any host for logs, exec and proxying.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache
from typing import Any

import trio

from node.api.calls.call import NodeContext
from node.api.calls.context import CHALLENGE
from node.api.calls.plain_http import redirect_to_tls, refuse_plain_http
from node.api.routes import make_routes
from node.api.sockets.feed import Feed
from node.api.sockets.socket_routes import SocketRoute, SocketRoutes, find_socket
from node.api.sockets.streaming import stream_routes
from node.api.sockets.subscribe import subscribe_handler
from node.api.v1 import Api
from node.auth.access import Credentials, authenticate_caller
from node.http.server.errors import ApiError
from node.http.server.messages import Relay, Request, Response
from node.http.server.routing import PathRoute, Routes
from node.http.server.server import serve
from node.http.server.tls import TlsContextProvider
from node.http.server.websocket import SocketServer
from node.model import State
from node.parts import Part
from node.peers.streams import Streams
from node.state.traffic.proxies import visitor_address
lazy from node.api.sockets.orchestrator_proxy import OrchestratorProxy
lazy from node.api.sockets.proxying import ContainerProxy
lazy from node.auth.client_certificates import issuer_pem

_KEYS_ONLY = "this address takes only the CATTLE_ACCESS_KEY and CATTLE_SECRET_KEY of a container that is to run"


def api_part(
    context: NodeContext,
    feed: Feed,
    streams: Streams,
    *,
    listen: Callable[[], Awaitable[Sequence[trio.abc.Listener[Any]]]],
    contexts: TlsContextProvider | None,
    stop: trio.Event,
) -> Part:
    """Return the part that serves the API until `stop` is set.

    `listen` opens the listening sockets, and is called again at each restart. `contexts` supplies the TLS contexts;
    None means no TLS.
    """

    def as_visitor(request: Request) -> Request:
        lines = [value for name, value in request.headers if name == "x-forwarded-for"]
        return (
            replace(request, client=visitor_address(context.replica.state, request.client, lines)) if lines else request
        )

    def gate(request: Request) -> Response | None:
        redirect = redirect_to_tls(request, context.replica.state) if contexts else None
        return redirect or (refuse_plain_http(request) if context.plain_http == "loopback" else None)

    async def run(*, task_status: trio.TaskStatus[None]) -> None:
        routes = api_routes(context, feed, streams)
        await serve(
            routes.handle,
            await listen(),
            upgrader=routes.upgrade,
            tunneller=routes.tunnel,
            relays=routes.relay,
            ignores_body=routes.ignores_body,
            contexts=contexts,
            client_issuer=lambda: client_issuer(context.replica.state),
            gate=gate,
            rewrite=as_visitor,
            stop=stop,
            task_status=task_status,
        )

    return Part("API", run)


def api_routes(context: NodeContext, feed: Feed, streams: Streams) -> Routes:
    """Return the routes of the API, the pages and the proxies."""
    api = Api(context, _sockets(context, feed, streams))
    pages = ContainerProxy(streams, context.replica, context.keys, context.now_ms)
    return make_routes(api, pages, orchestrator_relay(context, api, streams))


def orchestrator_relay(context: NodeContext, api: Api, streams: Streams) -> Relay:
    """Return the proxy to Kubernetes and Swarm, which is loaded at its first use."""

    @cache
    def load() -> Relay:
        return OrchestratorProxy(context, api.authenticate, streams).take

    return lambda request: load()(request)


def client_issuer(state: State) -> str | None:
    """Return the CA certificate (PEM) with which the API accepts the TLS client certificates of Docker CLIs.

    Return None if no environment uses Swarm, since only Swarm's clients authenticate this way.
    """
    if not any(row.orchestration == "swarm" for row in state.environments.values()):
        return None
    return issuer_pem()


def container_route(context: NodeContext, feed: Feed, streams: Streams) -> PathRoute:
    """Return the `/v1` route for the metadata server; it accepts only containers' API keys and websocket tickets.

    Containers reach that server regardless of the firewall and `plain_http`, so nobody else may log in there.
    """
    sockets = _sockets(context, feed, streams)
    api = Api(context, sockets)

    def is_container(request: Request) -> bool:
        given = Credentials(request.header("authorization"), enforce=True)
        return (
            authenticate_caller(given, context.replica.state, lasting=context.access.lasting()).container_id is not None
        )

    async def handle(request: Request) -> Response:
        return await api.handle(request) if is_container(request) else _refuse()

    async def upgrade(request: Request) -> Response | SocketServer:
        with suppress(ApiError):
            if is_container(request) or find_socket(sockets, request.path).route.claim is not None:
                return await api.upgrade(request)
        return _refuse()

    return PathRoute("/v1", handle, upgrade)


def _sockets(context: NodeContext, feed: Feed, streams: Streams) -> SocketRoutes:
    return {"subscribe": SocketRoute(subscribe_handler(feed)), **stream_routes(streams, context.replica)}


def _refuse() -> Response:
    return ApiError("Unauthorized", _KEYS_ONLY, headers=(CHALLENGE,)).response()
