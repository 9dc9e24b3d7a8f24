"""A nearly full host says so and gets no containers; images go only if Corral pulled them and nothing needs them."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import cast

import pytest
import trio
from trio.testing import MockClock

from node.commands import CreateContainer, FinishUpgrade, RemoveService, ReportHost, UpgradeService
from node.consensus.driver import Consensus
from node.engine.memory import MemoryEngine
from node.host.disk_watch import IMAGE_CLEANUP_INTERVAL, SPACE_CHECK_INTERVAL, DiskWatch
from node.model import State
from node.plan.host.disk import IMAGE_RETENTION, IMAGE_RETENTION_WHEN_FULL, find_unneeded, is_nearly_full
from node.ports import DiskSpace, PulledImage
from node.steps import finish
from tests.fakes.states import done, grown, launch, node_id
from tests.node.capabilities.images import test_puller as test_image_puller
from tests.node.capabilities.images.test_builds import LAUNCH, V1, V2, Shop
from tests.node.plan.leader.services.test_lifecycle import planned, shop

GIB = 2**30
FULL = DiskSpace(total_bytes=100 * GIB, free_bytes=GIB // 2)


class Replica(test_image_puller.Replica):
    is_current = True


@asynccontextmanager
async def watched(state: State) -> AsyncIterator[tuple[Replica, MemoryEngine]]:
    replica = Replica(state)
    engine = MemoryEngine(replica.now_ms, images={"own:1"}, pullable={"own:1", "old:1", "used:1"})
    for image in sorted(engine.pullable):
        await engine.pull(image)
    async with trio.open_nursery() as nursery:
        await nursery.start(DiskWatch(node_id(1), cast(Consensus, replica), engine).run)
        yield replica, engine
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("total", "free", "was", "is_full"),
    [(1000, 2, False, False), (100, 0.9, False, True), (100, 1.2, True, True), (10, 0.6, False, False)],
)
def test_disk_is_nearly_full_below_a_gibibyte_or_a_twentieth(total: int, free: float, was: bool, is_full: bool) -> None:
    assert is_nearly_full(DiskSpace(total_bytes=total * GIB, free_bytes=int(free * GIB)), was_full=was) == is_full


async def test_cluster_hears_of_a_full_disk_and_of_its_end(autojump_clock: MockClock) -> None:
    async with watched(grown(1)) as (replica, engine):
        for space in (FULL, DiskSpace(total_bytes=100 * GIB, free_bytes=2 * GIB)):
            engine.space = space
            await trio.sleep(2 * SPACE_CHECK_INTERVAL)
            assert replica.state.hosts[1].disk_is_full == (space == FULL)


def test_full_host_gets_no_new_containers() -> None:
    state = done(shop(hosts=2, scale=2), ReportHost(node=node_id(1), disk_is_full=True))
    assert [row.host_id for row in planned(state).containers.values()] == [2, 2]
    state = planned(done(state, ReportHost(node=node_id(2), disk_is_full=True)))
    assert "with a nearly full disk" in (state.services[1].message or "")


@pytest.mark.parametrize(("space", "kept_for"), [(None, IMAGE_RETENTION), (FULL, IMAGE_RETENTION_WHEN_FULL)])
async def test_only_pulled_images_that_nothing_needs_go_after_a_while(
    autojump_clock: MockClock, space: DiskSpace | None, kept_for: float
) -> None:
    wanted = CreateContainer(uuid="c", environment_id=5, name="c", launch=launch(image_uuid="docker:used:1"))
    async with watched(done(grown(1), wanted)) as (_, engine):
        engine.space = space
        await trio.sleep(kept_for - 1)
        assert await engine.has_image("old:1")
        await trio.sleep(2 * IMAGE_CLEANUP_INTERVAL)
        assert engine.images == {"own:1", "used:1"}


async def test_host_with_an_old_state_removes_nothing(autojump_clock: MockClock) -> None:
    async with watched(grown(1)) as (replica, engine):
        replica.is_current, engine.space = False, FULL
        await trio.sleep(IMAGE_RETENTION_WHEN_FULL + 2 * IMAGE_CLEANUP_INTERVAL)
        assert await engine.has_image("old:1")


async def test_builds_of_kept_versions_are_needed_until_the_service_is_removed() -> None:
    world = Shop()
    await world.create(1)
    world.push(V2)
    await world.do(UpgradeService(id=1, launch=LAUNCH))
    await world.do(FinishUpgrade(id=1))
    pulled = [
        PulledImage(id="of another platform", names=(f"app@{V1.digest}",)),
        PulledImage(id=V2.id, names=()),
        PulledImage(id="never ran", names=("app:latest",)),
    ]
    assert finish(find_unneeded(world.state, 5, pulled)) == ["never ran"]
    await world.do(RemoveService(id=1))
    assert len(finish(find_unneeded(world.state, 5, pulled))) == 3
