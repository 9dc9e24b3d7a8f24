"""Raises the cluster's feature level once all hosts are upgraded.  See node/model/features.py.

The *feature level* is a number that gates new features. Each host announces the highest level that its release supports
by gossip; `members` holds these announcements.
"""

from collections.abc import Iterable, Mapping

from node.commands import RaiseFeatureLevel
from node.model import Host, State
from node.ports import MemberView
from node.state.rules.disposable_providers import level_blockers
from node.state.rules.untracked_data import why_data_holds_level
from node.steps import Steps
from protocol.ids import NodeId


def supported_level(state: State, members: Mapping[NodeId, MemberView], node: NodeId) -> int:
    """Return the highest feature level that a node is known to support, which may exceed the cluster's.

    Requests to that node may use it at once, since they leave nothing behind that a rollback could not read.
    """
    return max(state.feature_level, members[node].feature_level if node in members else 0)


def plan_feature_level(state: State, members: Mapping[NodeId, MemberView]) -> Steps[tuple[RaiseFeatureLevel, ...]]:
    """Return the command that raises the feature level to the highest that all hosts support, or an empty tuple.

    The level stays while a host is missing from `members`, since that host may come back with an old release. It also
    stays while it is held so that an upgrade can be rolled back, and while a service is not ready for it.
    """
    hosts = [host for host in state.hosts.values() if host.removed is None]
    common = min((_level_of(host, members) for host in hosts), default=0)
    if common <= state.feature_level or state.cluster.is_level_held:
        return ()
    if (yield from why_data_holds_level(state)):
        return ()
    return (RaiseFeatureLevel(level=common, hosts=tuple(host.id for host in hosts)),)


def explain_needed_level(state: State, members: Mapping[NodeId, MemberView], level: int) -> str:
    """Return the error message for a feature that needs `level`, such as which hosts must be upgraded first."""
    behind = [host for host in state.hosts.values() if host.removed is None and _level_of(host, members) < level]
    if not behind and state.cluster.is_level_held:
        return "this is new in a release that can still be rolled back: `node upgrade --finish` turns it on"
    if not behind:
        reasons = (f"{what}: {advice}" for _, what, advice in level_blockers(state))
        return next(reasons, "the new features are not on yet: see `node problems`, or try again")
    releases = sorted({members[host.node].version for host in behind if host.node in members})
    run = f"run{'s' if len(behind) == 1 else ''} release {_join(releases)}" if releases else "did not say which it runs"
    return (
        f"this needs a later release on all hosts, and {_join(host.name for host in behind)} {run}: upgrade them first"
    )


def _level_of(host: Host, members: Mapping[NodeId, MemberView]) -> int:
    return members[host.node].feature_level if host.node in members else 0


def _join(names: Iterable[str], most: int = 5) -> str:
    """Return names as a person lists them: `h1, h2 and h3`."""
    listed = list(names)
    if len(listed) > most:
        listed[most - 1 :] = [f"{len(listed) - most + 1} more"]
    return " and ".join(filter(None, (", ".join(listed[:-1]), listed[-1])))
