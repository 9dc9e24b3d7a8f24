"""Assigns public (host) ports to services that specify only the container side of a port.

As in Rancher, the chosen port is written into the service's launch config at creation. It is therefore the same for all
of the service's containers, on every host, for as long as the service exists.
"""

from collections import defaultdict
from collections.abc import Iterable

import msgspec

from node.model import Host, LaunchConfig, PortBinding, RefusedError, Service
from node.state.resources.allocations import Allocations
from node.state.resources.ports import FIRST_CHOSEN_PORT, LAST_PORT, HostPorts, lowest_port, port_bit
from node.state.resources.published import PortSpec, mapping_text, own_ports, wanted_ports
from node.state.units import launches_of


class ServicePorts:
    """A mutable index of the public ports that services name, whether they have containers or not."""

    def __init__(self, services: Iterable[Service]) -> None:
        self.by_environment: dict[int, HostPorts] = defaultdict(HostPorts)
        """Environment id → the public ports of its services, with service ids as the holders."""
        for service in services:
            self.add(service)

    def replace(self, old: Service | None, new: Service | None) -> None:
        """Update the index for a service that changed from `old` to `new`; None means that there is no row."""
        if old is not None and new is not None and _published(old) == _published(new):
            return
        if old is not None:
            self.discard(old)
        if new is not None:
            self.add(new)

    def add(self, service: Service) -> None:
        """Mark the public ports of `service` and of its sidekicks as used. A removed service has no ports."""
        for launch in _published(service):
            ports = self.by_environment[service.environment_id]
            for spec in wanted_ports(launch):
                if spec.public is not None:
                    ports.add(spec.protocol, spec.public, spec.bind, service.id)

    def discard(self, service: Service) -> None:
        """Undo `add` for the same row."""
        for launch in _published(service):
            ports = self.by_environment[service.environment_id]
            for spec in wanted_ports(launch):
                if spec.public is not None:
                    ports.discard(spec.protocol, spec.public, spec.bind, service.id)


def _published(service: Service) -> list[LaunchConfig]:
    """Return the launch configs of a service's units that publish ports."""
    if service.removed is not None:
        return []
    return [each for each in launches_of(service.launch, service.sidekicks) if each.ports]


def keep_public_ports(launch: LaunchConfig, before: LaunchConfig) -> LaunchConfig:
    """Return `launch` with unspecified public ports copied from `before`, the config that it upgrades."""
    had = {
        (spec.private, spec.protocol, spec.bind): text
        for text, spec in zip(before.ports, wanted_ports(before), strict=False)
        if spec.public is not None
    }
    ports = tuple(
        text if spec.public is not None else had.pop((spec.private, spec.protocol, spec.bind), text)
        for text, spec in zip(launch.ports, wanted_ports(launch), strict=False)
    )
    return msgspec.structs.replace(launch, ports=ports or launch.ports)


def with_public_ports(
    launch: LaunchConfig, named: HostPorts, hosts: Iterable[Host], allocations: Allocations
) -> LaunchConfig:
    """Return `launch` with a public port assigned to each port that lacks one.

    Each gets the lowest dynamic port that is neither in `named`, the ports of the environment's services, nor in use on
    any of `hosts`. Raises RefusedError if no port is left.
    """
    specs = wanted_ports(launch)
    if all(spec.public is not None for spec in specs):
        return launch
    used = {protocol: named.used(protocol, "") for protocol in ("tcp", "udp")}
    for host in hosts:
        for protocol, public in own_ports(host):
            used[protocol] |= port_bit(public)
        if (held := allocations.ports.get(host.id)) is not None:
            used = {protocol: bits | held.used(protocol, "") for protocol, bits in used.items()}
    for spec in specs:
        used[spec.protocol] |= port_bit(spec.public or 0)
    ports = tuple(
        text if spec.public is not None else _choose(spec, used) for text, spec in zip(launch.ports, specs, strict=True)
    )
    return msgspec.structs.replace(launch, ports=ports)


def _choose(spec: PortSpec, used: dict[str, int]) -> str:
    public = lowest_port(used[spec.protocol])
    if public is None:
        message = f"ports {FIRST_CHOSEN_PORT} to {LAST_PORT} are all taken: name a public port, such as 80:80"
        raise RefusedError("MaxLimitExceeded", message, "ports")
    used[spec.protocol] |= port_bit(public)
    return mapping_text(PortBinding(public=public, private=spec.private, protocol=spec.protocol, bind=spec.bind))
