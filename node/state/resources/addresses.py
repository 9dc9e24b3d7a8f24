"""The arithmetic of overlay addresses: subnets of the cluster's network, and the usable addresses of a subnet.

The first address of every subnet is the bridge's own (the gateway); containers get the addresses after it.

An *offset* is the distance of an address from the first (network) address of its subnet.
"""

from collections.abc import Collection
from functools import lru_cache
from ipaddress import AddressValueError, IPv4Address, IPv4Network

import msgspec

FIRST_CONTAINER_OFFSET = 2
"""The lowest offset that a container can get: 0 is the network address and 1 is the gateway."""


class Subnet(msgspec.Struct, frozen=True):
    """An IPv4 network as numbers."""

    base: int
    """The network address, as an integer."""
    size: int
    """The number of addresses, including the network and broadcast addresses."""

    @property
    def places(self) -> int:
        """How many containers fit: all addresses except network, gateway and broadcast."""
        return max(0, self.size - 3)

    @property
    def pod_offsets(self) -> range:
        """The offsets for Kubernetes pods: the upper half; the last address is left for the probe of `node doctor`."""
        return range(self.size // 2, self.size - 2)

    def address(self, offset: int) -> str:
        """Return the address at `offset` in this subnet, in dotted form."""
        return str(IPv4Address(self.base + offset))

    def offset_of(self, address: str) -> int | None:
        """The position of `address` in the subnet if a container may have it, else None."""
        offset = address_number(address) - self.base
        return offset if FIRST_CONTAINER_OFFSET <= offset < self.size - 1 else None


@lru_cache(maxsize=4096)
def parse_subnet(text: str) -> Subnet:
    """Read `10.42.1.0/24`; ValueError for anything else."""
    network = IPv4Network(text)
    return Subnet(int(network.network_address), network.num_addresses)


def container_subnet(text: str, *, has_pods: bool) -> Subnet:
    """Return the part of the host's subnet `text` (CIDR) from which Corral gives addresses to containers.

    That is the whole subnet, or with `has_pods` the lower half, since Kubernetes pods use the upper half.
    """
    whole = parse_subnet(text)
    return Subnet(whole.base, whole.pod_offsets.start + 1) if has_pods else whole


@lru_cache(maxsize=65536)
def address_number(address: str) -> int:
    """The address as a number; -1 for anything that is not an IPv4 address in plain form."""
    try:
        parsed = IPv4Address(address)
    except AddressValueError:
        return -1
    return int(parsed)


def next_address(subnet: str, after: str, used: Collection[str], *, has_pods: bool = False) -> str | None:
    """Return the first container address after `after` that is not `used`, or None if there is none.

    The search wraps around at the end of the subnet, and stops before it reaches `after` again. `has_pods` is as in
    `container_subnet`.
    """
    parsed = container_subnet(subnet, has_pods=has_pods)
    start = (parsed.offset_of(after) or FIRST_CONTAINER_OFFSET) - FIRST_CONTAINER_OFFSET
    offsets = (FIRST_CONTAINER_OFFSET + (start + step) % parsed.places for step in range(1, parsed.places))
    return next((address for address in map(parsed.address, offsets) if address not in used), None)


def gateway_of(subnet: str) -> str:
    """The bridge's own address in a host's subnet."""
    return parse_subnet(subnet).address(1)


def lowest_free_subnet(network: str, prefix: int, used: set[str]) -> str | None:
    """Return the first subnet of `network` with the prefix length `prefix` that is not `used`, or None."""
    whole = parse_subnet(network)
    size = 1 << (32 - prefix)
    for base in range(whole.base, whole.base + whole.size, size):
        if (text := _subnet_text(base, prefix)) not in used:
            return text
    return None


@lru_cache(maxsize=2048)
def _subnet_text(base: int, prefix: int) -> str:
    return f"{IPv4Address(base)}/{prefix}"


def subnet_count(network: str, prefix: int) -> int:
    """Return how many subnets with the prefix length `prefix` fit into `network` (CIDR)."""
    return parse_subnet(network).size >> (32 - prefix)
