"""Decides whether a host must create, join or leave a Docker swarm in order to be in that of its environment.

The inputs are `local` (what the host's Docker reports), `note` (the host's on-disk note of which swarm it is in) and
`record` (the swarm according to the cluster state). The founder is the host that creates or recovers the swarm; the
epoch rises each time a founder is named.

Never touches a swarm that Corral has not made, and never gives up a manager's data before a recovery has succeeded.
"""

from collections.abc import Sequence
from ipaddress import ip_address, ip_network
from itertools import count
from typing import Literal

from msgspec.structs import replace

from node.capabilities.orchestrators.swarm.model import LocalSwarm, MembershipNote
from node.model import Host, OrchestratorStatus, State, SwarmRecord

FIRST_DATA_PORT = 4790
"""The first UDP port to try for Swarm's overlay networks. Swarm's default, 4789, is taken by Corral's VXLAN."""
POOLS = tuple(f"10.{second}.0.0/16" for second in range(200, 250))
"""Candidate address pools for Swarm's networks, in order of preference."""
LAST_POOL = "172.30.0.0/16"
"""Fallback address pool, for an overlay that takes all of 10.0.0.0/8."""

SwarmAction = Literal["claim", "found", "force", "record", "join", "follow", "leave", "wait", "stay", "foreign"]
"""A host's next action towards membership in its environment's swarm.

The founder of a new swarm takes the first three actions in order:

- `claim`: ask the cluster to name this host the founder.
- `found`: create the swarm, as `docker swarm init` does.
- `record`: write the new swarm's id to the cluster state.
- `force`: as the founder in a recovery, make this host the only manager with `--force-new-cluster`.
- `wait`: do nothing until the founder has created or recovered the swarm.
- `join`: join the recorded swarm as a worker.
- `follow`: remain in the swarm after a recovery, and write the new epoch to the host's note.
- `leave`: give up a membership from an earlier epoch, in order to join or create a swarm afterwards.
- `stay`: change nothing, since the host is in the right swarm.
- `foreign`: change nothing, since Docker is in a swarm that the cluster state does not know.
"""


def hosts_of(state: State, environment_id: int) -> list[Host]:
    """Return the hosts of an environment, oldest first."""
    found = (each for each in state.hosts.values() if each.environment_id == environment_id and each.removed is None)
    return sorted(found, key=lambda each: each.id)


def status_of(host: Host) -> OrchestratorStatus:
    """Return the Swarm status that a host last reported; `starting` if it has reported none."""
    return host.orchestrator or OrchestratorStatus(phase="starting")


def recognise(
    local: LocalSwarm, note: MembershipNote | None, choice: str, record: SwarmRecord | None, hosts: Sequence[Host]
) -> MembershipNote | None:
    """Identify the swarm that Docker is in, and return the host's up-to-date membership note for it.

    Returns None if Docker is in no swarm, or in a foreign swarm. Normally the result is `note`, updated from `local`.
    If `note` is missing or does not match, but Docker is in the swarm of `record`, a new note is built. `choice` is
    used only for that new note: it is the environment's uuid and the time at which the environment chose Swarm.
    """
    if local.state == "inactive":
        return None
    if note is None or not _is_noted(local, note):
        # The data folder may be new, and Docker's the old one.
        known = {status_of(each).swarm_node for each in hosts} - {""}
        if record is None or not record.id or not (local.swarm_id == record.id or known & {*local.managers.values()}):
            return None
        note = MembershipNote(choice=choice, epoch=record.epoch, swarm_id=record.id)
    is_manager = local.is_manager or (note.is_manager and local.state != "active")
    swarm_id = note.swarm_id or local.swarm_id
    return replace(note, node_id=local.node_id or note.node_id, swarm_id=swarm_id, is_manager=is_manager)


def _is_noted(local: LocalSwarm, note: MembershipNote) -> bool:
    if note.node_id:
        return local.node_id in ("", note.node_id)  # A node that is locked, or cannot start, has no id.
    return note.via in local.managers or local.mark == note.mark


def next_move(
    local: LocalSwarm, note: MembershipNote | None, record: SwarmRecord | None, me: Host, hosts: Sequence[Host]
) -> SwarmAction:
    """Return what this host does next; `note` is from `recognise`."""
    if note is None and local.state != "inactive":
        return "foreign"
    if record is None:
        return "claim" if note is None else "foreign"
    if not record.is_formed:
        return _while_founding(note, record, me, hosts)
    if note is None:
        return "join"
    if note.epoch >= record.epoch and note.swarm_id != record.id:
        return "foreign"  # The state is that of a backup.
    if note.epoch < record.epoch and (note.swarm_id != record.id or (note.is_manager and record.founder != me.node)):
        return "leave"
    return "stay" if note.epoch == record.epoch else "follow"


def _while_founding(note: MembershipNote | None, record: SwarmRecord, me: Host, hosts: Sequence[Host]) -> SwarmAction:
    if record.founder != me.node:
        is_there = any(each.node == record.founder and each.up and not each.engine_trouble for each in hosts)
        return "wait" if is_there or record.id or note is not None else "claim"
    if record.id:
        return "force" if note is not None and note.swarm_id == record.id else "wait"
    if note is None:
        return "found"
    if note.epoch < record.epoch:
        return "leave"
    return "record" if note.swarm_id else "wait"


def choose_data_port(hosts: Sequence[Host]) -> int:
    """Return the UDP port for Swarm's overlay networks."""
    taken = {port for each in hosts for port in (each.overlay_port, each.peer_port)}
    return next(port for port in count(FIRST_DATA_PORT) if port not in taken)


def choose_pool(overlay_network: str, hosts: Sequence[Host]) -> str:
    """Return a CIDR for Swarm's networks that avoids Corral's overlay and the hosts' addresses, or else LAST_POOL."""
    used = {ip_address(address) for each in hosts for address in (each.address, *each.facts.addresses) if address}
    pools = (pool for pool in map(ip_network, POOLS) if not pool.overlaps(ip_network(overlay_network)))
    return str(next((pool for pool in pools if not any(address in pool for address in used)), LAST_POOL))
