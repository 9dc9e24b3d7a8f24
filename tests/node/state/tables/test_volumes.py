"""The leader looks for a volume before it binds it, and users choose between the copies that it finds."""

from collections.abc import Mapping
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.capabilities.volumes.plan.search import search_commands, wanted_names
from node.model import DEFAULT_ENVIRONMENT_ID, Done, State
from node.plan.leader.rounds import ClusterView
from node.ports import EngineVolume
from node.state.apply import apply
from node.steps import finish
from tests.fakes.planning import plan
from tests.fakes.states import done, node_id
from tests.node.plan.leader.placement.test_volumes import AGAIN, DB, PG, after, hosts, mounting
from tests.node.plan.leader.services.test_lifecycle import NOW, shop

FILLED, EMPTY = EngineVolume("db", is_own=False), EngineVolume("db", is_own=False, size_bytes=0)
LEFT_EMPTY = replace(EMPTY, is_own=True)
NOTHING = {1: (), 2: (), 3: ()}


def planned(state: State) -> State:
    """Return the state after the leader has placed what it can, without a search."""
    for seed in range(3):
        for command in plan(state, ClusterView(), NOW, Random(seed)):
            state = state if isinstance(command, c.RecordVolumeSearch) else done(state, command, at=NOW)
    return state


def searched(state: State, answers: Mapping[int, tuple[EngineVolume, ...]]) -> State:
    """Return the state after these hosts have answered the leader, and it has placed what it can."""
    replies = {host_id: {each.name: each for each in found} for host_id, found in answers.items()}
    names = finish(wanted_names(state)).get(DEFAULT_ENVIRONMENT_ID, set())
    for command in list(search_commands(state, DEFAULT_ENVIRONMENT_ID, names, replies)):
        state = done(state, command)
    return planned(state)


def rows(state: State) -> list[tuple[Any, ...]]:
    return [(row.name, row.host_id, row.state) for row in state.volumes.values() if row.state != "unbound"]


def refusal(state: State, command: c.SingleCommand) -> str:
    (result,) = apply(state, command, at=3000).results
    assert not isinstance(result, Done)
    return str(result)


def test_nothing_is_placed_before_the_hosts_have_answered() -> None:
    assert hosts(planned(shop(scale=1, launch=DB))) == []


@pytest.mark.parametrize(
    ("answers", "host_id"),
    [
        ({}, 1),
        ({3: (FILLED,)}, 3),
        ({2: (EMPTY,), 3: (FILLED,)}, 3),
        ({2: (EMPTY,)}, 2),
        ({2: (LEFT_EMPTY,)}, 1),
    ],
    ids=["no copy", "one", "an empty one beside it", "a user's empty volume", "an empty one that Corral left"],
)
def test_volume_is_bound_where_its_only_copy_is(answers: dict[int, tuple[EngineVolume]], host_id: int) -> None:
    state = searched(shop(scale=1, launch=DB), NOTHING | answers)
    assert (hosts(state), rows(state)) == ([host_id], [("db", host_id, "bound")])


@pytest.mark.parametrize(("size", "otherwise"), [(None, []), (0, [1])])
def test_folder_with_files_ties_and_an_empty_one_only_attracts(size: int | None, otherwise: list[int]) -> None:
    state, answers = shop(scale=1, launch=PG), NOTHING | {3: (EngineVolume("/srv/pg", is_own=False, size_bytes=size),)}
    assert hosts(searched(state, answers)) == [3]
    assert hosts(searched(done(state, c.SetHostState(id=3, state="inactive")), answers)) == otherwise


@pytest.mark.parametrize(
    ("answers", "words"),
    [({1: (), 2: (FILLED,), 3: (FILLED,)}, "several copies of the volume db, on h2"), ({1: (), 2: ()}, "h3")],
    ids=["several copies", "a silent host"],
)
def test_service_waits_and_says_why_until_a_user_binds(answers: dict[int, Any], words: str) -> None:
    state = searched(shop(scale=1, launch=DB), answers)
    assert hosts(state) == []
    assert words in (message := state.services[1].message or "")
    assert "node volume bind db" in message
    assert hosts(planned(done(state, c.BindVolume(name="db", host_id=2)))) == [2]


def test_host_that_answers_late_ends_the_wait() -> None:
    state = searched(shop(scale=1, launch=DB), {1: (), 2: ()})
    assert hosts(searched(state, NOTHING | {3: (FILLED,)})) == [3]


def test_answers_are_dropped_once_nothing_waits_for_them() -> None:
    state = searched(shop(scale=1, launch=DB), {1: (), 2: ()})
    assert not searched(done(state, c.RemoveService(id=1)), NOTHING).volumes


