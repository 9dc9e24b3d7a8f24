"""What surrounds a simulated node: a disk, a container engine and a network, each with faults drawn from a seed.

They stand at the ports of the production drivers and outlive any one run of a daemon, as the real things do.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from random import Random
from typing import Any
from zlib import crc32

import trio

from dns.messages import StatusReply
from dns.zone import Zone
from node.engine.memory import MemoryEngine
from node.model import ImageBuild
from node.peers.link import Link
from node.peers.rpc import LinkDownError, PeerCaller, RequestFailedError, RpcHandler
from node.ports import (
    ComposeContainer,
    ContainerSpec,
    DataFacts,
    DiskSpace,
    EngineContainer,
    EngineError,
    EngineVersion,
    EngineVolume,
    ForeignWriter,
    ImageStore,
    Login,
    NetworkSpec,
    PulledImage,
    SecretFiles,
    UsageCounters,
)
from node.replica_ports import Unavailable
from protocol.errors import ProtocolError
from protocol.ids import Index, NodeId
from protocol.messages import Kind
from protocol.raft.vocabulary import Output, SavedState, Snapshot
from protocol.swim.messages import Address
from tests.sim.raft_cluster import Disk

LAND = 0.5
"""Chance that what was under way when a daemon was killed happens all the same."""


@dataclass(eq=False)
class SimDisk:
    """The Storage port in memory: a write is whole or not at all, and a kill may come before or after it."""

    rng: Random
    disk: Disk = field(default_factory=lambda: Disk(SavedState()))
    commit: Index = field(default_factory=lambda: Index(0))
    slowness: float = 0.002
    _turn: trio.Lock = field(default_factory=trio.Lock)

    async def load(self) -> tuple[SavedState, Index]:
        async with self._turn:
            await self._wait()
            return self.disk.saved, self.commit

    async def load_snapshot(self) -> Snapshot | None:
        async with self._turn:
            await self._wait()
            return self.disk.snapshot

    async def write(self, output: Output, commit: Index) -> None:
        def put() -> None:
            self.disk.write(output)
            self.commit = commit

        await self._put(put)

    async def save_snapshot(self, snapshot: Snapshot) -> None:
        def put() -> None:
            self.disk.snapshot = snapshot
            saved = self.disk.saved
            self.disk.saved = SavedState(saved.hard, snapshot.meta, saved.entries)

        await self._put(put)

    async def _put(self, put: Callable[[], None]) -> None:
        async with self._turn:
            try:
                await self._wait()
            except trio.Cancelled:
                if self.rng.random() < LAND:
                    put()
                raise
            put()

    async def _wait(self) -> None:
        await trio.sleep(self.rng.uniform(0.2, 1.0) * self.slowness)


@dataclass(eq=False)
class SimEngine:
    """The Engine port: a MemoryEngine that takes its time and finishes what a killed daemon had asked for."""

    memory: MemoryEngine
    rng: Random
    later: Callable[[Callable[[], Awaitable[object]]], None]
    """Has a call carried out although nobody waits for it."""
    on_stop: Callable[[EngineContainer], None]
    """Told of each container that a daemon has stopped or removed."""
    slowness: float = 0.05

    @property
    def local_images(self) -> ImageStore:
        return self.memory.local_images

    async def version(self) -> EngineVersion:
        return await self.memory.version()

    async def ping(self) -> None:
        await self.memory.ping()

    async def inherited_exits(self) -> Mapping[str, int]:
        return await self.memory.inherited_exits()

    async def find_running(self, external_ids: Collection[str]) -> frozenset[str]:
        return await self.memory.find_running(external_ids)

    async def measure(self, external_ids: Sequence[str]) -> Mapping[str, UsageCounters]:
        return await self.memory.measure(external_ids)

    async def list_containers(self) -> tuple[EngineContainer, ...]:
        await self._wait()
        return await self.memory.list_containers()

    async def has_image(self, image: str) -> bool:
        return await self.memory.has_image(image)

    async def find_image(self, image: str, platform: str | None = None) -> ImageBuild | None:
        return await self.memory.find_image(image, platform)

    async def verify_origin(self, image: str, login: Login | None = None) -> None:
        await self.memory.verify_origin(image, login)

    async def ask_registry(self, image: str, login: Login | None = None) -> str:
        return await self._call(lambda: self.memory.ask_registry(image, login))

    async def pull(self, image: str, login: Login | None = None, platform: str | None = None) -> None:
        await self._call(lambda: self.memory.pull(image, login))

    async def list_pulled(self) -> tuple[PulledImage, ...]:
        return await self.memory.list_pulled()

    async def remove_pulled(self, image_id: str) -> bool:
        return await self._call(lambda: self.memory.remove_pulled(image_id))

    async def disk_space(self) -> DiskSpace | None:
        return await self.memory.disk_space()

    async def write_secrets(self, uuid: str, secrets: SecretFiles) -> None:
        await self.memory.write_secrets(uuid, secrets)

    async def drop_secrets(self, besides: Collection[str]) -> None:
        await self.memory.drop_secrets(besides)

    async def create(self, spec: ContainerSpec) -> str:
        return await self._call(lambda: self.memory.create(spec))

    async def start(self, external_id: str) -> None:
        await self._call(lambda: self.memory.start(external_id))

    async def stop(self, external_id: str, timeout: float) -> None:
        self._tell(external_id)
        await self._call(lambda: self.memory.stop(external_id, timeout))

    async def remove(self, external_id: str) -> None:
        self._tell(external_id)
        await self._call(lambda: self.memory.remove(external_id))

    async def list_volumes(self) -> tuple[EngineVolume, ...]:
        return await self.memory.list_volumes()

    async def inspect_data(self, name: str) -> DataFacts | None:
        return await self.memory.inspect_data(name)

    async def find_folders(self, paths: Collection[str]) -> Mapping[str, bool]:
        return await self.memory.find_folders(paths)

    async def find_empty_volumes(self, names: Collection[str]) -> Collection[str]:
        return await self.memory.find_empty_volumes(names)

    async def find_image_volumes(self, image: str) -> Sequence[str] | None:
        return await self.memory.find_image_volumes(image)

    async def list_compose_containers(self) -> Sequence[ComposeContainer]:
        return await self.memory.list_compose_containers()

    async def find_second_servers(self) -> Sequence[Sequence[str]]:
        return await self.memory.find_second_servers()

    async def find_foreign_writer(self, names: Collection[str]) -> ForeignWriter | None:
        return await self.memory.find_foreign_writer(names)

    async def measure_volumes(self) -> Mapping[str, int]:
        return await self.memory.measure_volumes()

    async def remove_volume(self, name: str) -> None:
        await self._call(lambda: self.memory.remove_volume(name))

    async def ensure_network(self, spec: NetworkSpec) -> None:
        await self.memory.ensure_network(spec)

    async def remove_network(self, name: str) -> None:
        await self.memory.remove_network(name)

    async def watch(self, wake: Callable[[], None]) -> None:
        await self.memory.watch(wake)

    def containers(self) -> list[EngineContainer]:
        """What is there now, whether or not the engine answers."""
        return [held.seen for held in self.memory._held.values()]

    def _tell(self, external_id: str) -> None:
        held = self.memory._held.get(external_id)
        if held is not None:
            self.on_stop(held.seen)

    async def _call[T](self, act: Callable[[], Awaitable[T]]) -> T:
        try:
            await self._wait()
        except trio.Cancelled:
            if self.rng.random() < LAND:
                self.later(act)
            raise
        result = await act()
        await self._wait()
        return result

    async def _wait(self) -> None:
        await trio.sleep(self.rng.uniform(0.1, 1.0) * self.slowness)


async def ignore_engine_errors(act: Callable[[], Awaitable[object]]) -> None:
    """Carry out what a daemon that is gone had asked an engine for."""
    with suppress(EngineError):
        await act()


@dataclass(eq=False)
class ZoneKeeper:
    """A host's DNS server: it outlives the daemon and answers from the zone that it was given last."""

    told: Callable[[Zone], None]
    zone: Zone | None = None

    async def publish(self, zone: Zone) -> int:
        await trio.lowlevel.checkpoint()
        if zone is not self.zone:
            self.zone = zone
            self.told(zone)
        return zone.serial

    async def status(self) -> StatusReply:
        await trio.lowlevel.checkpoint()
        return StatusReply(self.zone.serial if self.zone else 0, 1, "", 0, {}, (), "")

    async def aclose(self) -> None:
        await trio.lowlevel.checkpoint()


