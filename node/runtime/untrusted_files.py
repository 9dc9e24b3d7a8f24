"""Opens files that a container controls, including what /proc says of its processes.

Such a file may have any size and any bytes, or be a FIFO, a device, or a link to a file of the host.
"""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import IO, Literal

HEAD_BYTES = 16_384


def read_head(folder: Path, path: str) -> str:
    """Return the first HEAD_BYTES of the file `folder / path` as text.

    Raises OSError if it is not a regular file, or if any component of `path` is a symlink. `folder` is trusted, and may
    contain symlinks.
    """
    with open_regular(folder, path) as file:
        return os.read(file.fileno(), HEAD_BYTES).decode(errors="replace")


def open_regular(folder: Path, path: str, mode: Literal["rb", "wb"] = "rb") -> IO[bytes]:
    """Open an existing regular file, with the checks of `read_head`. The caller must bound what it reads."""
    with pin_inode(folder, path) as pinned:
        if not pinned.is_file():
            raise OSError(errno.EINVAL, "Not a regular file", path)
        # O_NONBLOCK: otherwise the file's owner could block the open with a lease.
        return open(pinned, mode, opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK))


@contextmanager
def pin_inode(folder: Path, path: str) -> Iterator[Path]:
    """Yield a name for the file or folder `folder / path` that no rename can redirect.

    Raises NotADirectoryError if it is anything else, or if any component of `path` is a symlink.
    """
    with ExitStack() as opened:
        # O_PATH opens nothing yet: opening a FIFO waits, and opening a device may set it going.
        found = os.open(folder, os.O_PATH | os.O_CLOEXEC)
        opened.callback(os.close, found)
        for name in filter(None, path.split("/")):
            found = os.open(name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=found)
            opened.callback(os.close, found)
        if stat.S_IFMT(os.fstat(found).st_mode) not in (stat.S_IFREG, stat.S_IFDIR):
            raise NotADirectoryError(errno.ENOTDIR, "Not a regular file or folder", path)
        yield Path(f"/proc/self/fd/{found}")
