"""Trusted proxies: the CDNs, tunnels and load balancers that may name the visitor of a request.  Pure.

node.capabilities.balancers.plan.edge renders the rule of `visitor_address` for HAProxy.
"""

from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address
from typing import NamedTuple

from node.model import State
from node.state.resources.addresses import gateway_of
from node.state.rules.domains import parse_network

PROXIES_SETTING = "trusted.proxies"
PROTOCOL_PREFIX = "proxy-protocol:"
"""Marks an entry of the setting whose connections begin with the PROXY protocol."""
MAX_HOPS = 4
"""Maximum number of entries of X-Forwarded-For that are read, from the right."""
_PRIVATE_RANGES = (
    "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.168.0.0/16",
    "::1/128", "fc00::/7", "fe80::/10",
)  # fmt: skip
"""The ranges that the internet does not route. Python's `is_private` also has those for documentation."""


class TrustedProxies(NamedTuple):
    """The address ranges of trusted proxies, by the way in which they name the visitor."""

    by_header: tuple[IPv4Network | IPv6Network, ...] = ()
    by_protocol: tuple[IPv4Network | IPv6Network, ...] = ()

    @property
    def private(self) -> tuple[IPv4Network | IPv6Network, ...]:
        """The ranges of `by_header` whose proxies may name another proxy as their client.

        Strangers can send from a public range, as Cloudflare's Workers do, so such a proxy always names the visitor.
        """
        ranges = [parse_network(each) for each in _PRIVATE_RANGES]
        return tuple(each for each in self.by_header if any(each[0] in one and each[-1] in one for one in ranges))


@lru_cache(maxsize=4)
def parse_proxies(text: str) -> TrustedProxies:
    """Parse the setting, whose entries are separated by commas or white space; raise ValueError if it is invalid."""
    found = {each: parse_network(each.removeprefix(PROTOCOL_PREFIX)) for each in text.replace(",", " ").split()}
    if any(each.prefixlen == 0 for each in found.values()):
        raise ValueError("with /0, every visitor could forge an address: list only the ranges of your proxies")
    return TrustedProxies(
        tuple(network for entry, network in found.items() if not entry.startswith(PROTOCOL_PREFIX)),
        tuple(network for entry, network in found.items() if entry.startswith(PROTOCOL_PREFIX)),
    )


def trusted_proxies(state: State) -> TrustedProxies:
    """Return the cluster's trusted proxies; none if an older release has stored an invalid setting."""
    with suppress(ValueError):
        return parse_proxies(state.settings.get(PROXIES_SETTING, ""))
    return TrustedProxies()


def gateway_addresses(state: State) -> set[str]:
    """Return the addresses of the hosts' overlay bridges. Docker's userland proxy relays anybody from them."""
    return {gateway_of(row.subnet) for row in state.hosts.values() if row.subnet}


def visitor_address(state: State, peer: str, forwarded_for: Iterable[str]) -> str:
    """Return the rightmost address that is no trusted proxy, among the lines of X-Forwarded-For followed by `peer`.

    The search ends before an entry that is no address, since the visitor may have written what precedes it. It
    also ends with an entry that a proxy in a public range has written.
    """
    proxies = trusted_proxies(state)
    visitor, trusted = peer, proxies.by_header
    with suppress(ValueError):
        for entry in reversed(",".join(forwarded_for).split(",")[-MAX_HOPS:]) if trusted else ():
            address = ip_address(visitor)
            if not any(address in each for each in trusted) or visitor in gateway_addresses(state) or "%" in entry:
                break
            # Azure's gateways append the port.
            visitor = str(ip_address((entry.partition(":")[0] if entry.count(":") == 1 else entry).strip()))
            if not any(address in each for each in proxies.private):
                break
    return visitor
