"""Reads snapshots and log entries of any format as today's state.

Today's handlers never see a command of an earlier format. Its own release's core applies it to a snapshot of that
format, which is then migrated.
"""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import msgspec

from node.config import FEATURE_LEVEL
from node.migrations.formats.chain import migrate_snapshot
from node.model import State
from node.state.codec import NotAStateError, decode_state, format_of

type Fold = Callable[[int, bytes | None, Sequence[bytes]], bytes]
"""Applies log entries to a snapshot as the release of a format does, and returns the new snapshot. It blocks."""

FIRST_MIGRATED_FORMAT = 6
"""Up to here, the entry that began a format was applied to the unchanged snapshot of the one before."""


class StoredState(NamedTuple):
    """A state as it is read from a snapshot or a log."""

    state: State
    old: bytes | None = None
    """The snapshot that `state` is migrated from, if that has an earlier format."""


class _Command(msgspec.Struct):
    """What is read of a command of any format."""

    type: str
    feature_level: Any = 1
    level: Any = 0
    commands: tuple[_Command, ...] = ()


class _Entry(msgspec.Struct):
    command: _Command


def read_snapshot(snapshot: bytes) -> StoredState:
    """Return the state in a snapshot of this format or an earlier one; raises a msgspec error if it cannot be read."""
    if (stored := format_of(snapshot)) >= FEATURE_LEVEL:
        return StoredState(decode_state(snapshot))
    try:
        migrated = migrate_snapshot(snapshot, FEATURE_LEVEL)
    except (LookupError, TypeError, ValueError, AttributeError) as error:
        raise NotAStateError(f"its migration from format {stored} has failed: {type(error).__name__}") from error
    return StoredState(msgspec.structs.replace(decode_state(migrated), feature_level=stored), snapshot)


def format_begun_by(entry: bytes) -> int:
    """Return the format that begins with a log entry, or 0; raises a msgspec error if the entry is damaged."""
    command = msgspec.msgpack.decode(entry, type=_Entry).command
    levels = (
        each.feature_level if each.type == "InitCluster" else each.level
        for each in (command, *command.commands)
        if each.type in ("InitCluster", "RaiseFeatureLevel", "MigrateState")
    )
    return int(max(levels, default=0))


def fold_entries(fold: Fold, snapshot: bytes | None, entries: Sequence[bytes]) -> StoredState:
    """Apply entries from before today's format, each by the core of its own. Without a snapshot they begin the log."""
    current, run = 0 if snapshot is None else format_of(snapshot), list[bytes]()
    for entry in entries:
        if (begun := format_begun_by(entry)) > current:
            snapshot = fold(current, snapshot, run) if run else snapshot
            if snapshot is not None and begun >= FIRST_MIGRATED_FORMAT:
                snapshot = migrate_snapshot(snapshot, begun)
            current, run = begun, []
        run.append(entry)
    return read_snapshot(fold(current, snapshot, run))
