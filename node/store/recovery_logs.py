"""Raft log files for disaster recovery: a restorable backup of the old log, and the first log of the new group.

A recovery replaces a Raft group that has lost its majority with a new group. *Generations* number these groups.
"""

from pathlib import Path

from node.store.replacing import LogContent, replace_file
from protocol.raft.vocabulary import HardState, SavedState, Snapshot

KEPT_COPIES = 3
"""How many backups of old logs are kept."""


def copy_path(log_file: Path, occasion: str) -> Path:
    """Return the path of the backup from before `occasion`, which is `recovery-GENERATION` or `format-NUMBER`."""
    return log_file.with_name(f"before-{occasion}.db")


def back_up_log(log_file: Path, occasion: str, saved: SavedState, snapshot: Snapshot) -> None:
    """Write `saved` and `snapshot` to `copy_path` as a log file, and delete the backups beyond KEPT_COPIES.

    Blocks. Raises StoreFailedError or OSError.
    """
    replace_file(copy_path(log_file, occasion), LogContent(saved, snapshot.meta.index, snapshot, 0))
    copies = sorted(log_file.parent.glob("before-*.db"), key=lambda path: path.stat().st_mtime)
    for old in copies[:-KEPT_COPIES]:
        old.unlink()


def write_first_log(log_file: Path, snapshot: Snapshot) -> None:
    """Replace `log_file` with a log that holds only `snapshot`, for the first member of a new Raft group.

    Call it before that member's daemon starts. Blocks. See node.state.recovery.
    """
    log_file.with_name(f"{log_file.name}-mark").unlink(missing_ok=True)
    saved = SavedState(HardState(snapshot.meta.term), snapshot.meta, ())
    replace_file(log_file, LogContent(saved, snapshot.meta.index, snapshot, 0))
