"""While the state must behave as Corral 0.4 does, the API refuses the requests that would endanger data."""

from typing import Any

import pytest
from msgspec.structs import replace

from node import commands as c
from node.api.derived.drains import LEFTOVER_GRACE_MS, awaited_host_report
from node.model import Sidekick, State
from node.model.hosts import HostAlarm
from node.plan.leader.features import supported_level
from node.ports import EngineVolume
from node.state.resources.volumes import MAX_REMEMBERED, START_FIRST_LABEL
from node.state.rules.affinity import HOST_LABEL, pinned_to
from node.state.rules.unfinished_upgrade import LEFTOVER_ALARM
from tests.fakes.states import done, grown, launch, node_id, with_service, with_stack
from tests.node.api.client import Answer, Client
from tests.node.api.test_existing_volumes import GLOBAL, IN_FOLDER, LAUNCH, PROJECT, Site
from tests.node.plan.leader.placement.test_volume_homes import CLOSE, after
from tests.node.plan.leader.test_features import heard
from tests.node.state.tables.test_volume_backups import report, with_database

OLDER = with_stack(grown(3, feature_level=4))
PER_HOST = {"corral.volumes": "per-host"}
DOWN = c.UpdateService(id=1, scale=0)


def running(mount: str = "db:/data", sidekicks: tuple[Sidekick, ...] = (), **fields: Any) -> State:
    return after(with_service(OLDER, scale=1, launch=launch(data_volumes=(mount,), **fields), sidekicks=sidekicks))


async def upgrade(site: Site, config: dict[str, Any], **strategy: bool) -> int:
    body = {"inServiceStrategy": {"launchConfig": LAUNCH | config, **strategy}}
    return (await site.client.post(f"{PROJECT}/services/1s1?action=upgrade", body)).status


@pytest.mark.parametrize("level", [4, 5])
async def test_refusals_are_the_same_at_both_levels(level: int) -> None:
    def site(**fields: Any) -> Site:
        return Site(state=replace(running(**fields), feature_level=level))

    assert (await site().client.put(f"{PROJECT}/services/1s1", {"scale": 2})).status == 422
    assert await upgrade(site(), {}) == 202
    assert [await upgrade(site(labels=GLOBAL), {}, abandonData=each) for each in (False, True)] == [422, 202]
    assert await upgrade(site(requested_host_id=1), {"requestedHostId": "1h2"}, abandonData=True) == 422


async def test_service_must_be_confined_to_the_hosts_of_existing_data() -> None:
    assert (await Site(state=OLDER).create()).status == 201
    assert (await Site(1, state=with_stack(grown(1, feature_level=4))).create(0)).status == 409
    site = Site(3, state=OLDER)
    assert [(await site.create(labels=each)).status for each in ({}, pinned_to("h1", {}))] == [409, 409]
    await site.create(labels=pinned_to("h3", {}))
    assert site.placed_on() == [3]
    assert await upgrade(Site(1, state=running("log:/log")), {"dataVolumes": ["log:/log", "db:/data"]}) == 202
    site = Site(2, 3, state=done(OLDER, c.UpdateHost(id=1, labels={"db": "no"})))
    assert (await site.create(2, labels=PER_HOST)).status == 409
    await site.create(2, labels=PER_HOST | {f"{HOST_LABEL}_ne": "db=no"})
    assert site.placed_on() == [2, 3]


async def test_data_is_searched_for_again_until_a_container_has_had_it() -> None:
    state = after(with_service(OLDER, scale=0, launch=launch(data_volumes=("db:/data",), labels=pinned_to("h3", {}))))
    site = Site(3, state=state)
    assert [await upgrade(site, {"labels": each}) for each in ({}, pinned_to("h2", {}))] == [409, 409]
    del site.engines[node_id(3)]
    assert await upgrade(site, {}) == 409


