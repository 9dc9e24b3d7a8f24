"""Linearizable reads through ReadIndex (6.4 of Ongaro's dissertation), without an entry in the log.

The leader's core confirms with a majority that it still leads, and returns its commit index.  The read waits until this
node has applied that entry.  A follower asks the leader over the peer link.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

import trio

from node.consensus.context import ConsensusContext
from node.peers.rpc import EMPTY, Codec, PeerCaller, Rpc, RpcError
from node.replica_ports import Unavailable
from protocol.ids import Index, NodeId
from protocol.messages import Kind, decode_index, encode_index
from protocol.raft.core import Raft
from protocol.raft.vocabulary import NotLeader, ReadAnswer

MAX_WAITING = 4096
"""The most reads that may wait at once; further reads raise Unavailable."""
REQUEST_TIMEOUT = 2.0
"""Seconds after which a request to the leader is repeated."""


@dataclass(slots=True, eq=False)
class PendingRead:
    """A read that waits for the index which the leader's core returns."""

    answered: trio.Event = field(default_factory=trio.Event)
    index: Index | None = None
    """The log index that must be applied before reading; None until answered, or if leadership was not confirmed."""

    def answer(self, index: Index | None) -> None:
        self.index = index
        self.answered.set()


READ_INDEX = Rpc(Kind.READ_INDEX, EMPTY, Codec(encode_index, decode_index), timeout=REQUEST_TIMEOUT)
"""The RPC with which a follower asks the leader for its confirmed commit index."""


@dataclass(slots=True, eq=False)
class ReadIndex:
    """Makes local reads linearizable, and serves followers' ReadIndex requests while this node is the leader."""

    context: ConsensusContext
    _waiting: int = 0
    _next_batch: list[PendingRead] = field(default_factory=list)
    """The reads that will share the core's next read index."""
    _in_flight: dict[int, list[PendingRead]] = field(default_factory=dict)
    _progressed: trio.Event = field(default_factory=trio.Event)
    """Set when an entry was applied or the leader has changed."""

    async def wait(self, timeout: float) -> Index:
        """Wait until a read of the local state is linearizable, and return the commit index that the leader confirmed.

        Raises Unavailable if that takes more than `timeout` seconds.
        """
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
        index = await self._request_locally() if self.context.leader() == self.context.me else None
        if index is None:
            raise Unavailable("this node does not lead")
        return index

    def note_reads(self, reads: Iterable[ReadAnswer]) -> None:
        """Complete the pending reads for which the core has returned a result."""
        for read in reads:
            for pending in self._in_flight.pop(read.number, ()):
                pending.answer(read.index)

    def note_progress(self) -> None:
        """Wake waiting reads, after an entry was applied or the leader changed."""
        self._progressed.set()
        self._progressed = trio.Event()

    def fail(self) -> None:
        """Complete all pending reads with None, because the core has been discarded."""
        reads = [*self._next_batch, *(each for asked in self._in_flight.values() for each in asked)]
        self._next_batch, self._in_flight = [], {}
        for pending in reads:
            pending.answer(None)

    async def _find_index(self) -> Index:
        while True:
            progressed = self._progressed
            leader = self.context.leader()
            index = None
            if leader == self.context.me:
                index = await self._request_locally()
            elif leader is not None:
                index = await self._request_from_leader(leader)
            if index is not None:
                return index
            with trio.move_on_after(self.context.retry_interval):
                await progressed.wait()

    async def _request_locally(self) -> Index | None:
        pending = PendingRead()
        if not self._next_batch:
            self.context.call(self._submit_batch)
        self._next_batch.append(pending)
        await pending.answered.wait()
        return pending.index

    def _submit_batch(self, raft: Raft, now: float) -> None:
        gathered, self._next_batch = self._next_batch, []
        try:
            self._in_flight[raft.read_index(now)] = gathered
        except NotLeader:
            for pending in gathered:
                pending.answer(None)

    async def _request_from_leader(self, leader: NodeId) -> Index | None:
        try:
            return await READ_INDEX.call(self.context.transport, leader, None)
        except RpcError:
            return None
