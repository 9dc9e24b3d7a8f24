"""Services through random histories: people, hosts and leaders do what they like; then all must end well.

The leader is replaced at any time, and only a part of its last plan may have come in.
"""

from collections.abc import Callable, Mapping
from typing import Any

import pytest
from hypothesis import HealthCheck, example, given, settings, strategies as st

from node.commands import (
    ActivateService,
    CancelUpgrade,
    ChangeStackUpgrade,
    Command,
    ContinueUpgrade,
    DeactivateService,
    DrainHost,
    FinishUpgrade,
    RemoveHost,
    RemoveService,
    RemoveStack,
    RestartService,
    RollBackUpgrade,
    SetContainerDesired,
    SetHostState,
    UpdateHost,
    UpdateService,
    UpgradeService,
    UpgradeToService,
)
from node.plan.leader.rounds import RESYNC_INTERVAL_MS
from node.state.rules.affinity import GLOBAL_LABEL, RULE_PREFIX, is_global
from node.state.volumes.single_writer import VOLUMES_LABEL
from tests.fakes.service_world import STEP_MS, ServiceWorld, describe, numbers_twice
from tests.fakes.states import grown, launch, with_service, with_stack

Event = tuple[str, int, int]
"""What happens, a number that says to whom or how, and how many steps follow."""

APART = {f"{RULE_PREFIX}container_label_ne": "io.rancher.stack_service.name=${stack_name}/${service_name}"}
KINDS: Mapping[str, dict[str, Any]] = {
    "plain": {},
    "with a port": {"ports": ("8088:80/tcp",)},
    "with data": {"data_volumes": ("data:/data",), "labels": {VOLUMES_LABEL: "per-host"}},
    "with shared data": {"data_volumes": ("data:/data",)},
    "kept apart": {"labels": APART},
    "global": {"labels": {GLOBAL_LABEL: "true"}},
    "global on some hosts": {"labels": {GLOBAL_LABEL: "true", f"{RULE_PREFIX}host_label_ne": "ssd=true"}},
    "not started": {"start_on_create": False},
}
MOVES: Mapping[str, Callable[[int], Command]] = {
    "cancel": lambda _: CancelUpgrade(id=1),
    "continue": lambda _: ContinueUpgrade(id=1),
    "finish": lambda _: FinishUpgrade(id=1),
    "roll back": lambda _: RollBackUpgrade(id=1),
    "finish the stack": lambda _: ChangeStackUpgrade(id=1, move="finishupgrade"),
    "roll back the stack": lambda _: ChangeStackUpgrade(id=1, move="rollback"),
}
CHANGES: Mapping[str, Callable[[int], Command]] = {
    **MOVES,
    "scale": lambda number: UpdateService(id=1, scale=number % 3),
    "scale the successor": lambda number: UpdateService(id=2, scale=number % 3),
    "restart": lambda number: RestartService(id=1, batch_size=1 + number % 2, interval_ms=500),
    "replace": lambda number: UpgradeToService(id=1, to_id=2, final_scale=1 + number % 2, batch_size=1),
    "activate": lambda _: ActivateService(id=1),
    "deactivate": lambda _: DeactivateService(id=1),
    "deactivate the successor": lambda _: DeactivateService(id=2),
    "remove": lambda number: RemoveService(id=1) if number == 0 else RemoveService(id=2),
    "remove the stack": lambda _: RemoveStack(id=1),
    "label": lambda number: UpdateHost(id=1 + number % 3, labels={"ssd": str(number % 2 == 0).lower()}),
    "close": lambda number: SetHostState(id=1 + number % 3, state="inactive"),
    "open": lambda number: SetHostState(id=1 + number % 3, state="active"),
    "drain": lambda number: DrainHost(id=1 + number % 3, deadline_ms=3000 if number > 3 else None),
    "remove a host": lambda _: RemoveHost(id=3),
}
CALM = ("upgrade", *MOVES)
ALL = (
    "upgrade",
    "upgrade",
    "drain",
    "drain",
    "delete",
    "stop",
    "down",
    "down",
    "up",
    "Docker down",
    "Docker stops",
    "Docker up",
    *CHANGES,
)


