"""Policy for hosts whose overlay tunnel reaches no other host, usually because a firewall blocks its UDP port.

Such a host's daemon is still connected, but its containers would be isolated, so it gets no new containers. The
exception is when no usable host has a working tunnel, as when one of only two hosts is blocked. The faulty host cannot
be identified then, so all hosts get containers. Pure.
"""

from collections.abc import Collection, Iterable
from random import Random

from node.model import Host, State
from node.plan.engine_health import is_engine_responsive
from protocol.ids import NodeId

MAX_PROBED = 3


def pick_probe_targets(state: State, host: Host, alive: Collection[NodeId], rng: Random) -> list[Host]:
    """Return up to MAX_PROBED random hosts against which `host` tests its tunnel.

    They are in its environment and among the `alive` nodes. Hosts whose own tunnel works are preferred.
    """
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
    return any(
        host.state == "active" and host.up and is_engine_responsive(host) and not host.is_tunnel_down for host in hosts
    )


def explain_tunnel(host: Host) -> tuple[str, str] | None:
    """Return what is wrong with the host's tunnel and what to do; None if it works, or if the host is down."""
    if not (host.is_tunnel_down and host.up):
        return None
    return (
        "its tunnel reaches no other host, so hosts with a working one get its new containers",
        f"open UDP {host.overlay_port} between the hosts; `node doctor` there says more",
    )


def describe_tunnel(host: Host) -> str | None:
    """Return the problem and advice of `explain_tunnel` as one string, or None."""
    explanation = explain_tunnel(host)
    return None if explanation is None else ": ".join(explanation)
