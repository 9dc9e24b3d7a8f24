"""The API as a part of the daemon: puts the v1 API, its websockets and the other paths on the node's listeners."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import trio

from node.api.calls.call import NodeContext
from node.api.calls.plain_http import refuse_plain_http
from node.api.http_server.server import serve
from node.api.http_server.tls import Contexts
from node.api.routes import make_routes
from node.api.sockets.feed import Feed
from node.api.sockets.proxying import Proxying
from node.api.sockets.socket_routes import SocketRoute
from node.api.sockets.streaming import stream_routes
from node.api.sockets.subscribe import subscribing
from node.api.v1 import Api
from node.parts import Part
from node.peers.streams import Streams


def api_part(
    context: NodeContext,
    feed: Feed,
    streams: Streams,
    *,
    listen: Callable[[], Awaitable[Sequence[trio.abc.Listener[Any]]]],
    contexts: Contexts | None,
    stop: trio.Event,
) -> Part:
    """Return the part that serves until `stop`; each start opens new listeners."""

    async def run(*, task_status: trio.TaskStatus[None]) -> None:
        sockets = {"subscribe": SocketRoute(subscribing(feed)), **stream_routes(streams, context.replica)}
        routes = make_routes(Api(context, sockets), Proxying(streams, context.replica, context.keys, context.now_ms))
        await serve(
            routes.handle,
            await listen(),
            upgrader=routes.upgrade,
            tunneller=routes.tunnel,
            contexts=contexts,
            gate=refuse_plain_http if context.plain_http == "loopback" else None,
            stop=stop,
            task_status=task_status,
        )

    return Part("API", run)
