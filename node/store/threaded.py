"""Runs the Raft log store in its own thread, so that a slow flush never stalls the event loop.

Snapshots are written in steps, so that other writes can run in between. Loop and thread signal each other through
eventfds, which wake the other side directly and release the GIL for it. For a small write on a fast disk, the loop
blocks briefly (an *inline wait*), which is faster than another round of the event loop.
"""

import os
import select
import threading
import weakref
from collections import deque
from collections.abc import Callable
from typing import Any

import trio

from node.model.timing import backoff
from node.store.log import LogStore, StagedSnapshot
from protocol.ids import Index
from protocol.raft.vocabulary import Output, SavedState, Snapshot

MAX_INLINE_ENTRIES = 4
"""The event loop blocks (waits inline) for writes of up to this many entries; during larger ones it runs other tasks.
"""
INLINE_WAIT_MS = 2
"""Longest time for which the event loop blocks on a small write."""
MAX_SKIPPED_WAITS = 64
"""Maximum number of small writes that skip the inline wait after such a wait has timed out.

One write skips it after the first timeout, and the number doubles with each consecutive timeout.
"""


class ThreadedStore:
    """An async wrapper of LogStore for the consensus driver. Calls run one at a time, in order."""

    def __init__(self, store: LogStore) -> None:
        self._store = store
        self._lock = trio.Lock()
        self._jobs = deque[_Job]()
        self._request_fd = os.eventfd(0, os.EFD_CLOEXEC)
        self._done_fd = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        self._poll = select.poll()
        self._poll.register(self._done_fd, select.POLLIN)
        self._waits_to_skip, self._slow_calls = 0, 0
        thread = threading.Thread(target=_work, args=(self._jobs, self._request_fd, self._done_fd), name="log store")
        thread.daemon = True
        thread.start()
        weakref.finalize(self, os.eventfd_write, self._request_fd, 1)

    async def load(self) -> tuple[SavedState, Index]:
        """Return the saved Raft state and the last known commit index. Reopens the file after a failure."""
        return await self._call(self._store.load)

    async def load_snapshot(self) -> Snapshot | None:
        return await self._call(self._store.load_snapshot)

    async def write(self, output: Output, commit: Index) -> None:
        """Persist the vote, snapshot and log changes of `output`, with the commit index as a hint for `load`."""
        staging = await self._stage(output.install) if output.install is not None else None
        is_small = staging is None and len(output.append) <= MAX_INLINE_ENTRIES
        await self._call(self._store.write, output, commit, staging, inline=is_small)

    async def save_snapshot(self, snapshot: Snapshot) -> None:
        """Store `snapshot` in place of the current snapshot, unless that is at least as recent.

        It is written in steps, so other writes can interleave. Raises DiskSpaceError if it would fill the disk.
        """
        await self._call(self._store.check_snapshot_room, snapshot)
        await self._call(self._store.switch, await self._stage(snapshot))
        while await self._call(self._store.tidy):
            pass

    async def _stage(self, snapshot: Snapshot) -> StagedSnapshot:
        staging = await self._call(self._store.begin_staging, snapshot)
        for first in staging.steps():
            await self._call(self._store.stage, staging, first)
        return staging

    async def _call[T, *Ts](self, function: Callable[[*Ts], T], *args: *Ts, inline: bool = False) -> T:
        await trio.lowlevel.checkpoint_if_cancelled()
        try:
            self._lock.acquire_nowait()  # Acquiring the lock would cost a round of the event loop, even if it is free.
        except trio.WouldBlock:
            await self._lock.acquire()
        try:
            job = _Job(function, args)
            self._jobs.append(job)
            os.eventfd_write(self._request_fd, 1)
            if not (inline and self._wait_inline()):
                with trio.CancelScope(shield=True):  # Wait for the running call: the next one must not overlap it.
                    await trio.lowlevel.wait_readable(self._done_fd)
            os.eventfd_read(self._done_fd)
        finally:
            self._lock.release()
        if job.error is not None:
            try:
                raise job.error
            finally:
                del job  # The error refers to this frame, which would refer to the error: avoid the cycle.
        result: T = job.result
        return result

    def _wait_inline(self) -> bool:
        """Block briefly for the running call, unless the disk was slow lately; return whether the call has finished."""
        if self._waits_to_skip:
            self._waits_to_skip -= 1
            return False
        if self._poll.poll(INLINE_WAIT_MS):
            self._slow_calls = 0
            return True
        self._slow_calls += 1
        self._waits_to_skip = backoff(self._slow_calls, 1, MAX_SKIPPED_WAITS)
        return False


class _Job:
    """A call and its result."""

    __slots__ = ("_args", "_function", "error", "result")

    def __init__(self, function: Callable[..., Any], args: tuple[Any, ...]) -> None:
        self._function, self._args = function, args
        self.result: Any = None
        self.error: BaseException | None = None

    def do(self) -> None:
        try:
            self.result = self._function(*self._args)
        except BaseException as error:
            self.error = error


def _work(jobs: deque[_Job], request_fd: int, done_fd: int) -> None:
    """Run jobs in the worker thread.

    It holds no reference to the store, whose finalizer stops it by an empty wake-up.
    """
    while os.eventfd_read(request_fd) and jobs:
        jobs.popleft().do()
        os.eventfd_write(done_fd, 1)
    os.close(request_fd)
    os.close(done_fd)
