"""SSRF guard: decides which addresses a URL from a user may lead to.

A name is resolved once, and the caller connects to the addresses that were checked, so a second DNS answer cannot
change the destination.  Resolving and checking block.
"""

import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network, ip_address

lazy from node.network.addresses import local_interfaces

_SPECIAL_NETWORKS = ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3")
_METADATA_ADDRESSES = ("100.100.100.200", "168.63.129.16", "192.0.0.192", "fd00:ec2::254")
"""Metadata services of the clouds that do not use a link-local address."""
_CONTAINER_INTERFACE_PREFIXES = ("docker", "br-", "cni", "flannel")


def resolve_checked(host: str, is_blocked: Callable[[str], bool]) -> tuple[list[str], list[str]]:
    """Resolve a host, and return its allowed and its blocked addresses.  Raises OSError if the name is unknown."""
    addresses = [str(each[4][0]) for each in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
    blocked = [address for address in addresses if is_blocked(address)]
    return [address for address in addresses if address not in blocked], blocked


def is_cloud_metadata(address: str) -> bool:
    """Return whether a cloud may serve a machine's credentials at this address; that includes all link-local ones."""
    parsed = ip_address(address)
    parsed = getattr(parsed, "ipv4_mapped", None) or parsed
    return parsed.is_link_local or str(parsed) in _METADATA_ADDRESSES


def is_internal(address: str, cluster_networks: Sequence[str]) -> bool:
    """Return whether an address may lead to this host, a metadata service, or the given networks and addresses.

    All of IPv6 counts as internal: the hosts' IPv6 addresses are unknown, and IPv6 has many ways to embed IPv4.
    """
    parsed, blocked = ip_address(address), (*_SPECIAL_NETWORKS, *_METADATA_ADDRESSES, *cluster_networks)
    if not isinstance(parsed, IPv4Address) or str(parsed) in blocked:
        return True
    networks = (IPv4Network(each, strict=False) for each in blocked if "/" in each)
    return any(parsed in network for network in networks) or _is_on_this_host(address)


def _is_on_this_host(address: str) -> bool:
    """Return whether the kernel's route to an address ends at this host or at one of its containers."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe, suppress(OSError):
        probe.connect((address, 9))
        source = probe.getsockname()[0]
        return any(
            address in each.addresses
            or (source in each.addresses and each.name.startswith(_CONTAINER_INTERFACE_PREFIXES))
            for each in local_interfaces()
        ) or bool(source == address)
    return False
