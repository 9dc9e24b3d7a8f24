"""Collects a load balancer's port rules, each of which routes a port, host name and path to a target.

Rules are either explicit in the balancer's config, or derived from its links to services. The rules of the built-in
balancer are derived from the domains that its environment publishes.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice

import msgspec

from node.model import PortRule, Service, ServiceLink, State
from node.state.traffic.domains import domain_rules
from node.state.traffic.listeners import BalancerListener, LinkRule, listeners_of, parse_link_rule

MAX_PORT_RULES = 1024
"""Maximum number of rules per balancer, including rules derived from links.

Commands that change a balancer are refused beyond this, and `port_rules` drops any excess.
"""


def port_rules(state: State, service: Service) -> tuple[PortRule, ...]:
    """Return the effective rules of the balancer `service`, unordered, without duplicates, up to MAX_PORT_RULES.

    Several rules may differ only in their targets.
    """
    if service.balancer is None:
        return ()
    if service.balancer.is_built_in:
        return domain_rules(state, service.environment_id)
    return tuple(dict.fromkeys(islice(each_rule(state.services, service), MAX_PORT_RULES)))


def own_rules(services: Mapping[int, Service], service: Service) -> tuple[PortRule, ...]:
    """Return a balancer's explicit rules, except those whose target service is removed."""
    rules = () if service.balancer is None else service.balancer.port_rules
    return tuple(each for each in rules if each.service_id is None or _exists(services, each.service_id))


def each_rule(services: Mapping[int, Service], service: Service) -> Iterator[PortRule]:
    """Yield a balancer's explicit rules, then the rules derived from its links, with duplicates and no limit.

    If an explicit rule uses a port, derived rules on that port take its protocol.
    """
    own = own_rules(services, service)
    yield from own
    protocols = {each.source_port: each.protocol for each in own}
    listeners = [
        msgspec.structs.replace(each, protocol=protocols.get(each.port, each.protocol))
        for each in listeners_of(service.launch)
    ]
    for link in service.links:
        if _exists(services, link.service_id):
            yield from _link_rules(link, listeners)


def _exists(services: Mapping[int, Service], service_id: int) -> bool:
    return service_id in services and services[service_id].removed is None


def _link_rules(link: ServiceLink, listeners: Sequence[BalancerListener]) -> Iterator[PortRule]:
    """Yield the port rules of a link. A listener for which it has no rule forwards everything to its target."""
    rules = [parse_link_rule(text) for text in link.ports]
    for listener in listeners:
        is_http = listener.protocol in ("http", "https")
        for rule in [each for each in rules if each.source_port in (None, listener.port)] or [LinkRule()]:
            yield PortRule(
                protocol=listener.protocol,
                source_port=listener.port,
                hostname=rule.hostname if is_http else "",
                path=rule.path if is_http else "",
                service_id=link.service_id,
                target_port=rule.target_port or listener.target_port,
            )
