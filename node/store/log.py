"""Durable storage of Raft's log, vote and snapshot in one SQLite file (Ongaro's Raft dissertation, 3.8 and 5).

Each write is one transaction with a full flush. Every record has a checksum, and a bad record is reported, never
skipped. All calls block, and the consensus driver makes them from one thread.

A snapshot is first *staged*: written in chunks, a few per transaction (a *step*), so that log writes can run in
between. `switch` then makes it the current snapshot.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import msgspec
from msgspec.structs import replace

from node.runtime.failpoints import failpoint
from node.store import records
from node.store.database import Database
from node.store.errors import CorruptStoreError, DiskSpaceError, StoreFailedError
from node.store.files import sync_directory
from node.store.mark import WriteCounterFile
from node.store.records import FORMAT_VERSION, Position, SnapshotRecord
from node.store.replacing import (
    MIN_FREE_BYTES,
    LogContent,
    check_free_space,
    finish_replacement,
    free_bytes,
    replace_file,
)
from protocol.ids import Index
from protocol.raft.vocabulary import Output, SavedState, Snapshot

CHUNKS_PER_STEP = 4
"""Chunks written or deleted in one transaction: other writes wait for at most a megabyte."""
OVERHEAD_DIVISOR = 16
"""SQLite's overhead for a snapshot is estimated as its size divided by this."""
VACUUM_PAGES = 256
"""Maximum number of unused pages that one call of `tidy` returns to the file system."""
MANY_FREE_PAGES = 2048
"""`tidy` shrinks the file only if at least this many pages (of 4 KB), and half of all pages, are unused."""


class StagedSnapshot(msgspec.Struct, frozen=True):
    """A snapshot whose chunks are being written; it is used once the store has switched to it."""

    snapshot: Snapshot
    generation: int
    """A serial number that separates this snapshot's chunks from those of other snapshots in the file."""
    opening: int
    """The store's open count when staging began, to detect that the file has been reopened since."""

    def steps(self) -> range:
        """Return the number of the first chunk of each step, to be passed to `LogStore.stage`."""
        return range(0, records.chunk_count(len(self.snapshot.state)), CHUNKS_PER_STEP)


