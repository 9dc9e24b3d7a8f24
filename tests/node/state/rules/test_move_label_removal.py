"""An upgrade that removes `corral.move=always` keeps the data that is in use, or asks and names what it gives up."""

from itertools import product
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.model import LaunchConfig, Refused, Schedule, State, VolumeOptions
from node.state import apply
from node.state.rules.affinity import GLOBAL_LABEL, pinned_to
from node.state.rules.move_label_removal import MAX_SCANNED
from tests.fakes.states import done, grown, launch, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import NOW, live, planned, report
from tests.node.plan.leader.services.test_recovery import settled

PLAIN = launch(data_volumes=("data:/data",))
FINISH = c.FinishUpgrade(id=1)
RECREATE = (c.UpdateService(id=1, scale=0), c.UpdateService(id=1, scale=1))


def labelled(config: LaunchConfig) -> LaunchConfig:
    return replace(config, labels=config.labels | {"corral.move": "always"})


def running(config: LaunchConfig, scale: int = 1) -> State:
    return settled(with_service(with_stack(grown()), launch=config, scale=scale))


def after(state: State, *commands: c.SingleCommand) -> State:
    for each in commands:
        state = settled(done(state, each))
    return state


def upgrade(config: LaunchConfig, *, confirmed: bool = False) -> c.UpgradeService:
    return c.UpgradeService(id=1, launch=config, interval_ms=0, abandon_data=confirmed)


def question(state: State, config: LaunchConfig) -> str:
    result = apply(state, upgrade(config), at=NOW).result
    assert not isinstance(result, Refused) or result.field == "abandonData", result
    return result.message if isinstance(result, Refused) else ""


def host_of(state: State) -> int:
    [host_id] = {row.host_id or 0 for row in live(state) if row.service_id == 1 and row.desired == "running"}
    return host_id


def moved(state: State) -> State:
    return after(state, c.DrainHost(id=host_of(state)), c.SetHostState(id=host_of(state), state="active"))


@pytest.mark.parametrize("source", ["data", "/srv/data"])
@pytest.mark.parametrize(("was_plain", "has_moved", "is_stopped"), list(product([False, True], repeat=3)))
def test_copy_in_use_becomes_the_only_home(source: str, was_plain: bool, has_moved: bool, is_stopped: bool) -> None:
    plain = launch(data_volumes=(f"{source}:/data",))
    state = after(running(plain), upgrade(labelled(plain)), FINISH) if was_plain else running(labelled(plain))
    first = host_of(state)
    state = moved(state) if has_moved else state
    home = host_of(state)
    state = after(state, c.DeactivateService(id=1)) if is_stopped else state
    asked = question(state, plain)
    assert f"earlier copy of {source} on h{first}" in asked if was_plain and has_moved else not asked
    state = after(state, upgrade(plain, confirmed=bool(asked)), c.ActivateService(id=1) if is_stopped else FINISH)
    assert host_of(state) == host_of(after(state, *RECREATE)) == home
    assert [host.id for host in state.hosts.values() if host.volumes] == [home]


def test_choosing_the_earlier_host_returns_to_its_copy() -> None:
    state = after(running(PLAIN), upgrade(labelled(PLAIN)), FINISH)
    first, state = host_of(state), moved(state)
    pinned = replace(PLAIN, labels=pinned_to(f"h{first}", {}))
    assert "without what it has written to data" in question(state, pinned)
    assert host_of(after(state, upgrade(pinned, confirmed=True), FINISH, *RECREATE)) == first


@pytest.mark.parametrize("scale", [0, 1])
def test_home_of_another_service_is_never_replaced(scale: int) -> None:
    state = moved(running(labelled(PLAIN)))
    other = next(each for each in state.hosts if each != host_of(state))
    state = settled(with_service(state, "other", launch=replace(PLAIN, requested_host_id=other), scale=1))
    state = after(state, c.UpdateService(id=2, scale=scale))
    assert "without what it has written to data" in question(state, PLAIN)
    assert done(state, upgrade(PLAIN, confirmed=True)).hosts == state.hosts


def test_earlier_copy_stays_the_home_of_a_service_that_shared_it() -> None:
    state = after(settled(with_service(running(PLAIN), "other", launch=PLAIN, scale=1)), c.UpdateService(id=2, scale=0))
    state = moved(after(state, upgrade(labelled(PLAIN)), FINISH))
    assert "the service other needs" in question(state, PLAIN)
    assert done(state, upgrade(PLAIN, confirmed=True)).hosts == state.hosts


def test_earlier_copy_stays_for_the_rollback_of_another_service() -> None:
    state = settled(with_service(running(PLAIN), "other", launch=PLAIN, scale=1))
    state = after(state, replace(upgrade(launch(), confirmed=True), id=2), c.FinishUpgrade(id=2))
    state = moved(after(state, upgrade(labelled(PLAIN)), FINISH))
    assert "the service other needs" in question(state, PLAIN)
    assert done(state, upgrade(PLAIN, confirmed=True)).hosts == state.hosts


@pytest.mark.parametrize("owner", [0, 99], ids=["no service", "a removed service"])
def test_service_gives_up_only_the_copies_that_it_has_left_itself(owner: int) -> None:
    state = running(labelled(PLAIN))
    state = replace(state, hosts={**state.hosts, 3: replace(state.hosts[3], volumes=(("data", owner),))})
    assert "node volume rm h3:data" in question(state, PLAIN)
    assert done(state, upgrade(PLAIN, confirmed=True)).hosts == state.hosts


