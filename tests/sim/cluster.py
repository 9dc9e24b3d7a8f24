"""Whole nodes of one cluster in one process and in virtual time: the nodes of node.assembly, with all their
parts, on simulated adapters.

Each host has a disk, an engine and a DNS server that outlive its daemon.  `Cluster` starts and kills daemons and knows
who is there; the faults are drawn in `cluster_story`, and what must hold is in `cluster_check`.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from hashlib import sha256
from pathlib import Path
from random import Random
from typing import Any, Literal

import pytest
import trio
from msgspec.structs import replace
from trio._core import _run as trio_run
from trio.testing import MockClock

from dns.zone import Zone
from node.assembly import Node
from node.commands import AdmitHost, Proposal, encode_proposal
from node.consensus.crash_loop import RECORD_BYTES
from node.consensus.driver import Consensus
from node.engine.memory import MemoryEngine
from node.model import State, host_of_node
from node.ports import EngineContainer
from node.store.errors import CorruptStoreError, StoreFailedError
from node.store.identity import DataFolder, Identity
from protocol.ids import Index, NodeId, Term, new_node_id
from protocol.raft.core import Raft
from protocol.raft.messages import Config, Entry, EntryKind, decode_message
from protocol.raft.vocabulary import Limits, Output, PeerStatus, SavedState, Timing, bootstrap
from protocol.swim.messages import Address
from tests.fakes.overlay import OverlayInMemory
from tests.sim.cluster_parts import (
    Network,
    Pace,
    Port,
    SimEngine,
    SimLink,
    SimSocket,
    ZoneKeeper,
    ignore_engine_errors,
)
from tests.sim.cluster_watch import RaftWatch, Seat
from tests.sim.nodes import START_MS, admission_of, founding, kernel_of, make_node, write_identity
from tests.sim.raft_parts import limits_of
from tests.sim.sim_disk import StoreDisk

PEER_PORT = 8090
DATAGRAMS = 1024
SNAPSHOT_EVERY = 40
RESTART_AFTER = 2.0
"""When a daemon that ended by itself is started again."""
TIMING = Timing()
LIMITS = Limits(keep_entries=20)
"""Small, so that newcomers and those who were away long need a snapshot."""


def run_seeded(seed: int, main: Callable[[], Awaitable[None]]) -> None:
    """Run `main` in virtual time, every choice of the scheduler drawn from `seed`.  It may use no thread or socket."""
    trio_run._r.seed(seed)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(trio_run, "_ALLOW_DETERMINISTIC_SCHEDULING", True)
        patch.setattr("trio._threads.start_thread_soon", _refuse_thread)
        patch.setattr("trio.socket.socket", _refuse_socket)
        trio.run(main, clock=MockClock(autojump_threshold=0))


def _refuse_socket(*arguments: object) -> None:
    raise AssertionError(f"a real socket {arguments} would reach this machine's network, and vary the runs of a seed")


def _refuse_thread(work: object, deliver: object, name: str | None = None) -> None:
    raise AssertionError(f"{name} uses a thread, which ends at another virtual time in each run of a seed")


class WatchedConsensus(Consensus):
    """The production driver, on a host that may stand still, with its core's outputs shown to the watch."""

    def __init__(self, watch: RaftWatch, pace: Pace, *args: Any, **named: Any) -> None:
        super().__init__(*args, **named)
        self.watch, self.pace = watch, pace
        self._watch_disk()

    def propose_config(self, config: Config) -> None:
        """A removed host gets no vote, and while all voters are well, it loses its own before any other change."""
        name, before, after = self.watch.seats[self._me].name, set(self.raft.config.voters), set(config.voters)
        removed = {node for node in before | after if host_of_node(self.state, node) is None}
        self.watch.require(not removed - before, f"{name} gives a vote to a removed host")
        peers = self.raft.peers(trio.current_time())
        are_well = all(self._is_well(node, peers[node]) for node in before - {self._me})
        if are_well and (removed - {self._me}) & before:
            is_in_order = bool((removed & before) - after)
            self.watch.require(is_in_order, f"{name} changes the group and leaves a removed host its vote")
        super().propose_config(config)

    def _is_well(self, node: NodeId, peer: PeerStatus) -> bool:
        member = self.members.get(node)
        is_heard = peer.match > 0 and trio.current_time() - peer.heard_at < 1.0
        return is_heard and member is not None and member.status == "alive" and not member.problem

    async def _wait_for_input(self) -> None:
        await super()._wait_for_input()
        await self.pace.wait()

    async def _execute_output(self, raft: Raft, output: Output, nursery: trio.Nursery) -> None:
        self.watch.obeys(self._me, raft, output)
        await super()._execute_output(raft, output, nursery)
        self.watch.check_commit(self._me, raft, raft.commit_index)

    def _watch_disk(self) -> None:
        write, restore = self._output._write, self._output.restore

        async def watched_write(output: Output, commit: Index) -> None:
            await write(output, commit)
            self.watch.wrote(self._me, self.raft, output)

        async def watched_restore(saved: SavedState, commit: Index) -> None:
            self.watch.restores(self._me, saved, commit)
            await restore(saved, commit)

        self._output._write, self._output.restore = watched_write, watched_restore


