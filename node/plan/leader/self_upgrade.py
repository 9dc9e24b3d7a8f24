"""Plans the rolling upgrade of Corral itself: which host restarts next, and when the upgrade ends.

Pure. No host restarts before all have installed the release; then one at a time: learners, voters, the leader. Hosts
that are down are skipped, but one that fails with the new release stops the upgrade. All progress is in the state, so a
new leader resumes it.

Changes pause during an upgrade to a later format. So there all other learners follow the first one together.
"""

from collections.abc import Collection, Mapping

from node.commands import EndClusterUpgrade, GiveUpgradeTurn
from node.model import ClusterUpgrade, Host, State
from node.model.hosts import SILENT_ENGINE
from node.plan.barrier import is_before_barrier
from node.replica_ports import ConsensusView, MemberView
from protocol.ids import NodeId

STEP_TIMEOUT_MS = 600_000
"""Time allowed for an installation or a restart; longer than a host needs to give up and roll back by itself."""
CATCH_UP_TIMEOUT_MS = 30_000
"""Time allowed for hosts to catch up with the log, after a restart or under a new leader."""

Step = GiveUpgradeTurn | EndClusterUpgrade
"""A command that lets one host restart, or that ends the upgrade with success or an error."""


def plan_cluster_upgrade(
    state: State, group: ConsensusView, members: Mapping[NodeId, MemberView], healthy: Collection[NodeId], now: int
) -> tuple[Step, ...]:
    """Return the upgrade's next command, or an empty tuple if none is due.

    `group` is the leader's view of Raft, and `members` its view of gossip. `healthy` holds the nodes that answer and
    keep up with the log. `now` is in milliseconds since the epoch.
    """
    upgrade = state.cluster.upgrade
    if upgrade is None or not upgrade.is_moving:
        return ()
    hosts = [host for host in state.hosts.values() if host.removed is None]
    away = (host for host in hosts if host.id == upgrade.turn or upgrade.of_host(host.id).status == "restarting")
    if restarting := next(away, None):
        return _fail_after_timeout(
            upgrade, now, STEP_TIMEOUT_MS, f"{restarting.name} has not come back from its restart: see its log"
        )
    if upgrade.turn is not None:
        return (EndClusterUpgrade(number=upgrade.number, error="a host was removed while it restarted"),)
    eligible = [host for host in hosts if host.node in healthy or host.up]
    eligible = [host for host in eligible if not has_trouble(host, members.get(host.node))]
    if slow := [host for host in eligible if upgrade.of_host(host.id).status == "waiting"]:
        return _fail_after_timeout(
            upgrade, now, STEP_TIMEOUT_MS, f"{slow[0].name} has not installed the release in time: see its log"
        )
    done = [host for host in hosts if upgrade.of_host(host.id).status == "done" and not upgrade.is_rollback]
    if lost := [host for host in done if host.node not in healthy or host not in eligible]:
        why = f"{lost[0].name} is down or in trouble since it has the new release: see its log"
        return _fail_after_timeout(upgrade, now, CATCH_UP_TIMEOUT_MS, why)
    ready = [host for host in eligible if upgrade.of_host(host.id).status == "ready"]
    if not ready and upgrade.is_rollback:
        # Their trouble may be the reason for the rollback.  They come last, since they may fail with any release.
        rest = {host.id: upgrade.of_host(host.id).status for host in hosts if host.node in healthy}
        ready = [host for host in hosts if rest.get(host.id) == "ready"]
        if not ready and "waiting" in rest.values() and abs(now - upgrade.since) <= CATCH_UP_TIMEOUT_MS:
            return ()
    if not ready:
        return (EndClusterUpgrade(number=upgrade.number),)
    host = min(ready, key=lambda host: (host.node == group.leader, host.node in group.voters, host.id))
    if why := _why_not_now(host, hosts, group.voters, healthy):
        return _fail_after_timeout(upgrade, now, CATCH_UP_TIMEOUT_MS, why)
    is_together = upgrade.changes_format and bool(done or upgrade.is_rollback) and not is_before_barrier(state)
    learners = (each for each in ready if each.node in healthy and each.node not in group.voters and each is not host)
    others = tuple(each.id for each in learners) if is_together else ()
    return (GiveUpgradeTurn(number=upgrade.number, host_id=host.id, others=others),)


def has_trouble(host: Host, member: MemberView | None) -> bool:
    """Whether a host has a problem that would fail its health check after an upgrade, unless the upgrade fixes it.

    That is an unresponsive Docker, or any problem announced in the host's gossip entry `member`. The problem `copy`
    (another machine has used a copy of the host's data folder) does not count.
    """
    return host.engine_trouble in SILENT_ENGINE or (member is not None and member.problem not in ("", "copy"))


def _why_not_now(host: Host, hosts: Collection[Host], voters: Collection[NodeId], healthy: Collection[NodeId]) -> str:
    if host.node not in healthy:
        return f"{host.name} does not keep up with the leader: see `node cluster status`"
    missing = {node for node in voters if node not in healthy}
    # One or two voters have none to spare in any case: changes wait for the restart.
    if host.node in voters and missing and 2 * (len(voters) - len(missing) - 1) <= len(voters):
        names = ", ".join(each.name for each in hosts if each.node in missing) or "a removed host"
        return f"without {host.name} too few hosts would vote: bring {names} back first"
    return ""


def _fail_after_timeout(upgrade: ClusterUpgrade, now: int, timeout_ms: int, why: str) -> tuple[Step, ...]:
    return (EndClusterUpgrade(number=upgrade.number, error=why),) if abs(now - upgrade.since) > timeout_ms else ()
