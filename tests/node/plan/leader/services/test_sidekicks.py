"""Services with sidekicks: a unit is placed, moved, upgraded, taken back and removed as one, whatever happens."""

from collections import defaultdict
from typing import Any

import pytest
from hypothesis import example, given, settings, strategies as st
from msgspec.structs import replace

from node.commands import (
    CancelUpgrade,
    Command,
    ContinueUpgrade,
    FinishUpgrade,
    MarkHostDown,
    MarkHostUp,
    Observation,
    RemoveService,
    ReportContainers,
    RestartService,
    RollBackUpgrade,
    SetContainerDesired,
    UpdateService,
    UpgradeService,
    UpgradeToService,
)
from node.model import Container, LaunchConfig, Sidekick
from node.state.apply import apply
from tests.fakes.states import launch, with_service
from tests.node.plan.leader.services.test_lifecycle import live, planned, settled, shop
from tests.node.plan.leader.services.test_moving import modern, without_h1
from tests.node.plan.leader.services.test_upgrades import NEW, Cluster

DATA = Sidekick(name="data", launch=launch(data_volumes=("/data",)))
LOGS = Sidekick(name="logs", launch=launch(network_mode="container", network_launch_config="web"))
OTHER = Sidekick(name="other", launch=launch())
PARTS = ["", "data", "logs"]


def cluster(**fields: Any) -> Cluster:
    return Cluster(**{"sidekicks": (DATA, LOGS), **fields})


def units(cluster: Cluster) -> dict[str, list[Container]]:
    found: dict[str, list[Container]] = defaultdict(list)
    for row in cluster.rows:
        found[row.deployment_unit].append(row)
    return found


def check_units(cluster: Cluster) -> None:
    """Each unit is whole, has one host and one slot, and its containers are wanted alike."""
    for rows in units(cluster).values():
        assert len({(row.host_id, row.number, row.create_index, row.desired) for row in rows}) == 1
        if rows[0].desired != "removed":
            assert sorted(row.sidekick for row in rows) == PARTS


def test_each_container_of_the_service_has_its_sidekicks_beside_it() -> None:
    state = settled(shop(scale=3, sidekicks=(DATA, LOGS)))
    assert state.services[1].state == "active"
    names = [(row.host_id, row.name) for row in state.containers.values()]
    parts = ("web", "web_data", "web_logs")
    assert names == [(host, f"shop_{part}_{host}") for host in (1, 2, 3) for part in parts]


def test_unit_goes_where_all_its_ports_are_free() -> None:
    ported = Sidekick(name="admin", launch=launch(ports=("81:81",)))
    state = settled(shop(hosts=2, scale=2, launch=launch(ports=("80:80",)), sidekicks=(ported,)))
    assert [(row.host_id, [port.public for port in row.ports]) for row in state.containers.values()] == [
        *((1, [80]), (1, [81])),
        *((2, [80]), (2, [81])),
    ]
    full = planned(shop(hosts=1, scale=2, sidekicks=(ported,)))
    assert len(full.containers) == 2
    assert "port 81/tcp taken" in str(full.services[1].message)


def test_sidekick_without_a_public_port_gets_one_that_stays() -> None:
    state = settled(shop(scale=2, sidekicks=(Sidekick(name="admin", launch=launch(ports=("81", "82"))),)))
    assert state.services[1].sidekicks[0].launch.ports == ("49153:81/tcp", "49154:82/tcp")


def test_unit_settles_when_its_last_container_runs() -> None:
    state = planned(shop(hosts=1, scale=1, sidekicks=(DATA,)))
    assert state.services[1].state == "activating"
    assert settled(state).services[1].state == "active"


@pytest.mark.parametrize("sidekick", PARTS)
def test_unit_is_replaced_when_one_of_its_containers_is_removed(sidekick: str) -> None:
    service = cluster(scale=2)
    before = set(units(service))
    row = next(row for row in service.rows if row.sidekick == sidekick)
    service.do(SetContainerDesired(id=row.id, desired="removed", why="test"))
    assert service.run() == "active"
    assert len(units(service).keys() & before) == 1
    assert len(service.rows) == 6
    check_units(service)


def test_upgrade_of_one_sidekick_replaces_the_units_and_a_rollback_brings_them_back() -> None:
    service = cluster(scale=2)
    before = {row.id for row in service.rows}
    changed = Sidekick(name="data", launch=NEW)
    service.do(UpgradeService(id=1, launch=service.state.services[1].launch, sidekicks=(changed,)))
    assert service.run() == "upgraded"
    assert service.images() == sorted([NEW.image] * 2 + [launch().image] * 4)
    assert service.images("stopped") == [launch().image] * 6
    service.do(RollBackUpgrade(id=1))
    assert service.run() == "active"
    assert {row.id for row in service.rows} == before
    assert service.state.services[1].sidekicks == (DATA, LOGS)


