"""Rotates the cluster-wide keys that encrypt gossip and sign login sessions.

A rotation has steps: install the new key, use it, retire the old one. Each host confirms a step, and then the leader
starts the next (node.capabilities.keys.plan).

A host that has missed a rotation normally gets it from the Raft log. But if addresses have changed too, the leader can
find that host only through gossip, which needs the new key. So a host without a leader exchanges the latest rotation,
still encrypted, over TLS with the hosts that it does not hear in gossip.
"""

import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from random import Random

import msgspec
import trio

from node.auth.ring import open_ring, ring_of
from node.capabilities.keys.plan import awaited_hosts, plan_key_rotation
from node.capabilities.keys.shared_keys import SharedKeys
from node.commands import ConfirmKeyStep, EndKeyStep, InstallKeys
from node.consensus.driver import Consensus
from node.membership.claims import ClaimTransport
from node.membership.local_identity import LocalIdentity
from node.model import KeyRotation, RefusedError, State, host_of_node
from node.parts import Part
from node.peers.rpc import PeerCaller
from node.replica_ports import Unavailable
from node.runtime.slices import in_slices
from node.runtime.wakeup import Wakeup
from node.steps import Steps
from node.store.files import write_checked
from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.messages import Kind

BUSY_POLL_INTERVAL = 0.5
"""Seconds between passes while a rotation is requested or in progress."""
PEER_QUERY_INTERVAL = 3.0
"""Seconds that a host without a leader waits before each round of asking peers for their latest key rotation.

This is also the timeout of such a round.
"""
MAX_KNOWN, MAX_GUESSED = 2, 8
"""Limits on the connections in one round of asking peers for their latest key rotation.

At most MAX_KNOWN connections go to hosts at their last known addresses. At most MAX_GUESSED go to seed addresses, each
with a random guess as to which host is there now.
"""

log = logging.getLogger("corral.keys")


