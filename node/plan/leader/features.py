"""Raises the cluster's feature level once all hosts are upgraded.  See node/model/features.py.

The *feature level* is a number that gates new features. Each host announces the highest level that its release supports
by gossip; `members` holds these announcements.
"""

from collections.abc import Mapping

from node.model import State
from node.ports import MemberView
from protocol.ids import NodeId


def supported_level(state: State, members: Mapping[NodeId, MemberView], node: NodeId) -> int:
    """Return the highest feature level that a node is known to support, which may exceed the cluster's.

    Requests to that node may use it at once, since they leave nothing behind that a rollback could not read.
    """
    return max(state.feature_level, members[node].feature_level if node in members else 0)