def test_restart_restarts_every_container_once() -> None:
    service = cluster(scale=2)
    starts = {row.id: row.seen.starts for row in service.rows}
    service.now += 1
    service.do(RestartService(id=1))
    assert service.run() == "active"
    assert {row.id: row.seen.starts - 1 for row in service.rows} == starts


def test_service_with_sidekicks_hands_over_to_another_one() -> None:
    service = cluster(scale=2)
    service.state = with_service(service.state, "web-v2", launch=NEW, scale=0, sidekicks=(OTHER,))
    service.run(2)
    service.do(UpgradeToService(id=1, to_id=2, final_scale=3))
    assert service.run() == "upgraded"
    assert sorted((row.service_id, row.sidekick) for row in service.rows) == [(2, "")] * 3 + [(2, "other")] * 3
    service.do(RollBackUpgrade(id=1))
    assert service.run() == "active"
    assert sorted(row.sidekick for row in service.rows) == sorted(PARTS * 2)


def test_unit_leaves_a_dead_host_as_one_unless_a_sidekick_has_data_there() -> None:
    kept = Sidekick(name="data", launch=launch(data_volumes=("/srv/db:/data",), labels={"corral.volumes": "per-host"}))
    for sidekick, hosts in ((DATA, {2, 3}), (kept, {1, 2, 3})):
        after = without_h1(modern(scale=3, sidekicks=(sidekick, LOGS)))
        assert {row.host_id for row in live(after)} == hosts
        assert sorted(row.name for row in live(after) if row.number == 1) == [
            "shop_web_1",
            "shop_web_data_1",
            "shop_web_logs_1",
        ]


EVENTS = st.sampled_from(("cancel", "continue", "finish", "back", "upgrade", "scale 1", "scale 4", "delete", "down"))


@settings(max_examples=40, deadline=None)
@given(st.lists(st.tuples(EVENTS, st.integers(0, 6)), max_size=8), st.integers(1, 3), st.booleans())
def test_unit_is_never_split_or_left_incomplete(events: list[tuple[str, int]], batch: int, start_first: bool) -> None:
    service = cluster(scale=3)
    commands: dict[str, Command] = {
        "cancel": CancelUpgrade(id=1),
        "continue": ContinueUpgrade(id=1),
        "finish": FinishUpgrade(id=1),
        "back": RollBackUpgrade(id=1),
        "upgrade": UpgradeService(id=1, launch=NEW, batch_size=batch, start_first=start_first),
        "scale 1": UpdateService(id=1, scale=1),
        "scale 4": UpdateService(id=1, scale=4),
        "down": MarkHostDown(id=1, why="test"),
        "up": MarkHostUp(id=1, why="test"),
    }
    for event, steps in [("upgrade", 1), *events]:
        if event == "delete" and service.rows:
            row = service.rows[steps % len(service.rows)]
            service.do(SetContainerDesired(id=row.id, desired="removed", why="test"))
        elif event in commands:
            service.state = apply(service.state, commands[event], at=service.now).state
        for _ in range(steps):
            service.step()
            check_units(service)
            service.now += 500
    service.state = apply(service.state, commands["up"], at=service.now).state
    state = service.run()
    if state == "canceled-upgrade":
        service.do(ContinueUpgrade(id=1))
        state = service.run()
    if state == "upgraded":
        service.do(FinishUpgrade(id=1))
        state = service.run()
    assert state == "active"
    assert len(service.rows) == service.serving == 3 * service.state.services[1].scale
    check_units(service)
    service.do(RemoveService(id=1))
    assert service.run() == "removed"


def upgrade_sidekick(service: Cluster, sidekick: Sidekick, **fields: Any) -> None:
    changed, row = (
        replace(sidekick, launch=replace(sidekick.launch, image_uuid=NEW.image_uuid)),
        service.state.services[1],
    )
    service.do(UpgradeService(id=1, launch=row.launch, sidekicks=(changed,), keeps_primary=True, **fields))


def runs_of(service: Cluster, *parts: str) -> set[tuple[int, int]]:
    return {(row.id, row.restarts_wanted) for row in service.rows if row.sidekick in parts and row.desired == "running"}


