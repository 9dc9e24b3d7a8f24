"""Renders the nftables table that load-balances the stable addresses (VIPs) of services to containers. Pure.

Each VIP has a chain, which distributes new connections round-robin. A script is one transaction, and touches only the
chains of the VIPs that changed. Packets for a VIP without containers are routed towards the overlay's tunnel, and
rejected there. The overlay's firewall rules are in a separate table, which is only replaced as a whole.
"""

from collections.abc import Collection, Iterator, Mapping

from node.model import State
from node.plan.host.overlay_model import is_in_network
from node.plan.host.overlay_rules import VIP_TABLE, digest
from node.state.traffic.vips import VIP_NETWORK

Targets = Mapping[str, tuple[str, ...]]
"""Stable address → the addresses of the containers behind it."""

STAMP = "stamp"
"""Name of the chain whose only rule carries the digest of the table's targets."""


def stamp_of(targets: Targets) -> str:
    """Return the digest that identifies a table with these targets."""
    return digest(repr(sorted(targets.items())))


def render_table(targets: Targets, bridge: str, tunnel: str) -> str:
    """Return the script that rebuilds the whole table from scratch.

    `bridge` and `tunnel` are the interface names of the containers' bridge and of the overlay tunnel to other hosts.
    """
    forward = "ip daddr vmap @services"
    stray = f'ip daddr {VIP_NETWORK} oifname "{tunnel}" goto refuse;'
    # Without this, a container on the same bridge would answer directly, and from an address that was not called.
    hairpin = f'ct status dnat ct original ip daddr {VIP_NETWORK} oifname "{bridge}" masquerade'
    return f"""table {VIP_TABLE}
delete table {VIP_TABLE}
table {VIP_TABLE} {{
map services {{ type ipv4_addr : verdict; }}
chain {STAMP} {{ }}
chain refuse {{ ct state invalid drop; meta l4proto tcp reject with tcp reset; reject; }}
chain from_containers {{ type nat hook prerouting priority -110; iifname "{bridge}" {forward}; }}
chain from_host {{ type nat hook output priority -110; {forward}; }}
chain hairpin {{ type nat hook postrouting priority 90; {hairpin}; }}
chain refuse_containers {{ type filter hook forward priority -10; {stray} }}
chain refuse_host {{ type filter hook output priority -10; {stray} }}
}}
{render_change({}, targets)}"""


def render_change(old: Targets, new: Targets) -> str:
    """Return the script that takes a table from `old` to `new`."""
    lines = [f"flush chain {VIP_TABLE} {STAMP}", f'add rule {VIP_TABLE} {STAMP} return comment "{stamp_of(new)}"']
    for vip in sorted(old.keys() - new.keys()):
        lines += [f"delete element {VIP_TABLE} services {{ {vip} }}", f"delete chain {VIP_TABLE} to_{vip}"]
    for vip, addresses in new.items():
        if addresses != old.get(vip):
            lines.append(f"{'flush' if vip in old else 'add'} chain {VIP_TABLE} to_{vip}")
            lines += (f"add rule {VIP_TABLE} to_{vip} {rule}" for rule in _round_robin_rules(addresses))
    if added := ", ".join(f"{vip} : goto to_{vip}" for vip in new if vip not in old):
        lines.append(f"add element {VIP_TABLE} services {{ {added} }}")
    return "\n".join(lines) + "\n"


def _round_robin_rules(addresses: tuple[str, ...]) -> Iterator[str]:
    """Each rule takes its share of what the earlier ones leave.  A map for each address would load in quadratic
    time."""
    usable = [each for each in addresses if ":" not in each]  # One of IPv6 would fail the whole script.
    for place, address in enumerate(usable):
        left = len(usable) - place
        yield f"numgen inc mod {left} 0 dnat to {address}" if left > 1 else f"dnat to {address}"


def has_stale_flows(old: Targets, new: Targets) -> bool:
    """Whether a change removes a target, so that conntrack entries may still point to it."""
    return any(not {*addresses} <= {*new.get(vip, ())} for vip, addresses in old.items())


def pick_abandoned(state: State, addresses: Collection[str]) -> set[str]:
    """Return those overlay addresses whose containers are gone, or were given up on a host that is down.

    Such a container closes no connection. One that waits for its host to return may still continue them.
    """
    rows = (row for row in state.containers.values() if row.address in addresses and row.removed is None)
    alive = {row.address for row in rows if row.desired == "running" or state.hosts[row.host_id or 0].up}
    return {each for each in addresses if each not in alive and is_in_network(each, state.cluster.overlay_network)}
