"""The scene of copied hosts: three voters, and machines with copies of the data folder of one of them.

The real claims of all nodes, on a state that changes where a majority is.  Folders are copied while their node runs or
not, daemons stop and start again, the power fails everywhere, machines get another system, and the network falls apart.
"""

import shutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from hashlib import sha256
from random import Random
from types import SimpleNamespace
from typing import Any, cast

import trio

from node.commands import AnyCommand
from node.membership.claims import Claims, LocationFingerprint
from node.model import Done, Host, Refused, RefusedError, State, host_of_node
from node.peers.rpc import PeerCaller
from node.replica_ports import Unavailable
from node.runtime.errors import CannotRunError
from node.state.apply import apply
from protocol.ids import NodeId
from protocol.messages import Kind
from tests.fakes.states import grown, node_id
from tests.sim.cluster import run_seeded
from tests.sim.sim_disk import in_memory_folder

STEPS = 40
VOTERS = tuple(map(node_id, (1, 2, 3)))
COPIED = VOTERS[1]
MAX_COPIES = 3
RESTART_AFTER = 2.0
"""As systemd starts a daemon again that has ended with an error."""
SETTLE_WITHIN = 20.0
WATCH_EVERY = 0.25
TOGETHER = 4.0
"""Seconds for which two copies may run once their halves of the network have met."""
NO_ROOM = 0.1
"""The share of claims that a quota refuses, which says nothing about copies."""


def founded() -> State:
    """Return the state of a cluster with three hosts that all claim their starts."""
    return grown(3)


class CopiesError(Exception):
    """Two machines are one host, or none is."""


@dataclass(eq=False)
class Machine:
    """A machine with a data folder, and its daemon while it is on; also what the claims see of consensus and link."""

    world: CopiesStory
    node: NodeId
    address: str
    side: int = 0
    is_on: bool = True
    system: int = 0
    claims: Claims | None = None
    state: State = field(default_factory=founded)
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    refusals: int = 0

    @property
    def takes_part(self) -> bool:
        return self.claims is not None and self.claims.takes_part

    # What the claims read of consensus.

    has_state = True

    @property
    def is_leader(self) -> bool:
        return self.world.leader_of(self.side) is self

    @property
    def is_current(self) -> bool:
        return self.world.leader_of(self.side) is not None

    @property
    def raft(self) -> Any:
        return SimpleNamespace(config=SimpleNamespace(voters=VOTERS))

    @property
    def members(self) -> Mapping[NodeId, Any]:
        there = [each for each in self.world.machines if each.takes_part and each.side == self.side]
        return {each.node: SimpleNamespace(status="alive", address=each.address, peer_port=1) for each in there}

    async def submit(self, command: AnyCommand) -> Done:
        await trio.sleep(self.world.rng.uniform(0.001, 0.1))
        if not self.is_leader:
            raise Unavailable("no leader")
        if self.world.rng.random() < NO_ROOM:
            raise RefusedError("MaxLimitExceeded", "the cluster has used up its reserve")
        return self.world.commit(self.side, command)

    async def ask_unpooled(self, node: NodeId, where: tuple[str, int], kind: Kind, payload: bytes) -> bytes | None:
        await trio.sleep(self.world.rng.uniform(0.001, 0.1))
        for each in self.world.machines:
            if (each.address, each.node, each.side) == (where[0], node, self.side) and each.claims is not None:
                return await each.claims.answer(PeerCaller(self.node, self.address), payload)
        return None

    async def run(self) -> None:
        """Start the daemon again and again while the machine is on."""
        while True:
            while not self.is_on:
                await trio.sleep(0.1)
            with trio.CancelScope() as self.scope:
                try:
                    await self._run_daemon()
                except CannotRunError:
                    self.refusals += 1
            self.claims = None
            await trio.sleep(RESTART_AFTER)

    async def _run_daemon(self) -> None:
        world, folder = self.world, self.world.folder / self.address
        start = f"{world.rng.getrandbits(64):x}"
        machine = f"{self.address}"
        place = LocationFingerprint(machine, f"{machine} {self.system}")
        identity: Any = SimpleNamespace(current=SimpleNamespace(node=self.node, name="h", address=self.address))
        me = cast(Any, self)
        self.claims = Claims(identity, me, me, start, place, folder / "starts")
        await self.claims.claim_at_startup()
        world.note("runs", self.address)
        await self.claims.run()


