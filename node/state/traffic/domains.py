"""The domains of an environment, and the rules that they are for its built-in balancer."""

from collections.abc import Iterator

from node.model import Domain, PortRule, Service, State

HTTP_PORT, HTTPS_PORT = 80, 443


def domains_of(state: State, environment_id: int) -> Iterator[tuple[Domain, Service]]:
    """Yield each published domain with its service."""
    for row in state.services.values():
        if row.domains and row.environment_id == environment_id and row.removed is None:
            yield from ((domain, row) for domain in row.domains)


def domain_rules(state: State, environment_id: int) -> tuple[PortRule, ...]:
    """Return a rule for each domain; the built-in balancer redirects plain HTTP to them."""
    return tuple(
        PortRule(
            protocol="https",
            source_port=HTTPS_PORT,
            hostname=domain.name,
            path=domain.path,
            service_id=row.id,
            target_port=domain.port,
        )
        for domain, row in domains_of(state, environment_id)
    )
