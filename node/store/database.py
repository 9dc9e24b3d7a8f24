"""A durable SQLite connection whose errors distinguish a failing disk from a damaged file.

It uses WAL mode with synchronous=FULL: each commit is one fsync, and SQLite discards a torn end of the write-ahead log.
Unused pages can be released (auto_vacuum), and the write-ahead log shrinks again after a large transaction.
"""

import os
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from struct import error as StructError
from typing import Any

from node.store.errors import CorruptStoreError, StoreFailedError
from node.store.files import sync_file
from protocol.errors import ProtocolError

WAL_LIMIT_BYTES = 8 * 1024 * 1024
"""A write-ahead log that grew in a large transaction is cut to this size."""


DECODE_ERRORS = (ValueError, TypeError, AttributeError, OverflowError, LookupError, StructError, ProtocolError)
"""The errors that reading a record raises if its values are missing or of another type."""


class Database:
    """A connection to one SQLite file, configured for durable transactions."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.is_full = False
        """Whether the last StoreFailedError only means that the disk is full."""
        self._descriptor: int | None = None
        try:
            self._sqlite = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
        except sqlite3.OperationalError as error:
            raise StoreFailedError(path, str(error)) from error
        try:
            self._set_up()
        except BaseException:
            self.close()
            raise

    def _set_up(self) -> None:
        with self.reading():
            # Without other readers SQLite needs no file for shared memory, and so opens on a full disk, too.
            self.execute("PRAGMA locking_mode = EXCLUSIVE")
            if self.one("PRAGMA page_count") == (0,):
                self.execute(
                    "PRAGMA auto_vacuum = INCREMENTAL"
                )  # In a file that has pages already this would only cost a write.
            self.execute("PRAGMA journal_mode = WAL")
            self.path.chmod(0o600)
            self.execute("PRAGMA synchronous = FULL")
            self.execute(f"PRAGMA journal_size_limit = {WAL_LIMIT_BYTES}")
            if self.one("PRAGMA synchronous") != (2,):
                raise StoreFailedError(self.path, "SQLite refuses synchronous=FULL, so nothing could be promised")

    def close(self) -> None:
        """Close the file; every finished transaction is already in it."""
        with suppress(sqlite3.Error):
            self._sqlite.close()
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            os.close(descriptor)

    def flush(self) -> None:
        """Make durable what any process has written to the file and its write-ahead log.  Raises OSError.

        The descriptor stays open as long as the connection. Closing it would drop SQLite's POSIX locks on the file, and
        another program could then open the database and delete the write-ahead log that is still in use ("How To
        Corrupt An SQLite Database File", 2.2).
        """
        if self._descriptor is None:
            self._descriptor = os.open(self.path, os.O_RDONLY)
        os.fsync(self._descriptor)
        with suppress(FileNotFoundError):
            sync_file(self.path.with_name(f"{self.path.name}-wal"))

    def execute(self, statement: str, values: Iterable[Any] = ()) -> sqlite3.Cursor:
        return self._sqlite.execute(statement, tuple(values))

    def execute_many(self, statement: str, rows: Iterable[tuple[Any, ...]]) -> None:
        self._sqlite.executemany(statement, rows)

    def one(self, statement: str, values: Iterable[Any] = ()) -> Any:
        """Run a query and return its first row, or None if it has no rows."""
        return self.execute(statement, values).fetchone()

    def has_table(self, name: str) -> bool:
        with self.reading():
            return self.one("SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = ?", (name,)) is not None

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Run the block as a transaction: commit durably at its end, or roll back on an exception.

        Errors of the disk or of SQLite are raised as StoreFailedError or CorruptStoreError.
        """
        try:
            self.execute("BEGIN IMMEDIATE")
            yield
            self.execute("COMMIT")
        except BaseException as error:
            with suppress(sqlite3.Error):  # A closed file cannot even say whether there is anything to undo.
                if self._sqlite.in_transaction:
                    self.execute("ROLLBACK")
            if isinstance(error, OSError | sqlite3.DatabaseError):
                raise self._translate_error(error) from error
            raise

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Translate errors in the block into store errors; a value that cannot be decoded raises CorruptStoreError."""
        try:
            with self._translating_errors():
                yield
        except DECODE_ERRORS as error:
            # If a record header is damaged, SQLite returns values of another type.
            raise CorruptStoreError(self.path, "a record", str(error)) from error

    @contextmanager
    def _translating_errors(self) -> Iterator[None]:
        try:
            yield
        except (OSError, sqlite3.DatabaseError) as error:
            raise self._translate_error(error) from error

    def _translate_error(self, error: OSError | sqlite3.DatabaseError) -> StoreFailedError | CorruptStoreError:
        """Return what an SQLite error means for the store."""
        if isinstance(error, OSError):
            return StoreFailedError(self.path, error.strerror or str(error))
        code: int = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR) & 0xFF
        # SQLITE_ERROR is about the content (schema, SQL text), not about the disk.
        if isinstance(error, sqlite3.OperationalError) and code != sqlite3.SQLITE_ERROR:
            self.is_full = code == sqlite3.SQLITE_FULL
            return StoreFailedError(self.path, str(error))
        return CorruptStoreError(self.path, "the file", str(error))
