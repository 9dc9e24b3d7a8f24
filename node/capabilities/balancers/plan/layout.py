"""Plans the layout of a load balancer: its listeners, the order of their routes, and its backends.

The layout is everything whose change needs an HAProxy reload, so it excludes the target containers. User input is
validated again here, whatever the state has accepted: a rule with an invalid name is skipped. Pure.
"""

import hashlib
import re
from collections.abc import Iterable, Iterator
from urllib.parse import unquote_to_bytes

import msgspec
from msgspec.structs import replace

from dns.zone import NAMESERVER_ADDRESS
from node.capabilities.balancers.plan.targets import (
    BalancerTargets,
    ContainerServer,
    ExternalServer,
    TargetFinder,
    TargetSource,
    share_servers,
)
from node.model import NO_OPTIONS, BalancerConfig, Domain, DomainOptions, PortRule, Service, State, Stickiness
from node.state.resources.ports import LAST_PORT
from node.state.resources.published import METADATA_PORT
from node.state.rules.domains import find_domain_fault, is_wildcard, wildcard_over
from node.state.traffic.certificates import ServedCertificate, challenge_thumbprint, served_certificates
from node.state.traffic.domains import HTTP_PORT, HTTPS_PORT, api_domains, domains_of
from node.state.traffic.port_rules import port_rules
from node.state.traffic.proxies import TrustedProxies, gateway_addresses, trusted_proxies

HEALTH_PORT = 42
"""The port on which HAProxy answers health checks of itself; no rule may listen on it."""
TO_HTTPS, UNKNOWN_NAME = "to_https", "unknown_name"
"""The names of two backends without servers: one redirects to HTTPS, the other answers unknown hosts with 404."""
CLOSED = "closed"
"""The name of the backend that refuses the requests of a route whose options are ambiguous or invalid."""
API_BACKEND = "corral_api"
"""The name of the backend that leads to this host's daemon."""
_HOSTNAME = re.compile(r"(\*?[a-z0-9_.-]+|[a-z0-9_.-]+\*)?")
_SEPARATORS = re.compile(r"([/\\]|;[^/]*)+")


class HostRoute(msgspec.Struct, frozen=True):
    """Routes requests for a host name and a path prefix to a backend; an empty name or path matches any."""

    hostname: str
    path: str
    """The path prefix, normalized by `comparable_path`."""
    backend: str
    priority: int = 0
    """Routes with a positive priority are tried first, lowest number first; 0 orders a route by specificity."""
    is_one_label: bool = False
    """Whether the `*` in `hostname` stands for exactly one label, instead of any text."""


class Frontend(msgspec.Struct, frozen=True):
    """A port of the balancer."""

    port: int
    is_http: bool
    ends_tls: bool
    """Whether the balancer terminates TLS on this port."""
    routes: tuple[HostRoute, ...]
    """The routes in the order in which they are tried; the first match wins."""


class Backend(msgspec.Struct, frozen=True):
    """Targets that share the requests of a route."""

    name: str
    is_http: bool
    sources: tuple[TargetSource, ...]
    """The services or label selectors, each with a port, whose containers get the requests."""
    external: tuple[ExternalServer, ...] = ()
    """The targets outside the cluster."""
    domain: Domain | None = None
    """The domain whose options this backend enforces; None for a backend that routes without options share."""
    guarded_paths: tuple[str, ...] = ()
    """The other paths of its host name that have an allow list or a login, normalized by `comparable_path`."""

    @property
    def options(self) -> DomainOptions:
        return NO_OPTIONS if self.domain is None else self.domain.options


class BalancerLayout(msgspec.Struct, frozen=True, kw_only=True):
    """All of a balancer's configuration but the containers that are its targets."""

    listeners: tuple[Frontend, ...] = ()
    backends: tuple[Backend, ...] = ()
    certificates: tuple[ServedCertificate, ...] = ()
    stickiness: Stickiness | None = None
    cookie_key: str = ""
    """HAProxy's `dynamic-cookie-key`. It is equal on all hosts, so a sticky cookie selects the same target on each."""
    custom_global: str = ""
    """The user's own lines for HAProxy's `global` section; `custom_defaults` has those for `defaults`."""
    custom_defaults: str = ""
    is_built_in: bool = False
    """Whether this is the balancer that Corral itself runs on every host, to serve domains over HTTPS."""
    thumbprint: str = ""
    """The ACME account thumbprint with which the built-in balancer answers HTTP challenges."""
    health_port: int = HEALTH_PORT
    has_ipv6: bool = False
    """Whether the listeners also accept IPv6 connections."""
    header_proxies: tuple[str, ...] = ()
    """The address ranges whose X-Forwarded-For and X-Forwarded-Proto count."""
    private_proxies: tuple[str, ...] = ()
    """Those of `header_proxies` that may name another proxy as their client."""
    protocol_proxies: tuple[str, ...] = ()
    """The address ranges whose connections begin with the PROXY protocol."""
    gateways: tuple[str, ...] = ()
    """The addresses of the overlay's bridges; empty if no rule needs them, so that a new host causes no reload."""


