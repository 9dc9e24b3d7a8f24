"""The table of paths on the API's port: one entry for each prefix.

What a node serves besides `/v1` gets an entry in `make_routes`, and a folder beside this file.  Only the path counts
here; each entry does its own authentication.
"""

from dataclasses import dataclass
from functools import cache

from node.api.definitions.settings import DOWNLOADS
from node.api.definitions.webhooks import PATH as WEBHOOKS
from node.api.downloads import answer_download
from node.api.http_server.errors import http_error
from node.api.http_server.messages import Handler, Relay, Request, Response, Tunnel, Tunneller
from node.api.http_server.websocket import SocketServer, Upgrader
from node.api.pages.assets import answer_asset
from node.api.pages.ui import pages_or
from node.api.v1 import Api, OtherApi
from node.auth.browser_logins import PATH as LOGIN


async def _not_found(request: Request) -> Response:
    return http_error(404)


async def _no_websocket(request: Request) -> Response | SocketServer:
    return http_error(404, "there is no websocket at this path")


@dataclass(frozen=True, slots=True)
class PathRoute:
    """The handlers for a path and everything below it."""

    prefix: str
    """In lower case, without a trailing slash; empty for all other paths."""
    handle: Handler = _not_found
    upgrade: Upgrader = _no_websocket
    """Checks the handshake of a websocket."""
    tunnel: Tunneller | None = None
    """Takes over whole connections, websockets included."""
    relay: Relay | None = None
    """Likewise, and reads the body itself."""


class Routes:
    """The table for an HTTP server; the longest matching prefix wins."""

    def __init__(self, *routes: PathRoute) -> None:
        self._routes = sorted(routes, key=lambda route: len(route.prefix), reverse=True)

    def find(self, path: str) -> PathRoute:
        """Return the entry for a path: `/v1` matches `/v1/hosts`, but not `/v10`."""
        below = f"{path.lower()}/"
        for route in self._routes:
            if not route.prefix or below.startswith(f"{route.prefix}/"):
                return route
        return PathRoute("")

    async def handle(self, request: Request) -> Response:
        """Answer a request."""
        return await self.find(request.path).handle(request)

    async def upgrade(self, request: Request) -> Response | SocketServer:
        """Check the handshake of a websocket."""
        return await self.find(request.path).upgrade(request)

    def tunnel(self, request: Request) -> Response | Tunnel | None:
        """Return the tunnel that takes over a request's connection, or None."""
        tunnel = self.find(request.path).tunnel
        return None if tunnel is None else tunnel(request)

    def relay(self, request: Request) -> Relay | None:
        """Return what takes a request before its body is read, or None."""
        return self.find(request.path).relay


def _catalog(api: Api) -> Handler:
    @cache
    def load() -> OtherApi:
        # Imported late: a node that is never asked need not keep the readers of templates in memory.
        from node.api.catalog.answers import CatalogApi

        return CatalogApi(api.handle).answer

    return lambda request: api.handle(request, lambda *asked: load()(*asked))


def _metrics(api: Api) -> Handler:
    @cache
    def load() -> Handler:
        from node.api.metrics.answers import Metrics

        return Metrics(api.context).handle

    return lambda request: load()(request)


def make_routes(api: Api, container_proxy: Tunneller | None = None, orchestrators: Relay | None = None) -> Routes:
    """Return the table with everything that a node serves."""
    return Routes(
        PathRoute("/v1", api.handle, upgrade=api.upgrade),
        PathRoute(LOGIN, api.answer_login),
        PathRoute("/v1/container-proxy", tunnel=container_proxy),
        PathRoute("/r", relay=orchestrators),
        PathRoute("/v1-catalog", _catalog(api)),
        PathRoute(WEBHOOKS, api.webhooks.handle),
        PathRoute("/metrics", _metrics(api)),
        PathRoute("/static", answer_asset),
        PathRoute(DOWNLOADS, answer_download),
        PathRoute("", pages_or(api.handle)),  # For clients, the list of API versions, or a pointer to the API.
    )
