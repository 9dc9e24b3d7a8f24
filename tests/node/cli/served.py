"""A node's real API over a unix socket and TCP, on a replica in memory whose planners and agents always succeed.

The server runs in a thread of its own, as the CLI blocks.
"""

import itertools
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec
import trio

from node.api.audit.writer import AuditWriter
from node.api.routes import make_routes
from node.api.serving import client_issuer, orchestrator_relay
from node.api.sockets.feed import Feed
from node.api.sockets.socket_routes import SocketRoute
from node.api.sockets.streaming import stream_routes
from node.api.sockets.subscribe import subscribe_handler
from node.api.v1 import Api
from node.capabilities.images.local_images import LocalImages
from node.capabilities.images.manual_builds import ManualBuildFinder
from node.capabilities.keys.cluster_secrets import ClusterSecrets
from node.capabilities.redeploys.releases import plan_release
from node.capabilities.redeploys.rollbacks import StackView
from node.capabilities.volumes.inventory import VolumeInventory
from node.commands import AnyCommand, Batch, HealthVerdict, RecordAudit, ReportHealth
from node.engine.memory import MemoryEngine, _MemoryContainer
from node.http.server.listeners import open_tcp_listeners, open_unix_listener
from node.http.server.server import serve
from node.membership.api_certificate import ActiveCertificate
from node.model import STEADY_MS, Done, RefusedError, State
from node.peers.rpc import LinkDownError
from node.peers.streams import Streams
from node.plan.leader.rounds import ClusterView
from node.ports import ContainerSpec, EngineContainer
from node.replica_ports import MemberView
from node.state.tables.health import container_health
from protocol.ids import NodeId
from tests.fakes.lookups import FakeLookups
from tests.fakes.peers import EmptyHostsLink
from tests.fakes.planning import plan
from tests.fakes.replica import ME, FakeReplica
from tests.fakes.sealed import PRIVATE, FixedRepository, KeyHolder
from tests.fakes.states import admit, carried_out, done, found, launch
from tests.fakes.usages import FakeUsages
from tests.node.api.client import KEYS, context_of
from tests.node.peers.certificates import ca_pem, show

ROUNDS = 20


class SettlingReplica(FakeReplica):
    """A replica of three hosts, this node being h1; after each change it plans and carries out, if `settles`."""

    def __init__(self) -> None:
        state = done(found(), msgspec.structs.replace(admit(1), node=ME))
        super().__init__(done(done(state, admit(2)), admit(3)))
        self.settles = True
        self.view = ClusterView()
        """Which hosts are dead."""
        self.round_ms = 0
        """How much time passes in each round of `settle`."""
        self.known = {
            host.node: MemberView(
                node=host.node,
                name=host.name,
                address=host.address,
                peer_port=host.peer_port,
                api_port=host.api_port,
                status="alive",
                version="0.1.0",
            )
            for host in self.state.hosts.values()
        }

    async def submit(self, command: AnyCommand, *, timeout: float = 10.0) -> Done:
        """Take a command, then settle. Audit records come on a timer, and must not undo what a test has set up."""
        result = await super().submit(command, timeout=timeout)
        if self.settles and not isinstance(command, RecordAudit):
            self.settle()
        return result

    def settle(self) -> None:
        """Plan and carry out until nothing is left to do, or as long as time passes."""
        for _ in range(ROUNDS):
            self.now += self.round_ms
            planned = plan(self.state, self.view, self.now, self.rng)
            if planned:
                self.apply(Batch(commands=tuple(planned)))
            before = self.state
            self._put(carried_out(before, at=self.now))
            self._find_balancers_healthy()
            if not self.advance_releases() and not planned and self.state is before and not self.round_ms:
                return

    def advance_releases(self) -> bool:
        """Take the leader's next step for each open release, for which time passes; return whether there is any."""
        found = [(stack, stack.open_release) for stack in self.state.stacks.values() if stack.open_release]
        self.now += STEADY_MS * bool(found)
        for stack, release in found:
            if stack.state == "active" and (step := plan_release(StackView(self.state, stack), release, self.now)):
                self.apply(step.command)
        return bool(found)

    def _find_balancers_healthy(self) -> None:
        rows = (
            row
            for row in self.state.containers.values()
            if (row.launch.is_balancer or row.ready_port) and row.seen.status == "running"
        )
        waiting = [row for row in rows if container_health(row) not in (None, "healthy")]
        verdicts = tuple(
            HealthVerdict(container_id=row.id, starts=row.seen.starts, is_healthy=True, ready_port=row.ready_port)
            for row in waiting
        )
        for host in self.state.hosts.values() if verdicts else ():
            self.apply(ReportHealth(node=host.node, verdicts=verdicts))

    def _put(self, state: State) -> None:
        self._state = state


class OpenEngine(MemoryEngine):
    """An engine in which every container that anybody asks for runs."""

    def _find(self, external_id: str) -> _MemoryContainer:
        if external_id not in self._held:
            seen = EngineContainer(
                external_id=external_id,
                uuid="",
                given_name="",
                name=external_id,
                status="running",
                exit_code=None,
                started=1,
                finished=None,
            )
            self._held[external_id] = _MemoryContainer(ContainerSpec(name=external_id, launch=launch()), seen)
        return self._held[external_id]


