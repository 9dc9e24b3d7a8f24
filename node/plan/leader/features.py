"""Raises the cluster's feature level once all hosts are upgraded.  See node/model/features.py."""

from collections.abc import Iterable, Mapping

from node.commands import RaiseFeatureLevel
from node.model import Host, State
from node.ports import MemberView
from protocol.ids import NodeId


def plan_feature_level(state: State, members: Mapping[NodeId, MemberView]) -> tuple[RaiseFeatureLevel, ...]:
    """Raise the cluster's feature level to the highest one that every host knows.

    A host that gossip does not know prevents it: it may come back with an old release.
    """
    hosts = [host for host in state.hosts.values() if host.removed is None]
    common = min((_level_of(host, members) for host in hosts), default=0)
    if common <= state.feature_level or state.cluster.is_level_held:
        return ()
    return (RaiseFeatureLevel(level=common, hosts=tuple(host.id for host in hosts)),)


def explain_needed_level(state: State, members: Mapping[NodeId, MemberView], level: int) -> str:
    """Say which hosts must be upgraded before the cluster can use what needs `level`."""
    behind = [host for host in state.hosts.values() if host.removed is None and _level_of(host, members) < level]
    if not behind and state.cluster.is_level_held:
        return "this is new in a release that can still be rolled back: `node upgrade --finish` turns it on"
    if not behind:
        return "this is new in a release that all hosts run since a moment ago: try again"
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
