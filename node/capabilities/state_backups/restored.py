"""Helps hosts find the cluster after a restore or a rotation of the gossip key, and previews resuming after a restore.

A host that has missed a key rotation, or that a restore re-admits, may not know the address of the Raft leader or of a
candidate. It could then not respond, and would never get the log with the new key. So that node sends the host its
address directly, which is called an introduction.

A host with a leader refuses the unknown founder, so a restore never takes over a working cluster. The restored cluster
sends given-up hosts nothing but a TLS handshake: a restore drill must not be able to fence the cluster in production.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import Annotated, NamedTuple

import msgspec
import trio

from node.capabilities.state_backups.plan import HostSurvey, awaited_hosts, describe_resuming, old_cluster_alarms
from node.model import GivenUpHost, Host, State, host_of_node
from node.parts import Part
from node.peers.rpc import (
    EMPTY,
    TEXT,
    Contact,
    PeerCaller,
    PeerClient,
    RequestFailedError,
    Rpc,
    fan_out,
    json_codec,
)
from node.plan.host.agent import pick_own
from node.plan.host.recovery import generation_of
from node.ports import Engine, EngineError, Offload
from node.replica_ports import Replica
from node.runtime.wakeup import Wakeup
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind

REPLY_TIMEOUT = 3.0
LIST_TIMEOUT = 8.0
"""Seconds that a host waits for Docker to list its containers."""
CALL_EVERY, CHECK_EVERY = 1.0, 60.0
"""Seconds between rounds: while some hosts need an introduction, and otherwise."""
MAX_INTRODUCED = 16
"""Most entries in `RestoredHosts.introduced`."""
CONTACT_PROBLEMS: dict[Contact, str] = {
    "refuses": "it belongs to the old cluster",
    "other CA": "the daemon at its address has another CA; stop it, or see `node host readmit` if it missed a rotation",
}
"""Why a running host is not back, for the outcomes of a connection that allow no request."""


class PeerAddress(NamedTuple):
    """Where a node listens for peers."""

    ip: str
    port: Annotated[int, msgspec.Meta(gt=0, lt=65536)]


class ResumePlan(NamedTuple):
    """A preview of resuming a restored cluster."""

    effects: list[str]
    """What will happen to containers, a sentence each."""
    awaited: list[str]
    """The names of the kept hosts that are neither back nor off, and of the given-up hosts that run."""


INTRODUCE = Rpc(Kind.INTRODUCE, json_codec(PeerAddress), EMPTY, timeout=REPLY_TIMEOUT)
"""Tells a host the caller's address.  A wrong address does no harm: TLS checks who answers there."""
UNKNOWN_CONTAINERS = Rpc(Kind.UNKNOWN_CONTAINERS, TEXT, json_codec(list[str]), timeout=LIST_TIMEOUT + REPLY_TIMEOUT)
"""Returns the names of a host's running containers that the restored state does not know.

The request is the generation of the caller's Raft group, in decimal. Release 0.4 sends none, and ignores it.
"""


