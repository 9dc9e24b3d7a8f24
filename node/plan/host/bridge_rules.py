"""Anti-spoofing nftables rules for the bridge, so that the metadata server can identify containers by address.

A container can forge any packet, and attract its neighbours' packets by ARP spoofing. But TCP needs both directions:
the server's packets leave only by the bridge port of the container that owns the address, and packets for the server go
to no other port. So no one else can open, read or answer a connection. Other traffic is not touched. Pure.
"""

from collections.abc import Collection, Mapping

from dns.zone import NAMESERVER_ADDRESS
from node.plan.host.overlay_rules import METADATA_PORT

BRIDGE_TABLE = "bridge corral"


def render_bridge_rules(addresses: Collection[str], ports: Mapping[str, str]) -> str:
    """Return the nftables script that keeps metadata replies from reaching a container with a spoofed address.

    `addresses` are the container IPs to protect. `ports` maps the interface name of each bridge port to the IP of its
    container. Replies to other IPs are not filtered: those belong to no container, so the server refuses them anyway.
    """
    pairs = [f'"{port}" . {address}' for port, address in ports.items()]
    answers = f"ip saddr {NAMESERVER_ADDRESS} tcp sport {{ 80, {METADATA_PORT} }}"
    return f"""table {BRIDGE_TABLE}
delete table {BRIDGE_TABLE}
table {BRIDGE_TABLE} {{
set addresses {{ type ipv4_addr; {_elements(addresses)} }}
set ports {{ type ifname . ipv4_addr; {_elements(pairs)} }}
chain answers {{
type filter hook output priority 0; policy accept;
{answers} ip daddr @addresses oifname . ip daddr != @ports counter drop
}}
chain questions {{
type filter hook forward priority -200; policy accept;
ip daddr {NAMESERVER_ADDRESS} counter drop
}}
}}
"""


def _elements(elements: Collection[str]) -> str:
    return f"elements = {{ {', '.join(sorted(elements))} }}" if elements else ""
