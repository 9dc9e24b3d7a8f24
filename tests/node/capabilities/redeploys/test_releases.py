"""Releases from the API to the containers, with the real planners and state, in virtual time."""

from random import Random
from typing import Any

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node import commands as c
from node.capabilities.monitoring.plan.problems.problem import LocalView
from node.capabilities.monitoring.plan.problems.services import problems_of_releases, problems_of_services, take_census
from node.capabilities.redeploys.redeployer import Redeployer
from node.capabilities.redeploys.releases import DEADLINE_MS
from node.model import Confinement, Container, Domain, RefusedError, Release, SecretMount
from node.runtime.slices import in_slices
from node.state.rules.privileges import PULL_LABEL
from node.state.tables.releases import MAX_RELEASES
from tests.fakes.replica import FakeReplica
from tests.fakes.sealed import give_key
from tests.fakes.states import launch, node_id
from tests.node.api.client import CLOSED_PORT, SILENT_PORT, Answer
from tests.node.capabilities.redeploys.test_redeployer import BROKEN, SCOPE, Shop, build, opened

DATA = ("rows:/data",)
ONCE = {"io.rancher.container.start_once": "true"}
NOWHERE = {"io.rancher.scheduler.affinity:host_label": "a=b"}
NO_IMAGE = {"status": "error", "external_id": None, "starts": 0}


def upgrade(shop: Shop, name: str, number: int, **fields: Any) -> c.UpgradeService:
    wanted, builds = launch(image_uuid=f"docker:{name}", **fields), {name: build(number)}
    return c.UpgradeService(id=shop.service(name).id, launch=wanted, builds=builds, start_first=True, monitor_ms=2000)


def begin(shop: Shop, *changes: c.ServiceCommand, **fields: Any) -> None:
    shop.replica.apply(c.DeployRelease(id=1, key="test", changes=changes, **fields))


async def outcome(shop: Shop) -> Release:
    with trio.fail_after(3 * DEADLINE_MS / 1000):
        while shop.replica.state.stacks[1].open_release:
            await trio.sleep(0.5)
    await trio.sleep(3)
    return shop.replica.state.stacks[1].releases[-1]


async def deploy(shop: Shop, *changes: c.ServiceCommand, **fields: Any) -> Release:
    begin(shop, *changes, **fields)
    return await outcome(shop)


async def roll_back(shop: Shop, **body: Any) -> Answer:
    answer = await shop.client.post(f"{SCOPE}/environments/1e1?action=restorerelease", body)
    await outcome(shop)
    return answer


def problems(shop: Shop) -> list[str]:
    return [each.what for each in problems_of_releases(shop.replica.state) if each]


@pytest.mark.parametrize("seed", range(6))
async def test_a_failure_leads_to_what_served_last_and_never_costs_capacity(
    autojump_clock: MockClock, seed: int
) -> None:
    rng, serving, fewest = Random(seed), 1, [2]
    async with opened() as shop:
        shop.replica.listeners.append(lambda *_: fewest.append(len(shop.running("app"))))
        for number in range(2, 16):
            match rng.choice(("good", "broken", "by hand", "superseded", "regretted")):
                case "good":
                    assert (await deploy(shop, upgrade(shop, "app", serving := number))).state == "succeeded"
                    assert (problems(shop), shop.service("app").state) == ([], "active")
                case "by hand":
                    shop.replica.apply(upgrade(shop, "app", serving := number))
                    await trio.sleep(20)
                case "regretted":
                    await deploy(shop, upgrade(shop, "app", number))
                    await roll_back(shop)
                case kind:
                    if kind == "superseded":
                        shop.faults["slow"] = {"health": "starting"}
                        begin(shop, upgrade(shop, "app", number), upgrade(shop, "db", 99, user="slow"))
                        await trio.sleep(rng.uniform(0, 10))
                    broken = rng.choice(("app", "db"))
                    changes = (upgrade(shop, each, BROKEN if each == broken else number) for each in ("app", "db"))
                    release = await deploy(shop, *changes, c.UpdateService(id=2, scale=3))
                    assert "has crashed with exit code 1; rolled back" in release.message
                    assert len(problems(shop)) == 1
            assert (shop.runs("app", serving), shop.runs("db", 100), shop.service("app").scale) == (True, True, 2)
        assert len(shop.replica.state.stacks[1].releases) <= MAX_RELEASES
    assert min(fewest) == 2


