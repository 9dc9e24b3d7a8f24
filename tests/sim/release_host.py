"""One run of a host's daemon, the node of node.assembly on simulated wires.

Loaded once for each release (tests/sim/later.py), so all that goes in and out are plain values: names, numbers, bytes.
"""

import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from math import inf
from pathlib import Path
from random import Random
from typing import Any, Literal, cast

import msgspec
import trio

from node import commands
from node.config import FEATURE_LEVEL, VERSION
from node.consensus.crash_loop import CrashLoopError
from node.engine.memory import MemoryEngine
from node.migrations.reading import Fold
from node.model import DEFAULT_ENVIRONMENT_ID, RefusedError, State
from node.peers.channel import Channel
from node.peers.link import Link
from node.peers.outbox import NETWORK_ERRORS
from node.peers.rpc import PeerCaller
from node.replica_ports import OutcomeUnknown, Unavailable
from node.state.recent import join_results
from node.store.errors import NewerStateError
from node.store.log import LogStore
from protocol.errors import ProtocolError
from protocol.ids import Index, NodeId
from protocol.raft.messages import Relayed, decode_message
from protocol.raft.vocabulary import Limits, Output, SavedState, Snapshot, Timing
from protocol.wire import Frame, encode_frame
from tests.sim.cluster_parts import ZoneKeeper
from tests.sim.nodes import make_node
from tests.sim.raft_parts import limits_of
from tests.sim.release_wires import Datagrams, Place, Port, Wire, Wires

SNAPSHOT_EVERY = 12
LIMITS = Limits(keep_entries=6)
"""Small, so that who was away gets a snapshot, which another release may have made."""

Answer = tuple[Literal["done", "refused", "unknown"], str]
"""What became of a change, with the number of what was changed or the reason."""


@dataclass(frozen=True, slots=True)
class Seat:
    """What a host has, whichever release runs there."""

    name: str
    node: str
    place: Place
    folder: Path
    applying: memoryview
    seed: int
    on_step: Callable[[str], None]
    """Told when the disk has got the barrier, and when it has got a snapshot."""


class Disk:
    """The Storage port on the real files, in place of a thread."""

    def __init__(self, path: Path, on_step: Callable[[str], None]) -> None:
        self._store, self._on_step = LogStore(path, must_exist=True), on_step
        self.close = self._store.close

    async def load(self) -> tuple[SavedState, Index]:
        await trio.sleep(0.001)
        return self._store.load()

    async def load_snapshot(self) -> Snapshot | None:
        await trio.sleep(0.001)
        return self._store.load_snapshot()

    async def write(self, output: Output, commit: Index) -> None:
        await trio.sleep(0.001)
        self._store.write(output, commit)
        if any(b"MigrateState" in each.data for each in output.append):
            self._on_step("written")

    async def save_snapshot(self, snapshot: Snapshot) -> None:
        await trio.sleep(0.001)
        self._store.save_snapshot(snapshot)
        self._on_step("snapshot")


