"""What planning knows of an environment's hosts: which of them a service may use, and the ports that Corral has there.

The scheduler decides where a container goes. These rules only tell early what it could never place. Pure.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

from node.model import ServiceConfig
from node.state.resources.ports import LAST_PORT
from node.state.resources.published import PortSpec, wanted_ports
from node.state.rules.affinity import allows_host
from node.state.units import launches_of

_FIRST_PROPOSED_PORT = 8000


class PlanHost(NamedTuple):
    """A host, in whatever state: one that is down or inactive may come back."""

    id: int
    labels: Mapping[str, str]
    own_ports: Mapping[str, str]
    """What Corral uses each of its ports for, by `PORT/PROTOCOL`."""
    published: Collection[int] = ()
    """The ports that containers publish there."""


def allowed_hosts(config: ServiceConfig, hosts: Iterable[PlanHost]) -> list[PlanHost]:
    """Return the hosts that the placement rules of a service and its sidekicks allow."""
    launches = launches_of(config.launch, config.sidekicks)
    return [
        host
        for host in hosts
        if all(allows_host(each.labels, host.labels) and each.requested_host_id in (None, host.id) for each in launches)
    ]


def published_ports(config: ServiceConfig) -> list[PortSpec]:
    """Return the ports of a service and its sidekicks that name their public side."""
    ports = (port for launch in launches_of(config.launch, config.sidekicks) for port in wanted_ports(launch))
    return [port for port in ports if port.public is not None]


def find_reserved_port(config: ServiceConfig, hosts: Sequence[PlanHost]) -> tuple[PortSpec, str] | None:
    """Return a port of a service and why it is taken, if Corral has one of its ports on each host that it may use."""
    ports, allowed = published_ports(config), allowed_hosts(config, hosts)
    keys = {f"{port.public}/{port.protocol}": port for port in ports}
    clashes = [next((key for key in keys if key in host.own_ports), None) for host in allowed]
    if not clashes or not all(clashes) or not (key := clashes[0]):
        return None
    where = "every host" if len(allowed) == len(hosts) else "every host that the service may use"
    others = "" if len(set(clashes)) == 1 else ", or another of its ports,"
    return keys[key], f"Corral uses port {key}{others} on {where}, for {allowed[0].own_ports[key]}"


def pick_free_port(near: int, hosts: Iterable[PlanHost], services: Iterable[ServiceConfig]) -> int:
    """Return the next port above `near` that neither Corral, a container nor one of `services` uses on any host."""
    taken = {port.public for each in services for port in published_ports(each)}
    for host in hosts:
        taken.update(host.published, (int(key.partition("/")[0]) for key in host.own_ports))
    candidates = chain(range(max(near + 1, _FIRST_PROPOSED_PORT), LAST_PORT + 1), range(_FIRST_PROPOSED_PORT, near))
    return next((each for each in candidates if each not in taken), near)
