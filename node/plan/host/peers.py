"""The overlay configuration of one host, from the replicated state: its subnet, and the hosts of its environment.

Pure.  Hosts of other environments are not peers: there is no route to them, and their keys are not accepted.  A host
without a valid WireGuard key is left out too, so that it cannot break the tunnel to the others.
"""

from node.model import Host, State
from node.plan.host.overlay_model import OverlayConfig, Peer, gateway_of
from node.state.tables.hosts import KEY_BYTES


def render_overlay(
    state: State, host: Host, private_key: bytes, listen_address: str, *, address_is_own: bool = True
) -> OverlayConfig:
    """Return the desired overlay configuration of `host`.

    `private_key` is its WireGuard key, which is never stored in the state. `listen_address` is its address on the
    network between the hosts. Pass `address_is_own=False` if no local interface has that address, as behind NAT.
    """
    peers = tuple(
        Peer(
            node=other.node,
            subnet=other.subnet,
            gateway=gateway_of(other.subnet),
            endpoint=other.address,
            port=other.overlay_port,
            public_key=other.overlay_key,
        )
        for other in sorted(state.hosts.values(), key=lambda each: each.id)
        if other.id != host.id
        and other.environment_id == host.environment_id
        and other.state != "removed"
        and other.subnet
        and other.address
        and (state.cluster.overlay_mode == "vxlan" or len(other.overlay_key) == KEY_BYTES)
    )
    return OverlayConfig(
        mode=state.cluster.overlay_mode,
        network=state.cluster.overlay_network,
        subnet=host.subnet,
        gateway=gateway_of(host.subnet),
        listen_port=host.overlay_port,
        underlay_address=listen_address,
        private_key=private_key,
        peers=peers,
        peer_port=host.peer_port,
        address_is_own=address_is_own,
    )
