"""The list of migrations."""

from collections.abc import Callable

import msgspec

from node.migrations.formats import to_5, to_6
from node.migrations.formats.snapshot import PlainState

MIGRATIONS: frozendict[int, Callable[[PlainState], None]] = frozendict({5: to_5.migrate, 6: to_6.migrate})
"""By the format that each leads to. Formats 2 to 4 only added fields and tables, whose defaults fit older states."""


def migrate_snapshot(snapshot: bytes, to: int) -> bytes:
    """Return a snapshot in the format `to`, which is not lower than its own."""
    state: PlainState = msgspec.msgpack.decode(snapshot)
    for step in range(state.get("feature_level", 1) + 1, to + 1):
        if step in MIGRATIONS:
            MIGRATIONS[step](state)
    return msgspec.msgpack.encode(state | {"feature_level": to})