@dataclass(eq=False)
class Port:
    """Where one running daemon is reached."""

    node: NodeId
    nursery: trio.Nursery
    address: Address
    is_member: Callable[[NodeId], bool]
    on_message: Callable[[NodeId, bytes], None]
    on_lost: Callable[[NodeId], None]
    handlers: dict[int, RpcHandler]
    datagrams: trio.MemorySendChannel[tuple[bytes, tuple[str, int]]]
    pace: Pace


@dataclass(eq=False)
class Pace:
    """How fast a host's processes get on; they pass here before each step."""

    lag: float = 0.0
    is_paused: bool = False
    _resumed: trio.Event = field(default_factory=trio.Event)

    @property
    def is_even(self) -> bool:
        return not self.is_paused and not self.lag

    async def wait(self) -> None:
        if self.lag:
            await trio.sleep(self.lag)
        while self.is_paused:
            await self._resumed.wait()

    def pause(self) -> None:
        self.is_paused = True

    def resume(self) -> None:
        self.is_paused = False
        self._resumed.set()
        self._resumed = trio.Event()


@dataclass(eq=False)
class Network:
    """Carries frames and datagrams between running daemons, late, twice, out of order or not at all."""

    rng: Random
    nursery: trio.Nursery
    note: Callable[..., None]
    loss: float = 0.0
    duplicate: float = 0.0
    delay: float = 0.004
    babblers: dict[NodeId, None] = field(default_factory=dict)
    """Nodes whose next answer nobody can read."""
    cuts: dict[object, set[tuple[NodeId, NodeId]]] = field(default_factory=dict)
    """Who made it → directions (from, to) in which nothing arrives."""
    ports: dict[NodeId, Port] = field(default_factory=dict)

    def is_cut(self, sender: NodeId, receiver: NodeId) -> bool:
        return any((sender, receiver) in cut for cut in self.cuts.values())

    def cut(self, by: object, pairs: Iterable[tuple[NodeId, NodeId]]) -> None:
        """Let nothing arrive in these directions until `heal`."""
        self.cuts[by] = set(pairs)

    def heal(self, by: object) -> None:
        self.cuts.pop(by, None)

    def open(self, port: Port) -> None:
        self.ports[port.node] = port

    def close(self, node: NodeId) -> None:
        """A daemon ended: most of those who had a connection to it notice."""
        del self.ports[node]
        for other in list(self.ports):
            if not self.is_cut(node, other):
                self.break_link(node, other, 0.9)

    def partition(self, by: object, side: set[NodeId]) -> None:
        """Cut `side` off; a few notice at once, the others hear nothing more."""
        rest = self.ports.keys() - side
        self.cut(by, [pair for one in side for other in rest for pair in ((one, other), (other, one))])
        for one in sorted(side):
            for other in sorted(rest):
                self.break_link(one, other, 0.3)
                self.break_link(other, one, 0.3)

    def break_link(self, lost: NodeId, at: NodeId, chance: float) -> None:
        if self.rng.random() < chance:
            self._later(self.rng.uniform(0, 0.1), at, lambda port: port.on_lost(lost))

    def send(self, sender: NodeId, to: NodeId, payload: bytes) -> None:
        """One Raft message."""
        self.note("raft", sender[:4], to[:4], crc32(payload))
        for _ in range(self._copies()):
            self._later(self._latency(), to, self._arrival(sender, payload))

    def send_datagram(self, source: Address, sender: NodeId, to: Address, data: bytes) -> None:
        receiver = next((port.node for port in self.ports.values() if port.address == to), None)
        if receiver is None:
            return

        def arrive(port: Port) -> None:
            if not self.is_cut(sender, port.node):
                with suppress(trio.WouldBlock):
                    port.datagrams.send_nowait((data, (source.ip, source.port)))

        for _ in range(self._copies()):
            self._later(self._latency(), receiver, arrive)

    async def request(self, sender: NodeId, to: NodeId, kind: Kind, payload: bytes, timeout: float) -> bytes:
        """A request and its reply; each may be lost, and the request may be carried out although the reply is."""
        if to == sender and to in self.ports:
            try:
                return await self.ports[to].handlers[kind](PeerCaller(sender, "this node"), payload)
            except (ProtocolError, Unavailable) as error:
                raise RequestFailedError(str(error)) from None
        answer: list[bytes | str] = []
        done = trio.Event()
        self.note("request", sender[:4], to[:4], kind, 0 if kind is Kind.RENEW else len(payload))  # Signatures vary.
        for _ in range(self._copies()):
            self._later(self._latency(), to, self._question(sender, kind, payload, answer, done))
        with trio.move_on_after(timeout):
            if to not in self.ports:
                await trio.sleep(self._latency())
            else:
                await done.wait()
        if not answer:
            raise LinkDownError(f"node {to[:8]} did not answer")
        if isinstance(answer[0], str):
            raise RequestFailedError(answer[0])
        return answer[0]

    def _arrival(self, sender: NodeId, payload: bytes) -> Callable[[Port], None]:
        def arrive(port: Port) -> None:
            if not self.is_cut(sender, port.node) and port.is_member(sender):
                port.on_message(sender, payload)

        return arrive

    def _question(
        self, sender: NodeId, kind: Kind, payload: bytes, answer: list[bytes | str], done: trio.Event
    ) -> Callable[[Port], None]:
        async def work(port: Port) -> None:
            await port.pace.wait()
            try:
                reply: bytes | str = await port.handlers[kind](PeerCaller(sender, "192.0.2.1"), payload)
            except (ProtocolError, LinkDownError, RequestFailedError, Unavailable) as error:
                reply = str(error)
            if port.node in self.babblers:
                del self.babblers[port.node]
                reply = b"\xc1"
            if self._copies():
                await trio.sleep(self._latency())
                if not self.is_cut(port.node, sender) and not answer:
                    answer.append(reply)
                    done.set()

        def arrive(port: Port) -> None:
            if self.is_cut(sender, port.node):
                return
            if not port.is_member(sender):
                done.set()
                return
            port.nursery.start_soon(work, port)

        return arrive

    def _later(self, delay: float, to: NodeId, act: Callable[[Port], None]) -> None:
        """Act on the daemon that runs on `to` now; a later one knows nothing of it."""
        port = self.ports.get(to)
        if port is None:
            return

        async def wait() -> None:
            await trio.sleep(delay)
            if self.ports.get(to) is port:
                act(port)

        self.nursery.start_soon(wait)

    def _copies(self) -> int:
        if self.rng.random() < self.loss:
            return 0
        return 2 if self.rng.random() < self.duplicate else 1

    def _latency(self) -> float:
        # Most are quick; some are late enough to be overtaken.
        late = 20.0 if self.rng.random() < 0.02 else 1.0
        return self.rng.uniform(0.1, 1.0) * self.delay * late


