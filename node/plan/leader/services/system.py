"""Plans the services in which Corral runs Kubernetes' own components. Each has one container, on a fixed host."""

from node.commands import Placement, SetContainerDesired
from node.model import Container, Service
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.services.steps import add_unit, find_problem, has_settled, removal, set_status


def plan_system_service(plan: PlanBuilder, service: Service, rows: list[Container]) -> None:
    """Add commands to `plan` that keep the service's container running with the current configuration.

    `rows` are its existing containers. An outdated container is removed before its replacement is created, since both
    use the same ports and files.
    """
    host = plan.state.hosts[service.launch.requested_host_id or 0]
    for row in rows:
        if row.desired != "removed" and row.launch != service.launch:
            plan.emit(removal(row, f"{service.name} has changed"))
        elif row.desired == "stopped":
            plan.emit(SetContainerDesired(id=row.id, desired="running", why=f"Kubernetes needs {service.name}"))
    if not rows and host.up:
        add_unit(plan, service, 1, Placement(host_id=host.id, address=None), f"Kubernetes needs {service.name}")
    runs = bool(rows) and all(has_settled(plan, row) for row in rows)
    set_status(plan, service, "active" if runs else service.state, find_problem(plan, rows))
