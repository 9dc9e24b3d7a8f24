"""Renders the HAProxy configuration (2.6 and later) for a load balancer's layout and targets.

User input enters a line only through `_escape`, and a map only if it matches `_PLAIN`. The exception is the custom
sections, which members write. Files are named by content hash, so a new configuration never changes what the old
one reads. The rules for the options of domains come from `edge`. Pure.

The *targets* are the containers that get traffic; the *layout* is everything else, such as ports and routes.
"""

import re
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import groupby, takewhile

import msgspec

from dns.zone import is_address
from node.capabilities.balancers.plan import edge
from node.capabilities.balancers.plan.layout import (
    API_BACKEND,
    CLOSED,
    TO_HTTPS,
    UNKNOWN_NAME,
    Backend,
    BalancerLayout,
    Frontend,
    HostRoute,
    digest_of,
)
from node.capabilities.balancers.plan.targets import BalancerTargets, ContainerServer, ExternalServer
from node.model import HealthCheck, Stickiness
from node.state.rules.health_checks import read_request_line
from node.state.traffic.certificates import ServedCertificate, sni_filter

CONNECT_TIMEOUT = 2
"""Seconds that HAProxy waits for a connection to a target before it tries another."""
API_TIMEOUT = "31m"
"""How long HAProxy waits for a response of Corral's API, whose webhooks may wait 30 minutes for a redeploy."""
_GLOBAL = """\
global
    default-path config
    fd-hard-limit 100000
    hard-stop-after 1h
    mworker-max-reloads 50
    log stdout format raw daemon
    ssl-default-bind-options ssl-min-ver TLSv1.2"""
_DEFAULTS = f"""\
defaults
    balance roundrobin
    retries 3
    option redispatch 1
    timeout connect {CONNECT_TIMEOUT}s
    timeout client 1m
    timeout client-fin 30s
    timeout server 5m
    timeout tunnel 1h
    timeout http-request 30s
    timeout http-keep-alive 10s"""
"""Only connections are tried again.  To repeat requests, HAProxy would copy each one, which costs a sixth more."""
_ERROR_PAGES = (
    '    http-error status 502 content-type text/plain string "The application gave no valid answer.\\n"',
    '    http-error status 503 content-type text/plain string "The application is not available. Try again soon.\\n"',
)
_BUILT_IN = f"""\
backend {TO_HTTPS}
    mode http
    http-request redirect scheme https code 308
backend {CLOSED}
    mode http
    http-request return status 503 content-type text/plain string "The options of this address are in conflict.\\n"
backend {UNKNOWN_NAME}
    mode http
    http-request return status 404 content-type text/plain string "No service is published at this address.\\n\""""
_HOST = "req.fhdr(host),field(1,:/),rtrim(.),lower"
_PATH = """\
    http-request set-var(txn.path) 'path,url_dec,lower,regsub("([/\\x5c]|;[^/]*)+",/,g)'
    acl is_path var(txn.path) -m beg /
    acl is_trick var(txn.path) -m sub /../ /./
    acl is_trick var(txn.path) -m end /.. /.
    acl is_trick path -m sub %00
    http-request deny deny_status 400 if !is_path || is_trick"""
"""Normalizes paths like `comparable_path` and rejects dot segments, since targets interpret paths in many ways."""
_DELIVER_ONCE = """\
    acl may_repeat method GET HEAD OPTIONS
    acl may_repeat req.hdr(upgrade) -m found
.if version_atleast(3.2)
    http-request set-bc-tos 0 unless may_repeat
    http-request set-header Connection close unless may_repeat
.endif"""
"""Gives each request with side effects a new connection to its target, also where `_RELAY` cannot be used.

Setting the type of service, even to its default, selects a separate pool of connections, and `close` keeps it empty.
"""
_GRPC = "    acl may_repeat req.hdr(content-type) -i -m reg '^application/grpc($|[+;])'"
"""Keeps gRPC out of `_RELAY`, which speaks HTTP/1.1. Its clients do not repeat a call that may have arrived."""
_PROTOCOLS = {
    "http": "",
    "h2c": " proto h2",
    "https": " ssl verify none alpn h2,http/1.1 sni req.hdr(host),field(1,:)",
}
"""The options of a server, by its protocol. Containers mostly have self-signed certificates, so none is checked."""
_RELAY = """\
backend to_relay_{port}
    mode http
    option http-server-close
    server relay abns@corral-relay-{port} send-proxy-v2 no-ssl no-check maxconn 0{timeouts}
frontend relay_{port}
    mode http
    option http-server-close
    bind abns@corral-relay-{port} accept-proxy"""
