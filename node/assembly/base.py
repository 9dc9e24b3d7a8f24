"""Builds the base parts of a node: SWIM gossip, the link (TLS connections to peers) and Raft consensus.

A *part* is a long-running component of the daemon. All other modules of this package build on `BaseParts`.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial

import trio

from node.assembly.adapters import Adapters
from node.capabilities.keys.shared_keys import SharedKeys
from node.config import FEATURE_LEVEL, VERSION
from node.consensus.crash_loop import CrashLoopGuard
from node.consensus.driver import Consensus
from node.membership.fence import Fence
from node.membership.local_identity import LocalIdentity
from node.membership.probes import ProbeService
from node.model import Host, host_of_node
from node.parts import Part, Parts
from node.peers.credentials import TlsContexts
from node.peers.gossip import WORKER_LABEL, Gossip
from node.peers.invalid_input import InvalidInputLog
from node.peers.link import LinkHooks, Streamer
from node.plan.host.problems import ProblemNotice
from node.plan.host.recovery import explain_given_up, explain_removed, given_up_alarms
from node.plan.host.waking import Topic
from node.replica_ports import ConsensusView
from node.store.identity import DataFolder, Identity
from node.store.recovery_logs import back_up_log
from protocol.ids import Incarnation, NodeId
from protocol.roles import is_in_contact
from protocol.swim.messages import Meta

MAX_SEEDS = 64
"""Maximum number of addresses that are contacted to join gossip."""


@dataclass(frozen=True, slots=True)
class LaterParts:
    """Late-bound callbacks into parts that are built after `BaseParts`; none is called before the node runs."""

    parts: Callable[[], Parts]
    """Returns the collection of all parts of this node."""
    claim: Callable[[], Awaitable[None]]
    """Waits until this node may take part in the cluster; raises CannotRunError if a clone acts as this host."""
    serve_stream: Streamer
    """Serves a stream, such as logs or exec, that another node has opened."""
    is_leaving: Callable[[], bool]
    introduced: Callable[[], Mapping[NodeId, tuple[str, int]]]
    """Returns the address and port of each node that has announced itself directly, after a restore from backup."""


class BaseParts:
    """This node's identity, keys and adapters, with its gossip, peer link and consensus."""

    def __init__(self, identity: Identity, folder: DataFolder, adapters: Adapters, later: LaterParts) -> None:
        self.me, self.seal_private = identity.node, identity.seal_private
        """This node's id, and the private key that decrypts secrets sent to it."""
        self.folder, self.adapters, self.later = folder, adapters, later
        self.identity = LocalIdentity(folder, identity, adapters.offload)
        self.keys = SharedKeys(identity, folder.rotation_file, lambda: self.consensus, adapters.now_ms)
        self.invalid_inputs = InvalidInputLog()
        self.credentials = TlsContexts(key_and_certificate=folder.tls_file, ca_pem=identity.ca_pem)
        self.overlay_port = identity.overlay_port if adapters.overlay else None
        self.probes = ProbeService(overlay_port=self.overlay_port)
        """Answers other hosts' tests of whether this host's ports are reachable."""
        self.gossip = self._make_gossip(identity)
        self.link = adapters.make_link(self.credentials, self._link_hooks(), self.invalid_inputs)
        self.consensus: Consensus = self._make_consensus(identity)
        self.fence = Fence(
            self.consensus,
            folder.fence_file,
            adapters.offload,
            self._wake_for_fence,
            lambda: later.parts().why_not_halted(),
        )

    def _make_gossip(self, identity: Identity) -> Gossip:
        adapters, notice = self.adapters, ProblemNotice()

        def labels(now: float) -> dict[str, str]:
            role = {WORKER_LABEL: ""} if self.identity.has_worker_certificate else {}
            return notice.labels(self.later.parts().problem(), now) | role

        return Gossip(
            self.me,
            meta_of(identity),
            self.keys.gossip,
            probe_keys=self.probes.keys,
            # Must grow over restarts: other nodes ignore older incarnations than they know.
            incarnation=Incarnation(adapters.now_ms() // 1000),
            rng=adapters.rng,
            timing=adapters.gossip_timing,
            invalid_inputs=self.invalid_inputs,
            is_host=lambda node: not self.consensus.has_state or self.consensus.is_host(node),
            is_refused=lambda node: self._why_given_up(node) is not None,
            watched=lambda: self.consensus.last_heard(),
            workers=lambda: self.consensus.workers,
            labels=labels,
        )

    def _link_hooks(self) -> LinkHooks:
        return LinkHooks(
            me=self.me,
            resolve=self.address_of,
            may_speak=lambda node: self.consensus.may_speak(node),
            is_host=lambda node: self.consensus.is_host(node),
            on_message=lambda node, payload: self.consensus.deliver(node, payload),
            on_worker_message=self._on_worker_message,
            is_worker=lambda node: node in self.consensus.workers,
            on_lost=lambda node: self.consensus.peer_lost(node),
            handler_of=lambda kind: self.later.parts().handlers.get(kind),
            streamer=self.later.serve_stream,
            environment_of=lambda node: f"1a{host.environment_id}" if (host := self.host_of(node)) else None,
            is_leaving=self.later.is_leaving,
            why_given_up=self._why_given_up,
            why_removed=lambda node: explain_removed(self.consensus.state, node) if self.consensus.has_state else None,
            on_refused=lambda why: self.fence.note_refusal(why),
            is_large=lambda: self.consensus.is_large,
        )

    def _on_worker_message(self, node: NodeId, environment_id: str | None, payload: bytes) -> None:
        is_neighbour = environment_id == f"1a{self.identity.current.environment_id}" and self.is_worker()
        self.consensus.deliver_from_worker(node, payload, is_neighbour=is_neighbour)

    def _make_consensus(self, identity: Identity) -> Consensus:
        adapters, folder = self.adapters, self.folder
        # Indexes in another cluster, whose data folder this may have been, mean other entries.
        release = f"{VERSION} in {identity.cluster_id}"
        return adapters.make_consensus(
            self.me,
            adapters.storage,
            self.link,
            members=lambda: self.gossip.members,
            now_ms=adapters.now_ms,
            rng=adapters.rng,
            timing=adapters.timing,
            limits=adapters.limits,
            snapshot_every=adapters.snapshot_every,
            offload=adapters.offload,
            crash_loop=CrashLoopGuard(adapters.applying, release=release, where=str(folder.applying_file)),
            supervisor=adapters.supervisor,
            on_unreadable=self.link.drop,
            before_part=self.later.claim,
            keep_old=partial(back_up_log, folder.log_file),
            fold=adapters.fold,
            cipher_of=self.keys.text_cipher,
        )

    @property
    def gossip_part(self) -> Part:
        return Part(
            "gossip",
            partial(self.gossip.run, self.adapters.datagrams),
            wakes_on=("own address", "hosts"),
            wake=self._update_gossip,
            is_base=True,
        )

    def _update_gossip(self) -> None:
        self.gossip.update_meta(meta_of(self.identity.current))
        self.gossip.note_roles()

    @property
    def link_part(self) -> Part:
        return Part(
            "link",
            partial(self.link.run, self.adapters.peer_listeners),
            wakes_on=("hosts", "group"),
            wake=self.link.drop_removed,
            alarms=self.removal_alarms,
            is_base=True,
            is_supervised=False,
        )

    def waker(self, topic: Topic) -> Callable[[], None]:
        """Return a callback that wakes every part with `topic` in its `wakes_on`."""
        return lambda: self.later.parts().wake(topic)

    def _wake_for_fence(self) -> None:
        self.later.parts().wake("own containers")
        self.later.parts().wake("fence")

    def removal_alarms(self) -> tuple[str, ...]:
        """Return an alarm message if peers reject this host as removed, or as dropped by `node recover`."""
        return given_up_alarms(self.link.refusals) or removal_alarms(self.link.refused_by, self.consensus.consensus)

    def connect_to_voters(self) -> None:
        """Keep connections open to all other Raft voters if this node is a voter; otherwise stop doing so."""
        voters = set(self.consensus.raft.config.voters)
        self.link.keep_warm(voters - {self.me} if self.me in voters else ())

    async def join_cluster(self, *, task_status: trio.TaskStatus[None]) -> None:
        """Join gossip, and report the task as started once this node has the cluster state."""
        self.join_gossip()
        await self.consensus.wait_state()
        task_status.started()

    def join_gossip(self) -> None:
        """Join gossip through the seed addresses saved in this node's identity, and the hosts in the cluster state."""
        hosts = self.consensus.state.hosts.values() if self.consensus.has_state else ()
        known = {
            (host.address, host.peer_port): host.node
            for host in sorted(hosts, key=lambda host: host.is_worker)
            if host.state != "removed"
            and host.node != self.me
            and is_in_contact(self.consensus.workers, self.me, host.node)
        }
        self.gossip.join(tuple(dict.fromkeys((*self.identity.current.seeds, *known)))[:MAX_SEEDS], known)

    def is_worker(self) -> bool:
        """Whether this host is a worker now: by the state, and until it has one by its certificate."""
        is_known = self.consensus.has_state and self.consensus.is_host(self.me)
        return self.me in self.consensus.workers if is_known else self.identity.has_worker_certificate

    def host_of(self, node: NodeId) -> Host | None:
        return host_of_node(self.consensus.state, node) if self.consensus.has_state else None

    def address_of(self, node: NodeId) -> tuple[str, int] | None:
        """Return a node's address and port: from gossip, else from `LaterParts.introduced`, else from the state."""
        if (address := self.gossip.address_of(node) or self.later.introduced().get(node)) is not None:
            return address
        return (host.address, host.peer_port) if (host := self.host_of(node)) and host.address else None

    def now(self) -> float:
        """Return the wall clock time in seconds since the epoch."""
        return self.adapters.now_ms() / 1000

    def _why_given_up(self, node: NodeId) -> str | None:
        return explain_given_up(self.consensus.state, node) if self.consensus.has_state else None


def meta_of(identity: Identity) -> Meta:
    """Return the metadata that this node advertises through gossip."""
    return Meta(
        name=identity.name,
        address=identity.address,
        port=identity.peer_port,
        api_port=identity.api_port,
        feature_level=FEATURE_LEVEL,
        environment=identity.environment_id,
        version=VERSION,
    )


def removal_alarms(refused_by: Collection[NodeId], view: ConsensusView) -> tuple[str, ...]:
    """Return an alarm message if this host seems to have been removed from the cluster while it was down.

    That is assumed if `view` shows no leader, and more than half of the other Raft voters are in `refused_by`, the
    peers that reject this host. A majority is enough, since some of the voters that this host remembers may have been
    removed too. Otherwise the result is empty.
    """
    others = {*view.voters} - {view.node}
    if view.stale_since is None or 2 * len(others & {*refused_by}) <= len(others):
        return ()
    advice = "`node leave --force` removes what is left of it here, except its volumes; then join again"
    return (f"THE OTHER HOSTS REFUSE THIS ONE: it was removed from the cluster; {advice}",)
