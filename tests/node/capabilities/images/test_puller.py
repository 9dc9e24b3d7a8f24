"""The image puller pulls each image once, in parallel with others, and reports the result."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from math import inf
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from node.capabilities.images.puller import MAX_CONCURRENT_PULLS, ImagePuller
from node.commands import UpgradeService
from node.engine.memory import MemoryEngine
from node.model import HostPull
from node.plan.leader.pull_tasks import PULL_TIMEOUT_MS, TIMEOUT_MESSAGE
from node.ports import EngineError, Login
from tests.fakes.replica import FakeReplica
from tests.fakes.states import grown, launch, node_id, with_service, with_stack
from tests.node.plan.leader.services.test_lifecycle import settled
from tests.node.state.tables.test_pull_tasks import ask

MINUTE = 60.0


@dataclass(slots=True, eq=False)
class SlowEngine(MemoryEngine):
    """An engine whose pulls take a minute, or for ever."""

    pulls: list[str] = field(default_factory=list)
    under_way: int = 0
    most: int = 0

    async def pull(self, image: str, login: Login | None = None, platform: str | None = None) -> None:
        self.pulls.append(image)
        self.under_way += 1
        self.most = max(self.most, self.under_way)
        try:
            await trio.sleep(inf if image.startswith("endless") else MINUTE)
        finally:
            self.under_way -= 1
        await MemoryEngine.pull(self, image, login)


class Replica(FakeReplica):
    """The replica of one host; without consensus, an hour passes in a moment."""

    def ended(self) -> list[HostPull]:
        """Return the host's result for each task."""
        return [task.hosts[0] for task in self.state.pull_tasks.values()]


@asynccontextmanager
async def one_host(**engine: Any) -> AsyncIterator[tuple[Replica, SlowEngine]]:
    replica = Replica(grown(1))
    held = SlowEngine(replica.now_ms, **engine)
    image_puller = ImagePuller(node_id(1), replica, held)
    replica.listeners.append(lambda state, changes: image_puller.wakeup.set())
    async with trio.open_nursery() as nursery:
        await nursery.start(image_puller.run)
        yield replica, held
        nursery.cancel_scope.cancel()


async def test_host_pulls_once_and_reports_it(autojump_clock: MockClock) -> None:
    async with one_host(images=set(), pullable={"nginx"}) as (replica, engine):
        replica.apply(ask("nginx"))
        await trio.sleep(10 * MINUTE)
        assert [pull.status for pull in replica.ended()] == ["done"]
        assert (engine.pulls, await engine.has_image("nginx")) == (["nginx"], True)


async def test_host_reports_why_it_could_not(autojump_clock: MockClock) -> None:
    async with one_host(images=set()) as (replica, _):
        replica.apply(ask("nowhere"))
        await trio.sleep(2 * MINUTE)
        (pull,) = replica.ended()
        assert (pull.status, pull.message) == ("failed", "manifest for nowhere not found")


async def test_host_that_has_the_image_is_done_without_the_registry(autojump_clock: MockClock) -> None:
    async with one_host(images={"ours"}) as (replica, _):
        replica.apply(ask("ours"))
        replica.apply(ask("ours", mode="cached"))
        await trio.sleep(3 * MINUTE)
        assert [(pull.status, pull.message) for pull in replica.ended()] == [
            ("done", "manifest for ours not found"),
            ("failed", "manifest for ours not found"),
        ]


async def test_host_reports_once_there_is_a_leader_again(autojump_clock: MockClock) -> None:
    async with one_host(images=set(), pullable={"nginx"}) as (replica, engine):
        replica.apply(ask("nginx"))
        replica.leaderless_since = replica.now
        await trio.sleep(5 * MINUTE)
        assert [pull.status for pull in replica.ended()] == ["pulling"]
        replica.leaderless_since = None
        await trio.sleep(MINUTE)
        assert ([pull.status for pull in replica.ended()], engine.pulls) == (["done"], ["nginx"])


async def test_cached_mode_renews_what_is_there_and_fetches_nothing_else(autojump_clock: MockClock) -> None:
    async with one_host(images={"old"}, pullable={"old", "new"}) as (replica, engine):
        for image in ("old", "new"):
            replica.apply(ask(image, mode="cached"))
        await trio.sleep(2 * MINUTE)
        assert ([pull.status for pull in replica.ended()], engine.pulls) == (["done", "done"], ["old"])


async def test_pulls_leave_room_for_containers_that_wait_for_an_image(autojump_clock: MockClock) -> None:
    images = [f"image{number}" for number in range(5)]
    async with one_host(images=set(), pullable=set(images)) as (replica, engine):
        for image in images:
            replica.apply(ask(image))
        await trio.sleep(10 * MINUTE)
        assert (engine.most, sorted(engine.pulls)) == (MAX_CONCURRENT_PULLS, images)


async def test_pull_that_fails_in_an_unforeseen_way_costs_the_others_nothing(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def has_image(engine: MemoryEngine, image: str) -> bool:
        raise KeyError(image)

    monkeypatch.setattr(SlowEngine, "has_image", has_image)
    async with one_host(images=set(), pullable={"nginx"}) as (replica, engine):
        replica.apply(ask("nginx"))
        await trio.sleep(MINUTE / 2)
        replica.apply(ask("odd", mode="cached"))
        await trio.sleep(10 * MINUTE)
        assert [pull.status for pull in replica.ended()] == ["done", "failed"]
        assert engine.pulls == ["nginx"]


async def test_pulls_without_an_end_make_room_for_others(autojump_clock: MockClock) -> None:
    async with one_host(images=set(), pullable={"nginx"}) as (replica, _):
        for image in (*(f"endless{number}" for number in range(MAX_CONCURRENT_PULLS)), "nginx"):
            replica.apply(ask(image))
        await trio.sleep(PULL_TIMEOUT_MS / 1000 + 2 * MINUTE)
        assert [pull.message for pull in replica.ended()] == [*([TIMEOUT_MESSAGE] * MAX_CONCURRENT_PULLS), None]
        assert replica.ended()[-1].status == "done"


async def test_only_hosts_of_a_service_fetch_the_image_of_its_upgrade_and_try_once(autojump_clock: MockClock) -> None:
    replica, image = Replica(settled(with_service(with_stack(grown(2))))), f"corral.internal/web:{'a' * 12}"
    (old,), fetched = replica.state.containers.values(), []

    async def fetch(number: int, reference: str) -> None:
        fetched.append((number, reference))
        raise EngineError("failed", "no host answers")

    async with trio.open_nursery() as nursery:
        for number in (1, 2):
            engine = MemoryEngine(replica.now_ms)
            await nursery.start(ImagePuller(node_id(number), replica, engine, fetch=partial(fetch, number)).run)
        replica.apply(UpgradeService(id=1, launch=launch(image_uuid=f"docker:{image}")))
        await trio.sleep(10 * MINUTE)
        nursery.cancel_scope.cancel()
    assert fetched == [(old.host_id, image)]
