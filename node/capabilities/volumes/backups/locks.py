"""Controls which locks `restic unlock` removes, since its own test for stale locks is not safe.

Restic removes a lock that has not been renewed for 30 minutes. It judges a younger lock with its own hostname by
sending SIGHUP to the lock's process id. After a reboot, that kills an unrelated process. If another machine has the
same hostname, it removes the lock of a running backup, whose data a prune then deletes. So a seccomp filter answers
that test instead: a process is gone only if this daemon has started it and it has ended.
"""

import sys
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from hashlib import sha256
from pathlib import Path
from typing import Self

RECORD_LIFETIME = timedelta(hours=1)
"""How long a process stays recorded after its start; the lock of an older one has to expire.

It is short because another machine's restic may get the same process id.
"""
MAX_ENDED = 256
"""Most process ids in one filter, whose size the kernel limits."""


def unlock_wrapper(ended: Collection[int]) -> tuple[str, ...]:
    """Return the command prefix under which restic takes only the process ids `ended` for gone, and signals nobody."""
    return sys.executable, "-I", str(Path(__file__).with_name("unlock_filter.py")), ",".join(map(str, ended))


@dataclass(frozen=True, slots=True)
class LockHolders:
    """The restic processes of this host that may hold a lock on one repository, or have left one.

    Each is an empty file named by its process id. The methods block. A record that cannot be written only means that
    the lock stays until it expires.
    """

    folder: Path

    @classmethod
    def of_repository(cls, data_dir: Path, location: str) -> Self:
        return cls(data_dir / "restic-processes" / sha256(location.encode()).hexdigest())

    def add(self, pid: int) -> None:
        with suppress(OSError):
            self.folder.mkdir(parents=True, exist_ok=True)
            (self.folder / str(pid)).touch()

    def discard(self, *pids: int) -> None:
        for pid in pids:
            with suppress(OSError):
                (self.folder / str(pid)).unlink()

    def ended(self, now: datetime) -> list[int]:
        """Return up to MAX_ENDED recorded process ids that no process has now, and delete outdated records."""
        found = []
        for file in self.folder.glob("*"):
            with suppress(OSError, ValueError):
                if file.stat().st_mtime < (now - RECORD_LIFETIME).timestamp():
                    file.unlink()
                elif not Path("/proc", file.name).exists():
                    found.append(int(file.name))
        return found[:MAX_ENDED]
