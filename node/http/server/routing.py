"""The routing table of an HTTP server: maps path prefixes to handlers."""

from dataclasses import dataclass

from node.http.server.errors import http_error
from node.http.server.messages import Handler, Relay, Request, Response, Tunnel, Tunneller
from node.http.server.websocket import SocketServer, Upgrader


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
    """Takes over the connection before the request body is read."""
    ignores_body: bool = False
    """Whether the server discards the request body, which may then be larger."""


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
        """Route a websocket handshake.

        Return the function that will serve the socket, or a response that refuses it.
        """
        return await self.find(request.path).upgrade(request)

    def tunnel(self, request: Request) -> Response | Tunnel | None:
        """Return the tunnel that takes over the connection, a response to send instead, or None for normal handling."""
        tunnel = self.find(request.path).tunnel
        return None if tunnel is None else tunnel(request)

    def relay(self, request: Request) -> Relay | None:
        """Return the relay handler of the request's route, or None."""
        return self.find(request.path).relay

    def ignores_body(self, request: Request) -> bool:
        """Return whether the request's route has no use for a body."""
        return self.find(request.path).ignores_body