def test_earlier_copy_stays_if_there_are_too_many_services_to_check() -> None:
    state = moved(after(running(PLAIN), upgrade(labelled(PLAIN)), FINISH))
    many = launch(data_volumes=tuple(f"v{number}:/{number}" for number in range(64)))
    for number in range(MAX_SCANNED // 64):
        state = with_service(state, f"s{number}", launch=many, scale=0)
    assert "too many services" in question(state, PLAIN)


def test_earlier_copy_stays_recorded_for_a_removed_sharer() -> None:
    state = after(settled(with_service(running(PLAIN), "other", launch=PLAIN, scale=1)), c.UpdateService(id=2, scale=0))
    state = moved(after(state, upgrade(labelled(PLAIN)), FINISH, c.RemoveService(id=2)))
    assert done(state, upgrade(PLAIN, confirmed=True)).hosts == state.hosts


def test_upgrade_asks_while_no_container_shows_which_copy_is_current() -> None:
    state = running(labelled(PLAIN))
    for unsettled in (after(state, RECREATE[0]), planned(done(state, c.DrainHost(id=host_of(state))), Random(9))):
        assert "which copy is current" in question(unsettled, PLAIN)


def test_advice_to_finish_the_open_upgrade_keeps_the_copy_in_use() -> None:
    state = after(running(PLAIN), upgrade(labelled(replace(PLAIN, valid_host_ids=(3,)))))
    assert "finish any open upgrade" in question(state, PLAIN)
    assert host_of(after(state, FINISH, upgrade(PLAIN, confirmed=True), FINISH, *RECREATE)) == 3


def test_volumes_of_one_service_never_get_different_homes() -> None:
    plain = launch(data_volumes=("data:/data", "seed:/seed:ro"))
    state = after(running(plain), upgrade(labelled(PLAIN)), FINISH)
    first, state = host_of(state), moved(state)
    assert f"seed is on h{first}" in question(state, plain)
    assert host_of(after(state, upgrade(plain, confirmed=True), FINISH, *RECREATE)) == first


def test_upgrade_that_supersedes_a_stuck_removal_asks_again() -> None:
    state = moved(after(running(PLAIN), upgrade(labelled(PLAIN)), FINISH))
    state = after(state, upgrade(launch(labels=pinned_to("nowhere", {})), confirmed=True))
    assert "earlier copy" in question(state, PLAIN)


def test_replicas_with_data_per_host_do_not_return_to_an_earlier_copy() -> None:
    plain = replace(PLAIN, labels={"corral.volumes": "per-host"})
    state = after(running(plain, 2), upgrade(labelled(plain)), FINISH)
    state = after(state, c.DrainHost(id=1), c.SetHostState(id=1, state="active"))
    assert "earlier copy of data on h1" in question(state, plain)
    state = after(state, c.DeactivateService(id=1), upgrade(plain, confirmed=True), c.ActivateService(id=1))
    assert {row.host_id for row in live(state)} == {2, 3}


def test_earlier_anonymous_volume_is_given_up_with_the_named_one() -> None:
    [row] = live(state := running(PLAIN))
    state = replace(state, containers={row.id: replace(row, anonymous_volumes={"/a": "f" * 64})})
    state = moved(after(state, upgrade(labelled(PLAIN)), FINISH))
    assert f"VOLUME /a on h{row.host_id}" in question(state, PLAIN)
    assert host_of(after(state, upgrade(PLAIN, confirmed=True), FINISH, *RECREATE)) == host_of(state)


@pytest.mark.parametrize("is_written", [False, True])
def test_anonymous_volumes_need_a_confirmation(is_written: bool) -> None:
    state = running(labelled(launch()))
    assert not question(state, launch())
    [row] = live(state)
    seen = replace(row.seen, has_unwritten_volumes=not is_written)
    row = replace(row, seen=seen, anonymous_volumes={"/db": "f" * 64} if is_written else {})
    state = replace(state, containers={row.id: row})
    assert ("VOLUME /db" if is_written else "anonymous volumes") in question(state, launch())
    assert not question(state, labelled(launch(command=("new",))))


@pytest.mark.parametrize(
    ("old", "new", "scale", "asks"),
    [
        ({}, {"data_volumes": ()}, 1, True),
        ({}, {"data_volumes": ("data:/other",)}, 1, True),
        ({"volume_driver": "plugin"}, {}, 1, True),
        ({"labels": {"corral.volumes": "shared"}}, {}, 3, True),
        ({"labels": {GLOBAL_LABEL: "true"}}, {}, 1, False),
        ({"data_volumes": ("/srv/data:/data:ro",)}, {}, 3, False),
        ({"volume_options": {"data": VolumeOptions(options={"type": "nfs"})}}, {}, 1, False),
        ({"volume_options": {"data": VolumeOptions(options={"type": "nfs"})}}, {"volume_options": {}}, 1, True),
    ],
)
def test_upgrade_asks_unless_the_data_is_certain_to_stay(old: Any, new: Any, scale: int, asks: bool) -> None:
    config = replace(PLAIN, **old)
    assert bool(question(running(labelled(config), scale), replace(config, **new))) == asks


def test_earlier_run_of_a_job_does_not_become_a_second_home() -> None:
    def run(state: State) -> State:
        row = live(state := after(state, c.StartRun(id=1)))[-1]
        return settled(report(state, row, replace(row.seen, status="exited", exit_code=0)))

    schedule = Schedule(cron="0 0 1 1 *", timeout_ms=10**6)
    state = run(settled(with_service(with_stack(grown()), launch=PLAIN, scale=0, schedule=schedule)))
    state = run(after(state, upgrade(labelled(PLAIN)), FINISH, c.SetHostState(id=1, state="inactive")))
    assert "node container rm 1i1" in str(apply(state, upgrade(PLAIN, confirmed=True), at=NOW).result)
    state = after(state, c.SetContainerDesired(id=1, desired="removed", why=""), upgrade(PLAIN, confirmed=True))
    assert [host.id for host in state.hosts.values() if host.volumes] == [2]