"""Passes a request through HAProxy a second time, on a new connection, so that a missing response becomes a 502.

HAProxy drops the client's connection or stream without a response if a reused connection fails, or after `shutdown
sessions`. Clients then send the request again. With the relay, the client that is dropped is HAProxy itself.
"""
_CHALLENGE = (
    '    http-request return status 200 content-type text/plain lf-string "%[path,field(4,/)].{}"'
    " if METH_GET {{ path_reg '^/\\.well-known/acme-challenge/[A-Za-z0-9_-]+$' }}"
)
_PLAIN = re.compile(r"[A-Za-z0-9_./:~@+=-]*")
_TOKEN = re.compile(r"[A-Za-z0-9_.-]+")
DEFAULT_COOKIE = "corral_target"
"""The name of the cookie for sticky sessions, unless the user sets one."""


class HaproxyConfig(msgspec.Struct, frozen=True):
    """A rendered configuration: `text` is the content of `haproxy.cfg`, which refers to the other files."""

    text: str
    maps: dict[str, str]
    """The contents of the map files and certificate lists, by file name."""
    certificates: dict[str, ServedCertificate]
    """The certificates to write, by the name of their PEM file."""
    digest: str
    """Hash of everything but the container targets; a running worker reports it as its `description`."""


def render_config(layout: BalancerLayout, targets: BalancerTargets) -> HaproxyConfig:
    """Render `haproxy.cfg` and the files that it refers to, for a layout and its current target containers."""
    maps: dict[str, str] = {}
    certificates = {f"{digest_of(each)}.pem": each for each in layout.certificates}
    served = [f"{file} {sni_filter(each.name, layout.certificates)}".strip() for file, each in certificates.items()]
    pages = _ERROR_PAGES if layout.is_built_in else ()
    head = [_GLOBAL, *_custom(layout.custom_global), _DEFAULTS, *pages, *_custom(layout.custom_defaults)]
    head += [
        "frontend health",
        "    mode http",
        f"    bind :{layout.health_port}",
        "    http-request return status 200",
    ]
    for listener in layout.listeners:
        head += _frontend(listener, layout, served, maps)
    if layout.is_built_in:
        head += (_BUILT_IN, *edge.render_shared(layout))
    if any(not is_address(server.address) for backend in layout.backends for server in backend.external):
        head += ["resolvers names", "    parse-resolv-conf"]
    backends = {backend.name: list(_backend(backend, layout, maps)) for backend in layout.backends}
    digest, lines = digest_of((head, backends)), head
    for name, section in backends.items():
        lines += section
        lines += (f"    server {each.name} {server_arguments(each)}" for each in targets.servers.get(name, ()))
    return HaproxyConfig("\n".join((*lines, "global", f"    description {digest}", "")), maps, certificates, digest)


def server_arguments(server: ContainerServer) -> str:
    """Return a target's address and options, for both a `server` line and the runtime command `add server`."""
    return server.name + " send-proxy" * server.send_proxy + _PROTOCOLS[server.protocol]


def _escape(text: str) -> str:
    """Escape text as a single configuration word without special characters."""
    return "".join(each if _PLAIN.fullmatch(each) else f"\\x{ord(each) & 0xFF or 0x20:02x}" for each in text) or '""'


def _custom(text: str) -> list[str]:
    return [f"    {line.strip()}" for line in text.splitlines() if line.strip()]


