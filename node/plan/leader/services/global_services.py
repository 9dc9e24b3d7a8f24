"""Global services: one container on each host that the service's rules allow, whatever its scale."""

from node.commands import SetContainerDesired
from node.model import Container, Host, Service
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.placement.filters import Filter, host_filters
from node.plan.leader.placement.rules import ContainerAffinity, HostLabels, affinity_rules
from node.plan.leader.services.steps import removal
from node.state.tables.drains import is_past_drain_deadline
from node.state.units import launches_of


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
    host_rules, container_rules = _rules_of(plan, service)

    def is_allowed(host: Host, rules: list[Filter]) -> bool:
        return all(rule.excludes(plan.allocations, host) is None for rule in rules)

    counting, hosts = list[Container](), set[int]()
    for row in rows:
        host = None if row.host_id is None else plan.state.hosts[row.host_id]
        if host is None:
            continue
        if plan.is_lost(row) or is_past_drain_deadline(host):
            _end_upgrade(plan, service, row)
            continue
        if row.desired != "removed" and not is_allowed(host, host_rules):
            plan.emit(removal(row, f"the rules of {service.name} exclude {host.name}"))
            continue
        if row.desired != "removed" and host.id in hosts and service.upgrade is None:
            plan.emit(removal(row, f"{service.name} is global and has another container on {host.name}"))
            continue
        counting.append(row)
        if row.desired != "removed":
            hosts.add(host.id)
    for host in plan.scheduler.members(service.environment_id):
        if host.state == "active" and host.up and is_allowed(host, host_rules + container_rules):
            hosts.add(host.id)
    return len(hosts), counting


def depends_on_neighbours(plan: PlanBuilder, service: Service) -> bool:
    """Whether the service has a mandatory affinity or anti-affinity rule about other containers."""
    return bool(_rules_of(plan, service)[1])


def _rules_of(plan: PlanBuilder, service: Service) -> tuple[list[Filter], list[Filter]]:
    """Return what a service and its sidekicks demand of a host, and of the containers there."""
    launches = launches_of(service.launch, service.sidekicks)
    hard = [rule for each in launches for rule in affinity_rules(plan.state, each.labels, service.id)[0]]
    host_rules = [*host_filters(launches), *(rule for rule in hard if isinstance(rule, HostLabels))]
    return host_rules, [rule for rule in hard if isinstance(rule, ContainerAffinity)]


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
