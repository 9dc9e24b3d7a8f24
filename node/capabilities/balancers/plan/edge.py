"""Renders the HAProxy rules of the built-in balancer that identify visitors and enforce the options of domains.  Pure.

A public frontend sets `src` and X-Forwarded-Proto once, and all later rules go by them. Options are enforced in the
backend of their route, which each request passes exactly once, however it is spelled or relayed. The layout has
validated all texts that get here.
"""

from collections.abc import Callable, Iterator, Sequence

from node.capabilities.balancers.plan.layout import Backend, BalancerLayout
from node.model import Domain
from node.state.rules.domains import parse_network
from node.state.traffic.domains import HTTP_PORT, HTTPS_PORT
from node.state.traffic.proxies import MAX_HOPS

ListWriter = Callable[[Sequence[str]], str]
"""Adds a file with these lines to the configuration, and returns its name."""

_HEADERS = """\
    http-request del-header '^(x.forwarded.|x.real.ip$|forwarded$)' -m reg
    http-request set-header X-Forwarded-For %[src]
    http-request set-header X-Real-IP %[src]"""
"""Strips forwarding headers sent by clients: applications trust them, and some read `_` as `-`."""
_TABLES = {
    "visits": "size 100k expire 2m store http_req_rate(1m)",
    "logins": "size 10k expire 1h",
    "login_failures": "size 10k expire 20s store http_req_rate(10s)",
    "login_hashes": "size 1 expire 2s store http_req_rate(1s)",
}
"""The stick tables that all domains share, so that their memory is bounded."""
_VISITOR = "src,ipmask(32,64),concat(/)"
_TOO_MANY = 'http-request return status 429 content-type text/plain string "Too many requests.\\n" hdr Retry-After'
_LOGIN = """\
    http-request auth realm {realm} unless {{ req.fhdr(authorization) -m found }}
    {too_many} 10 if {{ {visitor},sha1,table_http_req_rate(login_failures) ge 10 }}
    http-request set-var(txn.login) req.fhdr(authorization,1),sha2,hex
    http-request set-var(txn.login) {visitor},concat({name},txn.login),sha1
    acl is_known var(txn.login),in_table(logins)
    {too_many} 1 if !is_known {{ str(all),sha1,table_http_req_rate(login_hashes) ge 25 }}
    http-request track-sc2 str(all),sha1 table login_hashes unless is_known
    http-request set-var(txn.is_user) bool(1) if is_known || {{ http_auth({name}) }}
    http-request track-sc1 var(txn.login) table logins if {{ var(txn.is_user) -m found }}
    http-request track-sc1 {visitor},sha1 table login_failures unless {{ var(txn.is_user) -m found }}
    http-request auth realm {realm} unless {{ var(txn.is_user) -m found }}"""
"""Basic authentication. Each bcrypt hash blocks a thread, so hashes are rationed and right passwords are cached.

The cache is per visitor, or strangers could test guesses against it without using up their ration.
"""
_STRICT_HOST = "    http-request deny deny_status 400 unless { req.fhdr(host) -m reg '^[A-Za-z0-9_.-]+(:[0-9]+)?$' }"
"""Keeps `%61dmin.example.com` from a wildcard, whose application may read it as the guarded `admin.example.com`."""
_STRICT_PATH = """\
    http-request set-var(txn.decoded) path,url_dec
    http-request deny deny_status 400 if { var(txn.decoded) -m beg // } || { var(txn.decoded) -m sub '\\' }
    http-request deny deny_status 400 if { var(txn.decoded) -m sub ; } { path -i -m sub %2f }"""
"""Refuses the paths about which URL parsers disagree, so that the application cannot take one for a guarded path."""
_LOG = """\
    log stdout format raw daemon notice
    log-format '%ci %HM %[var(txn.domain)]%HPO %ST %B %Ta'
    http-request set-log-level silent"""
"""Logs only the requests whose backend raises their level. Failed handshakes stay below `notice`."""


def render_shared(layout: BalancerLayout) -> Iterator[str]:
    """Yield the stick tables and user lists to which the rules of backends refer."""
    if any(each.options.basic_auth or each.options.rate_limit for each in layout.backends):
        yield from (f"backend {name}\n    stick-table type binary len 20 {rest}" for name, rest in _TABLES.items())
    for backend in layout.backends:
        if users := backend.options.basic_auth:
            yield f"userlist {backend.name}"
            yield from ("    user {} password '{}'".format(*each.split(":")) for each in users)


