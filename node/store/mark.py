"""A small file next to the log that counts acknowledged writes, to detect a log that has lost its end.

SQLite takes a damaged write-ahead log for one that a crash tore, and silently drops its end, or all of it.  The mark is
written after each flush, but not flushed itself: it never counts more than was durable, and after a power cut it may
count less, or be empty.
"""

import os
from contextlib import suppress
from pathlib import Path
from zlib import crc32

NUMBER_BYTES = 8


class WriteCounterFile:
    """The open mark file of one log."""

    def __init__(self, path: Path) -> None:
        self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)

    def read(self) -> int:
        """Return a lower bound on the number of acknowledged writes; 0 if the file is empty or damaged."""
        content = os.pread(self._descriptor, NUMBER_BYTES + 5, 0)
        number = content[:NUMBER_BYTES]
        if content != number + crc32(number).to_bytes(4, "big"):
            return 0
        return int.from_bytes(number, "big")

    def write(self, writes: int) -> None:
        """Note that this many writes are durable.  Errors are ignored: the mark is only an aid."""
        number = writes.to_bytes(NUMBER_BYTES, "big")
        with suppress(OSError):
            os.pwrite(self._descriptor, number + crc32(number).to_bytes(4, "big"), 0)

    def close(self) -> None:
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1