async def test_unconfirmed_upgrades_roll_back_to_the_last_one_that_served(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        for number in (2, 3, BROKEN):
            shop.replica.apply(upgrade(shop, "app", number))
            await trio.sleep(20)
        shop.replica.apply(c.RollBackUpgrade(id=2))
        await trio.sleep(20)
        assert shop.runs("app", 3)


async def test_each_rollback_goes_further_back(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        for number in (2, 3):
            await deploy(shop, upgrade(shop, "app", number))
        for number in (2, 1):
            assert ((await roll_back(shop)).status, shop.runs("app", number)) == (202, True)
        assert (await roll_back(shop)).status == 409


async def test_new_image_on_data_is_not_taken_back_unasked_but_new_settings_are(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        await deploy(shop, upgrade(shop, "db", 100, data_volumes=DATA))
        await deploy(shop, upgrade(shop, "db", 100, data_volumes=DATA, user="x"), upgrade(shop, "app", BROKEN))
        assert not shop.service("db").launch.user
        release = await deploy(shop, upgrade(shop, "db", 101, data_volumes=DATA), upgrade(shop, "app", BROKEN))
        assert "db keeps its new image" in release.message
        assert (await roll_back(shop)).body["fieldName"] == "downgrade"
        assert (shop.runs("db", 101), shop.runs("app", 1)) == (True, True)
        assert (await roll_back(shop, number=1, downgrade=True)).body["missing"] == ["rows"]
        await roll_back(shop, downgrade=True)
        assert (shop.runs("db", 100), problems(shop)) == (True, [])


async def with_text_file(shop: Shop) -> dict[str, Any]:
    """Return the launch fields of `./a.conf:/a.conf`."""
    give_key(shop.replica)
    await shop.client.make(f"{SCOPE}/secrets", {"name": "conf", "value": "MQ=="})
    shop.faults["db"] = {"secrets_version": 1}
    mount = SecretMount("conf", "/a.conf", kind="project-file", shared=True)
    return {"data_volumes": ("conf:/a.conf",), "secrets": (mount,)}


@pytest.mark.parametrize("is_new", [False, True])
@pytest.mark.parametrize("number", [101, BROKEN])
async def test_text_file_of_the_project_keeps_no_bad_image(
    autojump_clock: MockClock, is_new: bool, number: int
) -> None:
    async with opened() as shop:
        fields = await with_text_file(shop)
        shop.faults["sick"] = {"secrets_version": 1, "health": "unhealthy"}
        await deploy(shop, upgrade(shop, "db", 100, **({} if is_new else fields)))
        release = await deploy(shop, upgrade(shop, "db", number, user="sick", health_cmd=("CMD", "x"), **fields))
        assert release.message.endswith("rolled back to release 2")
        assert shop.runs("db", 100)


@pytest.mark.parametrize("warning", ["not-updated", "other-version"])
async def test_webhook_and_rollbacks_name_a_service_that_has_other_files(
    autojump_clock: MockClock, warning: str
) -> None:
    async with opened() as shop:
        shop.faults["db"], shop.tags["app"], expected = {"file_notices": {warning: "see /a"}}, 2, "db: see /a"
        assert expected in str((await shop.call()).body)
        await roll_back(shop)
        assert expected in problems(shop)[0]
        assert (await deploy(shop, upgrade(shop, "app", BROKEN))).message.endswith(f"not back: {expected}")


async def test_retired_service_returns_after_a_failure_and_is_removed_after_a_success(
    autojump_clock: MockClock,
) -> None:
    async with opened() as shop:
        await deploy(shop, upgrade(shop, "app", BROKEN), retired=(1,))
        assert shop.runs("db", 100)
        await deploy(shop, upgrade(shop, "app", 2), retired=(1,))
        assert shop.service("db").state == "removed"
        assert "db has been removed" in str((await roll_back(shop)).body)


async def test_upgrade_by_hand_ends_a_release_and_is_not_undone(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        begin(shop, upgrade(shop, "app", BROKEN))
        shop.replica.apply(upgrade(shop, "app", 7))
        assert (await outcome(shop)).state == "superseded"
        await trio.sleep(20)
        assert shop.runs("app", 7)


def report_open(shop: Shop, port: int, image: str = "app") -> None:
    for row in shop.running(image):
        verdict = c.HealthVerdict(container_id=row.id, starts=1, is_healthy=True, ready_port=port)
        shop.replica.apply(c.ReportHealth(node=node_id(1), verdicts=(verdict,)))


@pytest.mark.parametrize("health_cmd", [None, ("CMD", "true")])
@pytest.mark.parametrize(("open_ports", "state"), [([80], "failed"), ([80, 81], "succeeded")])
async def test_new_containers_must_listen_at_the_port_of_each_domain(
    autojump_clock: MockClock, health_cmd: tuple[str, ...] | None, open_ports: list[int], state: str
) -> None:
    domains = Domain(name="a.internal"), Domain(name="b.internal", port=81)
    async with opened(domains=domains[:1]) as shop:
        begin(shop, c.UpdateService(id=2, domains=domains), upgrade(shop, "app", 2, health_cmd=health_cmd))
        for port in open_ports * 30:
            report_open(shop, port)
            await trio.sleep(1)
        assert (await outcome(shop)).state == state


@pytest.mark.parametrize("listens", [False, True])
async def test_old_containers_serve_until_the_port_of_the_domain_answers(
    autojump_clock: MockClock, listens: bool
) -> None:
    async with opened(domains=(Domain(name="shop.internal", port=8000),)) as shop:
        old = shop.running("app")
        begin(shop, upgrade(shop, "app", 2))
        await trio.sleep(60)
        assert shop.running("app")[:2] == old
        while listens and shop.replica.state.stacks[1].open_release:
            report_open(shop, 8000)
            await trio.sleep(1)
        assert ("port 8000" in (await outcome(shop)).message) != listens
        assert shop.runs("app", 2 if listens else 1)
        assert [row.health_check for row in shop.running("app")] == [None, None]


@pytest.mark.parametrize("rights", [{"is_restricted": True}, {"confinement": Confinement()}])
async def test_release_has_the_rights_of_its_author_and_is_refused_as_a_whole(
    autojump_clock: MockClock, rights: dict[str, Any]
) -> None:
    async with opened() as shop:
        before = shop.replica.state.services
        with pytest.raises(RefusedError, match="privileged"):
            begin(shop, upgrade(shop, "db", 101), upgrade(shop, "app", 2, privileged=True), **rights)
        assert shop.replica.state.services == before
        assert "rolled back" in (await deploy(shop, upgrade(shop, "app", BROKEN), **rights)).message


async def test_step_cannot_name_a_service_of_another_stack(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        other = await shop.client.make(f"{SCOPE}/environments", {"name": "other"})
        for change in (c.UpdateService(id=2, scale=0), c.RemoveService(id=2)):
            with pytest.raises(RefusedError, match="has no service 1s2"):
                shop.replica.apply(c.DeployRelease(id=int(other["id"][2:]), key="test", changes=(change,)))


async def test_failed_pull_of_a_webhook_is_a_problem_until_the_next_call(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        for shop.registry_error, count in (("unauthorized", 1), (None, 0)):
            await shop.call()
            assert len(problems(shop)) == count


@pytest.mark.parametrize("path", ["second failure", "no restart", "webhook", "scale 0"])
async def test_no_path_gives_data_an_earlier_image_unasked(autojump_clock: MockClock, path: str) -> None:
    async with opened() as shop:
        fields = {"data_volumes": DATA, "labels": ONCE if path == "no restart" else {}}
        await deploy(shop, replace(upgrade(shop, "db", 100, **fields), roll_back_after_ms=60_000))
        shop.tags["db"], shop.faults["typo"] = BROKEN, NO_IMAGE
        await (shop.call() if path == "webhook" else deploy(shop, upgrade(shop, "db", BROKEN, **fields)))
        if path == "second failure":
            await deploy(shop, upgrade(shop, "db", 7, user="typo", **fields))
        elif path == "scale 0":
            shop.replica.apply(c.UpdateService(id=1, scale=0))
        await trio.sleep(90)
        assert (await roll_back(shop)).status == 409
        assert build(100) not in [*shop.service("db").builds.values(), *(row.build for row in shop.running("db"))]


@pytest.mark.parametrize(("image", "state"), [(100, "failed"), (101, "deploying")])
async def test_only_a_new_image_on_data_may_stay_unhealthy(autojump_clock: MockClock, image: int, state: str) -> None:
    async with opened() as shop:
        shop.faults["typo"] = {"health": "unhealthy"}
        await deploy(shop, upgrade(shop, "db", 100, data_volumes=DATA))
        begin(shop, upgrade(shop, "db", image, data_volumes=DATA, user="typo"))
        await trio.sleep(400)
        assert shop.replica.state.stacks[1].releases[-1].state == state


async def test_service_without_containers_does_not_serve(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        await deploy(shop, c.UpdateService(id=2, scale=0))
        release = await deploy(shop, upgrade(shop, "app", 2, labels=NOWHERE), c.UpdateService(id=2, scale=1))
        assert release.state == "failed"


async def test_domain_with_a_wrong_port_goes_back(autojump_clock: MockClock) -> None:
    async with opened(domains=(Domain(name="shop.internal", port=8000),)) as shop:
        release = await deploy(shop, c.UpdateService(id=2, domains=(Domain(name="shop.internal", port=1),)))
        assert (release.state, shop.service("app").domains[0].port) == ("failed", 8000)


async def test_release_of_another_service_does_not_make_a_broken_version_good(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        await deploy(shop, upgrade(shop, "app", 2))
        shop.replica.apply(upgrade(shop, "app", BROKEN))
        await deploy(shop, upgrade(shop, "db", 101))
        await deploy(shop, upgrade(shop, "app", BROKEN, user="x"))
        assert shop.service("app").builds == {"app": build(2)}


async def test_rollbacks_neither_stop_what_was_down_nor_start_what_was_stopped(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        shop.faults["db"] = {"status": "exited"}
        await trio.sleep(2)
        await deploy(shop, upgrade(shop, "app", 2))
        shop.faults.clear()
        await roll_back(shop)
        assert shop.running("db")
        shop.replica.apply(c.DeactivateService(id=1))
        await trio.sleep(5)
        await deploy(shop, upgrade(shop, "db", 101), upgrade(shop, "app", BROKEN))
        assert not shop.running("db")


async def test_migration_is_awaited_and_the_old_one_does_not_run_again(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        shop.faults["old"] = {"status": "exited", "exit_code": 0}
        await deploy(shop, upgrade(shop, "db", 5, labels=ONCE, user="old"))
        begin(shop, upgrade(shop, "db", 6, labels=ONCE, user="new"))
        await trio.sleep(60)
        shop.faults["new"] = {"status": "exited", "exit_code": 3}
        assert "failed with exit code 3" in (await outcome(shop)).message
        assert [row.seen.starts for row in shop.replica.state.containers.values() if row.build == build(5)] == [1]


def create(shop: Shop, name: str, number: int, **fields: Any) -> c.ActivateService:
    """Add a stopped service, as `up` does before its release, and return the command that starts it."""
    shop.tags[name], wanted = number, launch(image_uuid=f"docker:{name}", **fields)
    made = c.CreateService(
        uuid=f"{name}{shop.replica.now}", stack_id=1, name=name, launch=wanted, start_on_create=False
    )
    return c.ActivateService(id=shop.replica.apply(made).id)


async def fail_to_rename(shop: Shop, number: int, old: str = DATA[0], new: str = DATA[0]) -> Release:
    """Replace `db` by `pg`, which gets its domain and the build `number`, in a release that fails."""
    await deploy(shop, upgrade(shop, "db", 100, data_volumes=(old,)))
    domains, start = (Domain(name="db.internal", port=80),), create(shop, "pg", number, data_volumes=(new,))
    shop.replica.apply(c.UpdateService(id=1, domains=domains))
    handover = c.UpdateService(id=1, domains=()), c.UpdateService(id=start.id, domains=domains)
    begin(shop, *handover, start, upgrade(shop, "app", BROKEN), retired=(1,))
    await trio.sleep(5)
    report_open(shop, 80, "pg")
    return await outcome(shop)


@pytest.mark.parametrize("number", [101, BROKEN])
@pytest.mark.parametrize("mounts", [DATA * 2, ("/srv/db/17:/data", "/srv/db:/data")])
async def test_retired_service_stays_stopped_once_its_successor_has_run_a_new_image_on_its_data(
    autojump_clock: MockClock, number: int, mounts: tuple[str, str]
) -> None:
    async with opened() as shop:
        release = await fail_to_rename(shop, number, *mounts)
        assert (shop.running("db"), shop.runs("app", 1)) == ([], True)
        assert "db does not go back, since pg has started another image on its data" in release.message
        assert (bool(shop.service("pg").domains), shop.service("pg").state != "inactive") == (True, True)
        assert (await roll_back(shop)).body["fieldName"] == "downgrade"
        await roll_back(shop, downgrade=True)
        assert (shop.runs("db", 100), shop.running("pg")) == (True, [])
        await deploy(shop, upgrade(shop, "app", BROKEN), retired=(1,))
        assert shop.runs("db", 100), "what ran before the last good release does not count"


async def test_rollback_asks_about_data_that_a_removed_successor_has_used(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        await fail_to_rename(shop, 101)
        shop.replica.apply(c.RemoveService(id=3))
        await trio.sleep(10)
        assert (await roll_back(shop)).body.get("fieldName") == "downgrade"


@pytest.mark.parametrize(("number", "mount"), [(100, DATA[0]), (101, "rows:/data:ro"), (101, "other:/data")])
async def test_retired_service_returns_as_the_only_writer_of_data_that_no_new_image_has_written(
    autojump_clock: MockClock, number: int, mount: str
) -> None:
    async with opened() as shop:
        await fail_to_rename(shop, number, new=mount)
        assert (shop.runs("db", 100), bool(shop.running("pg"))) == (True, mount == "other:/data")
        assert shop.service("db").domains


async def test_settings_go_back_although_a_neighbour_has_a_new_image_on_the_volume(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        shop.faults["typo"] = {"health": "unhealthy"}
        await deploy(shop, upgrade(shop, "db", 100, data_volumes=DATA), create(shop, "pg", 5, data_volumes=DATA))
        typo = upgrade(shop, "db", 100, data_volumes=DATA, user="typo")
        await deploy(shop, typo, upgrade(shop, "pg", 6, data_volumes=DATA))
        assert (shop.service("db").launch.user, shop.runs("pg", 6)) == (None, True)


async def test_releases_of_removed_services_are_no_way_back(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        await deploy(shop, upgrade(shop, "app", 2))
        for service_id in (1, 2):
            shop.replica.apply(c.RemoveService(id=service_id))
        await trio.sleep(10)
        release = await deploy(shop, create(shop, "db", 100), create(shop, "app", BROKEN))
        assert ("rolled back" in release.message, shop.runs("db", 100)) == (False, True)
        assert "no earlier release to go back to" in str((await roll_back(shop)).body)
        assert "its services were removed" in str((await roll_back(shop, number=2)).body)


async def test_rollback_says_that_a_service_is_not_the_one_that_had_its_name(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        await deploy(shop, retired=(2,))
        await deploy(shop, create(shop, "app", 2))
        assert "app has been removed and created again" in str((await roll_back(shop, number=1)).body)


class CountedTable(dict[int, Container]):
    """A table of containers that counts how often it is scanned."""

    scans = 0

    def values(self) -> Any:
        self.scans += 1
        return super().values()


async def test_waiting_release_scans_the_containers_once_for_each_state(autojump_clock: MockClock) -> None:
    begin(shop := Shop(), upgrade(shop, "app", 2))
    replica = FakeReplica(replace(shop.replica.state, containers=(table := CountedTable())))
    with trio.move_on_after(10):
        await Redeployer(replica, lambda: True, shop.replica.now_ms, Random(1)).run()
    assert table.scans == 1


async def test_new_job_that_fails_after_its_release_is_a_problem(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        assert (await deploy(shop, create(shop, "seed", 5, labels=ONCE))).state == "succeeded"
        shop.faults["seed"] = {"status": "exited", "exit_code": 3}
        await trio.sleep(5)
        state, view, now = shop.replica.state, LocalView(node=node_id(1)), shop.replica.now
        found = problems_of_services(state, view, await in_slices(take_census(state, view, now)), {}, now)
        assert [each.kind for each in found if each] == ["job-failed"]


def count_starts(shop: Shop, number: int) -> int:
    return sum(row.seen.starts for row in shop.replica.state.containers.values() if row.build == build(number))


async def stop(shop: Shop, name: str) -> None:
    shop.replica.apply(c.DeactivateService(id=shop.service(name).id))
    await trio.sleep(5)


@pytest.mark.parametrize("stopped_by", ["release", "rollback", "user"])
async def test_rollback_does_not_rerun_a_stopped_job_but_a_user_can(autojump_clock: MockClock, stopped_by: str) -> None:
    async with opened() as shop:
        shop.faults["migrate"] = {"status": "exited", "exit_code": 0}
        good = await deploy(shop, start := create(shop, "migrate", 5, labels=ONCE))
        if stopped_by == "release":
            await deploy(shop, upgrade(shop, "app", BROKEN), retired=(start.id,))
        else:
            await (roll_back(shop) if stopped_by == "rollback" else stop(shop, "migrate"))
            await roll_back(shop, number=good.number)
            assert not problems(shop)
        assert (count_starts(shop, 5), shop.service("migrate").state) == (1, "active")
        await stop(shop, "migrate")
        await deploy(shop, start)
        assert count_starts(shop, 5) == 2


async def test_retired_server_without_restarts_returns_after_a_failure(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        await deploy(shop, upgrade(shop, "db", 100, labels=ONCE))
        await deploy(shop, upgrade(shop, "app", BROKEN), retired=(1,))
        assert shop.runs("db", 100)


async def test_rollback_does_not_create_an_awaited_job_again(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        shop.faults = {"db": {"status": "exited", "exit_code": 0}, "new": {"status": "exited", "exit_code": 3}}
        await deploy(shop, upgrade(shop, "db", 5, labels=ONCE), c.UpdateService(id=2, depends_on={"db": "completed"}))
        await stop(shop, "db")
        release = await deploy(shop, upgrade(shop, "db", 6, labels=ONCE, user="new"), c.ActivateService(id=1))
        assert (release.state, shop.service("db").builds) == ("failed", {"db": build(6)})


async def start_in_other_stack(shop: Shop, mount: str) -> None:
    await shop.client.make(f"{SCOPE}/environments", {"name": "other"})
    shop.tags["pg"], wanted = 101, launch(image_uuid="docker:pg", data_volumes=(mount,))
    shop.replica.apply(c.CreateService(uuid="pg", stack_id=2, name="pg", launch=wanted, start_on_create=True))
    await trio.sleep(5)


@pytest.mark.parametrize(("mount", "asks"), [(DATA[0], True), ("rows:/data:ro", False), ("other:/data", False)])
async def test_rollback_asks_about_data_that_another_stack_has_taken_over(
    autojump_clock: MockClock, mount: str, asks: bool
) -> None:
    async with opened() as shop:
        await deploy(shop, upgrade(shop, "db", 100, data_volumes=DATA))
        await deploy(shop, upgrade(shop, "app", 2))
        await stop(shop, "db")
        await start_in_other_stack(shop, mount)
        answer = await roll_back(shop)
        assert (answer.body.get("fieldName") == "downgrade", not shop.running("db")) == (asks, asks)


@pytest.mark.parametrize("has_shared", [False, True])
async def test_retired_service_returns_only_to_writers_of_other_stacks_that_it_has_run_beside(
    autojump_clock: MockClock, has_shared: bool
) -> None:
    async with opened() as shop:
        await deploy(shop, upgrade(shop, "db", 100, data_volumes=DATA))
        if has_shared:
            await start_in_other_stack(shop, DATA[0])
        begin(shop, upgrade(shop, "app", 2, labels=NOWHERE), retired=(1,))
        if not has_shared:
            await start_in_other_stack(shop, DATA[0])
        await outcome(shop)
        assert bool(shop.running("db")) == has_shared


@pytest.mark.parametrize("labels", [{}, {"corral.move": "always"}])
async def test_webhook_and_release_say_when_a_volume_hides_the_files_of_a_new_image(
    autojump_clock: MockClock, labels: dict[str, str]
) -> None:
    async with opened() as shop:
        shop.faults["db"] = {"anonymous_volumes": {"/app": "f" * 64}}
        assert not (await deploy(shop, upgrade(shop, "db", 100, labels=labels))).message
        shop.tags["db"] = 101
        answer, release = await shop.call(), await outcome(shop)
        assert (answer.status, release.state) == (200, "succeeded")
        for text in (answer.body, release.message, problems(shop)):
            assert ("VOLUME /app of db" in str(text)) == (not labels)
        await deploy(shop, upgrade(shop, "db", 101, labels={"corral.move": "always"}))
        assert not problems(shop)


async def test_kept_files_are_named_only_by_a_release_that_changes_files(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        fields = await with_text_file(shop)
        shop.faults["db"] |= {"file_notices": {"kept": "see /a"}}
        assert (await deploy(shop, upgrade(shop, "db", 100, **fields))).message == "db: see /a"
        assert not (await deploy(shop, upgrade(shop, "db", 101, **fields))).message


async def test_retired_service_returns_after_the_failure_of_a_superseding_release(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        begin(shop, upgrade(shop, "app", BROKEN), retired=(1,))
        await trio.sleep(1)
        await deploy(shop, upgrade(shop, "app", BROKEN, user="x"))
        assert shop.runs("db", 100)


async def apply_app(shop: Shop, app: dict[str, Any], **more: Any) -> Answer:
    services = [{"name": "app", "scale": 2, "launchConfig": {"imageUuid": "docker:app"}, **app}]
    name = shop.replica.state.stacks[1].name
    return await shop.client.post(f"{SCOPE}/environments?action=apply", {"name": name, "services": services, **more})


@pytest.mark.parametrize(("pull", "policy", "number"), [(False, "", 1), (True, "", 2), (False, "always", 2)])
async def test_change_of_settings_takes_the_new_build_of_a_tag_only_if_asked(
    autojump_clock: MockClock, pull: bool, policy: str, number: int
) -> None:
    async with opened() as shop:
        shop.tags["app"] = 2
        wanted = {"imageUuid": "docker:app", "user": "x", "labels": {PULL_LABEL: policy}}
        await apply_app(shop, {"launchConfig": wanted}, pull=pull)
        assert ((await outcome(shop)).state, shop.runs("app", number)) == ("succeeded", True)


@pytest.mark.parametrize(("port", "status"), [(CLOSED_PORT, 409), (SILENT_PORT, 409), (81, 202)])
async def test_domain_is_not_routed_to_a_closed_port(autojump_clock: MockClock, port: int, status: int) -> None:
    async with opened(domains=(Domain(name="a.internal"),)) as shop:
        answer = await apply_app(shop, {"domains": ["a.internal:80", f"b.internal:{port}"]}, upgrade=False)
        assert (answer.status, len(shop.service("app").domains)) == (status, 1 if status == 409 else 2)


async def test_port_of_traefik_labels_is_checked_beside_a_health_check(autojump_clock: MockClock) -> None:
    labels = {
        "traefik.http.routers.a.rule": "Host(`a.internal`)",
        "traefik.http.services.a.loadbalancer.server.port": "81",
    }
    async with opened() as shop:
        begin(shop, upgrade(shop, "app", 2, labels=labels, health_cmd=("CMD", "true")))
        await trio.sleep(10)
        assert 81 in {row.ready_port for row in shop.running("app")}


async def slow_database(shop: Shop, seconds: int, *changes: c.ServiceCommand, starts_first: bool) -> None:
    """Begin a release whose `db` is healthy only after some time, and wait for that time."""
    shop.faults["slow"] = {"health": "starting"}
    begin(shop, replace(upgrade(shop, "db", 101, user="slow"), start_first=starts_first), *changes)
    await trio.sleep(seconds)
    shop.faults["slow"] = {"health": "healthy"}


@pytest.mark.parametrize("starts_first", [False, True])
async def test_crash_beside_a_slow_service_is_no_success(autojump_clock: MockClock, starts_first: bool) -> None:
    async with opened() as shop:
        shop.lifetimes[2] = 12_000
        await slow_database(shop, 28, upgrade(shop, "app", 2), starts_first=starts_first)
        release = await outcome(shop)
        assert (release.state, "has crashed with exit code 1" in release.message) == ("failed", True)
        assert shop.runs("app", 1)


@pytest.mark.parametrize(("starts_first", "state"), [(False, "succeeded"), (True, "failed")])
async def test_only_the_gap_of_another_service_excuses_a_crash(
    autojump_clock: MockClock, starts_first: bool, state: str
) -> None:
    async with opened() as shop:
        shop.lifetimes[2] = 1000
        await slow_database(shop, 20, upgrade(shop, "app", 2), starts_first=starts_first)
        shop.lifetimes[2] = 10**9
        release = await outcome(shop)
        assert (release.state, "crashed" in release.message) == (state, True)


@pytest.mark.parametrize(
    ("has_writes", "labels", "held_back"),
    [(False, {}, ()), (True, {"corral.volumes": "shared"}, ()), (True, {}, ("db",))],
)
async def test_only_a_sole_writer_that_has_written_keeps_a_broken_image(
    autojump_clock: MockClock, has_writes: bool, labels: dict[str, str], held_back: tuple[str, ...]
) -> None:
    async with opened() as shop:
        shop.has_writes, shop.lifetimes[101] = has_writes, 1500
        await deploy(shop, upgrade(shop, "db", 100, data_volumes=DATA, labels=labels))
        release = await deploy(shop, upgrade(shop, "db", 101, data_volumes=DATA, labels=labels))
        assert (release.held_back, shop.runs("db", 100)) == (held_back, not held_back)


@pytest.mark.parametrize(("patience_ms", "state"), [(0, "failed"), (300_000, "succeeded")])
async def test_release_waits_for_a_host_as_long_as_its_author_does(
    autojump_clock: MockClock, patience_ms: int, state: str
) -> None:
    async with opened() as shop:
        begin(shop, upgrade(shop, "app", 2, labels=NOWHERE), patience_ms=patience_ms)
        await trio.sleep(250)
        shop.replica.apply(c.UpdateHost(id=1, labels={"a": "b"}))
        assert (await outcome(shop)).state == state


async def test_replica_that_loses_the_race_for_a_migration_gets_another_start(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    run_for = Shop._run_for

    def lose_once(shop: Shop, row: Container, lifetime: int) -> Any:
        return run_for(shop, row, 500 if (row.number, row.seen.starts) == (2, 1) else lifetime)

    monkeypatch.setattr(Shop, "_run_for", lose_once)
    async with opened() as shop:
        shop.lifetimes[2] = 10**9
        release = await deploy(shop, replace(upgrade(shop, "app", 2), start_together=True))
        assert (release.state, release.message.startswith("shop_app_2 crashed")) == ("succeeded", True)


async def test_writer_is_held_back_on_data_that_a_job_has_migrated(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        shop.has_writes, shop.lifetimes[101], shop.faults["job"] = False, 1500, {"status": "exited", "exit_code": 0}
        await deploy(shop, c.UpdateService(id=2, scale=1), c.UpdateService(id=1, depends_on={"app": "completed"}))
        for job, server in ((1, 100), (2, 101)):
            migration = replace(
                upgrade(shop, "app", job, data_volumes=DATA, labels=ONCE, user="job"), start_first=False
            )
            release = await deploy(shop, migration, upgrade(shop, "db", server, data_volumes=DATA))
        assert (release.held_back, shop.runs("db", 100)) == (("db",), False)


async def test_writer_that_still_starts_is_held_back_although_it_has_not_written_yet(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        shop.has_writes, shop.faults["slow"] = False, {"health": "starting"}
        await deploy(shop, upgrade(shop, "db", 100, data_volumes=DATA))
        begin(
            shop,
            upgrade(shop, "db", 101, data_volumes=DATA, user="slow"),
            upgrade(shop, "app", 2, labels=ONCE, user="job"),
        )
        await trio.sleep(5)
        shop.faults["job"] = {"status": "exited", "exit_code": 1}
        assert (await outcome(shop)).held_back == ("db",)
