"""After a restore: tells the hosts of the backup where their new leader is, and asks them what they run.

They do not know the new host, and cannot hear its gossip if the key was rotated after the backup.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import Annotated

import msgspec
import trio

from node.model import Host, host_of_node
from node.parts import Part
from node.peers.link import LinkDownError, PeerCaller, RequestFailedError
from node.plan.host.agent import pick_own
from node.plan.host.backups import describe_resuming
from node.ports import AsksPeers, Engine, EngineError, Offload, Replica
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind

REPLY_TIMEOUT = 3.0
CALL_EVERY, CHECK_EVERY = 1.0, 60.0
"""While the cluster is paused, and at other times."""


@dataclass(slots=True, eq=False)
class RestoredHosts:
    """Both sides of these requests."""

    me: NodeId
    replica: Replica
    engine: Engine
    link: AsksPeers
    offload: Offload
    introduced: dict[NodeId, tuple[str, int]] = field(default_factory=dict)
    """The last node that has told its address."""

    @property
    def part(self) -> Part:
        handlers = {Kind.INTRODUCE: self.answer_introduce, Kind.UNKNOWN_CONTAINERS: self.answer_unknown}
        return Part("restored hosts", self.run, handlers=handlers)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Call the hosts that gossip does not hear, while this one leads a restored cluster."""
        task_status.started()
        while True:
            state = self.replica.state
            own = None if state.cluster.restore is None else host_of_node(state, self.me)
            if own is not None and self.replica.consensus.leader == self.me:
                heard = {node for node, member in self.replica.members.items() if member.status == "alive"}
                async with trio.open_nursery() as nursery:
                    for host in state.hosts.values():
                        if host.removed is None and host.address and host is not own and host.node not in heard:
                            nursery.start_soon(self._introduce, host, own)
            await trio.sleep(CALL_EVERY if state.cluster.is_paused else CHECK_EVERY)

    async def _introduce(self, host: Host, own: Host) -> None:
        with suppress(LinkDownError, RequestFailedError):
            payload = msgspec.json.encode((own.address, own.peer_port))
            await self.link.request(host.node, Kind.INTRODUCE, payload, timeout=REPLY_TIMEOUT)

    async def answer_introduce(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Handler of Kind.INTRODUCE.  A wrong address does no harm: TLS checks who answers there."""
        await trio.lowlevel.checkpoint()
        try:
            address, port = msgspec.json.decode(payload, type=tuple[str, Annotated[int, msgspec.Meta(gt=0, lt=65536)]])
            self.introduced = {} if caller.node is None else {caller.node: (str(ip_address(address)), port)}
        except (msgspec.MsgspecError, ValueError):
            raise DecodeError("expected an address and a port") from None
        return b""

    async def effects_of_resuming(self) -> list[str]:
        """Ask all hosts what they run, and return what the end of the pause will do."""
        state, unknown = self.replica.state, dict[int, Sequence[str]]()

        async def ask(host: Host) -> None:
            with suppress(LinkDownError, RequestFailedError, DecodeError, msgspec.MsgspecError):
                if host.node == self.me:
                    reply = await self.answer_unknown(PeerCaller(host.node, host.address), b"")
                else:
                    reply = await self.link.request(host.node, Kind.UNKNOWN_CONTAINERS, b"", timeout=REPLY_TIMEOUT)
                unknown[host.id] = msgspec.json.decode(reply, type=list[str])

        async with trio.open_nursery() as nursery:
            for host in state.hosts.values():
                if host.removed is None:
                    nursery.start_soon(ask, host)
        effects: list[str] = await self.offload(describe_resuming, state, unknown)
        return effects

    async def answer_unknown(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Handler of Kind.UNKNOWN_CONTAINERS."""
        try:
            have = await self.engine.list_containers()
        except EngineError:
            raise DecodeError("Docker does not answer") from None
        state = self.replica.state
        if not state.cluster.is_paused:
            raise DecodeError("this host does not have the restored state")
        known = {row.uuid for row in state.containers.values()}
        running = (one for one in pick_own(state, have) if one.status == "running")
        return msgspec.json.encode(sorted(one.given_name or one.name for one in running if one.uuid not in known))
