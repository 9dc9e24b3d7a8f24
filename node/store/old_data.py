"""Raft log files for disaster recovery: a restorable backup of the old log, and the first log of the new group."""

from pathlib import Path

from node.store.replacing import LogContent, replace_file
from protocol.raft.vocabulary import HardState, SavedState, Snapshot

KEPT_COPIES = 3


def copy_path(log_file: Path, generation: int) -> Path:
    """Return where the log from before a generation is kept."""
    return log_file.with_name(f"before-recovery-{generation}.db")


def back_up_log(log_file: Path, generation: int, saved: SavedState, snapshot: Snapshot) -> None:
    """Write a copy next to the log, and delete the oldest ones; blocks, and raises StoreFailedError or OSError."""
    replace_file(copy_path(log_file, generation), LogContent(saved, snapshot.meta.index, snapshot, 0))
    copies = sorted(log_file.parent.glob("before-recovery-*.db"), key=lambda path: path.stat().st_mtime)
    for old in copies[:-KEPT_COPIES]:
        old.unlink()


def write_first_log(log_file: Path, snapshot: Snapshot) -> None:
    """Write the log of a new group's founder, whose daemon has not run yet; blocks.  See node.state.recovery."""
    log_file.with_name(f"{log_file.name}-mark").unlink(missing_ok=True)
    saved = SavedState(HardState(snapshot.meta.term), snapshot.meta, ())
    replace_file(log_file, LogContent(saved, snapshot.meta.index, snapshot, 0))
