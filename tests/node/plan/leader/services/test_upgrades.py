"""Upgrades in service: batches, what is kept, finish, rollback, cancel, and bad days in between."""

from itertools import pairwise
from random import Random
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings, strategies as st

from node.commands import (
    ActivateService,
    AddContainer,
    Batch,
    CancelUpgrade,
    ChangeStackUpgrade,
    Command,
    ContinueUpgrade,
    DeactivateService,
    FinishUpgrade,
    MarkHostDown,
    MarkHostUp,
    Observation,
    Placement,
    RemoveService,
    ReportContainers,
    RestartService,
    RollBackUpgrade,
    SetContainerDesired,
    SetHostState,
    UpdateService,
    UpgradeMove,
    UpgradeService,
    UpgradeToService,
)
from node.model import Container, ContainerStatus, Done, HealthCheck, State
from node.plan.leader.rounds import ClusterView, Planner
from node.plan.leader.services.failed_upgrades import STUCK_MS
from node.state.apply import apply
from node.state.rules.affinity import RULE_PREFIX
from node.state.volumes.mounts import MOVE_LABEL
from tests.fakes.planning import plan
from tests.fakes.service_world import ServiceWorld
from tests.fakes.states import carried_out, done, launch, with_service
from tests.node.plan.leader.services.test_lifecycle import live, settled, shop

NEW = launch(image_uuid="docker:nginx:1.9-alpine")
INTERVAL = 2000


class Cluster:
    """A service that is upgraded, in steps: the leader plans, then the hosts do it."""

    def __init__(self, **fields: Any) -> None:
        self.state = settled(shop(**fields))
        self.now = 100_000
        self.rng = Random(2)
        self.fewest = self.most = self.serving

    @property
    def rows(self) -> list[Container]:
        return live(self.state)

    @property
    def serving(self) -> int:
        return sum(row.seen.status == "running" and row.desired == "running" for row in self.rows)

    def do(self, command: Command) -> None:
        self.state = done(self.state, command, at=self.now)

    def upgrade(self, **fields: Any) -> None:
        self.do(UpgradeService(id=1, launch=NEW, interval_ms=INTERVAL, **fields))

    def step(self, *, acts: bool = True) -> bool:
        """Plan once, and have the hosts do it; return whether anything changed."""
        before = self.state
        if commands := plan(self.state, ClusterView(), self.now, self.rng):
            self.state = done(self.state, Batch(commands=commands), at=self.now)
        if acts:
            self.state = carried_out(self.state, at=self.now)
        self.fewest, self.most = min(self.fewest, self.serving), max(self.most, self.serving)
        return self.state is not before

    def run(self, seconds: int = 60) -> str:
        """Let some time pass; return the service's state."""
        for _ in range(seconds * 4):
            self.step()
            self.now += 250
        return self.state.services[1].state

    def images(self, desired: str = "running") -> list[str]:
        return sorted(row.launch.image for row in self.rows if row.desired == desired)


OLD_IMAGE, NEW_IMAGE = launch().image, NEW.image


@pytest.mark.parametrize(("batch", "start_first"), [(1, False), (2, False), (1, True), (3, True)])
def test_upgrade_replaces_all_in_batches_and_keeps_the_old_ones(batch: int, start_first: bool) -> None:
    cluster = Cluster(scale=5)
    names = sorted(row.name for row in cluster.rows)
    cluster.upgrade(batch_size=batch, start_first=start_first)
    assert cluster.run() == "upgraded"
    assert cluster.images() == [NEW_IMAGE] * 5
    assert cluster.images("stopped") == [OLD_IMAGE] * 5
    assert sorted(row.name for row in cluster.rows if row.desired == "running") == names
    assert cluster.fewest >= 5 - (0 if start_first else batch)
    assert cluster.most <= 5 + batch


@pytest.mark.parametrize(("start_first", "fewest", "most"), [(True, 5, 10), (False, 4, 5)])
def test_replicas_start_together_only_beside_the_old_ones(start_first: bool, fewest: int, most: int) -> None:
    cluster = Cluster(scale=5)
    cluster.upgrade(start_together=True, start_first=start_first)
    assert (cluster.run(), cluster.images()) == ("upgraded", [NEW_IMAGE] * 5)
    assert (cluster.fewest >= fewest, cluster.most >= most) == (True, True)


def test_batches_are_as_far_apart_as_was_asked_for() -> None:
    cluster, begun = Cluster(scale=3), list[int]()
    cluster.upgrade()
    for _ in range(60):
        count = len(cluster.rows)
        cluster.step()
        begun += [cluster.now] * (len(cluster.rows) - count)
        cluster.now += 250
    assert [later - earlier for earlier, later in pairwise(begun)] == [INTERVAL] * 2


