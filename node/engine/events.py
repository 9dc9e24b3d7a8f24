"""Reads Docker's stream of events in a thread, since its client blocks."""

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import trio

from node.engine.client import DockerCall

log = logging.getLogger("corral.engine")


async def follow_events(
    call: DockerCall, filters: dict[str, Any], on_event: Callable[[dict[str, Any]], None], threads: trio.CapacityLimiter
) -> None:
    """Call `on_event` on the event loop with each event that passes `filters`, until the engine stops."""
    stream: Any = await call(lambda client: client.events(decode=True, filters=filters))

    def read() -> None:
        try:
            for event in stream:
                trio.from_thread.run_sync(on_event, event)
        except Exception as error:
            # The engine stopped, the stream was closed, or an event could not be parsed: start to listen again.
            log.debug("the events ended: %r", error)

    async def close_when_cancelled() -> None:
        try:
            await trio.sleep_forever()
        finally:
            with suppress(Exception):  # The client fails to close a stream that it takes for closed.
                stream.close()  # Wakes the reader thread.

    async with trio.open_nursery() as nursery:
        nursery.start_soon(close_when_cancelled)
        await trio.to_thread.run_sync(read, limiter=threads, abandon_on_cancel=True)
        nursery.cancel_scope.cancel()
