"""The scene of gossip alone: a group under every fault that tests/sim/swim_cluster knows, watched for its rules.

Always: what a host believes of another moves to higher claims only, and whoever refutes does so in a higher incarnation
than it was accused in.  In the end: all who are up know of each other, and what each says of itself.  In half of the
groups the first host leads: it hears all others without datagrams, as by heartbeats, and must notice failures in time.
"""

from contextlib import suppress
from random import Random

import msgspec

from protocol.errors import DecodeError
from protocol.ids import Incarnation, NodeId
from protocol.swim.core import Swim
from protocol.swim.messages import MemberState, decode_packet
from protocol.swim.probe import MAX_SKIPS
from protocol.swim.timing import SwimTiming
from tests.sim.mangling import mangle
from tests.sim.swim_cluster import Host, SwimCluster

TROUBLE = 25.0
LAST_SUSPICIONS = 12.0
"""Seconds after which no suspicion is left of when things went wrong."""
SETTLE_WITHIN = 90.0
FORGET = 12.0
"""Seconds after which the dead are forgotten in some groups, instead of a day."""


class GossipStory:
    """One life of a group from one seed."""

    settle_within = SETTLE_WITHIN

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.rng = Random(f"{seed} gossip")
        timing = SwimTiming(forget_timeout=FORGET) if self.rng.random() < 0.3 else None
        self.cluster = SwimCluster(self.rng.randint(3, 7), seed, timing)
        self._believed: dict[tuple[int, NodeId], tuple[Swim, Incarnation, MemberState]] = {}
        self._heard: dict[NodeId, float] = {}
        """When the leader last heard each host."""
        self._has_leader = seed % 2 == 1

    def run(self) -> None:
        cluster = self.cluster
        acts = (
            *(self._kill, self._restart, self._pause, self._resume, self._cut, self._heal, self._weather),
            *(self._leave, self._rename, self._babble),
        )
        end = cluster.now + TROUBLE
        while cluster.now < end:
            self._watch(self.rng.choice([0.1, 0.5, 2.0]))
            self.rng.choice(acts)(self.rng.choice(cluster.hosts))
        cluster.end_faults()
        self._watch(LAST_SUSPICIONS)
        start = cluster.now
        while not (cluster.is_converged() and self._know_names()):
            self._watch(0.5)
            self._require(cluster.now < start + self.settle_within, f"not converged: {cluster.describe()}")
        deaths = len(cluster.deaths())
        self._watch(10.0)
        self._require(len(cluster.deaths()) == deaths, "somebody was buried although nothing is wrong")
        if self._has_leader:
            self._fail_alone(is_heard=self.rng.random() < 0.5)

    def _fail_alone(self, *, is_heard: bool) -> None:
        """The leader suspects a killed host with its next probe; it also notices if only its datagrams get lost."""
        cluster, (leader, *others) = self.cluster, self.cluster.hosts
        if leader.swim.local_health:  # Its probes take longer.
            return
        victims = others if is_heard else [self.rng.choice(others)]
        if is_heard:
            cluster.cut([leader], victims)
        else:
            cluster.kill(victims[0])
        probes = 2 + (MAX_SKIPS if is_heard else 0)
        self._watch(cluster.timing.silent_after + probes * cluster.timing.probe_interval + 0.1)
        is_noticed = any(leader.swim.members[host.node].state is not MemberState.ALIVE for host in victims)
        self._require(is_noticed, "the leader has noticed no failure")

    def _hear_heartbeats(self) -> None:
        leader, *others = self.cluster.hosts
        leader.swim.set_watched(lambda: self._heard)
        self._heard |= {host.node: self.cluster.now for host in others if host.is_up and not host.is_paused}

    def _watch(self, seconds: float) -> None:
        for _ in range(max(1, round(seconds / 0.1))):
            if self._has_leader:
                self._hear_heartbeats()
            self.cluster.run(0.1)
            for host in self.cluster.hosts:
                self._check(host)

    def _know_names(self) -> bool:
        """Whether everybody knows what each says of itself now."""
        hosts = self.cluster.hosts
        return all(
            one.swim.members[other.node].meta == other.swim.members[other.node].meta for one in hosts for other in hosts
        )

    def _check(self, host: Host) -> None:
        for number, node in [pair for pair in self._believed if pair[0] == host.number]:
            if node not in host.swim.members:
                del self._believed[number, node]  # Whoever was forgotten may come back as it likes.
        for node, member in host.swim.members.items():
            known = self._believed.get((host.number, node))
            if known is not None and known[0] is host.swim:
                # Of one incarnation a suspicion may be all that is taken back, and only by a higher one.
                grew = (member.incarnation, member.state) >= known[1:] or self._may_be_new(known[2])
                self._require(grew, f"{host.number} went back from {known[1:]} to {member.incarnation} {member.state}")
            self._believed[host.number, node] = (host.swim, member.incarnation, member.state)

    def _may_be_new(self, believed: MemberState) -> bool:
        """Whether somebody who was gone may have been forgotten since, and come back as it likes."""
        return believed in (MemberState.DEAD, MemberState.LEFT) and self.cluster.timing.forget_timeout == FORGET

    def _require(self, holds: bool, what: str) -> None:
        assert holds, f"seed {self.seed} at {self.cluster.now:.1f}: {what}"

    def _kill(self, host: Host) -> None:
        if sum(each.is_up for each in self.cluster.hosts) > 2 and host.is_up and not host.is_paused:
            self.cluster.kill(host)

    def _restart(self, _: Host) -> None:
        for host in self.cluster.hosts:
            if not host.is_up:
                self.cluster.restart(host)

    def _pause(self, host: Host) -> None:
        if host.is_up:
            self.cluster.pause(host)

    def _resume(self, _: Host) -> None:
        for host in self.cluster.hosts:
            if host.is_paused and host.is_up:
                self.cluster.resume(host)

    def _cut(self, host: Host) -> None:
        others = [each for each in self.cluster.hosts if each is not host]
        some = self.rng.sample(others, self.rng.randint(1, len(others)))
        self.cluster.cut([host], some, one_way=self.rng.random() < 0.5)

    def _heal(self, _: Host) -> None:
        self.cluster.heal()

    def _weather(self, _: Host) -> None:
        network = self.cluster.network
        network.loss, network.duplication = self.rng.choice([0.0, 0.1, 0.3]), self.rng.choice([0.0, 0.2])
        network.delay = self.rng.choice([(0.0005, 0.003), (0.01, 0.3), (0.1, 1.5)])

    def _leave(self, host: Host) -> None:
        """Say goodbye, and end once that is known, or before."""
        if host.is_up and not host.is_paused and sum(each.is_up for each in self.cluster.hosts) > 2:
            host.swim.leave(self.cluster.now)
            self.cluster.poke(host)
            self._watch(self.rng.choice([0.1, 1.0, 3.0]))
            self.cluster.kill(host)

    def _rename(self, host: Host) -> None:
        if host.is_up and not host.is_paused:
            meta = host.swim.members[host.node].meta
            host.swim.update_meta(msgspec.structs.replace(meta, name=f"h{self.rng.randrange(10)}"), self.cluster.now)
            self.cluster.poke(host)

    def _babble(self, _: Host) -> None:
        """Something arrives under the right seal that is no gossip, or none that this release knows."""
        for _number in range(5):
            with suppress(DecodeError):
                decode_packet(mangle(self.cluster.last, self.rng))
