"""Scheduled jobs in releases and redeploys: a job has no container until it runs, and so no host resolves its tag."""

import pytest
import trio
from msgspec.structs import replace
from trio.testing import MockClock

from node import commands as c
from node.model import LaunchConfig, Schedule
from tests.fakes.states import launch
from tests.node.capabilities.redeploys.test_redeployer import BROKEN, Shop, build, opened, states
from tests.node.capabilities.redeploys.test_releases import DATA, deploy, roll_back, upgrade

YEARLY = Schedule(cron="0 0 1 7 *", timeout_ms=3_600_000)


async def deploy_job(shop: Shop, wanted: LaunchConfig, *others: c.ServiceCommand) -> None:
    made = shop.replica.apply(c.CreateService(uuid="job", stack_id=1, name="job", launch=wanted, schedule=YEARLY))
    assert (await deploy(shop, c.ActivateService(id=made.id), *others)).state == "succeeded"


async def run_job(shop: Shop) -> None:
    job_id = shop.service("job").id
    shop.replica.apply(c.StartRun(id=job_id))
    await trio.sleep(5)
    shop.replica.apply(c.UpdateRun(id=job_id, number=shop.service("job").runs[-1].number, ends=True, exit_code=0))
    await trio.sleep(5)


async def test_job_that_never_ran_goes_forth_and_back_with_the_service_of_its_image(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        await deploy_job(shop, launch(image_uuid="docker:app"), upgrade(shop, "app", 2))
        shop.tags["app"] = 3
        assert states(await shop.call()) == {"app": "upgraded", "db": "unchanged", "job": "upgraded"}
        assert (await roll_back(shop)).status == 202
        await run_job(shop)
        assert shop.replica.state.containers[shop.service("job").runs[-1].container_id or 0].build == build(2)


@pytest.mark.parametrize("has_run", [False, True])
async def test_rollback_names_a_job_whose_build_the_release_did_not_know(
    autojump_clock: MockClock, has_run: bool
) -> None:
    async with opened() as shop:
        await deploy_job(shop, launch(image_uuid="docker:tool"))
        if has_run:
            await run_job(shop)
        else:
            assert "its first run takes the newest build of tool" in str((await shop.call()).body)
        failed = await deploy(shop, upgrade(shop, "app", BROKEN))
        assert ("job may run a later build of tool" in failed.message) != has_run
        assert ("job may run a later build of tool" in str((await roll_back(shop)).body)) != has_run
        assert (await roll_back(shop, number=failed.number - 1, downgrade=True)).status == 202


async def test_rollback_of_a_jobs_settings_asks_nothing_about_its_data(autojump_clock: MockClock) -> None:
    async with opened() as shop:
        await deploy_job(shop, first := launch(image_uuid="docker:corral.internal/tool:1", data_volumes=DATA))
        await deploy(shop, c.UpgradeService(id=shop.service("job").id, launch=replace(first, user="x")))
        await run_job(shop)
        assert ((await roll_back(shop)).status, shop.service("job").launch) == (202, first)


async def test_job_that_keeps_its_image_does_not_return_to_the_data_of_another_service(
    autojump_clock: MockClock,
) -> None:
    async with opened() as shop:
        await deploy(shop, upgrade(shop, "db", 100, data_volumes=DATA))
        await deploy_job(shop, launch(image_uuid="docker:tool", data_volumes=DATA))
        await run_job(shop)
        await deploy(shop, upgrade(shop, "db", 101, data_volumes=DATA))
        assert "gives db an image" in str((await roll_back(shop)).body)