@dataclass(slots=True, eq=False)
class KeyRotator:
    """Confirms each step of a key rotation for this host and, on the leader, starts and advances rotations."""

    identity: LocalIdentity
    keys: SharedKeys
    consensus: Consensus
    link: ClaimTransport
    """Sends a request to a node at an explicit address, outside the connection pool."""
    rng: Random
    wakeup: Wakeup = field(default_factory=Wakeup)
    _saved: tuple[bytes, str] | None = None
    _seen: tuple[object, float] = (None, 0.0)
    """The step of the rotation, and since when this leader sees it."""
    _ask_at: float = inf

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "key rotation",
            self.run,
            wakes_on=("cluster", "group"),
            wake=self.wakeup.set,
            handlers={Kind.KEY_ROTATION: self.answer},
            alarms=self._alarms,
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Take part in rotations until cancelled."""
        task_status.started()
        await self.consensus.wait_state()
        while True:
            await self._save()
            if self.consensus.stale_since is not None:
                await self._query_peers()
                await self.wakeup.wait(at_most=PEER_QUERY_INTERVAL / 2)
                continue
            self._ask_at = inf
            try:
                await self._take_step()
            except (RefusedError, Unavailable) as error:
                log.debug("the rotation of keys has to wait: %s", error)
            is_busy = self.keys.applied.due or self.keys.applied.step != "done"
            await self.wakeup.wait(at_most=BUSY_POLL_INTERVAL if is_busy else 10 * PEER_QUERY_INTERVAL, debounce=0.05)

    async def answer(self, caller: PeerCaller, payload: bytes) -> bytes:
        """Answer a peer: adopt a manager's KeyRotation in `payload` if it is newer, and return this host's latest."""
        if not caller.is_worker:
            self._offer_rotation(payload)
        return self._encode_for(caller.node)

    def _alarms(self) -> Sequence[str]:
        rotation = self.keys.applied
        if not rotation.number or not self.consensus.is_current or open_ring(self.identity.current, rotation):
            return ()
        return ("this host cannot open the keys of gossip and sessions: `node cluster rotate gossip` makes new ones",)

    async def _save(self) -> None:
        latest, path = self.keys.latest, self.identity.folder.rotation_file
        if (latest.box, latest.step) != self._saved and (latest.number or path.exists()):
            # With the copies of all hosts: after a crash, the file may be ahead of the state until there is a leader.
            content = msgspec.msgpack.encode(msgspec.structs.replace(latest, confirmed=()))
            with suppress(OSError):  # Then the next start gossips only when it has read its log.
                await self.identity.offload(write_checked, path, content)
        self._saved = latest.box, latest.step

    async def _take_step(self) -> None:
        state, rotation, me = self.consensus.state, self.keys.applied, self.identity.current.node
        if self.consensus.is_current and any(host.node == me for host in awaited_hosts(state)):
            await self.consensus.submit(ConfirmKeyStep(node=me, number=rotation.number, step=rotation.step))
            return
        step, now = (rotation.number, rotation.step, bool(rotation.due), self.consensus.raft.term), trio.current_time()
        self._seen = self._seen if self._seen[0] == step else (step, now)
        if not self.consensus.leads_currently:
            return
        move = plan_key_rotation(state, now - self._seen[1], has_keys=self.keys.text_cipher(state) is not None)
        if move == "hand over":
            await self.consensus.step_down()
        elif move == "go on":
            await self.consensus.submit(EndKeyStep(number=rotation.number, step=rotation.step))
        elif move == "begin" and (host := host_of_node(state, me)) is not None and not host.is_worker:
            await self.consensus.submit(await in_slices(self._generate_keys(state, rotation)))
            log.info("rotation %d of the shared keys has begun (%s)", rotation.number + 1, rotation.due)

    def _generate_keys(self, state: State, before: KeyRotation) -> Steps[InstallKeys]:
        me, now, copies = self.identity.current, self.consensus.time_ms(), {}
        ring = ring_of(me, before).rotate(
            self.rng, now, ends_sessions=before.due in ("sessions", "demotion"), after_demotion=before.due == "demotion"
        )
        hosts = [host for host in state.hosts.values() if host.removed is None]
        for host in hosts:
            if host.is_worker:
                copies[host.node] = ring.seal_for(host.seal_key, host.environment_id, self.rng)
            else:
                copies[host.node] = ring.seal_copy(host.seal_key, self.rng)
            yield
        box, workers = ring.seal_box(self.rng), tuple(host.node for host in hosts if host.is_worker)
        return InstallKeys(
            node=me.node, number=before.number + 1, cause=before.due, copies=copies, box=box, workers=workers
        )

    async def _query_peers(self) -> None:
        self._ask_at = min(self._ask_at, trio.current_time() + PEER_QUERY_INTERVAL)
        if trio.current_time() < self._ask_at:
            return
        self._ask_at = inf
        with trio.move_on_after(PEER_QUERY_INTERVAL):
            async with trio.open_nursery() as nursery:
                for node, where in self._choose_peers():
                    nursery.start_soon(self._compare, node, where)

    def _choose_peers(self) -> list[tuple[NodeId, tuple[str, int]]]:
        """Pick the managers to compare rotations with.

        Peers that are alive in gossip have the same key and are skipped, unless this host cannot follow the log: then
        it must ask before they change keys.
        """
        me, members = self.identity.current, self.consensus.members.values()
        alive = {each.node: (each.address, each.peer_port) for each in members if each.status == "alive"}
        skipped = {me.node, *(() if self.consensus.problem else alive)}
        hosts = (host for host in self.consensus.state.hosts.values() if host.removed is None and not host.is_worker)
        known = {host.node: (host.address, host.peer_port) for host in hosts if host.node not in skipped}
        chosen = self.rng.sample(list(known.items()), min(MAX_KNOWN, len(known)))
        seeds = sorted({*me.seeds} - {*alive.values()})
        pairs = self.rng.sample(range(count := len(seeds) * len(known)), min(MAX_GUESSED, count))
        nodes = list(known)
        guessed = [(nodes[each // len(seeds)], seeds[each % len(seeds)]) for each in pairs]
        return list(dict.fromkeys(chosen + guessed))

    async def _compare(self, node: NodeId, where: tuple[str, int]) -> None:
        reply = await self.link.ask_unpooled(node, where, Kind.KEY_ROTATION, self._encode_for(node))
        with suppress(DecodeError):
            self._offer_rotation(reply or b"")

    def _offer_rotation(self, payload: bytes) -> None:
        try:
            self.keys.offer(msgspec.msgpack.decode(payload, type=KeyRotation))
        except msgspec.MsgspecError, ValueError, RecursionError:
            raise DecodeError("expected a rotation of keys") from None

    def _encode_for(self, node: NodeId | None) -> bytes:
        """Encode the latest rotation, including only the sealed copy of the keys for `node`."""
        latest = self.keys.latest
        copies = {each: copy for each, copy in latest.copies.items() if each == node}
        return msgspec.msgpack.encode(msgspec.structs.replace(latest, copies=copies, confirmed=()))