class LogStore:
    """Durable storage for the Raft log, vote and snapshot.

    Call `load` first, then `write` for each output of the Raft core. After a StoreFailedError, call `load` again.
    """

    def __init__(self, path: Path, *, must_exist: bool = False, free_bytes: Callable[[Path], int] = free_bytes) -> None:
        """Open the file, creating it if needed. `free_bytes` measures the free space on a path's disk.

        With `must_exist`, a missing file raises CorruptStoreError instead: a member that has lost its vote could vote
        twice.
        """
        self.path = path
        self._free_bytes = free_bytes
        self._database: Database | None = None
        self._mark: WriteCounterFile | None = None
        self._failure_reason = ""
        self._needs_rewrite = False
        """After a failed flush, or another error that leaves the content of the disk unknown."""
        self._position = Position()
        self._generation = self._next_generation = 0
        self._staged: set[int] = set()
        self._open_count = 0
        self._open(must_exist)

    @classmethod
    def create(cls, path: Path) -> LogStore:
        """Delete any existing log at `path`, with its auxiliary files, and return an empty store."""
        for end in ("", "-wal", "-shm", "-mark", ".new", ".next"):
            path.with_name(path.name + end).unlink(missing_ok=True)
        return cls(path)

    def close(self) -> None:
        """Close the file; every finished write is already in it."""
        database, mark, self._database, self._mark = self._database, self._mark, None, None
        self._failure_reason = self._failure_reason or "it is closed"
        if database is not None:
            database.close()
        if mark is not None:
            mark.close()

    def load(self) -> tuple[SavedState, Index]:
        """Return the core's starting state, and the highest index known to be committed at the last write.

        The file is flushed before this returns. After a failure it is first reopened and, unless the disk was only
        full, rewritten.
        """
        if self._database is None:
            self._open_again()
        with self._guarded() as database:
            loaded = self._load(database)
            self._flush(database)
            return loaded

    def load_snapshot(self) -> Snapshot | None:
        """Return the latest snapshot, its checksums verified."""
        with self._guarded() as database, database.reading():
            stored = records.load_snapshot_record(database)
            return Snapshot(stored.meta, records.load_state(database, stored)) if stored else None

    def write(self, output: Output, commit: Index, staging: StagedSnapshot | None = None) -> None:
        """Persist the vote, snapshot and log changes of `output` atomically.

        `commit` is the commit index, saved as a hint for `load`. Pass `staging` if the snapshot `output.install` is
        already staged; otherwise it is staged here.
        """
        failpoint("store.before-write")
        if output.install is not None and staging is None:
            staging = self.stage_all(output.install)
        if staging is not None:
            self._check_not_reopened(staging)
        with self._counted_transaction() as database:
            if output.hard is not None:
                records.put_hard_state(database, output.hard)
            if staging is not None:
                self._put_stored(database, staging)
            if output.truncate_from is not None:
                database.execute("DELETE FROM log WHERE idx >= ?", (output.truncate_from,))
            if output.compact_to is not None:
                database.execute("DELETE FROM log WHERE idx <= ?", (output.compact_to,))
            records.put_entries(database, output.append)
            first, last = self._span_after(database, output)
            self._position = replace(self._position, committed=commit, first=first, last=last)
        if staging is not None:
            self._generation = staging.generation
            self._staged.discard(staging.generation)

    def write_saved(self, saved: SavedState) -> None:
        """Write the initial term, vote and entries of a new Raft group into an empty store."""
        with self._counted_transaction() as database:
            records.put_hard_state(database, saved.hard)
            records.put_entries(database, saved.entries)
            first, last = records.log_span(database)
            self._position = replace(self._position, first=first, last=last)

    def save_snapshot(self, snapshot: Snapshot) -> None:
        """Stage `snapshot`, switch to it and delete older snapshots. Log entries are only trimmed by `write`."""
        self.check_snapshot_room(snapshot)
        self.switch(self.stage_all(snapshot))
        while self.tidy():
            pass

    # A large snapshot is written in steps, so that other writes can run in between.

    def check_snapshot_room(self, snapshot: Snapshot) -> None:
        """Raise DiskSpaceError if the snapshot would fill the disk: the log needs some room too."""
        with self._guarded() as database, database.reading():
            (pages,), (page_bytes,) = database.one("PRAGMA freelist_count"), database.one("PRAGMA page_size")
            free = self._free_bytes(self.path)
        size = len(snapshot.state)
        needed = size + size // OVERHEAD_DIVISOR + 2 * MIN_FREE_BYTES - pages * page_bytes
        if needed > free:
            raise DiskSpaceError(self.path, needed, free)

    def begin_staging(self, snapshot: Snapshot) -> StagedSnapshot:
        """Start to write a snapshot; it is not used yet."""
        failpoint("snapshot.begun")
        with self._guarded():
            staging = StagedSnapshot(snapshot, self._next_generation, self._open_count)
            self._staged.add(staging.generation)
            self._next_generation += 1
            return staging

    def stage(self, staging: StagedSnapshot, first: int) -> None:
        """Write up to CHUNKS_PER_STEP chunks of the snapshot, starting with chunk number `first`."""
        count = min(CHUNKS_PER_STEP, records.chunk_count(len(staging.snapshot.state)) - first)
        self._check_not_reopened(staging)
        with self._guarded() as database, database.transaction():
            records.put_chunks(database, staging.snapshot, staging.generation, first, count)
        failpoint("snapshot.mid-save")

    def stage_all(self, snapshot: Snapshot) -> StagedSnapshot:
        """Write all chunks of `snapshot`, and return the handle with which `switch` or `write` makes it current."""
        staging = self.begin_staging(snapshot)
        for first in staging.steps():
            self.stage(staging, first)
        return staging

    def switch(self, staging: StagedSnapshot) -> None:
        """Make a staged snapshot the current one, unless there is a later one by now."""
        failpoint("snapshot.before-switch")
        self._check_not_reopened(staging)
        with self._guarded() as database, database.reading():
            stored = records.load_snapshot_record(database)
        if stored is None or stored.meta.index < staging.snapshot.meta.index:
            with self._counted_transaction() as database:
                self._put_stored(database, staging)
            self._generation = staging.generation
        self._staged.discard(staging.generation)
        failpoint("snapshot.after-switch")

    def tidy(self) -> bool:
        """Do one step of deleting old snapshots or shrinking the file; return False if nothing was left to do."""
        with self._guarded() as database:
            with database.transaction():
                if records.drop_chunks(database, (self._generation, *sorted(self._staged)), CHUNKS_PER_STEP):
                    return True
            with database.reading():
                (free,), (pages,) = database.one("PRAGMA freelist_count"), database.one("PRAGMA page_count")
                if free < MANY_FREE_PAGES or free * 2 < pages:
                    return False
                database.execute(f"PRAGMA incremental_vacuum({VACUUM_PAGES})").fetchall()
            return True

    # Opening.

    def _open(self, must_exist: bool) -> None:
        try:
            finish_replacement(self.path)
            if must_exist and not (self.path.exists() and self.path.stat().st_size):
                raise CorruptStoreError(self.path, "the file", "it is missing or empty")
            database = Database(self.path)
        except OSError as error:
            raise StoreFailedError(self.path, error.strerror or str(error)) from error
        try:
            self._check_format(database, must_exist)
            self._mark = WriteCounterFile(self.path.with_name(f"{self.path.name}-mark"))
            self._database = database
        except OSError as error:
            database.close()
            raise StoreFailedError(self.path, error.strerror or str(error)) from error
        except BaseException:
            database.close()
            raise
        self._open_count += 1
        self._staged.clear()

    def _check_format(self, database: Database, must_exist: bool) -> None:
        if not database.has_table("meta"):
            if must_exist:
                raise CorruptStoreError(self.path, "the file", "it has no tables")
            with database.transaction():
                records.create_tables(database)
            sync_directory(self.path.parent)
        with database.reading():
            (version,) = database.one("SELECT value FROM meta WHERE key = 'format'") or (0,)
            if version != FORMAT_VERSION:
                raise CorruptStoreError(
                    self.path, "its format version", f"{version}, this release reads {FORMAT_VERSION}"
                )
            records.check_format(database)

    def _open_again(self) -> None:
        """Open the file after a failure, and trust nothing that was held in memory."""
        check_free_space(self.path)
        self._open(must_exist=True)
        if self._needs_rewrite:
            # After a failed flush the system's cache may hold data that the disk lacks, marked as written: another
            # flush would succeed and write nothing.  So write everything once more, to a new file.
            with self._guarded() as database:
                saved, commit = self._load(database)
            content = LogContent(saved, commit, self.load_snapshot(), self._position.writes)
            self.close()
            replace_file(self.path, content)
            self._needs_rewrite = False
            self._open(must_exist=True)
        self._failure_reason = ""

    def _load(self, database: Database) -> tuple[SavedState, Index]:
        with database.reading():
            _check_file(database)
            hard = records.load_hard_state(database)
            position = self._position = records.load_position(database)
            self._check_mark()
            stored = records.load_snapshot_record(database)
            entries = records.load_entries(database)
            self._note_generations(database, stored)
        found = (entries[0].index, entries[-1].index) if entries else (0, 0)
        if found != (position.first, position.last):
            missing = position.first if found[0] != position.first else found[1] + 1
            raise CorruptStoreError(self.path, f"log entry {missing}", "it is missing")
        after = stored.meta.index if stored else 0
        if entries and entries[0].index > after + 1:
            raise CorruptStoreError(self.path, f"log entry {after + 1}", "it is missing")
        return SavedState(hard, stored.meta if stored else None, entries), position.committed

    def _flush(self, database: Database) -> None:
        """Flush what was read: a daemon that was killed may have left it in the system's cache only."""
        try:
            database.flush()
        except OSError as error:
            raise StoreFailedError(self.path, error.strerror or str(error)) from error
        if self._mark is not None and self._mark.read() != self._position.writes:
            self._mark.write(self._position.writes)

    def _check_mark(self) -> None:
        acknowledged = self._mark.read() if self._mark is not None else 0
        if (lost := acknowledged - self._position.writes) > 0:
            wal = self.path.with_name(f"{self.path.name}-wal")
            raise CorruptStoreError(wal, "its end", f"{lost} of {acknowledged} acknowledged writes are missing")

    def _note_generations(self, database: Database, stored: SnapshotRecord | None) -> None:
        (highest,) = database.one("SELECT max(number) FROM snapshot_chunk")
        self._generation = stored.generation if stored else -1
        self._next_generation = max((highest or 0) // records.CHUNKS_PER_GENERATION, self._generation) + 1

    # Writing.

    @contextmanager
    def _guarded(self) -> Iterator[Database]:
        """Stop using the file after the first failure: its content is unknown now."""
        database = self._database
        if database is None:
            raise StoreFailedError(self.path, self._failure_reason)
        try:
            yield database
        except StoreFailedError as error:
            self._failure_reason = error.why
            self._needs_rewrite = self._needs_rewrite or not database.is_full
            self.close()
            raise

    @contextmanager
    def _counted_transaction(self) -> Iterator[Database]:
        """One durable write.  It has a number, which the mark file stores."""
        before = self._position
        try:
            with self._guarded() as database, database.transaction():
                yield database
                self._position = replace(self._position, writes=self._position.writes + 1)
                records.put_position(database, self._position)
                failpoint("store.before-flush")
        except BaseException:
            self._position = before
            raise
        if self._mark is not None:
            self._mark.write(self._position.writes)
        failpoint("store.after-flush")

    def _span_after(self, database: Database, output: Output) -> tuple[int, int]:
        """Return the first and last index in the log; if it only grew at its end, no look-up is needed."""
        if output.truncate_from is not None or output.compact_to is not None or not self._position.last:
            return records.log_span(database)
        return self._position.first, output.append[-1].index if output.append else self._position.last

    def _put_stored(self, database: Database, staging: StagedSnapshot) -> None:
        snapshot = staging.snapshot
        records.put_snapshot_record(database, SnapshotRecord(snapshot.meta, len(snapshot.state), staging.generation))

    def _check_not_reopened(self, staging: StagedSnapshot) -> None:
        if staging.opening != self._open_count:
            raise StoreFailedError(self.path, "a snapshot was half written when the file had to be opened again")


def _check_file(database: Database) -> None:
    # If the header of a page is damaged, SQLite may return too few rows without an error.
    (found,) = database.one("PRAGMA quick_check(1)")
    if found != "ok":
        raise CorruptStoreError(database.path, "the file", str(found))
