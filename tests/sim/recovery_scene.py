"""The scene of a lost majority: the real consensus driver, leader loop and recovery on two to nine hosts.

Most voters die or are cut off under load, and come back at any moment.  One or two people recover the cluster, and
daemons are killed meanwhile.  The network delivers the Raft messages of hosts that were given up, too: the generations
alone must keep the groups apart.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256
from itertools import count
from random import Random

import trio

from node.commands import CreateStack
from node.consensus.driver import Consensus
from node.consensus.generations import generation_of
from node.consensus.leader_loop import LeaderLoop
from node.membership.recovery import Recoverer
from node.model import DEFAULT_ENVIRONMENT_ID, ClusterRecovery, RefusedError, State
from node.peers.rpc import LinkDownError, PeerCaller, RequestFailedError, RpcHandler
from node.plan.host.recovery import RecoveryPlan, explain_given_up
from node.replica_ports import MemberView, Unavailable
from node.state import recovery
from protocol.errors import ProtocolError
from protocol.ids import NodeId
from protocol.messages import Kind
from protocol.raft.vocabulary import Limits, SavedState, Snapshot
from protocol.raft.voters import wanted_voters
from tests.fakes.consensus import founded_disk, now_ms
from tests.fakes.states import admit, node_id
from tests.sim.cluster import run_seeded
from tests.sim.cluster_parts import SimDisk
from tests.sim.nodes import LoudErrors, Unforgiving, run_here
from tests.sim.raft_parts import has_relays, limits_of

SETTLE_WITHIN = 60.0
WATCH_EVERY = 0.05


class RecoveryError(Exception):
    """A recovery has broken a promise."""


def writes_in(state: State) -> frozenset[str]:
    return frozenset(row.name for row in state.stacks.values())


@dataclass(eq=False)
class RecoveringHost:
    """A host with its disk, and its daemon while it is on; also that daemon's peer link and gossip."""

    world: RecoveryStory
    name: str
    node: NodeId
    disk: SimDisk
    side: int = 0
    is_on: bool = True
    consensus: Consensus | None = None
    recoverer: Recoverer | None = None
    tasks: trio.Nursery | None = None
    refusals: dict[NodeId, str] = field(default_factory=dict)
    with_other_ca: set[NodeId] = field(default_factory=set)
    copies: set[int] = field(default_factory=set)
    """The generations from before which it keeps its data."""
    generation: int = 0

    @property
    def state(self) -> State | None:
        return self.consensus.state if self.consensus is not None and self.consensus.has_state else None

    def reaches(self, other: RecoveringHost) -> bool:
        return self.side == other.side and self.consensus is not None and other.consensus is not None

    def kill(self) -> None:
        self.consensus = self.recoverer = None
        if self.tasks is not None:
            self.tasks.cancel_scope.cancel()

    def refusal_of(self, other: RecoveringHost) -> str | None:
        return None if self.state is None else explain_given_up(self.state, other.node)

    def members(self) -> Mapping[NodeId, MemberView]:
        heard = [each for each in self.world.hosts.values() if self.reaches(each) and not self.refusal_of(each)]
        return {
            each.node: MemberView(
                node=each.node, name=each.name, address="", peer_port=1, api_port=1, status="alive", version="1"
            )
            for each in heard
        }

    def hint_changed(self, node: NodeId) -> None:
        """There is no back-off to end."""

    def send(self, node: NodeId, payload: bytes) -> None:
        async def deliver(other: RecoveringHost) -> None:
            await trio.sleep(self.world.rng.uniform(0.001, 0.02))
            if self.side == other.side and other.consensus is not None:
                other.consensus.deliver(self.node, payload)

        self.world.nursery.start_soon(deliver, self.world.hosts[node])

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        if node == self.node and self.recoverer is not None:
            return await self.recoverer.part.handlers[kind](PeerCaller(node, self.name), payload)
        other = self.world.hosts[node]
        await trio.sleep(self.world.rng.uniform(0.001, 0.05))
        if not self.reaches(other) or other.tasks is None or other.consensus is None or other.recoverer is None:
            raise LinkDownError("no connection")
        if (refusal := other.refusal_of(self)) is not None:
            self.refusals[node] = refusal
            raise LinkDownError("refused")
        handlers = {**other.consensus.handlers, **other.recoverer.part.handlers}
        replies, ended = list[bytes | Exception](), trio.Event()
        other.tasks.start_soon(_answer, handlers[kind], PeerCaller(self.node, self.name), payload, replies, ended)
        with trio.move_on_after(timeout):
            await ended.wait()
            await trio.sleep(self.world.rng.uniform(0.001, 0.05))
        if not replies or not self.reaches(other):
            raise LinkDownError("no reply")
        if isinstance(replies[0], Exception):
            raise RequestFailedError(str(replies[0]))
        return replies[0]

    async def run(self) -> None:
        """Start the daemon again and again while the host is on."""
        while True:
            while not self.is_on:
                await trio.sleep(0.05)
            async with trio.open_nursery() as self.tasks:
                await self._run_daemon(self.tasks)
            self.tasks = None
            await trio.sleep(self.world.rng.choice((0.1, 0.5, 4.0)))

    async def _run_daemon(self, tasks: trio.Nursery) -> None:
        rng, self.refusals = Random(self.world.rng.random()), {}
        consensus = Consensus(
            *(self.node, self.disk, self),
            members=self.members,
            now_ms=now_ms,
            rng=rng,
            limits=limits_of(self.world.seed, Limits(keep_entries=10)),
            snapshot_every=40,
            offload=run_here,
            supervisor=Unforgiving(),
            keep_old=self._keep_old,
        )
        # In a task of its own, since the errors of listeners are only logged.
        start, check = self.world.nursery.start_soon, self.world.check_state
        consensus.listen(lambda state, changes: start(check, self, state, consensus.applied_index))
        await tasks.start(consensus.run)
        await trio.lowlevel.checkpoint()
        self.consensus = consensus
        self.recoverer = Recoverer(self.node, consensus, self, lambda: True, now_ms, rng, run_here)
        await consensus.wait_state()
        loop = LeaderLoop(self.node, consensus, dead_since=dict, plan_seals=lambda state: (), now_ms=now_ms, rng=rng)
        loop._errors = LoudErrors()
        consensus.listen_group(loop.wakeup.set)
        tasks.start_soon(loop.run)
        while True:
            await trio.sleep(rng.uniform(0.0, 0.6))
            self.world.check_leader(self, consensus)
            if self.world.is_busy:
                await self.world.write(consensus)

    def _keep_old(self, occasion: str, saved: SavedState, snapshot: Snapshot) -> None:
        self.copies.add(int(occasion.removeprefix("recovery-")))


