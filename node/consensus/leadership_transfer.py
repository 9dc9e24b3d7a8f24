"""Leadership transfer: asks the leader's core to hand over, and waits until another member leads.

The core chooses the transferee unless the caller names one (3.10 of Ongaro's dissertation).
"""

import logging
from dataclasses import dataclass, field

import trio

from node.consensus.context import ConsensusContext
from node.model import RefusedError
from node.peers.rpc import BYTES, PeerCaller, Rpc, RpcError, msgpack_codec
from node.replica_ports import OutcomeUnknown, Unavailable
from protocol.errors import DecodeError, ProtocolError
from protocol.ids import NodeId
from protocol.messages import Kind, TransferReply
from protocol.raft.core import Raft
from protocol.raft.vocabulary import NotLeader, TransferRefused

TRANSFER_TIMEOUT = 3.0
"""Seconds; longer than the core tries, so that the caller sees the core give up."""
POLL = 0.05
"""Seconds between two checks whether another member has become the leader."""
REFUSAL_CODE = "Conflict"
"""The error code of a refused transfer."""

log = logging.getLogger("corral.transfer")


@dataclass(slots=True, eq=False)
class TransferAttempt:
    """The core's answer to a request for a transfer."""

    transferee: NodeId | None = None
    refusal: ProtocolError | None = None
    answered: trio.Event = field(default_factory=trio.Event)


TRANSFER = Rpc(Kind.TRANSFER, BYTES, msgpack_codec(TransferReply), timeout=TRANSFER_TIMEOUT + 1.0)
"""The RPC that asks the leader to hand over. Its payload is the id of the next leader, or empty for any."""


@dataclass(slots=True, eq=False)
class LeadershipTransfer:
    """Requests leadership transfers, and serves such requests while this node is the leader."""

    context: ConsensusContext

    async def transfer(self, to: NodeId | None) -> NodeId:
        """Make the voter `to` the leader, or with None the voter with the longest log. Return the new leader.

        This works on any node. Raises RefusedError if that voter cannot lead, and Unavailable if it has not taken over
        in time.
        """
        raft = self.context.raft
        leader = None if raft is None else raft.leader
        if leader is None:
            raise Unavailable("no leader is known here; see `node cluster status`")
        if leader == to:
            return leader
        if leader != self.context.me:
            return await self._request_from_leader(leader, to)
        return await self._transfer_here(to)

    async def step_down(self, to: NodeId | None = None) -> None:
        """If this node leads, let `to` or another voter lead; log why if none can."""
        raft = self.context.raft
        if raft is None or not raft.is_leader:
            return
        try:
            await self._transfer_here(to)
        except (RefusedError, Unavailable) as error:
            log.info("%s", error)

    async def answer(self, caller: PeerCaller, payload: bytes) -> TransferReply:
        """Answer a TRANSFER request, whose payload is the transferee or empty."""
        raft = self.context.raft
        if raft is None or not raft.is_leader:
            raise Unavailable("this node does not lead")
        try:
            return TransferReply(await self._transfer_here(_read_node(payload)))
        except RefusedError as refused:
            return TransferReply(None, str(refused))

    async def _request_from_leader(self, leader: NodeId, to: NodeId | None) -> NodeId:
        try:
            reply = await TRANSFER.call(self.context.transport, leader, (to or "").encode())
        except RpcError as error:
            raise OutcomeUnknown(f"the leader {leader[:8]} did not transfer leadership: {error}") from None
        if reply.leader is None:
            raise RefusedError(REFUSAL_CODE, reply.refusal)
        return reply.leader

    async def _transfer_here(self, to: NodeId | None) -> NodeId:
        attempt = TransferAttempt()

        def begin(raft: Raft, now: float) -> None:
            try:
                attempt.transferee = raft.transfer(to, now)
            except ProtocolError as error:
                attempt.refusal = error
            attempt.answered.set()

        with trio.move_on_after(TRANSFER_TIMEOUT):
            self.context.call(begin)
            await attempt.answered.wait()
            if isinstance(attempt.refusal, TransferRefused):
                raise RefusedError(REFUSAL_CODE, f"leadership cannot be transferred: {attempt.refusal}")
            if attempt.refusal is None or isinstance(attempt.refusal, NotLeader):
                return await self._wait_for_another(attempt.transferee)
        raise Unavailable("no other voter has taken over in time; this node still leads, see `node cluster status`")

    async def _wait_for_another(self, transferee: NodeId | None) -> NodeId:
        """Poll until another member leads, or the core has given up."""
        while True:
            raft = self.context.raft
            if raft is None or (raft.is_leader and raft.transferee is None):
                raise Unavailable(f"{transferee} has not taken over; this node still leads, see `node cluster status`")
            if not raft.is_leader and raft.leader is not None:
                log.info("transferred leadership to %s", raft.leader[:8])
                return raft.leader
            await trio.sleep(POLL)


def _read_node(payload: bytes) -> NodeId | None:
    if payload and (len(payload) != 32 or not payload.isalnum()):
        raise DecodeError("not a node")
    return NodeId(payload.decode("ascii")) if payload else None
