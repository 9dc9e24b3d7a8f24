"""What the parts of a node's consensus share: its place in the group, the Raft core, and the state applied here."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from node.consensus.ports import Transport
from node.consensus.state_machine import StateMachine
from node.model import State
from node.ports import MemberView
from protocol.ids import NodeId
from protocol.raft.core import Raft

Call = Callable[[Callable[[Raft, float], None]], None]


@dataclass(slots=True, eq=False)
class ConsensusContext:
    """The objects shared by the components of consensus.

    Only the driver sets or mutates `raft`; the others read it and use `call`.
    """

    me: NodeId
    transport: Transport
    machine: StateMachine
    members: Callable[[], Mapping[NodeId, MemberView]]
    call: Call
    """Runs a function with the core, in the task that owns the core."""
    retry_interval: float
    """Seconds between two attempts to reach a leader."""
    raft: Raft | None = None
    """None until the disk was read; replaced when the core starts again."""

    def leader(self) -> NodeId | None:
        """Return who leads, as far as this node knows."""
        return None if self.raft is None else self.raft.leader

    def state(self) -> State | None:
        """Return the state applied here, None on a newcomer."""
        return self.machine.state
