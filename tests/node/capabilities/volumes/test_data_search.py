"""After the feature level has risen, the hosts' records list each copy of a service's data that level 4 has erased."""

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node import commands as c
from node.capabilities.volumes.data_search import NAMES_PER_REQUEST, RETRY_INTERVAL, DataSearch
from node.model import State
from node.model.hosts import DATA_SEARCH_LABEL
from node.plan.leader.placement.arrival import check_arrival, find_migration_groups
from node.ports import EngineVolume
from node.state.resources.volume_limits import MAX_VOLUME_USES
from node.state.rules.affinity import pinned_to
from node.state.rules.unrecorded_data import UnrecordedData, plan_mark
from node.steps import finish
from tests.fakes.states import done, grown, launch, node_id, with_service, with_stack
from tests.node.api.test_data_rules import DOWN, OLDER, PER_HOST, forgotten, running, scale_up, stopped, upgrade
from tests.node.api.test_existing_volumes import GLOBAL, PROJECT, Site
from tests.node.plan.leader.placement.test_volume_homes import CLOSE, OPEN, after, hosts
from tests.node.plan.leader.services.test_lifecycle import live, planned
from tests.node.plan.leader.services.test_moving import without_docker
from tests.node.state.rules.test_requested_hosts import RAISE, UP

NOT_ON_H1 = {"io.rancher.scheduler.affinity:host_label_ne": "db=no"}
"""A host rule for tests that give h1 the label `db=no`."""


def search_of(site: Site) -> DataSearch:
    site.replica.apply(RAISE)
    return DataSearch(site.replica, site.inventory(node_id(1)))


def without_records(state: State, *holders: int) -> Site:
    return Site(*holders, state=replace(state, hosts={at: replace(row, volumes=()) for at, row in state.hosts.items()}))


def records(site: Site) -> list[int]:
    return [host.id for host in site.replica.state.hosts.values() if ("db", 1) in host.volumes]


@pytest.mark.parametrize(("holders", "placed"), [((), [1]), ((3,), [3]), ((2, 3), [])])
async def test_waiting_service_starts_unless_there_is_a_choice(holders: tuple[int, ...], placed: list[int]) -> None:
    site = without_records(done(stopped(4), UP), *holders)
    search = search_of(site)
    assert site.placed_on() == []
    assert (await search.attempt(), site.placed_on(), records(site)) == (None, placed, list(holders))


@pytest.mark.parametrize("pin", [1, 2])
async def test_pin_chooses_between_a_forgotten_copy_and_that_of_a_visitor(pin: int) -> None:
    site = forgotten(done(stopped(4), UP))
    assert (await search_of(site).attempt(), site.placed_on()) == (None, [])
    assert (await upgrade(site, {"labels": pinned_to(f"h{pin}", {})}), site.placed_on()) == (202, [pin])


async def test_each_copy_of_a_service_with_data_per_host_is_found() -> None:
    state = after(running(labels=PER_HOST), CLOSE, c.UpdateService(id=1, scale=2), DOWN, OPEN)
    site = Site(1, 2, state=after(state, c.ForgetVolume(host_id=1, name="db"), CLOSE))
    assert "db (shop/web, if it has run there)" in str((await site.client.delete(f"{PROJECT}/hosts/1h1")).body)
    await search_of(site).attempt()
    assert "only h1 has db:" in str((await site.client.delete(f"{PROJECT}/hosts/1h1")).body)
    site.replica.apply(OPEN)
    assert ((await scale_up(site, 2)).status, site.placed_on()) == (200, [1, 2])


