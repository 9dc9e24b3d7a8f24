"""The HTTP server at `http://rancher-metadata/`: serves metadata to containers, and `/v1` to those with an API key.

It reads the local state only while a request or long poll is open. node.capabilities.metadata.plan builds the tree. A
client is identified by its source address, which node.network.overlay.address_guard protects from spoofing.
"""

from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from functools import cache, partial
from math import inf
from typing import Any, Protocol
from urllib.parse import parse_qsl, unquote_plus

import msgspec
import trio

from dns.zone import NAMESERVER_ADDRESS
from node.auth.container_keys import derive_secret
from node.capabilities.keys.secret_values import expand_metadata
from node.http.server.errors import JSON, ApiError
from node.http.server.messages import KIB, HttpLimits, Relay, Request, Response, Tunnel
from node.http.server.routing import PathRoute, Routes
from node.http.server.server import ConnectionPool, peer_of
from node.http.server.websocket import SocketServer, wants_websocket
from node.model import Container, Service, State, host_of_node
from node.network.overlay.address_guard import AddressGuard
from node.parts import Part
from node.plan.host.waking import Topic
from node.ports import EngineError
from node.replica_ports import Replica
from node.runtime.turns import BurstLimiter
from node.runtime.wakeup import Wakeup
from node.state.resources.published import METADATA_PORT
from protocol.ids import NodeId
lazy from node.capabilities.metadata import plan as metadata
lazy from node.capabilities.metadata.plan import VERSIONS, Inventory, MetadataTree

MIB = 1024 * KIB
LIMITS = HttpLimits(
    head_bytes=8 * KIB,
    buffered_bytes=8 * MIB,
    answered_bytes=128 * MIB,
    connections=16_384,
    connections_per_network=16_384,
    connections_per_client=64,
    requests_at_a_time=4,
    sockets_per_client=16,
    write_timeout=10.0,
)
"""The HTTP server's limits, sized so that 256 containers can all use their maximum of connections.

The limit per network equals the total, since all containers of a host share one subnet.
"""
MAX_LONG_POLLS = 48
"""Maximum open long polls per container. A further poll ends the oldest, whose client may have disconnected."""
DEFAULT_WAIT, LONGEST_WAIT = 60, 120
"""The default and the maximum of a long poll's `maxWait`, in seconds."""
LARGE_RESPONSE_BYTES = 128 * KIB
"""Size in bytes above which a response counts as large; only one large response is rendered at a time."""
MAX_ANSWER = 32 * MIB
"""Maximum size of a response body, in bytes."""
MIN_RESPONSE_GAP, BYTES_A_SECOND = 0.002, 4 * MIB
"""Rate limit per container: each response delays the next by `MIN_RESPONSE_GAP + size / BYTES_A_SECOND` seconds."""
SLICE = 0.002
"""Seconds of computation after which other tasks get to run."""
MIN_REFRESH_INTERVAL = 0.2
"""Shortest time between two checks of the state for long polls, in seconds."""
LISTEN_RETRY_INTERVAL = 10.0
"""Seconds between attempts to open the server's port."""
TEXT = "text/plain; charset=utf-8"
_UNKNOWN_CLIENT = "this is for the cluster's containers in the network mode managed, and {} is none on this host"
_UNGUARDED = "this host cannot verify the addresses of containers now: see `node status` there"


@dataclass(slots=True, eq=False)
class _ClientUsage:
    """One container's rate limit state and open long polls."""

    turn: trio.Lock = field(default_factory=trio.Lock)
    throttled_until: float = -inf
    waits: list[trio.CancelScope] = field(default_factory=list)


class BalancerServer(Protocol):
    """The server that takes the built-in balancer's connections: node.api.api_domain."""

    def is_balancer(self, address: str) -> bool: ...
    async def serve(self, stream: trio.SocketStream) -> None: ...


class ApiRelay(Protocol):
    """Passes containers' requests for the API on to a manager: node.api.forwarding."""

    @property
    def is_worker(self) -> Callable[[], bool]: ...
    def tunnel_for_container(self, request: Request) -> Tunnel: ...


