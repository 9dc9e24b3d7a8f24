"""Computes the API status of domains: whether requests reach the service, and which Traefik labels have no effect.

A domain is a host name, perhaps with a path, under which the environment's built-in load balancer publishes a service.
Corral also reads domains from Traefik's labels, unless the environment runs Traefik itself.
"""

from collections import Counter
from collections.abc import Generator, Mapping
from hashlib import blake2b
from typing import Literal

import msgspec

from node.api.calls.call import Call
from node.api.calls.ids import format_id
from node.api.derived.conditions import container_condition, describe_failure, service_condition
from node.api.derived.index import Index
from node.capabilities.balancers.plan.status import LASTING_PROBLEM
from node.model import Certificate, Domain, DomainCertificate, Service
from node.state.resources.domain_claims import is_leaving
from node.state.rules.domains import route_of, single_port, why_unreachable
from node.state.service_kinds import runs_containers
from node.state.service_states import STATE_TRAITS
from node.state.traffic.certificates import uploaded_certificates
from node.state.traffic.domains import (
    BUILT_IN_SERVICE,
    BUILT_IN_STACK,
    DomainSource,
    api_domains,
    backend_service_ids,
    environments_with_traefik,
    is_built_in_balancer,
    published_domains,
)
from node.state.traffic.traefik import read_labels

DomainState = Literal["active", "activating", "degraded", "inactive"]
"""Whether requests for a domain reach its service.

`active`: the balancer and the service are ready.  `activating`: the balancer does not exist yet, or the balancer or the
service is still changing and not ready.  `degraded`: one of the two has no ready container for another reason, or the
balancer has trouble on some host.  `inactive`: the balancer or the service is stopped.
"""
_BALANCER = f"{BUILT_IN_STACK}/{BUILT_IN_SERVICE}"


class DomainRow(msgspec.Struct, frozen=True):
    """A domain of one service."""

    id: str
    domain: Domain
    service: Service
    source: DomainSource
    """Whether the domain comes from the service's field `domains` or from its Traefik labels."""

    @property
    def route(self) -> tuple[int, str, str]:
        return self.service.environment_id, *route_of(self.domain)


class DomainRows(msgspec.Struct, frozen=True):
    """All domains of a state by id, with the balancers and certificates that their status depends on."""

    rows: Mapping[str, DomainRow] = {}
    balancers: Mapping[int, Service] = {}
    """The built-in balancers, by environment id."""
    certificates: Mapping[tuple[int, str], DomainCertificate] = {}
    """The certificates, by environment id and domain name."""
    uploaded: Mapping[tuple[int, str], Certificate] = {}
    """The certificates that domains have as an option, with the same keys."""
    conflicts: frozenset[tuple[int, str, str]] = frozenset()
    """The environment id, name and path of each route that services share with different options."""


def domain_rows(index: Index) -> Generator[None, None, DomainRows]:
    """Collect all published domains of the state; yields now and then, so that other tasks can run."""
    state, rows = index.state, {}
    for domain, service, source in published_domains(state):
        digest = blake2b(f"{domain.name}{domain.path}".encode(), digest_size=6).hexdigest()
        row = DomainRow(f"{format_id('service', service.id)}-{digest}", domain, service, source)
        rows[row.id] = row
        if len(rows) % 500 == 0:
            yield
    if not rows and not api_domains(state):
        return DomainRows()
    balancers = {
        row.environment_id: row for row in state.services.values() if is_built_in_balancer(row) and not is_leaving(row)
    }
    for environment_id, name in api_domains(state).items():
        if balancer := balancers.get(environment_id):
            row = DomainRow(f"{format_id('service', balancer.id)}-api", Domain(name=name), balancer, "api")
            rows[row.id] = row
    ordered = {(row.environment_id, row.name): row for row in state.domain_certificates.values()}
    environments = {row.service.environment_id for row in rows.values() if row.domain.options.certificate}
    uploaded = {(each, name): row for each in environments for name, row in uploaded_certificates(state, each).items()}
    variants = {(row.route, row.domain.options) for row in rows.values()}
    conflicts = frozenset(route for route, count in Counter(route for route, _ in variants).items() if count > 1)
    return DomainRows(rows, balancers, ordered, uploaded, conflicts)