class WiredLink(Link):
    """The peer link without TLS."""

    def __init__(self, me: str, wires: Wires, *usual: Any) -> None:
        super().__init__(*usual)
        self._me, self._wires = me, wires

    async def run(self, listeners: object, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        async with trio.open_nursery() as self._nursery:
            task_status.started()
            await trio.sleep_forever()

    def send(self, node: NodeId, payload: bytes) -> None:
        if self._wires.relayed_at == inf and isinstance(decode_message(payload), Relayed):
            self._wires.relayed_at = trio.current_time()
        super().send(node, payload)

    async def _connect(self, node: NodeId) -> Channel | None:
        return cast("Channel | None", await self._wires.connect(self._me, node))

    async def _connect_to(self, node: NodeId, where: tuple[str, int]) -> Channel | None:
        return cast("Channel | None", await self._wires.connect(self._me, node, is_brief=True))

    async def serve(self, sender: str, wire: Wire) -> None:
        """Serve one connection, as `_serve` does."""
        since = (self._wires.ports[sender], self._wires.ports[self._me])
        try:
            await self._serve_caller(
                PeerCaller(NodeId(sender), "192.0.2.1", f"1a{DEFAULT_ENVIRONMENT_ID}"), cast("Channel", wire)
            )
        except* (ProtocolError, *NETWORK_ERRORS) as errors:
            logging.getLogger("corral.link").debug("a connection ended: %s", errors.exceptions)
        finally:
            with trio.CancelScope(shield=True):
                await wire.close()
        if not wire.is_brief:
            self._wires.note_end(sender, self._me, since)


@dataclass(eq=False)
class Run:
    """A daemon from its start to its end."""

    seat: Seat
    wires: Wires
    rng: Random
    now_ms: Callable[[], int]
    saw: Callable[[int, Mapping[str, Any]], None]
    """Told of each state: after which entry, and what is in it."""
    others: Sequence[Place]
    fold: Fold
    started_at: float = field(default_factory=trio.current_time)
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    ended: trio.Event = field(default_factory=trio.Event)
    level: int = FEATURE_LEVEL
    version: str = VERSION
    why_refused: str = ""
    """Why it does not run with what is on the disk."""

    def __post_init__(self) -> None:
        self._disk = Disk(self.seat.folder / "log.db", self.seat.on_step)
        self._to_gossip, datagrams = trio.open_memory_channel[tuple[bytes, Place]](256)
        self._node = make_node(
            self.seat.folder,
            self.others,
            ZoneKeeper(lambda zone: None),
            storage=self._disk,
            applying=self.seat.applying,
            datagrams=Datagrams(self.seat.place, self.wires, datagrams),
            engine=MemoryEngine(self.now_ms),
            now_ms=self.now_ms,
            rng=self.rng,
            make_link=partial(WiredLink, self.seat.node, self.wires),
            fold=self.fold,
            timing=Timing(),
            limits=limits_of(self.seat.seed, LIMITS),
            snapshot_every=SNAPSHOT_EVERY,
        )
        self._consensus, self._link = self._node.consensus, cast("WiredLink", self._node.link)
        self._consensus.listen(lambda state, changes: self.saw(self._consensus.applied_index, picture(state)))

    async def live(self) -> None:
        """Run until `scope` is cancelled."""
        node = self.seat.node
        with self.scope:
            try:
                async with trio.open_nursery() as nursery:
                    self.wires.ports[node] = Port(
                        self.seat.name,
                        self.seat.place,
                        lambda sender, wire: nursery.start_soon(self._link.serve, sender, wire),
                        self._to_gossip,
                    )
                    await self._node.parts.start(nursery, base=True)
                    await self._node.parts.start(nursery, base=False)
            except* (NewerStateError, CrashLoopError) as errors:
                self.why_refused = str(errors.exceptions[0])
            finally:
                self.wires.ports.pop(node, None)
                self._disk.close()
        self.ended.set()

    async def end(self) -> None:
        """End it at once."""
        self.wires.ports.pop(self.seat.node, None)
        self.scope.cancel()
        await self.ended.wait()

    # What people and other parts ask of it.

    @property
    def is_leader(self) -> bool:
        return self._consensus.is_leader

    @property
    def index(self) -> int:
        return self._consensus.applied_index

    @property
    def alarms(self) -> tuple[str, ...]:
        return self._consensus.alarms

    async def change(self, command: str, **fields: object) -> Answer:
        """Have a command of this release applied."""
        try:
            done = await self._consensus.submit(getattr(commands, command)(**fields), timeout=5.0)
        except RefusedError as error:
            return "refused", str(error)
        except Unavailable as error:
            return "unknown" if isinstance(error, OutcomeUnknown) else "refused", str(error)
        return "done", str(done.id)

    async def hand_over(self) -> None:
        try:
            await self._consensus.transfer_leadership()
        except RefusedError, Unavailable:
            return

    def babble(self, node: str, kind: int, number: int) -> None:
        """Send a frame of an unknown kind, as a release may that is later still."""
        self._link._peer(NodeId(node)).outbox.put(encode_frame(Frame(kind, number, b"?")))


def picture(state: State) -> dict[str, Any]:
    """Return what is in a state: the same for each release that means the same, whatever defaults it knows."""
    return {**_picture(state), "feature_level": state.feature_level, "recent": _picture(join_results(state.recent))}


_pictures: dict[int, tuple[Any, Any]] = {}
"""Of each row that there was: it never changes, and most of a state is as it was before."""


def _picture(value: Any) -> Any:
    if isinstance(value, msgspec.Struct):
        known = _pictures.get(id(value))
        if known is None or known[0] is not value:
            fields = ((name, default, getattr(value, name)) for name, default in _fields_of(type(value)))
            seen = {name: _picture(held) for name, default, held in fields if held not in (default, {}, ())}
            known = _pictures[id(value)] = value, seen
        return known[1]
    if isinstance(value, Mapping):
        return {key: _picture(held) for key, held in value.items()}
    return [_picture(each) for each in value] if isinstance(value, tuple | list) else value


@cache
def _fields_of(kind: type[msgspec.Struct]) -> tuple[tuple[str, object], ...]:
    return tuple((field.name, field.default) for field in msgspec.structs.fields(kind))
