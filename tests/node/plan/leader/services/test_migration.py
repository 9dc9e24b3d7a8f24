"""Drained hosts: their containers start elsewhere first, and what cannot move stays or stops at the deadline."""

from typing import Any

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings, strategies as st

from node.commands import (
    AddContainer,
    Command,
    DrainHost,
    Placement,
    SetContainerDesired,
    SetHostState,
    SetSetting,
    UpgradeService,
)
from node.model import Container, VolumeOptions
from node.state.apply import apply
from node.state.jobs import START_ONCE
from node.state.rules.affinity import GLOBAL_LABEL
from node.state.volumes.mounts import SHARED_SETTING
from node.state.volumes.single_writer import VOLUMES_LABEL
from tests.fakes.service_world import STEP_MS, ServiceWorld, describe, numbers_twice
from tests.fakes.states import admit, grown, launch, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import report


def world(hosts: int = 3, scale: int = 3, seed: int = 1, **options: Any) -> ServiceWorld:
    """A service that runs."""
    cluster = ServiceWorld(with_service(with_stack(grown(hosts)), scale=scale, launch=launch(**options)), seed)
    pass_time(cluster, 12)
    assert len(cluster.serving(1)) >= 1
    return cluster


def pass_time(cluster: ServiceWorld, steps: int) -> None:
    for _ in range(steps):
        cluster.step()


def on(cluster: ServiceWorld, host_id: int) -> list[Container]:
    return [row for row in cluster.live(1) if row.host_id == host_id]


def test_containers_of_a_drained_host_run_elsewhere_first_and_keep_their_names() -> None:
    cluster = world(scale=6)
    names = sorted(row.name for row in cluster.live(1))
    cluster.try_(DrainHost(id=1))
    cluster.eager = 0.5
    for _ in range(60):
        cluster.step()
        assert len(cluster.serving(1)) >= 6, "fewer than the scale"
        assert sum(row.seen.status == "running" for row in cluster.live(1)) <= 7, "more than one at a time"
        assert cluster.state.services[1].state == "active"
    assert on(cluster, 1) == []
    assert sorted(row.name for row in cluster.live(1)) == names
    assert cluster.state.hosts[1].state == "inactive"


def test_large_service_moves_a_tenth_at_a_time() -> None:
    cluster = world(hosts=2, scale=40)
    cluster.try_(DrainHost(id=1))
    most = 0
    for _ in range(60):
        cluster.step()
        assert len(cluster.serving(1)) >= 40
        most = max(most, sum(row.desired == "running" for row in cluster.live(1)))
    assert most == 44
    assert on(cluster, 1) == []


def test_host_that_is_activated_again_keeps_what_has_not_moved() -> None:
    cluster = world(hosts=2, scale=4)
    before = {row.id for row in on(cluster, 1)}
    cluster.try_(DrainHost(id=1))
    pass_time(cluster, 2)
    assert len(cluster.live(1)) == 5
    cluster.try_(SetHostState(id=1, state="active"))
    pass_time(cluster, 12)
    assert {row.id for row in on(cluster, 1)} == before
    assert len(cluster.serving(1)) == len(cluster.live(1)) == 4


@pytest.mark.parametrize(
    "options",
    [
        {"data_volumes": ("db:/var/lib/db",), "labels": {VOLUMES_LABEL: "per-host"}},
        {"labels": {GLOBAL_LABEL: "true"}},
        {"labels": {START_ONCE: "true"}},
        {"ports": ("8088:80/tcp",)},
    ],
)
def test_container_that_cannot_move_runs_until_the_deadline_and_again_once_the_host_is_activated(
    options: dict[str, Any],
) -> None:
    cluster = world(**options)
    before = {row.id for row in cluster.live(1)}
    cluster.try_(DrainHost(id=1, deadline_ms=20 * STEP_MS))
    pass_time(cluster, 18)
    assert len(cluster.serving(1)) == 3
    pass_time(cluster, 10)
    assert [row.seen.status for row in on(cluster, 1)] == ["exited"]
    assert len(cluster.serving(1)) == 2
    service = cluster.state.services[1]
    if GLOBAL_LABEL not in service.launch.labels:
        assert "`node host activate h1` starts it again" in (service.message or "")
    cluster.try_(SetHostState(id=1, state="active"))
    pass_time(cluster, 12)
    assert {row.id for row in cluster.serving(1)} == before
    assert cluster.state.services[1].state == "active"


