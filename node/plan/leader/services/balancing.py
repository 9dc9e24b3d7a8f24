"""Rebalancing: finds container moves that even out hosts and zones, by the scheduler's own scores.

Each move makes the cluster more even, so rebalancing terminates. Containers that have data on their host, or are
otherwise pinned to it, never move.
"""

from collections.abc import Collection, Iterable

import msgspec

from node.commands import MoveContainer
from node.model import Container, Host, Service, State
from node.plan.engine_health import is_engine_responsive
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.placement.explaining import compare, without_containers
from node.plan.leader.placement.scheduler import Scheduler
from node.plan.leader.placement.staying import AwaitedJobs, why_unit_pinned
from node.state.resources.allocations import Allocations
from node.state.service_states import STEADY_STATES
from node.steps import Steps

BALANCE_LABEL = "corral.rebalance"
"""A service label. With `yes` or `true`, its containers are rebalanced automatically after a host joins or returns."""
STEADY_MS = 60_000
"""How long a host must be up after joining or returning before it becomes a target of automatic moves."""
RECENT_MS = 3_600_000
"""How long after joining or returning a host remains a target of automatic moves."""
MAX_MOVES = 100
"""Maximum moves that `find_moves` returns by default, and so the most that the API proposes at once."""
MAX_SOURCES = 8
"""Maximum source hosts examined per service, the fullest first: if those gain nothing, neither would the rest."""
MOVES_PER_PLAN = 10
"""Maximum automatic moves started in one plan."""
SERVICES_PER_PLAN = 50
"""Maximum services sampled for automatic moves in one plan."""


class Move(msgspec.Struct, frozen=True):
    """A container, with its sidekicks, that would be better on another host."""

    container: Container
    to: Host
    why: str


def find_moves(
    state: State,
    allocations: Allocations,
    services: Iterable[Service],
    *,
    limit: int = MAX_MOVES,
    to: Collection[int] | None = None,
) -> Steps[list[Move]]:
    """Return up to `limit` moves that spread these services more evenly. No container moves twice.

    `to` holds the ids of the allowed target hosts; None allows all. `allocations`, the index of the resources in use,
    is modified during the search and restored before returning.
    """
    scheduler, moves = Scheduler(state, allocations), list[Move]()
    jobs, moved = AwaitedJobs(state), list[tuple[Container, Container]]()
    try:
        for service in services:
            yield
            while len(moves) < limit:
                done = {each.container.id for each in moves}
                move = yield from _next_move(jobs, scheduler, allocations, service, done, to=to)
                if move is None:
                    break
                moves.append(move)
                for part in allocations.unit_of(move.container):
                    # Its address and ports there are not known yet.
                    new = msgspec.structs.replace(part, host_id=move.to.id, address=None, ports=())
                    allocations.discard(part)
                    allocations.add(new)
                    moved.append((part, new))
    finally:
        for old, new in reversed(moved):
            allocations.discard(new)
            allocations.add(old)
    return moves


def _next_move(
    jobs: AwaitedJobs,
    scheduler: Scheduler,
    allocations: Allocations,
    service: Service,
    done: Collection[int],
    *,
    to: Collection[int] | None,
) -> Steps[Move | None]:
    """Return the next move of a service: off the fullest host, and the newest of its containers there."""
    members = {host.id: host for host in scheduler.members(service.environment_id) if _is_ready(host)}

    def fullness(row: Container) -> tuple[int, ...]:
        host_id = row.host_id or 0
        of_service = allocations.of_service_on_host.get((service.id, host_id), 0)
        return of_service, allocations.on_host.get(host_id, 0), row.create_index

    rows = sorted(allocations.by_service.get(service.id, {}).values(), key=fullness, reverse=True)
    # An address cannot move, and people want to keep it.
    is_busy = any(row.moves_to is not None or row.replaces in allocations.by_service[service.id] for row in rows)
    if service.state not in STEADY_STATES or service.retain_ip or is_busy:
        return None
    least = min((allocations.on_host.get(each, 0) for each in members), default=0)
    has_zones, seen = any(host.zone for host in members.values()), set[int]()
    for row in rows:
        host, unit = members.get(row.host_id or 0), allocations.unit_of(row)
        if host is None or host.id in seen or row.id in done or row.sidekick or row.desired != "running":
            continue
        if why_unit_pinned(jobs, service, unit) is not None:
            continue
        of_service, containers, _ = fullness(row)
        is_lightest = not has_zones and of_service == 1 and containers - len(unit) <= least
        if is_lightest or len(seen) == MAX_SOURCES:
            return None
        seen.add(host.id)
        yield
        with without_containers(allocations, unit):
            search = scheduler.search_for(service)
            best = next(search.fitting(), None)
            if best is None or best is host or search.against(host) or (to is not None and best.id not in to):
                continue
            # Preferences do not count: two services that prefer different neighbours could chase each other.
            if search.score_of(best).shares < search.score_of(host).shares:
                return Move(row, best, compare(search, best, host, "other "))
    return None


def _is_ready(host: Host) -> bool:
    return host.removed is None and host.state == "active" and host.up and is_engine_responsive(host)


def plan_balance(plan: PlanBuilder) -> Steps[None]:
    """Add commands to `plan` that move containers of services with BALANCE_LABEL onto new or returned hosts."""
    hosts = [host for host in plan.state.hosts.values() if _is_fresh(host, plan.now)]
    if not hosts:
        return
    fresh, environments = {host.id for host in hosts}, {host.environment_id for host in hosts}
    services = [
        row
        for row in plan.state.services.values()
        if row.environment_id in environments and row.launch.labels.get(BALANCE_LABEL, "").lower() in ("yes", "true")
    ]
    services = plan.rng.sample(services, min(len(services), SERVICES_PER_PLAN))
    yield
    for move in (yield from find_moves(plan.state, plan.allocations, services, limit=MOVES_PER_PLAN, to=fresh)):
        plan.emit(MoveContainer(id=move.container.id, host_id=move.to.id))


def _is_fresh(host: Host, now: int) -> bool:
    return _is_ready(host) and host.since is not None and STEADY_MS <= now - host.since < RECENT_MS