def test_finish_removes_the_old_containers() -> None:
    cluster = Cluster(scale=2)
    cluster.upgrade()
    cluster.run()
    new = {row.id for row in cluster.rows if row.desired == "running"}
    cluster.do(FinishUpgrade(id=1))
    assert cluster.run() == "active"
    assert {row.id for row in cluster.rows} == new
    assert cluster.state.services[1].upgrade is None
    assert cluster.state.services[1].launch == NEW


@pytest.mark.parametrize("after_seconds", [0, 1, 3, 60])
def test_rollback_at_any_moment_brings_back_the_same_containers(after_seconds: int) -> None:
    cluster = Cluster(scale=3)
    before = {(row.id, row.name, row.address, row.host_id) for row in cluster.rows}
    cluster.upgrade()
    cluster.run(after_seconds)
    cluster.do(RollBackUpgrade(id=1))
    assert cluster.run() == "active"
    assert {(row.id, row.name, row.address, row.host_id) for row in cluster.rows} == before
    assert cluster.images() == [OLD_IMAGE] * 3
    assert cluster.state.services[1].launch == launch()
    assert cluster.fewest >= 2


def test_rollback_takes_no_next_batch_while_an_old_container_may_still_be_stopping() -> None:
    cluster = Cluster(scale=2)
    cluster.upgrade()
    while len(cluster.rows) < 4:
        cluster.step()
        cluster.now += 250
    last = cluster.rows[-1]
    made = Observation(container_id=last.id, seen=ContainerStatus(status="created"))
    cluster.do(ReportContainers(node=cluster.state.hosts[last.host_id or 0].node, observations=(made,)))
    cluster.step(acts=False)
    cluster.do(RollBackUpgrade(id=1))
    for _ in range(10):
        cluster.step(acts=False)
        cluster.now += INTERVAL
    assert [row.desired for row in cluster.rows] == ["stopped", "running", "running", "removed"]
    assert cluster.run() == "active"


@pytest.mark.parametrize(
    ("message", "step_failed"),
    [("exited with code 0", False), ("port is already allocated", True), ("exited early: the volume plugin", True)],
)
@pytest.mark.parametrize("command", [RollBackUpgrade(id=1), RestartService(id=1)])
def test_container_that_is_to_start_again_is_trouble_only_if_it_cannot(
    command: Command, message: str, step_failed: bool
) -> None:
    cluster = Cluster(scale=1)
    if isinstance(command, RollBackUpgrade):
        cluster.upgrade()
        cluster.run(5)
    cluster.now += 1000
    cluster.do(command)
    cluster.step(acts=False)
    row = cluster.state.containers[1]
    seen = msgspec.structs.replace(row.seen, status="exited", message=message, step_failed=step_failed)
    ended = Observation(container_id=1, seen=seen)
    cluster.do(ReportContainers(node=cluster.state.hosts[1].node, observations=(ended,)))
    cluster.step(acts=False)
    assert (message in str(cluster.state.services[1].message)) == step_failed


def test_canceled_upgrade_stays_as_it_is_and_can_go_on() -> None:
    cluster = Cluster(scale=4)
    cluster.upgrade()
    cluster.run(3)
    cluster.do(CancelUpgrade(id=1))
    assert cluster.run() == "canceled-upgrade"
    images = cluster.images()
    assert {OLD_IMAGE, NEW_IMAGE} == set(images)
    assert len(images) == 4
    cluster.do(ContinueUpgrade(id=1))
    assert cluster.run() == "upgraded"
    assert cluster.images() == [NEW_IMAGE] * 4


def test_old_container_that_is_deleted_during_an_upgrade_is_replaced_in_its_slot_once_it_is_gone() -> None:
    cluster = Cluster(scale=2)
    cluster.upgrade()
    cluster.do(CancelUpgrade(id=1))
    cluster.do(SetContainerDesired(id=1, desired="removed", why="a person"))
    cluster.step(acts=False)
    assert len(cluster.rows) == 2
    assert cluster.run(2) == "canceled-upgrade"
    assert sorted(row.name for row in cluster.rows) == ["shop_web_1", "shop_web_2"]


def test_image_that_does_not_exist_costs_no_container() -> None:
    """The new container is made before the old one of its host stops."""
    cluster = Cluster(scale=2)
    cluster.upgrade()
    for _ in range(100):
        cluster.step(acts=False)
        for row in cluster.rows:
            if row.launch == NEW:
                seen = ContainerStatus(status="error", message="pull: no such image")
                host = cluster.state.hosts[row.host_id or 0]
                report = ReportContainers(node=host.node, observations=(Observation(container_id=row.id, seen=seen),))
                cluster.do(report)
        cluster.now += 250
    assert cluster.serving == 2
    service = cluster.state.services[1]
    assert service.state == "upgrading"
    assert "no such image" in (service.message or "")
    cluster.do(RollBackUpgrade(id=1))
    assert cluster.run() == "active"
    assert cluster.images() == [OLD_IMAGE] * 2