def plan_layout(state: State, service: Service, finder: TargetFinder) -> BalancerLayout:
    """Return the layout of a balancer."""
    config = service.balancer or BalancerConfig()
    by_port: dict[int, list[PortRule]] = {}
    for rule in filter(_is_usable, port_rules(state, service)):
        by_port.setdefault(rule.source_port, []).append(rule)
    backends: dict[str, Backend] = {}
    listeners = {port: _listener(port, rules, backends) for port, rules in by_port.items()}
    proxies = trusted_proxies(state) if config.is_built_in else TrustedProxies()
    if config.is_built_in:
        domains = (domain for domain, _ in domains_of(state, service.environment_id))
        routes = tuple(
            _with_options(listeners[HTTPS_PORT].routes if HTTPS_PORT in listeners else (), domains, backends)
        )
        # Behind a proxy the port does not tell the scheme, so the backends redirect.
        listeners |= _built_in(routes if proxies.by_header else _plain_routes(routes, backends), routes)
        listeners = {port: _limit_wildcards(each) for port, each in listeners.items()}
    used = {route.backend for each in listeners.values() for route in each.routes}
    ordered = [backends[name] for name in sorted(backends.keys() & used)]
    needs_gateways = any(proxies) or any(each.options.allow for each in ordered)
    external = share_servers([finder.external_servers(each.sources) for each in ordered])
    layout = BalancerLayout(
        listeners=tuple(listeners[port] for port in sorted(listeners)),
        backends=tuple(replace(each, external=found) for each, found in zip(ordered, external, strict=True)),
        certificates=served_certificates(state, service),
        stickiness=config.stickiness,
        cookie_key=digest_of(service.uuid),
        custom_global=config.custom_global,
        custom_defaults=config.custom_defaults,
        is_built_in=config.is_built_in,
        thumbprint=challenge_thumbprint(state, service.environment_id) if config.is_built_in else "",
        header_proxies=tuple(map(str, proxies.by_header)),
        private_proxies=tuple(map(str, proxies.private)),
        protocol_proxies=tuple(map(str, proxies.by_protocol)),
        gateways=tuple(sorted(gateway_addresses(state))) if needs_gateways else (),
    )
    api_domain = api_domains(state).get(service.environment_id)
    return _with_api(layout, api_domain) if api_domain and config.is_built_in else layout


def _with_api(layout: BalancerLayout, name: str) -> BalancerLayout:
    """Send all requests for `name` to this host's daemon, which itself redirects plain HTTP (node.api.api_domain)."""
    backend = Backend(API_BACKEND, True, (), (ExternalServer(NAMESERVER_ADDRESS, METADATA_PORT, send_proxy=True),))
    listeners = (replace(each, routes=(HostRoute(name, "", backend.name), *each.routes)) for each in layout.listeners)
    return replace(layout, listeners=tuple(listeners), backends=(*layout.backends, backend))


def plan_targets(layout: BalancerLayout, finder: TargetFinder) -> BalancerTargets:
    """Return the containers that each backend should forward to now; `layout` may be older than `finder`'s state."""
    servers = share_servers([_servers_of(each, finder) for each in layout.backends])
    return BalancerTargets(
        {each.name: found for each, found in zip(layout.backends, servers, strict=True)},
        frozenset(backend.name for backend in layout.backends if backend.is_http and layout.stickiness is not None),
        finder.lost_addresses,
    )


def _servers_of(backend: Backend, finder: TargetFinder) -> Iterator[ContainerServer]:
    servers, protocol = finder.container_servers(backend.sources), backend.options.protocol
    return servers if protocol == "http" else (replace(each, protocol=protocol) for each in servers)


def digest_of(value: object) -> str:
    """Return a short content hash of a value, for use in names."""
    return hashlib.sha256(msgspec.msgpack.encode(value)).hexdigest()[:24]


def comparable_path(path: str) -> str:
    """Normalize a rule's path in the same way as our HAProxy configuration normalizes request paths.

    The result is percent-decoded and in lower case, with single slashes and without `;parameters`. Each character
    stands for one byte. `/` becomes the empty string, since it matches every path.
    """
    plain = _SEPARATORS.sub("/", unquote_to_bytes(f"/{path}").lower().decode("latin-1"))
    return "" if plain == "/" else plain


