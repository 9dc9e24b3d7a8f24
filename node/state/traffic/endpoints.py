"""Matches the addresses of registries, login providers and other servers with the rows that may serve them.  Pure.

Replicas cannot resolve names, so both sides are reduced to *endpoints*, which are compared as text: a host name or
address, `:PORT` for a published port, or `*.STACK.rancher.internal` for all DNS names of a stack.
"""

import re
from collections.abc import Iterable, Iterator

import msgspec

from dns.zone import DEFAULT_DOMAIN, MAX_NAME_CHARS
from node.model import CatalogSource, Container, DnsProvider, GitSource, LaunchConfig, LoginProvider, Service
from node.model.casing import lowercase
from node.state.resources.published import wanted_ports
from node.state.traffic.listeners import parse_link_rule
from node.state.traffic.traefik import read_labels

# Not urlsplit, whose results differ between releases of Python.
_AUTHORITY = re.compile(r"(?:[a-z]++://)?(?:[^/@]*+@)?(\[[^\]]*+\]|[^:/]*+)(?::0*+([0-9]++))?")


class _ProviderAddress(msgspec.Struct):
    """The settings that locate a login provider: `issuer` for OIDC, `hostname` for GitHub, the others for LDAP."""

    issuer: str = ""
    hostname: str = ""
    scheme: str = ""
    server: str = ""
    port: int = 0
    tls: bool = False


def source_endpoints(row: LoginProvider | CatalogSource) -> set[str]:
    """Return the endpoints from which the cluster may get logins or templates."""
    if isinstance(row, CatalogSource):
        return set(endpoints_at(row.url))
    try:
        found = msgspec.json.decode(row.settings, type=_ProviderAddress)
    except msgspec.DecodeError, RecursionError:
        return set()
    port = str(found.port or (636 if found.tls else 389)) if found.server else ""
    addresses = (found.issuer, found.scheme + found.hostname, *found.server.replace(",", " ").split())
    return {endpoint for each in addresses for endpoint in endpoints_at(each.strip(), port)}


def server_endpoints(row: GitSource | DnsProvider) -> set[str]:
    """Return the endpoints of a git server that can deploy with host privileges, or of a DNS server in the cluster.

    Only what an administrator has set up counts, or any member could make the services of others read-only.
    """
    if not (row.has_host_privileges if isinstance(row, GitSource) else row.is_by_admin):
        return set()
    url = row.url if "://" in row.url else f"ssh://{row.url.partition(':')[0]}"  # USER@HOST:PATH
    return set(endpoints_at(url, "22" if url.startswith("ssh:") else ""))


def endpoints_at(address: str, default_port: str = "") -> Iterator[str]:
    """Yield the endpoints that a URL or `HOST[:PORT]` may lead to.

    A domain without a port, such as quay.io, leads to no port and no stack: nearly all of those are outside.
    """
    found = _AUTHORITY.match(lowercase(address))
    if found is None or not 0 < len(host := found[1].rstrip(".")) <= MAX_NAME_CHARS:
        return
    port, labels = found[2] or default_port, host.split(".")
    yield host
    for cut in range(1, len(labels)):  # The wildcards of load balancers.
        yield from (".".join(("*", *labels[cut:])), ".".join((*labels[:cut], "*")))
    is_plain = address.startswith("http://")
    if port or len(labels) == 1 or re.fullmatch("[0-9]+", labels[-1]):
        yield from (f":{port}",) if port else (":80", ":443")
    if (port or is_plain) and len(labels) == 2:
        yield stack_endpoint(labels[-1])


def stack_endpoint(name: str) -> str:
    """Return the endpoint for the names of all services, sidekicks and aliases in the stack `name`."""
    return f"*.{lowercase(name)}.{DEFAULT_DOMAIN}"


def requested_domains(row: Service | Container) -> set[str]:
    """Return the domains that a row has or waits for."""
    names = {each.name for each in read_labels(row.launch).domains}
    if isinstance(row, Service):
        names.update((each.name for each in (*row.domains, *row.label_domains)), row.refused_names)
    return names


def served_endpoints(row: Service | Container, launches: Iterable[LaunchConfig]) -> set[str]:
    """Return the endpoints at which a row with the launch configs `launches` can be reached."""
    ports = (each for launch in launches for each in wanted_ports(launch))
    found = requested_domains(row) | {f":{each.public}" for each in ports if each.protocol == "tcp"}
    if isinstance(row, Service):
        found.add(row.vip)
        if row.balancer is not None:
            found.update(rule.hostname for rule in row.balancer.port_rules)
            found.update(parse_link_rule(text).hostname for link in row.links for text in link.ports)
    return found - {""}
