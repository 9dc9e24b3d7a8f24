"""Reverse proxy from `/v1/container-proxy/PATH` to a web server in a container.

A request needs a *ticket*: a short-lived signed token that names the container and port, issued by the container's API
action `proxy` (node.api.definitions.streams). Each connection carries one request, and the response is streamed. If the
container agrees, the connection becomes a websocket. node.api.sockets.http_heads rewrites requests and responses.
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

import msgspec
import trio

from node.api.definitions.streams import PROXY, why_access_lost
from node.api.sockets.http_heads import PATH, copy_body, render_request, rewrite_response
from node.api.sockets.merged_logs import StreamOpener, WatchableState
from node.api.sockets.streaming import INPUT_BYTES, POLL_INTERVAL, container_of
from node.auth import tickets
from node.auth.ring import SigningKeys
from node.http.connection import ResponseReader
from node.http.parser import InvalidMessage
from node.http.rendering import render_head
from node.http.server.errors import ApiError, http_error
from node.http.server.messages import Request, Response, Tunnel
from node.model import Container
from node.peers.stream_ends import StreamClosed, StreamEnd
from node.peers.stream_messages import Ended, ExecOutput, Input, ReachPort
from node.peers.streams import StreamFailed
from node.runtime.error_groups import first_error

RECEIVE_BYTES = 32 * 1024
"""Maximum size of one read from the client's connection."""
IDLE_TIMEOUT = 300.0
"""Seconds of silence after which the connection to a container is closed."""
WRITE_TIMEOUT = 30.0
"""Seconds that one write to the client may take before the connection is given up."""


class ContainerProxy(msgspec.Struct, frozen=True):
    """Checks the ticket of a `/v1/container-proxy` request, and tunnels the request to the container."""

    streams: StreamOpener
    replica: WatchableState
    keys: SigningKeys
    now_ms: Callable[[], int]

    def __call__(self, request: Request) -> Response | Tunnel:
        """Return the Tunnel that will forward the request, or an error response."""
        if request.header("service-worker") is not None:
            return http_error(403, "a container's script cannot be a service worker at the address of the API")
        token, query = _token_of(request)
        claims = tickets.read(self.keys, token, self.now_ms())
        if claims is None or PROXY not in claims:
            return http_error(401, "this needs a token of the last five minutes, as the container's `proxy` gives it")
        if (why := why_access_lost(self.replica.state, claims, self.now_ms())) is not None:
            return http_error(401, why)
        row = container_of(self.replica.state, claims)
        if row is None:
            return http_error(404, "the container is gone")
        path = request.path[len(PATH) :] or "/"
        data = render_request(request, f"{path}?{query}" if query else path)
        serve = partial(self._serve, row, claims[PROXY]["port"], request, data)
        return Tunnel(partial(self._serve_while_allowed, claims, serve))

    async def _serve_while_allowed(
        self, claims: Mapping[str, Any], serve: Callable[..., Awaitable[None]], *connection: object
    ) -> None:
        """Serve a connection until it ends, or the holder of its ticket has lost access."""

        async def watch() -> None:
            while why_access_lost(self.replica.state, claims, self.now_ms()) is None:
                await trio.sleep(POLL_INTERVAL)
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch)
            await serve(*connection)
            nursery.cancel_scope.cancel()

    async def _serve(
        self, row: Container, port: int, request: Request, data: bytes, connection: trio.abc.Stream, trailing: bytes
    ) -> None:
        client = _Client(connection, trailing)
        try:
            async with self.streams.open(row.host_id or 0, ReachPort(row.id, port)) as stream:
                await _forward(stream, request, data, client)
            return
        except* (StreamFailed, InvalidMessage) as errors:
            why = str(first_error(errors))
        except* StreamClosed:
            why = "its host broke off"
        if not client.response_started:
            await client.write(_bad_gateway(f"container {row.title}: {why}"))


@dataclass(slots=True)
class _Client:
    """The client's connection."""

    connection: trio.abc.Stream
    request_buffer: bytes
    """Input that followed the request."""
    response_started: bool = False

    async def write(self, data: bytes) -> None:
        self.response_started = True
        with trio.move_on_after(WRITE_TIMEOUT) as writing:
            await self.connection.send_all(data)
        if writing.cancelled_caught:
            raise trio.BrokenResourceError("the client does not read its answer")

    async def pass_on(self, stream: StreamEnd | None, scope: trio.CancelScope) -> None:
        """Pass the client's data to a websocket of the container, or drop it; cancel `scope` at its end."""
        while True:
            if self.request_buffer and stream is not None:
                await _send(stream, self.request_buffer)
            self.request_buffer = bytes(await self.connection.receive_some(RECEIVE_BYTES))
            if not self.request_buffer:
                scope.cancel()
                return


def _token_of(request: Request) -> tuple[str, str]:
    """Return the ticket, and the query without it, since the container must not see it."""
    scheme, _, value = (request.header("authorization") or "").partition(" ")
    if scheme.lower() == "bearer":
        return value.strip(), request.query
    parts = request.query.split("&")
    token = next((part for part in parts if part.startswith("token=")), "")
    return token.removeprefix("token="), "&".join(part for part in parts if part is not token)


async def _forward(stream: StreamEnd, request: Request, data: bytes, client: _Client) -> None:
    """Send the request and stream the answer to its end.  Raises InvalidMessage and StreamFailed."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_send, stream, data)
        response = ResponseReader(request.method, partial(_receive, stream))
        answer = rewrite_response(await response.read_head(), request)
        await client.write(answer.head)
        nursery.start_soon(client.pass_on, stream if answer.status == 101 else None, nursery.cancel_scope)
        await copy_body(response, answer, client.write)
        nursery.cancel_scope.cancel()


async def receive_output(stream: StreamEnd, *, allow_empty: bool = False) -> bytes:
    """Return the next bytes that the proxied server has sent; raise StreamFailed once `stream` has ended.

    The host at the other end of `stream` sends an empty message to confirm that it has connected to the server. That
    message is skipped, unless `allow_empty` is set: then it is returned as empty bytes.
    """
    while isinstance(message := await stream.receive(), ExecOutput):
        if message.data or allow_empty:
            return message.data
    raise StreamFailed(
        (message.error if isinstance(message, Ended) else "") or "it ended the connection without an answer"
    )


async def _receive(stream: StreamEnd) -> bytes:
    with trio.move_on_after(IDLE_TIMEOUT):
        return await receive_output(stream)
    raise StreamFailed(f"it said nothing for {IDLE_TIMEOUT:g} s")


async def _send(stream: StreamEnd, data: bytes) -> None:
    for at in range(0, len(data), INPUT_BYTES):
        await stream.send(Input(data[at : at + INPUT_BYTES]))


def _bad_gateway(why: str) -> bytes:
    response = ApiError("Bad Gateway", why, status=502).response()
    own = (("Content-Length", str(len(response.body))), ("Connection", "close"))
    return render_head(502, (*response.headers, *own)) + response.body
