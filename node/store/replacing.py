"""Atomic replacement of the Raft log file with a rewritten one, and checks for free disk space.

The new file is written as `PATH.new`, flushed, renamed to `PATH.next` and finally to `PATH`. Once `PATH.next` exists
the replacement is committed: after a crash, `finish_replacement` completes it.
"""

import os
from contextlib import suppress
from pathlib import Path

import msgspec

from node.store import records
from node.store.database import Database
from node.store.errors import StoreFailedError
from node.store.files import sync_directory
from node.store.records import Position, SnapshotRecord
from protocol.ids import Index
from protocol.raft.vocabulary import SavedState, Snapshot

MIN_FREE_BYTES = 8 * 1024 * 1024
"""Free space that a node needs before it resumes after a full disk: with less, the disk would soon be full again."""
CHUNKS_AT_ONCE = 16
"""Number of snapshot chunks written per SQLite transaction."""


class LogContent(msgspec.Struct, frozen=True):
    """Everything in a log file."""

    saved: SavedState
    """Raft's term, vote and log entries."""
    commit: Index
    snapshot: Snapshot | None
    writes: int
    """The log's count of durable writes, by which node.store.mark detects lost writes."""


def check_free_space(path: Path) -> None:
    """Raise StoreFailedError unless MIN_FREE_BYTES can be allocated next to `path`."""
    probe = path.with_name(f"{path.name}.room")
    try:
        descriptor = os.open(probe, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        try:
            os.posix_fallocate(descriptor, 0, MIN_FREE_BYTES)
        finally:
            os.close(descriptor)
    except OSError as error:
        raise StoreFailedError(path, error.strerror or str(error)) from error
    finally:
        with suppress(OSError):
            probe.unlink(missing_ok=True)


def free_bytes(path: Path) -> int:
    """Return the free space of the disk that contains `path`."""
    try:
        disk = os.statvfs(path)
    except OSError as error:
        raise StoreFailedError(path, error.strerror or str(error)) from error
    return disk.f_bavail * disk.f_frsize


def replace_file(path: Path, content: LogContent) -> None:
    """Atomically replace the log file `path`, which must not be open, with a new file that holds `content`."""
    new = path.with_name(f"{path.name}.new")
    try:
        _remove(new)
        _fill(new, content)
        if new.with_name(f"{new.name}-wal").exists():
            raise StoreFailedError(path, "a copy of it could not be finished")
        with new.open("rb") as file:
            os.fsync(file.fileno())
        new.rename(path.with_name(f"{path.name}.next"))
        sync_directory(path.parent)
        finish_replacement(path)
    except OSError as error:
        raise StoreFailedError(path, error.strerror or str(error)) from error


def finish_replacement(path: Path) -> None:
    """Rename `PATH.next`, if it exists, to `path`, and delete any incomplete `PATH.new`.

    The old file's write-ahead log is deleted before the rename.
    """
    following = path.with_name(f"{path.name}.next")
    if following.exists():
        for end in ("-wal", "-shm"):
            path.with_name(path.name + end).unlink(missing_ok=True)
        following.rename(path)
        sync_directory(path.parent)
    _remove(path.with_name(f"{path.name}.new"))


def _remove(path: Path) -> None:
    for end in ("", "-wal", "-shm"):
        path.with_name(path.name + end).unlink(missing_ok=True)


def _fill(path: Path, content: LogContent) -> None:
    database = Database(path)
    try:
        saved, entries = content.saved, content.saved.entries
        with database.transaction():
            records.create_tables(database)
            records.put_hard_state(database, saved.hard)
            records.put_entries(database, entries)
            first, last = (entries[0].index, entries[-1].index) if entries else (0, 0)
            records.put_position(database, Position(content.writes, content.commit, first, last))
        if content.snapshot is not None:
            _put_snapshot(database, content.snapshot)
    finally:
        database.close()


def _put_snapshot(database: Database, snapshot: Snapshot) -> None:
    chunks = records.chunk_count(len(snapshot.state))
    for first in range(0, chunks, CHUNKS_AT_ONCE):
        with database.transaction():
            records.put_chunks(database, snapshot, 0, first, min(CHUNKS_AT_ONCE, chunks - first))
    with database.transaction():
        records.put_snapshot_record(database, SnapshotRecord(snapshot.meta, len(snapshot.state), 0))
