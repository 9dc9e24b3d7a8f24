"""The scene of a Raft group alone: the story of tests/sim/raft_story, with somebody who asks for what is not safe.

Here voters are drained and preferred, too, and members are sent states in place of their own.  In some lives a voter
comes back with an empty disk, while all else is well and nothing on its way: more than that Raft cannot bear.  In some
a voter becomes read-only: its host is alive, and its core is driven no more.
"""

from contextlib import suppress
from dataclasses import replace
from functools import partial

from protocol.errors import DecodeError
from protocol.ids import NodeId
from protocol.raft.core import Raft
from protocol.raft.messages import AppendReply, Config, RaftMessage, decode_message, make_config, unwrap
from protocol.raft.voters import HostView
from tests.sim.mangling import mangle
from tests.sim.raft_check import Checker
from tests.sim.raft_cluster import Faults
from tests.sim.raft_parts import Member
from tests.sim.raft_story import RECOVERY, Story

BOLD = 0.3
WIPED = 0.3
"""Chance that a voter loses its disk in the end."""
READ_ONLY = 0.5
"""Chance that a voter becomes read-only in the end."""
QUIET = 1.0
"""Seconds without a proposal, after which all voters have what is committed."""


class StrictChecker(Checker):
    """Adds what does visible harm in rare orders of events only."""

    def check_send(self, sender: Member, receiver: NodeId, message: RaftMessage, target: Member | None = None) -> None:
        super().check_send(sender, receiver, message, target)
        if isinstance(reply := unwrap(message), AppendReply) and reply.ok and sender.raft is not None:
            is_fit = message.term >= sender.raft.term
            self.require(is_fit, f"3.3: {sender.name[0]} takes entries of term {message.term} in {sender.raft.term}")


class BoldStory(Story):
    """Asks for several changes of voters at once, too, which the core must refuse."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.cluster.check = StrictChecker(seed)
        self._strands = seed % 4 == 3
        self._stranded_until = 0.0
        self._is_quiet = False
        self._zones = {name: self.rng.choice("xy") for name in self.cluster.members}
        self._drained, self._preferred = set[NodeId](), set[NodeId]()
        self._read_only_since: dict[NodeId, float] = {}
        self._troubles += (self._drain, self._prefer, self._replace_state, self._babble)

    def run(self) -> None:
        super().run()
        self._end()

    def _end(self) -> None:
        """When all is well again, a voter may lose its disk, and one may become read-only."""
        leader = self.cluster.leader()
        others = [voter for voter in leader.config.voters if voter != leader.me] if leader is not None else []
        if len(others) > 1 and self.rng.random() < WIPED:
            self._is_quiet = True
            self.cluster.run_until(self.cluster.now + QUIET)
            self.cluster.wipe(self.rng.choice(others))
            self._is_quiet, self._acknowledged_before = False, len(self.cluster.acknowledged)
            self.cluster.run_until(self.cluster.now + RECOVERY, self._is_settled)
            assert self._is_settled(), f"seed {self.cluster.check.seed}: no agreement after a disk was wiped"

        if self.rng.random() < READ_ONLY:
            self._fill_disk()

    def _fill_disk(self) -> None:
        """Have a voter save nothing any more; if there is a learner, that is to vote in its place."""
        leader = self.cluster.leader()
        if leader is None or self._all_vote or len(leader.config.voters) < 3 or not leader.config.learners:
            return
        full = self.rng.choice([voter for voter in leader.config.voters if voter != leader.me])
        self._read_only_since[full] = self.cluster.now
        self.cluster.kill(full, is_noticed=False)

        def is_replaced() -> bool:
            leader = self.cluster.leader()
            return leader is not None and full not in leader.config.voters and len(leader.config.voters) >= 3

        self.cluster.run_until(self.cluster.now + RECOVERY, is_replaced)
        assert is_replaced(), f"seed {self.cluster.check.seed}: a read-only host keeps its vote"

    def _propose(self) -> None:
        if not self._is_quiet:
            super()._propose()

    def _keep_members(self) -> None:
        if not self._is_quiet:
            super()._keep_members()

    def _look(self, raft: Raft, ready: list[NodeId]) -> HostView:
        forgetful = [name for name, peer in raft.peers(self.cluster.now).items() if peer.has_lost_log]
        seen = super()._look(raft, ready)
        return replace(
            seen,
            dead_since={name: since for name, since in seen.dead_since.items() if name not in self._read_only_since},
            zones=self._zones,
            lost_log=forgetful,
            drained=self._drained,
            preferred=self._preferred,
            read_only_since=self._read_only_since,
        )

    def _drain(self, one: NodeId) -> None:
        """A person wants to have this host free of duties, or rolls that back."""
        self._drained ^= {one}

    def _prefer(self, one: NodeId) -> None:
        self._preferred ^= {one}

    def _replace_state(self, one: NodeId) -> None:
        """The leader holds a member's state to be another than it should be."""
        leader = self.cluster.leader()
        if leader is not None:
            self.cluster.act_on(leader.me, lambda raft: raft.replace_state(one, self.cluster.now))

    def _babble(self, _: NodeId) -> None:
        """Messages arrive that no release of ours has sent."""
        for sample in self.cluster.samples.values():
            with suppress(DecodeError):
                decode_message(mangle(sample, self.rng))

    def _end_trouble(self) -> None:
        self._drained = set()
        super()._end_trouble()

    def _trouble(self) -> None:
        if self._strands and self.rng.random() < 0.25:
            self._strand_far()
        elif self.cluster.now > self._stranded_until:
            super()._trouble()

    def _strand_far(self) -> None:
        """Leave the leader alone with a tail that reaches beyond where the others make their next snapshot."""
        leader = self.cluster.leader()
        is_over = self.cluster.now > self._stranded_until
        if leader is None or not self._is_troubled or leader.transferee is not None or not is_over:
            return
        for name in self.cluster.members:
            self.cluster.start(name)
        self.cluster.faults = Faults()
        self.cluster.partition({leader.me})
        for _number in range(60):
            self.cluster.propose(leader.me, 6)
        until = self._stranded_until = self.cluster.now + self.rng.uniform(1.0, 3.5)
        for name in self.cluster.members:
            if name != leader.me:
                self.cluster.at(until, partial(self.cluster.make_snapshot, name))
        self.cluster.at(until + 0.01, self.cluster.heal)

    def _odd_config(self, config: Config) -> Config | None:
        if len(config.voters) < 3 or self.rng.random() >= BOLD:
            return super()._odd_config(config)
        gone: set[NodeId] = set(self.rng.sample(config.voters, 2))
        return make_config(set(config.voters) - gone, set(config.learners) | gone)