PATIENCE = 30_000


def fail(cluster: Cluster, seconds: int, status: Any = "error") -> int:
    """Let new containers fail for so long, or until the service does no longer upgrade; return how long it took."""
    began = cluster.now
    while cluster.now < began + seconds * 1000 and cluster.state.services[1].state == "upgrading":
        cluster.step(acts=False)
        for row in cluster.rows:
            if row.launch == NEW and row.seen.status != status and row.desired == "running":
                seen = ContainerStatus(status=status, message="no such image", starts=int(status == "running"))
                host = cluster.state.hosts[row.host_id or 0]
                report = ReportContainers(node=host.node, observations=(Observation(container_id=row.id, seen=seen),))
                cluster.do(report)
        cluster.now += 250
    return cluster.now - began


def test_upgrade_rolls_back_by_itself_when_its_time_is_over_and_says_why() -> None:
    cluster = Cluster(scale=3)
    before = {row.id for row in cluster.rows}
    cluster.upgrade(roll_back_after_ms=PATIENCE)
    assert PATIENCE <= fail(cluster, 60) <= PATIENCE + 1000
    assert cluster.serving == 3
    assert cluster.run() == "active"
    service = cluster.state.services[1]
    assert service.upgrade_failure == "the upgrade was rolled back after 30 s: shop_web_1: no such image"
    assert (service.message, {row.id for row in cluster.rows}) == (None, before)
    cluster.upgrade()
    assert cluster.state.services[1].upgrade_failure == ""


def test_container_that_runs_and_is_not_healthy_takes_the_upgrade_back() -> None:
    check = HealthCheck(port=80, request_line="GET / HTTP/1.0")
    cluster = Cluster(scale=2)
    cluster.do(
        UpgradeService(id=1, launch=launch(image_uuid=NEW.image_uuid, health_check=check), roll_back_after_ms=PATIENCE)
    )
    assert cluster.run() == "active"
    assert "is not healthy yet: no good answer from GET / HTTP/1.0 on port 80" in (
        cluster.state.services[1].upgrade_failure
    )


@pytest.mark.parametrize("monitor_ms", [0, 10_000])
@pytest.mark.parametrize(
    ("reports", "state"),
    [
        ([{"health": "starting"}], "upgrading"),
        ([{"health": "unhealthy"}], "upgrading"),
        ([{"health": "healthy"}, {"health": "unhealthy"}], "rolling-back"),
        ([{"health": "starting", "starts": 2}], "rolling-back"),
        ([{"status": "exited", "exit_code": 1}], "rolling-back"),
    ],
)
def test_automatic_rollback_spares_only_a_container_that_may_be_initializing_its_data(
    monitor_ms: int, reports: list[dict[str, Any]], state: str
) -> None:
    cluster = Cluster(scale=1)
    database = launch(data_volumes=("db:/db",))
    cluster.do(UpgradeService(id=1, launch=database, roll_back_after_ms=PATIENCE, monitor_ms=monitor_ms))
    for _ in ("search", "placement"):
        cluster.step()
    row = cluster.rows[-1]
    for fields in reports:
        seen = Observation(container_id=row.id, seen=msgspec.structs.replace(row.seen, **fields))
        cluster.do(ReportContainers(node=cluster.state.hosts[row.host_id or 0].node, observations=(seen,)))
    cluster.now += 10 * PATIENCE
    cluster.step(acts=False)
    assert cluster.state.services[1].state == state
    if reports == [{"health": "unhealthy"}]:
        assert "neither restarted nor rolled back" in str(cluster.state.services[1].message)


def test_container_that_its_host_says_nothing_of_takes_the_upgrade_back() -> None:
    cluster = Cluster(scale=1)
    cluster.upgrade(roll_back_after_ms=PATIENCE)
    while cluster.state.services[1].state == "upgrading":
        cluster.step(acts=False)
        cluster.now += 1000
    assert cluster.state.services[1].upgrade_failure.endswith("after 30 s: shop_web_1 does not run yet")


def test_each_batch_is_monitored_also_the_last_one() -> None:
    cluster = Cluster(scale=2)
    cluster.upgrade(monitor_ms=10_000)
    assert (cluster.run(9), cluster.images().count(NEW_IMAGE)) == ("upgrading", 1)
    assert (cluster.run(10), cluster.images().count(NEW_IMAGE)) == ("upgrading", 2)
    assert cluster.state.services[1].message == "2 of 2 replaced; shop_web_2 has to keep running for 10 s"
    assert cluster.run(3) == "upgraded"


