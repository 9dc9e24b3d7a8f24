"""Migrated services keep their containers, and none starts without its data."""

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.monitoring.plan.problems.migrated import problems_of_migrated_rows
from node.migrations.formats import to_5
from node.model import LaunchConfig, Service, State
from node.state.host_removal import data_on_host
from node.state.rules.affinity import pinned_to
from tests.fakes.states import done
from tests.node.migrations.formats.snapshots import decoded, migrated, stored
from tests.node.plan.leader.placement.test_volumes import after
from tests.node.plan.leader.services.test_lifecycle import live


def service(state: State, name: str) -> Service:
    return next(each for each in state.services.values() if each.name == name)


def hosts_of(state: State, name: str) -> set[int | None]:
    return {row.host_id for row in live(state) if row.service_id == service(state, name).id}


def started(state: State, name: str) -> State:
    return after(state, c.UpdateService(id=service(state, name).id, scale=1))


def upgraded(state: State, name: str, config: LaunchConfig) -> State:
    row = service(state, name)
    return after(state, c.UpgradeService(id=row.id, launch=config), c.FinishUpgrade(id=row.id))


def problems(state: State) -> dict[str, str]:
    return {each.kind: each.what for each in problems_of_migrated_rows(state) if each}


@pytest.mark.parametrize("number", [4, 5])
def test_no_container_is_replaced(number: int) -> None:
    state = migrated(number)
    assert [(row.id, row.desired) for row in live(after(state))] == [(row.id, row.desired) for row in live(state)] != []


@pytest.mark.parametrize(("number", "name"), [(4, "erased"), (4, "each"), (5, "erased")])
def test_service_whose_record_was_erased_waits_for_a_choice(number: int, name: str) -> None:
    state = migrated(number)
    waiting = started(state, name)
    assert (hosts_of(waiting, name), "node volume bind" in str(service(waiting, name).message)) == (set(), True)
    config = service(state, name).launch
    pinned = upgraded(state, name, replace(config, labels=pinned_to("h2", config.labels)))
    assert hosts_of(started(pinned, name), name) == {2}
    names = [row.name for row in state.volumes.values() if service(state, name).id in row.service_ids]
    assert hosts_of(after(waiting, *(c.BindVolume(name=each, host_id=3) for each in names)), name) == {3}


def test_each_host_that_may_have_the_data_lists_it() -> None:
    state = migrated(5)
    found = [[each.volume.name for each in data_on_host(state, host_id)] for host_id in state.hosts]
    assert found == [["/srv/erased", "erased"]] * 3


@pytest.mark.parametrize("name", ["recorded", "shared", "neighbour", "recent"])
def test_service_returns_to_data_of_which_the_state_tells(name: str) -> None:
    assert hosts_of(started(migrated(4), name), name) == {2}


def test_data_that_was_never_used_is_not_awaited() -> None:
    assert len(hosts_of(started(migrated(4), "unused"), "unused")) == 1


def test_records_are_trusted_once_the_hosts_were_searched() -> None:
    state = stored(5)
    del state["cluster"]["awaits_data_search"]
    assert all(row.state != "unbound" for row in decoded(state).volumes.values())


def test_outdated_copy_gets_no_record() -> None:
    state = stored(5)
    state["hosts"][1]["outdated_volumes"] = ["erased"]
    found = {row.name: row.found_host_ids for row in decoded(state).volumes.values() if row.state == "unbound"}
    assert found == {"/srv/erased": (1, 2, 3), "erased": (2, 3)}


def test_data_that_was_given_up_with_its_host_is_not_awaited() -> None:
    state = stored(4)
    state["hosts"][2] |= {"state": "removed", "removed": 1}
    to_5.migrate(state)
    assert all((row.name, row.state) != ("recent", "unbound") for row in decoded(state).volumes.values())


def test_mark_of_an_unwritten_volume_becomes_its_field() -> None:
    [row] = live(migrated(5))
    assert (row.seen.host_volume, row.seen.has_unwritten_volumes) == ("", True)


def test_seed_keeps_its_place_among_the_secrets_and_is_a_problem_until_the_next_deployment() -> None:
    state = migrated(4)
    row = service(state, "seeded")
    for config in (row.launch, *(each.launch for each in live(state) if each.service_id == row.id)):
        assert [each.target for each in config.secrets] == ["/run/corral/seeds/srv/data.seed", "/run/secrets/key"]
    assert "shop/seeded no longer fills /srv/data " in problems(state)["seed-retired"]
    state = upgraded(state, "seeded", replace(row.launch, secrets=row.launch.secrets[1:]))
    assert ("seed-retired" in problems(state), hosts_of(state, "seeded")) == (False, {1})


def test_label_that_gives_up_the_data_of_another_container_is_removed() -> None:
    state = migrated(4)
    assert not any("corral.move" in each.launch.labels for each in service(state, "heir").sidekicks)
    [home] = hosts_of(state, "heir")
    assert hosts_of(after(state, c.DrainHost(id=home or 0)), "heir") == {home}


def test_service_whose_label_was_removed_does_not_return_to_an_earlier_copy() -> None:
    state = migrated(4)
    [home] = hosts_of(state, "heir")
    stopped = after(done(state, c.UpdateService(id=service(state, "heir").id, scale=0)))
    assert hosts_of(started(stopped, "heir"), "heir") == {home} != {1}
