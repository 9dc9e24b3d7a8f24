"""Renders the HAProxy rules of the built-in balancer that identify visitors and enforce the options of domains.  Pure.

A public frontend sets `src` and X-Forwarded-Proto once, and all later rules go by them. Options are enforced in the
backend of their route, which each request passes exactly once, however it is spelled or relayed. The layout has
validated all texts that get here.
"""

from collections.abc import Callable, Iterator, Sequence

from node.capabilities.balancers.plan.layout import Backend, BalancerLayout
from node.state.traffic.domains import HTTP_PORT, HTTPS_PORT
from node.state.traffic.proxies import MAX_HOPS

ListWriter = Callable[[Sequence[str]], str]
"""Adds a file with these lines to the configuration, and returns its name."""

_HEADERS = """\
    http-request del-header '^(x.forwarded.|x.real.ip$|forwarded$)' -m reg
    http-request set-header X-Forwarded-For %[src]
    http-request set-header X-Real-IP %[src]"""
"""Strips forwarding headers sent by clients: applications trust them, and some read `_` as `-`."""


def render_visitor(layout: BalancerLayout, add_list: ListWriter) -> Iterator[str]:
    """Yield the first rules of a public frontend, which find the visitor as `visitor_address` does."""

    def is_trusted(sample: str, ranges: Sequence[str] = layout.header_proxies) -> str:
        return f"{{ {sample} -m ip -f {add_list(ranges)} }} !{{ {sample} -m ip -f {add_list(layout.gateways)} }}"

    if layout.protocol_proxies:
        yield f"    tcp-request connection expect-proxy layer4 if {is_trusted('src', layout.protocol_proxies)}"
    if layout.header_proxies:
        yield f"    http-request set-var(txn.scheme) req.hdr(x-forwarded-proto,-1),lower if {is_trusted('src')}"
        for hop in range(1, MAX_HOPS + 1):
            condition = is_trusted("src" if hop == 1 else f"var(txn.hop{hop - 1})")
            entry = f"req.hdr_ip(x-forwarded-for,-{hop})"
            yield f"    http-request set-var(txn.visitor) {entry},set-var(txn.hop{hop}) if {condition}"
        yield "    http-request set-src var(txn.visitor)"
    yield _HEADERS


def render_scheme(layout: BalancerLayout) -> Iterator[str]:
    """Yield the rules that replace the scheme and port of the listener with those that a trusted proxy has named."""
    for scheme, port in (("http", HTTP_PORT), ("https", HTTPS_PORT)) if layout.header_proxies else ():
        yield f"    http-request set-header X-Forwarded-Proto {scheme} if {{ var(txn.scheme) -m str {scheme} }}"
        yield f"    http-request set-header X-Forwarded-Port {port} if {{ var(txn.scheme) -m str {scheme} }}"


def render_options(backend: Backend, layout: BalancerLayout) -> Iterator[str]:
    """Yield the rules with which a backend enforces the options of its domain."""
    options = backend.options
    if layout.header_proxies and not options.plain_http:
        yield "    http-request redirect scheme https code 308 unless { req.hdr(x-forwarded-proto) -m str https }"