def render_log(layout: BalancerLayout) -> Iterator[str]:
    """Yield the lines with which a frontend logs requests, if a domain asks for that."""
    if any(each.options.log_requests for each in layout.backends):
        yield _LOG


def render_visitor(layout: BalancerLayout, add_list: ListWriter) -> Iterator[str]:
    """Yield the first rules of a public frontend, which find the visitor as `visitor_address` does."""

    def is_trusted(sample: str, ranges: Sequence[str] = layout.header_proxies) -> str:
        return f"{{ {sample} -m ip -f {add_list(ranges)} }} !{{ {sample} -m ip -f {add_list(layout.gateways)} }}"

    if layout.protocol_proxies:
        yield f"    tcp-request connection expect-proxy layer4 if {is_trusted('src', layout.protocol_proxies)}"
    if layout.header_proxies:
        yield f"    http-request set-var(txn.scheme) req.hdr(x-forwarded-proto,-1),lower if {is_trusted('src')}"
        chain = ["src", *(f"var(txn.hop{hop})" for hop in range(1, MAX_HOPS))]
        for hop, proxy in enumerate(chain if layout.private_proxies else chain[:1], 1):
            condition = is_trusted(proxy)
            if hop > 1:
                condition += f" {{ {chain[hop - 2]} -m ip -f {add_list(layout.private_proxies)} }}"
            entry = f"req.hdr_ip(x-forwarded-for,-{hop})"
            yield f"    http-request set-var(txn.visitor) {entry},set-var(txn.hop{hop}) if {condition}"
        yield "    http-request set-src var(txn.visitor)"
    if any(route.is_one_label for each in layout.listeners for route in each.routes):
        yield _STRICT_HOST
    yield _HEADERS


def render_scheme(layout: BalancerLayout) -> Iterator[str]:
    """Yield the rules that replace the scheme and port of the listener with those that a trusted proxy has named."""
    for scheme, port in (("http", HTTP_PORT), ("https", HTTPS_PORT)) if layout.header_proxies else ():
        yield f"    http-request set-header X-Forwarded-Proto {scheme} if {{ var(txn.scheme) -m str {scheme} }}"
        yield f"    http-request set-header X-Forwarded-Port {port} if {{ var(txn.scheme) -m str {scheme} }}"


def render_options(backend: Backend, layout: BalancerLayout, add_list: ListWriter) -> Iterator[str]:
    """Yield the rules with which a backend enforces the options of its domain."""
    domain, options = backend.domain, backend.options
    if domain and options.log_requests:
        yield f"    http-request set-var(txn.domain) str({domain.name})"
        yield "    http-request set-log-level notice"
    if layout.header_proxies and not options.plain_http:
        yield "    http-request redirect scheme https code 308 unless { req.hdr(x-forwarded-proto) -m str https }"
    if options.allow:
        ranges = [str(parse_network(each)) for each in options.allow]
        unlisted = [each for each in layout.gateways if f"{each}/32" not in ranges]
        yield f"    http-request deny if !{{ src -f {add_list(ranges)} }} || {{ src -f {add_list(unlisted)} }}"
    if options.rate_limit:
        yield f"    http-request track-sc0 {_VISITOR},concat({backend.name}),sha1 table visits"
        yield f"    {_TOO_MANY} 60 if {{ sc0_http_req_rate gt {options.rate_limit} }}"
    if domain and options.basic_auth:
        yield _LOGIN.format(name=backend.name, realm=domain.name, visitor=_VISITOR, too_many=_TOO_MANY)
    yield from _render_path(domain, backend.guarded_paths) if domain else ()
    if site := options.redirect:
        yield f"    http-request redirect prefix {site if '://' in site else f'https://{site}'} code 308"


def _render_path(domain: Domain, guarded_paths: Sequence[str]) -> Iterator[str]:
    prefix = domain.path.rstrip("/")
    if guarded_paths:
        yield _STRICT_PATH
    # Whole segments only: `/apiadmin` would otherwise get around the guard of `/`, or, stripped, that of `/api/admin`.
    if domain.options.strip_prefix or domain.path.lower().startswith(tuple(guarded_paths)):
        yield f"    http-request deny deny_status 404 unless {{ path,concat(/) -i -m beg {prefix}/ }}"
    if domain.options.strip_prefix:
        yield f"    http-request set-path /%[path,bytes({len(prefix) + 1})]"
        yield f"    http-request set-header X-Forwarded-Prefix {prefix}"
