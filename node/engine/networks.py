"""Creates, replaces and removes the overlay's bridge network.  All functions block, and raise the client's errors."""

from collections.abc import Mapping
from typing import Any

import docker
import docker.errors

from node.plan.host.spec import CLUSTER_LABEL
from node.ports import (
    EngineError,
    NetworkSpec,
    describe_holder,
)

MTU_OPTION = "com.docker.network.driver.mtu"


def ensure_network(client: docker.APIClient, spec: NetworkSpec, cluster_id: str) -> str:
    """Create or replace the network; return its MTU."""
    for network in client.networks(names=[spec.name]):
        if network["Name"] != spec.name:
            continue
        if (network.get("Labels") or {}).get(CLUSTER_LABEL) != cluster_id:
            raise EngineError("invalid", f"another Docker network is called {spec.name}: remove or rename it")
        mtu = _mtu_of(network)
        # Stopped containers count as well: they could not start on a new network with the same name.
        if _fits(network, spec) and (mtu == str(spec.mtu) or _is_used(client, network["Id"])):
            return mtu
        client.remove_network(network["Id"])
    options = {
        "com.docker.network.bridge.name": spec.bridge,
        # Docker would hide the sender behind the host's address; our rules masquerade only traffic that leaves the
        # overlay.
        "com.docker.network.bridge.enable_ip_masquerade": "false",
        MTU_OPTION: str(spec.mtu),
    }
    if _engine_major(client) >= 28:
        # Since Docker 28, packets from other hosts to a container's address are dropped without this option.
        options["com.docker.network.bridge.gateway_mode_ipv4"] = "nat-unprotected"
    pool = docker.types.IPAMPool(subnet=spec.subnet, gateway=spec.gateway)
    client.create_network(
        spec.name,
        driver="bridge",
        options=options,
        ipam=docker.types.IPAMConfig(pool_configs=[pool]),
        labels={CLUSTER_LABEL: cluster_id},
        check_duplicate=True,
    )
    return str(spec.mtu)


def remove_network(client: docker.APIClient, name: str) -> None:
    """Remove our network, but not another one with the same name."""
    for network in client.networks(names=[name]):
        if network["Name"] == name and CLUSTER_LABEL in (network.get("Labels") or {}):
            client.remove_network(network["Id"])


def find_address_holder(client: docker.APIClient, external_id: str) -> str | None:
    """Return which container has an address that another one should have."""
    wanted = client.inspect_container(external_id)["NetworkSettings"]["Networks"]
    for name, endpoint in wanted.items():
        address = (endpoint.get("IPAMConfig") or {}).get("IPv4Address")
        for holder in (client.inspect_network(name).get("Containers") or {}).values() if address else ():
            if str(holder["IPv4Address"]).partition("/")[0] == address:
                return describe_holder(address, str(holder["Name"]))
    return None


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
