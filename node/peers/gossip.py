"""Failure detection by gossip: runs the SWIM protocol over encrypted UDP, and reports which nodes are alive.

The *core* is the I/O-free state machine in protocol.swim. If it raises an unexpected error, a new core replaces it.
Datagrams that cannot be decrypted are dropped. The same port also answers the connectivity probes that a host sends
before it joins (the pre-flight check).
"""

import logging
import os
from collections.abc import Callable, Mapping, Sequence
from random import Random

import msgspec
import trio

from node.peers.datagrams import Datagrams
from node.peers.gossip_keys import GossipKeys
from node.peers.invalid_input import InvalidInput, InvalidInputLog
from node.plan.host.problems import LABEL
from node.replica_ports import MemberView
from node.runtime.logs import describe_error
from node.runtime.notify import notify
from protocol.errors import ProtocolError
from protocol.ids import Incarnation, NodeId
from protocol.probe import ProbeKeys, is_probe
from protocol.roles import GetWorkers
from protocol.seal import NONCE_BYTES, Keyring
from protocol.swim.core import Swim, SwimOutput
from protocol.swim.events import Event, MemberForgotten
from protocol.swim.members import GossipMember
from protocol.swim.messages import Address, MemberState, Meta
from protocol.swim.probe import Watched
from protocol.swim.timing import SwimTiming

MAX_DATAGRAMS_PER_ROUND = 8
"""Datagrams that are read before the timer and other tasks run."""

WORKER_LABEL = "worker"
"""The label of a member whose certificate is a worker's."""

RESTART_PAUSE = 1.0
"""Seconds before a failed core is replaced."""

_STATUS: Mapping[MemberState, str] = {
    MemberState.ALIVE: "alive",
    MemberState.SUSPECT: "suspect",
    MemberState.DEAD: "dead",
    MemberState.LEFT: "left",
}

log = logging.getLogger("corral.gossip")


