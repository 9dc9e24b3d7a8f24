"""The routing table of the API's port, which maps URL path prefixes to handlers.

To serve a new prefix, add an entry to `make_routes` and a package beside this file. Routing looks only at the path;
each handler does its own authentication.
"""

from functools import cache

import msgspec
import trio

from node.api.calls.call import Call
from node.api.definitions.settings import DOWNLOADS
from node.api.definitions.webhooks import PATH as WEBHOOKS
from node.api.downloads import handle_download
from node.api.pages.ui import handle_asset, with_web_ui
from node.api.v1 import Api, OtherApi
from node.auth.browser_logins import PATH as LOGIN
from node.http.server.errors import JSON, ApiError
from node.http.server.messages import Handler, Relay, Request, Response, Tunneller
from node.http.server.routing import PathRoute, Routes
lazy from node.api.catalog.answers import CatalogApi
lazy from node.api.metrics.answers import MetricsHandler
lazy from node.api.resources.openapi import build_document


def _catalog(api: Api) -> Handler:
    @cache
    def load() -> OtherApi:
        return CatalogApi(api.handle).answer

    return lambda request: api.handle(request, lambda *asked: load()(*asked))


def _metrics(api: Api) -> Handler:
    @cache
    def load() -> Handler:
        return MetricsHandler(api.context).handle

    return lambda request: load()(request)


def _openapi(api: Api) -> Handler:
    one_at_a_time = trio.CapacityLimiter(1)

    @cache
    def load() -> bytes:
        return msgspec.json.encode(build_document())

    async def answer(call: Call, request: Request, method: str) -> Response:
        if method != "GET":
            raise ApiError("Method not allowed", headers=(("Allow", "GET"),))
        return Response(200, await api.context.offload(load, limiter=one_at_a_time), (("Content-Type", JSON),))

    return lambda request: api.handle(request, answer)


def make_routes(api: Api, container_proxy: Tunneller | None = None, orchestrators: Relay | None = None) -> Routes:
    """Return the table with everything that a node serves.

    `container_proxy` forwards requests to containers' web pages, and `orchestrators` to the APIs of Kubernetes and
    Swarm. None leaves that proxy out.
    """
    return Routes(
        PathRoute("/v1", api.handle, upgrade=api.upgrade),
        PathRoute("/v1/openapi.json", _openapi(api)),
        PathRoute(LOGIN, api.answer_login),
        PathRoute("/v1/container-proxy", tunnel=container_proxy),
        PathRoute("/r", relay=orchestrators),
        PathRoute("/v1-catalog", _catalog(api)),
        PathRoute(WEBHOOKS, api.webhooks.handle, ignores_body=True),
        PathRoute("/metrics", _metrics(api)),
        PathRoute("/static", handle_asset),
        PathRoute(DOWNLOADS, handle_download),
        PathRoute("", with_web_ui(api.handle)),  # For clients, the list of API versions, or a pointer to the API.
    )
