"""Protects trusted builds from cache poisoning by confined builds, those of members without host privileges.

A Docker daemon has one build cache. A build can write to any cache mount, and can alter a cached layer through a proxy
or `--add-host`, which are no part of the cache key. An administrator's next build would put that into an image that may
run privileged. So the two kinds of builds never overlap, and the cache is cleared before a trusted build follows a
confined one.
"""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import trio

from node.ports import WriteBytes
from node.store.files import write_private

POLL_INTERVAL = 0.2


class BuildCacheGuard:
    """Admits the builds of one Docker daemon to its cache."""

    def __init__(self, marker: Path, clear: Callable[[], Awaitable[bool]]) -> None:
        """The file `marker` exists while the cache is tainted. `clear` prunes it, and returns whether it is empty."""
        self._marker, self._clear = marker, clear
        self._running = Counter[bool]()
        """The number of running builds, by whether they are confined."""
        self._queue = trio.StrictFIFOLock()

    @asynccontextmanager
    async def admit(self, say: WriteBytes, *, is_confined: bool) -> AsyncIterator[bool]:
        """Wait for a build's turn, and yield whether it may use the cache. `say` receives notes for the user."""
        if self._running[not is_confined] or self._queue.locked():
            await say(b"waiting for another build on this host\n")
        async with self._queue:
            while self._running[not is_confined]:
                await trio.sleep(POLL_INTERVAL)
            must_clear = not is_confined and self._marker.exists()
            if is_confined:
                await trio.to_thread.run_sync(write_private, self._marker, b"")
            else:
                await self.clear_if_tainted()
            self._running[is_confined] += 1
        try:
            if must_clear:
                await say(b"building without the cache, which a build without host privileges has used\n")
            yield not must_clear
        finally:
            self._running[is_confined] -= 1

    async def clear_if_tainted(self) -> None:
        """Clear the cache if a confined build has used it; raises EngineError."""
        if self._marker.exists() and await self._clear():
            self._marker.unlink(missing_ok=True)


def clear_build_cache(client: Any) -> bool:
    """Prune all of BuildKit's cache, and return whether it is empty: records that are in use stay. Blocks."""
    client.prune_builds(all=True)
    # The library's `df` would also have Docker measure all volumes.
    usage = client._result(client._get(client._url("/system/df"), params={"type": "build-cache"}), json=True)
    return not usage.get("BuildCache")
