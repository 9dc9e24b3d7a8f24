"""Garbage collection of the state: purges rows some time after they were removed or finished, children first."""

from collections import Counter

from node.commands import PurgeRows
from node.model import State
from node.plan.leader.builder import PlanBuilder
from node.state.references import CHILDREN_FIRST, referred_to
from node.state.tables.purge import ended_at
from node.state.tables.service_links import MAX_ENVIRONMENT_LINKS
from node.steps import Steps

RETENTION_MS = 300_000
"""How long a removed or finished row stays visible."""
MAX_ROWS = 500
"""Maximum number of rows that one purge command deletes."""


def _with_few_links(state: State, service_ids: list[int]) -> Steps[list[int]]:
    """Return the services of as many environments as fit into one purge: `apply` reads all of their links."""
    links: Counter[int] = Counter()
    for service in state.services.values():
        links[service.environment_id] += len(service.links)
        yield
    read, chosen = 0, set[int]()
    for environment_id in dict.fromkeys(state.services[each].environment_id for each in service_ids):
        read += links[environment_id]
        if chosen and read > MAX_ENVIRONMENT_LINKS:
            break
        chosen.add(environment_id)
    return [each for each in service_ids if state.services[each].environment_id in chosen]


def plan_purge(plan: PlanBuilder) -> Steps[None]:
    """Add a command to `plan` that deletes unreferenced rows which ended more than RETENTION_MS ago.

    Rows whose end lies more than RETENTION_MS in the future are deleted too, since a wrong clock has dated them.
    """
    shown = range(plan.now - RETENTION_MS, plan.now + RETENTION_MS)
    rows: list[tuple[str, int]] = []
    for table in CHILDREN_FIRST:
        ends = ((row.id, ended_at(row)) for row in getattr(plan.state, table).values())
        old = [row_id for row_id, ended in ends if ended is not None and ended not in shown]
        yield
        if old:
            used = referred_to(plan.state, table)
            yield
            purgeable = [row_id for row_id in old if row_id not in used]
            if table == "services" and purgeable:
                purgeable = yield from _with_few_links(plan.state, purgeable)
            rows += [(table, row_id) for row_id in purgeable]
    if rows:
        plan.emit(PurgeRows(rows=tuple(rows[:MAX_ROWS])))
