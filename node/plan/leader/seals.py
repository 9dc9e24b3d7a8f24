"""Which hosts should have a copy of the CA key: all voters, and in the end no others.

Pure and level-triggered.  Every holder gives copies, since a new leader may have none yet.  Only the leader removes
copies, and only when each voter has one.
"""

from collections.abc import Collection

import msgspec

from node.model import Host, State, host_of_node
from protocol.ids import NodeId


class SealPlan(msgspec.Struct, frozen=True):
    """Hosts that should get a copy, and nodes whose copy should be dropped."""

    give: tuple[Host, ...] = ()
    take_back: tuple[NodeId, ...] = ()


def plan_seals(state: State, voters: Collection[NodeId], me: NodeId, *, leads: bool) -> SealPlan:
    """Return the sealed (encrypted) copies of the CA key that `me` should hand out or drop."""
    holders = state.sealed_ca_keys.keys()
    if me not in holders:
        return SealPlan()
    give = tuple(host for node in sorted(voters) if node not in holders and (host := host_of_node(state, node)))
    if give:
        return SealPlan(give=give)
    if not leads or not set(voters) <= holders:
        return SealPlan()
    return SealPlan(take_back=tuple(sorted(holders - set(voters))))
