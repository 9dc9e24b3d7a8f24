"""Validates the domains of services, whose names and paths end up in HAProxy's configuration and in certificates."""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_network

from node.model import Domain, LaunchConfig, RefusedError, ServiceConfig
from node.model.casing import lowercase
from node.state.resources.ports import LAST_PORT

MAX_DOMAINS = 32
"""Maximum number of domains per service."""
MAX_NAME, MAX_PATH = 253, 255
"""Maximum lengths of a domain's host name and of its URL path, in characters."""
MAX_RANGES, MAX_USERS, MAX_RATE = 64, 16, 1_000_000
"""Limits on a domain's options `allow`, `basic_auth` and `rate_limit`."""
_USER = re.compile(r"[A-Za-z0-9_.@-]{1,64}:\$2[aby]\$0[4-6]\$[A-Za-z0-9./]{53}")
"""A user with a bcrypt hash. HAProxy blocks a thread to verify it, for about 4 ms at the highest cost allowed here."""
_SITE = re.compile(r"(?:https?://)?([a-z0-9.-]{1,253})(?::[0-9]{1,5})?")
_NAME = re.compile(r"(?:(?!-)[a-z0-9-]{1,63}(?<!-)\.)+[a-z][a-z0-9-]{0,62}(?<!-)")
_PATH = re.compile(r"(?:/[A-Za-z0-9._~-]+)+/?")
_TCP_PORT = re.compile(r"(?:.*:)?([0-9]{1,5})(?:/tcp)?", re.IGNORECASE)
_NETWORK = re.compile(r"[0-9A-Fa-f:.]{2,45}(?:/[0-9]{1,3})?")


@lru_cache(maxsize=1024)
def parse_network(text: str) -> IPv4Network | IPv6Network:
    """Parse an IP address or a CIDR range, without a zone; raise ValueError if it is invalid."""
    with suppress(ValueError):
        if _NETWORK.fullmatch(text):
            return ip_network(text, strict=False)
    raise ValueError(f"expected an address or a range, such as 203.0.113.0/24, got {text[:60]!a}")


def find_domain_fault(domain: Domain) -> str | None:
    """Return why a domain cannot be published, or None."""
    if len(domain.name) > MAX_NAME or not _NAME.fullmatch(domain.name.removeprefix("*.")):
        return f"expected a host name with a dot and no address, such as shop.example.com, got {domain.name[:80]!a}"
    if not 1 <= domain.port <= LAST_PORT:
        return f"expected a port from 1 to {LAST_PORT} for {domain.name}, got {domain.port}"
    if domain.path and (len(domain.path) > MAX_PATH or not _PATH.fullmatch(domain.path)):
        return f"expected a path of letters, digits and . _ ~ - such as /api, got {domain.path[:80]!a}"
    try:
        _check_options(domain)
    except ValueError as error:
        return f"{domain.name}{domain.path}: {error}"
    return None


def _check_options(domain: Domain) -> None:
    options, users = domain.options, domain.options.basic_auth
    if len(options.allow) > MAX_RANGES or len(users) > MAX_USERS:
        raise ValueError(f"a domain has at most {MAX_RANGES} allowed ranges and {MAX_USERS} users")
    for text in options.allow:
        parse_network(text)
    if not all(map(_USER.fullmatch, users)) or len({each.partition(":")[0] for each in users}) < len(users):
        raise ValueError(
            "expected each user once, with a name of letters, digits and . _ @ - and a bcrypt hash of cost 4 to 6, "
            "as from `htpasswd -nB NAME`; in a compose file, write $$ for $"
        )
    if not 0 <= options.rate_limit <= MAX_RATE:
        raise ValueError(f"expected a limit of at most {MAX_RATE} requests per minute, got {options.rate_limit}")
    site = _SITE.fullmatch(options.redirect)
    if options.redirect and not (site and _NAME.fullmatch(site[1]) and site[1] != domain.name):
        raise ValueError(f"expected another host name to redirect to, without a path, got {options.redirect[:80]!a}")
    if options.strip_prefix and not domain.path:
        raise ValueError("it has no path to strip")


def target_ports(domains: Iterable[Domain]) -> set[int]:
    """Return the ports of containers to which domains lead. A redirect leads to none."""
    return {each.port for each in domains if not each.options.redirect}


def is_host_name(name: str) -> bool:
    """Return whether a text is a lower-case host name with a dot, and neither an address nor a wildcard."""
    return len(name) <= MAX_NAME and _NAME.fullmatch(name) is not None


def is_wildcard(name: str) -> bool:
    return name.startswith("*.")


def wildcard_over(name: str) -> str:
    """Return the only wildcard that matches a name: as in certificates, `*` stands for exactly one label."""
    return f"*.{name.partition('.')[2]}"


def route_of(domain: Domain) -> tuple[str, str]:
    """Return a domain's routing key: its name and its path in lower case, since the balancer ignores that case."""
    return domain.name, lowercase(domain.path)


def check_domains(domains: Sequence[Domain]) -> None:
    """Raise RefusedError unless one service may have these domains."""
    if len(domains) > MAX_DOMAINS:
        message = f"a service has at most {MAX_DOMAINS} domains, got {len(domains)}"
        raise RefusedError("MaxLimitExceeded", message, "domains")
    for place, domain in enumerate(domains):
        if (fault := find_domain_fault(domain)) is not None:
            raise RefusedError("InvalidFormat", fault, "domains")
        if any(route_of(each) == route_of(domain) for each in domains[:place]):
            raise RefusedError("NotUnique", f"{domain.name}{domain.path} is there twice: keep one", "domains")


def why_unreachable(service: ServiceConfig) -> str | None:
    """Return why the built-in balancer cannot send requests to a service, or None."""
    if service.kind == "loadBalancerService":
        return "it is a load balancer: give them to its targets"
    if service.launch.network_mode in ("bridge", "none", "container"):
        return f"the balancer does not reach the network mode {service.launch.network_mode}: use managed"
    return None


def single_port(launch: LaunchConfig) -> int | None:
    """Return the TCP port of the containers, if the launch config exposes or publishes exactly one."""
    ports = {int(found[1]) for text in (*launch.expose, *launch.ports) if (found := _TCP_PORT.fullmatch(text))}
    return ports.pop() if len(ports) == 1 else None
