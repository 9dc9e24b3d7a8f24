"""The scene of `node upgrade`: the real state and planners, and hosts that are only the releases on their disks.

Administrators upgrade, roll back and finish at any moment; releases fail on some hosts; hosts lose power; leaders
change, and submit plans that are out of date.  One voter restarts at a time, and none takes the quorum away. The
barrier is passed only when all living hosts have the later format, and a failure before it leaves no host there.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from hashlib import sha256
from random import Random
from typing import Any

import msgspec

from node import commands as c
from node.capabilities.self_upgrade.plan import plan_own_upgrade
from node.config import FEATURE_LEVEL
from node.model import ClusterUpgrade, CorralRelease, Done, ReleaseArchive
from node.plan.barrier import WAIT_FOR_DEAD, is_barrier_due, must_roll_back
from node.plan.leader.self_upgrade import plan_cluster_upgrade
from node.replica_ports import MemberView
from node.state.apply import apply
from node.state.codec import state_digest
from protocol.ids import NodeId
from tests.fakes.states import group_of, grown


def level_of(release: str) -> int:
    """Releases are called LEVEL.NUMBER."""
    return int(release.partition(".")[0])


@dataclass(eq=False)
class Machine:
    """A host: what it runs, and what it would start with."""

    id: int
    node: NodeId
    running: str
    current: str
    is_on: bool = True
    trying: str | None = None
    tried: set[int] = field(default_factory=set)

    @property
    def is_well(self) -> bool:
        return self.is_on and self.trying is None


class SelfUpgradeStory:
    """One seed."""

    def __init__(self, seed: int, show: Callable[[str], None]) -> None:
        self.rng, self.show = Random(seed), show
        level = self.rng.choice([FEATURE_LEVEL - 1, FEATURE_LEVEL - 1, FEATURE_LEVEL])
        self.state = grown(self.rng.choice([1, 2, 3, 3, 4, 7]), feature_level=level)
        self.machines = [Machine(host.id, host.node, f"{level}.0", f"{level}.0") for host in self.state.hosts.values()]
        count = len(self.machines)
        self.voters = self.rng.sample(self.machines, 1 if count < 3 else 3 if count < 7 else 5)
        self.leader, self.now = self.voters[0], 1000
        self.late: list[c.SingleCommand] = []
        self.is_calm = False
        self.companions: set[int] = set()
        """The learners whose last turn was together with another host."""

    @property
    def trace(self) -> str:
        return sha256(state_digest(self.state).encode()).hexdigest()

    @property
    def upgrade(self) -> ClusterUpgrade:
        assert self.state.cluster.upgrade is not None
        return self.state.cluster.upgrade

    def run(self) -> None:
        self._start()
        acts = (self._lead, self._work, self._administer, self._break, self._submit_late)
        for act in self.rng.choices(acts, (10, 25, 2, 1, 2), k=600):
            act()
            self.now += self.rng.randrange(500)
            away = [each for each in self.machines if each.trying is not None and each.id not in self.companions]
            assert len(away) <= 1, "two hosts restart at once"
            lowest = min(level_of(each.running) for each in self.machines)
            assert lowest >= self.state.feature_level, "a host runs a release that cannot read the state"
        self._settle()
        self._start()
        self._settle()
        assert self.upgrade.state == ("finished" if self.upgrade.changes_format else "upgraded"), self.upgrade
        assert self.state.feature_level == FEATURE_LEVEL
        assert {each.current for each in self.machines} == {self.upgrade.release.version}

    def _settle(self) -> None:
        self.is_calm = True
        for each in self.machines:
            each.is_on = True
        for _ in range(60 * len(self.machines)):
            self._lead()
            self._work()
        assert not must_roll_back(self.state), "a failed upgrade pauses changes for ever"

    def _submit(self, command: c.SingleCommand) -> bool:
        applied = apply(self.state, command, at=self.now)
        self.state, is_done = applied.state, isinstance(applied.result, Done)
        self.show(f"{command} -> {applied.result}")
        return is_done

    def _has_quorum(self, besides: Machine | None = None) -> bool:
        return 2 * sum(each.is_well and each is not besides for each in self.voters) > len(self.voters)

    def _start(self) -> None:
        level = FEATURE_LEVEL - (0 if self.is_calm else self.rng.choice([0, 0, 1, 2]))
        archives = (ReleaseArchive(digest="0" * 64, size=1),)
        release = CorralRelease(version=f"{level}.{self.now}", feature_level=level, archives=archives)
        self._submit(c.UpgradeCluster(release=release, source=self.leader.node))

    def _administer(self) -> None:
        if self.rng.random() < 0.4 or self.state.cluster.upgrade is None:
            self._start()
        else:
            self._submit(
                self.rng.choice([c.FinishClusterUpgrade(), c.FinishClusterUpgrade(), c.RollBackClusterUpgrade()])
            )

    def _break(self) -> None:
        off = [each for each in self.machines if not each.is_on]
        machine = self.rng.choice(off if off and self.rng.random() < 0.7 else self.machines)
        machine.is_on, machine.trying, machine.running = not machine.is_on, None, machine.current

    def _lead(self) -> None:
        if not self._has_quorum():
            return
        if not self.leader.is_well or self.rng.random() < 0.03:
            self.leader = self.rng.choice([each for each in self.voters if each.is_well])
        for each in self.machines:
            if each.is_well != self.state.hosts[each.id].up and (each.is_well or self.rng.random() < 0.5):
                self._submit((c.MarkHostUp if each.is_well else c.MarkHostDown)(id=each.id, why=""))
        group = group_of(self.leader.node, [each.node for each in self.voters])
        members = {each.node: self._member(each) for each in self.machines if each.is_on}
        well = {each.node for each in self.machines if each.is_well}
        # To the planner, a leader of the log's own format is one whose state has today's.
        is_old = level_of(self.leader.running) == self.state.feature_level
        state = msgspec.structs.replace(self.state, feature_level=FEATURE_LEVEL) if is_old else self.state
        for step in plan_cluster_upgrade(state, group, members, well, self.now):
            if isinstance(step, c.GiveUpgradeTurn):
                self._check_turn(next(each for each in self.machines if each.id == step.host_id))
                assert not {each.id for each in self.voters} & set(step.others), "voters restart together"
                assert self.upgrade.changes_format or not step.others, "hosts restart together without need"
                self.companions = self.companions - {step.host_id} | set(step.others)
                self.late.append(step)
            self._submit(step)
        dead_for = {each.node: WAIT_FOR_DEAD for each in self.machines if not each.is_on}
        if level_of(self.leader.running) == FEATURE_LEVEL and is_barrier_due(
            self.state, members, group.voters, dead_for
        ):
            self._pass_barrier()

    def _pass_barrier(self) -> None:
        living = [each for each in self.machines if each.is_on]
        assert all(level_of(each.trying or each.running) == FEATURE_LEVEL for each in living), "a host is left behind"
        assert not self.upgrade.is_moving, "the barrier is passed while hosts change their release"
        self._submit(c.MigrateState(level=FEATURE_LEVEL))
        assert not self.upgrade.may_roll_back(self.state.feature_level) or not self.upgrade.changes_format
        for each in (each for each in self.machines if level_of(each.current) < FEATURE_LEVEL):  # `node host add`
            each.running, each.current, each.trying = self.leader.running, self.leader.running, None

    def _check_turn(self, machine: Machine) -> None:
        assert len(self.voters) == 1 or self._has_quorum(besides=machine), "a restart takes the quorum away"
        others = [each for each in self.machines if each is not machine and each.is_well]
        behind = [each for each in others if self.upgrade.of_host(each.id).status != "done"]
        assert not (behind and machine is self.leader), "the leader is not the last"
        assert machine not in self.voters or set(behind) <= set(self.voters), "a voter restarts before a learner"

    def _submit_late(self) -> None:
        """The plan of an earlier leader, for any host."""
        if self.late and self.upgrade.turn is not None:
            self._submit(c.GiveUpgradeTurn(number=self.upgrade.number, host_id=self.rng.choice(self.machines).id))

    def _member(self, machine: Machine) -> MemberView:
        release = machine.trying or machine.running
        known: dict[str, Any] = {"name": "", "address": "", "peer_port": 0, "api_port": 0, "status": "alive"}
        return MemberView(node=machine.node, version=release, feature_level=level_of(release), **known)

    def _work(self) -> None:
        machine = self.rng.choice(self.machines)
        if machine.trying is not None and not self.is_calm and self.rng.random() < 0.7:
            return
        if machine.trying is not None:
            has_passed = self.is_calm or self.rng.random() < 0.9
            machine.running, machine.trying = machine.trying if has_passed else machine.running, None
        elif machine.is_on and self._has_quorum() and self.state.cluster.upgrade is not None:
            self._take_step(machine, self.upgrade)
            if must_roll_back(self.state) and self.rng.random() < 0.3:
                self._submit(c.RollBackClusterUpgrade())

    def _take_step(self, machine: Machine, upgrade: ClusterUpgrade) -> None:
        previous = upgrade.of_host(machine.id).previous or machine.running
        target = previous if upgrade.is_rollback else upgrade.release.version
        was_tried = upgrade.number in machine.tried
        step = plan_own_upgrade(
            upgrade, machine.id, is_managed=True, runs_target=machine.running == target, was_tried=was_tried
        )
        if step == "restart":
            machine.trying = target
            machine.tried.add(upgrade.number)
        if step == "confirm":
            machine.current = target
        status: Any = {"install": "ready", "confirm": "done", "fail": "failed"}.get(step)
        if status is not None:
            self._submit(
                c.ReportHostUpgrade(node=machine.node, number=upgrade.number, status=status, running=machine.running)
            )