@dataclass(slots=True, eq=False)
class RestoredHosts:
    """Sends and serves the INTRODUCE and UNKNOWN_CONTAINERS requests."""

    me: NodeId
    replica: Replica
    engine: Engine
    link: PeerClient
    offload: Offload
    probe: Callable[[NodeId, tuple[str, int]], Awaitable[Contact]]
    """Tries to connect to a node that is no longer a host, at the given address and port."""
    join_gossip: Callable[[Sequence[tuple[str, int]]], None] = lambda addresses: None
    contact: Callable[[NodeId], Contact] = lambda node: "silent"
    """Returns the outcome of the latest attempt to connect to a node."""
    introduced: dict[NodeId, tuple[str, int]] = field(default_factory=dict)
    """The addresses of the nodes that most recently introduced themselves."""
    wakeup: Wakeup = field(default_factory=Wakeup)

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        handlers = INTRODUCE.serve(self._handle_introduction) | UNKNOWN_CONTAINERS.serve(self._list_unknown)
        return Part(
            "restored hosts",
            self.run,
            wakes_on=("cluster", "hosts", "group"),
            wake=self.wakeup.set,
            handlers=handlers,
            alarms=self._alarms,
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Send this node's address to hosts that gossip does not reach, until cancelled.

        Only the leader does so or, while there is none, the voters.
        """
        task_status.started()
        while True:
            hosts = self._missing_from_gossip()
            if hosts and (own := self.replica.members.get(self.me) or host_of_node(self.replica.state, self.me)):
                await INTRODUCE.gather(self.link, hosts, PeerAddress(own.address, own.peer_port))
            await self.wakeup.wait(at_most=CALL_EVERY if hosts else CHECK_EVERY, min_interval=CALL_EVERY)

    def _alarms(self) -> tuple[str, ...]:
        return old_cluster_alarms(self.replica.state, self.me, lambda node: self.contact(node) == "refuses")

    def _missing_from_gossip(self) -> list[Host]:
        """Return the hosts that gossip does not hear: all for the leader, and the voters for one that may campaign."""
        state, view = self.replica.state, self.replica.consensus
        if state.cluster.restore is None and state.cluster.key_rotation is None:
            return []
        if view.leader != self.me and (view.leader is not None or self.me not in view.voters):
            return []
        alive = {self.me, *(node for node, member in self.replica.members.items() if member.status == "alive")}
        hosts = (host for host in state.hosts.values() if host.removed is None and host.address)
        return [host for host in hosts if host.node not in alive and (view.leader or host.node in view.voters)]

    async def _handle_introduction(self, caller: PeerCaller, address: PeerAddress) -> None:
        await trio.lowlevel.checkpoint()
        try:
            where = (str(ip_address(address.ip)), address.port)
        except ValueError:
            raise DecodeError("expected an address and a port") from None
        if caller.node is not None:
            others = [each for each in self.introduced.items() if each[0] != caller.node]
            self.introduced = dict([*others, (caller.node, where)][-MAX_INTRODUCED:])
            self.join_gossip([where])  # All hosts that this one knows may be gone.

    async def plan_resume(self, declared_off: Collection[str]) -> ResumePlan:
        """Ask all hosts what they run, and describe which containers resuming the cluster will stop, start or move.

        A restored cluster is paused, and touches no container until an operator resumes it. `declared_off` has the
        names of the hosts that are off according to the operator.
        """
        state = self.replica.state
        hosts = [host for host in state.hosts.values() if host.removed is None]
        generation = str(generation_of(state))
        unknown, failures = await fan_out(
            hosts,
            lambda host: UNKNOWN_CONTAINERS.call(self.link, host.node, generation),
            timeout=UNKNOWN_CONTAINERS.timeout,
        )
        unready = {
            host_id: CONTACT_PROBLEMS.get(contact, why)
            for host_id, why in failures.items()
            if (contact := self.contact(state.hosts[host_id].node)) != "silent"
        }
        survey = HostSurvey(unknown, unready)
        effects: list[str] = await self.offload(describe_resuming, state, survey)
        running = await self._running_given_up(state, declared_off)
        effects += running.values()
        return ResumePlan(effects, [*awaited_hosts(state, survey, declared_off), *(host.name for host in running)])

    async def _running_given_up(self, state: State, declared_off: Collection[str]) -> dict[GivenUpHost, str]:
        """Return the given-up hosts that seem to have come back since the restore, each with advice.

        A daemon with another CA may belong to an unrelated cluster, so there the operator's word counts.
        """
        hosts, running = state.cluster.restore.given_up if state.cluster.restore else (), dict[GivenUpHost, str]()

        async def probe(host: GivenUpHost) -> None:
            contact = await self.probe(host.node, (host.address, host.peer_port))
            if contact == "answers":
                running[host] = f"{host.name} was given up, but runs at {host.address}: turn it off"
            elif contact == "other CA" and host.name not in declared_off:
                advice = f"turn it off, or add `--without {host.name}` if it belongs to an unrelated cluster"
                running[host] = f"{host.name} was given up, but a daemon runs at {host.address}: {advice}"

        async with trio.open_nursery() as nursery:
            for host in hosts:
                nursery.start_soon(probe, host)
        return {host: running[host] for host in hosts if host in running}

    async def _list_unknown(self, caller: PeerCaller, generation: str) -> list[str]:
        state = self.replica.state
        if not state.cluster.is_paused or generation not in ("", str(generation_of(state))):
            raise RequestFailedError("it does not have the restored state")
        try:
            with trio.fail_after(LIST_TIMEOUT):
                have = await self.engine.list_containers()
        except (EngineError, trio.TooSlowError) as error:
            why = str(error) or f"no answer within {LIST_TIMEOUT:g} s"
            raise RequestFailedError(f"its Docker does not list the containers ({why})") from None
        known = {row.uuid for row in state.containers.values()}
        running = (one for one in pick_own(state, have) if one.status == "running")
        return sorted(one.given_name or one.name for one in running if one.uuid not in known)
