"""The plan for etcd's members, against a model of etcd that, unlike the real one, refuses no dangerous removal."""

import sys
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from types import ModuleType
from typing import Any

import pytest
from msgspec.structs import replace

from node.capabilities.orchestrators.kubernetes import control_plan
from node.capabilities.orchestrators.kubernetes.control_plan import (
    GRACE_MS,
    JOIN_MS,
    VOTING,
    EtcdMember,
    MemberFile,
    member_name,
)
from node.model import ControlPlane, Host, OrchestratorStatus
from node.model.kubernetes_release import DEFAULT_RELEASE
from protocol.ids import NodeId

SEEDS = 100
STEP_MS = 3000


@dataclass
class World:
    """Hosts with their disks, the record, and etcd."""

    rng: Random
    plan: Any = control_plan
    plane: ControlPlane = field(default_factory=lambda: ControlPlane(id=1, uuid="p", created=0, environment_id=5))
    hosts: dict[int, Host] = field(default_factory=dict)
    files: dict[int, MemberFile] = field(default_factory=dict)
    data: dict[int, str] = field(default_factory=dict)
    """Host → the id of the member whose data it has."""
    members: list[EtcdMember] = field(default_factory=list)
    silent_since: dict[str, int] = field(default_factory=dict)
    backups: list[ControlPlane] = field(default_factory=list)
    wanted: Any = DEFAULT_RELEASE
    leader: str = ""
    has_served: bool = False
    now: int = 0
    changed_at: int = 0

    def join(self) -> None:
        number, status = len(self.files) + 1, OrchestratorStatus(phase="ready")
        names = dict.fromkeys(("uuid", "name", "address"), f"h{number}")
        row = {"id": number, "created": 0, "environment_id": 5, "node": NodeId(f"n{number}"), "orchestrator": status}
        fields: dict[str, Any] = {**names, **row}
        self.hosts[number], self.files[number] = Host(**fields), MemberFile()

    def change(self, host_id: int, **fields: Any) -> None:
        self.hosts[host_id] = replace(self.hosts[host_id], **fields)

    @property
    def running(self) -> set[str]:
        return {member for host_id, member in self.data.items() if self.hosts[host_id].up}

    @property
    def voters(self) -> set[str]:
        return {each.id for each in self.members if not each.is_learner}

    @property
    def control_hosts(self) -> set[int]:
        return {host_id for host_id, member in self.data.items() if member in self.voters}

    @property
    def has_quorum(self) -> bool:
        return 2 * len(self.voters & self.running) > len(self.voters)

    def picture(self, me: int) -> Any:
        known = {"plane": self.plane, "hosts": self.hosts, "wanted": self.wanted, "now": self.now}
        return self.plan.ControlPlaneView(**known, me=me, token=f"{self.rng.getrandbits(48):x}")

    def problems(self) -> set[str]:
        up = (each for each, host in self.hosts.items() if host.up)
        found = (self.plan.find_problem(self.picture(me), self.files[me], has_data=me in self.data) for me in up)
        return set(filter(None, found))

    def run(self, ms: int) -> None:
        for _ in range(ms // STEP_MS):
            self.now += STEP_MS
            for host_id in self.rng.sample(sorted(self.hosts), len(self.hosts)):
                if self.hosts[host_id].up and self.rng.random() < 0.7:
                    self.lead(host_id)
                    self.keep(host_id)

    def record(self, action: Any) -> None:
        if self.rng.random() < 0.9:
            self.backups.append(self.plane)
            self.plane, self.changed_at = replace(self.plane, hosts=action.hosts), self.now
            self.has_served |= any(each.step in VOTING for each in action.hosts)

    def keep(self, me: int) -> None:
        picture = self.picture(me)
        self.change(me, orchestrator=OrchestratorStatus(phase="ready", is_control=me in self.control_hosts))
        action = self.plan.plan_own(picture, self.files[me], has_data=me in self.data)
        if isinstance(action, self.plan.RecordHosts):
            self.record(action)
        elif isinstance(action, self.plan.PrepareEtcd):
            self.start_empty(me, action.entry)
        elif isinstance(action, self.plan.DropData):
            assert self.data.pop(me) not in {each.id for each in self.members}, "a member has dropped its data"
        elif me in self.data and (action := self.plan.plan_upgrade(picture, is_ready=self.has_quorum)):
            if picture.entry(me).step == "member":
                assert "voting" not in {each.step for each in self.plane.hosts}, "two hosts upgrade at once"
            self.record(action)

    def start_empty(self, me: int, entry: Any) -> None:
        self.files[me] = MemberFile("p", entry.token)
        if entry.step == "founding":
            assert not self.has_served, "an empty etcd is founded where one had data"
            self.members = [EtcdMember(id=entry.token, name="", address=f"h{me}")]
        for place, member in enumerate(self.members):
            if member.address == f"h{me}" and (entry.step == "founding" or self.has_quorum):
                assert member.is_learner or not member.name, "a voter starts without its data"
                self.members[place] = replace(member, name=member_name(me, entry.token))
                self.data[me], self.files[me] = member.id, MemberFile("p", entry.token, has_run=True)

    def lead(self, me: int) -> None:
        if self.has_quorum and self.leader not in self.voters & self.running:
            self.leader, self.silent_since = self.rng.choice(sorted(self.voters & self.running)), {}
        if not self.has_quorum or self.data.get(me) != self.leader:
            return
        silent = {each.id for each in self.members} - self.running
        since = self.silent_since = {each: self.silent_since.get(each, self.now) for each in silent}
        seen = [replace(one, silent_ms=self.now - since[one.id]) if one.id in since else one for one in self.members]
        action = self.plan.plan_members(self.picture(me), seen, self.now - self.changed_at)
        if isinstance(action, self.plan.RecordHosts):
            self.record(action)
        elif isinstance(action, self.plan.AddLearner):
            if not silent and action.address not in {each.address for each in self.members}:
                self.members.append(EtcdMember(id=f"m{self.now}", name="", address=action.address, is_learner=True))
                self.record(action.then)
        elif action is not None:
            self.ask(action.verb, action.member.id)

    def ask(self, verb: str, member_id: str) -> None:
        if verb == "lead":
            self.leader, self.silent_since = member_id, {}
        elif verb == "remove":
            assert member_id != self.leader, "the leader removes itself"
            self.members = [each for each in self.members if each.id != member_id]
        else:
            self.members = [replace(one, is_learner=False) if one.id == member_id else one for one in self.members]
        assert self.has_quorum, f"{verb} has cost the quorum"

    def disturb(self) -> None:
        me, what = self.rng.choice(sorted(self.hosts)), self.rng.randrange(12)
        if what < 3:
            self.change(me, up=not self.hosts[me].up)
        elif what < 6:
            self.change(me, state="active" if self.hosts[me].state == "inactive" else "inactive")
        elif what < 8:
            self.join()
        elif what == 8 and len(self.hosts) > 1 and self.has_served:
            del self.hosts[me]
            self.data.pop(me, None)
        elif what == 9 and self.has_served:
            self.data.pop(me, None)
        elif what == 10:
            self.wanted = replace(self.wanted, version=f"1.34.{self.now}")
        elif backups := [each for each in self.backups if any(one.step in VOTING for one in each.hosts)]:
            self.plane, self.now = self.rng.choice(backups), self.now + JOIN_MS

    def check_at_rest(self) -> None:
        assert len(self.voters) == len(self.members) in (1, 3), "etcd stays at an even size"
        fit = {each for each, host in self.hosts.items() if host.up and host.state == "active"}
        if len(fit) >= 3:
            assert len(self.control_hosts & fit) == 3, "three fit hosts are not three members"
        if fit and self.voters <= self.running:
            assert self.control_hosts <= fit or fit <= self.control_hosts, "an inactive host keeps the role needlessly"
            assert {each.release for each in self.plane.hosts if each.step != "gone"} == {self.wanted}
        assert {each for each in self.data if self.hosts[each].up} <= self.control_hosts, "a former member keeps data"


def world_of(count: int, seed: int = 0, plan: Any = control_plan) -> World:
    world = World(Random(seed), plan)
    for _ in range(count):
        world.join()
    return world


def simulate(seed: int, plan: Any = control_plan) -> bool:
    """Return whether etcd has survived."""
    world = world_of(1 + seed % 5, seed, plan)
    for _ in range(10):
        world.run(world.rng.choice((STEP_MS, 4 * STEP_MS, 15 * STEP_MS, GRACE_MS + 10 * STEP_MS)))
        world.disturb()
    world.run(JOIN_MS + 2 * GRACE_MS)
    if world.has_quorum:
        world.check_at_rest()
    return world.has_quorum


def test_no_series_of_events_costs_data_or_the_quorum_and_each_comes_to_rest() -> None:
    survived = 0
    for seed in range(SEEDS):
        print("seed", seed)
        survived += simulate(seed)
    assert survived > SEEDS / 3


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("if entry is None or entry.token != file.token:", "if entry is None:"),
        ('not file.has_run and entry.step in ("founding", "learning")', "True"),
        ('each.step == "founding" and each.host_id not in', "each.host_id not in"),
        ("pair[0].silent_ms is not None), None)", "False), None)"),
        ('entry.step != "learning" and member.silent_ms is None', "True"),
        ("(is_next and is_calm)", "is_next"),
        ("is_surplus or picture.spares or is_fit(host)", "is_surplus"),
        ("len(voters) <= size or", "len(voters) <= size + 1 or"),
        ("if entry is not None and entry.host_id == picture.me:", "if False:"),
    ],
)
def test_the_simulation_finds_a_planted_bug(right: str, wrong: str, monkeypatch: pytest.MonkeyPatch) -> None:
    source, planted = Path(control_plan.__file__).read_text(), ModuleType("planted")
    assert source.count(right) == 1
    monkeypatch.setitem(sys.modules, "planted", planted)
    exec(source.replace(right, wrong), planted.__dict__)
    with suppress(AssertionError):
        for seed in range(10 * SEEDS):
            simulate(seed, planted)
        pytest.fail("no run has noticed it")


