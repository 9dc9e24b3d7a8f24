"""Pre-flight checks that a joining host can run the orchestrator of its environment: Kubernetes or Swarm.

A member of the cluster tells the joining host which orchestrator that is.
"""

from collections.abc import Iterable
from functools import partial

import trio

from node.capabilities.orchestrators.kubernetes.checks import check_kubernetes
from node.capabilities.orchestrators.swarm.docker_api import DockerSwarm
from node.capabilities.orchestrators.swarm.keeper import FOREIGN, LIVE_RESTORE
from node.capabilities.orchestrators.swarm.model import LocalSwarm
from node.config import KUBELET_MARK
from node.engine.client import DEFAULT_URL
from node.engine.raw import connect_raw
from node.membership.preflight import check_port
from node.network.overlay.firewall import find_firewall
from node.plan.host.firewall_advice import describe_ports, ports_for
from node.ports import EngineError
from protocol.join import Finding


async def check_for(choice: str, overlay_network: str) -> tuple[Finding, ...]:
    """Check whether this host can run the orchestrator `choice`, such as `swarm` or `kubernetes 1.34.3`.

    `overlay_network` is the CIDR of Corral's container network. Any other orchestrator gives no findings. Nothing on
    the host is changed.
    """
    name, _, version = choice.partition(" ")
    if name == "kubernetes":
        check = partial(check_kubernetes, version, overlay_network, is_set_up=KUBELET_MARK.exists())
        found: Iterable[Finding] = await trio.to_thread.run_sync(check)
    elif name == "swarm":
        try:
            found = check_swarm(await DockerSwarm(partial(connect_raw, DEFAULT_URL)).local())
        except EngineError as error:
            found = [Finding("Swarm", "fail", str(error)[:1000], "see to that, and join again")]
    else:
        return ()
    return (*found, *describe_ports(await find_firewall(), ports_for(name)))


def check_swarm(local: LocalSwarm) -> list[Finding]:
    """Check that the local Docker can join a swarm.

    If Docker is in a swarm already, that is only a warning, since it may be the swarm of this environment.
    """
    if local.has_live_restore:
        return [Finding("Swarm", "fail", *LIVE_RESTORE.split(": ", 1))]
    if local.state != "inactive":
        detail = "Docker is in a swarm already; if that is another one, Corral leaves it alone and adds no node"
        return [Finding("Swarm", "warn", detail, FOREIGN.partition(": ")[2])]
    return [_check_port(port, kind.upper()) for port, kind in ports_for("swarm")]


def _check_port(port: int, kind: str) -> Finding:
    found = check_port("Swarm's port", kind, "0.0.0.0", port, "")
    advice = f"end what `ss -lntup sport {port}` shows"
    return found if found.ok else Finding(found.check, "fail", found.detail, advice)
