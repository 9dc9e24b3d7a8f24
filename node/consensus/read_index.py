"""Linearizable reads through ReadIndex (6.4 of Ongaro's dissertation), without an entry in the log.

The leader's core confirms with a majority that it still leads, and returns its commit index.  The read waits until this
node has applied that entry.  A follower asks the leader over the peer link.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

import trio

from node.consensus.context import ConsensusContext
from node.peers.rpc import EMPTY, Codec, PeerCaller, Rpc, RpcError
from node.ports import Unavailable
from protocol.ids import Index, NodeId
from protocol.messages import Kind, decode_index, encode_index
from protocol.raft.core import Raft
from protocol.raft.vocabulary import NotLeader, ReadAnswer

MAX_WAITING = 4096
ASK_TIMEOUT = 2.0
"""Seconds after which a request to the leader is repeated."""


@dataclass(slots=True, eq=False)
class PendingRead:
    """A read that waits for the index which the leader's core returns."""

    answered: trio.Event = field(default_factory=trio.Event)
    index: Index | None = None

    def answer(self, index: Index | None) -> None:
        self.index = index
        self.answered.set()


READ_INDEX = Rpc(Kind.READ_INDEX, EMPTY, Codec(encode_index, decode_index), timeout=ASK_TIMEOUT)


@dataclass(slots=True, eq=False)
class ReadIndex:
    """Both ends: reads on this node, and requests of followers to this node as the leader."""

    context: ConsensusContext
    _waiting: int = 0
    _gathered: list[PendingRead] = field(default_factory=list)
    """Questions for the core's next read index; they share one."""
    _asked: dict[int, list[PendingRead]] = field(default_factory=dict)
    _progressed: trio.Event = field(default_factory=trio.Event)
    """Set when an entry was applied or the leader has changed."""

    async def wait(self, timeout: float) -> Index:
        """Return once a read here is linearizable; Unavailable if no majority has confirmed it in time."""
        if self._waiting >= MAX_WAITING:
            raise Unavailable(f"{MAX_WAITING} reads wait for a majority already; try again shortly")
        self._waiting += 1
        try:
            with trio.move_on_after(timeout):
                index = await self._find_index()
                while self.context.machine.index < index:
                    await self._progressed.wait()
                return index
        finally:
            self._waiting -= 1
        raise Unavailable(
            f"no majority has confirmed within {timeout:g} s that this is the latest state; a read without "
            "X-Corral-Read shows what this node knows; if the majority is lost for good, see `node recover`"
        )

    async def answer(self, caller: PeerCaller, _: None) -> Index:
        """Answer a READ_INDEX request."""
        index = await self._ask_here() if self.context.leader() == self.context.me else None
        if index is None:
            raise Unavailable("this node does not lead")
        return index

    def note_reads(self, reads: Iterable[ReadAnswer]) -> None:
        """Pass on the core's answers."""
        for read in reads:
            for question in self._asked.pop(read.number, ()):
                question.answer(read.index)

    def note_progress(self) -> None:
        """An entry was applied here, or the leader has changed."""
        self._progressed.set()
        self._progressed = trio.Event()

    def fail(self) -> None:
        """Answer all questions with None: the core that was asked is gone."""
        questions = [*self._gathered, *(each for asked in self._asked.values() for each in asked)]
        self._gathered, self._asked = [], {}
        for question in questions:
            question.answer(None)

    async def _find_index(self) -> Index:
        while True:
            progressed = self._progressed
            leader = self.context.leader()
            index = None
            if leader == self.context.me:
                index = await self._ask_here()
            elif leader is not None:
                index = await self._ask_there(leader)
            if index is not None:
                return index
            with trio.move_on_after(self.context.retry_interval):
                await progressed.wait()

    async def _ask_here(self) -> Index | None:
        question = PendingRead()
        if not self._gathered:
            self.context.call(self._ask_core)
        self._gathered.append(question)
        await question.answered.wait()
        return question.index

    def _ask_core(self, raft: Raft, now: float) -> None:
        gathered, self._gathered = self._gathered, []
        try:
            self._asked[raft.read_index(now)] = gathered
        except NotLeader:
            for question in gathered:
                question.answer(None)

    async def _ask_there(self, leader: NodeId) -> Index | None:
        try:
            return await READ_INDEX.call(self.context.transport, leader, None)
        except RpcError:
            return None