class MetadataServer:
    """Serves metadata to this host's containers.

    `key` returns the key from which services' tokens are derived. `api` builds the route for `/v1` on first use.
    `seal_private` is this host's private key, needed to decrypt the secrets that metadata refers to.
    """

    def __init__(
        self,
        me: NodeId,
        replica: Replica,
        guard: AddressGuard,
        key: Callable[[], bytes],
        api: Callable[[], PathRoute],
        seal_private: bytes = b"",
        *,
        api_domain: BalancerServer | None = None,
        forwarder: ApiRelay | None = None,
    ) -> None:
        self._seal_private, self._api_domain, self._forwarder = seal_private, api_domain, forwarder
        self._me, self._replica, self._guard, self._key = me, replica, guard, key
        self._routes = cache(lambda: Routes(api()))
        self.wakeup = Wakeup()
        self._inventory: Inventory | None = None
        self._version = ""
        self._seen: State | None = None
        """The newest state that has the same tree as the inventory's."""
        self._changed = trio.Event()
        self._clients: dict[str, _ClientUsage] = {}
        """By address, so there are no more than the host's subnet has."""
        self._refreshing, self._large, self._turns = trio.Lock(), trio.Lock(), BurstLimiter(1)
        self._alarms: tuple[str, ...] = ()

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        tables: tuple[Topic, ...] = ("environments", "hosts", "stacks", "services", "containers")
        return Part("metadata", self.run, wakes_on=tables, wake=self._wake, alarms=lambda: self._alarms)

    def _wake(self) -> None:
        if self._inventory is not None:
            self.wakeup.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Serve until cancelled. If the port is in use, report an alarm and keep retrying; the node starts anyway."""
        task_status.started()
        listener = await self._listen()
        async with trio.open_nursery() as nursery:
            pool = ConnectionPool(self.handle, LIMITS, self.upgrade, relays=self._find_relay)
            nursery.start_soon(trio.serve_listeners, partial(self._dispatch, pool), [listener])
            while True:
                await self.wakeup.wait(at_most=inf, min_interval=MIN_REFRESH_INTERVAL)
                if any(client.waits for client in self._clients.values()):
                    await self._refresh()

    async def _dispatch(self, pool: ConnectionPool, stream: trio.abc.Stream) -> None:
        address, server = peer_of(stream)[0], self._api_domain
        if server is None or not server.is_balancer(address):
            await pool.run(stream)
        elif isinstance(stream, trio.SocketStream) and await self._guard.cover(address):
            await server.serve(stream)

    async def _listen(self) -> trio.abc.Listener[trio.abc.Stream]:
        while True:
            try:
                listener, self._alarms = await self._guard.bridge.listen(), ()
            except OSError as error:
                advice = f"see who holds it with `ss -lntp 'sport = :{METADATA_PORT}'`"
                self._alarms = (f"containers get no metadata here: TCP port {METADATA_PORT}: {error}; {advice}",)
                await trio.sleep(LISTEN_RETRY_INTERVAL)
            else:
                return listener

    def _find_relay(self, request: Request) -> Relay | None:
        """On a worker, return the handler that passes a request on to a manager, unless it is for metadata."""
        forwarder = self._forwarder
        is_for_api = _steps_of(request)[:1] == ["v1"] or wants_websocket(request)
        if forwarder is None or not is_for_api or not forwarder.is_worker():
            return None

        async def relay(request: Request) -> Response | Tunnel:
            return await self._refuse_for_api(request) or forwarder.tunnel_for_container(request)

        return relay

    async def upgrade(self, request: Request) -> Response | SocketServer:
        """Handle a websocket handshake for `/v1`; return the function that serves the socket, or an error response."""
        return await self._refuse_for_api(request) or await self._routes().upgrade(request)

    async def handle(self, request: Request) -> Response:
        """Answer one request."""
        path = _steps_of(request)
        if path[:1] == ["v1"]:
            return await self._refuse_for_api(request) or await self._routes().handle(request)
        try:
            return await self._answer(request, path)
        except ApiError as error:
            return _refusal(request, error)

    async def _refuse_for_api(self, request: Request) -> Response | None:
        """Refuse connections that another container could take over; those of the host's network pass no bridge."""
        try:
            if request.client != NAMESERVER_ADDRESS:
                await self._admit(request.client)
        except ApiError as error:
            return error.response()
        return None

    async def _admit(self, address: str) -> None:
        """Raise ApiError unless an address is that of a container, and no other can use it."""
        await self._refresh()
        self._find(address, ())
        if not await self._guard.cover(address):
            raise ApiError("ServiceUnavailable", _UNGUARDED)

    async def _answer(self, request: Request, path: list[str]) -> Response:
        if request.method not in ("GET", "HEAD"):
            raise ApiError("Method not allowed", "metadata can only be read")
        await self._admit(request.client)
        client = self._clients.setdefault(request.client, _ClientUsage())
        query = dict(parse_qsl(request.query, keep_blank_values=True))
        if query.get("wait") == "true" and "value" in query:
            await self._wait(client, partial(self._find, request.client, path), query["value"], _max_wait(query))
        async with client.turn:
            await trio.sleep_until(client.throttled_until)
            client.throttled_until = trio.current_time() + MIN_RESPONSE_GAP
            await self._turns.take()
            try:
                value = self._find(request.client, path)
            except LookupError:
                raise ApiError("Not Found", "Not found") from None
            is_json = _wants_json(request)
            body = await self._join(metadata.write_json(value) if is_json else metadata.write_text(value))
            client.throttled_until += len(body) / BYTES_A_SECOND
        return Response(200, body, (("Content-Type", JSON if is_json else TEXT),))

    def _find(self, address: str, path: Sequence[str]) -> Any:
        """Return the value at a path; LookupError if there is none, ApiError for an unknown client."""
        row = None if self._inventory is None else self._inventory.clients_by_address.get(address)
        if row is None or self._inventory is None:
            raise ApiError("Forbidden", _UNKNOWN_CLIENT.format(address))
        if not path:
            return {version: f"/{version}" for version in VERSIONS}
        if path[0] not in VERSIONS:
            raise ApiError("Not Found", f"Invalid version: use one of {', '.join(VERSIONS)}")
        if path[1:] == ["version"]:
            return self._version
        stack = self._inventory.state.stacks.get(row.stack_id or 0)
        only_stack_id = stack.id if stack and stack.is_isolated else None
        tree = MetadataTree(self._inventory, path[0], partial(self._metadata_for, row), only_stack_id)
        root = tree.root(row, self._version, lambda service: derive_secret(self._key(), "token", service.uuid))
        return metadata.walk(root, path[1:])

    def _metadata_for(self, client: Container, service: Service) -> Any:
        """Only the containers of its own stack get the values of the secrets in a service's metadata."""
        state = self._replica.state
        if not service.launch.secret_references or service.stack_id != client.stack_id:
            return service.metadata
        try:
            return expand_metadata(service, state, state.hosts[client.host_id or 0], self._seal_private)
        except EngineError as error:
            raise ApiError("ServiceUnavailable", str(error)) from None

    async def _wait(self, client: _ClientUsage, find: Callable[[], Any], known: str, seconds: float) -> None:
        """Long-poll until the value exists and differs from `known`."""
        if len(client.waits) >= MAX_LONG_POLLS:
            client.waits.pop(0).cancel()
        with trio.move_on_after(seconds) as scope:
            client.waits.append(scope)
            try:
                await self._refresh()
                while True:
                    await self._turns.take()
                    changed = self._changed
                    with suppress(LookupError):
                        if metadata.leaf_text(find()) != known:
                            return
                    await changed.wait()
            finally:
                with suppress(ValueError):
                    client.waits.remove(scope)

    async def _refresh(self) -> None:
        """Catch up with the state; if the tree has changed, give it a new version and wake those who wait."""
        if self._seen is self._replica.state:
            return
        async with self._refreshing:
            state, index = self._replica.state, self._replica.applied_index
            host = host_of_node(state, self._me)
            if host is None:
                self._inventory = self._seen = None
                return
            if self._seen is None or await self._finish(
                metadata.has_tree_changed(self._seen, state, host.environment_id)
            ):
                self._inventory, self._version = await self._finish(metadata.take_inventory(state, host)), str(index)
                self._changed.set()
                self._changed = trio.Event()
            self._seen = state

    async def _finish[T](self, steps: Generator[None, None, T]) -> T:
        ends_at = trio.current_time() + SLICE
        while True:
            try:
                next(steps)
            except StopIteration as end:
                result: T = end.value
                return result
            ends_at = await self._pause_after(ends_at)

    async def _join(self, pieces: Iterator[bytes]) -> bytes:
        body, ends_at = bytearray(), trio.current_time() + SLICE
        async with AsyncExitStack() as held:
            for piece in pieces:
                if len(body) <= LARGE_RESPONSE_BYTES < len(body) + len(piece):
                    await held.enter_async_context(self._large)
                body += piece
                if len(body) > MAX_ANSWER:
                    raise ApiError("InvalidOption", f"the answer has over {MAX_ANSWER // MIB} MiB: ask for a part")
                ends_at = await self._pause_after(ends_at)
        return bytes(body)

    async def _pause_after(self, ends_at: float) -> float:
        """Let other tasks run if a slice has ended; return when the present one ends."""
        if trio.current_time() < ends_at:
            return ends_at
        await self._turns.take()
        return trio.current_time() + SLICE


def _steps_of(request: Request) -> list[str]:
    return [unquote_plus(step) for step in request.path.split("/") if step]


def _max_wait(query: dict[str, str]) -> int:
    text = query.get("maxWait", "")
    seconds = int(text) if text.isascii() and text.isdigit() and len(text) < 10 else 0
    return min(seconds or DEFAULT_WAIT, LONGEST_WAIT)


def _wants_json(request: Request) -> bool:
    return "application/json" in (request.header("accept") or "").lower()


def _refusal(request: Request, error: ApiError) -> Response:
    status, message = error.status, error.detail
    if not _wants_json(request):
        return Response(status, f"{message}\n".encode(), (("Content-Type", TEXT),))
    body = msgspec.json.encode({"code": status, "message": message, "type": "error"})
    return Response(status, body, (("Content-Type", JSON),))