@pytest.mark.parametrize("level", [4, 5])
async def test_label_of_a_sidekick_lets_no_two_writers_overlap(level: int) -> None:
    labels = {START_FIRST_LABEL: "always"}
    state = replace(running(sidekicks=(Sidekick(name="helper", launch=launch(labels=labels)),)), feature_level=level)
    for own in ({}, labels):
        assert await upgrade(site := Site(state=state), {"labels": own}, startFirst=True) == 202
        assert (begun := site.replica.state.services[1].upgrade) is not None
        assert begun.start_first == bool(own)


def forgotten(state: State, owner: int | None = 0) -> Site:
    """h1 and h2 have the volume `db`, and the state has a record only of h2's copy, as after a visitor under 0.4.

    Without an `owner`, h2's copy has been removed.
    """
    records = () if owner is None else (("db", owner),)
    hosts = {1: replace(state.hosts[1], volumes=()), 2: replace(state.hosts[2], volumes=records)}
    site = Site(state=replace(state, hosts=state.hosts | hosts))
    for number in (1, 2) if records else (1,):
        site.engines[node_id(number)].named_volumes["db"] = EngineVolume("db", True)
    return site


async def scale_up(site: Site, scale: int = 1) -> Answer:
    return await site.client.put(f"{PROJECT}/services/1s1", {"scale": scale})


@pytest.mark.parametrize("start", ["scale", "activate", "stack", "successor"])
async def test_service_whose_record_was_lost_starts_on_no_other_copy(start: str) -> None:
    stop = (c.DeactivateService(id=1), c.UpdateService(id=1, scale=1)) if start in ("activate", "stack") else ()
    state = after(with_service(running(), "old", scale=1), DOWN, *stop)
    path, body = {
        "activate": ("services/1s1?action=activate", {}),
        "stack": ("environments/1e1?action=activateservices", {}),
        "successor": ("services/1s2?action=upgrade", {"toServiceStrategy": {"toServiceId": "1s1", "finalScale": 1}}),
    }.get(start, ("", {}))

    async def resume(site: Site) -> Answer:
        return await (site.client.post(f"{PROJECT}/{path}", body) if path else scale_up(site))

    assert "db has data on h1, of which release 0.4 has kept no record" in str((await resume(forgotten(state))).body)
    assert (await resume(forgotten(state, owner=1))).status < 300


@pytest.mark.parametrize(
    ("owner", "pin", "placed"), [(0, 1, []), (0, 2, [2]), (0, 3, []), (None, 1, [1]), (None, 2, [])]
)
async def test_pin_resumes_a_service_only_on_a_copy(owner: int | None, pin: int, placed: list[int]) -> None:
    pinned = c.UpgradeService(id=1, launch=launch(data_volumes=("db:/data",), labels=pinned_to(f"h{pin}", {})))
    site = forgotten(after(running(), DOWN, pinned, c.FinishUpgrade(id=1)), owner)
    assert ((await scale_up(site)).status, site.placed_on()) == (200 if placed else 409, placed)


async def test_replica_is_not_added_while_a_host_has_a_forgotten_copy() -> None:
    site = forgotten(after(running(labels=PER_HOST), c.UpdateService(id=1, scale=2), DOWN), owner=1)
    assert [(await scale_up(site, each)).status for each in (1, 2)] == [200, 409]
    site.engines[node_id(1)].named_volumes.clear()
    assert (await scale_up(site, 2)).status == 200


async def test_new_user_of_a_forgotten_volume_waits_for_a_silent_host() -> None:
    site = forgotten(stopped(4), owner=None)
    del site.engines[node_id(1)]
    assert "no answer from h1" in str((await site.create()).body)


async def test_record_of_another_service_does_not_excuse_the_removal_of_a_host() -> None:
    state = after(with_service(stopped(4), "other", scale=0, launch=launch(data_volumes=("db:/data",))))
    site = forgotten(state, owner=2)
    site.replica.apply(CLOSE)
    assert (await site.client.delete(f"{PROJECT}/hosts/1h1")).status == 409


