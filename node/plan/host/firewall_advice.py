"""Suggests the ufw, firewalld or iptables commands that admit traffic from other hosts and containers.

Corral never opens a port to the outside itself. A host describes its firewall to others in a `Finding` (the result of a
diagnostic check) that contains the commands. Pure.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Literal

import msgspec

from node.plan.host.overlay_model import TRUSTED_ZONE
from protocol.join import Finding

Firewall = Literal["ufw", "firewalld", "iptables"]

CHECK = "firewall"
"""The `Finding.check` name of the finding that describes a host's firewall."""
_COMMANDS = re.compile(r"`.+`")
_PORT_CHECK = re.compile(r"(peer|overlay|orchestrator) port ")
Protocol = Literal["tcp", "udp"]
SWARM_DATA_PORT = 4790
"""The UDP port of Swarm's VXLAN. It is unauthenticated: whoever reaches it can send packets into Swarm's networks."""
CONTROL_PORTS = frozenset({2377, 2380, 6443})
"""Ports on which only Swarm managers and Kubernetes control plane hosts listen."""
_PORTS: Mapping[str, Sequence[tuple[int, Protocol]]] = {
    "kubernetes": ((2380, "tcp"), (6443, "tcp"), (10250, "tcp")),
    "swarm": ((2377, "tcp"), (7946, "tcp"), (7946, "udp"), (SWARM_DATA_PORT, "udp")),
}


def ports_for(orchestration: str) -> Sequence[tuple[int, Protocol]]:
    """Return the extra ports that `kubernetes` or `swarm` needs open between hosts; empty for any other value."""
    return _PORTS.get(orchestration, ())


def describe_firewall(
    firewall: Firewall | None, api: int, peer: int, overlay: int, orchestration: str = ""
) -> tuple[Finding, ...]:
    """Return a finding with the firewall commands that open all ports which other hosts must reach on this host.

    `api`, `peer` and `overlay` are Corral's port numbers. If `orchestration` is `kubernetes` or `swarm`, that
    orchestrator's ports are included. The result is empty if `firewall` is None.
    """
    own = [(api, "tcp"), (peer, "tcp"), (peer, "udp"), (overlay, "udp")]
    return describe_ports(firewall, [*own, *ports_for(orchestration)])


def describe_ports(firewall: Firewall | None, ports: Sequence[tuple[int, str]]) -> tuple[Finding, ...]:
    """Return the finding with the commands that open `ports`; none without a firewall."""
    match firewall:
        case None:
            return ()
        case "ufw":
            commands = " && ".join(f"ufw allow {port}/{kind}" for port, kind in ports)
        case "firewalld":
            commands = _firewall_cmd(" ".join(f"--add-port={port}/{kind}" for port, kind in ports))
        case "iptables":
            commands = " && ".join(f"iptables -I INPUT -p {kind} --dport {port} -j ACCEPT" for port, kind in ports)
    return (Finding(CHECK, "ok", f"{firewall} is active; other hosts need `{commands}`"),)


def advise_ports(findings: Iterable[Finding], target_findings: Iterable[Finding], target: str) -> tuple[Finding, ...]:
    """Return `findings`, with firewall commands added to the advice of each failed port check.

    `findings` come from probing the host named `target`. The commands are taken from `target_findings`, which that host
    has reported about itself.
    """
    commands = next((_COMMANDS.search(each.detail) for each in target_findings if each.check == CHECK), None)

    def advise(finding: Finding) -> Finding:
        if commands is None or finding.ok or not _PORT_CHECK.match(finding.check):
            return finding
        return msgspec.structs.replace(finding, try_=f"on {target}: {commands[0]}; or {finding.try_}"[:1000])

    return tuple(map(advise, findings))


def advise_bridge(firewall: Firewall | None, bridge: str, tunnel: str) -> str:
    """Return advice on how to let this host's containers reach their DNS server and the tunnel.

    `bridge` and `tunnel` are the interface names of the containers' bridge and of the overlay tunnel to other hosts.
    """
    match firewall:
        case "firewalld":
            trust = _firewall_cmd(f"--zone={TRUSTED_ZONE} --change-interface={tunnel}")
            return f"`{trust}`; if `firewall-cmd --get-active-zones` lacks {bridge}, restart Docker"
        case "ufw":
            ways = (
                f"allow in on {bridge} to any port 53",
                f"route allow in on {tunnel}",
                f"route allow in on {bridge}",
            )
            return "`" + " && ".join(f"ufw {way}" for way in ways) + "`"
    return (
        f"let {bridge} reach port 53, and forward between {bridge} and {tunnel}: "
        "see which rule drops with `nft list ruleset` and `iptables -S`"
    )


def _firewall_cmd(options: str) -> str:
    """Change the running and the saved rules; a reload would drop what others have not saved."""
    return f"firewall-cmd {options} && firewall-cmd --permanent {options}"