def test_leader_plans_again_at_the_moment_when_monitoring_ends() -> None:
    cluster, planner = Cluster(scale=1), Planner()
    cluster.upgrade(monitor_ms=10_000)
    cluster.run(8)
    ends_at = (cluster.rows[-1].since or 0) + 10_000
    planner.round(cluster.state, ClusterView(), ends_at - 300, Random(0))
    assert planner.next_timer_in(ends_at - 300) == 0.3


@pytest.mark.parametrize(("rolls_back", "state"), [(PATIENCE, "rolling-back"), (None, "upgrading")])
def test_restart_that_was_too_quick_to_be_seen_counts_as_a_crash(rolls_back: int | None, state: str) -> None:
    cluster = Cluster(scale=1)
    cluster.upgrade(monitor_ms=10_000, roll_back_after_ms=rolls_back)
    cluster.run(8)
    row = cluster.rows[-1]
    again = Observation(container_id=row.id, seen=msgspec.structs.replace(row.seen, starts=2, started=cluster.now))
    cluster.do(ReportContainers(node=cluster.state.hosts[row.host_id or 0].node, observations=(again,)))
    cluster.now += 8000
    cluster.step(acts=False)
    service = cluster.state.services[1]
    assert service.state == state
    assert "shop_web_1 has ended by itself" in (service.message or service.upgrade_failure)


def test_upgrade_without_that_option_waits_for_people() -> None:
    cluster = Cluster(scale=2)
    cluster.upgrade()
    assert fail(cluster, 600) == 600_000


def test_upgrade_that_finds_no_place_rolls_back_by_itself() -> None:
    cluster = Cluster(scale=2)
    new = launch(labels={f"{RULE_PREFIX}host_label": "ssd=true"})
    cluster.do(UpgradeService(id=1, launch=new, interval_ms=INTERVAL, roll_back_after_ms=PATIENCE))
    assert cluster.run() == "active"
    assert "no host fits" in cluster.state.services[1].upgrade_failure


def test_finish_in_the_middle_of_a_swap_leaves_one_container_in_each_slot() -> None:
    for steps in range(1, 8):
        cluster = Cluster(scale=3)
        cluster.upgrade(batch_size=2)
        for number in range(steps):
            cluster.step(acts=number % 2 == 0)
        cluster.state = apply(cluster.state, CancelUpgrade(id=1), at=cluster.now).state
        while cluster.state.services[1].state == "canceling-upgrade":
            cluster.step()
        cluster.do(FinishUpgrade(id=1))
        assert cluster.run() == "active"
        assert sorted(row.number or 0 for row in cluster.rows) == [1, 2, 3]


def test_new_container_that_failed_to_start_for_want_of_the_old_ones_port_gets_its_turn() -> None:
    """It may have been started while Docker was restarting, and is held back since."""
    cluster = Cluster(hosts=1, scale=1)
    cluster.upgrade()
    cluster.step(acts=False)
    (new,) = (row for row in cluster.rows if row.launch == NEW)
    seen = ContainerStatus(status="error", external_id="made", message="port is already allocated")
    host = cluster.state.hosts[new.host_id or 0]
    cluster.do(ReportContainers(node=host.node, observations=(Observation(container_id=new.id, seen=seen),)))
    cluster.step(acts=False)
    assert cluster.images("stopped") == [OLD_IMAGE]


def test_fixed_port_goes_from_the_old_container_to_the_new_one_on_the_only_host() -> None:
    cluster = Cluster(hosts=1, scale=1, launch=launch(ports=("8088:80/tcp",)))
    new = launch(image_uuid="docker:nginx:1.9-alpine", ports=("8088:80/tcp",))
    cluster.do(UpgradeService(id=1, launch=new))
    assert cluster.run() == "upgraded"
    assert [row.ports[0].public for row in cluster.rows] == [8088, 8088]
    cluster.do(RollBackUpgrade(id=1))
    assert cluster.run() == "active"


@pytest.mark.parametrize("goes_back", [False, True])
def test_container_that_has_no_place_does_not_hold_up_the_upgrade_of_the_others(goes_back: bool) -> None:
    cluster = Cluster(hosts=2, scale=3, launch=launch(ports=("8088:80",)))
    cluster.do(UpgradeService(id=1, launch=launch(image_uuid=NEW.image_uuid, ports=("8088:80",))))
    cluster.run()
    if goes_back:
        cluster.do(RollBackUpgrade(id=1))
        cluster.run()
    service = cluster.state.services[1]
    assert (service.state, cluster.serving) == ("updating-active" if goes_back else "upgraded", 2)
    assert "port 8088/tcp taken" in (service.message or "")


