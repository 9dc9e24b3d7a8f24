"""A memory-mapped file as a buffer that survives a crash of the process, without any explicit I/O.

A crash of the machine may lose it or restore an older version, so readers must check it.
"""

import logging
import mmap
import os
from pathlib import Path

from node.store.files import PRIVATE_MODE

log = logging.getLogger("corral.store")


def open_persistent_buffer(path: Path, size: int) -> memoryview:
    """Return a writable memory map of the first `size` bytes of `path`, creating the file if needed.

    If that fails, log a warning and return an ordinary zeroed buffer, which does not persist.
    """
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK, PRIVATE_MODE)
        try:
            # Allocate its disk space now: if a page has none when it is written, the kernel kills the process.
            os.pwrite(descriptor, os.pread(descriptor, size, 0).ljust(size, b"\0"), 0)
            return memoryview(mmap.mmap(descriptor, size))
        finally:
            os.close(descriptor)
    except OSError as error:
        log.warning("%s cannot be used: %s", path, error.strerror)
        return memoryview(bytearray(size))
