"""Stops a crash loop: keeps this release from applying an entry that killed the daemon, or that it cannot read.

An exception in a command's handler is harmless (node.state.apply).  This is about a process that dies: the interpreter
crashes, or the kernel kills it for its memory.  The same entry would come back at each start.  So a record in shared
memory, which outlives the process, says what is being applied.  A start that finds a record applies those entries one
by one, so that the next crash names a single entry.  After MAX_ENDS crashes this release stops before that
entry.  The record costs two small copies per piece and no I/O; a damaged one is ignored.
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

MAX_ENDS = 3
"""Crashes at one entry after which this release does not apply it."""

_fields = struct.Struct("<I?IQQ")
_check = struct.Struct("<I")
RECORD_BYTES = _check.size + _fields.size
NOTHING = bytes(RECORD_BYTES)


class CrashLoopError(CannotRunError):
    """This host has no state from before the entry that this release does not apply."""


class LastEntry(NamedTuple):
    """The last entry that this release can apply, and why it cannot go on."""

    last: Index
    why: str


@dataclass(frozen=True, slots=True)
class CrashSuspect:
    """Entries, or a snapshot, that may have ended a run of the daemon."""

    first: Index
    last: Index
    is_snapshot: bool = False
    ends: int = 0
    """How many runs of this release ended while they applied it."""

    @property
    def is_barred(self) -> bool:
        """Whether this release does not apply it."""
        return self.ends >= MAX_ENDS

    def is_met_by(self, other: "CrashSuspect") -> bool:
        """Whether a crash at `other` counts for this one too; a later snapshot includes what an earlier one had."""
        if self.is_snapshot or other.is_snapshot:
            return self.is_snapshot and other.is_snapshot and other.last >= self.first
        return other.first <= self.last and self.first <= other.last

    def __str__(self) -> str:
        if self.is_snapshot:
            return f"the snapshot at entry {self.first}"
        return f"entry {self.first}" if self.first == self.last else f"entries {self.first} to {self.last}"


def encode_suspect(suspect: CrashSuspect, release: str) -> bytes:
    """Return the record that a later start finds if this run ends now."""
    return _encode_record(crc32(release.encode()), suspect.is_snapshot, suspect.ends, suspect.first, suspect.last)


def _encode_record(release: int, is_snapshot: bool, ends: int, first: Index, last: Index) -> bytes:
    fields = _fields.pack(release, is_snapshot, ends, first, last)
    return _check.pack(crc32(fields)) + fields


def find_suspect(record: bytes, release: str) -> CrashSuspect | None:
    """Read the record that an earlier run left; crashes of another release do not count."""
    if len(record) != RECORD_BYTES or _check.unpack_from(record) != (crc32(record[_check.size :]),):
        return None
    found_release, is_snapshot, ends, first, last = _fields.unpack_from(record, _check.size)
    if not 0 < first <= last:
        return None
    is_own = found_release == crc32(release.encode())
    return CrashSuspect(Index(first), Index(last), is_snapshot, min(ends, MAX_ENDS) if is_own else 0)


class CrashLoopGuard:
    """Writes the record of this run, and remembers that of the run before."""

    def __init__(self, memory: memoryview | None = None, *, release: str = "", where: str = "applying") -> None:
        """`memory` has RECORD_BYTES and outlives the process; `where` names it to people."""
        self._memory = memoryview(bytearray(RECORD_BYTES)) if memory is None else memory
        self._release, self._release_crc, self._where = release, crc32(release.encode()), where
        self._suspect = find_suspect(bytes(self._memory), release)
        self._at_rest = NOTHING if self._suspect is None else encode_suspect(self._suspect, release)
        self._stop: LastEntry | None = None

    def stop_after(self, last: Index, why: str) -> None:
        """Apply nothing after the entry `last` for as long as this release runs."""
        self._stop = LastEntry(last, why)

    @property
    def barred(self) -> CrashSuspect | None:
        """What this release does not apply because it ended earlier runs."""
        return self._suspect if self._suspect is not None and self._suspect.is_barred else None

    def bars(self) -> bool:
        """Return whether there is an entry or snapshot that this release does not apply."""
        return self._stop is not None or self.barred is not None

    @property
    def detail(self) -> str:
        """What happened, for people; empty if nothing is barred."""
        if self._stop is not None:
            return self._stop.why
        return f"the daemon ended {MAX_ENDS} times while it applied {self.barred}" if self.barred else ""

    @property
    def advice(self) -> str:
        """What a person can do about it."""
        if self._stop is not None:
            return "upgrade this host to the release that the others run"
        return (
            "report it with this host's log and upgrade this host: another release tries again by itself; if the host "
            f"was short of memory, give it more, remove {self._where} and restart the node"
        )

    @property
    def alarms(self) -> tuple[str, ...]:
        """What a person has to know."""
        if not self.bars():
            return ()
        effect = "it takes no changes, does not vote, and answers with what it knew before that"
        return (f"THIS HOST IS READ-ONLY: {self.detail}; {effect}; {self.advice}",)

    def cut(self, entries: Sequence[Entry]) -> Sequence[Entry]:
        """Return the part of a piece that may be applied now; it ends before a barred entry."""
        if self._stop is not None:
            entries = [entry for entry in entries if entry.index <= self._stop.last]
        suspect = self._suspect
        if suspect is None or suspect.is_snapshot or not entries or entries[-1].index < suspect.first:
            return entries
        before = [entry for entry in entries if entry.index < suspect.first]
        return before or ([] if suspect.is_barred else entries[:1])

    def begin(self, first: Index, last: Index, *, is_snapshot: bool = False) -> None:
        """Record what is being applied; the next start finds it if this process dies before `note_applied`."""
        suspect, ends = self._suspect, 1
        if suspect is not None and suspect.is_met_by(CrashSuspect(first, last, is_snapshot)):
            ends += suspect.ends
        self._memory[:] = _encode_record(self._release_crc, is_snapshot, ends, first, last)

    def note_applied(self, index: Index) -> None:
        """This process has survived all entries up to `index`: they are no suspects any more."""
        suspect = self._suspect
        if suspect is not None and index >= suspect.last:
            self._suspect, self._at_rest = None, NOTHING
        elif suspect is not None and index >= suspect.first:
            self._suspect = replace(suspect, first=Index(index + 1))
            self._at_rest = encode_suspect(self._suspect, self._release)
        self._memory[:] = self._at_rest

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
            self._memory[:] = self._at_rest
            raise
        self._memory[:] = self._at_rest
