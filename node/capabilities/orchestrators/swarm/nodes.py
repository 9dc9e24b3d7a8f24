"""Planner for a swarm's nodes: promotions, demotions, labels, availability and removals.

Roles change one at a time, and only if the managers that are reachable now remain a majority (except from one manager
to two). A dead manager is therefore demoted before another node is promoted. The manager of a removed host is demoted
first too, since it may leave the swarm at any moment. Nodes unknown to Corral are counted, but never changed.
"""

import json
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

import msgspec
from msgspec.structs import replace

from node.capabilities.orchestrators.swarm.membership import status_of
from node.capabilities.orchestrators.swarm.model import HOST_LABEL, MIRRORED_LABEL, Availability, SwarmNode, with_port
from node.model import Host

GRACE_MS = 60_000
"""Time allowed for a manager to restart or take up its role, and for a removed host's node to leave by itself."""


@dataclass(frozen=True, slots=True)
class Roster:
    """The nodes of a swarm, and the hosts of its environment."""

    nodes: Sequence[SwarmNode]
    hosts: Mapping[str, Host]
    """The hosts, by the id of their swarm node."""
    gone: frozenset[str]
    """Ids of the nodes that Corral has added, and that no longer belong to a host."""
    epoch: int
    """A counter that rises with each recovery of the swarm. Only hosts that report this value are promoted."""
    spared: Collection[int] = ()
    """Ids of hosts not to promote, as a recent promotion failed: another try would restart their tasks again."""

    @property
    def unhealthy(self) -> set[str]:
        """Ids of the nodes for which the grace period runs: unreachable managers, and nodes without a host."""
        return {each.id for each in self.nodes if each.role == "manager" and not each.is_reachable} | self.gone


def make_roster(nodes: Sequence[SwarmNode], hosts: Sequence[Host], epoch: int, spared: Collection[int]) -> Roster:
    """Build a Roster by matching each swarm node with its host.

    A host is matched by the node id that it reports or, while it reports none, by the host uuid in the node's label.
    """
    reported = {status_of(each).swarm_node: each for each in hosts}
    silent = {each.uuid: each for each in hosts if not status_of(each).swarm_node}
    found = {each.id: reported.get(each.id) or silent.get(each.labels.get(HOST_LABEL, "")) for each in nodes}
    gone = frozenset(each.id for each in nodes if found[each.id] is None and HOST_LABEL in each.labels)
    return Roster(nodes, {node: host for node, host in found.items() if host is not None}, gone, epoch, spared)


def is_in_charge(roster: Roster, node_id: str) -> bool:
    """Return whether the Corral daemon on the swarm node `node_id` is the one that applies the planned changes.

    That is the daemon on Swarm's leader or, if Corral is down there, on the reachable manager with the lowest id.
    """
    able = [each for each in roster.nodes if each.is_reachable and each.id in roster.hosts and roster.hosts[each.id].up]
    return bool(able) and min(able, key=lambda each: (not each.is_leader, each.id)).id == node_id


def availability_of(host: Host) -> Availability:
    """Return the Swarm availability for a host's node: `drain` in a drain, else `active` or, if inactive, `pause`."""
    return "drain" if host.drain is not None else "active" if host.state == "active" else "pause"


def plan_node_updates(roster: Roster) -> list[SwarmNode]:
    """Return an updated copy of each node whose labels or availability must change."""
    wanted = []
    for node in roster.nodes:
        if (host := roster.hosts.get(node.id)) is not None:
            wanted.append(replace(node, availability=availability_of(host), labels=_labels(node, host)))
        else:
            wanted.append(replace(node, availability="drain") if node.id in roster.gone else node)
    return [new for old, new in zip(roster.nodes, wanted, strict=True) if new != old]


def _labels(node: SwarmNode, host: Host) -> dict[str, str]:
    before: list[str] = []
    with suppress(msgspec.DecodeError):
        before = msgspec.json.decode(node.labels.get(MIRRORED_LABEL, "[]"), type=list[str])
    kept = {name: value for name, value in node.labels.items() if name not in before}
    return {**kept, **host.labels, HOST_LABEL: host.uuid, MIRRORED_LABEL: json.dumps(sorted(host.labels))}


