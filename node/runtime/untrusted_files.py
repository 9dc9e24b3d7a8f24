"""Reads files that a container controls, including what /proc says of its processes.

Such a file may have any size and any bytes, or be a FIFO, a device, or a link to a file of the host.
"""

import errno
import os
import stat
from contextlib import ExitStack
from pathlib import Path

HEAD_BYTES = 16_384


def read_head(folder: Path, path: str) -> str:
    """Return the first HEAD_BYTES of the file `folder / path` as text.

    Raises OSError if it is not a regular file, or if any component of `path` is a symlink. `folder` is trusted, and may
    contain symlinks.
    """
    with ExitStack() as opened:
        # O_PATH opens nothing yet: opening a FIFO waits, and opening a device may set it going.
        found = os.open(folder, os.O_PATH | os.O_CLOEXEC)
        opened.callback(os.close, found)
        for name in path.split("/"):
            found = os.open(name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=found)
            opened.callback(os.close, found)
        if not stat.S_ISREG(os.fstat(found).st_mode):
            raise OSError(errno.EINVAL, "Not a regular file", path)
        # O_NONBLOCK: otherwise the file's owner could block the open with a lease.
        file = os.open(f"/proc/self/fd/{found}", os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        opened.callback(os.close, file)
        return os.read(file, HEAD_BYTES).decode(errors="replace")
