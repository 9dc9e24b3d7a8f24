"""The table of gossip (SWIM) members, including this host. protocol.swim.claims decides on its changes.

A *claim* is a message about a member's state. It carries the member's *incarnation*, a counter that the member raises
to refute a suspicion. The higher incarnation wins, and within one incarnation alive < suspect < dead < left (SWIM
paper, section 4.2). As in memberlist, a higher incarnation also revives a member that is *gone*: dead or departed.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final

from protocol.ids import Incarnation, NodeId
from protocol.swim.messages import Address, MemberState, Meta

MAX_MEMBERS: Final = 4096
"""Most rows in the table.  When it is full, a new member replaces one that is gone, or is ignored."""
MAX_GONE: Final = 512
"""Maximum number of gone members in the table. Those that have been gone longest are forgotten first."""


@dataclass(frozen=True, slots=True)
class GossipMember:
    """The state of one member since `changed_at`."""

    node: NodeId
    meta: Meta
    state: MemberState
    incarnation: Incarnation
    changed_at: float
    """When the member entered `state`, in seconds on the clock that drives the protocol."""

    @property
    def address(self) -> Address:
        return Address(self.meta.address, self.meta.port)

    @property
    def is_gone(self) -> bool:
        """Whether the member is dead or has left."""
        return self.state >= MemberState.DEAD

    def yields_to(self, state: MemberState, incarnation: int) -> bool:
        """Whether a claim of `state` in `incarnation` overrides this state."""
        return (incarnation, state) > (self.incarnation, self.state)


class MemberTable:
    """Members by identity, ours included."""

    def __init__(self, mine: GossipMember) -> None:
        self.me = mine.node
        self._rows: dict[NodeId, GossipMember] = {mine.node: mine}
        self._gone: dict[NodeId, None] = {}
        """The dead and departed members, as an ordered set, oldest first."""
        self._alive: frozenset[NodeId] | None = None
        self._others: list[GossipMember] | None = None
        self._healthy: set[NodeId] = set()
        self.rows: Mapping[NodeId, GossipMember] = MappingProxyType(self._rows)

    @property
    def mine(self) -> GossipMember:
        return self._rows[self.me]

    @property
    def alive(self) -> frozenset[NodeId]:
        """All members alive or suspect."""
        if self._alive is None:
            self._alive = frozenset(self._rows).difference(self._gone, (self.me,) if self.mine.is_gone else ())
        return self._alive

    def others(self) -> Sequence[GossipMember]:
        """Return all other members alive or suspect, in a stable order."""
        if self._others is None:
            self._others = [row for node, row in self._rows.items() if node not in self._gone and node != self.me]
        return self._others

    def healthy_others(self) -> int:
        """Return how many other members are alive and not suspect."""
        return len(self._healthy)

    def gone(self) -> list[GossipMember]:
        """Return the dead and departed members, longest gone first."""
        return [self._rows[node] for node in self._gone]

    def put(self, member: GossipMember) -> None:
        """Set one row."""
        self._rows[member.node] = member
        self._alive = self._others = None
        self._healthy.discard(member.node)
        if member.state is MemberState.ALIVE and member.node != self.me:
            self._healthy.add(member.node)
        if not member.is_gone:
            self._gone.pop(member.node, None)
        elif member.node != self.me:
            self._gone.setdefault(member.node)

    def surplus(self) -> list[GossipMember]:
        """Return members to forget because more than MAX_GONE are gone."""
        return self.gone()[:-MAX_GONE] if len(self._gone) > MAX_GONE else []

    def overdue(self, before: float) -> list[GossipMember]:
        """Return the gone members whose `changed_at` is earlier than the time `before`."""
        return [row for row in self.gone() if row.changed_at < before]

    def is_full(self) -> bool:
        return len(self._rows) >= MAX_MEMBERS

    def forget(self, node: NodeId) -> None:
        """Drop a row, but never our own."""
        if node != self.me:
            self._rows.pop(node, None)
            self._gone.pop(node, None)
            self._healthy.discard(node)
            self._alive = self._others = None
