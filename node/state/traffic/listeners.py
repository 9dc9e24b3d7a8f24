"""Rancher's notation for load balancers: the listeners of a launch config, and the rules of a link.

Only parses and checks text.  Errors are ValueError.

A *listener* is a port on which a balancer accepts connections. A *link* connects the balancer to a target service, and
its *rules* say which requests go there.
"""

import re
from collections.abc import Iterator
from functools import lru_cache

import msgspec

from node.model import LaunchConfig, ListenerProtocol
from node.model.casing import lowercase
from node.state.resources.ports import LAST_PORT
from node.state.resources.published import parse_port

SSL_PORTS_LABEL = "io.rancher.loadbalancer.ssl.ports"
"""The balancer's label that lists the listener ports on which it terminates TLS, separated by commas."""
MAX_HOST_NAME, MAX_PATH = 253, 255
"""Maximum lengths of a rule's host name and URL path, in characters."""
MAX_LINK_RULE = 600
"""Maximum length of a rule's text, in characters: enough for a host name, a path and two ports."""

_LABELS = r"[a-z0-9_-]{1,63}(?:\.[a-z0-9_-]{1,63})*"
_HOST_NAME = re.compile(rf"(?:\*\.?)?{_LABELS}|{_LABELS}\.?\*")
_PATH = re.compile(r"/[A-Za-z0-9._~!&()*+,;=:@%/-]*")
"""The characters of RFC 3986, but for `$` and `'`, which mean something to HAProxy."""
_HOST, _PREFIX = r"(?P<host>[^:/=]*+)", r"(?P<path>/[^:=]*+)?"
_LINK_RULES = tuple(
    re.compile(rf"\A{each}")
    for each in (
        r"(?P<target>[0-9]++)",
        rf"(?P<source>[0-9]++)(?=[/=]){_PREFIX}(?:=(?P<target>[0-9]++))?",
        rf"(?P<target>[0-9]++):(?![0-9]++(?:/|\Z)){_HOST}{_PREFIX}",
        rf"(?![0-9]++:){_HOST}(?::(?P<source>[0-9]++))?{_PREFIX}(?:=(?P<target>[0-9]++))?",
        rf"{_HOST}(?P<path>/[^:=]*+):(?P<source>[0-9]++)(?:=(?P<target>[0-9]++))?",
    )
)
"""The first that matches counts: `8080`, `80/path=8080`, the old `8080:host/path`, `host:80/path=8080`, and
`host/path:80`."""


class BalancerListener(msgspec.Struct, frozen=True):
    """An entry of a balancer's `ports` or `expose`."""

    port: int
    protocol: ListenerProtocol
    target_port: int
    """Default target port, for links whose rules name none."""


class LinkRule(msgspec.Struct, frozen=True, kw_only=True):
    """A routing rule, parsed from an entry of a link's `ports`. An empty `hostname` or `path` matches any."""

    hostname: str = ""
    source_port: int | None = None
    """The listener that the rule applies to; None for all listeners."""
    path: str = ""
    target_port: int | None = None
    """The port of the target service; None for the listener's default."""


def listeners_of(launch: LaunchConfig) -> tuple[BalancerListener, ...]:
    """Return the listeners in `ports` and `expose`, one for each port: `80:8080` listens on 80 and sends to 8080.

    An entry with `/tcp` forwards plain TCP, and one without it HTTP. If entries share a port, the first counts.
    """
    found: dict[int, BalancerListener] = {}
    for each in _listeners(launch):
        found.setdefault(each.port, each)
    return tuple(found.values())


def _listeners(launch: LaunchConfig) -> Iterator[BalancerListener]:
    secure = ssl_ports(launch)
    for text in (*launch.ports, *launch.expose):
        spec = parse_port(text)
        if spec.protocol != "tcp":
            raise ValueError(f"a load balancer forwards HTTP and TCP, got {text[:60]!a}: publish UDP on the service")
        port = spec.public or spec.private
        if "/" in text:
            yield BalancerListener(port, "tls" if port in secure else "tcp", spec.private)
        else:
            yield BalancerListener(port, "https" if port in secure else "http", spec.private)


def ssl_ports(launch: LaunchConfig) -> frozenset[int]:
    """Return the ports that terminate TLS, according to SSL_PORTS_LABEL."""
    texts = (each.strip(" ") for each in launch.labels.get(SSL_PORTS_LABEL, "").split(","))
    return frozenset(_port(each, f"the label {SSL_PORTS_LABEL}") for each in texts if each)


@lru_cache(maxsize=4096)
def parse_link_rule(text: str) -> LinkRule:
    """Read `[host][:source][/path][=target]`, or one of its variants."""
    match = next(filter(None, (each.fullmatch(text.strip(" ")) for each in _LINK_RULES)), None)
    if match is None or len(text) > MAX_LINK_RULE:
        raise ValueError(f"expected [host][:source port][/path][=target port] as a rule, got {text[:80]!a}")
    parts = match.groupdict()
    host, path = lowercase(parts.get("host") or ""), parts.get("path") or ""
    check_host_and_path(host, path)
    source, target = (_port(each, "a rule") if each else None for each in (parts.get("source"), parts["target"]))
    return LinkRule(hostname=host, source_port=source, path=path, target_port=target)


def check_host_and_path(host: str, path: str) -> None:
    """Raise ValueError for an invalid host name or path, including any that could break HAProxy's configuration."""
    if host and (len(host) > MAX_HOST_NAME or not _HOST_NAME.fullmatch(host)):
        raise ValueError(f"expected a host name such as example.com, *.example.com or example.*, got {host[:80]!a}")
    if path and (len(path) > MAX_PATH or not _PATH.fullmatch(path)):
        raise ValueError(f"expected a path such as /api, of at most {MAX_PATH} URL characters, got {path[:80]!a}")


def _port(text: str, where: str) -> int:
    if not re.fullmatch("[0-9]{1,5}", text) or not 1 <= int(text) <= LAST_PORT:
        raise ValueError(f"expected ports from 1 to {LAST_PORT} in {where}, got {text[:20]!a}")
    return int(text)
