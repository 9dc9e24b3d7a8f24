"""Allocation and release of the stable addresses (virtual IPs) of services.

After every command, a service has an address exactly if it requests one, is not removed, and has containers on the
overlay. Addresses are unique in an environment, whose hosts alone forward them. They are allocated round-robin, so that
a client that still uses a freed one is refused instead of reaching another service.
"""

from collections.abc import Collection, Iterable
from typing import Any

import msgspec

from node.model import RefusedError, Service, ServiceConfig
from node.state.resources.addresses import FIRST_CONTAINER_OFFSET, parse_subnet
from node.state.service_kinds import KINDS
from node.state.txn import Txn
from node.state.units import resolve_sidekick_name

VIP_NETWORK = "169.254.64.0/18"
"""The link-local range from which the virtual IPs of services are allocated."""
MAX_VIPS = 4096
"""Maximum number of virtual IPs per environment. Each costs a netfilter chain on every host of the environment."""


def is_on_overlay(config: ServiceConfig) -> bool:
    """Return whether a service has containers on the overlay network, directly or through a sidekick's network."""
    launch, sidekicks = config.launch, {each.name: each.launch for each in config.sidekicks}
    if launch.network_launch_config is not None:
        launch = sidekicks.get(resolve_sidekick_name(launch.network_launch_config, sidekicks), launch)
    return KINDS[config.kind].has_containers and launch.network_mode == "managed"


def settle_vips(txn: Txn, written: Iterable[tuple[Any, Any]]) -> None:
    """Allocate or release the addresses of the services that a command wrote; raise RefusedError if none is left.

    `written` holds an (old, new) pair for each row that the command wrote.
    """
    for _, row in written:
        if isinstance(row, Service) and (row.has_vip or row.vip):
            is_due = row.has_vip and row.removed is None and is_on_overlay(row)
            if is_due != bool(row.vip):
                vip = _next_vip(txn, txn.named.vips.get(row.environment_id, ())) if is_due else ""
                txn.put(msgspec.structs.replace(row, vip=vip))


def _next_vip(txn: Txn, taken: Collection[str]) -> str:
    if len(taken) >= MAX_VIPS:
        message = f"an environment has at most {MAX_VIPS} stable addresses: turn off that of this or another service"
        raise RefusedError("MaxLimitExceeded", message, "assignServiceIpAddress")
    network = parse_subnet(VIP_NETWORK)
    while True:
        vip = network.address(FIRST_CONTAINER_OFFSET + (txn.next_number("vips") - 1) % network.places)
        if vip not in taken:
            return vip
