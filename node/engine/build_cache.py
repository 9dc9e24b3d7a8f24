"""Protects trusted builds from cache poisoning by confined builds, those of members without host privileges.

A Docker daemon has one build cache. A build can write to any cache mount, and can alter a cached layer through a proxy
or `--add-host`, which are no part of the cache key. An administrator's next build would put that into an image that may
run privileged. Likewise, a key for one stack would get its code into other stacks. So builds of different *scopes*
never overlap, and the cache is cleared before a build follows one whose scope has fewer or other rights.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import trio

from node.model.local_images import BuildOptions
from node.ports import EngineError, WriteBytes
from node.store.files import write_private

POLL_INTERVAL = 0.2
MAX_BLOCKING = 1800.0
"""Seconds for which a confined build may keep a build of another scope waiting. Then it is cancelled."""
_HOST, _ENVIRONMENT = "host", "environment"
"""The scopes of builds with and without host privileges. The scope of a key for one stack is `stack-ID`."""


class BuildCacheGuard:
    """Admits the builds of one Docker daemon to its cache."""

    def __init__(self, marker: Path, clear: Callable[[], Awaitable[bool]]) -> None:
        """The file `marker` lists the confined scopes in the cache. `clear` prunes that, and says if it is empty."""
        self._marker, self._clear = marker, clear
        self._running = dict[trio.CancelScope, str]()
        """The scope of each running build."""
        self._queue = trio.StrictFIFOLock()

    @asynccontextmanager
    async def admit(self, say: WriteBytes, options: BuildOptions) -> AsyncIterator[bool]:
        """Wait for a build's turn, and yield whether it may use the cache. `say` receives notes for the user.

        Raises EngineError if the build is cancelled after MAX_BLOCKING.
        """
        scope = f"stack-{options.stack_id}" if options.stack_id else _ENVIRONMENT if options.is_confined else _HOST
        if self._runs_other_than(scope) or self._queue.locked():
            await say(b"waiting for another build on this host\n")
        async with self._queue:
            await self._wait_for_other_scopes(scope)
            trusted = {scope, _ENVIRONMENT} if options.is_confined else set()
            if must_clear := not self._cached_scopes() <= trusted:
                await self.clear_if_tainted()
            if options.is_confined:
                scopes = " ".join(sorted({scope, *self._cached_scopes()}))
                await trio.to_thread.run_sync(write_private, self._marker, scopes.encode())
            self._running[build := trio.CancelScope()] = scope
        try:
            with build:
                if must_clear:
                    await say(b"building without the cache, which a build with fewer or other rights has used\n")
                yield not must_clear
        finally:
            del self._running[build]
        if build.cancelled_caught:
            why = f"it has kept another build on this host waiting for {MAX_BLOCKING / 60:.0f} minutes"
            raise EngineError("failed", f"the build is cancelled, since {why}: try again, or build on another host")

    async def _wait_for_other_scopes(self, scope: str) -> None:
        deadline = trio.current_time() + MAX_BLOCKING
        while self._runs_other_than(scope):
            for build, other in self._running.items():
                if other != _HOST and trio.current_time() >= deadline:
                    build.cancel()
            await trio.sleep(POLL_INTERVAL)

    def _runs_other_than(self, scope: str) -> bool:
        return any(each != scope for each in self._running.values())

    def _cached_scopes(self) -> set[str]:
        return set(self._marker.read_text().split(" ")) if self._marker.exists() else set()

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