def world(kind: str, scale: int, seed: int) -> ServiceWorld:
    """Three hosts and two services: one for the events, and one that may succeed it.

    With an odd seed the first one retains its addresses.
    """
    state = with_service(with_stack(grown(3)), scale=scale, launch=launch(**KINDS[kind]), retain_ip=seed % 2 == 1)
    cluster = ServiceWorld(with_service(state, "next", scale=1), seed)
    for _ in range(12):
        cluster.step()
    return cluster


def happen(cluster: ServiceWorld, kind: str, event: str, number: int) -> None:
    """Let one thing happen, if it can."""
    host_id = 1 + number % 3
    if event in CHANGES:
        cluster.try_(CHANGES[event](number))
    elif event == "upgrade":
        new = launch(image_uuid=f"docker:nginx:{cluster.now}", **KINDS[kind])
        pace = {
            "batch_size": 1 + number % 3,
            "start_first": number % 4 == 3,
            "interval_ms": 1500 * (number % 2),
            "roll_back_after_ms": 4000 if number > 5 else None,
        }
        cluster.try_(UpgradeService(id=1, launch=new, **pace))  # type: ignore[arg-type]
    elif event in ("delete", "stop") and (rows := cluster.live(1)):
        wanted: Any = "removed" if event == "delete" else "stopped"
        cluster.try_(SetContainerDesired(id=rows[number % len(rows)].id, desired=wanted, why="a person"))
    elif event == "down":
        cluster.dead.add(host_id)
    elif event == "up":
        cluster.dead.discard(host_id)
    elif event == "Docker stops":
        cluster.stop_engine(host_id)
    elif event in ("Docker down", "Docker up"):
        cluster.report_engine(host_id, "down" if event == "Docker down" else "")


def events(names: tuple[str, ...]) -> st.SearchStrategy[list[Event]]:
    return st.lists(st.tuples(st.sampled_from(names), st.integers(0, 7), st.integers(0, 8)), max_size=8)


CHANCES = st.sampled_from([0.0, 0.3, 0.7])
often = settings(max_examples=60, deadline=None, suppress_health_check=[HealthCheck.too_slow])


@often
@given(
    kind=st.sampled_from(["plain", "with data", "kept apart", "global"]),
    history=events(CALM),
    seed=st.integers(0, 99),
    forgets=CHANCES,
    eager=st.sampled_from([1.0, 0.5, 0.3]),
)
@example("plain", [("upgrade", 3, 8), ("upgrade", 0, 8), ("roll back", 0, 8)], 29, 0.7, 0.3)
@example("plain", [("upgrade", 0, 4), ("roll back", 0, 1)], 9, 0.0, 0.5)
@example("plain", [("upgrade", 2, 8), ("roll back", 0, 3)], 823, 0.0, 0.5)
@example("plain", [("upgrade", 2, 4), ("upgrade", 0, 1)], 0, 0.0, 1.0)
def test_upgrade_never_has_too_few_or_too_many_nor_loses_an_old_container(
    kind: str, history: list[Event], seed: int, forgets: float, eager: float
) -> None:
    cluster = world(kind, 3, seed)
    cluster.forgets, cluster.eager = forgets, eager
    kept, least, most = set[int](), 3, 3
    for event, number, steps in history:
        before, serving = cluster.state.services[1], cluster.serving(1)
        happen(cluster, kind, event, number)
        if before.upgrade is None:
            kept, least, most = {row.id for row in cluster.live(1) if row.desired == "running"}, 3, 3
        elif event == "upgrade" and (following := cluster.state.services[1].upgrade) is not None:
            # The next upgrade gives up an old container only for one of its slot that serves.
            taken = {row.number for row in serving if following.is_interim(row.create_index)}
            kept -= {row.id for row in cluster.live(1) if row.number in taken}
            if before.state == "upgraded" and following.previous == before.launch:
                # It has confirmed the earlier upgrade, whose containers all serve and are now the ones to keep.
                assert len(serving) == 3, describe(cluster, before)
                kept = {row.id for row in serving}
        for _ in range(steps):
            cluster.step()
            service, rows = cluster.state.services[1], cluster.live(1)
            upgrade = service.upgrade
            if upgrade is None:
                continue
            # A batch of the upgrade whose place this one has taken may still be on its way.
            least = min(least, 3 if upgrade.start_first else 3 - upgrade.batch_size)
            most = max(most, 3 + upgrade.batch_size)
            assert len(cluster.serving(1)) >= least, describe(cluster, service)
            assert sum(row.seen.status == "running" for row in rows) <= most, describe(cluster, service)
            if service.state != "finishing-upgrade":
                assert kept <= {row.id for row in rows if row.desired != "removed"}, describe(cluster, service)