class CopiesStory:
    """One life of a host and its copies from one seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self.seed, self.rng = seed, Random(f"{seed} copies")
        self.lived = 0.0
        self.folder = in_memory_folder()
        self.machines: list[Machine] = []
        self._state = founded()
        self._show, self._trace = show, sha256()

    @property
    def trace(self) -> str:
        return self._trace.hexdigest()

    def run(self) -> None:
        try:
            run_seeded(self.seed, self._live)
        finally:
            shutil.rmtree(self.folder, ignore_errors=True)

    def note(self, *what: object) -> None:
        self._show(f"{trio.current_time():8.3f} {' '.join(map(str, what))}")
        self._trace.update(f"{trio.current_time():.6f} {what}\n".encode())

    # The group: a majority on one side has a leader and changes the state.

    def nodes_of(self, side: int) -> set[NodeId]:
        return {each.node for each in self.machines if each.takes_part and each.side == side}

    def leader_of(self, side: int) -> Machine | None:
        if len(self.nodes_of(side)) * 2 <= len(VOTERS):
            return None
        return next(each for each in self.machines if each.takes_part and each.side == side)

    def commit(self, side: int, command: AnyCommand) -> Done:
        applied = apply(self._state, command, at=1000)
        if isinstance(applied.result, Refused):
            raise RefusedError(applied.result.code, applied.result.message)
        assert isinstance(applied.result, Done)
        assert applied.state is not None
        self._state = applied.state
        self._spread()
        return applied.result

    def _spread(self) -> None:
        for each in self.machines:
            if each.takes_part and self.leader_of(each.side) is not None:
                each.state = self._state
                assert each.claims is not None
                each.claims.wakeup.set()

    @property
    def _row(self) -> Host:
        row = host_of_node(self._state, COPIED)
        assert row is not None
        return row

    # What happens.

    async def _live(self) -> None:
        start = trio.current_time()
        async with trio.open_nursery() as self._nursery:
            for number, node in enumerate(VOTERS, 1):
                self._add(Machine(self, node, f"192.0.2.{number}"))
            self._nursery.start_soon(self._watch)
            await self._settle()
            acts = (self._copy, self._copy, self._switch, self._switch, self._switch, self._cut, self._cut)
            for _ in range(STEPS):
                act = self.rng.choice((*acts, self._lose_power, self._reinstall))
                self.note(act.__name__)
                act()
                await trio.sleep(self.rng.choice((0.5, 5.0, 15.0)))
            await self._settle()
            self._nursery.cancel_scope.cancel()
        self.lived = trio.current_time() - start

    def _add(self, machine: Machine) -> None:
        (self.folder / machine.address).mkdir()
        self.machines.append(machine)
        self._nursery.start_soon(machine.run)

    @property
    def _copies(self) -> list[Machine]:
        return [each for each in self.machines if each.node == COPIED]

    def _copy(self) -> None:
        """Another machine gets the folder of the host, or of one of its copies, as it is now."""
        if len(self._copies) > MAX_COPIES:
            return
        model = self.rng.choice(self._copies)
        copy = Machine(self, COPIED, f"192.0.2.{len(self.machines) + 1}", side=model.side, state=model.state)
        copy.is_on = self.rng.random() < 0.5
        self._add(copy)
        shutil.copytree(self.folder / model.address, self.folder / copy.address, dirs_exist_ok=True)

    def _switch(self) -> None:
        """Someone turns one of the machines off or on."""
        machine = self.rng.choice(self._copies)
        machine.is_on = not machine.is_on
        machine.scope.cancel()

    def _cut(self) -> None:
        """The network falls into two halves, or is whole again.

        Not while the others are down: then the original could start in one half and a copy in the other, and no node
        there could know of both.
        """
        is_whole = len({each.side for each in self.machines}) == 1
        if is_whole and not {VOTERS[0], VOTERS[2]} <= self.nodes_of(0):
            return
        for each in self.machines:
            each.side = self.rng.randrange(2) if is_whole else 0
        self._spread()

    def _lose_power(self) -> None:
        """All daemons end at once; the network is whole when they come back."""
        for each in self.machines:
            each.side = 0
            each.scope.cancel()

    def _reinstall(self) -> None:
        """A machine starts with another system and the same data folder."""
        is_whole = len({each.side for each in self.machines}) == 1
        machine = self.rng.choice(self.machines if is_whole else self._copies)
        machine.system += 1
        machine.scope.cancel()

    # What must hold.

    async def _watch(self) -> None:
        apart = 0.0
        while True:
            leading = [side for side in (0, 1) if self.leader_of(side) is not None]
            self._require(len(leading) < 2, "both halves have a majority, since one vote counts twice")
            running = [each.address for each in self._copies if each.takes_part and each.side in leading]
            apart = apart + WATCH_EVERY if len(running) > 1 else 0.0
            self._require(apart < TOGETHER, f"{' and '.join(running)} are the same host")
            if len(self._copies) == 1:
                self._require(not any(each.refusals for each in self.machines), "a host without a copy is refused")
            self._spread()
            await trio.sleep(WATCH_EVERY)

    async def _settle(self) -> None:
        """With a whole network, the machine that the cluster knows as the host runs, and no other."""
        for each in self.machines:
            each.side, each.is_on = 0, True
        await trio.sleep(SETTLE_WITHIN)
        running = [each for each in self._copies if each.takes_part]
        self._require(len(running) == 1, f"{len(running)} of {len(self._copies)} machines are the host")
        claims = running[0].claims
        assert claims is not None
        self._require(claims.start == self._row.start, "the cluster knows another start than the one that runs")

    def _require(self, holds: bool, what: str) -> None:
        if not holds:
            raise CopiesError(f"seed {self.seed}, {trio.current_time():.1f} s: {what}")
