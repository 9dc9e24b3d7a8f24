"""Decides when a replacement may start whose predecessor has an anonymous volume (`Container.waits_for`).

Some programs write their first file when they stop, so only a stopped container is known to have no data. The move or
the upgrade stops the predecessor once the replacement is created.
"""

from collections.abc import Iterable

from node.commands import SetContainerDesired
from node.model import Container, Service
from node.plan.engine_health import is_given_up
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.services.steps import is_prepared, is_reachable, removal
from node.state.volumes.slots import may_leave_data


def end_waits(plan: PlanBuilder, service: Service, rows: Iterable[Container]) -> None:
    """Let waiting replacements start, or remove them unstarted if the data of their slot may be on another host."""
    for new in (row for row in rows if row.waits_for is not None and row.desired != "removed"):
        old = plan.state.containers.get(new.waits_for or 0)
        if old is None or old.desired == "removed" or old.removed is not None:
            plan.emit(removal(new, f"the predecessor of {new.title} is removed, so it is placed again"))
            continue
        written = (part for part in plan.allocations.unit_of(old) if part.anonymous_volumes)
        if old.host_id != new.host_id and may_leave_data(written, new.launch, service.sidekicks):
            why = f"{old.title} has written data on its host"
            if old.desired == "stopped":
                plan.emit(SetContainerDesired(id=old.id, desired="running", why=why))
            plan.emit(removal(new, why))
        elif is_prepared(plan, new) and _has_stopped(plan, old):
            plan.emit(SetContainerDesired(id=new.id, desired=new.desired, ends_wait=True, why="its slot is free"))


def _has_stopped(plan: PlanBuilder, row: Container) -> bool:
    """Whether a unit's host has reported the requested stop, or cannot be expected to report it any more."""
    if row.host_id is None or plan.is_lost(row):
        return True
    is_final = is_reachable(plan, row) or is_given_up(plan.state.hosts[row.host_id], plan.now)
    return is_final and all("running" not in (part.desired, part.seen.status) for part in plan.allocations.unit_of(row))