def test_volume_whose_name_differs_only_in_spelling_is_named() -> None:
    other = replace(FILLED, name="My-App_db")
    state = searched(shop(scale=1, launch=mounting("myapp_db:/data")), NOTHING | {2: (other,)})
    assert (hosts(state), "My-App_db" in (state.services[1].message or "")) == ([], True)


def test_another_copy_is_chosen_only_for_a_stopped_service_and_the_first_is_released() -> None:
    state, bind = after(shop(scale=1, launch=DB)), c.BindVolume(name="db", host_id=2)
    assert "`node volume move` takes the data along" in refusal(state, bind)
    state = after(state, c.UpdateService(id=1, scale=0), bind, c.UpdateService(id=1, scale=1))
    assert (hosts(state), rows(state)) == ([2], [("db", 1, "released"), ("db", 2, "bound")])


def test_name_that_nothing_needs_is_not_bound() -> None:
    assert "nothing needs 'dbb' on h1" in refusal(shop(scale=1, launch=DB), c.BindVolume(name="dbb", host_id=1))


def test_volume_that_has_had_data_keeps_it_until_a_user_agrees_to_an_empty_start() -> None:
    state = after(shop(scale=1, launch=DB))
    (volume_id,) = (row.id for row in state.volumes.values() if row.state == "bound")
    reports = [c.ReportVolumes(node=node_id(number), inodes={volume_id: inode}) for number, inode in [(1, 7), (1, 0)]]
    state = after(state, *reports, c.ReportVolumes(node=node_id(2), inodes={volume_id: 9}))
    assert (state.volumes[volume_id].content, state.volumes[volume_id].inode) == ("data", 7)
    state = done(state, c.BindVolume(name="db", host_id=1, starts_empty=True))
    assert (state.volumes[volume_id].content, state.volumes[volume_id].inode) == ("unknown", 0)


@pytest.mark.parametrize("consent", [(), ("other",)])
def test_upgrade_gives_data_up_only_if_the_consent_names_it(consent: tuple[str, ...]) -> None:
    upgrade = c.UpgradeService(id=1, launch=mounting("new:/data"), abandon_data=consent)
    assert "would start without its data in db" in refusal(after(shop(scale=1, launch=DB)), upgrade)


def test_volume_that_is_given_up_is_released_and_found_again() -> None:
    upgrade = c.UpgradeService(id=1, launch=mounting("new:/data"), abandon_data=("db",))
    state = after(shop(scale=1, launch=DB), upgrade, c.FinishUpgrade(id=1))
    assert ("db", 1, "released") in rows(state)
    state = after(state, replace(AGAIN, name="other"))
    assert ("db", 1, "bound") in rows(state)


def test_data_that_was_given_up_is_not_missed_when_it_is_gone() -> None:
    state = after(shop(scale=1, launch=DB))
    (volume_id,) = (row.id for row in state.volumes.values() if row.state == "bound")
    upgrade = c.UpgradeService(id=1, launch=mounting(), abandon_data=("db",))
    state = after(state, c.ReportVolumes(node=node_id(1), inodes={volume_id: 7}), upgrade, c.FinishUpgrade(id=1))
    state = searched(done(state, replace(AGAIN, name="other", launch=replace(DB, requested_host_id=1))), NOTHING)
    assert (state.volumes[volume_id].state, state.volumes[volume_id].content) == ("bound", "unknown")


def test_volume_into_which_no_host_can_look_does_not_count_as_empty() -> None:
    state = after(shop(scale=1, launch=DB))
    (volume_id,) = (row.id for row in state.volumes.values() if row.state == "bound")
    state = after(state, *(c.ReportVolumes(node=node_id(1), inodes={volume_id: each}) for each in (0, None)))
    assert state.volumes[volume_id].content == "unknown"


@pytest.mark.parametrize(("options", "size", "scale"), [("nocreate", 0, 1), ("ro,nocreate", None, 2)])
def test_folder_that_must_not_be_created_is_used_where_it_exists(options: str, size: int | None, scale: int) -> None:
    folder = (EngineVolume("/srv/pg", is_own=False, size_bytes=size),)
    answers = NOTHING | dict.fromkeys((3, 2)[:scale], folder)
    state = searched(shop(scale=scale, launch=mounting(f"/srv/pg:/data:{options}")), answers)
    assert hosts(state) == sorted((3, 2)[:scale])
    assert not any(finish(wanted_names(state)).values())


def test_database_that_waits_for_its_volume_has_no_data_to_give_up() -> None:
    old, new = (mounting(f"{name}:/var/lib/postgresql/data", image_uuid="docker:postgres") for name in ("db", "other"))
    state = searched(shop(scale=1, launch=old), {1: (), 2: ()})
    assert done(state, c.UpgradeService(id=1, launch=new)).services[1].launch == new
