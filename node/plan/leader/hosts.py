"""Marks hosts down or up according to gossip, after a grace time for failures; stops drained hosts at their deadline.

Pure. In the arguments, `dead_for` has the seconds since gossip declared each node dead, and `lost` the nodes whose
machine is unreachable, not only their daemon.
"""

from collections.abc import Collection, Mapping
from math import inf

from node.commands import MarkHostDown, MarkHostUp, StopDrainedHost
from node.model import Host
from node.plan.leader.builder import PlanBuilder
from node.steps import Steps
from protocol.ids import NodeId

DOWN_AFTER = 3.0
"""The grace time: seconds for which gossip must have declared a host dead.  Enough for its daemon to restart."""
LOST_AFTER = 2.0
"""The shorter grace time for a node in `lost`. Urgent rescheduling then begins 5 to 6 s after the machine failed."""


def grace_time(node: NodeId, lost: Collection[NodeId]) -> float:
    """Return the seconds from gossip's verdict until a host is marked down."""
    return LOST_AFTER if node in lost else DOWN_AFTER


def next_down_in(dead_for: Mapping[NodeId, float], lost: Collection[NodeId]) -> float:
    """Return the seconds until the next grace time ends; infinite if none runs."""
    left = (grace_time(node, lost) - dead for node, dead in dead_for.items())
    return min((seconds for seconds in left if seconds > 0), default=inf)


def mark_host(
    host: Host, dead_for: Mapping[NodeId, float], lost: Collection[NodeId]
) -> MarkHostDown | MarkHostUp | None:
    """Return the command that marks a host down or up, if one is due."""
    dead = dead_for.get(host.node)
    if host.up and dead is not None and dead >= grace_time(host.node, lost):
        return MarkHostDown(id=host.id, why=f"{host.name} has not answered for {dead:.0f} s")
    return MarkHostUp(id=host.id, why=f"{host.name} answers again") if not host.up and dead is None else None


def plan_hosts(plan: PlanBuilder, dead_for: Mapping[NodeId, float], lost: Collection[NodeId]) -> Steps[None]:
    """Add commands to `plan` that mark hosts down or up, and stop the containers of hosts past their drain deadline.

    A node that is not in `dead_for` counts as alive, even if gossip has never seen it.
    """
    yield
    for host in plan.state.hosts.values():
        if plan.is_full:
            return
        if host.removed is not None:
            continue
        if (mark := mark_host(host, dead_for, lost)) is not None:
            plan.emit(mark)
        drain = host.drain
        if drain is not None and drain.until is not None and not drain.is_over and drain.until <= plan.now:
            plan.emit(StopDrainedHost(id=host.id, why=f"the deadline of {host.name} has passed"))