def come_to_rest(cluster: ServiceWorld) -> str:
    """Let time pass until the service has nothing to do; return its state."""
    quiet = 0
    for _ in range(400):
        cluster.step()
        if 1 not in cluster.state.services:
            return "removed"
        is_at_rest = cluster.state.services[1].state in ("active", "upgraded", "canceled-upgrade", "inactive")
        quiet = quiet + 1 if is_at_rest or cluster.state.services[1].removed is not None else 0
        if quiet > 12:
            break
    return cluster.state.services[1].state


def end(cluster: ServiceWorld, *, goes_back: bool) -> str:
    """Mend the cluster, and do what a person would to end what is under way; return the service's state."""
    cluster.forgets, cluster.eager = 0.0, 1.0
    cluster.dead.clear()
    for host in cluster.state.hosts.values():
        if host.removed is None:
            cluster.report_engine(host.id, "")
            cluster.try_(SetHostState(id=host.id, state="active"))
            cluster.try_(UpdateHost(id=host.id, labels={}))
    last = RollBackUpgrade(id=1) if goes_back else FinishUpgrade(id=1)
    for _ in range(4):
        state = come_to_rest(cluster)
        if state in ("active", "inactive", "removed"):
            break
        # An upgrade that cannot go on says why, and can always be taken back.
        command = last if state == "upgraded" else RollBackUpgrade(id=1)
        assert cluster.try_(command), describe(cluster, cluster.state.services[1])
    return state


@often
@given(
    kind=st.sampled_from(sorted(KINDS)),
    history=events(ALL),
    seed=st.integers(0, 99),
    forgets=CHANCES,
    goes_back=st.booleans(),
)
@example("not started", [("restart", 0, 3)], 1, 0.0, False)
@example("not started", [("upgrade", 1, 1)], 1, 0.0, True)
@example("plain", [("upgrade", 0, 8), ("stop", 3, 1)], 1, 0.0, True)
@example("plain", [("replace", 0, 3), ("remove", 1, 3)], 1, 0.0, True)
@example("plain", [("replace", 0, 3), ("deactivate the successor", 0, 3)], 1, 0.0, True)
@example("kept apart", [("upgrade", 0, 0)], 1, 0.0, False)
@example("global", [("upgrade", 2, 5), ("down", 0, 2), ("roll back", 0, 8)], 1, 0.0, True)
@example("global", [("down", 0, 2), ("upgrade", 2, 8), ("finish", 0, 8)], 1, 0.0, True)
def test_service_ends_well_whatever_has_happened(
    kind: str, history: list[Event], seed: int, forgets: float, goes_back: bool
) -> None:
    cluster = world(kind, 2, seed)
    cluster.forgets = forgets
    for event, number, steps in history:
        happen(cluster, kind, event, number)
        for _ in range(steps):
            cluster.step()
    state = end(cluster, goes_back=goes_back)
    rows = cluster.live(1)
    if state in ("inactive", "removed"):
        assert cluster.serving(1) == []
        return
    service = cluster.state.services[1]
    hosts = [host for host in cluster.state.hosts.values() if host.removed is None]
    wanted = len(hosts) if is_global(service.launch.labels) else service.scale
    assert state == "active", describe(cluster, service)
    assert len(rows) == wanted, describe(cluster, service)
    assert numbers_twice(rows) == [], describe(cluster, service)
    assert service.upgrade is None
    assert service.succession is None
    if service.launch.start_on_create:
        assert len(cluster.serving(1)) == wanted, describe(cluster, service)