def test_address_goes_from_the_old_container_to_the_new_one_and_back() -> None:
    cluster = Cluster(scale=3, retain_ip=True)
    before = {(row.number, row.address) for row in cluster.rows}
    for following in (RollBackUpgrade(id=1), FinishUpgrade(id=1)):
        cluster.upgrade(batch_size=2)
        assert cluster.run() == "upgraded"
        for image in (NEW_IMAGE, OLD_IMAGE):
            assert {(row.number, row.address) for row in cluster.rows if row.launch.image == image} == before
        cluster.do(following)
        assert cluster.run() == "active"
        assert {(row.number, row.address) for row in cluster.rows} == before
    assert cluster.images() == [NEW_IMAGE] * 3
    assert "keep their addresses" in refused(cluster.state, UpgradeService(id=1, launch=launch(), start_first=True))


def test_new_container_keeps_the_address_that_the_old_one_has_not_given_back_yet() -> None:
    cluster = Cluster(scale=1, retain_ip=True)
    cluster.upgrade()
    assert cluster.run() == "upgraded"
    old, new = cluster.rows
    assert old.address == new.address
    seen = msgspec.structs.replace(new.seen, status="none", taken_address=new.address)
    node = cluster.state.hosts[new.host_id or 0].node
    cluster.do(ReportContainers(node=node, observations=(Observation(container_id=new.id, seen=seen),)))
    assert cluster.state.containers[new.id].address == old.address


def test_address_stays_behind_when_the_new_container_must_go_to_another_host() -> None:
    cluster = Cluster(hosts=2, scale=1, retain_ip=True)
    (old,) = cluster.rows
    cluster.do(SetHostState(id=old.host_id or 0, state="inactive"))
    cluster.upgrade()
    assert cluster.run() == "upgraded"
    (new,) = (row for row in cluster.rows if row.desired == "running")
    assert new.host_id != old.host_id
    assert new.address != old.address


def test_start_first_needs_another_host_for_a_fixed_port_and_says_so() -> None:
    cluster = Cluster(hosts=1, scale=1, launch=launch(ports=("8088:80/tcp",)))
    new = launch(image_uuid="docker:nginx:1.9-alpine", ports=("8088:80/tcp",))
    cluster.do(UpgradeService(id=1, launch=new, start_first=True))
    assert cluster.run() == "upgrading"
    assert cluster.serving == 1
    assert "8088" in (cluster.state.services[1].message or "")


def test_start_first_does_not_wait_for_a_container_that_needs_the_port_of_the_old_one() -> None:
    """A plan from before the upgrade that is committed late puts it there."""
    cluster = Cluster(hosts=1, scale=1, launch=launch(ports=("8088:80/tcp",)))
    [old] = cluster.rows
    cluster.do(UpgradeService(id=1, launch=launch(image_uuid=NEW.image_uuid, ports=("8088:80/tcp",)), start_first=True))
    beside = Placement(host_id=1, address="10.42.0.99", ports=old.ports)
    cluster.do(AddContainer(uuid="late", service_id=1, number=1, placement=beside, why="the scale is 1"))
    fails = ContainerStatus(status="error", external_id="late", message="port is already allocated", step_failed=True)
    late = msgspec.structs.replace(cluster.rows[-1], seen=fails)
    cluster.state = msgspec.structs.replace(cluster.state, containers={**cluster.state.containers, late.id: late})
    cluster.step(acts=False)
    assert cluster.state.containers[old.id].desired == "stopped"


def test_stopped_service_takes_the_new_launch_config_at_once() -> None:
    cluster = Cluster(scale=2)
    cluster.do(DeactivateService(id=1))
    assert cluster.run() == "inactive"
    cluster.upgrade()
    assert cluster.run() == "inactive"
    assert cluster.rows == []
    cluster.do(ActivateService(id=1))
    assert cluster.run() == "active"
    assert cluster.images() == [NEW_IMAGE] * 2


def test_scale_can_change_during_and_after_an_upgrade() -> None:
    cluster = Cluster(scale=3)
    cluster.upgrade()
    cluster.run(1)
    cluster.do(UpdateService(id=1, scale=5))
    assert cluster.run() == "upgraded"
    assert cluster.images() == [NEW_IMAGE] * 5
    cluster.do(UpdateService(id=1, scale=1))
    assert cluster.run() == "upgraded"
    assert cluster.images() == [NEW_IMAGE]
    cluster.do(RollBackUpgrade(id=1))
    assert cluster.run() == "active"
    assert cluster.images() == [OLD_IMAGE]


def refused(state: State, command: Command) -> str:
    result = apply(state, command, at=1).result
    assert not isinstance(result, Done)
    return result.message