async def _answer(
    handler: RpcHandler, caller: PeerCaller, payload: bytes, replies: list[bytes | Exception], ended: trio.Event
) -> None:
    try:
        replies.append(await handler(caller, payload))
    except (ProtocolError, Unavailable) as error:
        replies.append(error)
    finally:
        ended.set()


class RecoveryStory:
    """One worst day from one seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self.seed, self.rng = seed, Random(f"{seed} recovery")
        self.lived, self.is_busy = 0.0, False
        self.hosts: dict[NodeId, RecoveringHost] = {}
        self.moved_by_relays = 0
        """Hosts that got the state of a later group from another than its leader."""
        self._numbers = count()
        self._acknowledged: dict[str, int] = {}
        """With the generation that has acknowledged each write."""
        self._held: dict[str, set[str]] = {}
        """By host: the writes on its disk when the majority was lost."""
        self._states: dict[int, frozenset[str]] = {}
        self._founded: dict[int, ClusterRecovery] = {}
        self._is_disturbed = False
        self._show, self._trace = show, sha256()

    @property
    def trace(self) -> str:
        return self._trace.hexdigest()

    def run(self) -> None:
        # Without the gap the old group's terms get ahead of the new one's, as after the restore of an old backup.
        usual, recovery.TERM_GAP = recovery.TERM_GAP, self.rng.choice((0, recovery.TERM_GAP))
        try:
            run_seeded(self.seed, self._live)
        finally:
            recovery.TERM_GAP = usual

    def note(self, *what: object) -> None:
        self._show(f"{trio.current_time():8.3f} {' '.join(map(str, what))}")
        self._trace.update(f"{trio.current_time():.6f} {what}\n".encode())

    async def write(self, consensus: Consensus) -> bool:
        name = f"w{next(self._numbers):05}"
        with suppress(Unavailable):
            await consensus.submit(CreateStack(uuid=name, environment_id=DEFAULT_ENVIRONMENT_ID, name=name), timeout=2)
            self._acknowledged[name] = generation_of(consensus.state).number
        return name in self._acknowledged

    # What happens.

    async def _live(self) -> None:
        size = self.rng.choice((5, 6, 6, 9) if has_relays(self.seed) else (2, 3, 3, 4, 5, 5, 7))
        first = founded_disk(*(admit(number) for number in range(2, size + 1)))
        async with trio.open_nursery() as self.nursery:
            for number in range(1, size + 1):
                disk = first if number == 1 else SimDisk(Random(self.rng.random()))
                disk.slowness = self.rng.choice((0.002, 0.05))
                self.hosts[node_id(number)] = RecoveringHost(self, f"h{number}", node_id(number), disk)
                self.nursery.start_soon(self.hosts[node_id(number)].run)
            await self._until(lambda: len(self._voters()) == wanted_voters(size), "the voters are chosen")
            self.is_busy = True
            await trio.sleep(self.rng.uniform(1.0, 6.0))
            self._require(
                await self._recover(self.rng.choice(list(self.hosts.values()))) is None, "a needless recovery"
            )
            await self._worst_day()
            await self._settle()
            self.lived = trio.current_time()
            self.nursery.cancel_scope.cancel()

    async def _worst_day(self) -> None:
        voters = [self.hosts[node] for node in self._voters()]
        lost = self.rng.sample(voters, self.rng.randint(len(voters) // 2 + 1, min(len(voters), len(self.hosts) - 1)))
        left = [host for host in self.hosts.values() if host not in lost]
        absent = [host for host in left[1:] if host not in voters and self.rng.random() < 0.3]
        left = [host for host in left if host not in absent]
        is_cut = self.rng.random() < 0.5
        self.note("lost", [host.name for host in lost], "absent", [host.name for host in absent], "cut", is_cut)
        for host in self.rng.sample(left, len(left)):  # One after the other, so that their logs differ.
            host.side = 1
            await trio.sleep(self.rng.choice((0.0, 0.3)))
        for host in (*lost, *absent):
            if not is_cut:
                host.is_on = False
                host.kill()
        await trio.sleep(0.2)
        self._held = {host.name: self._writes_on_disk(host) for host in left}
        async with trio.open_nursery() as day:
            day.start_soon(self._come_back, self.rng.choice((self.rng.uniform(0.0, 6.0), 20.0)))
            day.start_soon(self._kill_some, left)
            begin = self.rng.uniform(0.0, 2.0)
            for _ in range(self.rng.choice((1, 2))):
                day.start_soon(self._insist, self.rng.choice(left), begin + self.rng.choice((0.0, 0.05, 0.5)))
        if self._founded:
            await trio.sleep(5.0)
            await self._recover_lost_one(lost)

    async def _come_back(self, after: float) -> None:
        with trio.move_on_after(after):
            while True:  # The old majority holds elections, if it runs.
                await trio.sleep(3.0)
                for host in self.hosts.values():
                    if host.side == 0 and host.consensus is not None and host.consensus.is_leader:
                        host.kill()
        self.note("all are back")
        for host in self.hosts.values():
            host.side, host.is_on = 1, True

    async def _kill_some(self, left: list[RecoveringHost]) -> None:
        for _ in range(self.rng.choice((0, 0, 1, 3))):
            await trio.sleep(self.rng.uniform(0.0, 4.0))
            host, self._is_disturbed = self.rng.choice(left), True
            self.note("kill", host.name)
            host.kill()

    async def _insist(self, host: RecoveringHost, after: float) -> None:
        """A person runs the command until the host has a leader."""
        await trio.sleep(after)
        for _ in range(10):
            await self._recover(host)
            await trio.sleep(self.rng.uniform(0.0, 1.0))
            if host.consensus is not None and host.consensus.stale_since is None:
                return

    async def _recover_lost_one(self, lost: list[RecoveringHost]) -> None:
        """One voter that was given up is left of the old group, and a person tries the command there, too."""
        given_up = [host for host in lost if host.node in self._founded[max(self._founded)].given_up]
        for host in given_up[1:]:
            host.is_on = False
            host.kill()
        await trio.sleep(3.0)
        for host in given_up[:1]:
            self._require(await self._recover(host) is None, f"{host.name} was given up, and forms a group")

    async def _recover(self, host: RecoveringHost) -> RecoveryPlan | None:
        """Run the command in the host's daemon, with which it may die; return what it did."""
        done, ended = list[RecoveryPlan](), trio.Event()

        async def run(recoverer: Recoverer) -> None:
            try:
                plan = await recoverer.plan()
                done.append(await recoverer.recover(plan.founder, list(plan.give_up)))
                self.note(host.name, "has recovered from", done[0].founder_name, sorted(done[0].survivors))
                self._check_kept(done[0])
            except (RefusedError, Unavailable) as error:
                self.note(host.name, error)
            finally:
                ended.set()

        if host.recoverer is not None and host.tasks is not None and host.state is not None:
            host.tasks.start_soon(run, host.recoverer)
            await ended.wait()
        return done[0] if done else None

    # What must hold.

    async def check_state(self, host: RecoveringHost, state: State, index: int) -> None:
        writes, record = writes_in(state), state.cluster.recovery
        self._require(self._states.setdefault(index, writes) == writes, f"two states at entry {index}")
        number = generation_of(state).number
        if record is not None:
            self._founded[number] = record
            self._require(number in host.copies, f"{host.name} has kept no copy of its data")
            self._require(host.node not in record.given_up, f"{host.name} was given up, and is in the new group")
            self._require(self._is_disturbed or len(self._founded) == 1, "two groups, though no daemon was killed")
        if number > host.generation and host.consensus is not None:
            self.moved_by_relays += host.consensus.raft.parent not in (None, host.consensus.raft.leader)
        host.generation = max(host.generation, number)

    def check_leader(self, host: RecoveringHost, consensus: Consensus) -> None:
        leader = self.hosts.get(consensus.raft.leader or host.node, host)
        self._require(host.refusal_of(leader) is None, f"{host.name} follows {leader.name}, which was given up")

    def _check_kept(self, plan: RecoveryPlan) -> None:
        """The first recovery keeps each acknowledged write that a host which answered had on its disk."""
        if len(self._founded) == 1:
            held = {write for name in plan.survivors for write in self._held.get(name, ())}
            missing = (held & self._acknowledged.keys()) - self._states[min(self._founded)]
            self._require(not missing, f"the recovery has dropped {sorted(missing)}")

    def _writes_on_disk(self, host: RecoveringHost) -> set[str]:
        log = b"".join(entry.data for entry in host.disk.disk.saved.entries)
        applied = writes_in(host.state) if host.state is not None else frozenset()
        return {*applied, *(name for name in self._acknowledged if name.encode() in log)}

    async def _settle(self) -> None:
        """All hosts that were not given up are one group, which takes writes and has all that it acknowledged."""
        self.is_busy = False
        await trio.sleep(3.0)
        given_up = {node for record in self._founded.values() for node in record.given_up}
        members = [host for host in self.hosts.values() if host.node not in given_up]
        last = max(self._founded, default=0)

        def agree() -> bool:
            views = {host.consensus and (host.generation, host.consensus.applied_index) for host in members}
            return len(views) == 1 and all(host.generation == last and host.state is not None for host in members)

        await self._until(agree, "all hosts that are left follow one group")
        for host in members:
            assert host.consensus is not None
            self._require(any([await self.write(host.consensus) for _ in range(3)]), f"{host.name} takes no writes")
            missing = {name for name, by in self._acknowledged.items() if by == last} - writes_in(host.consensus.state)
            self._require(not missing, f"{host.name} lacks {sorted(missing)}")

    def _voters(self) -> tuple[NodeId, ...]:
        cores = [host.consensus.raft for host in self.hosts.values() if host.consensus is not None]
        return next((raft.config.voters for raft in cores if raft.is_leader and raft.is_config_committed), ())

    async def _until(self, holds: Callable[[], bool], what: str) -> None:
        with trio.move_on_after(SETTLE_WITHIN):
            while not holds():
                await trio.sleep(WATCH_EVERY)
        self._require(holds(), f"not in time: {what}")

    def _require(self, holds: bool, what: str) -> None:
        if not holds:
            raise RecoveryError(f"seed {self.seed}, {trio.current_time():.1f} s: {what}")