@pytest.mark.parametrize("neighbour", [None, "db:/data:ro"])
@pytest.mark.parametrize("restart", [(c.SetContainerDesired(id=1, desired="removed", why="test"),), (DOWN, UP)])
async def test_replica_prefers_its_known_copy(neighbour: str | None, restart: tuple[c.SingleCommand, ...]) -> None:
    state = after(with_service(done(OLDER, CLOSE), scale=1, launch=launch(data_volumes=("db:/data",), labels=PER_HOST)))
    assert hosts(state) == [2]
    if neighbour:
        state = with_service(state, "reader", launch=launch(data_volumes=(neighbour,), labels=GLOBAL))
    site = Site(1, 2, 3, state=after(state, OPEN))
    assert (await search_of(site).attempt(), records(site)) == (None, [])
    replicas = [row.host_id for row in live(after(site.replica.state, *restart)) if row.service_id == 1]
    assert replicas == [2]


@pytest.mark.parametrize(("mount", "next_mount"), [("db:/data", "db:/data"), ("/srv/db:/data", "/srv/db/pub:/data:ro")])
async def test_new_service_prefers_a_known_copy_to_one_without_an_owner(mount: str, next_mount: str) -> None:
    state = with_service(done(OLDER, CLOSE), scale=1, launch=launch(data_volumes=(mount,), labels=PER_HOST))
    site = Site(1, 2, state=after(state, OPEN, DOWN))
    site.engines[node_id(1)].folders["/srv/db"] = True
    await search_of(site).attempt()
    assert [bool(host.volumes) for host in site.replica.state.hosts.values()] == [True, True, False]
    config = launch(data_volumes=(next_mount,), labels=PER_HOST)
    assert hosts(after(with_service(site.replica.state, "next", scale=1, launch=config))) == [2]


async def test_earlier_version_of_a_neighbour_gives_a_service_no_second_home() -> None:
    config = launch(data_volumes=("db:/data",))
    state = after(with_service(done(OLDER, CLOSE), scale=1, launch=config), OPEN, DOWN)
    state = after(state, c.UpgradeService(id=1, launch=launch(), abandon_data=True), c.FinishUpgrade(id=1))
    state = after(with_service(state, "db", scale=1, launch=config), c.UpdateService(id=2, scale=0))
    site = Site(1, 2, state=after(state, c.UpdateService(id=2, scale=1)))
    assert (await search_of(site).attempt(), records(site), site.placed_on()) == (None, [], [2])


async def test_service_with_a_known_copy_takes_none_that_is_in_use() -> None:
    config = launch(data_volumes=("db:/data",), labels=PER_HOST)
    site = Site(1, 2, state=after(with_service(running(labels=PER_HOST), "other", scale=2, launch=config)))
    assert await search_of(site).attempt() is None
    assert not any(host.volumes for host in site.replica.state.hosts.values())


@pytest.mark.parametrize("labels", [GLOBAL, PER_HOST])
async def test_host_that_the_rules_exclude_has_no_further_copy(labels: dict[str, str]) -> None:
    site = Site(1, 3, state=running(labels=pinned_to("h1", labels)))
    assert "if it has run there" not in str((await site.client.delete(f"{PROJECT}/hosts/1h2")).body)
    assert (await search_of(site).attempt(), site.replica.state.hosts[3].volumes) == (None, ())


async def test_volume_of_an_earlier_version_is_found_for_a_rollback() -> None:
    state = after(stopped(4), c.UpgradeService(id=1, launch=launch(), abandon_data=True), c.FinishUpgrade(id=1), UP)
    site = without_records(state, 3)
    await search_of(site).attempt()
    assert records(site) == [3]


@pytest.mark.parametrize(("mount", "recorded"), [("db:/data", [3]), ("db:/data:ro", [])])
async def test_copy_that_a_global_writer_has_left_is_found(mount: str, recorded: list[int]) -> None:
    state = done(OLDER, c.SetHostState(id=3, state="inactive"))
    site = Site(1, 2, 3, state=after(with_service(state, launch=launch(data_volumes=(mount,), labels=GLOBAL))))
    await search_of(site).attempt()
    assert records(site) == recorded