@pytest.mark.parametrize(("count", "members"), [(1, 1), (2, 1), (3, 3), (5, 3)])
def test_there_is_one_member_and_three_from_three_hosts_on(count: int, members: int) -> None:
    world = world_of(count)
    world.run(GRACE_MS)
    assert [each.step for each in world.plane.hosts] == ["member"] * members


@pytest.mark.parametrize(("count", "is_replaced"), [(3, False), (4, True)])
def test_a_dead_member_is_replaced_after_the_grace_time_if_a_host_is_free(count: int, *, is_replaced: bool) -> None:
    world = world_of(count)
    world.run(GRACE_MS)
    world.change(dead := min(world.control_hosts), up=False)
    world.run(GRACE_MS - STEP_MS)
    assert dead in world.control_hosts
    world.run(GRACE_MS)
    assert (len(world.voters), dead not in world.control_hosts) == (3, is_replaced)


@pytest.mark.parametrize("count", [3, 4])
def test_three_members_stay_while_one_is_inactive_and_rebooted(count: int) -> None:
    world = world_of(count)
    world.run(GRACE_MS)
    inactive = min(world.control_hosts)
    for is_up in (True, False, True):
        world.change(inactive, state="inactive", up=is_up)
        world.run(2 * GRACE_MS)
        assert (len(world.voters), inactive in world.control_hosts) == (3, count == 3)
        assert not control_plan.waits_for(world.picture(inactive))