class NoLink:
    """Reaches no other host."""

    async def open_unpooled(self, node: object) -> Any:
        raise LinkDownError("no host is reached from here")

    async def request(self, node: object, kind: object, payload: bytes, *, timeout: float) -> bytes:
        raise LinkDownError("no host is reached from here")


class Chores:
    """What the API has the node itself do, noted."""

    def __init__(self) -> None:
        self.findings: list[dict[str, Any]] = [
            {"check": "leader", "level": "ok", "detail": "term 1", "try": ""},
        ]
        self.left: list[bool] = []
        self.transferred: list[int | None] = []

    async def doctor(self, host_id: int | None) -> list[dict[str, Any]]:
        """Return the findings that a test set."""
        return self.findings

    async def contact(self, addresses: Sequence[str]) -> None:
        """There are no other hosts."""

    async def transfer(self, host_id: int | None) -> None:
        """Note whom leadership was to go to."""
        self.transferred.append(host_id)

    def is_fenced(self) -> bool:
        return False

    async def recover(self, founder: str | None, give_up: Sequence[str]) -> dict[str, Any]:
        """Refuse, as a node with a leader does."""
        raise RefusedError("Conflict", "the cluster works")

    async def leave(self, *, force: bool, lose_data: bool = False) -> None:
        """Note that the node was told to leave."""
        self.left.append(force)


@dataclass(slots=True)
class Served:
    """A running API."""

    socket: Path
    url: str
    replica: SettlingReplica
    chores: Chores
    engine: MemoryEngine
    """That of h1."""
    feed: Feed
    lookups: FakeLookups
    ca: str
    """The authority of its certificate, which is for 127.0.0.1 and h1.test, in PEM."""
    lost: set[NodeId] = field(default_factory=set)
    """Nodes whose hosts do not answer."""
    token: trio.lowlevel.TrioToken | None = None

    def do(self, function: Callable[..., object], *arguments: object) -> None:
        """Call something that wakes tasks of the server, in its thread."""
        trio.from_thread.run_sync(function, *arguments, trio_token=self.token)

    @property
    def secure_url(self) -> str:
        """The same port over TLS."""
        return self.url.replace("http:", "https:")

    @property
    def listens(self) -> bool:
        """Whether anybody has subscribed."""
        return bool(self.feed._subscribers)

    @property
    def me(self) -> NodeId:
        """The node that answers."""
        return ME


@contextmanager
def serving(folder: Path) -> Iterator[Served]:
    """Serve until the block ends."""
    replica, chores = SettlingReplica(), Chores()
    engine, feed = OpenEngine(replica.now_ms), Feed(replica.now_ms, lambda: replica.applied_index)
    replica.listeners.append(feed.note)
    served = Served(folder / "api.sock", "", replica, chores, engine, feed, FakeLookups(), ca_pem())
    shown = ActiveCertificate()
    show(shown, folder, "127.0.0.1", "h1.test")
    ready, moments = threading.Event(), itertools.count(1)
    handles: list[tuple[trio.lowlevel.TrioToken, trio.Event]] = []

    async def main() -> None:
        tcp = await open_tcp_listeners("127.0.0.1", 0)
        served.url = f"http://127.0.0.1:{tcp[0].socket.getsockname()[1]}"
        audit_writer = AuditWriter(ME, replica)
        link = EmptyHostsLink(ME)
        volumes = VolumeInventory(replica, engine, link)
        streams = Streams(ME, replica, engine, NoLink(), connect_orchestrator=lambda name: engine.connect())
        finder = ManualBuildFinder(ME, replica, engine, link)
        images = LocalImages(ME, replica, engine.local_images, link, streams.open, lambda: next(moments), finder.find)
        link.serve(volumes.part, finder.part, images.part)
        streams.serve_images = images.serve
        context = context_of(
            replica,
            join_info=lambda: msgspec.json.encode({"ca": served.ca}),
            operations=chores,
            keys=KEYS,
            usages=FakeUsages(),
            volumes=volumes,
            images=images,
            comparer=KeyHolder(),
            cluster_secrets=ClusterSecrets(PRIVATE, replica, replica.rng),
            repositories=FixedRepository(),
            lookups=served.lookups,
            lost=lambda: served.lost,
            audit=audit_writer.note,
        )
        sockets = {
            "subscribe": SocketRoute(subscribe_handler(feed)),
            **stream_routes(streams, replica),
        }
        api = Api(context, sockets)
        routes = make_routes(api, orchestrators=orchestrator_relay(context, api, streams))
        stop = trio.Event()
        served.token = trio.lowlevel.current_trio_token()
        handles.append((served.token, stop))
        listeners: list[trio.abc.Listener[Any]] = [*tcp, open_unix_listener(served.socket)]
        async with trio.open_nursery() as nursery:
            await nursery.start(feed.run)
            await nursery.start(volumes.run)
            await nursery.start(audit_writer.run)

            async def run(task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
                await serve(
                    routes.handle,
                    listeners,
                    upgrader=routes.upgrade,
                    relays=routes.relay,
                    contexts=shown.current,
                    client_issuer=lambda: client_issuer(replica.state),
                    stop=stop,
                    task_status=task_status,
                )
                nursery.cancel_scope.cancel()

            await nursery.start(run)
            ready.set()

    thread = threading.Thread(target=trio.run, args=(main,))
    thread.start()
    assert ready.wait(10)
    try:
        yield served
    finally:
        token, stop = handles[0]
        token.run_sync_soon(stop.set)
        thread.join(10)
