"""Which host restarts next in an upgrade of Corral itself, and when the upgrade is over.

Pure.  No host restarts before all have installed the release; then one at a time: learners, voters, the leader.  Hosts
that are down are left out, but one that fails with the new release stops the upgrade.  All that it knows is in the
state, so another leader goes on where this one was.
"""

from collections.abc import Collection, Mapping

from node.commands import EndClusterUpgrade, GiveUpgradeTurn
from node.model import ClusterUpgrade, Host, State
from node.model.hosts import SILENT_ENGINE
from node.ports import ConsensusView, MemberView
from protocol.ids import NodeId

PATIENCE_MS = 600_000
"""For installing, and for a restart; longer than a host needs to give up by itself and go back."""
WELL_WITHIN_MS = 30_000
"""For hosts to catch up, after a restart or under a new leader."""

Step = GiveUpgradeTurn | EndClusterUpgrade


def plan_cluster_upgrade(
    state: State, group: ConsensusView, members: Mapping[NodeId, MemberView], well: Collection[NodeId], now: int
) -> tuple[Step, ...]:
    """Return the next step, if one is due; `well` are the nodes that answer and keep up with the log."""
    upgrade = state.cluster.upgrade
    if upgrade is None or not upgrade.is_moving:
        return ()
    hosts = [host for host in state.hosts.values() if host.removed is None]
    if away := next((host for host in hosts if host.id == upgrade.turn), None):
        return _wait(upgrade, now, PATIENCE_MS, f"{away.name} has not come back from its restart: see its log")
    if upgrade.turn is not None:
        return (EndClusterUpgrade(number=upgrade.number, error="a host was removed while it restarted"),)
    able = [host for host in hosts if host.node in well or host.up]
    able = [host for host in able if not has_trouble(host, members.get(host.node))]
    if slow := [host for host in able if upgrade.of_host(host.id).status == "waiting"]:
        return _wait(upgrade, now, PATIENCE_MS, f"{slow[0].name} has not installed the release in time: see its log")
    done = [host for host in hosts if upgrade.of_host(host.id).status == "done" and not upgrade.is_rollback]
    if lost := [host for host in done if host.node not in well or host not in able]:
        why = f"{lost[0].name} is down or in trouble since it has the new release: see its log"
        return _wait(upgrade, now, WELL_WITHIN_MS, why)
    ready = [host for host in able if upgrade.of_host(host.id).status == "ready"]
    if not ready and upgrade.is_rollback:
        # Their trouble may be the reason for the rollback.  They come last, since they may fail with any release.
        rest = {host.id: upgrade.of_host(host.id).status for host in hosts if host.node in well}
        ready = [host for host in hosts if rest.get(host.id) == "ready"]
        if not ready and "waiting" in rest.values() and abs(now - upgrade.since) <= WELL_WITHIN_MS:
            return ()
    if not ready:
        return (EndClusterUpgrade(number=upgrade.number),)
    host = min(ready, key=lambda host: (host.node == group.leader, host.node in group.voters, host.id))
    if why := _why_not_now(host, hosts, group.voters, well):
        return _wait(upgrade, now, WELL_WITHIN_MS, why)
    return (GiveUpgradeTurn(number=upgrade.number, host_id=host.id),)


def has_trouble(host: Host, member: MemberView | None) -> bool:
    """Whether a host would fail a trial, unless its release is the cause."""
    return host.engine_trouble in SILENT_ENGINE or (member is not None and member.problem not in ("", "copy"))


def _why_not_now(host: Host, hosts: Collection[Host], voters: Collection[NodeId], well: Collection[NodeId]) -> str:
    if host.node not in well:
        return f"{host.name} does not keep up with the leader: see `node cluster status`"
    missing = {node for node in voters if node not in well}
    # One or two voters have none to spare in any case: changes wait for the restart.
    if host.node in voters and missing and 2 * (len(voters) - len(missing) - 1) <= len(voters):
        names = ", ".join(each.name for each in hosts if each.node in missing) or "a removed host"
        return f"without {host.name} too few hosts would vote: bring {names} back first"
    return ""


def _wait(upgrade: ClusterUpgrade, now: int, patience: int, why: str) -> tuple[Step, ...]:
    return (EndClusterUpgrade(number=upgrade.number, error=why),) if abs(now - upgrade.since) > patience else ()
