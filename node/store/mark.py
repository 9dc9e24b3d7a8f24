"""The *mark*: a small file beside the Raft log that counts acknowledged writes, to detect a truncated log.

SQLite treats a damaged write-ahead log as torn by a crash, and silently drops its end or all of it. The mark is written
after each flush of the log, but is not flushed itself. It therefore never counts more writes than were durable, and
after a power cut it may count fewer or be empty.
"""

import os
from contextlib import suppress
from pathlib import Path
from zlib import crc32

NUMBER_BYTES = 8
"""Size of the counter in the file. Its CRC-32 follows it."""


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
