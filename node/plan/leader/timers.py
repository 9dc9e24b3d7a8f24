"""Finds the rows whose timers lie in the future, because the clock was set back.  See node.state.tables.timers."""

from node.commands import RewindTimers
from node.plan.leader.builder import PlanBuilder
from node.state.tables.timers import TABLES_WITH_TIMERS, rewound
from node.steps import Steps

MAX_ROWS = 200
"""Maximum number of rows that one command repairs."""


def plan_rewind(plan: PlanBuilder) -> Steps[None]:
    """Add a command to `plan` that repairs the first MAX_ROWS of these rows."""
    rows: list[tuple[str, int]] = []
    for table in TABLES_WITH_TIMERS:
        for row in getattr(plan.state, table).values():
            if row.removed is None and rewound(row, plan.now) is not row:
                rows.append((table, row.id))
            yield
    if rows:
        plan.emit(RewindTimers(rows=tuple(rows[:MAX_ROWS])))