NFS = {"db": VolumeOptions(options={"type": "nfs", "device": ":/db"})}


@pytest.mark.parametrize(
    ("scale", "options", "moves"),
    [
        (1, {"data_volumes": ("/mnt/nfs/db:/db",)}, False),
        (1, {"data_volumes": ("db:/db",), "volume_options": NFS}, False),
        (1, {"data_volumes": ("/mnt/nfs/db:/db:ro",)}, True),
        (1, {"data_volumes": ("/mnt/nfs/db:/db",), "labels": {"corral.volumes": "shared"}}, True),
        (2, {"data_volumes": ("/mnt/nfs/db:/db",)}, True),
    ],
)
def test_drain_gives_shared_storage_no_second_writer(scale: int, options: dict[str, Any], moves: bool) -> None:
    cluster = world(scale=scale, **options)
    cluster.try_(SetSetting(name=SHARED_SETTING, value="/mnt/nfs"))
    old = cluster.live(1)[0]
    cluster.try_(DrainHost(id=old.host_id or 0))
    pass_time(cluster, 30)
    assert (old.id not in {row.id for row in cluster.serving(1)}) == moves
    cluster.try_(SetContainerDesired(id=old.id, desired="removed", why=""))
    for _ in range(20):
        cluster.step()
        assert sum(row.seen.status == "running" for row in cluster.live(1)) <= scale
    assert len(cluster.serving(1)) == scale
    assert on(cluster, old.host_id or 0) == []


def test_container_without_another_place_says_why_and_goes_once_there_is_one() -> None:
    cluster = world(hosts=2, scale=2, ports=("8088:80/tcp",))
    cluster.try_(DrainHost(id=1))
    pass_time(cluster, 4)
    (row,) = on(cluster, 1)
    assert "no host fits: 1 of 2 hosts is drained (h1), 1 has port 8088/tcp taken" in (row.message or "")
    cluster.try_(admit(3))
    pass_time(cluster, 12)
    assert {row.host_id for row in cluster.serving(1)} == {2, 3}


def test_activated_host_forgets_why_containers_could_not_leave() -> None:
    cluster = world(hosts=1, scale=1)
    cluster.try_(DrainHost(id=1))
    pass_time(cluster, 2)
    assert on(cluster, 1)[0].message is not None
    cluster.try_(SetHostState(id=1, state="active"))
    assert on(cluster, 1)[0].message is None


