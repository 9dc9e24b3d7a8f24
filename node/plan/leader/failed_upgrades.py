"""Decides when an upgrade rolls back by itself: its new containers do not run, or are not healthy, in time.

Only if the upgrade was to do so.  The time is counted from rows of the state, so it does not matter who leads.
"""

from collections.abc import Sequence

from node.commands import RollBackFailedUpgrade
from node.model import Container, Service, Upgrade
from node.plan.leader.builder import MAX_MESSAGE, PlanBuilder
from node.plan.leader.service_steps import has_settled, is_reachable, trouble


def roll_back_if_late(
    plan: PlanBuilder, service: Service, upgrade: Upgrade, new: Sequence[Container], *, lacks_room: bool = False
) -> bool:
    """Roll an upgrade back if its time is over; `new` are the containers that it has made so far.

    With `lacks_room` the next ones could not be placed, and the service's message says why.
    """
    patience = upgrade.roll_back_after_ms
    if patience is None:
        return False
    begun_at = max(service.since or 0, *(row.created for row in new), 0)
    late = [row for row in new if plan.now >= max(begun_at, _up_since(plan, row)) + patience and _is_lacking(plan, row)]
    if late:
        why = trouble(plan, late) or f"{late[0].title} does not run yet"
    elif lacks_room and service.message and plan.now >= _last_start(begun_at, new) + upgrade.interval_ms + patience:
        why = service.message
    else:
        return False
    told = f"the upgrade was rolled back after {patience / 1000:g} s: {why}"
    plan.emit(RollBackFailedUpgrade(id=service.id, why=told[:MAX_MESSAGE]))
    return True


def _is_lacking(plan: PlanBuilder, row: Container) -> bool:
    """Whether a container does not run or is not healthy, and its host is not the reason."""
    return is_reachable(plan, row) and not has_settled(plan, row)


def _up_since(plan: PlanBuilder, row: Container) -> int:
    """Return since when a container could run: one whose host was away has the whole time again."""
    host = None if row.host_id is None else plan.state.hosts.get(row.host_id)
    return 0 if host is None else host.since or 0


def _last_start(begun_at: int, new: Sequence[Container]) -> int:
    return max(begun_at, *(row.since or 0 for row in new), 0)
