"""Errors of the log store: I/O failures, which are recoverable, and corrupt or incompatible data."""

from pathlib import Path

from node.runtime.errors import CannotRunError, FatalError
from node.sizes import render_size


class CorruptStoreError(CannotRunError):
    """A record differs from what was written; the message names the file and the record, and says what to do."""

    def __init__(self, path: Path, record: str, why: str) -> None:
        super().__init__(
            f"{path}: {record} is damaged ({why}); this host must not go on with it: move the folder away and join "
            "the cluster again, or restore the file from a backup made while the daemon was stopped"
        )


class NewerStateError(CannotRunError):
    """The snapshot on this host's disk is intact, but a later release wrote it."""


class DiskSpaceError(Exception):
    """The disk has too little room for a snapshot; nothing was written, and the store keeps working."""

    def __init__(self, path: Path, needed: int, free: int) -> None:
        super().__init__(f"{path}: a snapshot needs {render_size(needed)} more, and {render_size(free)} are free")
        self.needed, self.free = needed, free


class StoreFailedError(FatalError):
    """A disk operation failed or timed out. The caller must not acknowledge the write to anyone.

    The store is unusable until it is loaded again, because the effect of a failed flush is unknown.
    """

    def __init__(self, path: Path, why: str) -> None:
        super().__init__(f"{path}: {why}; make room on that disk or repair it: nothing that was acknowledged is lost")
        self.why = why
