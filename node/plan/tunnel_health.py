"""Hosts whose tunnel reaches no other host, although their daemons do: mostly a firewall blocks its UDP port.  Pure.

Containers there could talk to no others, so such a host gets no new ones.  But if no host that can run containers has
a working tunnel, as with two hosts, nothing tells which one is at fault, and all get containers.
"""

from collections.abc import Collection, Iterable
from random import Random

from node.model import Host, State
from node.plan.engine_health import answers
from protocol.ids import NodeId

MAX_PROBED = 3


def pick_probed(state: State, host: Host, alive: Collection[NodeId], rng: Random) -> list[Host]:
    """Return some hosts that the tunnel of `host` should reach; first those whose own tunnel works."""
    others = [
        other
        for other in state.hosts.values()
        if other.id != host.id and other.environment_id == host.environment_id and other.removed is None
        if other.node in alive and other.facts.mtu
    ]
    rng.shuffle(others)
    return sorted(others, key=lambda other: other.is_tunnel_down)[:MAX_PROBED]


def has_working_tunnel(hosts: Iterable[Host]) -> bool:
    """Whether one of these hosts can run containers and reach others."""
    return any(host.state == "active" and host.up and answers(host) and not host.is_tunnel_down for host in hosts)


def explain_tunnel(host: Host) -> tuple[str, str] | None:
    """Return what is wrong with the host's tunnel and what to do; None if it works, or if the host is down."""
    if not (host.is_tunnel_down and host.up):
        return None
    return (
        "its tunnel reaches no other host, so hosts with a working one get its new containers",
        f"open UDP {host.overlay_port} between the hosts; `node doctor` there says more",
    )


def describe_tunnel(host: Host) -> str | None:
    """Return the same as one text."""
    said = explain_tunnel(host)
    return None if said is None else ": ".join(said)