def test_next_upgrade_must_wait_while_the_last_one_is_being_finished() -> None:
    cluster = Cluster()
    assert "must be" in refused(cluster.state, FinishUpgrade(id=1))
    cluster.upgrade()
    cluster.run()
    cluster.do(FinishUpgrade(id=1))
    assert "is finishing-upgrade" in refused(cluster.state, UpgradeService(id=1, launch=NEW))


MENDED = launch(image_uuid="docker:nginx:2")


@pytest.mark.parametrize("status", ["error", "exited"])
def test_upgrade_takes_the_place_of_a_failed_one_and_rolls_back_to_the_same_old_containers(status: str) -> None:
    cluster = Cluster(scale=3)
    before = {row.id for row in cluster.rows}
    cluster.upgrade()
    fail(cluster, 5, status)
    cluster.do(UpgradeService(id=1, launch=MENDED))
    assert (cluster.run(), cluster.images()) == ("upgraded", [MENDED.image] * 3)
    cluster.do(RollBackUpgrade(id=1))
    assert (cluster.run(), cluster.state.services[1].launch) == ("active", launch())
    assert {row.id for row in cluster.rows} == before
    assert cluster.fewest >= 2


@pytest.mark.parametrize(("has_run_ms", "keeps_old"), [(100, True), (60_000, False)])
def test_container_between_two_crashes_does_not_displace_the_old_one(has_run_ms: int, keeps_old: bool) -> None:
    cluster = Cluster(scale=2)
    before = {row.id for row in cluster.rows}
    cluster.upgrade()
    fail(cluster, 5, "exited")
    new = next(row for row in cluster.rows if row.id not in before)
    seen = ContainerStatus(status="running", external_id="new", starts=3, started=cluster.now - has_run_ms)
    node = cluster.state.hosts[new.host_id or 0].node
    cluster.do(ReportContainers(node=node, observations=(Observation(container_id=new.id, seen=seen),)))
    cluster.do(UpgradeService(id=1, launch=MENDED))
    assert (before <= {row.id for row in cluster.rows if row.desired != "removed"}) == keeps_old


@pytest.mark.parametrize("second_for", [0, 1, 60])
@pytest.mark.parametrize("first_for", [1, 60])
@pytest.mark.parametrize("fields", [{}, {"retain_ip": True}, {"launch": launch(ports=("8088:80/tcp",))}])
def test_rollback_of_two_upgrades_leads_to_the_last_complete_version_on_the_same_hosts(
    fields: dict[str, Any], first_for: int, second_for: int
) -> None:
    cluster = Cluster(scale=3, **fields)
    before = {(row.number, row.host_id, row.launch.image) for row in cluster.rows}
    for wanted, seconds in ((NEW, first_for), (MENDED, second_for)):
        wanted = msgspec.structs.replace(wanted, ports=cluster.state.services[1].launch.ports)
        cluster.do(UpgradeService(id=1, launch=wanted, interval_ms=INTERVAL))
        cluster.run(seconds)
    if first_for == 60:
        before = {(number, host, NEW.image) for number, host, _ in before}
    cluster.do(RollBackUpgrade(id=1))
    assert cluster.run() == "active"
    assert {(row.number, row.host_id, row.launch.image) for row in cluster.rows} == before
    assert cluster.fewest >= 2


def test_start_first_upgrade_spreads_containers_that_shared_a_host() -> None:
    cluster = Cluster(hosts=2, scale=0)
    for command in (SetHostState(id=2, state="inactive"), UpdateService(id=1, scale=2)):
        cluster.do(command)
    cluster.run(2)
    assert [row.host_id for row in cluster.rows] == [1, 1]
    cluster.do(SetHostState(id=2, state="active"))
    cluster.upgrade(start_first=True)
    assert cluster.run() == "upgraded"
    assert {row.host_id for row in cluster.rows if row.desired == "running"} == {1, 2}


class Stack(Cluster):
    """Three services of one stack: two are upgraded, the third is left alone."""

    def __init__(self) -> None:
        super().__init__(scale=1)
        self.state = settled(with_service(with_service(self.state, "api"), "db"), Random(9))
        for each in (1, 2):
            self.do(UpgradeService(id=each, launch=NEW))

    @property
    def states(self) -> list[str]:
        return [row.state for row in self.state.services.values()]


@pytest.mark.parametrize(("move", "image"), [("finishupgrade", NEW_IMAGE), ("rollback", OLD_IMAGE)])
def test_stack_is_finished_or_rolled_back_as_a_whole(move: UpgradeMove, image: str) -> None:
    cluster = Stack()
    cluster.run()
    assert cluster.states == ["upgraded", "upgraded", "active"]
    cluster.do(ChangeStackUpgrade(id=1, move=move))
    cluster.run()
    assert cluster.states == ["active"] * 3
    assert [row.launch.image for row in cluster.state.services.values()] == [image, image, OLD_IMAGE]


