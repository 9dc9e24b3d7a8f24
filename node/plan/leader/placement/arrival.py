"""Whether the containers of volumes that move will all get a place on the target: the scheduler tries it beforehand.

It runs on any host, on the state as the move would leave it.
"""

from random import Random

from msgspec.structs import replace

from node.commands import AddContainer
from node.model import Host, RefusedError, State
from node.plan.leader.builder import PlanBuilder, Steps
from node.plan.leader.services.steps import fill
from node.state import Allocations
from node.state.resources.migration_groups import (
    Cargo,
    after_move,
    cargoes_on,
    check_movable,
    check_target,
    replaced_units,
)


def find_cargoes(state: State, source: Host) -> list[Cargo]:
    """Return the volumes of a host, in the groups in which they move."""
    rows = (row for row in state.containers.values() if row.host_id == source.id and row.removed is None)
    return cargoes_on(source, rows, state.services)


def check_arrival(state: State, source: Host, target: Host, cargo: Cargo) -> Steps[None]:
    """Raise RefusedError unless the move can be made now, and each container would start on the target."""
    check_movable(cargo, state.services, state.settings)
    units = replaced_units(cargo)
    allocations, gone = Allocations((), with_neighbours=True), {row.id for row in cargo.rows}
    for row in state.containers.values():
        if row.id not in gone and row.environment_id == source.environment_id:
            allocations.add(row)
            yield
    check_target(source, target, cargo, allocations.rows_on_host[target.id].values())
    hosts = {host.id: host for host in after_move(source, target, cargo, state.last_at)}
    plan = PlanBuilder(replace(state, hosts=state.hosts | hosts), state.last_at, Random(0), allocations)
    for first, *_ in (unit for unit in units if unit[0].desired != "removed"):
        service = state.services[first.service_id or 0]
        why = yield from fill(plan, service, 1)
        last = plan.commands[-1] if plan.commands else None
        if why is None and (not isinstance(last, AddContainer) or last.placement.host_id != target.id):
            why = "it has volumes of the same name on other hosts, and would start there"
        if why is not None:
            raise RefusedError("Conflict", f"{service.name} would not start on {target.name}: {why}", "hostId")
