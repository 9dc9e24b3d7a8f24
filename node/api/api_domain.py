"""Serves the API and the pages to this host's built-in balancer, which publishes them under `Environment.api_domain`.

The balancer connects to the metadata server's port, which no firewall closes, and where addresses cannot be forged. It
names the visitor by the PROXY protocol (version 1). A member's external service can make the balancer connect there
too, but never with that header. Visitors authenticate as on the API's own port.

An application under a sibling domain can set cookies for this one, and so log a visitor in to its own account. Cookies
therefore have the prefix `__Host-` here, which browsers accept only from the host itself (RFC 6265bis, 4.1.3.2).
"""

import dataclasses
import re
import socket
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cached_property

import trio

from node.api.calls.browser import COOKIE as CSRF_COOKIE
from node.api.calls.workers import DEMOTED
from node.api.forwarding import ApiForwarder
from node.http.server.errors import http_error
from node.http.server.messages import HttpLimits, Request, Response
from node.http.server.routing import Routes
from node.http.server.server import ConnectionPool
from node.model import Container, host_of_node
from node.replica_ports import HasState
from node.state.traffic.domains import api_domains, is_built_in_balancer
from protocol.ids import NodeId

HEADER_TIMEOUT, MAX_HEADER_BYTES = 5.0, 107
_PROXY_HEADER = re.compile(rb"PROXY TCP[46] (?:::ffff:(?=[0-9]++\.))?([0-9a-f.:]++) [0-9a-f.: ]++\r\n")
_HTTPS_ONLY = http_error(403, "this domain takes no plain HTTP: use https://, and list a CDN in `trusted.proxies`")
_HOST_PREFIX = "__Host-"


def read_host_cookies(request: Request) -> Request:
    """Return a request with only its `__Host-` cookies, under their plain names, and the CSRF cookie."""
    sent = [each.strip(" ") for name, value in request.headers if name == "cookie" for each in value.split(";")]
    kept = (each.removeprefix(_HOST_PREFIX) for each in sent if each.startswith((_HOST_PREFIX, f"{CSRF_COOKIE}=")))
    others = (each for each in request.headers if each[0] != "cookie")
    return dataclasses.replace(request, headers=(*others, ("cookie", "; ".join(kept)))) if sent else request


def write_host_cookies(response: Response) -> Response:
    """Return a response that sets its cookies with the prefix `__Host-`, except the CSRF cookie, which scripts read."""
    headers = ((name, _host_cookie(value) if name == "Set-Cookie" else value) for name, value in response.headers)
    return Response(response.status, response.body, tuple(dict.fromkeys(headers)))


def _host_cookie(cookie: str) -> str:
    if cookie.startswith(f"{CSRF_COOKIE}="):
        return cookie
    kept = (each for each in cookie.split("; ") if not each.startswith(("Path=", "Secure")))
    return f"{_HOST_PREFIX}{'; '.join(kept)}; Path=/; Secure"


class ApiDomainServer:
    """Serves the connections of the built-in balancer. `routes` builds the API's routes on first use."""

    def __init__(self, me: NodeId, replica: HasState, routes: Callable[[], Routes], forwarder: ApiForwarder) -> None:
        self._me, self._replica, self._routes, self._forwarder = me, replica, routes, forwarder
        self._searched: Mapping[int, Container] | None = None
        self._balancer_addresses: set[str | None] = set()

    def is_balancer(self, address: str) -> bool:
        """Return whether an address is that of a built-in balancer that publishes the API."""
        state = self._replica.state
        if not self._domain():
            return False
        if state.containers is not self._searched:
            ids = {row.id for row in state.services.values() if is_built_in_balancer(row)}
            rows = (row for row in state.containers.values() if row.service_id in ids and row.removed is None)
            self._searched, self._balancer_addresses = state.containers, {row.address for row in rows}
        return address in self._balancer_addresses

    async def serve(self, stream: trio.SocketStream) -> None:
        """Serve one connection of the balancer, unless it lacks the PROXY header."""
        header = None
        with trio.move_on_after(HEADER_TIMEOUT), suppress(OSError):
            # The protocol demands that the header is sent in one segment.
            if found := _PROXY_HEADER.match(await stream.socket.recv(MAX_HEADER_BYTES, socket.MSG_PEEK)):
                await stream.socket.recv(found.end())
                header = found
        if header and self._forwarder.is_worker():
            await self._forwarder.forward("domain", header[1].decode(), stream, b"")
        elif header:
            await self._pool.run(stream, header[1].decode())

    @cached_property
    def _pool(self) -> ConnectionPool:
        return domain_pool(self._routes(), self._replica, self._domain, self._forwarder.is_worker, HttpLimits())

    def _domain(self) -> str | None:
        host = host_of_node(self._replica.state, self._me)
        return api_domains(self._replica.state).get(host.environment_id) if host else None


def domain_pool(
    to: Routes, replica: HasState, domain: Callable[[], str | None], is_worker: Callable[[], bool], limits: HttpLimits
) -> ConnectionPool:
    """Return the server for the visitors of a built-in balancer that publishes the API under `domain`."""

    async def handle(request: Request) -> Response:
        return write_host_cookies(await to.handle(request))

    def refuse(request: Request) -> Response | None:
        if is_worker():
            return DEMOTED
        if not (name := domain()) or replica.state.cluster.open_access:
            return http_error(403, "this domain is closed, as it is while access control is off")
        if request.header("x-forwarded-proto") != "https":
            return Response(302, headers=(("Location", f"https://{name}/"),)) if request.path == "/" else _HTTPS_ONLY
        return None

    return ConnectionPool(
        handle,
        limits,
        to.upgrade,
        to.tunnel,
        relays=to.relay,
        gate=refuse,
        rewrite=read_host_cookies,
        ignores_body=to.ignores_body,
    )