def test_stack_is_not_finished_while_one_service_is_on_its_way() -> None:
    cluster = Stack()
    cluster.run()
    cluster.do(RollBackUpgrade(id=2))
    cluster.run()
    cluster.do(UpgradeService(id=2, launch=NEW))
    assert "service api is upgrading: wait for it" in refused(
        cluster.state, ChangeStackUpgrade(id=1, move="finishupgrade")
    )
    cluster.do(ChangeStackUpgrade(id=1, move="cancelupgrade"))
    assert cluster.states == ["upgraded", "canceling-upgrade", "active"]
    cluster.run()
    cluster.do(ChangeStackUpgrade(id=1, move="continueupgrade"))
    cluster.run()
    assert cluster.states == ["upgraded", "upgraded", "active"]


def test_stack_without_an_upgrade_says_so() -> None:
    assert "one of its services must be" in refused(Cluster().state, ChangeStackUpgrade(id=1, move="rollback"))


EVENTS = st.sampled_from(
    ("cancel", "continue", "finish", "roll back", "upgrade", "scale 1", "scale 4", "delete", "down", "up", "wait")
)


@settings(max_examples=50, deadline=None)
@given(st.lists(st.tuples(EVENTS, st.integers(0, 6)), max_size=8), st.integers(1, 3), st.booleans(), st.booleans())
def test_upgrade_ends_well_whatever_happens_in_between(
    events: list[tuple[str, int]], batch: int, start_first: bool, goes_back: bool
) -> None:
    cluster = Cluster(scale=3)
    cluster.upgrade(batch_size=batch, start_first=start_first)
    commands: dict[str, Command] = {
        "cancel": CancelUpgrade(id=1),
        "continue": ContinueUpgrade(id=1),
        "finish": FinishUpgrade(id=1),
        "roll back": RollBackUpgrade(id=1),
        "upgrade": UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:2"), batch_size=batch),
        "scale 1": UpdateService(id=1, scale=1),
        "scale 4": UpdateService(id=1, scale=4),
        "down": MarkHostDown(id=1, why="test"),
        "up": MarkHostUp(id=1, why="test"),
    }
    for event, steps in events:
        if event == "delete" and cluster.rows:
            row = cluster.rows[steps % len(cluster.rows)]
            cluster.do(SetContainerDesired(id=row.id, desired="removed", why="test"))
        elif event in commands:
            cluster.state = apply(cluster.state, commands[event], at=cluster.now).state
        for _ in range(steps):
            cluster.step()
            cluster.now += 500
            scale = cluster.state.services[1].scale
            numbers = [row.number for row in cluster.rows if row.desired == "running"]
            assert len(set(numbers)) <= max(scale, 4)
            assert max(map(numbers.count, numbers), default=1) <= 2
    cluster.state = apply(cluster.state, commands["up"], at=cluster.now).state
    state = cluster.run()
    if state == "canceled-upgrade":
        cluster.do(ContinueUpgrade(id=1))
        state = cluster.run()
    if state == "upgraded":
        cluster.do(RollBackUpgrade(id=1) if goes_back else FinishUpgrade(id=1))
        state = cluster.run()
    assert state == "active"
    service = cluster.state.services[1]
    assert len(cluster.rows) == cluster.serving == service.scale
    assert service.upgrade is None
    cluster.do(RemoveService(id=1))
    assert cluster.run() == "removed"


def broken_world(*, start_first: bool) -> ServiceWorld:
    """A service that has never run, in an upgrade that does no better."""
    world = ServiceWorld(shop(scale=3))
    world.broken = set(world.state.hosts)
    for command in (None, UpgradeService(id=1, launch=NEW, batch_size=2, start_first=start_first)):
        assert command is None or world.try_(command)
        for _ in range(10):
            world.step()
    assert world.state.services[1].state == "upgrading"
    return world


@pytest.mark.parametrize("start_first", [False, True])
def test_rollback_to_containers_that_fail_ends_so_that_another_upgrade_can_mend_them(start_first: bool) -> None:
    world = broken_world(start_first=start_first)
    assert world.try_(RollBackUpgrade(id=1))
    for _ in range(10):
        world.step()
    assert world.state.services[1].state == "active"
    assert [row.launch.image == NEW.image for row in world.live(1)] == [False] * 3
    assert world.try_(UpgradeService(id=1, launch=NEW))


def pass_time(world: ServiceWorld, steps: int = 40) -> str:
    for _ in range(steps):
        world.step()
    return world.state.services[1].state


def upgraded_world(*, start_first: bool, hosts: int = 3, **options: Any) -> ServiceWorld:
    state = shop(hosts=hosts, scale=3, launch=launch(**options))
    world = ServiceWorld(settled(state))
    new = msgspec.structs.replace(NEW, **options)
    assert world.try_(UpgradeService(id=1, launch=new, batch_size=1, interval_ms=0, start_first=start_first))
    assert pass_time(world) == "upgraded"
    return world


