"""Dry run of a volume migration: checks that the scheduler would place all its containers on the target host.

It can run on any host, and uses the state as the migration would leave it.
"""

from random import Random

from msgspec.structs import replace

from node.commands import AddContainer
from node.model import Host, RefusedError, State
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.services.steps import fill_slots
from node.state.rescued_pins import repinned_services
from node.state.resources.allocations import Allocations
from node.state.rules.affinity import allows_host
from node.state.units import launches_of
from node.state.volumes.migration_groups import (
    MigrationGroup,
    after_move,
    check_hosts,
    check_movable,
    replaced_units,
)
from node.state.volumes.standbys import carrying_stack
from node.steps import Steps


def check_arrival(state: State, source: Host, target: Host, group: MigrationGroup) -> Steps[None]:
    """Raise RefusedError unless `group` can migrate from `source` now, and all its containers would start on `target`.

    This is a generator that yields to let other tasks run; the caller must exhaust it.
    """
    check_hosts(state, source, target, group)
    check_movable(
        group, state.services, state.settings, takes_pins=bool(carrying_stack(state, source, target, group.volumes))
    )
    repinned = {row.id: row for row in repinned_services(state, source, target) if row.id in group.service_ids}
    state = replace(state, services=state.services | repinned)
    for service in (state.services[each] for each in group.service_ids):  # Also those that have no container now.
        launches = launches_of(service.launch, service.sidekicks)
        if not all(allows_host(each.labels, target.rule_labels) for each in launches):
            message = f"{service.name} would not start on {target.name}: its host rules exclude that host"
            raise RefusedError("Conflict", message, "hostId")
    units = replaced_units(group)
    allocations, moving = Allocations((), with_neighbours=True), {row.id for row in group.rows}
    for row in state.containers.values():
        if row.id not in moving and row.environment_id == source.environment_id:
            allocations.add(row)
            yield
    emptied, filled, volumes = after_move(state, source, target, group)
    hosts, moved = {source.id: emptied, target.id: filled}, {row.id: row for row in volumes}
    state = replace(state, hosts=state.hosts | hosts, volumes=state.volumes | moved)
    plan = PlanBuilder(state, state.last_at, Random(0), allocations)
    for first, *_ in (unit for unit in units if unit[0].desired != "removed"):
        service = state.services[first.service_id or 0]
        why = yield from fill_slots(plan, service, 1)
        last = plan.commands[-1] if plan.commands else None
        if why is None and (not isinstance(last, AddContainer) or last.placement.host_id != target.id):
            why = "it has volumes of the same name on other hosts, and would start there"
        if why is not None:
            raise RefusedError("Conflict", f"{service.name} would not start on {target.name}: {why}", "hostId")