@pytest.mark.parametrize("state", [running(), stopped(4), after(running(requested_host_id=1), DOWN)])
async def test_stale_copy_of_data_with_a_known_home_is_not_recorded(state: State) -> None:
    site = Site(1, 3, state=state)
    assert (await search_of(site).attempt(), 3 in records(site)) == (None, False)


async def test_services_beyond_one_request_are_searched_for() -> None:
    state = stopped(4)
    for number in range(NAMES_PER_REQUEST // 50 + 1):
        mounts = tuple(f"v{number}-{each}:/{each}" for each in range(50))
        state = with_service(state, f"s{number}", scale=1, launch=launch(data_volumes=mounts))
    state = after(after(state), *(c.UpdateService(id=each, scale=0) for each in state.services))
    site, names = without_records(state), [name for host in state.hosts.values() for name, _ in host.volumes]
    site.engines[node_id(3)].named_volumes = {name: EngineVolume(name, True) for name in names}
    await search_of(site).attempt()
    assert len(site.replica.state.hosts[3].volumes) == len(names) > NAMES_PER_REQUEST


async def test_full_host_keeps_the_search_unfinished() -> None:
    state = after(stopped(4), c.ForgetVolume(host_id=1, name="db"), UP)
    full = replace(state.hosts[3], volumes=tuple((f"v{each}", 0) for each in range(MAX_VOLUME_USES)))
    site = Site(3, state=replace(state, hosts=state.hosts | {3: full}))
    assert ("h3 is at its limit" in str(await search_of(site).attempt()), site.placed_on()) == (True, [])


async def test_search_waits_for_a_silent_host_even_if_that_is_optional(autojump_clock: MockClock) -> None:
    state = done(stopped(4), c.UpdateHost(id=3, labels={DATA_SEARCH_LABEL: "optional"}))
    site = without_records(done(state, UP), 2, 3)
    search, engine = search_of(site), site.engines.pop(node_id(3))
    async with trio.open_nursery() as nursery:
        await nursery.start(search.run)
        await trio.sleep(3 * RETRY_INTERVAL)
        assert ("no answer from h3" in str(search.part.alarms()), records(site), site.placed_on()) == (True, [], [])
        site.engines[node_id(3)] = engine
        await trio.sleep(2 * RETRY_INTERVAL)
        nursery.cancel_scope.cancel()
    assert (search.part.alarms(), records(site), site.replica.state.cluster.awaits_data_search) == ((), [2, 3], False)


async def test_empty_folder_is_no_copy() -> None:
    site = without_records(done(after(running("/srv/db:/data"), DOWN), UP))
    site.engines[node_id(2)].folders["/srv/db"] = False
    site.engines[node_id(3)].folders["/srv/db"] = True
    assert (await search_of(site).attempt(), site.placed_on()) == (None, [3])


@pytest.mark.parametrize("scale", [0, 1])
@pytest.mark.parametrize("folder", ["/srv/db", "/srv/db/pub", "/srv"])
@pytest.mark.parametrize(("mode", "placed"), [("ro", [2]), ("rw", [])])
async def test_stale_copy_attracts_no_user_of_an_overlapping_folder(
    scale: int, folder: str, mode: str, placed: list[int]
) -> None:
    config = launch(data_volumes=("/srv/db:/data",))
    state = after(with_service(done(OLDER, CLOSE), scale=1, launch=config), OPEN)
    state = after(after(with_service(state, "sharer", scale=1, launch=config)), DOWN, c.UpdateService(id=2, scale=0))
    site = Site(state=after(state, c.UpdateService(id=2, scale=scale)))
    for number in (1, 2):
        site.engines[node_id(number)].folders["/srv/db"] = True
    await search_of(site).attempt()
    state = with_service(site.replica.state, "next", scale=1, launch=launch(data_volumes=(f"{folder}:/data:{mode}",)))
    assert [row.host_id for row in live(after(state)) if row.service_id == 3] == placed


def beside_global_service(mount: str, *, replicas: int, keeps: int) -> Site:
    """Run `replicas` of a per-host service, on h3 and then h2; a global service takes the records of all but `keeps`.

    The global service has `mount`, and leaves its own copies empty if that is read-only.
    """
    config, state = launch(data_volumes=(mount.removesuffix(":ro"),), labels=PER_HOST), done(OLDER, CLOSE)
    state = after(with_service(done(state, c.SetHostState(id=2, state="inactive")), scale=1, launch=config))
    state = after(state, c.SetHostState(id=2, state="active"), c.UpdateService(id=1, scale=replicas), OPEN)
    written = hosts(state)
    state = after(with_service(state, "agent", launch=launch(data_volumes=(mount,), labels=GLOBAL)))
    upgraded = launch(data_volumes=(mount,), labels=GLOBAL | {"version": "2"})
    state = after(state, c.UpdateService(id=1, scale=keeps), c.UpgradeService(id=2, launch=upgraded))
    site = Site(state=after(state, c.FinishUpgrade(id=2)))
    for number in (1, 2, 3):
        size = 0 if mount.endswith(":ro") and number not in written else 1
        site.engines[node_id(number)].named_volumes["db"] = EngineVolume("db", True, size)
        site.engines[node_id(number)].folders["/srv/db"] = bool(size)
    return site


def replicas_on(state: State) -> list[int]:
    return sorted(row.host_id or 0 for row in live(state) if row.service_id == 1)


@pytest.mark.parametrize(("replicas", "keeps", "placed"), [(1, 0, [3]), (2, 0, [2, 3]), (2, 1, [2, 3])])
async def test_replicas_pass_over_the_empty_copies_of_a_reader(replicas: int, keeps: int, placed: list[int]) -> None:
    site = beside_global_service("db:/data:ro", replicas=replicas, keeps=keeps)
    assert await search_of(site).attempt() is None
    assert ((await scale_up(site, replicas)).status, replicas_on(after(site.replica.state))) == (200, placed)


@pytest.mark.parametrize(
    ("scale", "rule", "placed"),
    [
        (1, {}, []),
        (2, {}, []),
        (3, {}, [1, 2, 3]),
        (1, pinned_to("h3", {}), [3]),
        (2, NOT_ON_H1, [2, 3]),
    ],
)
async def test_replicas_do_not_choose_among_a_writers_copies(
    scale: int, rule: dict[str, str], placed: list[int]
) -> None:
    site = beside_global_service("db:/data", replicas=1, keeps=0)
    site.replica.apply(c.UpdateHost(id=1, labels={"db": "no"}))
    await search_of(site).attempt()
    if rule:
        assert await upgrade(site, {"labels": PER_HOST | rule}) == 202
    assert replicas_on(after(site.replica.state, c.UpdateService(id=1, scale=scale))) == placed


def with_rule(state: State, rule: dict[str, str], scale: int) -> State:
    """Replace the scheduling rules of the first service, and scale it."""
    config = state.services[1].launch
    labels = {key: value for key, value in config.labels.items() if key in PER_HOST} | rule
    state = after(state, c.UpgradeService(id=1, launch=replace(config, labels=labels)), c.FinishUpgrade(id=1))
    return after(state, c.UpdateService(id=1, scale=scale))


@pytest.mark.parametrize("mount", ["db:/data", "/srv/db:/data"])
@pytest.mark.parametrize("keeps", [0, 1])
@pytest.mark.parametrize("restart", [(DOWN, UP), ()])
async def test_each_choice_among_found_copies_is_needed_once(
    mount: str, keeps: int, restart: tuple[c.SingleCommand, ...]
) -> None:
    site = beside_global_service(mount, replicas=2, keeps=keeps)
    site.replica.apply(c.UpdateHost(id=1, labels={"db": "no"}))
    await search_of(site).attempt()
    state = after(with_rule(with_rule(site.replica.state, pinned_to("h3", {}), 1), {}, 1), *restart)
    assert replicas_on(state) == [3]
    state = after(state, c.UpdateService(id=1, scale=2))
    assert (replicas_on(state), "one of several copies" in str(state.services[1].message)) == ([3], True)
    state = after(with_rule(with_rule(state, NOT_ON_H1, 2), {}, 2), DOWN, c.UpdateService(id=1, scale=2))
    assert replicas_on(state) == [2, 3]
    assert replicas_on(after(state, c.UpdateService(id=1, scale=3))) == [1, 2, 3]


@pytest.mark.parametrize("labels", [{}, PER_HOST])
@pytest.mark.parametrize("pins", [[3], [2, 3]])
async def test_service_stays_with_its_chosen_copy(labels: dict[str, str], pins: list[int]) -> None:
    site = without_records(after(running(labels=labels), DOWN), 2, 3)
    await search_of(site).attempt()
    state = site.replica.state
    for pin in pins:  # A user may try one copy, and then choose the other.
        state = with_rule(after(state, DOWN), pinned_to(f"h{pin}", {}), 1)
        assert replicas_on(state) == [pin]
    if len(pins) == 1:
        assert replicas_on(after(with_rule(state, {}, 1), DOWN, UP)) == pins


@pytest.mark.parametrize("mount", ["db:/data", "/srv/db:/data"])
async def test_replica_waits_for_its_copy_while_docker_cannot_remove_its_predecessor(mount: str) -> None:
    site = Site(1, 2, state=running(mount, labels=PER_HOST))
    site.engines[node_id(2)].folders["/srv/db"] = True
    await search_of(site).attempt()
    state = without_docker(site.replica.state, "hangs", runs=True)
    state = planned(done(state, c.SetContainerDesired(id=1, desired="removed", why="test")))
    assert 2 not in {row.host_id for row in state.containers.values()}


async def test_container_that_never_ran_confirms_no_copy() -> None:
    site = beside_global_service("db:/data", replicas=2, keeps=1)
    site.replica.apply(c.UpdateHost(id=1, labels={"db": "no"}))
    await search_of(site).attempt()
    state = planned(done(with_rule(site.replica.state, NOT_ON_H1, 1), c.UpdateService(id=1, scale=2)))
    assert replicas_on(state) == [2, 3]
    assert replicas_on(with_rule(after(done(state, UP)), {}, 2)) == [3]


@pytest.mark.parametrize(("mount", "labels"), [("db:/data", {"corral.volumes": "shared"}), ("db:/data:ro", {})])
async def test_replicas_that_share_their_data_do_not_choose_a_copy(mount: str, labels: dict[str, str]) -> None:
    site = without_records(after(running(mount, labels=labels), c.UpdateService(id=1, scale=2), DOWN), 2, 3)
    await search_of(site).attempt()
    state = after(site.replica.state, c.UpdateService(id=1, scale=2))
    assert (replicas_on(state), replicas_on(with_rule(state, pinned_to("h3", labels), 2))) == ([], [3, 3])


async def test_found_copy_does_not_block_the_move_of_a_shared_volume() -> None:
    config = launch(data_volumes=("db:/data:ro",), labels=PER_HOST)
    site = Site(1, 2, state=after(with_service(running(labels=PER_HOST), "backup", scale=1, launch=config)))
    await search_of(site).attempt()
    state = site.replica.state
    (group,) = find_migration_groups(state, state.hosts[1])
    finish(check_arrival(state, state.hosts[1], state.hosts[3], group))


async def test_repeated_search_marks_no_copy_again() -> None:
    site = beside_global_service("db:/data", replicas=2, keeps=1)
    await search_of(site).attempt()
    state = site.replica.state
    assert [host.unconfirmed_users for host in state.hosts.values()] == [{"db": (1,)}, {"db": (1,)}, {}]
    assert plan_mark(UnrecordedData(state.services[1], "db", frozenset({3})), state.hosts.values()) is None


def test_mark_ends_with_its_copy_or_once_the_service_has_used_it() -> None:
    state = with_service(with_stack(grown(1)), scale=0, launch=launch(data_volumes=("db:/data",)))
    state = with_service(state, "other", scale=0)
    for service_id, name in ((1, "db"), (2, "db"), (1, "earlier"), (1, "removed")):
        state = done(state, c.MarkUnconfirmedCopies(service_id=service_id, name=name, host_ids=(1,)))
    state = after(after(state, UP), DOWN, c.ForgetVolume(host_id=1, name="removed"))
    assert state.hosts[1].unconfirmed_users == {"db": (2,), "earlier": (1,)}


def test_replicas_return_to_copies_that_a_neighbour_has_used_last() -> None:
    state = with_stack(grown(3))
    for name, mount in (("db", "db:/data"), ("backup", "db:/data:ro")):
        state = after(with_service(state, name, scale=3, launch=launch(data_volumes=(mount,), labels=PER_HOST)))
    state = after(state, DOWN, c.UpdateService(id=2, scale=0), c.UpdateService(id=1, scale=2))
    assert replicas_on(state) == [1, 2]


async def test_empty_volume_may_be_the_current_copy() -> None:
    site = without_records(done(stopped(4), UP), 3)
    site.engines[node_id(2)].named_volumes["db"] = EngineVolume("db", True, 0)
    assert (await search_of(site).attempt(), records(site), site.placed_on()) == (None, [2, 3], [])


async def test_data_that_was_given_up_with_its_host_is_not_awaited() -> None:
    site = Site(1, state=replace(after(stopped(4), CLOSE, c.RemoveHost(id=1, lose_data=True), UP), containers={}))
    del site.engines[node_id(1)]
    site.replica.apply(replace(RAISE, hosts=(2, 3)))
    assert site.placed_on() == []
    assert (await DataSearch(site.replica, site.inventory(node_id(2))).attempt(), site.placed_on()) == (None, [2])


async def test_advice_names_the_pending_search_after_the_upgrade_is_finished() -> None:
    site = without_records(done(stopped(4), c.SetHostState(id=2, state="inactive")), 2)
    search_of(site)
    refusals = [await scale_up(site), await site.client.delete(f"{PROJECT}/hosts/1h2")]
    assert all("`node problems` shows what it waits for" in str(each.body) for each in refusals)


@pytest.mark.parametrize(("role", "allows_privileges"), [("member", False), ("restricted", True)])
async def test_caller_without_privileges_learns_no_forgotten_folder(role: str, allows_privileges: bool) -> None:
    site = without_records(after(running("/srv/db:/data"), DOWN))
    site.replica.apply(c.UpdateEnvironment(id=5, allows_host_privileges=allows_privileges))
    site.engines[node_id(2)].folders["/srv/db"] = True
    assert "has data on h2" in str((await scale_up(site)).body)
    key = (await site.client.post(f"{PROJECT}/apikeys", {"role": role})).body
    site.client.is_local, site.client.key = False, (key["publicValue"], key["secretValue"])
    assert (await scale_up(site)).status == 403


@pytest.mark.parametrize("mount", ["/srv/db/pub:/data:ro", "/srv:/data:ro"])
def test_folder_that_overlaps_data_per_host_may_be_on_any_of_those_hosts(mount: str) -> None:
    config = launch(data_volumes=("/srv/db:/data",), labels=PER_HOST)
    state = after(with_service(with_stack(grown(3)), scale=3, launch=config))
    job = replace(config, labels=pinned_to("h1", {}), command=("job",))
    state = after(after(with_service(state, "job", scale=1, launch=job)), c.UpdateService(id=1, scale=2))
    state = with_service(state, "next", scale=1, launch=launch(data_volumes=(mount,), labels=pinned_to("h2", {})))
    assert [row.host_id for row in live(after(state)) if row.service_id == 3] == [2]
