"""The overlay loop with a host and an engine in memory: a failing watch does not end it, and it removes everything."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import cast

import pytest
import trio
from trio.testing import MockClock

from node.engine.memory import MemoryEngine
from node.network.overlay.overlay import Overlay
from node.network.overlay.reconciler import NETWORK_NAME, REMOVE_ROUNDS, RETRY_AFTER, OverlayLoop
from node.plan.host.overlay_model import OverlayConfig, OverlayReport
from node.ports import EngineError, NetworkSpec
from node.runtime.logs import describe_error
from node.runtime.supervisor import LAST_WAIT, Supervisor
from tests.fakes.consensus import ME, leading_alone, now_ms
from tests.fakes.overlay import OverlayInMemory
from tests.node.plan.host.test_overlay import bare_host


@dataclass(slots=True, eq=False)
class HoldingEngine(MemoryEngine):
    """An engine that cannot remove its network for a while."""

    refusals: int = 0

    async def remove_network(self, name: str) -> None:
        if self.refusals:
            self.refusals -= 1
            raise EngineError("failed", "network corral has active endpoints")
        await MemoryEngine.remove_network(self, name)


@dataclass(slots=True, eq=False)
class SlowEngine(MemoryEngine):
    """An engine that is slow to create a network, and creates it even if the caller has given up."""

    begun: int = 0

    async def ensure_network(self, spec: NetworkSpec) -> None:
        self.begun += 1
        made = trio.Event()

        async def make() -> None:
            await trio.sleep(0.5)
            await MemoryEngine.ensure_network(self, spec)
            made.set()

        trio.lowlevel.spawn_system_task(make)
        await made.wait()


class FragileOverlay(OverlayInMemory):
    """An overlay whose watch fails twice, the second time with an exception group."""

    watches = 0

    async def watch(
        self, wake: Callable[[], None], *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        self.watches += 1
        if self.watches == 1:
            raise KeyError("odd")
        if self.watches == 2:
            raise ExceptionGroup("watch", [OSError("no netlink"), KeyError("odd")])
        await OverlayInMemory.watch(self, wake, task_status=task_status)


@asynccontextmanager
async def running_loop(engine: MemoryEngine, overlay: OverlayInMemory) -> AsyncIterator[OverlayLoop]:
    async with leading_alone() as consensus, trio.open_nursery() as nursery:
        loop = OverlayLoop(
            me=ME,
            address=lambda: "192.0.2.1",
            private_key=bytes(32),
            consensus=consensus,
            engine=engine,
            overlay=cast(Overlay, overlay),
        )
        await nursery.start(Supervisor().run, "overlay", loop.run)
        yield loop
        nursery.cancel_scope.cancel()


async def test_overlay_goes_on_when_its_watch_breaks_off(autojump_clock: MockClock) -> None:
    overlay = FragileOverlay(bare_host())
    async with running_loop(MemoryEngine(now_ms), overlay):
        await trio.sleep(3 * RETRY_AFTER)
        assert overlay.watches == 3


class OddOverlay(OverlayInMemory):
    """An overlay that fails with an unexpected error, except when it is removed."""

    async def apply(self, config: OverlayConfig | None) -> OverlayReport:
        report = await OverlayInMemory.apply(self, config)
        if config is not None:
            raise KeyError("odd")
        return report


async def test_overlay_that_waits_to_begin_again_is_removed_for_good(autojump_clock: MockClock) -> None:
    overlay = OddOverlay(bare_host())
    async with running_loop(MemoryEngine(now_ms), overlay) as loop:
        await trio.sleep(10)
        assert len(overlay.applied) > 1
        began = trio.current_time()
        await loop.remove()
        assert trio.current_time() - began < 1
        await trio.sleep(2 * LAST_WAIT)
        assert overlay.applied[-1] is None


class IncompleteOverlay(OverlayInMemory):
    """An overlay whose tunnel does not start."""

    async def apply(self, config: OverlayConfig | None) -> OverlayReport:
        return OverlayReport(None, None, failures=("corral-wg is absent",))


async def test_log_says_what_the_overlay_lacks(autojump_clock: MockClock, caplog: pytest.LogCaptureFixture) -> None:
    async with running_loop(MemoryEngine(now_ms), IncompleteOverlay(bare_host())):
        await trio.sleep(10)
    [arguments] = [each.args for each in caplog.records if "is not complete" in each.msg]
    assert isinstance(arguments, tuple)
    assert isinstance(arguments[0], Exception)
    assert describe_error(arguments[0]) == "corral-wg is absent"


async def test_network_that_is_being_made_is_removed_as_well(autojump_clock: MockClock) -> None:
    engine, overlay = SlowEngine(now_ms), OverlayInMemory(bare_host())
    async with running_loop(engine, overlay) as loop:
        while not engine.begun:
            await trio.sleep(0.01)
        assert not engine.networks
        await loop.remove()
        await trio.sleep(60)
        assert not engine.networks
        assert overlay.applied[-1] is None


async def test_network_that_is_still_held_is_removed_a_little_later(autojump_clock: MockClock) -> None:
    engine, overlay = HoldingEngine(now_ms, refusals=2), OverlayInMemory(bare_host())
    async with running_loop(engine, overlay) as loop:
        await trio.sleep(60)
        await loop.remove()
        assert not engine.networks
        assert overlay.applied[-1] is None


async def test_network_that_cannot_be_removed_is_named_and_all_else_goes(autojump_clock: MockClock) -> None:
    engine, overlay = HoldingEngine(now_ms, refusals=REMOVE_ROUNDS), OverlayInMemory(bare_host())
    async with running_loop(engine, overlay) as loop:
        await trio.sleep(60)
        with pytest.raises(EngineError, match=f"network {NETWORK_NAME} is still here.*active endpoints"):
            await loop.remove()
        assert overlay.applied[-1] is None
        await loop.remove()


async def test_removal_fails_if_a_step_of_it_has_failed(autojump_clock: MockClock) -> None:
    async with running_loop(MemoryEngine(now_ms), IncompleteOverlay(bare_host())) as loop:
        with pytest.raises(EngineError, match="not removed completely: corral-wg"):
            await loop.remove()
