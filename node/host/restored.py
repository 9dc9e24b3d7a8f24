"""Tells hosts that cannot hear gossip where their leader is; after a restore, also asks them what they run.

A host that has missed a rotation of the gossip key, or is taken back by a restore, may not know who leads or campaigns.
Without that one's address it could not answer, and so never get the log with the new key.
"""

from collections.abc import Callable, Sequence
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
from node.tasks.wakeup import Wakeup
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind

REPLY_TIMEOUT = 3.0
CALL_EVERY, CHECK_EVERY = 1.0, 60.0
"""While there are hosts to call, and at other times."""
MAX_INTRODUCED = 16


@dataclass(slots=True, eq=False)
class RestoredHosts:
    """Both sides of these requests."""

    me: NodeId
    replica: Replica
    engine: Engine
    link: AsksPeers
    offload: Offload
    join_gossip: Callable[[Sequence[tuple[str, int]]], None] = lambda addresses: None
    introduced: dict[NodeId, tuple[str, int]] = field(default_factory=dict)
    """The last nodes that have told their addresses."""
    wakeup: Wakeup = field(default_factory=Wakeup)

    @property
    def part(self) -> Part:
        handlers = {Kind.INTRODUCE: self.answer_introduce, Kind.UNKNOWN_CONTAINERS: self.answer_unknown}
        return Part(
            "restored hosts", self.run, wakes_on=("cluster", "hosts", "group"), wake=self.wakeup.set, handlers=handlers
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Call the hosts that may be unable to find this one, until cancelled."""
        task_status.started()
        while True:
            hosts = self._unheard()
            async with trio.open_nursery() as nursery:
                for host in hosts:
                    nursery.start_soon(self._introduce, host)
            await self.wakeup.wait(at_most=CALL_EVERY if hosts else CHECK_EVERY, apart=CALL_EVERY)

    def _unheard(self) -> list[Host]:
        """Return the hosts that gossip does not hear: all for the leader, and the voters for one that may campaign."""
        state, view = self.replica.state, self.replica.consensus
        if state.cluster.restore is None and state.cluster.key_rotation is None:
            return []
        if view.leader != self.me and (view.leader is not None or self.me not in view.voters):
            return []
        heard = {self.me, *(node for node, member in self.replica.members.items() if member.status == "alive")}
        hosts = (host for host in state.hosts.values() if host.removed is None and host.address)
        return [host for host in hosts if host.node not in heard and (view.leader or host.node in view.voters)]

    async def _introduce(self, host: Host) -> None:
        if (own := self.replica.members.get(self.me) or host_of_node(self.replica.state, self.me)) is None:
            return
        with suppress(LinkDownError, RequestFailedError):
            payload = msgspec.json.encode((own.address, own.peer_port))
            await self.link.request(host.node, Kind.INTRODUCE, payload, timeout=REPLY_TIMEOUT)

    async def answer_introduce(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Handler of Kind.INTRODUCE.  A wrong address does no harm: TLS checks who answers there."""
        await trio.lowlevel.checkpoint()
        try:
            address, port = msgspec.json.decode(payload, type=tuple[str, Annotated[int, msgspec.Meta(gt=0, lt=65536)]])
            where = (str(ip_address(address)), port)
        except (msgspec.MsgspecError, ValueError):
            raise DecodeError("expected an address and a port") from None
        if caller.node is not None:
            others = [each for each in self.introduced.items() if each[0] != caller.node]
            self.introduced = dict([*others, (caller.node, where)][-MAX_INTRODUCED:])
            self.join_gossip([where])  # All hosts that this one knows may be gone.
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
