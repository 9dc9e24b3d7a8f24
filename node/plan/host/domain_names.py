"""Split-horizon DNS: decides for which containers a published domain resolves to the built-in balancer.  Pure.

Anybody can publish any name, so other stacks get the answer only if that takes no name from the internet or from a
private DNS server. The rules are in docs/guides/domains.md, "Domains from inside".
"""

from collections.abc import Iterator

from dns.zone import DEFAULT_DOMAIN, Aname, domain_key, is_name
from node.model import State
from node.plan.proposed_domains import SUFFIX_SETTING
from node.state.rules.domains import is_wildcard
from node.state.traffic.certificates import certificates_of, encoded_address, is_public
from node.state.traffic.domains import BUILT_IN_SERVICE, BUILT_IN_STACK, domains_of, is_built_in_balancer
from node.state.traffic.external import dns_name
from node.state.units import launches_of

BALANCER_RECORD = Aname((f"{BUILT_IN_SERVICE}.{BUILT_IN_STACK}.{DEFAULT_DOMAIN}",))
_INFRASTRUCTURE = (".google.internal", ".ec2.internal", ".compute.internal", ".docker.internal", ".cluster.local")
"""The endings of private names that are known to belong to others."""


def domain_keys(state: State, environment_id: int) -> set[str]:
    """Return the names in the zone that get BALANCER_RECORD."""
    return set(filter(is_name, _each_key(state, environment_id)))


def _each_key(state: State, environment_id: int) -> Iterator[str]:
    rows = [row for row in state.services.values() if row.environment_id == environment_id and row.removed is None]
    if not any(map(is_built_in_balancer, rows)):
        return
    certificates = certificates_of(state, environment_id)
    outside = {dns_name(row.external) for row in rows if row.external}
    with_ports = {row.stack_id for row in rows if any(each.ports for each in launches_of(row.launch, row.sidekicks))}
    hosts = (row for row in state.hosts.values() if row.environment_id == environment_id and row.removed is None)
    addresses = {each for row in hosts for each in (row.address, *row.facts.addresses)}
    suffix = state.settings.get(SUFFIX_SETTING)
    for name, stack_id in {(domain.name, row.stack_id) for domain, row in domains_of(state, environment_id)}:
        address, certificate = encoded_address(name), certificates.get(name)
        is_private = address is None and not is_public(name) and not name.endswith(_INFRASTRUCTURE)
        if is_wildcard(name) or name in outside or (stack_id in with_ports and not is_private):
            continue
        # dns-01 succeeds for any name in a provider's zone, wherever that name leads.
        is_proven = certificate is not None and certificate.directory and not certificate.challenge_record
        is_delegated = is_private and suffix and name.endswith(f".{suffix}")
        is_shared = is_delegated or is_proven or str(address) in addresses
        yield domain_key(name, "" if is_shared else state.stacks[stack_id].name.lower())
