"""Detects host port conflicts that would leave a container waiting forever."""

from collections.abc import Iterable, Sequence

from node.model import LaunchConfig, RefusedError, ServiceConfig
from node.state.jobs import may_repeat
from node.state.resources.ports import HostPorts
from node.state.resources.published import PortSpec, port_text, wanted_ports
from node.state.rules.affinity import RULE_PREFIX, is_global
from node.state.units import launches_of
from node.state.volumes.mounts import MOVE_LABEL
from node.state.volumes.single_writer import why_old_stops_first


def check_start_first(name: str, old: Sequence[LaunchConfig], new: Sequence[LaunchConfig]) -> None:
    """Raise RefusedError if a port conflict would block an upgrade that starts new containers first.

    That happens if the service `name` cannot change hosts, and its `old` and `new` versions need the same host port.
    Both list the launch configs of the main container and then of its sidekicks.
    """
    why = _why_pinned(new)
    if why is None or _why_pinned(old) is None:
        return
    held = HostPorts()
    for spec in _ports_of(old):
        held.add(spec.protocol, spec.public or 0, spec.bind, 0)
    for spec in _ports_of(new):
        if not held.is_free(spec.protocol, spec.public or 0, spec.bind):
            port = f"port {port_text(spec)}" if spec.public else f"the public side of port {spec.private}"
            message = f"{name} {why}, and there the old container has {port}: let the old ones stop first"
            raise RefusedError("InvalidOption", message, "startFirst")


def can_start_first(service: ServiceConfig, other: Sequence[LaunchConfig]) -> bool:
    """Return whether a release may by default run the launch configs `other` beside the present ones of `service`.

    It may not if one of them holds something that its replacement needs too, is the only writer of its data, or
    must run only once.
    """
    launches = (*launches_of(service.launch, service.sidekicks), *other)
    has_one_writer = why_old_stops_first(other, service, ()) is not None
    return not (service.retain_ip or has_one_writer or any(map(_is_exclusive, launches)))


def _is_exclusive(launch: LaunchConfig) -> bool:
    has_rules = any(name.startswith(f"{RULE_PREFIX}container") or "requested_ip" in name for name in launch.labels)
    reserves = launch.memory_reservation or launch.milli_cpu_reservation or launch.devices or launch.device_requests
    holds_ports = launch.ports or launch.network_mode == "host"
    return bool(has_rules or reserves or holds_ports or not may_repeat(launch))


def _why_pinned(launches: Sequence[LaunchConfig]) -> str | None:
    if is_global(launches[0].labels):
        return "runs on every host"
    is_pinned = any(each.requested_host_id is not None or each.labels.get(MOVE_LABEL) == "no" for each in launches)
    return "stays on its host" if is_pinned else None


def _ports_of(launches: Iterable[LaunchConfig]) -> list[PortSpec]:
    return [spec for launch in launches for spec in wanted_ports(launch)]


def find_shared_port(units: Sequence[Sequence[LaunchConfig]]) -> tuple[int, int, PortSpec] | None:
    """Find a host port that a service needs although another service occupies it on every host.

    `units` holds the launch configs of each service. Returns (index of the service that runs everywhere, index of the
    other service, port), or None if there is no such conflict.
    """
    held = HostPorts()
    everywhere = {index for index, launches in enumerate(units) if _runs_everywhere(launches)}
    for index in sorted(range(len(units)), key=lambda index: index not in everywhere):
        fixed = [(spec.public, spec) for spec in _ports_of(units[index]) if spec.public is not None]
        for public, spec in fixed:
            if (holder := held.holder(spec.protocol, public, spec.bind)) is not None:
                return holder, index, spec
        for public, spec in fixed if index in everywhere else ():
            held.add(spec.protocol, public, spec.bind, index)
    return None


def _runs_everywhere(launches: Sequence[LaunchConfig]) -> bool:
    has_rules = any(label.startswith("io.rancher.scheduler.affinity:") for each in launches for label in each.labels)
    return is_global(launches[0].labels) and not has_rules