class Gossip:
    """Runs the SWIM state machine (the core) for this node, and exposes the list of members."""

    def __init__(
        self,
        me: NodeId,
        meta: Meta,
        keyring: Callable[[], Keyring],
        *,
        probe_keys: ProbeKeys,
        incarnation: Incarnation,
        rng: Random,
        timing: SwimTiming | None = None,
        invalid_inputs: InvalidInputLog | None = None,
        is_host: Callable[[NodeId], bool] = lambda node: True,
        is_refused: Callable[[NodeId], bool] = lambda node: False,
        watched: Watched = dict,
        workers: GetWorkers = dict,
        labels: Callable[[float], dict[str, str]] = lambda now: {},
    ) -> None:
        """Set up gossip for the node `me`, which announces `meta` (its name, address and release) to the others.

        - `keyring` returns the current encryption keys, and `probe_keys` authenticates connectivity probes.
        - `incarnation` must be higher than before a restart, or other nodes ignore this node's announcements.
        - `is_host` tells whether a newly seen node is a host of the cluster. Only a few other nodes are admitted.
        - `is_refused` tells whether to drop a node's datagrams.
        - `watched` returns the members in constant Raft contact, and when each was last heard. They need few pings.
        - `workers` names the workers. Call `note_roles` when they may have changed.
        - `labels(now)` returns the labels to announce for this node. It is called at least once per SWIM probe.
        """
        self._me = me
        self._invalid_inputs = invalid_inputs or InvalidInputLog()
        self._keys = GossipKeys(me, keyring, workers)
        self._seeds: Mapping[tuple[str, int], NodeId] = {}
        self._rng = rng
        self._timing = timing or SwimTiming()
        self._is_host, self._watched, self._labels = is_host, watched, labels
        self._is_refused = is_refused
        self._swim = self._make_core(meta, incarnation)
        self._listeners: list[Callable[[Event], None]] = []
        self._waiting = trio.CancelScope()
        """Cancelling it makes the driver take the core's output."""
        self._views: dict[NodeId, MemberView] | None = None
        self._probe_keys = probe_keys

    def _make_core(self, meta: Meta, incarnation: Incarnation) -> Swim:
        now = trio.current_time()
        swim = Swim(self._me, meta, timing=self._timing, rng=self._rng, now=now, incarnation=incarnation)
        swim.set_host_check(self._is_host)
        swim.set_refusal_check(self._is_refused)
        swim.set_watched(self._watched)
        swim.set_workers(self._keys.workers)
        return swim

    @property
    def members(self) -> Mapping[NodeId, MemberView]:
        """All known members, including this node."""
        if self._views is None:
            self._views = {node: _view(member) for node, member in self._swim.members.items()}
        return self._views

    @property
    def dead(self) -> frozenset[NodeId]:
        """The other members that are dead or have left."""
        return frozenset(member.node for member in self._swim.gone)

    def dead_since(self) -> dict[NodeId, float]:
        """Return the other members that are dead or have left, with the time of that change in trio's clock."""
        return {member.node: member.changed_at for member in self._swim.gone}

    def address_of(self, node: NodeId) -> tuple[str, int] | None:
        """Return the address and peer port of a node."""
        member = self._swim.members.get(node)
        return (member.address.ip, member.address.port) if member else None

    def listen(self, listener: Callable[[Event], None]) -> None:
        """Call `listener` at each change of a member; it must not block."""
        self._listeners.append(listener)

    def note_roles(self) -> None:
        """Forget the members that are workers of other environments, if this node is a worker."""
        self._swim.set_workers(self._keys.workers)
        self._waiting.cancel()

    def join(self, seeds: Sequence[tuple[str, int]], nodes: Mapping[tuple[str, int], NodeId] | None = None) -> None:
        """Contact these addresses until one answers. `nodes` says who is there, as far as that is known."""
        self._seeds = nodes or {}
        self._swim.join([Address(*seed) for seed in seeds], trio.current_time())
        self._waiting.cancel()

    def update_meta(self, meta: Meta) -> None:
        """Announce this node's address and release, if they are new. Its labels stay."""
        labels = self._swim.members[self._me].meta.labels
        self._swim.update_meta(msgspec.structs.replace(meta, labels=labels), trio.current_time())
        self._waiting.cancel()

    async def leave(self) -> None:
        """Announce that this node leaves, and wait half a second for that to spread. No reply is awaited."""
        self._swim.leave(trio.current_time())
        self._waiting.cancel()
        await trio.sleep(0.5)

    async def run(self, sock: Datagrams, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Send and receive on `sock` until cancelled. If `run` is called again, the known members are kept."""
        self._views = None  # Listeners may have missed changes before a failure; they check by themselves, too.
        task_status.started()
        while True:
            waiting = self._waiting = trio.CancelScope()
            output = await self._next_output()
            for event in output.events:
                self._notify(event)
            for datagram in output.send:
                node = datagram.node or self._seeds.get(datagram.to)
                await sock.send(self._keys.seal(datagram.data, node, os.urandom(NONCE_BYTES)), datagram.to)
            waiting.deadline = output.wake_at
            with waiting:
                await sock.wait()
            # Datagrams come before the timer, so that a late loop suspects no member whose answer is here.
            for _ in range(MAX_DATAGRAMS_PER_ROUND):
                if (arrived := sock.receive()) is None:
                    break
                await self._handle_datagram(sock, *arrived)

    async def _next_output(self) -> SwimOutput:
        """Return the core's output; if the core fails, replace it and rejoin through the members that were alive."""
        seeds: list[Address] = []
        while True:
            try:
                self._update_labels(trio.current_time())
                self._swim.handle_timer(trio.current_time())
                return self._swim.take_output()
            except Exception:
                log.exception("the gossip core failed and is started again")
            broken = self._swim
            self._swim, self._views = self._make_core(broken.members[self._me].meta, broken.incarnation), None
            seeds = [broken.members[node].address for node in broken.alive - {self._me}] or seeds
            await trio.sleep(RESTART_PAUSE)
            self._swim.join(seeds, trio.current_time())

    def _update_labels(self, now: float) -> None:
        meta, labels = self._swim.members[self._me].meta, self._labels(now)
        if meta.labels != labels:
            self._swim.update_meta(msgspec.structs.replace(meta, labels=labels), now)
            self._views = None

    async def _handle_datagram(self, sock: Datagrams, data: bytes, source: Address) -> None:
        """Handle one datagram; an error affects only this datagram."""
        now = trio.current_time()
        try:
            if is_probe(data):
                if (answer := self._probe_keys.answer(data, now)) is not None:
                    await sock.send(answer, source)
                return
            plain, workers_of = self._keys.open(data)
            self._swim.handle_datagram(plain, source, now, workers_of)
        except ProtocolError as error:
            self._invalid_inputs.note(InvalidInput.DATAGRAM, source.ip, str(error), now)
        except Exception as error:
            # If the core is in a wrong state now, the next timer fails and replaces it.
            log.debug("a datagram made the gossip core fail", exc_info=error)
            self._invalid_inputs.note(
                InvalidInput.DATAGRAM, source.ip, f"a datagram that made the core fail: {describe_error(error)}", now
            )

    def _notify(self, event: Event) -> None:
        member, rows = event.member, self._swim.members
        if self._views is not None and member.node in rows:
            self._views = self._views | {node: _view(rows[node]) for node in (self._me, member.node)}
        else:
            self._views = None
        if member.node != self._me and not isinstance(event, MemberForgotten):
            log.info("%s (%s) is %s", member.meta.name, member.node[:8], _STATUS[member.state])
        notify(self._listeners, event)


def _view(member: GossipMember) -> MemberView:
    meta = member.meta
    return MemberView(
        node=member.node,
        name=meta.name,
        address=meta.address,
        peer_port=meta.port,
        api_port=meta.api_port,
        status=_STATUS[member.state],  # type: ignore[arg-type]
        version=meta.version,
        feature_level=meta.feature_level,
        problem=meta.labels.get(LABEL, ""),
        has_worker_certificate=WORKER_LABEL in meta.labels,
    )