def _is_usable(rule: PortRule) -> bool:
    has_ports = all(1 <= port <= LAST_PORT for port in (rule.source_port, rule.target_port))
    has_names = _HOSTNAME.fullmatch(rule.hostname.lower()) is not None and "\0" not in comparable_path(rule.path)
    return has_ports and has_names and rule.source_port != HEALTH_PORT


def _listener(port: int, rules: list[PortRule], backends: dict[str, Backend]) -> Frontend:
    """Return a listener, and add its backends.  Rules that differ only in their targets share the requests."""
    is_http = any(rule.protocol in ("http", "https") for rule in rules)
    groups: dict[tuple[str, str, int], set[TargetSource]] = {}
    for rule in rules:
        key = (rule.hostname.lower().rstrip("."), comparable_path(rule.path), rule.priority) if is_http else ("", "", 0)
        source = TargetSource(rule.service_id or 0, rule.selector, rule.target_port, rule.send_proxy)
        groups.setdefault(key, set()).add(source)
    routes = []
    for (hostname, path, priority), found in groups.items():
        sources = tuple(sorted(found))
        name = f"{'http' if is_http else 'tcp'}_{digest_of(sources)}"
        backends[name] = Backend(name, is_http, sources)
        routes.append(HostRoute(hostname, path, name, priority))
    ends_tls = any(rule.protocol in ("https", "tls") for rule in rules)
    return Frontend(port, is_http, ends_tls, _in_order(routes))


def _limit_wildcards(listener: Frontend) -> Frontend:
    """Make wildcard domains match only one label, and no path of a name that is a domain itself."""
    names = {route.hostname for route in listener.routes}
    partial = names - {route.hostname for route in listener.routes if not route.path}
    other_paths = [HostRoute(name, "", UNKNOWN_NAME) for name in partial if wildcard_over(name) in names]
    routes = (replace(each, is_one_label=is_wildcard(each.hostname)) for each in (*listener.routes, *other_paths))
    return replace(listener, routes=_in_order(routes))


def _in_order(routes: Iterable[HostRoute]) -> tuple[HostRoute, ...]:
    """Priorities first; then whole host names, those with a wildcard, and none; within each, longer paths first."""

    def rank(route: HostRoute) -> tuple[bool | int | str, ...]:
        name, path = route.hostname, route.path
        return route.priority <= 0, max(route.priority, 0), not name, "*" in name, -len(path), -len(name), name, path

    return tuple(sorted(routes, key=rank))


def _with_options(
    routes: Iterable[HostRoute], domains: Iterable[Domain], backends: dict[str, Backend]
) -> Iterator[HostRoute]:
    """Yield the routes, and add a backend of its own for each route that has options, or is beside a guarded one."""
    variants: dict[tuple[str, str], dict[DomainOptions, Domain]] = {}
    guarded: dict[str, set[str]] = {}
    for each in domains:
        if each.options.allow or each.options.basic_auth:
            guarded.setdefault(each.name, set()).add(comparable_path(each.path))
        variants.setdefault((each.name.lower().rstrip("."), comparable_path(each.path)), {})[each.options] = each
    for route in routes:
        domain, *others = variants[route.hostname, route.path].values()
        neighbours = tuple(sorted(guarded.get(route.hostname, set()) - {route.path}))
        if domain.options == NO_OPTIONS and not (others or neighbours):
            yield route
        elif others or find_domain_fault(domain):
            yield replace(route, backend=CLOSED)
        else:
            # A server cannot change its protocol while HAProxy runs, so another protocol is another backend.
            name = f"{domain.options.protocol}_{digest_of(route)}"
            sources = () if domain.options.redirect else backends[route.backend].sources
            backends[name] = Backend(name, True, sources, domain=domain, guarded_paths=neighbours)
            yield replace(route, backend=name)


def _plain_routes(routes: tuple[HostRoute, ...], backends: dict[str, Backend]) -> tuple[HostRoute, ...]:
    """Return the routes of port 80, which redirects everything but the domains with the option `plain_http`."""
    plain = {name for name, each in backends.items() if each.options.plain_http}
    names = {route.hostname for route in routes if route.backend in plain}
    found = {(route.hostname, ""): HostRoute(route.hostname, "", TO_HTTPS) for route in routes}
    for route in routes:
        if route.hostname in names:
            found[route.hostname, route.path] = route if route.backend in plain else replace(route, backend=TO_HTTPS)
    return _in_order(found.values())


def _built_in(plain: tuple[HostRoute, ...], routes: tuple[HostRoute, ...]) -> dict[int, Frontend]:
    rest = HostRoute("", "", UNKNOWN_NAME)
    return {
        HTTP_PORT: Frontend(HTTP_PORT, True, False, (*plain, rest)),
        HTTPS_PORT: Frontend(HTTPS_PORT, True, True, (*routes, rest)),
    }
