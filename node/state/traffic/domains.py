"""Parsing and listing of domains (host names published with HTTPS), and their rules for the built-in balancer."""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from hashlib import sha256
from typing import Any, Literal

import msgspec

from node.model import NO_OPTIONS, Domain, DomainOptions, LaunchConfig, PortRule, Service, State
from node.model.casing import lowercase
from node.state.resources.domain_claims import is_leaving
from node.state.rules.domains import MAX_NAME, find_domain_fault, route_of, single_port, wildcard_over
from node.state.traffic.traefik import is_traefik, read_labels

DomainSource = Literal["field", "label", "api"]
"""Where a service requests a domain: in its `domains` field, or in Traefik labels; `api` is Corral's own."""
DomainRequest = tuple[LaunchConfig, tuple[Domain, ...]]
"""Both sources of a service's domains: its launch config with the labels, and its field `domains`."""

HTTP_PORT, HTTPS_PORT = 80, 443
BUILT_IN_STACK, BUILT_IN_SERVICE = "corral-domains", "balancer"
"""The stack and service names of the built-in balancer, which serves all domains of an environment."""
_RESTRICTIONS = ("allow", "basic_auth", "rate_limit")
_TEXT = re.compile(r"(?P<name>[^:/]+)(?::(?P<port>[0-9]{1,5}))?(?P<path>/.*)?")
_AMBIGUOUS = frozenset("\u00df\u1e9e\u03c2\u200c\u200d")
"""Characters that Python's IDNA of 2003 encodes otherwise than today's browsers."""


def parse_domain(text: str, launch: LaunchConfig | None = None) -> Domain:
    """Parse `name[:port][/path]`, where the port is the container's; raise ValueError if it is invalid.

    The port defaults to the TCP port of `launch` if that exposes or publishes exactly one, and otherwise to 80.
    """
    found = _TEXT.fullmatch(text)
    if found is None:
        raise ValueError(f"expected NAME[:PORT][/PATH] as a domain, such as shop.example.com:8000, got {text[:80]!a}")
    port = int(found["port"] or (launch and single_port(launch)) or HTTP_PORT)
    path = "" if found["path"] in (None, "/") else found["path"]
    domain = Domain(name=lowercase(name_to_ascii(found["name"])).removesuffix("."), port=port, path=path)
    if (fault := find_domain_fault(domain)) is not None:
        raise ValueError(fault)
    return domain


def name_to_ascii(name: str) -> str:
    """Encode an international name with IDNA, or raise ValueError. Not for command handlers: Pythons differ in it."""
    if name.isascii() or len(name) > MAX_NAME:
        return name
    with suppress(UnicodeError):
        if _AMBIGUOUS.isdisjoint(name):
            return name.encode("idna").decode()
    raise ValueError(f"write {name[:80]!a} in the form with xn--, as its registrar shows it")


def format_domain(domain: Domain) -> str:
    """Format a domain as `name:port[/path]`. The port is always included, so parsing needs no launch config."""
    return f"{domain.name}:{domain.port}{domain.path}"


def domain_url(domain: Domain) -> str:
    """Return the URL at which visitors open a domain."""
    return f"{'http' if domain.options.plain_http else 'https'}://{domain.name}{domain.path}"


def format_options(domains: Iterable[Domain]) -> dict[str, dict[str, Any]]:
    """Return the API field `domainOptions`: the options that are set, by `name[/path]`."""
    found = {each.name + each.path: each.options for each in domains if each.options != NO_OPTIONS}
    return msgspec.json.decode(msgspec.json.encode(found), type=dict[str, dict[str, Any]])


def without_hashes(domain: Domain) -> Domain:
    """Return a domain with fingerprints for its password hashes. They lack the salt, so they confirm no guess."""
    users = tuple(
        f"{each.partition(':')[0]}:hidden-{sha256(each.encode()).hexdigest()[:12]}" if "$" in each else each
        for each in domain.options.basic_auth
    )
    return domain.with_options(msgspec.structs.replace(domain.options, basic_auth=users))


def with_options(domains: Iterable[Domain], options: Mapping[str, Any]) -> tuple[Domain, ...]:
    """Return `domains` with their entries of the API field `domainOptions`; raise ValueError if that is invalid."""
    found = {
        route_of(parse_domain(key)): {name: value for name, value in (own or {}).items() if value and name != "type"}
        for key, own in options.items()
    }
    if len(found) < len(options):
        raise ValueError("a domain has options under two spellings: keep one")
    return tuple(each.with_options(msgspec.convert(found.get(route_of(each), {}), DomainOptions)) for each in domains)


def restrictions_of(options: DomainOptions) -> list[str]:
    """Return the names of the options that keep visitors out."""
    return [key for key in _RESTRICTIONS if getattr(options, key)]


