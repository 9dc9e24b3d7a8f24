"""A consensus driver of a one-host cluster on a disk in memory, for tests of the drivers that stand on it."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from random import Random
from typing import Any

import trio

from node.commands import AnyCommand, CreateSecret, InitCluster, Proposal, encode_proposal
from node.config import FEATURE_LEVEL
from node.consensus.crash_loop import CrashLoopGuard
from node.consensus.driver import Consensus
from node.model import SealedSecret
from node.peers.rpc import LinkDownError
from node.replica_ports import MemberView
from protocol.ids import Index, NodeId, Term
from protocol.messages import Kind
from protocol.raft.messages import (
    MAX_ENTRY_BYTES,
    AppendReply,
    AppendRequest,
    Entry,
    EntryKind,
    PreVoteRequest,
    RaftMessage,
    TimeoutNow,
    VoteReply,
    VoteRequest,
    decode_message,
    encode_config,
    encode_message,
    make_config,
)
from protocol.raft.vocabulary import Limits, SavedState, bootstrap
from tests.fakes.replica import START
from tests.fakes.states import CLUSTER_ID, admit, node_id
from tests.sim.cluster_parts import SimDisk
from tests.sim.raft_cluster import Disk

ME = node_id(1)
OTHER = node_id(2)
MYSELF = MemberView(node=ME, name="h1", address="192.0.2.1", peer_port=8090, api_port=8080, status="alive", version="1")


@dataclass(eq=False)
class FakeTransport:
    """The Transport port: keeps what was sent, answers requests with `answer`."""

    sent: list[tuple[NodeId, bytes]] = field(default_factory=list)
    requests: list[tuple[NodeId, Kind, bytes]] = field(default_factory=list)
    answer: Callable[[Kind, bytes], Awaitable[bytes]] | None = None

    def send(self, node: NodeId, payload: bytes) -> None:
        self.sent.append((node, payload))

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        await trio.lowlevel.checkpoint()
        self.requests.append((node, kind, payload))
        if self.answer is None:
            raise LinkDownError(f"node {node[:8]} is down")
        return await self.answer(kind, payload)


def now_ms() -> int:
    """The wall clock of a test: it moves with the loop's."""
    return START + int(trio.current_time() * 1000)


async def run_here(function: Callable[..., Any], *args: Any) -> Any:
    """In place of a thread, which a virtual clock would not wait for."""
    await trio.lowlevel.checkpoint()
    return function(*args)


def founded_disk(*more: AnyCommand, feature_level: int = FEATURE_LEVEL) -> SimDisk:
    """The disk of host h1 after it founded a cluster; it holds `more` commands too."""
    first = InitCluster(cluster_id=CLUSTER_ID, ca=b"ca", feature_level=feature_level)
    start = bootstrap(ME)
    entries = list(start.entries)
    for number, command in enumerate((first, admit(1), *more)):
        data = encode_proposal(Proposal(id=f"{number:032x}", at=START, command=command))
        entries.append(Entry(Index(entries[-1].index + 1), Term(1), EntryKind.COMMAND, data))
    return SimDisk(Random(1), Disk(SavedState(start.hard, None, tuple(entries))), slowness=0.0)


def make_consensus(
    disk: SimDisk,
    transport: FakeTransport | None = None,
    *,
    snapshot_every: int = 1000,
    keep_entries: int = 1000,
    crash_loop: CrashLoopGuard | None = None,
) -> Consensus:
    """A driver for host h1, not running yet."""
    return Consensus(
        ME,
        disk,
        transport or FakeTransport(),
        members=lambda: {ME: MYSELF},
        now_ms=now_ms,
        rng=Random(7),
        limits=Limits(keep_entries=keep_entries),
        snapshot_every=snapshot_every,
        offload=run_here,
        crash_loop=crash_loop,
    )


@asynccontextmanager
async def running(consensus: Consensus) -> AsyncIterator[Consensus]:
    """Run the driver inside the block."""
    async with trio.open_nursery() as nursery:
        await nursery.start(consensus.run)
        yield consensus
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def leading_alone(disk: SimDisk | None = None) -> AsyncIterator[Consensus]:
    """The consensus of a one-host cluster that leads."""
    async with running(make_consensus(disk or founded_disk())) as consensus:
        with trio.fail_after(10):
            while not consensus.leads_currently:
                await trio.sleep(0.01)
        yield consensus


@dataclass
class Follower:
    """Host h1 as a follower of OTHER, whose messages come from the test."""

    disk: SimDisk
    transport: FakeTransport = field(default_factory=FakeTransport)
    seq: int = 0

    def __post_init__(self) -> None:
        self.consensus = make_consensus(self.disk, self.transport, snapshot_every=10, keep_entries=5)

    async def append(self, prev: Entry, entries: tuple[Entry, ...], commit: int, *, term: int = 2) -> None:
        self.seq += 1
        request = AppendRequest(Term(term), prev.index, prev.term, entries, Index(commit), self.seq)
        self.consensus.deliver(OTHER, encode_message(request))
        await trio.sleep(0.1)


def two_voters() -> SimDisk:
    """The disk of h1 after OTHER has become a voter too; only the first entries are known to be committed."""
    disk = founded_disk(admit(2))
    entries = disk.disk.saved.entries
    config = Entry(Index(entries[-1].index + 1), Term(1), EntryKind.CONFIG, encode_config(make_config([ME, OTHER])))
    disk.disk = Disk(SavedState(disk.disk.saved.hard, None, (*entries, config)))
    disk.commit = Index(3)
    return disk


@dataclass(eq=False)
class Voter(FakeTransport):
    """The other voter of two: grants and acknowledges everything, and takes over when asked if `is_willing`."""

    last: Entry = field(default_factory=lambda: two_voters().disk.saved.entries[-1])
    is_willing: bool = True
    consensus: Consensus | None = None
    heard: list[float] = field(default_factory=list)
    """When the leader's messages came."""
    told: dict[Index, float] = field(default_factory=dict)
    """When the leader first said that an entry was committed."""

    def send(self, node: NodeId, payload: bytes) -> None:
        message = decode_message(payload)
        match message:
            case PreVoteRequest():
                self.say(VoteReply(message.term, True, True))
            case VoteRequest():
                self.say(VoteReply(message.term, True, False))
            case TimeoutNow() if self.is_willing:
                term = Term(message.term + 1)
                self.say(VoteRequest(term, self.last.index, self.last.term, True))
                self.say(AppendRequest(term, self.last.index, self.last.term, (), Index(0), 1))
            case AppendRequest():
                self.heard.append(trio.current_time())
                self.told.setdefault(message.commit, self.heard[-1])
                self.last = message.entries[-1] if message.entries else self.last
                index = Index(message.prev_index + len(message.entries))
                self.say(AppendReply(message.term, True, index, Index(0), Term(0), message.seq))

    def say(self, message: RaftMessage) -> None:
        assert self.consensus is not None
        self.consensus.deliver(OTHER, encode_message(message))


def fitting_no_entry() -> CreateSecret:
    """A command that a node may forward, and that is too large for an entry even when it is compressed."""
    secret = SealedSecret(1, Random(1).randbytes(MAX_ENTRY_BYTES - 100))
    return CreateSecret(uuid="u", environment_id=5, name="big", secret=secret)
