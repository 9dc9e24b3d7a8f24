"""Renders the `ContainerSpec` (name, labels, network, ports) from which Docker creates a container of the state.

Pure. Labels are those of Rancher 1.0, plus the cluster's id, by which we recognise our own containers.
"""

from pathlib import PurePosixPath
from typing import Any

import msgspec

from dns.zone import NAMESERVER_ADDRESS
from node.model import Container, LaunchConfig, PortBinding, State
from node.plan.host.isolation import has_only_internal_networks
from node.plan.host.names import resolv_conf_of
from node.ports import ContainerSpec
from node.state.resources.published import effective_binding
from node.state.rules.affinity import is_global
from node.state.rules.engine import MAX_HOSTNAME, uses_cluster_dns, without_no_create
from node.state.rules.privileges import requests_api_key
from node.state.traffic.domains import HTTP_PORT, HTTPS_PORT, is_built_in_balancer
from node.state.traffic.listeners import listeners_of
from node.state.units import PRIMARY_LAUNCH_CONFIG
from node.state.volumes.mounts import may_lose_data
from node.state.volumes.standbys import standby_of

OVERLAY_NETWORK = "corral"
"""The engine's name for the overlay's bridge network."""
CLUSTER_LABEL = "io.corral.cluster"
UUID_LABEL = "io.rancher.container.uuid"
HOSTNAME_OVERRIDE = "io.rancher.container.hostname_override"
"""A label that, when set to `container_name`, makes the container's name its hostname."""
DOCKER_NAME_PREFIX = "r-"
HEALTHCHECK_LABEL = "corral.healthcheck"
"""A label that, when set to `none`, disables the image's HEALTHCHECK, as `docker run --no-healthcheck` does."""
BALANCER_CONFIG = PurePosixPath("/etc/corral-balancer/haproxy.cfg")
BALANCER_SOCKET = PurePosixPath("/run/corral-balancer/master.sock")
BALANCER_HANDOVER = BALANCER_CONFIG.with_name("ipv6.sock")
"""Where the built-in balancer gets its IPv6 listeners: node.capabilities.balancers.ipv6."""
_HAPROXY = {
    "entry_point": ("haproxy",),
    "command": ("-W", "-db", "-S", f"{BALANCER_SOCKET},mode,600", "-f", str(BALANCER_CONFIG)),
    "stop_signal": "SIGUSR1",
}
"""Launch overrides for a load balancer, whatever its image: HAProxy in master-worker mode, with a graceful stop."""


def render_spec(container: Container, state: State, *, by_uuid: bool = False) -> ContainerSpec:
    """Return the spec from which Docker creates `container`.

    Its Docker name is `r-<name>`, or its uuid if it has no name. Pass `by_uuid` to force the uuid after a name
    conflict.
    """
    is_managed = container.launch.network_mode == "managed"
    direct = ipv6_ports(container, state)
    ports = (msgspec.structs.replace(each, bind="0.0.0.0") if each in direct else each for each in container.ports)
    return ContainerSpec(
        name=container.uuid if by_uuid or not container.name else f"{DOCKER_NAME_PREFIX}{container.name}",
        launch=_decide_launch(container, state),
        network=OVERLAY_NETWORK if is_managed else container.launch.network_mode,
        address=container.address,
        ports=tuple(effective_binding(state.hosts[container.host_id or 0], port) for port in ports),
        anonymous_volumes=container.anonymous_volumes,
        resolv_conf=resolv_conf_of(container, state) if uses_cluster_dns(container.launch) else None,
        ignores_health=container.launch.labels.get(HEALTHCHECK_LABEL) == "none",
        is_confined=state.services.get(container.service_id or 0, container).is_confined,
        is_balancer=runs_haproxy(container, state),
        pooled=_place_in_pool(container, state),
    )


def _place_in_pool(container: Container, state: State) -> tuple[str, str] | None:
    """Volumes begin in the pool, since moving them there later stops their containers, perhaps in a first import."""
    standby, host = standby_of(state, container.stack_id or 0), state.hosts.get(container.host_id or 0)
    if standby is None or host is None or not host.pool or standby.primary not in (None, host):
        return None
    is_separate = any(state.volumes[each].is_per_host for each in container.volume_ids if each in state.volumes)
    if is_separate or may_lose_data(container.launch) or is_global(container.launch.labels):
        return None
    return host.pool, standby.stack.uuid


def runs_haproxy(container: Container, state: State) -> bool:
    """Whether a container is the main container of a load balancer service, rather than a sidecar."""
    service = state.services.get(container.service_id or 0)
    return service is not None and service.kind == "loadBalancerService" and not container.sidekick


