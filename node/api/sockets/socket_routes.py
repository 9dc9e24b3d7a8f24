"""Routing of the API's websockets: maps the name in a URL path to a handler and its kind of authentication.

A route takes either the usual API credentials or a *ticket*: a short-lived JWT in the query, which the client has
requested from the API (docs/reference/api.md, "Logs, exec, stats and Docker").

Clients that read too slowly are disconnected. The output of commands waits for its reader instead; there TCP notices a
vanished client, in up to half an hour.
"""

import re
from collections.abc import Awaitable, Callable, Mapping

import msgspec

from node.api.calls.call import Call, Urls
from node.api.resources.listing import Params
from node.http.server.errors import ApiError
from node.http.server.messages import Request
from node.http.server.websocket import Socket

SocketHandler = Callable[[Call, Socket, Params], Awaitable[None]]
"""Serves one websocket, given the request context, the socket and the query parameters.

The context dates from the handshake. On routes without a ticket, its `again()` returns a current one.
"""

_PATH = re.compile(r"/v1(?:/projects?/([^/]+))?/([a-z]+)(?:/[A-Za-z0-9_-]*)?/?\Z", re.IGNORECASE)


class SocketRoute(msgspec.Struct, frozen=True):
    """A kind of websocket."""

    serve: SocketHandler
    claim: str | None = None
    """The JWT claim that the client's ticket must contain; None if the route takes the usual credentials.

    The handler finds all of the ticket's claims in `Call.ticket`.
    """


class SocketRouteMatch(msgspec.Struct, frozen=True):
    """The route for a handshake's path."""

    route: SocketRoute
    scope: str | None
    """The environment id in `/v1/projects/ID/…`; None if the path has no such prefix."""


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
    """Raise 403 if the request has an Origin header with another host than the API's own, `urls.base`.

    Browsers send our cookies and saved passwords even with handshakes that pages of other sites start.
    """
    origin = request.header("origin")
    if origin is not None and origin.partition("://")[2].lower() != urls.base.partition("://")[2].lower().split("/")[0]:
        raise ApiError("Forbidden", "a page of another site may not open a websocket here")