def to_remove(roster: Roster, overdue: Collection[str]) -> list[SwarmNode]:
    """Return the nodes to remove from the swarm.

    `overdue` holds the ids of the nodes that have been unhealthy for GRACE_MS. A voter is never returned, since it must
    be demoted first.
    """
    # Docker does not demote a manager that is no voter, as after a recovery or a promotion that has failed.
    ours = (each for each in roster.nodes if not each.is_voter and (each.id in roster.hosts or each.id in roster.gone))
    return [each for each in ours if each.id in overdue or (each.id in roster.gone and not each.is_ready)]


def next_role(roster: Roster, overdue: Collection[str]) -> SwarmNode | None:
    """Return the next node to promote or demote, with its new role set; None if no change is needed or safe.

    `overdue` holds the ids of the nodes that have been unhealthy for GRACE_MS.
    """
    ours = (each for each in roster.nodes if each.id in roster.hosts or each.id in roster.gone)
    if any((each.role == "manager") != each.is_voter for each in ours):
        return None
    voters = [each for each in roster.nodes if each.is_voter]
    dead = {each.id for each in voters if not each.is_reachable and each.id in overdue}
    wanted = _choose(roster, dead, besides=())
    if wanted != {each.id for each in voters}:
        wanted = _choose(roster, dead, besides=dead)  # Any change is safer without them.
    extra = [each for each in voters if each.id not in wanted]
    extra.sort(key=lambda each: (each.is_reachable, each.id not in roster.gone, each.is_leader))
    missing = [each for each in roster.nodes if each.id in wanted and not each.is_voter]
    reachable = sum(each.is_reachable for each in voters)
    if not wanted:
        return None
    if extra and not extra[0].is_reachable:
        return replace(extra[0], role="worker")
    can_demote = bool(extra) and 2 * (reachable - 1) > len(voters) - 1
    if can_demote and (extra[0].id in roster.gone or not missing):
        return replace(extra[0], role="worker")
    if missing:  # No way leads from one manager to more without a moment in which both are needed.
        is_safe = len(voters) == 1 or 2 * reachable > len(voters) + 1
        return replace(missing[0], role="manager") if is_safe else None
    return None


def _choose(roster: Roster, dead: Collection[str], besides: Collection[str]) -> set[str]:
    """Return who should manage: 1, from three hosts 3, from seven 5; fewer if not enough can.

    An inactive host does not take the role, and keeps it unless an active one does: it is mostly back after a reboot.
    """
    chosen = {each.id for each in roster.nodes if each.is_voter} - roster.hosts.keys() - roster.gone
    size = len(roster.hosts) + len(chosen)
    able = [each for each in roster.nodes if each.id not in besides and _can_manage(roster, each)]
    target = min(1 if size < 3 else 3 if size < 7 else 5, (len(chosen) + len(able) - 1) | 1)
    zones: set[str] = set()

    def rank(node: SwarmNode) -> tuple[object, ...]:
        host = roster.hosts[node.id]
        place = (node.id in dead, host.state != "active", host.zone in zones)
        return (*place, not node.is_voter, not node.is_reachable, not node.is_leader, host.id)

    while able and len(chosen) < target:
        able.remove(best := min(able, key=rank))
        chosen.add(best.id)
        zones |= {roster.hosts[best.id].zone} - {""}
    return chosen


def _can_manage(roster: Roster, node: SwarmNode) -> bool:
    if (host := roster.hosts.get(node.id)) is None:
        return False
    status = status_of(host)
    is_fit = node.is_ready and host.up and status.phase == "ready" and status.swarm_epoch == roster.epoch
    is_free = host.state == "active" and host.id not in roster.spared
    return node.address == with_port(host.address) if node.is_voter else is_fit and is_free
