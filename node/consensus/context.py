"""The objects that the components of a node's Raft implementation share.

The core (`Raft`) is the algorithm without I/O. The driver (node.consensus.driver) is the one task that runs it.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from node.consensus.ports import Transport
from node.consensus.state_machine import StateMachine
from node.model import Host, State
from node.replica_ports import MemberView
from protocol.ids import NodeId
from protocol.raft.core import Raft
from protocol.roles import Workers

Call = Callable[[Callable[[Raft, float], None]], None]
"""Schedules a function that the driver later calls with the core and the current trio time."""


@dataclass(slots=True, eq=False)
class ConsensusContext:
    """The objects shared by the components of consensus.

    Only the driver sets or mutates `raft`; the others read it and use `call`.
    """

    me: NodeId
    transport: Transport
    machine: StateMachine
    members: Callable[[], Mapping[NodeId, MemberView]]
    """Returns the cluster's nodes with their liveness, as gossip sees them."""
    call: Call
    """Queues a function to run in the driver's task, where it may mutate the core.

    While this node is read-only, the function is dropped and never runs.
    """
    retry_interval: float
    """Seconds between two attempts to reach a leader."""
    raft: Raft | None = None
    """The core. It is None until the log has been loaded from disk, and is replaced when the core restarts."""
    _workers: tuple[Mapping[int, Host] | None, Workers] = (None, {})
    """The result of `workers`, with the hosts from which it was made."""

    def workers(self) -> Workers:
        """Return the workers in the state, including removed ones; the same object for as long as they are the same."""
        hosts = None if self.machine.state is None else self.machine.state.hosts
        if hosts is not self._workers[0]:
            rows = {host.node: host for host in sorted((hosts or {}).values(), key=lambda host: host.removed is None)}
            found = {node: host.environment_id for node, host in rows.items() if host.is_worker}
            self._workers = hosts, self._workers[1] if found == self._workers[1] else found
        return self._workers[1]

    def leader(self) -> NodeId | None:
        """Return who leads, as far as this node knows."""
        return None if self.raft is None else self.raft.leader

    def state(self) -> State | None:
        """Return the cluster state as applied on this node; None if a newly joined node has not received it yet."""
        return self.machine.state
