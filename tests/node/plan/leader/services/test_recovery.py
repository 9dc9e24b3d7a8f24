"""Unhealthy containers are replaced, few at a time, and an upgrade waits for healthy ones."""

from itertools import pairwise
from random import Random
from typing import Any

import msgspec
import pytest

from node.commands import (
    Batch,
    MarkHostDown,
    MarkHostUp,
    Observation,
    ReportContainers,
    RestartContainer,
    RollBackUpgrade,
    SetContainerDesired,
    SetHostState,
    UpgradeService,
    UpgradeToService,
)
from node.model import Container, ContainerStatus, EngineHealth, Quorum, Sidekick, State
from node.plan.leader.rounds import Planner
from node.state.jobs import START_ONCE
from node.state.tables.health import container_health, service_health
from tests.fakes.planning import plan
from tests.fakes.states import carried_out, done, grown, launch, with_service, with_stack
from tests.node.plan.leader.services import test_lifecycle as services
from tests.node.plan.leader.services.test_lifecycle import ALL_UP, NOW, live, planned
from tests.node.state.tables.test_health import CHECK, checked, judged


def settled(state: State) -> State:
    """As in the tests of services, with new uuids each time."""
    return services.settled(state, Random(100 + state.next_ids.get("containers", 0)))


def healthy_shop(scale: int, **check: Any) -> State:
    state = checked(scale=scale, **check)
    for row in live(state):
        state = judged(state, healthy=True, row=row.id)
    return settled(state)


def wanted(state: State) -> list[Container]:
    return [row for row in live(state) if row.desired == "running"]


def test_service_is_active_once_its_containers_run_and_says_what_health_it_waits_for() -> None:
    state = checked(scale=1)
    service = state.services[1]
    assert (service.state, service.health) == ("active", "initializing")
    assert "not healthy yet: no good answer from port 80" in str(service.message)
    service = settled(judged(state, healthy=True)).services[1]
    assert (service.state, service.health, service.message) == ("active", "", None)


def test_service_hands_over_to_its_successor_only_when_that_is_healthy() -> None:
    state = settled(with_service(healthy_shop(1), "next", scale=1, launch=launch(health_check=CHECK)))
    state = settled(done(state, UpgradeToService(id=1, to_id=2, final_scale=1)))
    assert (state.services[2].state, state.services[1].scale) == ("active", 1)
    assert settled(judged(state, healthy=True, row=2)).services[1].scale == 0


def test_history_takes_the_wait_for_health_for_no_problem() -> None:
    state = settled(judged(checked(scale=2), healthy=True, row=1))
    assert "shop_web_2 is not healthy yet" in str(state.services[1].message)
    assert "reconcile" not in {event.what for row in state.histories.values() for event in row.events}


def test_unhealthy_container_is_replaced_in_its_slot() -> None:
    state = judged(healthy_shop(2), healthy=False, row=1, why="answers 500")
    state = settled(state)
    assert [(row.id, row.number) for row in live(state)] == [(2, 2), (3, 1)]
    state = settled(judged(state, healthy=True, row=3))
    assert (state.services[1].state, state.services[1].health) == ("active", "")


def test_replacement_of_an_unhealthy_container_prefers_another_host() -> None:
    before = healthy_shop(3)
    state = settled(judged(before, healthy=False, row=1))
    assert state.containers[4].host_id != before.containers[1].host_id
    again = settled(judged(state, healthy=False, row=4))
    assert again.containers[5].host_id != state.containers[4].host_id


def test_replacement_of_an_unhealthy_container_takes_its_host_if_no_other_fits() -> None:
    state = settled(judged(checked(hosts=1, scale=1), healthy=False))
    assert [(row.id, row.host_id) for row in live(state)] == [(2, 1)]


def test_replacement_of_a_healthy_container_evens_out_the_hosts() -> None:
    before = healthy_shop(3)
    state = settled(done(before, SetContainerDesired(id=1, desired="removed", why="test")))
    assert state.containers[4].host_id == before.containers[1].host_id


