"""Moves containers that their host cannot create or start, since another host may have the space, port or image.

The original container keeps retrying until its replacement runs. If the replacement fails too, the move is canceled and
another host is tried, after a delay that doubles with each attempt.
"""

from collections.abc import Sequence

from node.commands import MoveContainer
from node.model import Container, Service
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.placement.staying import why_unit_pinned
from node.state.service_states import STEADY_STATES
from node.steps import Steps

GIVE_UP_AFTER_MS = 30_000
"""How long a host may try to start a container before another host is tried."""


def move_failing(plan: PlanBuilder, service: Service, rows: Sequence[Container]) -> Steps[bool]:
    """Add commands to `plan` that move failing containers, and that cancel moves whose replacement fails too.

    `rows` are the service's containers. Return True if the service must be planned again even if the state does not
    change, because the attempts are timed.
    """
    failing = [row for row in rows if row.desired == "running" and _fails(plan, row)]
    if not failing or service.state not in STEADY_STATES:
        return False
    yield
    replacements = {row.replaces: row for row in failing}
    for row in rows:
        if (
            row.moves_to is not None
            and row.id in replacements
            and _failed_for(plan, replacements[row.id]) >= GIVE_UP_AFTER_MS
        ):
            plan.emit(MoveContainer(id=row.id, host_id=None))
    replaced = {row.replaces for row in rows}
    waiting = [row for row in failing if row.moves_to is None and row.id not in replaced and _is_attempt_due(plan, row)]
    waiting = [row for row in waiting if why_unit_pinned(plan.jobs, service, plan.allocations.unit_of(row)) is None]
    if waiting:
        fitting = sorted(plan.scheduler.search_for(service).fitting(), key=lambda host: host.id)
        for row in waiting:
            yield
            if plan.is_full:
                plan.was_truncated = True
                break
            if others := [host for host in fitting if host.id != row.host_id]:
                host = others[_periods_failed(plan, row).bit_length() % len(others)]
                plan.emit(MoveContainer(id=row.id, host_id=host.id))
    return True


def _fails(plan: PlanBuilder, row: Container) -> bool:
    return any(part.seen.status == "error" for part in plan.allocations.unit_of(row))


def _failed_for(plan: PlanBuilder, row: Container) -> int:
    """Return for how many milliseconds a container has not run."""
    return max(0, plan.now - (row.since or row.created))


def _periods_failed(plan: PlanBuilder, row: Container) -> int:
    return _failed_for(plan, row) // GIVE_UP_AFTER_MS


def _is_attempt_due(plan: PlanBuilder, row: Container) -> bool:
    """Whether it is time for an attempt elsewhere: after 1, 2, 4, 8, … times GIVE_UP_AFTER_MS."""
    turn = _periods_failed(plan, row)
    return turn > 0 and turn & (turn - 1) == 0
