"""Global services: one container on each host that the service's rules allow, whatever its scale."""

from node.commands import SetContainerDesired
from node.model import Container, Service
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.placement.rules import ServiceRules
from node.plan.leader.services.steps import removal
from node.state.tables.drains import is_past_drain_deadline
from node.state.volumes.needs import VolumeUnit, has_local_data


def keep_on_each_host(plan: PlanBuilder, service: Service, rows: list[Container]) -> tuple[int, list[Container]]:
    """Plan the removal of a global service's misplaced containers, and work out how many containers it needs.

    `rows` are the service's containers. Removals are added to `plan` for duplicates on a host (except during an
    upgrade), and for containers on hosts that the service's host rules now exclude. Nothing is created.

    Return the number of hosts that should run a container, and the containers that count toward that number. The caller
    scales the service to that number.

    Containers on hosts that are lost (`PlanBuilder.is_lost`), or drained past their deadline, do not count, since they
    return with their host. A finishing upgrade or a rollback still removes or starts them here. A deactivated host
    keeps its container but gets no new one. The same holds for a host that fails a container affinity rule, since the
    other containers come and go.
    """
    rules = ServiceRules(plan.state, plan.allocations, service)
    counting, hosts = list[Container](), set[int]()
    for row in rows:
        host = None if row.host_id is None else plan.state.hosts[row.host_id]
        if host is None:
            continue
        if plan.is_lost(row) or is_past_drain_deadline(host):
            _end_upgrade(plan, service, row)
            continue
        if row.desired != "removed" and not rules.may_stay(host) and not _has_no_successor(plan, service, row):
            plan.emit(removal(row, f"the rules of {service.name} exclude {host.name}"))
            continue
        if row.desired != "removed" and host.id in hosts and service.upgrade is None:
            plan.emit(removal(row, f"{service.name} is global and has another container on {host.name}"))
            continue
        counting.append(row)
        if row.desired != "removed":
            hosts.add(host.id)
    for host in plan.scheduler.members(service.environment_id):
        if rules.may_start(host):
            hosts.add(host.id)
    return len(hosts), counting


def depends_on_neighbours(plan: PlanBuilder, service: Service) -> bool:
    """Whether the service has a mandatory affinity or anti-affinity rule about other containers."""
    return ServiceRules(plan.state, plan.allocations, service).depend_on_neighbours


def _has_no_successor(plan: PlanBuilder, service: Service, row: Container) -> bool:
    """Whether a unit with data keeps serving, because the rules of an upgrade exclude all hosts with that data."""
    if service.upgrade is None or not any(map(has_local_data, plan.allocations.unit_of(row))):
        return False
    unit = VolumeUnit.of(plan.state, service)
    hosts = [host.id for host in plan.scheduler.members(service.environment_id) if host.up and unit.allows(host)]
    restrictions = plan.scheduler.volumes.binder(unit).restrictions()
    return not service.upgrade.made(row.create_index) and not all(any(map(each.allows, hosts)) for each in restrictions)


def _end_upgrade(plan: PlanBuilder, service: Service, row: Container) -> None:
    """Decide what a host that is down will run when it returns: the upgrade or rollback may be over by then."""
    if service.upgrade is None or row.desired == "removed":
        return
    is_new = service.upgrade.made(row.create_index)
    if service.state == "finishing-upgrade" and not is_new:
        plan.emit(removal(row, f"the upgrade of {service.name} is finished"))
    elif service.state == "rolling-back" and is_new:
        plan.emit(removal(row, f"{service.name} is rolled back"))
    elif service.state == "rolling-back" and row.desired == "stopped" and row.starts_by_itself:
        plan.emit(SetContainerDesired(id=row.id, desired="running", why=f"{service.name} is rolled back"))
