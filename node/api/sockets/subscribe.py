"""`GET /v1/subscribe`: sends changes to the UI, the CLI and other clients (docs/reference/api.md, "Following changes").

`eventNames` may be given several times, contain commas, and end with filters after a semicolon, which are ignored.
Event names other than `resource.change` belong to the inner workings of Rancher: they are accepted, but there are no
such events.  Rancher's clients get exactly what Rancher sends; the other parameters are Corral's own.
"""

import msgspec
import trio

from node.api.calls.call import Call
from node.api.definitions import BY_PATH
from node.api.resources.listing import Params
from node.api.resources.output import chosen_fields
from node.api.sockets.feed import CHANGE, Feed, Subscriber, Subscription
from node.api.sockets.socket_routes import SocketHandler
from node.http.server.errors import ApiError
from node.http.server.websocket import TRY_AGAIN, Socket
from node.model import host_of_node
from node.replica_ports import Replica
from protocol.ids import Index, NodeId
lazy from node.api.sockets.affected import event_types

PING_INTERVAL = 5.0
"""Seconds between two pings to a subscriber."""
PING = '{"name":"ping"}'
POLICY_VIOLATION = 1008
"""The websocket close code for an invalid subscription, or for a subscriber that the feed has dropped."""
FIELDS = "fields."
"""Prefix of the query parameters that select the fields of a type."""


def values_of(params: Params, wanted: str) -> list[str]:
    """Return all values of the query parameter named `wanted`, which may be repeated and comma-separated."""
    given = (value for name, value in params if name.lower() == wanted.lower())
    return [text for value in given for one in value.split(",") if (text := one.strip())]


def event_names(params: Params) -> frozenset[str]:
    """Return the event names in a query."""
    names = (one.partition(";")[0].strip() for one in values_of(params, "eventNames"))
    return frozenset(name for name in names if name)


def subscription_of(call: Call, params: Params) -> Subscription:
    """Parse the query parameters of a subscribe request into a Subscription.

    Unless `eventNames` has `resource.change`, the result selects no resource type, whatever `resourceTypes` says.
    Raises ApiError if the parameters name an unknown field, or a resource type for which there are no events.
    """
    types: frozenset[str] | None = None
    for name in values_of(params, "resourceTypes"):
        types = (types or frozenset()) | _types_of(name)
    fields: dict[str, frozenset[str]] = {}
    for name, value in params:
        if name.lower().startswith(FIELDS):
            of = name[len(FIELDS) :]
            for each in _types_of(of):
                chosen = chosen_fields(call, BY_PATH[of.lower()], [value]) or frozenset()
                fields[each] = fields.get(each, frozenset()) | chosen
    if CHANGE not in event_names(params):
        types = frozenset()
    includes = tuple(sorted({value for name, value in params if name == "include"}))
    return Subscription(includes, types, frozenset(fields.items()), is_indexed=values_of(params, "corral") == ["1"])


def _types_of(name: str) -> frozenset[str]:
    if not (found := event_types(name)):
        raise ApiError("InvalidOption", f"there are no events for the type {name[:40]!r}")
    return found


def subscribe_handler(feed: Feed) -> SocketHandler:
    """Return the handler for the websockets of a node's subscribers."""

    async def serve(call: Call, socket: Socket, params: Params) -> None:
        if not event_names(params):
            await socket.close(POLICY_VIOLATION, f"say what to follow: eventNames={CHANGE}")
            return
        try:
            subscriber = Subscriber(call, subscription_of(call, params))
        except ApiError as error:
            await socket.close(POLICY_VIOLATION, str(error))
            return
        if subscriber.subscription.types != frozenset() or subscriber.subscription.is_indexed:
            feed.add(subscriber)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_cancel_when_closed, socket, nursery.cancel_scope)
                with subscriber.cut:
                    await _send_events(subscriber, socket, feed)
                nursery.cancel_scope.cancel()
        finally:
            feed.discard(subscriber)

    return serve


async def _cancel_when_closed(socket: Socket, scope: trio.CancelScope) -> None:
    await socket.drain()
    scope.cancel()


async def _send_events(subscriber: Subscriber, socket: Socket, feed: Feed) -> None:
    """Send events, and a ping as often as clients expect; return when the subscriber was disconnected."""
    ping_at = trio.current_time() + PING_INTERVAL
    while True:
        # Read it first: a ping follows all events up to its index.
        index = feed.published_index
        await _send_frames(subscriber, socket, feed)
        if subscriber.lost is not None:
            await socket.close(POLICY_VIOLATION, subscriber.lost)
            return
        if subscriber.is_behind:
            await socket.close(TRY_AGAIN, f"{subscriber.why_behind}; list again what you follow, then subscribe")
            return
        if subscriber.is_ping_due or trio.current_time() >= ping_at:
            subscriber.is_ping_due = False
            here = subscriber.call.node.replica
            await socket.send_text(
                render_ping(here, index, feed.now_ms()) if subscriber.subscription.is_indexed else PING
            )
            ping_at = trio.current_time() + PING_INTERVAL
        with trio.move_on_at(ping_at):
            await subscriber.wait_pending()


def render_ping(replica: Replica, index: Index, now_ms: int) -> str:
    """Return the JSON ping for clients that subscribed with `corral=1`.

    It names the Raft leader, or says since when this node has known none. `index` is the Raft log index up to which the
    client has been sent all changes.
    """
    view = replica.consensus
    ping = {
        "name": "ping",
        "time": now_ms,
        "index": index,
        "leader": None if view.leader is None else _name_of(replica, view.leader),
        "staleSince": view.stale_since,
        "node": _name_of(replica, view.node),
    }
    return msgspec.json.encode(ping).decode()


def _name_of(replica: Replica, node: NodeId) -> str:
    """Return the name of a node's host, or the start of its id before the state knows the host."""
    host = host_of_node(replica.state, node)
    return node[:8] if host is None else host.name


async def _send_frames(subscriber: Subscriber, socket: Socket, feed: Feed) -> None:
    """Send all waiting events; in a function of its own, so that no reference to them remains while it waits."""
    for frame in subscriber.take():
        if subscriber.lost is not None or subscriber.is_behind:
            return
        await feed.make_room()
        with feed.held.sending(frame):
            await socket.send_text(frame)
        subscriber.backlog_bytes -= len(frame)
