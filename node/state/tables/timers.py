"""Repairs the timers of rows after the cluster's clock was set back.  Pure.

A timer is a stored time from which something waits: a job for its next run, a release for its deadline. One that lies
in the future stalls that until the clock gets there. Times that only record the past, such as `created`, are left as
they are, because it may be the present clock that is wrong.
"""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from node import model as m
from node.commands import RewindTimers
from node.state.clock import MAX_BACK_MS
from node.state.handlers import handles
from node.state.txn import Txn

TIMERS: Mapping[type[Any], tuple[str, ...]] = {
    m.Host: ("since", "returned_at", "engine_silent_since"),
    m.Stack: ("since", "redeploy", "releases"),
    m.Redeploy: ("began",),
    m.Release: ("progressed_at",),
    m.Service: ("since", "failing_since", "mended_at", "backup_changed_at", "due_after"),
    m.Container: ("since",),
    m.BackupRepository: ("backup_changed_at", "checked_at"),
}
"""By type: the fields that hold a timer, or records with timers."""
TABLES_WITH_TIMERS = tuple(table for table, kind in m.TABLES.items() if kind in TIMERS)


def rewound[T](record: T, now: int) -> T:
    """Return `record` with its future timers set to `now`; the same object if it has none."""
    changes = {}
    for name in TIMERS[type(record)]:
        old = getattr(record, name)
        if old is not None and (new := _rewound_value(old, now)) != old:
            changes[name] = new
    return replace(record, **changes) if changes else record  # type: ignore[type-var]


def _rewound_value(value: Any, now: int) -> Any:
    if isinstance(value, int):
        return now if value > now + MAX_BACK_MS else value
    return tuple(rewound(each, now) for each in value) if isinstance(value, tuple) else rewound(value, now)


@handles(RewindTimers)
def rewind_timers(txn: Txn, command: RewindTimers) -> m.Done:
    for table in TABLES_WITH_TIMERS:
        for row_id in (row_id for name, row_id in command.rows if name == table):
            if (row := txn.table(m.TABLES[table]).get(row_id)) is not None:
                txn.put(rewound(row, txn.at), keeps_since=True)
    return m.Done("timers", len(command.rows))