@pytest.mark.parametrize("start_first", [False, True])
@pytest.mark.parametrize("goes_back", [False, True])
def test_upgrade_goes_on_with_another_leader_after_each_single_command(start_first: bool, goes_back: bool) -> None:
    cluster = world("plain", 3, 2 if start_first else 1)
    cluster.one_by_one = True
    cluster.try_(UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:2"), start_first=start_first))
    assert come_to_rest(cluster) == "upgraded"
    cluster.try_(RollBackUpgrade(id=1) if goes_back else FinishUpgrade(id=1))
    assert come_to_rest(cluster) == "active"
    assert {row.launch.image for row in cluster.live(1)} == {launch().image if goes_back else "nginx:2"}
    assert len(cluster.serving(1)) == len(cluster.live(1)) == 3


def test_host_that_is_away_does_not_take_an_upgrade_back() -> None:
    """Its new container is late through no fault of the new version, also just after the host has returned."""
    cluster = world("with data", 3, 1)
    new = launch(image_uuid="docker:nginx:2", **KINDS["with data"])
    cluster.try_(UpgradeService(id=1, launch=new, batch_size=3, roll_back_after_ms=10_000))
    cluster._plan()
    cluster.dead.add(1)
    for _ in range(100):
        cluster.step()
    assert cluster.state.services[1].state == "upgrading"
    cluster.dead.clear()
    assert come_to_rest(cluster) == "upgraded"
    assert cluster.state.services[1].upgrade_failure == ""


@pytest.mark.parametrize("steps", [1, 2])
def test_finish_leaves_no_old_container_on_a_host_that_has_just_returned(steps: int) -> None:
    cluster = world("global", 1, 2)
    cluster.dead.add(1)
    cluster.try_(UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:2", **KINDS["global"])))
    assert come_to_rest(cluster) == "upgraded"
    cluster.dead.clear()
    for _ in range(steps):
        cluster.step()
    assert cluster.try_(FinishUpgrade(id=1))
    assert come_to_rest(cluster) == "active"
    assert [row.launch.image for row in cluster.serving(1)] == ["nginx:2"] * 3


def test_host_that_a_label_excludes_from_an_upgraded_service_costs_the_others_nothing() -> None:
    cluster = world("global on some hosts", 1, 2)
    cluster.try_(UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:2", **KINDS["global on some hosts"])))
    assert come_to_rest(cluster) == "upgraded"
    others = {row.id for row in cluster.live(1) if row.host_id != 1}
    assert cluster.try_(UpdateHost(id=1, labels={"ssd": "true"}))
    assert come_to_rest(cluster) == "upgraded"
    assert {row.id for row in cluster.live(1)} == others


def test_upgrade_rolls_back_by_itself_with_another_leader_after_each_single_command() -> None:
    """The first two containers are replaced; then the host of the third has no place for a new one."""
    cluster = world("with data", 3, 1)
    cluster.one_by_one = True
    kept = {(row.id, row.address) for row in cluster.live(1)}
    labels = {VOLUMES_LABEL: "per-host", f"{RULE_PREFIX}host_label": "ssd=true"}
    new = launch(image_uuid="docker:nginx:2", data_volumes=("data:/data",), labels=labels)
    for host_id in (1, 2):
        assert cluster.try_(UpdateHost(id=host_id, labels={"ssd": "true"}))
    assert cluster.try_(UpgradeService(id=1, launch=new, roll_back_after_ms=5000))
    most_replaced = 0
    while cluster.state.services[1].state == "upgrading":
        cluster.step()
        most_replaced = max(most_replaced, sum(row.launch == new for row in cluster.serving(1)))
    assert come_to_rest(cluster) == "active"
    assert most_replaced == 2
    assert {(row.id, row.address) for row in cluster.serving(1)} == kept
    assert "without the label ssd=true" in cluster.state.services[1].upgrade_failure


def test_restart_that_cannot_end_can_be_left_by_an_upgrade_or_a_stop() -> None:
    for command in (UpgradeService(id=1, launch=launch(image_uuid="docker:nginx:2")), DeactivateService(id=1)):
        cluster = world("plain", 2, 1)
        cluster.report_engine(1, "down")
        assert cluster.try_(RestartService(id=1))
        cluster.step()
        assert cluster.state.services[1].state == "restarting"
        assert cluster.try_(command)
        assert cluster.state.services[1].restart is None
        cluster.report_engine(1, "")
        assert come_to_rest(cluster) in ("upgraded", "inactive")


def test_service_says_that_its_successor_is_gone_and_how_to_get_it_back() -> None:
    cluster = world("plain", 2, 1)
    assert cluster.try_(UpgradeToService(id=1, to_id=2, final_scale=2))
    assert come_to_rest(cluster) == "upgraded"
    assert cluster.try_(RemoveService(id=2))
    for _ in range(RESYNC_INTERVAL_MS // STEP_MS + 20):
        cluster.step()
    assert "roll back" in (cluster.state.services[1].message or "")
    assert cluster.try_(RollBackUpgrade(id=1))
    assert come_to_rest(cluster) == "active"
    assert len(cluster.serving(1)) == 2
