"""The domains of an environment, and the rules that they are for its built-in balancer."""

import re
from collections.abc import Iterator
from contextlib import suppress

from node.model import Domain, LaunchConfig, PortRule, Service, State
from node.state.rules.domains import MAX_NAME, find_domain_fault, single_port

HTTP_PORT, HTTPS_PORT = 80, 443
_TEXT = re.compile(r"(?P<name>[^:/]+)(?::(?P<port>[0-9]{1,5}))?(?P<path>/.*)?")
_AMBIGUOUS = frozenset("\u00df\u1e9e\u03c2\u200c\u200d")
"""Characters that Python's IDNA of 2003 encodes otherwise than today's browsers."""


def parse_domain(text: str, launch: LaunchConfig | None = None) -> Domain:
    """Read `name[:port][/path]`; raises ValueError.  Without a port it is the only one of `launch`, or else 80."""
    found = _TEXT.fullmatch(text)
    if found is None:
        raise ValueError(f"expected NAME[:PORT][/PATH] as a domain, such as shop.example.com:8000, got {text[:80]!a}")
    port = int(found["port"] or (launch and single_port(launch)) or HTTP_PORT)
    path = "" if found["path"] in (None, "/") else found["path"]
    domain = Domain(name=_to_ascii(found["name"]).lower().removesuffix("."), port=port, path=path)
    if (fault := find_domain_fault(domain)) is not None:
        raise ValueError(fault)
    return domain


def _to_ascii(name: str) -> str:
    if name.isascii() or len(name) > MAX_NAME:
        return name
    with suppress(UnicodeError):
        if _AMBIGUOUS.isdisjoint(name):
            return name.encode("idna").decode()
    raise ValueError(f"write {name[:80]!a} in the form with xn--, as its registrar shows it")


def format_domain(domain: Domain) -> str:
    """Return what `parse_domain` reads; it always has the port, so that it means the same for any launch config."""
    return f"{domain.name}:{domain.port}{domain.path}"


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