def describe_domain(call: Call, row: DomainRow) -> tuple[DomainState, str | None]:
    """Return a domain's state and the reason; the balancer is checked first, then the containers behind it."""
    if row.route in call.index.found(domain_rows).conflicts:
        return "degraded", "it is closed, since its services have different options: give them the same middlewares"
    balancer = call.index.found(domain_rows).balancers.get(row.service.environment_id)
    if balancer is None:
        return "activating", f"the balancer {_BALANCER} is not there yet"
    if not STATE_TRAITS[balancer.state].runs:
        return "inactive", f"the balancer is stopped: `node service start {_BALANCER}`"
    trouble = _container_trouble(call, balancer) or describe_failure(call, balancer) or balancer.message
    if not _serves(call, balancer):
        return _not_ready(
            call, balancer
        ), f"the balancer {_BALANCER} is ready on no host{f': {trouble}' if trouble else ''}"
    if row.source == "api" and call.state.cluster.open_access:
        return "inactive", "access control is off: `node access-control enable`"
    service, is_redirect = row.service, bool(row.domain.options.redirect)
    if not is_redirect and not STATE_TRAITS[service.state].runs:
        return "inactive", f"service {service.name} is stopped"
    if not is_redirect and runs_containers(service) and not _is_served(call, service):
        why = describe_failure(call, service) or service.message
        return _not_ready(call, service), f"no container of {service.name} is ready{f': {why}' if why else ''}"
    if trouble:
        return "degraded", f"not served on every host: {trouble}"
    port = single_port(service.launch)
    is_other = not is_redirect and port not in (None, row.domain.port)
    return "active", f"{service.name} exposes port {port}: does it listen on {row.domain.port}?" if is_other else None


def _container_trouble(call: Call, balancer: Service) -> str | None:
    """Return a balancer container's error with its host, such as a port in use or a refused configuration."""
    for row in call.index.containers_of_service.get(balancer.id, ()):
        condition = container_condition(call, row) if row.seen.message else None
        is_misconfigured = condition == "ok" and (row.seen.message or "").startswith(LASTING_PROBLEM)
        if row.host_id is not None and (condition == "failed" or is_misconfigured):
            return f"on {call.state.hosts[row.host_id].name}: {row.seen.message}"
    return None


def _not_ready(call: Call, service: Service) -> DomainState:
    return "activating" if service_condition(call, service) == "changing" else "degraded"


def _is_served(call: Call, service: Service) -> bool:
    """Return whether a container is ready to serve; those that a selector adopts are assumed to be."""
    services = filter(None, map(call.state.services.get, backend_service_ids(service)))
    return bool(service.selector_container) or any(_serves(call, each) for each in services)


def _serves(call: Call, service: Service) -> bool:
    rows = call.index.containers_of_service.get(service.id, ())
    return any(not each.sidekick and container_condition(call, each) == "ok" for each in rows)


def _with_traefik(index: Index) -> Generator[None, None, set[int]]:
    yield
    return environments_with_traefik(index.state)


def label_warnings(call: Call, row: Service) -> list[str]:
    """Return warnings about those Traefik labels of the service `row` that Corral does not honour.

    The list is empty if the environment runs Traefik itself, because Corral then leaves the labels to Traefik.
    """
    asked = read_labels(row.launch)
    if (
        not (asked.domains or asked.warnings)
        or is_leaving(row)
        or row.environment_id in call.index.found(_with_traefik)
    ):
        return []
    if why := why_unreachable(row):
        return [f"Traefik's labels are not published: {why}"]
    refused = "is not published: another stack has it, or there are too many domains or users; see `node domain ls`"
    # A migrated service's labels are not read again until it changes.
    unread = {each.name for each in asked.domains if each not in row.label_domains} - {*row.refused_names}
    later = "is not published: for its middlewares, upgrade the service"
    waiting = [f"{name} {later}" for name in sorted(unread) if row.kind == "service"]
    return [*asked.warnings, *(f"{name} {refused}" for name in row.refused_names), *waiting]