def _frontend(
    listener: Frontend, layout: BalancerLayout, certificates: list[str], maps: dict[str, str]
) -> Iterator[str]:
    yield f"frontend port_{listener.port}"
    yield f"    mode {'http' if listener.is_http else 'tcp'}"
    addresses = f":{listener.port},:::{listener.port} v6only" if layout.has_ipv6 else f":{listener.port}"
    yield f"    bind {addresses}{_tls(listener, layout, certificates, maps) if listener.ends_tls else ''}"
    if listener.is_http:
        # Otherwise a reload closes idle connections, on which a request may be on its way.
        yield "    option idle-close-on-response"
        add_list = partial(_add_file, maps, kind="list")
        yield from edge.render_visitor(layout, add_list) if layout.is_built_in else ["    option forwardfor"]
        yield from edge.render_log(layout)
        if layout.is_built_in and _TOKEN.fullmatch(layout.thumbprint):
            yield _CHALLENGE.format(layout.thumbprint)
        yield f"    http-request set-header X-Forwarded-Proto {'https' if listener.ends_tls else 'http'}"
        yield f"    http-request set-header X-Forwarded-Port {listener.port}"
        yield from edge.render_scheme(layout)
        yield from (_GRPC,) if any(each.options.protocol != "http" for each in layout.backends) else ()
        yield _DELIVER_ONCE
    # At a low limit, clients would take all connections and wait for the relay. A stopping process has closed it.
    if listener.is_http and "maxconn" not in layout.custom_global:
        detour = f"    use_backend to_relay_{listener.port} unless may_repeat || {{ stopping }}"
        yield from _routing(listener.routes, maps, detour)
        api_routes = (route for route in listener.routes if route.backend == API_BACKEND)
        timeouts = (f"\n    http-request set-timeout server {API_TIMEOUT} if {_condition(each)}" for each in api_routes)
        yield _RELAY.format(port=listener.port, timeouts="".join(timeouts))
        yield from edge.render_log(layout)
    yield from _routing(listener.routes, maps)


def _tls(listener: Frontend, layout: BalancerLayout, certificates: list[str], maps: dict[str, str]) -> str:
    words = " ssl alpn h2,http/1.1" if listener.is_http else " ssl"
    if certificates:
        words += f" crt-list {_add_file(maps, certificates, 'list')}"
    return words if certificates and layout.certificates[0].is_default else f"{words} strict-sni"


def _add_file(maps: dict[str, str], lines: Sequence[str], kind: str) -> str:
    name = f"{digest_of(lines)}.{kind}"
    maps[name] = "".join(f"{line}\n" for line in lines)
    return name


def _routing(routes: Sequence[HostRoute], maps: dict[str, str], *overrides: str) -> Iterator[str]:
    """Yield the lines that choose a backend; consecutive routes with exact host names share one map lookup.

    `overrides` are `use_backend` lines that take precedence over the routes.
    """
    chosen = list(takewhile(lambda route: route.hostname or route.path, routes))
    has_paths = any(route.path for route in chosen)
    if has_paths:
        yield _PATH
    choices: list[str] = []
    for is_mapped, run in groupby(chosen, _fits_map):
        if not is_mapped:
            choices += (f"    use_backend {route.backend} if {_condition(route)}" for route in run)
            continue
        file = _add_file(maps, [f"{each.hostname}{each.path or '/' * has_paths} {each.backend}" for each in run], "map")
        found, lookup = f"txn.backend{len(choices)}", "concat(,txn.path),map_beg" if has_paths else "map_str"
        yield f"    http-request set-var({found}) {_HOST},{lookup}({file})"
        choices.append(f"    use_backend %[var({found})] if {{ var({found}) -m found }}")
    yield from (*overrides, *choices)
    if len(chosen) < len(routes):
        yield f"    default_backend {routes[len(chosen)].backend}"


