"""The websockets of the API: a table from the name in the path to the handler, and to what a client needs to connect.

Clients authenticate as for other calls or, if the route names a claim, with a ticket in the query that has this claim
(docs/api.md, "Logs, exec, stats and Docker").
"""

import re
from collections.abc import Awaitable, Callable, Mapping
from urllib.parse import urlsplit

import msgspec

from node.api.calls.call import Call, Urls
from node.api.resources.listing import Params
from node.http.server.errors import ApiError
from node.http.server.messages import Request
from node.http.server.websocket import Socket

SocketHandler = Callable[[Call, Socket, Params], Awaitable[None]]
"""Serves a websocket; `call` is from the time of the handshake, `call.again()` is current."""

_PATH = re.compile(r"/v1(?:/projects?/([^/]+))?/([a-z]+)(?:/[A-Za-z0-9_-]*)?/?\Z", re.IGNORECASE)


class SocketRoute(msgspec.Struct, frozen=True):
    """A kind of websocket."""

    serve: SocketHandler
    claim: str | None = None
    """The claim that a ticket must have, or None for normal authentication; `call.ticket` has all claims."""


class SocketRouteMatch(msgspec.Struct, frozen=True):
    """The route for a handshake's path."""

    route: SocketRoute
    scope: str | None
    """The project in the path."""


SocketRoutes = Mapping[str, SocketRoute]
"""Websocket routes by their lower-case name in the path."""


def find_socket(routes: SocketRoutes, path: str) -> SocketRouteMatch:
    """Return the route for a path; ApiError if there is no websocket."""
    match = _PATH.match(path)
    route = None if match is None else routes.get(match[2].lower())
    if match is None or route is None:
        raise ApiError("Not Found", "there is no websocket at this path")
    return SocketRouteMatch(route, match[1])


def check_origin(request: Request, urls: Urls) -> None:
    """Refuse pages of other sites, since browsers send our cookies and saved passwords with their handshakes."""
    origin = request.header("origin")
    if origin is not None and urlsplit(origin).netloc.lower() != urlsplit(urls.base).netloc.lower():
        raise ApiError("Forbidden", "a page of another site may not open a websocket here")