@pytest.mark.parametrize(("scale", "at_once"), [(1, 1), (5, 1), (20, 2)])
def test_only_some_are_replaced_at_a_time_even_if_all_are_unhealthy(scale: int, at_once: int) -> None:
    state = healthy_shop(scale)
    first = {row.id for row in live(state)}
    for number in first:
        state = judged(state, healthy=False, row=number)
    for _ in range(scale // at_once):
        state = planned(state)
        assert len(wanted(state)) >= scale - at_once
        state = settled(state)
        new = [row for row in live(state) if container_health(row) == "initializing"]
        assert len(new) == at_once
        for row in new:
            state = judged(state, healthy=True, row=row.id)
    assert not first & {row.id for row in live(settled(state))}


def test_strategy_none_only_shows_it() -> None:
    state = settled(judged(healthy_shop(2, strategy="none"), healthy=False, row=1, why="answers 500"))
    assert [row.id for row in live(state)] == [1, 2]
    service = state.services[1]
    assert (service.state, service.health) == ("active", "degraded")
    assert service.message == "shop_web_1 is unhealthy: port 80: answers 500"


def found_by_docker(state: State, health: EngineHealth, row: int = 1) -> State:
    """Docker runs the HEALTHCHECK of an image."""
    seen = msgspec.structs.replace(state.containers[row].seen, health=health, message=f"{health}: curl: (7) refused")
    return services.report(state, state.containers[row], seen)


def test_container_that_docker_finds_unhealthy_is_replaced_also_without_a_check_of_the_service() -> None:
    state = settled(with_service(with_stack(grown(2)), scale=2))
    starting = planned(found_by_docker(state, "starting"))
    assert (starting.services[1].health, len(live(starting))) == ("initializing", 2)
    ill = found_by_docker(state, "unhealthy")
    (removal,) = [each for each in plan(ill, ALL_UP, NOW, Random(1)) if isinstance(each, SetContainerDesired)]
    assert removal.why == "unhealthy: curl: (7) refused"
    assert [(row.id, row.number) for row in live(settled(ill))] == [(2, 2), (3, 1)]


def test_containers_whose_check_always_fails_are_replaced_later_each_time() -> None:
    state, planner, now, ends = settled(with_service(with_stack(grown(2)), scale=1)), Planner(), NOW, list[int]()
    while len(ends) < 9:
        if commands := planner.round(state, ALL_UP, now, Random(now)).commands:
            state = carried_out(done(state, Batch(commands=commands), at=now), at=now)
            ends += [now] * any(isinstance(each, SetContainerDesired) for each in commands)
        for row in live(state):
            state = found_by_docker(state, "unhealthy", row.id)
        now += 100
    waits = [round((later - before) / 1000) for before, later in pairwise(ends)]
    assert waits == [1, 2, 4, 8, 16, 32, 60, 60]


def test_strategy_of_the_service_counts_for_what_docker_finds() -> None:
    state = planned(found_by_docker(healthy_shop(2, strategy="none"), "unhealthy"))
    assert [row.id for row in live(state)] == [1, 2]
    assert (state.services[1].health, state.services[1].message) == (
        "degraded",
        "shop_web_1: unhealthy: curl: (7) refused",
    )


def test_quorum_keeps_unhealthy_containers_until_enough_others_are_healthy() -> None:
    quorum = Quorum(quorum=2)
    state = healthy_shop(3, strategy="recreateOnQuorum", recreate_on_quorum_strategy_config=quorum)
    both = settled(judged(judged(state, healthy=False, row=1), healthy=False, row=2))
    assert [row.id for row in live(both)] == [1, 2, 3]
    assert [row.id for row in live(settled(judged(both, healthy=True, row=2)))] == [2, 3, 4]


def database(**fields: Any) -> State:
    return settled(with_service(with_stack(grown(2)), scale=1, launch=launch(data_volumes=("db:/db",), **fields)))


def found_by_hosts(state: State, health: EngineHealth) -> State:
    return judged(state, healthy=health == "healthy")


def reported_by_docker(state: State, health: EngineHealth, **more: Any) -> State:
    row = state.containers[1]
    seen = msgspec.structs.replace(row.seen, health=health, **more)
    observations = (Observation(container_id=1, seen=seen),)
    return done(state, ReportContainers(node=state.hosts[row.host_id or 0].node, observations=observations))


@pytest.mark.parametrize(("fields", "found"), [({"health_check": CHECK}, found_by_hosts), ({}, reported_by_docker)])
def test_container_with_data_is_restarted_only_if_it_has_been_healthy(fields: dict[str, Any], found: Any) -> None:
    state = planned(found(database(**fields), "unhealthy"))
    assert (state.containers[1].desired, state.containers[1].restarts_wanted) == ("running", 0)
    assert "not restarted, because it has data" in str(state.services[1].message)
    state = planned(found(found(state, "healthy"), "unhealthy"))
    assert (state.containers[1].desired, state.containers[1].restarts_wanted) == ("running", 1)


def test_health_of_an_earlier_run_does_not_let_a_check_kill_a_crash_recovery() -> None:
    state = reported_by_docker(reported_by_docker(database(), "healthy"), "starting", starts=2)
    state = reported_by_docker(state, "unhealthy")
    commands = plan(state, ALL_UP, NOW + 3_600_000, Random(1))
    assert not [each for each in commands if isinstance(each, RestartContainer | SetContainerDesired)]


def test_upgrade_waits_until_its_new_containers_are_healthy() -> None:
    state = healthy_shop(2)
    config = launch(health_check=CHECK, environment={"MODE": "new"})
    state = settled(done(state, UpgradeService(id=1, launch=config)))
    for number in (1, 2):
        new = [row for row in wanted(state) if row.launch == config]
        assert (state.services[1].state, len(new)) == ("upgrading", number)
        state = settled(judged(state, healthy=True, row=new[-1].id))
    assert state.services[1].state == "upgraded"


def test_unhealthy_containers_stay_while_an_upgrade_replaces_them() -> None:
    state = healthy_shop(3)
    config = launch(health_check=CHECK, environment={"MODE": "new"})
    state = settled(done(state, UpgradeService(id=1, launch=config)))
    (new,) = [row for row in wanted(state) if row.launch == config]
    state = settled(judged(state, healthy=False, row=new.id))
    assert state.containers[new.id].desired == "running"
    assert state.services[1].state == "upgrading"
    assert "unhealthy" in str(state.services[1].message)


def test_unhealthy_sidekick_is_replaced_with_its_unit() -> None:
    sidekick = Sidekick(name="logs", launch=launch(health_check=CHECK))
    state = settled(with_service(with_stack(grown(4)), scale=1, sidekicks=(sidekick,)))
    (ill,) = [row for row in live(state) if row.sidekick]
    assert (state.services[1].state, state.services[1].health) == ("active", "initializing")
    state = settled(judged(state, healthy=True, row=ill.id))
    assert (state.services[1].state, state.services[1].health) == ("active", "")
    before = {row.id for row in live(state)}
    state = settled(judged(state, healthy=False, row=ill.id))
    assert len(live(state)) == 2
    assert not before & {row.id for row in live(state)}


def test_service_whose_container_was_started_once_says_so_in_its_health() -> None:
    state = planned(with_service(with_stack(grown(1)), scale=1, launch=launch(labels={START_ONCE: "true"})))
    ended = ContainerStatus(status="exited", exit_code=0, starts=1)
    state = planned(services.report(state, state.containers[1], ended))
    assert (state.services[1].state, state.services[1].health) == ("active", "started-once")


@pytest.mark.parametrize("labels", [{}, {"corral.move": "no"}])
def test_next_unhealthy_container_waits_while_one_is_made_or_restarts(labels: dict[str, str]) -> None:
    """Also if only Docker checks them: it says nothing of a container that does not run yet."""
    state = settled(with_service(with_stack(grown(2)), scale=3, launch=launch(labels=labels)))
    for row in live(state):
        state = found_by_docker(state, "unhealthy", row.id)
    state = planned(state)
    if not labels:
        state = services.report(state, state.containers[1], ContainerStatus(status="gone"))
    for number in range(3):
        state = planned(state, Random(200 + number))
    assert [(state.containers[each].desired, state.containers[each].restarts_wanted) for each in (2, 3)] == [
        ("running", 0)
    ] * 2


def test_service_whose_containers_are_all_unhealthy_is_so_whatever_their_sidekicks_do() -> None:
    logs = Sidekick(name="logs", launch=launch())
    state = settled(with_service(with_stack(grown(2)), scale=1, sidekicks=(logs,)))
    assert service_health(live(found_by_docker(state, "unhealthy"))) == "unhealthy"


def test_rollback_begins_with_the_new_container_that_is_not_healthy() -> None:
    """The one that is healthy is all that serves."""
    new = launch(image_uuid="docker:nginx:2", health_check=CHECK)
    state = settled(done(healthy_shop(2), UpgradeService(id=1, launch=new, interval_ms=0)))
    state = settled(judged(state, healthy=True, row=3))
    assert [row.id for row in wanted(state)] == [3, 4]
    state = planned(done(state, RollBackUpgrade(id=1)))
    assert [row.id for row in wanted(state)] == [2, 3]


def test_container_that_failed_its_checks_while_its_host_was_away_gets_time_to_pass_them() -> None:
    state = healthy_shop(1)
    host_id, returned = state.containers[1].host_id or 0, NOW + 100_000
    state = judged(done(state, MarkHostDown(id=host_id, why=""), at=NOW), healthy=False)
    state = done(state, MarkHostUp(id=host_id, why=""), at=returned)
    assert container_health(state.containers[1]) == "unhealthy"

    def is_replaced(now: int) -> bool:
        return any(isinstance(each, SetContainerDesired) for each in plan(state, ALL_UP, now, Random(1)))

    assert (is_replaced(returned), is_replaced(returned + 59_999), is_replaced(returned + 60_000)) == (
        False,
        False,
        True,
    )


def test_unhealthy_container_is_replaced_at_once_on_a_host_that_was_only_inactive() -> None:
    state = healthy_shop(1)
    host_id, activated = state.containers[1].host_id or 0, NOW + 100_000
    state = judged(done(state, SetHostState(id=host_id, state="inactive"), at=NOW), healthy=False)
    state = done(state, SetHostState(id=host_id, state="active"), at=activated)
    assert any(isinstance(each, SetContainerDesired) for each in plan(state, ALL_UP, activated, Random(1)))