def _fits_map(route: HostRoute) -> bool:
    return route.priority <= 0 and bool(route.hostname) and _PLAIN.fullmatch(route.hostname + route.path) is not None


def _condition(route: HostRoute) -> str:
    name = route.hostname
    method = "end" if name.startswith("*") else "beg" if name.endswith("*") else "str"
    host = f"{{ {_HOST} -m {method} -- {_escape(name.strip('*'))} }}" if name else ""
    if route.is_one_label:
        host = f"{{ {_HOST},field(2,.,0) -m str -- {_escape(name.removeprefix('*.'))} }}"
    path = f"{{ var(txn.path) -m beg -- {_escape(route.path)} }}" if route.path else ""
    return f"{host} {path}".strip()


def _backend(backend: Backend, layout: BalancerLayout, maps: dict[str, str]) -> Iterator[str]:
    yield f"backend {backend.name}"
    yield f"    mode {'http' if backend.is_http else 'tcp'}"
    if backend.name == API_BACKEND:
        yield f"    timeout server {API_TIMEOUT}"
    yield from edge.render_options(backend, layout, partial(_add_file, maps, kind="list"))
    if backend.is_http and layout.stickiness is not None:
        yield f"    cookie {_cookie(layout.stickiness)} dynamic"
        yield f"    dynamic-cookie-key {layout.cookie_key}"
    yield from _http_check(backend.external)
    yield from (
        _external(server) + _PROTOCOLS[backend.options.protocol] for server in backend.external if _is_reachable(server)
    )


def _cookie(policy: Stickiness) -> str:
    name = policy.cookie if policy.cookie and _TOKEN.fullmatch(policy.cookie) else DEFAULT_COOKIE
    # HAProxy refuses these options in other modes.
    flags = {
        "indirect": policy.indirect and policy.mode == "insert",
        "nocache": policy.nocache and policy.mode == "insert",
        "postonly": policy.postonly and policy.mode == "insert",
        f"domain {policy.domain}": _TOKEN.fullmatch(policy.domain or "") is not None,
    }
    return " ".join((name, policy.mode, *(flag for flag, is_set in flags.items() if is_set)))


def _is_reachable(server: ExternalServer) -> bool:
    return is_address(server.address) or _TOKEN.fullmatch(server.address) is not None


def _external(server: ExternalServer) -> str:
    words = [f"    server {server.name} {server.address}:{server.port}"]
    if not is_address(server.address):
        # Not by libc at the start: a name server that is slow would hold up each check and reload.
        words.append("resolvers names resolve-prefer ipv4 init-addr none")
    if server.send_proxy:
        words.append("send-proxy")
    if (check := server.health_check) is not None:
        words.append(f"check port {check.port} inter {round(check.every * 1000)}")
        words.append(f"rise {check.healthy_threshold} fall {check.unhealthy_threshold}")
    return " ".join(words)


def _http_check(servers: Sequence[ExternalServer]) -> Iterator[str]:
    """Yield a backend's health check lines. It has one HTTP check, so differing checks fall back to TCP."""
    checks: list[HealthCheck] = [server.health_check for server in servers if server.health_check is not None]
    if not checks:
        return
    yield f"    timeout check {round(max(check.response_timeout_seconds for check in checks) * 1000)}"
    lines = {check.request_line for check in checks}
    if len(lines) > 1 or (request := read_request_line(lines.pop())) is None:
        return
    headers = {"host": servers[0].address} if request.version == "HTTP/1.1" or len(servers) == 1 else {}
    headers |= {name.lower(): value.strip() for name, _, value in (each.partition(":") for each in request.headers)}
    words = [f"meth {request.method} uri {_escape(request.path)} ver {request.version}"]
    # HAProxy reads the value as a log format.
    pairs = ((name, value.replace("%", "%%")) for name, value in headers.items() if _TOKEN.fullmatch(name) and value)
    words += [f"hdr {name} {_escape(value)}" for name, value in pairs][:10]
    yield "    option httpchk"
    yield f"    http-check send {' '.join(words)}"