class SimLink(Link):
    """The peer link of one node, without connections: Network hands its frames to the other node's Port."""

    def __init__(self, me: NodeId, network: Network, watch: Callable[[NodeId, bytes], None], *usual: Any) -> None:
        """`watch` is told of each Raft message before it leaves."""
        super().__init__(*usual)
        self._me, self._network, self._watch = me, network, watch

    async def run(self, listeners: object, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        task_status.started()

    def keep_warm(self, nodes: Iterable[NodeId]) -> None:
        """There is nothing to connect."""

    def send(self, node: NodeId, payload: bytes) -> None:
        self._watch(node, payload)
        self._network.send(self._me, node, payload)

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        return await self._network.request(self._me, node, kind, payload, timeout)

    async def ask_unpooled(self, node: NodeId, where: tuple[str, int], kind: Kind, payload: bytes) -> bytes | None:
        with suppress(LinkDownError, RequestFailedError):
            return await self.request(node, kind, payload, timeout=inf)
        return None


@dataclass(eq=False)
class SimSocket:
    """The Datagrams port of one node."""

    me: NodeId
    address: Address
    network: Network
    arrived: trio.MemoryReceiveChannel[tuple[bytes, tuple[str, int]]]
    pace: Pace
    _first: tuple[bytes, tuple[str, int]] | None = None

    async def wait(self) -> None:
        self._first = self._first or await self.arrived.receive()
        await self.pace.wait()

    def receive(self) -> tuple[bytes, Address] | None:
        if self.pace.is_paused:
            return None
        got, self._first = self._first, None
        if got is None and self.pace.is_even:
            with suppress(trio.WouldBlock):
                got = self.arrived.receive_nowait()
        return got and (got[0], Address(*got[1]))

    async def send(self, data: bytes, to: Address) -> None:
        await self.pace.wait()
        self.network.send_datagram(self.address, self.me, to, data)