@pytest.mark.parametrize("start_first", [False, True])
@pytest.mark.parametrize("steps", range(9))
@pytest.mark.parametrize("end", [FinishUpgrade(id=1), RollBackUpgrade(id=1)])
def test_sidekick_is_upgraded_beside_its_running_primary(end: Command, steps: int, start_first: bool) -> None:
    service = cluster(scale=2)
    before, others = {row.uuid for row in service.rows}, runs_of(service, "", "data")
    upgrade_sidekick(service, LOGS, start_first=start_first)
    for _ in range(steps):
        service.step()
    if isinstance(end, FinishUpgrade):
        if service.state.services[1].state == "upgrading":
            service.do(CancelUpgrade(id=1))
            assert service.run(5) == "canceled-upgrade"
            service.do(ContinueUpgrade(id=1))
        assert (service.run(5), service.images("stopped")) == ("upgraded", [launch().image] * 2)
    service.do(end)
    assert (service.run(5), runs_of(service, "", "data"), len(service.rows)) == ("active", others, 6)
    renewed = [row.launch.image for row in service.rows if row.uuid not in before]
    assert renewed == [NEW.image] * 2 * isinstance(end, FinishUpgrade)
    check_units(service)


@pytest.mark.parametrize(
    ("primary", "staying"),
    [
        (launch(), [""]),
        (launch(data_volumes_from_launch_configs=("reader",)), []),
        (launch(network_mode="container", network_launch_config="data"), []),
    ],
)
def test_containers_that_use_an_upgraded_sidekick_are_replaced_too(primary: LaunchConfig, staying: list[str]) -> None:
    reader = Sidekick(name="reader", launch=launch(data_volumes_from_launch_configs=("Data",)))
    service = cluster(scale=1, launch=primary, sidekicks=(reader, DATA))
    upgrade_sidekick(service, DATA)
    assert service.run(5) == "upgraded"
    assert [row.sidekick for row in service.rows if row.id <= 3 and row.desired == "running"] == staying


def test_upgrade_of_a_sidekick_keeps_its_pace_and_ignores_the_past_of_the_primary() -> None:
    service = cluster(scale=3)
    upgrade_sidekick(service, DATA, interval_ms=5000, roll_back_after_ms=2000, monitor_ms=1000)
    service.run(4)
    assert service.images().count(NEW.image) == 1
    while service.images().count(NEW.image) == 1:
        service.now += 250
        service.step(acts=False)
    primary = next(row for row in service.rows if row.number == 2 and not row.sidekick)
    crashed = Observation(container_id=primary.id, seen=replace(primary.seen, starts=5))
    service.do(ReportContainers(node=service.state.hosts[primary.host_id or 0].node, observations=(crashed,)))
    assert service.run(20) == "upgraded"


@settings(max_examples=40, deadline=None)
@given(st.lists(st.tuples(st.integers(0, 9), st.integers(0, 6)), max_size=8), st.booleans())
@example([(0, 2), (0, 0), (6, 0)], False)
def test_no_detached_sidekick_outlasts_its_upgrade(events: list[tuple[int, int]], start_first: bool) -> None:
    service = cluster(scale=3)
    for turn, (event, steps) in enumerate([(0, 2), *events]):
        row = service.state.services[1]
        again = UpgradeService(id=1, launch=row.launch, keeps_primary=True, start_first=start_first)
        changed = (replace(each, launch=replace(each.launch, user=str(turn))) for each in (DATA, LOGS))
        commands: list[Command] = [replace(again, sidekicks=(each,)) for each in changed]
        commands += [UpgradeService(id=1, launch=NEW), UpdateService(id=1, scale=1 + steps % 4)]
        commands += [CancelUpgrade(id=1), ContinueUpgrade(id=1), RollBackUpgrade(id=1), MarkHostDown(id=1, why="test")]
        victim = service.rows[steps % len(service.rows)].id if service.rows else 0
        commands += [SetContainerDesired(id=victim, desired=each, why="test") for each in ("stopped", "removed")]
        service.state = apply(service.state, commands[event], at=service.now).state
        for _ in range(steps):
            service.step()
            service.now += 500
    for command in (MarkHostUp(id=1, why="test"), ContinueUpgrade(id=1), FinishUpgrade(id=1)):
        service.state = apply(service.state, command, at=service.now).state
        service.run(8)
    row = service.state.services[1]
    assert (row.state, len(service.rows), service.serving) == ("active", 3 * row.scale, 3 * row.scale)
    assert all(each.launch in (row.launch, *(one.launch for one in row.sidekicks)) for each in service.rows)
    check_units(service)
