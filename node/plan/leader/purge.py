"""Which rows are old enough to drop: rows that ended, children before their parents."""

from collections import Counter

from node.commands import PurgeRows
from node.model import State
from node.plan.leader.builder import PlanBuilder, Steps
from node.state.references import CHILDREN_FIRST, referred_to
from node.state.tables.purge import ended_at
from node.state.tables.service_links import MAX_ENVIRONMENT_LINKS

SHOWN_MS = 300_000
"""How long a row stays visible after its end."""
MAX_ROWS = 500
"""Rows of one purge; the rest follows with the next."""


def _with_few_links(state: State, gone: list[int]) -> Steps[list[int]]:
    """Return the services of as many environments as fit into one purge: `apply` reads all of their links."""
    links: Counter[int] = Counter()
    for service in state.services.values():
        links[service.environment_id] += len(service.links)
        yield
    read, chosen = 0, set[int]()
    for environment_id in dict.fromkeys(state.services[each].environment_id for each in gone):
        read += links[environment_id]
        if chosen and read > MAX_ENVIRONMENT_LINKS:
            break
        chosen.add(environment_id)
    return [each for each in gone if state.services[each].environment_id in chosen]


def plan_purge(plan: PlanBuilder) -> Steps[None]:
    """Drop rows that no row refers to and that ended more than SHOWN_MS ago, or in the future by a wrong clock."""
    shown = range(plan.now - SHOWN_MS, plan.now + SHOWN_MS)
    rows: list[tuple[str, int]] = []
    for table in CHILDREN_FIRST:
        ends = ((row.id, ended_at(row)) for row in getattr(plan.state, table).values())
        old = [row_id for row_id, ended in ends if ended is not None and ended not in shown]
        yield
        if old:
            used = referred_to(plan.state, table)
            yield
            ripe = [row_id for row_id in old if row_id not in used]
            if table == "services" and ripe:
                ripe = yield from _with_few_links(plan.state, ripe)
            rows += [(table, row_id) for row_id in ripe]
    if rows:
        plan.emit(PurgeRows(rows=tuple(rows[:MAX_ROWS])))
