"""Crash loop guard: keeps this release from applying a log entry that killed the daemon, or that it cannot read.

An exception in a command's handler is harmless (node.state.apply).  But an entry that crashes the interpreter or causes
an OOM kill would be replayed at each start.  So a record in shared memory, which outlives the process, names the
entries being applied.  A start that finds a record applies those entries one by one, so that the next crash identifies
a single entry.  After MAX_CRASHES crashes this release stops before that entry, which is then *barred*.  The record
costs two small copies per batch and no I/O; a damaged one is ignored.
"""

import struct
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import NamedTuple
from zlib import crc32

from node.runtime.errors import CannotRunError
from protocol.ids import Index
from protocol.raft.messages import Entry

MAX_CRASHES = 3
"""Number of crashes at one log entry after which that entry is barred."""

_fields = struct.Struct("<I?IQQ")
_check = struct.Struct("<I")
RECORD_BYTES = _check.size + _fields.size
EMPTY_RECORD = bytes(RECORD_BYTES)
"""The record's content when nothing is being applied or under suspicion."""


class CrashLoopError(CannotRunError):
    """The daemon cannot run at all, not even read-only.

    It cannot apply a log entry or snapshot, and it has no state from before that point to serve.
    """


class LastEntry(NamedTuple):
    """The index of the last log entry that this release can apply, and why it cannot apply the later entries."""

    last: Index
    why: str


@dataclass(frozen=True, slots=True)
class CrashSuspect:
    """A range of log entries, or a snapshot, that may have crashed the daemon."""

    first: Index
    last: Index
    is_snapshot: bool = False
    ends: int = 0
    """The number of times that this release has crashed while applying the suspect."""

    @property
    def is_barred(self) -> bool:
        """Whether the suspect has caused MAX_CRASHES crashes, so that this release no longer applies it."""
        return self.ends >= MAX_CRASHES

    def overlaps_with(self, other: CrashSuspect) -> bool:
        """Return whether a crash while applying `other` also counts against this suspect.

        That holds for entry ranges that overlap, and for two snapshots if `other` is not older, since it then includes
        this one's contents.
        """
        if self.is_snapshot or other.is_snapshot:
            return self.is_snapshot and other.is_snapshot and other.last >= self.first
        return other.first <= self.last and self.first <= other.last

    def __str__(self) -> str:
        if self.is_snapshot:
            return f"the snapshot at entry {self.first}"
        return f"entry {self.first}" if self.first == self.last else f"entries {self.first} to {self.last}"


def encode_suspect(suspect: CrashSuspect, release: str) -> bytes:
    """Encode `suspect` as a record for the shared memory. `release` identifies the running Corral version."""
    return _encode_record(crc32(release.encode()), suspect.is_snapshot, suspect.ends, suspect.first, suspect.last)


def _encode_record(release: int, is_snapshot: bool, crashes: int, first: Index, last: Index) -> bytes:
    fields = _fields.pack(release, is_snapshot, crashes, first, last)
    return _check.pack(crc32(fields)) + fields


def find_suspect(record: bytes, release: str) -> CrashSuspect | None:
    """Decode the `record` that an earlier run left; return None if it is empty or damaged.

    If another version than `release` wrote it, the suspect's crash count is reset to 0.
    """
    if len(record) != RECORD_BYTES or _check.unpack_from(record) != (crc32(record[_check.size :]),):
        return None
    found_release, is_snapshot, crashes, first, last = _fields.unpack_from(record, _check.size)
    if not 0 < first <= last:
        return None
    is_own = found_release == crc32(release.encode())
    return CrashSuspect(Index(first), Index(last), is_snapshot, min(crashes, MAX_CRASHES) if is_own else 0)