@dataclass(eq=False)
class Life:
    """One run of a host's daemon."""

    node: Node
    datagrams: trio.MemorySendChannel[tuple[bytes, tuple[str, int]]]
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    ended: trio.Event = field(default_factory=trio.Event)

    @property
    def consensus(self) -> Consensus:
        return self.node.consensus


@dataclass(eq=False)
class SimHost:
    """A host: what is here survives a kill of the daemon."""

    node: NodeId
    name: str
    address: Address
    identity: Identity
    disk: StoreDisk
    overlay: OverlayInMemory
    engine: SimEngine
    zones: ZoneKeeper
    skew_ms: int
    drift: float
    """How many seconds the host's clocks count in a second."""
    applying: memoryview = field(default_factory=lambda: memoryview(bytearray(RECORD_BYTES)))
    """What tells a start where the run before it ended."""
    pace: Pace = field(default_factory=Pace)
    life: Life | None = None
    stage: Literal["joining", "member", "leaving", "refused", "gone"] = "joining"
    """`refused`: the daemon does not go on with the disk that it found."""

    @property
    def timing(self) -> Timing:
        """As the host measures it with a clock that drifts."""
        return Timing(
            election_timeout=TIMING.election_timeout / self.drift,
            heartbeat_interval=TIMING.heartbeat_interval / self.drift,
        )

    @property
    def is_up(self) -> bool:
        return self.life is not None


