"""When the leader marks a host down or up: it follows gossip, but waits until a failure has lasted.

It also stops drained hosts at their deadline.

Pure; the caller says for how long gossip has declared each node dead.
"""

from collections.abc import Mapping

from node.commands import MarkHostDown, MarkHostUp, StopDrainedHost
from node.plan.leader.builder import PlanBuilder, Steps
from protocol.ids import NodeId

DOWN_AFTER = 3.0
"""Seconds for which gossip must have declared a host dead.  Its containers move then: 8 s after it fell silent."""


def plan_hosts(plan: PlanBuilder, dead_for: Mapping[NodeId, float], *, down_after: float = DOWN_AFTER) -> Steps[None]:
    """Mark hosts down or up; a node that is not in `dead_for` is alive or was never seen."""
    yield
    for host in plan.state.hosts.values():
        if plan.is_full:
            return
        if host.removed is not None:
            continue
        dead = dead_for.get(host.node)
        if host.up and dead is not None and dead >= down_after:
            plan.emit(MarkHostDown(id=host.id, why=f"{host.name} has not answered for {dead:.0f} s"))
        elif not host.up and dead is None:
            plan.emit(MarkHostUp(id=host.id, why=f"{host.name} answers again"))
        drain = host.drain
        if drain is not None and drain.until is not None and not drain.is_over and drain.until <= plan.now:
            plan.emit(StopDrainedHost(id=host.id, why=f"the deadline of {host.name} has passed"))
