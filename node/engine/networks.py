"""Creates, replaces and removes the overlay's bridge network.  All functions block, and raise the client's errors."""

import logging
import re
from collections.abc import Mapping
from typing import Any

import docker
import docker.errors

from node.model.containers import LEAKED_PORT_ADVICE
from node.plan.host.spec import CLUSTER_LABEL
from node.ports import (
    EngineError,
    NetworkSpec,
    address_taken_message,
)

MTU_OPTION = "com.docker.network.driver.mtu"
GATEWAY_MODE_OPTION = "com.docker.network.bridge.gateway_mode_ipv4"
_ALLOCATED_PORT = re.compile(r":(\d{1,5}) failed: port is already allocated")
"""Matches Docker's error for a host port that Docker itself has reserved, as opposed to another program."""

log = logging.getLogger("corral.engine")


def ensure_network(client: docker.APIClient, spec: NetworkSpec, cluster_id: str) -> str:
    """Create or replace the network, connect the containers that have lost it, and return its MTU.

    Docker cannot change the options of a network. So when an upgrade of Docker calls for another gateway mode, the
    containers are moved to a new network while they run. The next call completes a move that was interrupted. A network
    that differs only in its MTU is kept while a container is on it, so the result may differ from `spec.mtu`.
    """
    # Since Docker 28, packets from other hosts to a container's address are dropped in the default mode.
    gateway_mode = "nat-unprotected" if _engine_major(client) >= 28 else None
    networks = [each for each in client.networks(names=[spec.name]) if each["Name"] == spec.name]
    if any((each.get("Labels") or {}).get(CLUSTER_LABEL) != cluster_id for each in networks):
        raise EngineError("invalid", f"another Docker network is called {spec.name}: remove or rename it")
    moved: dict[str, str | None] = {}
    try:
        for network in networks:
            mtu = _mtu_of(network)
            if _fits(network, spec) and network["Options"].get(GATEWAY_MODE_OPTION) != gateway_mode:
                log.warning("this release of Docker needs other options for the network %s: replacing it", spec.name)
                _disconnect_all(client, spec.name, moved)
            # Stopped containers count as well: they could not start on a new network with the same name.
            elif _fits(network, spec) and (mtu == str(spec.mtu) or _is_used(client, network["Id"])):
                return mtu
            client.remove_network(network["Id"])
        _create(client, spec, cluster_id, gateway_mode)
        return str(spec.mtu)
    finally:
        _connect_missing(client, spec, moved)


def _disconnect_all(client: docker.APIClient, name: str, moved: dict[str, str | None]) -> None:
    """Disconnect all containers, also the user's own, and enter their addresses into `moved`."""
    for row in client.containers(all=True, filters={"network": [name]}):
        endpoint = row["NetworkSettings"]["Networks"][name]
        moved[row["Id"]] = (endpoint.get("IPAMConfig") or {}).get("IPv4Address") or endpoint.get("IPAddress") or None
        client.disconnect_container_from_network(row["Id"], name)


def _connect_missing(client: docker.APIClient, spec: NetworkSpec, moved: Mapping[str, str | None]) -> None:
    """Connect containers that belong on the network.  One that fails does not keep the others from it."""
    addresses = {**moved, **spec.addresses}
    for row in client.containers(all=True) if addresses else ():
        belongs = row["Id"] in moved or (row["Id"] in addresses and row["HostConfig"]["NetworkMode"] == spec.name)
        if belongs and spec.name not in (row["NetworkSettings"]["Networks"] or ()):
            try:
                client.connect_container_to_network(row["Id"], spec.name, ipv4_address=addresses[row["Id"]])
            except docker.errors.APIError as error:
                log.warning(
                    "the container %s is not on the network %s: %s", row["Id"][:12], spec.name, error.explanation
                )


def _create(client: docker.APIClient, spec: NetworkSpec, cluster_id: str, gateway_mode: str | None) -> None:
    options = {
        "com.docker.network.bridge.name": spec.bridge,
        # Docker would hide the sender behind the host's address; our rules masquerade only traffic that leaves the
        # overlay.
        "com.docker.network.bridge.enable_ip_masquerade": "false",
        MTU_OPTION: str(spec.mtu),
    }
    if gateway_mode:
        options[GATEWAY_MODE_OPTION] = gateway_mode
    pool = docker.types.IPAMPool(subnet=spec.subnet, gateway=spec.gateway)
    client.create_network(
        spec.name,
        driver="bridge",
        options=options,
        ipam=docker.types.IPAMConfig(pool_configs=[pool]),
        labels={CLUSTER_LABEL: cluster_id},
        check_duplicate=True,
    )


def remove_network(client: docker.APIClient, name: str) -> None:
    """Remove the Docker network `name`, but only if it has Corral's cluster label."""
    for network in client.networks(names=[name]):
        if network["Name"] == name and CLUSTER_LABEL in (network.get("Labels") or {}):
            client.remove_network(network["Id"])


def find_address_holder(client: docker.APIClient, external_id: str) -> str | None:
    """Return a message naming the container that occupies this container's IP address; None if none does."""
    wanted = client.inspect_container(external_id)["NetworkSettings"]["Networks"]
    for name, endpoint in wanted.items():
        address = (endpoint.get("IPAMConfig") or {}).get("IPv4Address")
        for holder in (client.inspect_network(name).get("Containers") or {}).values() if address else ():
            if str(holder["IPv4Address"]).partition("/")[0] == address:
                return address_taken_message(address, str(holder["Name"]))
    return None


def explain_leaked_port(client: docker.APIClient, message: str) -> str | None:
    """Return advice if the error `message` is about a port that Docker has reserved for no container, otherwise None.

    After a power loss during a container's start, Docker restores the port mapping, and then deletes the stale endpoint
    without releasing the port (moby/libnetwork#1790). No call of its API releases the port, but its next restart does.
    """
    match = _ALLOCATED_PORT.search(message)
    if match is None:
        return None
    port = int(match[1])
    if any(each.get("PublicPort") == port for row in client.containers() for each in row["Ports"] or ()):
        return None
    return (
        f"Docker says that port {port} is already allocated, but no running container publishes it, as can happen after"
        f" a power loss: {LEAKED_PORT_ADVICE}"
    )


def _mtu_of(network: Mapping[str, Any]) -> str:
    return str((network.get("Options") or {}).get(MTU_OPTION, "unknown"))


def _is_used(client: docker.APIClient, network_id: str) -> bool:
    return bool(client.containers(all=True, filters={"network": [network_id]}))


def _fits(network: dict[str, Any], spec: NetworkSpec) -> bool:
    """Whether the network has the wanted settings, apart from its MTU."""
    bridge = (network.get("Options") or {}).get("com.docker.network.bridge.name")
    pools = (network.get("IPAM") or {}).get("Config") or [{}]
    return bool(pools[0].get("Subnet") == spec.subnet and bridge == spec.bridge)


def _engine_major(client: docker.APIClient) -> int:
    major = str(client.version()["Version"]).split(".", 1)[0]
    return int(major) if major.isdigit() else 0