class Cluster:
    """The hosts, the network between them, and a record of what happened."""

    def __init__(self, seed: int, nursery: trio.Nursery, watch: Watcher, folder: Path) -> None:
        self.seed = seed
        self.folder = folder
        self.raft_watch = RaftWatch(watch.require)
        self.rng = Random(seed)
        self.nursery = nursery
        self.hosts: dict[NodeId, SimHost] = {}
        self.events = 0
        self._trace = sha256()
        self._watch = watch
        self.network = Network(Random(self.rng.getrandbits(64)), nursery, self.note)

    @property
    def trace(self) -> str:
        return self._trace.hexdigest()

    def note(self, *what: object) -> None:
        self.events += 1
        self._trace.update(f"{trio.current_time():.6f} {what}\n".encode())

    def now_ms(self, host: SimHost | None = None) -> int:
        """The wall clock, as a host has it."""
        if host is None:
            return START_MS + int(trio.current_time() * 1000)
        return START_MS + host.skew_ms + int(trio.current_time() * 1000 * host.drift)

    def running(self) -> list[SimHost]:
        return [host for host in self.hosts.values() if host.is_up]

    def members(self) -> list[SimHost]:
        """Hosts that nobody has removed."""
        return [host for host in self.hosts.values() if host.stage == "member"]

    def leader(self) -> SimHost | None:
        """Who leads in the highest term."""
        leaders = [host for host in self.running() if host.life and host.life.consensus.is_leader]
        return max(leaders, key=_term_of, default=None)

    # Hosts come and go.

    def add_host(self) -> SimHost:
        number = len(self.hosts) + 1
        engine_rng = Random(self.rng.getrandbits(64))
        skew_ms = self.rng.randint(-3000, 3000)
        node = new_node_id(self.rng)
        name, address = f"h{number}", Address(f"192.0.2.{number}", PEER_PORT)
        host = SimHost(
            node=node,
            name=name,
            address=address,
            identity=write_identity(self._data_folder(name), node, name, address, self._rng()),
            overlay=kernel_of(address.ip),
            disk=StoreDisk(self.folder / f"h{number}", Random(self.rng.getrandbits(64))),
            engine=SimEngine(
                MemoryEngine(lambda: self.now_ms(host)),
                engine_rng,
                self._later,
                lambda one: self._watch.saw_stop(host, one),
            ),
            zones=ZoneKeeper(lambda zone: self._watch.saw_zone(host, zone)),
            skew_ms=skew_ms,
            drift=self.rng.choice([1.0, 1.0, 0.98, 1.02]),
        )
        self.hosts[host.node] = host
        self.raft_watch.seats[node] = Seat(host.name, lambda: host.disk.shadow, host.timing)
        host.disk.make_empty()
        return host

    def admission_of(self, host: SimHost) -> AdmitHost:
        return admission_of(host.identity)

    def give_key(self, host: SimHost, gossip_key: bytes) -> None:
        host.identity = replace(host.identity, gossip_key=gossip_key)
        DataFolder(self._data_folder(host.name)).save(host.identity)

    def found(self) -> SimHost:
        """Write a one-host cluster as `node start` does, and start it."""
        host = self.add_host()
        host.stage = "member"
        start = bootstrap(host.node)
        entries = list(start.entries)
        for number, command in enumerate(founding(host.identity, self._rng())):
            proposal = Proposal(id=f"{number:032x}", at=self.now_ms(), command=command)
            index = Index(entries[-1].index + 1)
            entries.append(Entry(index, Term(1), EntryKind.COMMAND, encode_proposal(proposal)))
        host.disk.found(SavedState(start.hard, None, tuple(entries)))
        self.start(host)
        return host

    def start(self, host: SimHost) -> None:
        if host.life is not None or host.stage not in ("member", "leaving"):
            return
        self.note("start", host.name)
        host.life = self._assemble(host)
        self.nursery.start_soon(self._live, host, host.life)

    async def kill(self, host: SimHost) -> None:
        """End the daemon at once; containers and names go on."""
        life = host.life
        if life is not None:
            self.note("kill", host.name)
            life.scope.cancel()
            await life.ended.wait()

    def _saw_message(self, host: SimHost, to: NodeId, payload: bytes) -> None:
        life = host.life
        raft = life.consensus._context.raft if life is not None else None
        self.raft_watch.sends(host.node, to, decode_message(payload), raft)

    def _later(self, act: Callable[[], Awaitable[object]]) -> None:
        self.nursery.start_soon(ignore_engine_errors, act)

    def _rng(self) -> Random:
        return Random(self.rng.getrandbits(64))

    def _data_folder(self, name: str) -> Path:
        """Return where a host has its files, but for the log: that is on its `disk`."""
        return self.folder / f"data-{name}"

    def _assemble(self, host: SimHost) -> Life:
        to_gossip, datagrams = trio.open_memory_channel[tuple[bytes, tuple[str, int]]](DATAGRAMS)
        node = make_node(
            self._data_folder(host.name),
            [other.address for other in self.members() if other is not host],
            host.zones,
            storage=host.disk,
            applying=host.applying,
            datagrams=SimSocket(host.node, host.address, self.network, datagrams, host.pace),
            engine=host.engine,
            overlay=host.overlay,
            now_ms=partial(self.now_ms, host),
            rng=self._rng(),
            make_link=partial(SimLink, host.node, self.network, partial(self._saw_message, host)),
            make_consensus=partial(WatchedConsensus, self.raft_watch, host.pace),
            timing=host.timing,
            limits=limits_of(self.seed, LIMITS),
            snapshot_every=SNAPSHOT_EVERY,
        )
        self.raft_watch.starts(host.node)
        node.consensus.listen(lambda state, changes: self._show_state(host, state))
        return Life(node, to_gossip)

    def _show_state(self, host: SimHost, state: State) -> None:
        """A node only logs the error of a listener, so a task of the scene raises it."""

        async def fail(error: Exception) -> None:
            raise error

        try:
            self._watch.saw_state(host, state)
        except Exception as error:
            self.nursery.start_soon(fail, error)

    async def _live(self, host: SimHost, life: Life) -> None:
        with life.scope:
            try:
                await self._run_parts(host, life)
            except* CorruptStoreError as errors:
                self._refuse(host, errors)
            except* StoreFailedError:
                self.note("the disk of", host.name, "failed")
                self.nursery.start_soon(self._start_again, host)
        host.disk.crash()
        host.life = None
        life.ended.set()

    def _refuse(self, host: SimHost, errors: BaseExceptionGroup[CorruptStoreError]) -> None:
        self.note("the disk of", host.name, "is refused")
        self._watch.require(host.disk.is_damaged, f"{host.name} refuses a sound disk: {errors.exceptions}")
        if host.stage == "member":
            host.stage = "refused"

    async def _start_again(self, host: SimHost) -> None:
        await trio.sleep(RESTART_AFTER)
        self.start(host)

    async def _run_parts(self, host: SimHost, life: Life) -> None:
        async with trio.open_nursery() as nursery:
            # As in the daemon, others may speak to this node while it still reads its disk.
            self.network.open(self._port(host, life, nursery))
            try:
                await life.node.parts.start(nursery, base=True)
                await life.node.parts.start(nursery, base=False)
                await trio.sleep_forever()
            finally:
                self.network.close(host.node)

    def _port(self, host: SimHost, life: Life, nursery: trio.Nursery) -> Port:
        def deliver(sender: NodeId, payload: bytes) -> None:
            self.raft_watch.heard_from(host.node, sender)
            life.consensus.deliver(sender, payload)

        def lose(peer: NodeId) -> None:
            life.consensus.peer_lost(peer)
            life.consensus._call(lambda raft, now: self.raft_watch.doubts(host.node, peer))

        return Port(
            node=host.node,
            nursery=nursery,
            address=host.address,
            is_member=life.consensus.may_speak,
            on_message=deliver,
            on_lost=lose,
            handlers=dict(life.node.parts.handlers),
            datagrams=life.datagrams,
            pace=host.pace,
        )


class Watcher:
    """Is told of every state that a node applies and every zone that it publishes."""

    def require(self, holds: bool, what: str) -> None: ...

    def saw_state(self, host: SimHost, state: State) -> None: ...

    def saw_zone(self, host: SimHost, zone: Zone) -> None: ...

    def saw_stop(self, host: SimHost, one: EngineContainer) -> None: ...


def _term_of(host: SimHost) -> int:
    assert host.life is not None
    return host.life.consensus.raft.term
