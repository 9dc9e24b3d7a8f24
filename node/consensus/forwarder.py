"""Sends a follower's proposals to the leader; those that are ready at the same time share one request.

A request costs a task on both sides, which is more than the leader spends on a small command.
"""

from dataclasses import dataclass, field
from typing import Annotated

import msgspec
import trio

from node.peers.rpc import Codec, LinkDownError, PeerClient, Rpc, RpcError, msgpack_codec
from protocol.ids import NodeId
from protocol.messages import Kind, Submit, SubmitReply, decode_submit, encode

SUBMIT_TIMEOUT = 2.0
"""Seconds after which a request to the leader is repeated."""
MAX_SHARED = 256
MAX_SHARED_BYTES = 4096
"""The largest command that shares a request."""

_encoded_submits = msgspec.msgpack.Decoder(Annotated[list[msgspec.Raw], msgspec.Meta(max_length=MAX_SHARED)])


def decode_submits(data: bytes) -> list[Submit]:
    return [decode_submit(bytes(each)) for each in _encoded_submits.decode(data)]


SUBMIT = Rpc(Kind.SUBMIT, Codec[Submit](encode, decode_submit), msgpack_codec(SubmitReply), timeout=SUBMIT_TIMEOUT)
"""The RPC with which a node sends a proposal to the leader."""
SUBMIT_MANY = Rpc(
    Kind.SUBMIT_MANY,
    Codec[list[Submit]](msgspec.msgpack.encode, decode_submits),
    msgpack_codec(list[SubmitReply]),
    timeout=SUBMIT_TIMEOUT,
)


@dataclass(slots=True, eq=False)
class _SharedRequest:
    submits: list[Submit] = field(default_factory=list)
    replies: list[SubmitReply] = field(default_factory=list)
    error: str = "its sender has given up"
    """Why there are no replies."""
    ended: trio.Event = field(default_factory=trio.Event)


@dataclass(slots=True, eq=False)
class ProposalForwarder:
    """The first caller lets the other tasks take one turn, and then sends what they have added."""

    transport: PeerClient
    _open: dict[NodeId, _SharedRequest] = field(default_factory=dict)

    async def forward(self, leader: NodeId, submit: Submit, *, may_share: bool) -> SubmitReply:
        """Return the leader's reply, or raise RpcError. Leaders of earlier formats know no shared requests."""
        if not may_share or len(submit.command) > MAX_SHARED_BYTES:
            return await SUBMIT.call(self.transport, leader, submit)
        request = self._open.get(leader)
        if request is None or len(request.submits) == MAX_SHARED:
            request = self._open[leader] = _SharedRequest()
        place = len(request.submits)
        request.submits.append(submit)
        await (request.ended.wait() if place else self._send(leader, request))
        if len(request.replies) != len(request.submits):
            raise LinkDownError(request.error)
        return request.replies[place]

    async def _send(self, leader: NodeId, request: _SharedRequest) -> None:
        await trio.lowlevel.cancel_shielded_checkpoint()
        if self._open.get(leader) is request:
            del self._open[leader]
        try:
            if len(request.submits) == 1:
                request.replies = [await SUBMIT.call(self.transport, leader, request.submits[0])]
            else:
                request.replies = await SUBMIT_MANY.call(self.transport, leader, request.submits)
        except RpcError as error:
            request.error = str(error)
        finally:
            request.ended.set()
