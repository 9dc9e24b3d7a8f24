"""Makes restic's change detection safe for files that are written while it reads them.  Blocking.

Restic skips a file whose size and times are those in the parent snapshot.  But the kernel updates the times of a
memory-mapped file only at the first write to a clean page, and in steps of a clock tick.  A file can thus change after
restic has read it, and keep its times.

Flushing makes all pages clean, so each file that is written afterwards has a later ctime.  Once the writers are paused,
these files get a new ctime, which makes restic read them again.  They are flushed too, so that the next backup can
trust the times in this snapshot.
"""

import ctypes
import os
import stat
import time
from collections.abc import Generator, Iterable
from contextlib import ExitStack, closing
from pathlib import Path

from node.capabilities.volumes.backups.confining import open_without_links

TIMESTAMP_MARGIN_NS = 2 * 10**9
"""How far the times of files may lag behind the clock: some file systems keep only whole seconds."""


def flush(places: Iterable[Path]) -> int:
    """Flush the file systems that hold the files or folders `places` to disk, and return a cutoff time.

    Any file that is written after this call has a ctime at or after the cutoff. The cutoff is in nanoseconds since the
    epoch; pass it to `mark_changed` as `since`. Raises OSError.
    """
    since = time.time_ns() - TIMESTAMP_MARGIN_NS
    for place in places:
        with ExitStack() as stack:
            stack.callback(os.close, descriptor := os.open(place, os.O_RDONLY | os.O_NONBLOCK))
            if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(place))
    return since


def mark_changed(place: Path, since: int, timeout: float) -> bool:
    """Flush each file in `place` that has changed since `flush` returned `since`, and give it a new ctime.

    Nothing may write to `place` meanwhile.  Contents and other times stay as they are.  Returns False if that was not
    possible for all files; restic must then read everything.  Raises TimeoutError after `timeout` seconds.
    """
    deadline = time.monotonic() + timeout
    try:
        with ExitStack() as stack:
            stack.callback(os.close, above := _open_writable(place.parent))
            for folder, name, found in stack.enter_context(closing(_entries(above, place.name))):
                if time.monotonic() > deadline:
                    raise TimeoutError(f"listing and flushing {place} takes over {timeout:.0f} s: use the mode live")
                if stat.S_ISREG(found.st_mode) and found.st_ctime_ns >= since:
                    _mark(folder, name, found)
    except TimeoutError:
        raise
    except OSError, RecursionError:
        return False
    return True


def _open_writable(folder: Path) -> int:
    """Open a folder so that times can be set in it, also below /home, which the systemd unit mounts read-only."""
    try:
        return open_without_links(folder, is_writable=True)
    except OSError:
        return os.open(folder, os.O_PATH)


def _entries(folder: int, name: str) -> Generator[tuple[int, str, os.stat_result]]:
    """Yield (descriptor of the folder, name, status) for an entry of `folder` and all below it, following no link."""
    found = os.stat(name, dir_fd=folder, follow_symlinks=False)
    yield folder, name, found
    if stat.S_ISDIR(found.st_mode):
        with ExitStack() as stack:
            stack.callback(os.close, inner := os.open(name, os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=folder))
            for entry in stack.enter_context(os.scandir(inner)):
                yield from _entries(inner, entry.name)


def _mark(folder: int, name: str, found: os.stat_result) -> None:
    descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=folder)
    try:
        os.fdatasync(descriptor)
        os.utime(descriptor, ns=(found.st_atime_ns, found.st_mtime_ns))
    finally:
        os.close(descriptor)
