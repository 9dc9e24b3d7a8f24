"""All port rules of a load balancer: its own, and those that its links or its environment's domains stand for."""

from node.model import PortRule, Service, State
from node.state.traffic.domains import domain_rules


def port_rules(state: State, service: Service) -> tuple[PortRule, ...]:
    """Return the rules of a balancer, in no particular order."""
    if service.balancer is None:
        return ()
    if service.balancer.is_built_in:
        return domain_rules(state, service.environment_id)
    return service.balancer.port_rules
