"""At feature level 4 nothing is proposed that would make the state lose track of data."""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import SlotVolume, StackFiles, State
from node.model.features import needed_level, without_new_fields
from node.state.resources.volumes import MAX_REMEMBERED, MOVE_LABEL, data_on_host
from node.state.rules.affinity import GLOBAL_LABEL, pinned_to
from node.state.rules.unfinished_upgrade import FINISH, with_safeguards
from tests.fakes.states import done, grown, launch, node_id, with_service, with_stack
from tests.node.plan.leader.placement.test_volume_homes import DB, REPLACE, after, having, hosts
from tests.node.plan.leader.services.test_lifecycle import NOW, live, planned

OLDER = with_stack(grown(3, feature_level=4))
PER_HOST = {"corral.volumes": "per-host"}
DOWN, UP = c.UpdateService(id=1, scale=0), c.UpdateService(id=1, scale=1)


def finished(state: State) -> State:
    return done(state, c.RaiseFeatureLevel(level=5, hosts=tuple(state.hosts)), at=NOW)


def with_report(state: State, **status: Any) -> State:
    """Return the state after the host of the first container has reported as the consensus driver does."""
    seen = c.Observation(container_id=1, seen=replace(state.containers[1].seen, **status))
    report = with_safeguards(state, c.ReportContainers(node=node_id(1), observations=(seen,)))
    report = without_new_fields(report, state.feature_level)
    assert needed_level(report) <= state.feature_level
    return done(state, report, at=NOW)


def late_writer(*, is_unwritten: bool = True, **fields: Any) -> State:
    state = after(with_service(OLDER, scale=1, launch=launch(**fields)))
    return with_report(state, has_unwritten_volumes=is_unwritten)


@pytest.mark.parametrize(
    "command",
    [
        c.DrainHost(id=1),
        c.MoveContainer(id=1, host_id=2),
        c.UpgradeService(id=1, launch=launch(labels=pinned_to("h2", {}))),
    ],
)
def test_container_that_may_write_when_it_stops_keeps_its_host(command: c.SingleCommand) -> None:
    def placed(state: State) -> list[int]:
        return hosts(planned(done(state, command, at=NOW)))

    assert placed(late_writer()) == [1]
    assert placed(late_writer(is_unwritten=False)) == placed(late_writer(labels={MOVE_LABEL: "always"})) == [1, 2]


def test_move_continues_with_a_handover_once_the_host_has_reported_at_level_5() -> None:
    state = planned(finished(done(late_writer(), c.DrainHost(id=1), at=NOW)))
    assert hosts(state) == [1]
    state = planned(with_report(state, host_volume="", has_unwritten_volumes=True))
    assert [row.waits_for for row in live(state)] == [None, 1]


def test_move_that_began_before_the_report_is_canceled() -> None:
    state = planned(done(late_writer(is_unwritten=False), c.DrainHost(id=1), at=NOW))
    state = planned(with_report(state, has_unwritten_volumes=True))
    assert [(row.host_id, row.desired) for row in state.containers.values()] == [(1, "running"), (2, "removed")]


@pytest.mark.parametrize("is_unwritten", [False, True])
def test_upgrade_stops_such_a_container_first(is_unwritten: bool) -> None:
    state, upgrade = late_writer(is_unwritten=is_unwritten), c.UpgradeService(id=1, launch=launch(), start_first=True)
    of_stack = c.UpgradeStack(id=1, files=StackFiles(), changes=(UP, upgrade))
    expected = replace(upgrade, start_first=not is_unwritten)
    assert with_safeguards(state, upgrade) == expected
    assert with_safeguards(state, of_stack) == replace(of_stack, changes=(UP, expected))
    assert with_safeguards(finished(state), upgrade) is upgrade


def test_mark_hides_no_volume_that_gives_privileges() -> None:
    state = with_report(after(with_service(OLDER, scale=1, launch=DB)), has_unwritten_volumes=True, host_volume="db")
    assert (state.containers[1].host_volume, state.services[1].host_volume) == ("db", "db")
    assert state.containers[1].seen.may_write_at_stop


@pytest.mark.parametrize("is_service", [False, True])
@pytest.mark.parametrize("is_stopped_first", [False, True])
def test_requested_host_erases_no_record(is_service: bool, is_stopped_first: bool) -> None:
    config = having("db", requested_host_id=2, labels=PER_HOST)
    visit: c.SingleCommand = c.CreateContainer(uuid="a", environment_id=5, name="a", launch=config)
    if is_service:
        visit = c.CreateService(uuid="a", stack_id=1, name="a", launch=config, start_on_create=True)
    state = after(with_service(OLDER, scale=1, launch=DB), *((DOWN, visit) if is_stopped_first else (visit, DOWN)), UP)
    assert [row.host_id for row in live(state) if row.host_id] == [1]
    waiting = state.services[2] if is_service else next(row for row in live(state) if row.name == "a")
    assert "h1's copy of db is not forgotten" in (waiting.message or "")
    assert hosts(after(finished(state))) == [1, 2]


def test_services_that_request_their_hosts_may_share_a_name_while_they_run() -> None:
    first, second = (having("db", requested_host_id=each) for each in (1, 2))
    state = after(with_service(with_service(OLDER, scale=1, launch=first), "other", scale=1, launch=second))
    state = after(state, c.SetContainerDesired(id=1, desired="removed", why=""))
    assert hosts(state) == [1, 2]
    state = after(state, DOWN, c.SetContainerDesired(id=2, desired="removed", why=""))
    assert (hosts(state), [each.name for each in data_on_host(state, 1)]) == ([], ["db"])


def test_global_reader_holds_back_no_replacement() -> None:
    state = after(with_service(OLDER, scale=1, launch=having("db", requested_host_id=1)))
    reader = launch(data_volumes=("db:/db:ro",), labels={GLOBAL_LABEL: "true"})
    assert hosts(after(with_service(state, "reader", launch=reader), REPLACE)) == [1, 1, 2, 3]


def test_volumes_that_stay_in_use_hold_back_no_removal() -> None:
    state = with_service(OLDER, scale=1, launch=DB)
    for number in range(9):
        config = having(*(f"v{number}-{each}" for each in range(60)), valid_host_ids=(1,))
        state = with_service(state, f"big{number}", scale=1, launch=config)
    assert len(hosts(after(state, DOWN))) == 9
    assert hosts(after(state, c.RemoveStack(id=1))) == []


@pytest.mark.parametrize("kind", ["named", "anonymous"])
@pytest.mark.parametrize("owner", [1, 99])
def test_removal_waits_while_it_could_push_out_the_record_of_an_existing_service(kind: str, owner: int) -> None:
    state = after(with_service(OLDER, scale=1, launch=DB))
    state = with_report(state, anonymous_volumes={"/a": "mine"})
    names = [f"v{each}" for each in range(MAX_REMEMBERED)]
    left = (
        SlotVolume(name=each, path="/a", service_id=owner, number=at, left_at=0) for at, each in enumerate(names, 2)
    )
    full = replace(state.hosts[1], anonymous_volumes=tuple(left))
    full = replace(state.hosts[1], volumes=tuple((each, owner) for each in names)) if kind == "named" else full
    state = after(replace(state, hosts=state.hosts | {1: full}), DOWN)
    assert (hosts(state), FINISH in (state.services[1].message or "")) == (([1], True) if owner == 1 else ([], False))
    assert hosts(after(finished(state))) == []
