"""Dry run of a volume migration: checks that the scheduler would place all its containers on the target host.

It can run on any host, and uses the state as the migration would leave it.
"""

from random import Random

from msgspec.structs import replace

from node.commands import AddContainer
from node.model import Host, RefusedError, State
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.services.steps import fill_slots
from node.state import Allocations
from node.state.resources.migration_groups import (
    MigrationGroup,
    after_move,
    check_movable,
    check_target,
    migration_groups_on,
    replaced_units,
)
from node.state.resources.volume_copies import inherit_users
from node.state.rules.affinity import allows_host
from node.state.rules.trackable_data import untracked_data_of
from node.state.units import launches_of
from node.steps import Steps


def find_migration_groups(state: State, source: Host) -> list[MigrationGroup]:
    """Return the volumes and containers of `source`, split into groups that must migrate together."""
    rows = (row for row in state.containers.values() if row.host_id == source.id and row.removed is None)
    return migration_groups_on(source, rows, state.services)


def _check_all_data_moves(state: State, group: MigrationGroup) -> None:
    for service in (state.services[each] for each in group.service_ids):
        if data := untracked_data_of(service, (row for row in group.rows if row.service_id == service.id)):
            raise RefusedError("Conflict", f"{data.describe(service.name)}: {data.advice}")


def check_arrival(state: State, source: Host, target: Host, group: MigrationGroup) -> Steps[None]:
    """Raise RefusedError unless `group` can migrate from `source` now, and all its containers would start on `target`.

    This is a generator that yields to let other tasks run; the caller must exhaust it.
    """
    check_movable(group, state.services, state.settings)
    _check_all_data_moves(state, group)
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
    check_target(source, target, group, allocations.rows_on_host[target.id].values())
    emptied, filled = after_move(source, target, group, state.last_at)
    hosts = {source.id: emptied, target.id: inherit_users(state, filled, source, group.rows, group.volumes)}
    plan = PlanBuilder(replace(state, hosts=state.hosts | hosts), state.last_at, Random(0), allocations)
    for first, *_ in (unit for unit in units if unit[0].desired != "removed"):
        service = state.services[first.service_id or 0]
        why = yield from fill_slots(plan, service, 1)
        last = plan.commands[-1] if plan.commands else None
        if why is None and (not isinstance(last, AddContainer) or last.placement.host_id != target.id):
            why = "it has volumes of the same name on other hosts, and would start there"
        if why is not None:
            raise RefusedError("Conflict", f"{service.name} would not start on {target.name}: {why}", "hostId")
