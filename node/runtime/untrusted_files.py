"""Opens files that a container controls, including what /proc says of its processes.

Such a file may have any size and any bytes, or be a FIFO, a device, or a link to a file of the host.
"""

import ctypes
import errno
import fcntl
import os
import signal
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import IO, Literal

HEAD_BYTES = 16_384
_LIBC = ctypes.CDLL(None)


def read_head(folder: Path, path: str) -> str:
    """Return the first HEAD_BYTES of the file `folder / path` as text.

    Raises OSError if it is not a regular file, or if any component of `path` is a symlink. `folder` is trusted, and may
    contain symlinks.
    """
    with open_regular(folder, path) as file:
        return os.read(file.fileno(), HEAD_BYTES).decode(errors="replace")


def open_regular(folder: Path, path: str, mode: Literal["rb", "r+b"] = "rb") -> IO[bytes]:
    """Open an existing regular file, with the checks of `read_head`. The caller must bound what it reads."""
    with pin_inode(folder, path) as pinned:
        if not pinned.is_file():
            raise OSError(errno.EINVAL, "Not a regular file", path)
        # O_NONBLOCK: otherwise the file's owner could block the open with a lease.
        return open(pinned, mode, opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK))


def take_lease(file: IO[bytes]) -> bool:
    """Make other writers wait until `file` is closed; return False if one has it open, or waits for it by now.

    If `file` is writable, the same goes for readers. Where leases are not supported, the result is True.
    See "Leases" in fcntl(2).
    """
    fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # This signal is ignored; the usual SIGIO ends the process.
    # Without CAP_LEASE only the owner gets a lease.  The id changes for this thread alone.
    previous = _LIBC.setfsuid(os.fstat(file.fileno()).st_uid)
    try:
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK if file.writable() else fcntl.F_RDLCK)
    except OSError as error:
        return error.errno != errno.EAGAIN
    finally:
        _LIBC.setfsuid(previous)
    return True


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
