"""A peer link for tests of a single node."""

from node.capabilities.volumes.inventory import FIND_COMPOSE_CONTAINERS, LIST_VOLUMES
from node.parts import Part
from node.peers.rpc import LinkDownError, PeerCaller, RpcHandler
from protocol.ids import NodeId
from protocol.messages import Kind


class LoopbackLink:
    """Answers a node's requests to itself, as the real link does, and reaches no other node."""

    def __init__(self, me: NodeId) -> None:
        self._me = me
        self._handlers: dict[Kind, RpcHandler] = {}

    def serve(self, *parts: Part) -> None:
        for part in parts:
            self._handlers |= part.handlers

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        if node != self._me:
            raise LinkDownError("no host is reached from here")
        return await self._handlers[kind](PeerCaller(node, "this node"), payload)


class EmptyHostsLink(LoopbackLink):
    """A LoopbackLink on which the other hosts answer only that they have no data."""

    async def request(self, node: NodeId, kind: Kind, payload: bytes, *, timeout: float) -> bytes:
        if node != self._me and kind in (LIST_VOLUMES.kind, FIND_COMPOSE_CONTAINERS.kind):
            return LIST_VOLUMES.reply.encode([])
        return await super().request(node, kind, payload, timeout=timeout)