def test_upgraded_service_moves_its_new_containers_and_can_still_go_back() -> None:
    cluster = world(scale=3)
    cluster.try_(UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:2")))
    pass_time(cluster, 40)
    assert cluster.state.services[1].state == "upgraded"
    cluster.try_(DrainHost(id=1))
    pass_time(cluster, 20)
    assert {row.host_id for row in cluster.serving(1)} == {2, 3}
    assert {row.launch.image for row in cluster.serving(1)} == {"nginx:2"}
    assert [row.desired for row in on(cluster, 1)] == ["stopped"]


def test_slot_is_shared_only_with_a_container_that_leaves_its_host() -> None:
    cluster = world(scale=2, hosts=3)
    row = cluster.live(1)[0]
    free = next(each for each in (1, 2, 3) if not on(cluster, each))
    placement = Placement(host_id=free, address=cluster.state.hosts[free].subnet.replace("0/24", "99"))
    add = AddContainer(uuid="new", service_id=1, number=row.number or 0, placement=placement, replaces=row.id, why="")
    refused = apply(cluster.state, add, at=1).results[0]
    assert "not free" in str(refused)
    assert cluster.try_(DrainHost(id=row.host_id or 0))
    assert cluster.try_(add)
    again = apply(cluster.state, add, at=1).results[0]
    assert "not free" in str(again)
    assert cluster.try_(UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:2")))
    outdated = apply(cluster.state, add, at=1).results[0]
    assert "not free" in str(outdated), "a container has one replacement, also once an upgrade has begun"


Event = tuple[str, int, int]
EVENTS = ("drain", "drain", "drain with a deadline", "activate", "activate", "down", "up", "delete", "delete")
ONE_VOLUME = {"data_volumes": ("db:/db",)}
VOLUME_PER_HOST = {**ONE_VOLUME, "labels": {VOLUMES_LABEL: "per-host"}}


def happen(cluster: ServiceWorld, event: str, host_id: int) -> None:
    commands: dict[str, Command] = {
        "drain": DrainHost(id=host_id),
        "drain with a deadline": DrainHost(id=host_id, deadline_ms=4 * STEP_MS),
        "activate": SetHostState(id=host_id, state="active"),
    }
    if event == "delete" and (rows := cluster.live(1)):
        cluster.try_(SetContainerDesired(id=rows[-host_id % len(rows)].id, desired="removed", why="a person"))
    elif event in commands:
        cluster.try_(commands[event])
    elif event == "down":
        cluster.dead.add(host_id)
    else:
        cluster.dead.discard(host_id)


@settings(max_examples=60, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(
    kind=st.sampled_from([{}, ONE_VOLUME, VOLUME_PER_HOST, {"ports": ("8088:80/tcp",)}]),
    history=st.lists(st.tuples(st.sampled_from(EVENTS), st.integers(1, 4), st.integers(0, 12)), max_size=8),
    seed=st.integers(0, 99),
    forgets=st.sampled_from([0.0, 0.3, 0.7]),
    one_by_one=st.booleans(),
)
def test_drains_end_well_and_cost_no_container_whatever_hosts_and_leaders_do(
    kind: dict[str, Any], history: list[Event], seed: int, forgets: float, one_by_one: bool
) -> None:
    cluster = world(hosts=4, scale=3, seed=seed, **kind)
    cluster.forgets, cluster.one_by_one = forgets, one_by_one
    is_whole = True
    for event, host_id, steps in history:
        is_whole &= event in ("drain", "activate")
        happen(cluster, event, host_id)
        for _ in range(steps):
            cluster.step()
            staying = [row for row in cluster.live(1) if row.desired != "removed"]
            assert len(staying) <= 4, describe(cluster, cluster.state.services[1])
            assert {row.number for row in staying} <= {1, 2, 3}, describe(cluster, cluster.state.services[1])
            assert not is_whole or len(cluster.serving(1)) >= 3, describe(cluster, cluster.state.services[1])
    cluster.dead.clear()
    cluster.forgets, cluster.one_by_one = 0.0, False
    for host_id in range(2, 5):
        cluster.try_(SetHostState(id=host_id, state="active"))
    cluster.try_(DrainHost(id=1))
    pass_time(cluster, 80)
    before = cluster.state.containers
    pass_time(cluster, 20)
    assert cluster.state.containers == before, "moves without end"
    if "data_volumes" in kind:
        # A container that was deleted on the drained host waits for its volume there.
        assert len(cluster.live(1)) == 3 or "without the volume db" in (cluster.state.services[1].message or "")
        cluster.try_(SetHostState(id=1, state="active"))
        pass_time(cluster, 12)
    else:
        assert on(cluster, 1) == [], describe(cluster, cluster.state.services[1])
    assert len(cluster.serving(1)) == len(cluster.live(1)) == 3, describe(cluster, cluster.state.services[1])
    assert numbers_twice(cluster.live(1)) == []
    assert kind != ONE_VOLUME or len(on(cluster, 1)) == 3, "a container has left its volume"


RETRIED: dict[str, Any] = {"labels": {START_ONCE: "true"}, "restart_policy": "on-failure:3"}


def test_container_that_starts_again_on_failure_moves_like_a_server() -> None:
    cluster = world(**RETRIED)
    cluster.try_(DrainHost(id=1))
    pass_time(cluster, 12)
    assert (on(cluster, 1), len(cluster.serving(1))) == ([], 3)


def test_job_that_another_service_waits_for_stays() -> None:
    cluster = world(**RETRIED)
    before = cluster.live(1)
    cluster.state = with_service(cluster.state, "app", scale=0, depends_on={"Web": "completed"})
    cluster.try_(DrainHost(id=1))
    pass_time(cluster, 12)
    assert cluster.live(1) == before


@pytest.mark.parametrize("steps", [0, 1])
def test_job_that_ends_before_its_replacement_runs_is_not_done_again(steps: int) -> None:
    cluster = world(**RETRIED)
    (job,) = on(cluster, 1)
    cluster.try_(DrainHost(id=1))
    pass_time(cluster, steps)
    cluster.state = report(cluster.state, job, msgspec.structs.replace(job.seen, status="exited", exit_code=0))
    pass_time(cluster, 1)
    assert [row.id for row in cluster.live(1) if row.desired == "running"] == [1, 2, 3]