class CrashLoopGuard:
    """Records which entries are being applied, and bars those that repeatedly crashed earlier runs."""

    def __init__(self, memory: memoryview | None = None, *, release: str = "", where: str = "applying") -> None:
        """Load the record of the previous run from `memory`, a buffer of RECORD_BYTES that outlives the process.

        With None, nothing is remembered across runs. `release` identifies the running Corral version. `where` names the
        file behind `memory`, which `advice` tells the operator to remove.
        """
        self._memory = memoryview(bytearray(RECORD_BYTES)) if memory is None else memory
        self._release, self._release_crc, self._where = release, crc32(release.encode()), where
        self._suspect = find_suspect(bytes(self._memory), release)
        self._idle_record = EMPTY_RECORD if self._suspect is None else encode_suspect(self._suspect, release)
        self._stop: LastEntry | None = None

    def stop_after(self, last: Index, why: str) -> None:
        """Block all entries after `last`, because this release cannot read them. `why` becomes `detail`."""
        self._stop = LastEntry(last, why)

    @property
    def barred(self) -> CrashSuspect | None:
        """The entries or snapshot that this release does not apply because they crashed earlier runs."""
        return self._suspect if self._suspect is not None and self._suspect.is_barred else None

    def is_blocking(self) -> bool:
        """Return whether there is an entry or snapshot that this release does not apply."""
        return self._stop is not None or self.barred is not None

    @property
    def detail(self) -> str:
        """Why the guard blocks the log, for the operator; empty if it does not."""
        if self._stop is not None:
            return self._stop.why
        return f"the daemon ended {MAX_CRASHES} times while it applied {self.barred}" if self.barred else ""

    @property
    def advice(self) -> str:
        """The remedy for the operator."""
        if self._stop is not None:
            return "upgrade this host to the release that the others run"
        return (
            "report it with this host's log and upgrade this host: another release tries again by itself; if the host "
            f"was short of memory, give it more, remove {self._where} and restart the node"
        )

    @property
    def alarms(self) -> tuple[str, ...]:
        """Alarm messages for the operator."""
        if not self.is_blocking():
            return ()
        effect = "it takes no changes, does not vote, and answers with what it knew before that"
        return (f"THIS HOST IS READ-ONLY: {self.detail}; {effect}; {self.advice}",)

    def cut(self, entries: Sequence[Entry]) -> Sequence[Entry]:
        """Return the leading part of the batch `entries` that may be applied now; it may be empty.

        An entry that is suspected of a crash is returned alone, so that another crash identifies it. The result stops
        before an entry that is barred, or that this release cannot read.
        """
        if self._stop is not None:
            entries = [entry for entry in entries if entry.index <= self._stop.last]
        suspect = self._suspect
        if suspect is None or suspect.is_snapshot or not entries or entries[-1].index < suspect.first:
            return entries
        before = [entry for entry in entries if entry.index < suspect.first]
        return before or ([] if suspect.is_barred else entries[:1])

    def begin(self, first: Index, last: Index, *, is_snapshot: bool = False) -> None:
        """Record what is being applied; the next start finds it if this process dies before `note_applied`."""
        suspect, crashes = self._suspect, 1
        if suspect is not None and suspect.overlaps_with(CrashSuspect(first, last, is_snapshot)):
            crashes += suspect.ends
        self._memory[:] = _encode_record(self._release_crc, is_snapshot, crashes, first, last)

    def note_applied(self, index: Index) -> None:
        """Clear the suspicion on all entries up to `index`, which were applied without a crash."""
        suspect = self._suspect
        if suspect is not None and index >= suspect.last:
            self._suspect, self._idle_record = None, EMPTY_RECORD
        elif suspect is not None and index >= suspect.first:
            self._suspect = replace(suspect, first=Index(index + 1))
            self._idle_record = encode_suspect(self._suspect, self._release)
        self._memory[:] = self._idle_record

    @contextmanager
    def reading_snapshot(self, index: Index) -> Iterator[None]:
        """Record that the snapshot at `index` is read inside the block; CrashLoopError if it is barred."""
        if self.barred is not None and self.barred.is_snapshot and self.barred.first == index:
            raise CrashLoopError(f"{self.detail}; {self.advice}")
        self.begin(index, index, is_snapshot=True)
        try:
            yield
        except MemoryError:
            raise  # It ends the daemon, as the kernel might have.
        except BaseException:
            self._memory[:] = self._idle_record
            raise
        self._memory[:] = self._idle_record