def stopped(level: int) -> State:
    """Return a state with a database that has last run at this feature level, and is scaled to 0."""
    state = with_service(replace(OLDER, feature_level=level), scale=1, launch=launch(data_volumes=("db:/data",)))
    return after(state, DOWN)


@pytest.mark.parametrize(("level", "owner", "status"), [(4, 0, 409), (4, 1, 200), (5, 0, 200)])
async def test_silent_host_delays_only_a_service_whose_record_may_be_lost(level: int, owner: int, status: int) -> None:
    site = forgotten(stopped(level), owner=owner)
    del site.engines[node_id(1)]
    assert (await scale_up(site)).status == status


async def test_service_that_has_run_at_level_5_adopts_no_stale_copy() -> None:
    site = Site(3, state=done(stopped(5), c.ForgetVolume(host_id=1, name="db")))
    assert (await scale_up(site)).status == 200
    assert not any(host.volumes for host in site.replica.state.hosts.values())


@pytest.mark.parametrize(("level", "owner", "is_named"), [(4, 0, True), (4, None, True), (4, 1, False), (5, 0, False)])
async def test_host_with_a_forgotten_copy_is_not_removed_unasked(level: int, owner: int | None, is_named: bool) -> None:
    site = forgotten(stopped(level), owner=owner)
    site.replica.apply(c.SetHostState(id=1, state="inactive"))
    answer = await site.client.delete(f"{PROJECT}/hosts/1h1")
    assert (answer.status == 409, "db (shop/web, if it has run there)" in str(answer.body)) == (is_named, is_named)


@pytest.mark.parametrize("path", ["services/1s1", "environments/1e1", "containers/1i2"])
async def test_owner_of_untracked_data_is_removed_only_with_consent(path: str) -> None:
    state = running("/var/lib:/var/lib", image_uuid="docker:mysql")
    alone = c.CreateContainer(uuid="a", environment_id=5, name="a", launch=state.services[1].launch)
    client = Site(state=after(state, alone)).client
    refused = await client.delete(f"{PROJECT}/{path}")
    assert (refused.status, "/var/lib/mysql" in refused.body["detail"]) == (409, True)
    assert (await client.delete(f"{PROJECT}/{path}?loseData=true")).status < 300
    assert (await Site(state=state).client.delete(f"{PROJECT}/containers/1i1")).status < 300
    assert (await Site(state=running()).client.delete(f"{PROJECT}/services/1s1")).status < 300


@pytest.mark.parametrize(("level", "status"), [(4, 409), (5, 200)])
async def test_container_is_not_removed_from_a_host_whose_list_is_full(level: int, status: int) -> None:
    state = running()
    full = replace(state.hosts[1], volumes=tuple((f"v{each}", 1) for each in range(MAX_REMEMBERED)))
    client = Site(state=replace(state, feature_level=level, hosts=state.hosts | {1: full})).client
    assert (await client.delete(f"{PROJECT}/containers/1i1")).status == status


@pytest.mark.parametrize(("level", "states"), [(4, ["draining", "drained"]), (5, ["draining", "draining"])])
async def test_drain_waits_for_a_host_that_has_just_returned(level: int, states: list[str]) -> None:
    site, seen = Site(state=replace(OLDER, feature_level=level)), list[str]()
    for command in (c.MarkHostDown(id=2, why=""), c.DrainHost(id=2), c.MarkHostUp(id=2, why="")):
        site.replica.now += LEFTOVER_GRACE_MS
        site.replica.apply(command)
    for _ in states:
        seen.append((await site.client.get(f"{PROJECT}/hosts/1h2")).body["drain"]["state"])
        site.replica.now += LEFTOVER_GRACE_MS
    assert seen == states


