"""Names and limits of the networks of services.  Pure.

A network is only a group in the network policy (node.plan.host.isolation): every container has one interface and one
address, however many networks its service has. Names follow the Compose specification, "Networks top-level elements".
"""

import re
from collections.abc import Sequence

from node.model import RefusedError, ServiceConfig, ServiceNetwork
from node.model.casing import lowercase

DEFAULT_NETWORKS = (ServiceNetwork(name="default"),)
"""The networks of a service that names none."""
MAX_NETWORKS = 64
"""Maximum number of networks of one service."""
NETWORKS_OF_LABEL = "corral.networks_of"
"""A label that gives a standalone container the network access of `STACK/SERVICE`, or of all services of `STACK`."""
ISOLATION_SETTING = "stack.isolated"
"""The name of the setting that, if `true`, isolates each new stack that does not say otherwise."""

_NAME = re.compile(r"[A-Za-z0-9_.-]{1,128}")


def network_names(service: ServiceConfig, stack: str) -> set[str]:
    """Return the environment-wide names of a service's networks: `STACK_NAME`, unless a network has a shared name."""
    return {each.shared_name or f"{lowercase(stack)}_{each.name}" for each in service.networks or DEFAULT_NETWORKS}


def is_internal_only(service: ServiceConfig) -> bool:
    """Return whether a service has networks, and all of them are `internal`."""
    return bool(service.networks) and all(each.is_internal for each in service.networks)


def check_networks(networks: Sequence[ServiceNetwork]) -> None:
    """Raise RefusedError if a service has too many networks, or if their names are invalid or repeated."""
    if len(networks) > MAX_NETWORKS:
        raise RefusedError("MaxLimitExceeded", f"a service has at most {MAX_NETWORKS} networks", "networks")
    for name in (name for each in networks for name in (each.name, each.shared_name or each.name)):
        if not _NAME.fullmatch(name):
            message = f"expected a network name of at most 128 letters, digits, `_`, `.` and `-`, got {name[:60]!a}"
            raise RefusedError("InvalidFormat", message, "networks")
    if len({each.name for each in networks}) < len(networks):
        raise RefusedError("NotUnique", "a service names each network only once", "networks")