def test_a_lost_quorum_and_lost_data_are_problems() -> None:
    world = world_of(3)
    world.run(GRACE_MS)
    world.change(1, up=False)
    assert not world.problems()
    world.change(2, up=False)
    assert ["lost its quorum" in each for each in world.problems()] == [True]
    alone = world_of(1)
    alone.run(GRACE_MS)
    alone.data, alone.files[1] = {}, MemberFile()
    alone.run(JOIN_MS)
    assert ["starts no empty one" in each for each in alone.problems()] == [True]


def test_a_backup_from_before_the_first_etcd_starts_no_second_one() -> None:
    world = world_of(2)
    world.run(GRACE_MS)
    (first,), early = world.control_hosts, world.backups[:2]
    world.change(first, state="inactive")
    world.run(GRACE_MS)
    world.change(first, state="active")
    for world.plane in early:
        world.run(GRACE_MS)
        assert [(each.host_id, each.step) for each in world.plane.hosts] == [(3 - first, "member")]


def test_etcd_is_told_the_new_address_of_a_member() -> None:
    world = world_of(1)
    world.run(GRACE_MS)
    world.change(1, address="elsewhere")
    action = control_plan.plan_members(world.picture(1), world.members, 0)
    assert isinstance(action, control_plan.ChangeEtcd)
    assert (action.verb, action.member.address) == ("update", "elsewhere")