@pytest.mark.parametrize(
    ("reporter", "alarm"),
    [(2, HostAlarm(kind="alarm", text=LEFTOVER_ALARM)), (1, HostAlarm(kind="unreachable", about=2))],
)
async def test_drain_at_level_4_lasts_while_the_host_may_run_leftovers(reporter: int, alarm: HostAlarm) -> None:
    site, seen = Site(state=done(OLDER, c.DrainHost(id=2))), list[str]()
    for alarms in ((alarm,), ()):
        site.replica.apply(c.ReportAlarms(node=node_id(reporter), alarms=alarms))
        site.replica.now += 10 * LEFTOVER_GRACE_MS
        seen.append((await site.client.get(f"{PROJECT}/hosts/1h2")).body["drain"]["state"])
    assert seen == ["draining", "drained"]


@pytest.mark.parametrize(("problem", "waits"), [("disk", True), ("names", False)])
def test_drain_at_level_4_waits_for_a_read_only_host(problem: str, waits: bool) -> None:
    member = replace(heard(5)[node_id(1)], problem=problem)
    assert bool(awaited_host_report(OLDER, OLDER.hosts[1], 10 * LEFTOVER_GRACE_MS, member)) == waits


@pytest.mark.parametrize("was_replaced", [False, True])
async def test_restore_into_the_copy_of_a_global_reader_waits_for_the_level(was_replaced: bool) -> None:
    replica = with_database()
    reader = launch(data_volumes=("db:/data:ro",), labels=GLOBAL)
    state = after(with_service(replace(replica.state, feature_level=4), "reader", launch=reader))
    [row] = (each for each in state.containers.values() if each.host_id == 2)
    state = after(state, c.SetContainerDesired(id=row.id, desired="removed", why="")) if was_replaced else state
    for host, status in (("1h1", 201), ("1h2", 409)):
        body = {"operation": "restore", "hostId": host, "volumes": ["db"], "snapshots": {"db": "a" * 64}}
        answer = await Site(state=state).client.post(f"{PROJECT}/volumetasks", body)
        assert answer.status == status, answer.body


@pytest.mark.parametrize(("level", "status"), [(4, 409), (5, 201)])
async def test_older_host_cannot_say_that_it_lacks_a_folder(level: int, status: int) -> None:
    site = Site(state=OLDER)
    site.replica.known = heard(5, 5, level)
    assert [supported_level(OLDER, site.replica.known, node_id(each)) for each in (1, 3, 9)] == [5, level, 4]
    assert (await site.create(**IN_FOLDER)).status == status


async def test_backup_does_not_join_one_that_has_begun() -> None:
    replica, body = with_database(), {"operation": "backup", "hostId": "1h1", "volumes": ["db"]}
    replica.restore(replace(replica.state, feature_level=4))
    client = Client(replica, is_local=True)
    for status, outcome in ((201, "running"), (409, "done"), (201, "done")):
        assert (await client.post(f"{PROJECT}/volumetasks", body)).status == status
        report(replica, outcome)


async def test_volumes_of_an_older_host_count_beside_folders() -> None:
    site = Site(3, state=OLDER)
    site.replica.known = heard(5, 5, 4)
    assert (await site.create(requestedHostId="1h1", dataVolumes=["db:/data", "/srv/x:/x"])).status == 409


async def test_service_that_never_ran_is_searched_for_when_its_data_stops_being_disposable() -> None:
    config = launch(data_volumes=("db:/data",), labels={"corral.move": "always"})
    assert await upgrade(Site(3, state=after(with_service(OLDER, scale=0, launch=config))), {}) == 409


async def test_untracked_data_can_be_mended_on_each_requested_host() -> None:
    state = running("/var/lib:/var/lib", image_uuid="docker:mysql", requested_host_id=1)
    own = ("/var/lib/mysql:/var/lib/mysql",)
    state = after(with_service(state, "other", scale=1, launch=launch(data_volumes=own, requested_host_id=2)))
    mended = {"imageUuid": "docker:mysql", "dataVolumes": own, "requestedHostId": "1h1"}
    assert await upgrade(Site(state=state), mended) == 202
