"""Runs the leader's planner on a copy of the state until it has nothing left to do.  Pure.

The hosts are ideal: each does at once what is planned for it, and every new container is healthy. A container that
fails in the real cluster stays as it is.
"""

from collections.abc import Callable, Collection, Iterator
from itertools import count
from random import Random

from msgspec.structs import replace

from node.commands import AnyCommand, Batch, HealthVerdict, Observation, Proposal, ReportContainers, ReportHealth
from node.model import Container, ContainerStatus, State
from node.plan.leader.move_delay import MAX_MOVE_DELAY
from node.plan.leader.rounds import ClusterView, Planner
from node.state.apply import apply_proposals
from node.state.indexes import Indexes
from node.state.tables.health import ObserverRing, observing_hosts
from protocol.ids import NodeId

ROUND_MS = 2000
"""Simulated time between two rounds of the planner."""
MAX_ROUNDS = 500
QUIET_ROUNDS = 2
"""Rounds without a change after which the state counts as settled; the planner defers some rows to its next pass."""


def settle(state: State, dead: Collection[NodeId], now: int, can_start: Callable[[Container], bool]) -> State | None:
    """Return the state that the planner reaches if the machines `dead` stay away; None if it does not come to rest.

    `now` is in epoch milliseconds. Hosts start a new container only if `can_start` is true for it.
    """
    view = ClusterView(dict.fromkeys(dead, float(MAX_MOVE_DELAY)), frozenset(dead))
    planner, log, rng, quiet = Planner(), _Log(state), Random(0), 0
    for at in range(now, now + MAX_ROUNDS * ROUND_MS, ROUND_MS):
        planned = planner.round(log.state, view, at, rng)
        has_changed = log.commit(Batch(commands=planned.commands), at)
        for report in list(_host_reports(log.state, dead, can_start)):
            has_changed |= log.commit(report, at)
        quiet = 0 if has_changed or planned.more else quiet + 1
        if quiet == QUIET_ROUNDS:
            return log.state
    return None


class _Log:
    """Applies commands to a private copy of the state, and keeps its indexes between them."""

    def __init__(self, state: State) -> None:
        self.state, self._indexes, self._numbers = state, Indexes(), count()

    def commit(self, command: AnyCommand, at: int) -> bool:
        """Apply a command, and return whether it has changed a row."""
        proposal = Proposal(id=f"simulated {next(self._numbers)}", at=at, command=command)
        applied = apply_proposals(self.state, [proposal], self._indexes)
        self.state = applied.state or self.state
        return bool(applied.changes)


def _host_reports(
    state: State, dead: Collection[NodeId], can_start: Callable[[Container], bool]
) -> Iterator[ReportContainers | ReportHealth]:
    """Yield what the living hosts report when they have done what is wanted, and checked the containers' health."""
    for row in state.containers.values():
        host = state.hosts.get(row.host_id or 0)
        if host is None or host.node in dead or row.removed is not None:
            continue
        if (seen := _next_status(row)) is None or (seen.status != "gone" and not can_start(row)):
            continue
        yield ReportContainers(node=host.node, observations=(Observation(container_id=row.id, seen=seen),))
        if seen.status == "running" and row.health_check is not None:
            verdict = HealthVerdict(container_id=row.id, starts=seen.starts, is_healthy=True, ready_port=row.ready_port)
            for each in ObserverRing(observing_hosts(state.hosts, row.environment_id)).observers_of(row):
                yield ReportHealth(node=state.hosts[each].node, verdicts=(verdict,))


def _next_status(row: Container) -> ContainerStatus | None:
    """Return the status to which a host brings a container, or None if it has nothing to do."""
    seen = row.seen
    if row.desired == "removed":
        return replace(seen, status="gone")
    if row.desired == "stopped":
        return replace(seen, status="exited", exit_code=0) if seen.status == "running" else None
    if row.waits_for is not None:
        return None if seen.status == "created" else replace(seen, status="created")
    is_new = seen.status in ("none", "pulling", "created")
    return replace(seen, status="running", starts=seen.starts + 1) if is_new else None
