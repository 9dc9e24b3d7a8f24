"""Decides when `restic unlock` may run, since its own test for stale locks is not safe.

Restic removes a lock that has not been renewed for 30 minutes. It judges a younger lock with its own hostname by
sending SIGHUP to the lock's process id. After a reboot, that kills an unrelated process. If another machine has the
same hostname, it removes the lock of a running backup, whose data a prune then deletes. So that test is only allowed
for processes that this daemon has started itself, and that are gone.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path
from typing import Annotated

import msgspec

LOCK_LIFETIME = timedelta(minutes=30)
"""The age at which restic considers a lock expired. A running restic renews its lock every five minutes."""
RECORD_LIFETIME = timedelta(days=2)
"""How long a process stays recorded, which is longer than any run of restic and its lock."""


class RepositoryLock(msgspec.Struct, frozen=True):
    """The output of `restic cat lock`: when the lock was last renewed, and by which process."""

    time: Annotated[datetime, msgspec.Meta(tz=True)]
    hostname: str = ""
    pid: int = 0


def should_unlock(locks: Sequence[RepositoryLock], hostname: str, ended: Collection[int], now: datetime) -> bool:
    """Return whether `restic unlock` on the machine `hostname` would remove stale locks, and do nothing else.

    `ended` are the ids of this machine's restic processes that are gone, and that no other process has taken.
    """
    current = [each for each in locks if now - each.time <= LOCK_LIFETIME]
    tested = [each for each in current if each.hostname == hostname]
    return (bool(tested) or len(current) < len(locks)) and all(each.pid in ended for each in tested)


@dataclass(frozen=True, slots=True)
class LockHolders:
    """The restic processes of this host that may hold a lock or have left one, as empty files named by process id.

    The methods block. A record that cannot be written only means that the lock stays until it expires.
    """

    folder: Path

    def add(self, pid: int) -> None:
        with suppress(OSError):
            self.folder.mkdir(exist_ok=True)
            (self.folder / str(pid)).touch()

    def discard(self, pid: int) -> None:
        with suppress(OSError):
            (self.folder / str(pid)).unlink()

    def ended(self, now: datetime) -> set[int]:
        """Return the recorded process ids that no process has now, and delete outdated records."""
        found = set()
        for file in self.folder.glob("*"):
            with suppress(OSError, ValueError):
                if file.stat().st_mtime < (now - RECORD_LIFETIME).timestamp():
                    file.unlink()
                elif not Path("/proc", file.name).exists():
                    found.add(int(file.name))
        return found
