"""Refuses plain HTTP from other hosts, on nodes that are configured to require TLS from them.

The check does no I/O, and looks at neither body nor credentials.  `GET /v1/join` is exempt: it contains no secrets, and
the client checks it against the digest of the cluster's CA.
"""

from node.api.calls.context import Scope, urls_of
from node.config import is_loopback
from node.http.server.errors import http_error
from node.http.server.messages import Request, Response

OPEN_PATH = "/v1/join"
"""The only path that other hosts may still GET without TLS."""


def refuse_plain_http(request: Request) -> Response | None:
    """Return a 403 for a request from another host without TLS, unless it is a GET of OPEN_PATH; else None."""
    if request.scheme == "https" or request.is_local or is_loopback(request.client):
        return None
    if request.path == OPEN_PATH and request.method == "GET":
        return None
    place = urls_of(request, Scope()).base.partition("://")[2]
    return http_error(403, f"this node takes plain HTTP from its own host only: use https://{place}")