def stuck_world(*, start_first: bool) -> ServiceWorld:
    """A rollback in which only the old containers cannot run."""
    world = upgraded_world(start_first=start_first)
    world.broken_images = {OLD_IMAGE}
    assert world.try_(RollBackUpgrade(id=1))
    assert pass_time(world) == "rolling-back"
    return world


@pytest.mark.parametrize("start_first", [False, True])
def test_rollback_to_containers_that_fail_keeps_the_new_ones_and_says_what_to_do(start_first: bool) -> None:
    world = stuck_world(start_first=start_first)
    assert len(world.serving(1)) == (3 if start_first else 2)
    message = world.state.services[1].message or ""
    assert "the rollback waits for shop_web_1: `node container rm 1i1` makes it again" in message
    assert "`node service upgrade shop/web IMAGE` gives the rollback up" in message
    world.broken_images = set()
    assert pass_time(world) == "active"


@pytest.mark.parametrize("start_first", [False, True])
def test_upgrade_ends_a_rollback_that_waits_and_costs_no_container_that_serves(start_first: bool) -> None:
    world = stuck_world(start_first=start_first)
    serving = world.serving(1)
    assert world.try_(UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:2"), interval_ms=0))
    assert world.serving(1) == serving
    assert pass_time(world) == "upgraded"
    assert world.try_(FinishUpgrade(id=1))
    assert pass_time(world) == "active"
    assert [row.launch.image for row in world.live(1)] == ["nginx:2"] * 3


@pytest.mark.parametrize("steps", [0, 3, 40])
@pytest.mark.parametrize("start_first", [False, True])
def test_second_rollback_leaves_one_image(start_first: bool, steps: int) -> None:
    world = stuck_world(start_first=start_first)
    assert world.try_(UpgradeService(id=1, launch=MENDED, interval_ms=0))
    pass_time(world, steps)
    world.broken_images = set()
    assert world.try_(RollBackUpgrade(id=1))
    assert pass_time(world) == "active"
    assert [row.launch.image for row in world.live(1)] == [OLD_IMAGE] * 3


def test_rollback_ends_without_the_containers_that_wait_for_a_dead_host() -> None:
    world = upgraded_world(start_first=False, labels={MOVE_LABEL: "no"})
    assert world.try_(RollBackUpgrade(id=1))
    world.step()
    world.dead = {world.state.containers[1].host_id or 0}
    assert pass_time(world) == "updating-active"
    assert "which is down" in (world.state.services[1].message or "")
    world.dead = set()
    assert pass_time(world) == "active"
    assert [row.id for row in world.serving(1)] == [1, 2, 3]


def test_rollback_goes_on_with_the_others_while_an_old_container_of_a_dead_host_has_no_place() -> None:
    world = upgraded_world(start_first=True, hosts=6, ports=("8088:80/tcp",))
    world.dead = {world.state.containers[1].host_id or 0}
    assert world.try_(RollBackUpgrade(id=1))
    assert pass_time(world) == "active"
    assert [row.launch.image for row in world.serving(1)] == [OLD_IMAGE] * 3


def test_rollback_from_another_service_says_what_to_do_and_ends_with_an_upgrade_in_place() -> None:
    state = with_service(shop(scale=2), "v2", launch=NEW, scale=0)
    world, replace = ServiceWorld(settled(state)), UpgradeToService(id=1, to_id=2, final_scale=2, interval_ms=0)
    assert world.try_(replace)
    assert pass_time(world) == "upgraded"
    world.broken_images = {OLD_IMAGE}
    assert world.try_(RollBackUpgrade(id=1))
    assert pass_time(world) == "rolling-back"
    assert "gives the rollback up" in (world.state.services[1].message or "")
    assert not world.try_(replace)
    assert world.try_(UpgradeService(id=1, launch=NEW, interval_ms=0))
    assert pass_time(world) == "upgraded"
    assert (len(world.serving(1)), len(world.serving(2))) == (2, 2)


def test_upgrade_cannot_end_a_rollback_until_that_has_waited_for_a_minute() -> None:
    world = upgraded_world(start_first=True)
    world.eager = 0.0
    assert world.try_(RollBackUpgrade(id=1))
    pass_time(world, 4)
    assert not world.try_(UpgradeService(id=1, launch=NEW))
    world.now += STUCK_MS - 10_000
    pass_time(world, 1)  # The planner's look at all services comes too early to see it.
    assert not world.try_(UpgradeService(id=1, launch=NEW))
    world.now += 10_000
    pass_time(world, 4)
    assert world.try_(UpgradeService(id=1, launch=NEW))