def lifted_restrictions(
    before: Iterable[DomainRequest], after: Iterable[DomainRequest], *, or_widened: bool = False
) -> list[str]:
    """Describe the restrictions that requests no longer meet after a change of a stack, as `allow of a.example/x`.

    The requests of a removed path go to a shorter one, and a new path takes requests from a shorter one. The same
    goes for a name and the wildcard over it, and for a domain that ends while another begins. With `or_widened`, a
    list that gains an entry counts too.
    """
    old, new = _options_by_name(before), _options_by_name(after)
    found = []
    routes = {(name, path) for names in (old, new) for name, paths in names.items() for path in paths}
    added = {
        route: own for route in sorted(routes) if not _options_at(old, *route) and (own := _options_at(new, *route))
    }
    for name, path in sorted(routes):
        one, other = (_options_at(names, name, path) for names in (old, new))
        successor = ""
        if one and not other and added:
            route, other = max(added.items(), key=lambda each: len(restrictions_of(each[1])))
            successor = f", which {''.join(route)} replaces"
        pairs = {key: (getattr(one, key), getattr(other, key)) for key in _RESTRICTIONS if one and other}
        widened = [key for key, (was, now) in pairs.items() if or_widened and key != "rate_limit" and {*now} - {*was}]
        if lost := [key for key, (was, now) in pairs.items() if was and (not now or key in widened)]:
            found.append(f"{' and '.join(lost)} of {name}{path}{successor}")
    return found


def _options_at(names: Mapping[str, Mapping[str, DomainOptions]], name: str, path: str) -> DomainOptions | None:
    paths = names.get(name) or names.get(wildcard_over(name), {})
    prefixes = (path[:length] for length in range(len(path), -1, -1))
    return next((paths[each] for each in prefixes if each in paths), None)


def _options_by_name(requests: Iterable[DomainRequest]) -> dict[str, dict[str, DomainOptions]]:
    """Return the options of the requested domains by name, and then by path."""
    labelled, declared = list[Domain](), list[Domain]()
    for launch, domains in requests:
        labelled += read_labels(launch).domains
        declared += domains
    found: dict[str, dict[str, DomainOptions]] = {}
    for each in (*labelled, *declared):
        name, path = route_of(each)
        found.setdefault(name, {})[path] = each.options
    return found


def is_built_in_balancer(row: Service) -> bool:
    return row.balancer is not None and row.balancer.is_built_in


def environments_with_traefik(state: State) -> set[int]:
    """Return the ids of the environments that have their own Traefik, which reads the Traefik labels itself.

    A stopped Traefik counts, since it may be back soon. A Traefik created by a user with the role `restricted` does not
    count, or that user could turn off the domains of stacks that they may not change.
    """
    alone = (row for row in state.containers.values() if row.service_id is None and row.desired != "removed")
    services = (row for row in state.services.values() if not is_leaving(row))
    found = (row for rows in (alone, services) for row in rows if is_traefik(row.launch))
    return {row.environment_id for row in found if not row.is_confined}


def published_domains(state: State) -> list[tuple[Domain, Service, DomainSource]]:
    """Return (domain, service, source) for the domains of all environments.

    A domain from labels is left out if a `domains` field in its environment has the same name and path, or if the
    environment has its own Traefik.
    """
    rows = [row for row in state.services.values() if (row.domains or row.label_domains) and not is_leaving(row)]
    found: list[tuple[Domain, Service, DomainSource]] = [(each, row, "field") for row in rows for each in row.domains]
    if labelled := [row for row in rows if row.label_domains]:
        taken = {(row.environment_id, route_of(each)) for each, row, _ in found}
        with_traefik = environments_with_traefik(state)
        found += [
            (each, row, "label")
            for row in labelled
            if row.environment_id not in with_traefik
            for each in row.label_domains
            if (row.environment_id, route_of(each)) not in taken
        ]
    return found


def domains_of(state: State, environment_id: int) -> Iterator[tuple[Domain, Service]]:
    """Yield (domain, service) for each domain that an environment publishes.

    A domain occurs more than once if several services of a stack request it with Traefik labels.
    """
    return ((domain, row) for domain, row, _ in published_domains(state) if row.environment_id == environment_id)


def api_domains(state: State) -> dict[int, str]:
    """Return the names under which Corral's own API and pages are published, by environment id."""
    return {row.id: row.api_domain for row in state.environments.values() if row.api_domain and row.removed is None}


def backend_service_ids(row: Service) -> tuple[int, ...]:
    """Return the ids of the services behind a service's domains: itself, and its successor during an upgrade."""
    return (row.id,) if row.succession is None else (row.id, row.succession.service_id)


def domain_rules(state: State, environment_id: int) -> tuple[PortRule, ...]:
    """Return the built-in balancer's HTTPS routing rules: one for each domain and each service behind it.

    There are no rules for plain HTTP, which the balancer redirects to HTTPS or routes in the same way.
    """
    rules = (
        PortRule(
            protocol="https",
            source_port=HTTPS_PORT,
            hostname=domain.name,
            path=domain.path,
            service_id=service_id,
            target_port=domain.port,
        )
        for domain, row in domains_of(state, environment_id)
        for service_id in backend_service_ids(row)
    )
    return tuple(dict.fromkeys(rules))
