"""The contract of all overlays, the one in memory and the real one: plain assertions, called by a test for each."""

from collections.abc import Callable
from dataclasses import replace
from typing import Protocol

import trio

from node.plan.host.overlay_model import OverlayConfig, OverlayReport


class AnyOverlay(Protocol):
    """The part of the overlay that the contract tests."""

    async def apply(self, config: OverlayConfig | None) -> OverlayReport: ...
    async def inspect(self) -> OverlayReport: ...
    async def watch(self, wake: Callable[[], None], *, task_status: trio.TaskStatus[None] = ...) -> None: ...


async def check_contract(overlay: AnyOverlay, config: OverlayConfig) -> None:
    """Create, change and remove an overlay with two peers, on a host that has only the underlay address."""
    assert (await overlay.inspect()).kind is None
    first = await overlay.apply(config)
    assert first.done
    assert first.failures == ()
    assert first.kind is not None
    assert first.mtu is not None
    again = await overlay.apply(config)
    assert again.done == ()
    assert replace(await overlay.inspect(), peers=()) == replace(again, peers=())
    assert {peer.node for peer in again.peers} == {peer.node for peer in config.peers}
    await check_watch(overlay, replace(config, peers=config.peers[:1]))
    gone = await overlay.apply(None)
    assert (gone.kind, gone.mtu, gone.peers, gone.failures) == (None, None, (), ())
    assert (await overlay.apply(None)).done == ()


async def check_watch(overlay: AnyOverlay, config: OverlayConfig) -> None:
    """A change causes a wakeup; then the report has only the remaining peers."""
    woken = trio.Event()
    async with trio.open_nursery() as nursery:
        await nursery.start(overlay.watch, woken.set)
        report = await overlay.apply(config)
        assert [peer.node for peer in report.peers] == [peer.node for peer in config.peers]
        with trio.fail_after(5):
            await woken.wait()
        nursery.cancel_scope.cancel()
