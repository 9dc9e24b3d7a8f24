"""The barrier of an upgrade to a later format: when changes pause, what passes meanwhile, and when they resume.  Pure.

The barrier is the log entry `MigrateState`. Before it the log has the earlier format, and any host can return to the
earlier release. An earlier release cannot read it, and stops there. See "Formats and upgrades" in docs/architecture.md.
"""

from collections.abc import Collection, Mapping

from node import commands as c
from node.config import FEATURE_LEVEL, VERSION
from node.model import ClusterUpgrade, Host, State
from node.replica_ports import MemberView
from protocol.ids import NodeId

EXCHANGED_COMMANDS = (
    c.ClaimHost, c.MarkHostDown, c.MarkHostUp, c.ReportHostUpgrade, c.GiveUpgradeTurn, c.EndClusterUpgrade,
    c.RollBackClusterUpgrade,
)  # fmt: skip
"""The commands that carry an upgrade on. They enter the log of an earlier format, so their encoding never changes."""
FIRST_EXCHANGING_FORMAT = 4
"""Earlier formats lack some of those commands."""
WAIT_FOR_DEAD = 30.0
"""Seconds for which the barrier waits for a dead host of an earlier release, which may only be restarting."""
MAX_NAMED = 5


def is_before_barrier(state: State) -> bool:
    """Whether this host runs a later release than that of the log's format."""
    return state.feature_level < FEATURE_LEVEL


def are_changes_paused(state: State) -> bool:
    """Whether some hosts run a release of a later format than the log's, and so cannot report what they do."""
    upgrade = _to_later_format(state)
    if is_before_barrier(state) or upgrade is None:
        return is_before_barrier(state)
    if upgrade.is_rollback:
        return upgrade.is_moving
    return any(each.status in ("restarting", "done") for each in upgrade.hosts.values())


def may_propose(state: State, command: c.AnyCommand) -> bool:
    """Whether a command may enter the log while changes are paused."""
    singles = command.commands if isinstance(command, c.Batch) else (command,)
    is_exchanged = all(isinstance(each, EXCHANGED_COMMANDS) for each in singles)
    return isinstance(command, c.MigrateState) or (is_exchanged and state.feature_level >= FIRST_EXCHANGING_FORMAT)


def explain_pause(state: State, members: Mapping[NodeId, MemberView]) -> str:
    """Return why changes are paused, and until when."""
    upgrade, why = _to_later_format(state), "changes pause while Corral is upgraded, and containers go on"
    if upgrade is not None and (upgrade.is_moving or not is_before_barrier(state)):
        return f"{why}: try again shortly; `node upgrade` shows how far it is"
    names = [host.name for host in _hosts(state) if not _is_upgraded(members.get(host.node))]
    if len(names) > MAX_NAMED:
        names[MAX_NAMED:] = [f"{len(names) - MAX_NAMED} more"]
    return f"{why}: install release {VERSION} on {', '.join(names)}" if names else f"{why}: try again shortly"


def must_roll_back(state: State) -> bool:
    """Whether an upgrade to a later format has failed, and has left hosts on its release."""
    upgrade = _to_later_format(state)
    if upgrade is None or upgrade.state != "failed" or upgrade.is_rollback:
        return False
    return any(each.status in ("restarting", "done") for each in upgrade.hosts.values())


def is_barrier_due(
    state: State, members: Mapping[NodeId, MemberView], voters: Collection[NodeId], dead_for: Mapping[NodeId, float]
) -> bool:
    """Whether the leader should propose `MigrateState`: all living hosts run this release, and are a majority.

    `dead_for` has the seconds for which each dead host has been so. Such a host stays read-only until it is upgraded.
    """
    upgrade = _to_later_format(state)
    if not is_before_barrier(state) or (upgrade is not None and upgrade.is_moving) or must_roll_back(state):
        return False
    upgraded = {node for node, member in members.items() if _is_upgraded(member)}
    waited_for = (host for host in _hosts(state) if host.node not in upgraded)
    if any(dead_for.get(host.node, 0.0) < WAIT_FOR_DEAD for host in waited_for):
        return False
    return 2 * len(upgraded.intersection(voters) - dead_for.keys()) > len(voters)


def _to_later_format(state: State) -> ClusterUpgrade | None:
    upgrade = state.cluster.upgrade
    return upgrade if upgrade is not None and upgrade.release.feature_level > state.feature_level else None


def _hosts(state: State) -> list[Host]:
    return [host for host in state.hosts.values() if host.removed is None]


def _is_upgraded(member: MemberView | None) -> bool:
    return member is not None and member.feature_level >= FEATURE_LEVEL
