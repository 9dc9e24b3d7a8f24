"""What a forecast says about the loss or the drain of hosts."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node.capabilities.monitoring.plan.forecast import ForecastInputs, Impact, Scenario, forecast
from node.commands import DeactivateService, MarkHostDown, RemoveService, StartRun, UpdateRun, UpdateService
from node.model import DEFAULT_ENVIRONMENT_ID, Domain, HealthCheck, Schedule, State
from node.state.jobs import START_ONCE
from node.state.rules.affinity import GLOBAL_LABEL, HOST_LABEL
from tests.fakes.states import done, launch, node_id, with_service
from tests.node.plan.leader.services.test_lifecycle import NOW, live, report, settled, shop

BUILT = "corral.internal/shop-web:0123456789ab"


def effects(state: State, *hosts: int, is_drain: bool = False, **facts: Any) -> list[Impact]:
    known = ForecastInputs(**{"now": NOW, "voters": [node_id(each) for each in (1, 2, 3)], **facts})
    scenario = Scenario(tuple(state.hosts[each] for each in hosts), is_drain)
    return forecast(state, DEFAULT_ENVIRONMENT_ID, scenario, known)


def kinds(found: list[Impact]) -> list[tuple[str, bool]]:
    return [(each.kind, each.is_outage) for each in found]


def with_data(**fields: Any) -> State:
    return settled(shop(scale=1, launch=launch(data_volumes=("rows:/rows",)), **fields))


@pytest.mark.parametrize("is_drain", [False, True])
@pytest.mark.parametrize("check", [None, HealthCheck(port=80)])
def test_all_containers_of_a_service_without_data_move(is_drain: bool, check: HealthCheck | None) -> None:
    state = settled(shop(scale=1, launch=launch(health_check=check)))
    state = settled(with_service(state, "many", scale=200), Random(2))
    there = sorted(row.name for row in live(state) if row.host_id == 1)
    found = effects(state, 1, is_drain=is_drain)
    assert [(each.subject, each.kind, each.is_outage) for each in found] == [(name, "moves", False) for name in there]
    assert {each.to_host for each in found} == {"h2", "h3"}


def test_container_without_room_is_an_outage_only_if_it_is_the_last() -> None:
    state = settled(shop(scale=3, launch=launch(ports=("80:80/tcp",))))
    (found,) = effects(state, 1)
    assert (found.kind, found.is_outage, "port 80" in found.what) == ("no-room", False, True)
    state = settled(shop(scale=2, launch=launch(ports=("80:80/tcp",))))
    state = settled(with_service(state, "other", scale=1, launch=launch(ports=("80:80/tcp",))), Random(2))
    assert kinds(effects(state, 3)) == [("no-room", True)]


def test_two_containers_cannot_both_have_the_last_free_place() -> None:
    state = settled(shop(hosts=5, scale=4, launch=launch(ports=("80:80/tcp",))))
    assert kinds(effects(state, 3, 4)) == [("no-room", False), ("moves", False)]


def test_service_with_data_stays_down_and_its_backup_is_dated() -> None:
    state = with_data()
    (found,) = effects(state, 1)
    assert (found.what, found.is_outage) == ("shop_web_1 stays down with its data: rows (no backup)", True)
    saved = {key: replace(row, backed_up_at=NOW - 3 * 3_600_000) for key, row in state.volumes.items()}
    (found,) = effects(replace(state, volumes=saved), 1)
    assert "rows (last backup 3 h ago)" in found.what
    assert "`node volume rescue h1 --to HOST`" in found.advice
    assert effects(state, 2) == []


def test_data_of_a_stopped_service_without_a_backup_is_an_outage() -> None:
    assert kinds(effects(settled(done(with_data(), DeactivateService(id=1))), 1)) == [("data", True)]


def test_replica_with_data_per_host_is_no_outage() -> None:
    own = launch(data_volumes=("rows:/rows",), labels={"corral.volumes": "per-host"})
    assert kinds(effects(settled(shop(scale=3, launch=own)), 1)) == [("data", False)]


def test_drain_leaves_a_container_with_data_running() -> None:
    (found,) = effects(with_data(), 1, is_drain=True)
    assert (found.kind, found.is_outage) == ("stays", False)
    assert found.what.startswith("shop_web_1 stays on h1: it has data there in rows")


def test_global_service_is_not_missed_but_a_running_job_is() -> None:
    assert effects(settled(shop(scale=1, launch=launch(labels={GLOBAL_LABEL: "true"}))), 1) == []
    assert kinds(effects(settled(shop(scale=1, launch=launch(labels={START_ONCE: "true"}))), 1)) == [("stays", True)]


@pytest.mark.parametrize(("volumes", "expected"), [((), []), (("rows:/rows",), [("data", True)])])
def test_scheduled_job_is_missed_only_if_it_is_tied_to_the_host(
    volumes: tuple[str, ...], expected: list[tuple[str, bool]]
) -> None:
    schedule = Schedule(cron="0 0 1 1 *", timeout_ms=60_000)
    state = settled(shop(scale=0, schedule=schedule, launch=launch(data_volumes=volumes)))
    for number in (1, 2):
        state = settled(done(state, StartRun(id=1), at=NOW), Random(number))
        assert kinds(effects(state, 1)) == expected
        state = settled(done(state, UpdateRun(id=1, number=number, ends=True), at=NOW))
    assert ([row.host_id for row in live(state)], kinds(effects(state, 1))) == ([1, 1], expected)


def test_scheduled_job_that_fits_on_no_other_host_is_an_outage_also_before_its_first_run() -> None:
    schedule = Schedule(cron="0 0 1 1 *", timeout_ms=60_000)
    state = settled(shop(scale=0, schedule=schedule, launch=launch(labels={HOST_LABEL: "corral.host=h2"})))
    for each in (state, settled(done(state, StartRun(id=1), at=NOW))):
        assert (kinds(effects(each, 2)), effects(each, 1)) == ([("no-room", True)], [])


def test_move_names_the_folders_that_the_new_host_needs() -> None:
    (found,) = effects(settled(shop(scale=1, launch=launch(data_volumes=("/srv/site:/site:ro",)))), 1)
    assert "needs the files of /srv/site" in found.what


def test_unhealthy_replica_is_no_substitute() -> None:
    own = launch(data_volumes=("rows:/rows",), labels={"corral.volumes": "per-host"})
    state = settled(shop(scale=2, launch=own))
    other = next(row for row in live(state) if row.host_id == 2)
    assert kinds(effects(report(state, other, replace(other.seen, paused=True)), 1)) == [("data", True)]


def test_volume_of_a_removed_service_is_listed() -> None:
    assert kinds(effects(settled(done(with_data(), RemoveService(id=1))), 1)) == [("data", False)]


def test_nothing_moves_without_a_majority_and_hosts_that_are_down_count() -> None:
    state = settled(shop(scale=1))
    assert kinds(effects(state, 1, 2)) == [("quorum", True), ("stays", True)]
    assert kinds(effects(done(state, MarkHostDown(id=3, why="")), 2)) == [("quorum", True)]
    assert kinds(effects(state, 1, voters=[node_id(1)])) == [("quorum", True), ("stays", True)]


def test_container_cannot_move_without_its_built_image() -> None:
    state = settled(shop(scale=1, launch=launch(image_uuid=f"docker:{BUILT}")))
    assert kinds(effects(state, 1, image_hosts={BUILT: {1}})) == [("image", True), ("image", False)]
    assert kinds(effects(state, 1, image_hosts={BUILT: {1, 3}})) == [("moves", False)]


def test_domain_fails_with_its_last_container_or_with_the_address_in_its_name() -> None:
    state = settled(done(with_data(), UpdateService(id=1, domains=(Domain(name="shop.example.com", port=80),))))
    assert kinds(effects(state, 1)) == [("domain", True), ("data", True)]
    assert effects(state, 2) == []
    name = f"shop.{state.hosts[2].address.replace('.', '-')}.sslip.io"
    state = settled(done(state, UpdateService(id=1, domains=(Domain(name=name, port=80),))))
    assert [each.what for each in effects(state, 2)] == [f"{name} is unreachable: the name leads only to h2"]