def ipv6_ports(container: Container, state: State) -> list[PortBinding]:
    """Return the ports of the built-in balancer that Docker publishes only on IPv4, as HAProxy gets IPv6 directly."""
    if not (runs_haproxy(container, state) and is_built_in_balancer(state.services[container.service_id or 0])):
        return []
    usual = [("", port, port, "tcp") for port in (HTTP_PORT, HTTPS_PORT)]
    return [each for each in container.ports if (each.bind, each.public, each.private, each.protocol) in usual]


def ipv6_warning(container: Container, state: State, command: str) -> str | None:
    """Return a warning if the built-in balancer's container, which runs `command`, still has IPv6 by Docker's proxy."""
    if "haproxy" not in command or str(BALANCER_HANDOVER) in command or not ipv6_ports(container, state):
        return None
    return (
        f"HAProxy sees IPv6 visitors with a private address: `node container rm {container.title}` gets a new container"
    )


def _decide_launch(container: Container, state: State) -> LaunchConfig:
    """Return the launch config with the fields that the cluster decides."""
    launch = container.launch
    changed: dict[str, Any] = {"labels": {**launch.labels, **render_labels(container, state)}}
    changed["hostname"] = hostname_of(container)
    changed["data_volumes"] = tuple(map(without_no_create, launch.data_volumes))
    if uses_cluster_dns(launch):
        # Its resolv.conf names the cluster's DNS server and contains the search suffixes.
        # On the overlay, Docker's embedded resolver (127.0.0.11) forwards to `dns`, from the container's own address.
        servers = (NAMESERVER_ADDRESS,) if launch.network_mode == "managed" else ()
        changed |= {"dns": servers, "dns_search": (), "dns_opt": ()}
    if launch.is_balancer:
        changed["expose"] = tuple(str(each.port) for each in listeners_of(launch))
    if requests_api_key(launch.labels):
        # The agent adds the secret key when it creates the container.
        key = {"CATTLE_URL": f"http://{NAMESERVER_ADDRESS}/v1", "CATTLE_ACCESS_KEY": f"container-1i{container.id}"}
        changed["environment"] = launch.environment | key
    if container.service_id is not None:
        # The agent restarts containers of services itself, with a back-off that users can see.
        changed["restart_policy"] = None
    elif launch.restart_policy == "always":
        # After a reboot, `always` would revive a stopped writer: beside its successor, or on a fenced host.
        changed["restart_policy"] = "unless-stopped"
    if has_only_internal_networks(state, container):
        # Until its bridge port is bound, a forged sender address would get past the firewall. `cap_add` overrides this.
        changed["cap_drop"] = (*launch.cap_drop, "NET_RAW")
    if runs_haproxy(container, state):
        changed |= _HAPROXY
    if ipv6_ports(container, state):
        changed["command"] += ("-x", str(BALANCER_HANDOVER))
    return msgspec.structs.replace(launch, **changed)


def hostname_of(container: Container) -> str | None:
    """Return the hostname that a container is created with, or None if Docker chooses it."""
    launch = container.launch
    has_own_name = launch.network_mode != "container" and launch.uts != "host"
    if launch.labels.get(HOSTNAME_OVERRIDE) == "container_name" and container.name and has_own_name:
        return shorten_hostname(container.name)
    return launch.hostname


def shorten_hostname(name: str) -> str:
    """Shorten a container's name to the maximum length of a Linux hostname, keeping its `_<number>` suffix."""
    if len(name) <= MAX_HOSTNAME:
        return name
    rest, mark, number = name.rpartition("_")
    return f"{rest[: MAX_HOSTNAME - len(mark) - len(number)]}{mark}{number}"


def render_labels(container: Container, state: State) -> dict[str, str]:
    """Return the labels that Corral sets on a container. They override user labels with the same names."""
    labels = {
        CLUSTER_LABEL: state.cluster.id,
        UUID_LABEL: container.uuid,
    }
    if container.name:
        labels["io.rancher.container.name"] = container.name
    if container.address is not None:
        prefix = state.cluster.overlay_network.partition("/")[2]
        labels["io.rancher.container.ip"] = f"{container.address}/{prefix}"
    service = state.services.get(container.service_id) if container.service_id is not None else None
    stack = state.stacks.get(container.stack_id) if container.stack_id is not None else None
    if service is not None and stack is not None:
        path = "/".join(filter(None, (stack.name, service.name, container.sidekick)))
        labels |= {
            "io.rancher.stack.name": stack.name,
            "io.rancher.stack_service.name": path,
            "io.rancher.project.name": stack.name,
            "io.rancher.project_service.name": path,
            "io.rancher.service.deployment.unit": container.deployment_unit,
            "io.rancher.service.launch.config": container.sidekick or PRIMARY_LAUNCH_CONFIG,
        }
    return labels
