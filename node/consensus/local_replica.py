"""The reading half of this node's replica: the state, how current it is, and the members of the group.

Changes nothing, and waits only for new states; node.consensus.driver is the writing half.
"""

from collections.abc import Collection, Mapping, Sequence

import trio

from node.consensus.caught_up import CatchUpTracker
from node.consensus.context import ConsensusContext
from node.consensus.group import followers_of, may_speak, view_of
from node.consensus.ports import StateListener
from node.consensus.snapshots import Snapshots
from node.consensus.state_machine import StateMachine
from node.model import Host, State
from node.replica_ports import ConsensusView, FollowerView, MemberView, Unavailable
from protocol.ids import Index, NodeId
from protocol.raft.core import Raft
from protocol.raft.messages import Entry
from protocol.raft.vocabulary import Role
from protocol.roles import Workers


class LocalReplica:
    """Read-only access to this node's state and Raft status; implements the read side of node.replica_ports.Replica."""

    _machine: StateMachine
    _context: ConsensusContext
    _caught_up: CatchUpTracker
    _snapshots: Snapshots
    _stale_since: int | None
    _hosts: Mapping[int, Host] | None = None
    """The hosts from which `_host_nodes` was made."""
    _host_nodes: Collection[NodeId] = ()

    @property
    def has_state(self) -> bool:
        """False on a new host until the first entries or a snapshot arrive."""
        return self._machine.state is not None

    @property
    def state(self) -> State:
        return _received(self._machine.opened)

    @property
    def stored_state(self) -> State:
        return _received(self._machine.state)

    @property
    def applied_index(self) -> Index:
        """The last entry that `state` includes."""
        return self._machine.index

    @property
    def is_leader(self) -> bool:
        return self._context.raft is not None and self._context.raft.role is Role.LEADER

    @property
    def leads_currently(self) -> bool:
        """Whether this node is the leader and has applied everything that earlier leaders committed.

        That is so once it has applied an entry of its own term (section 6.4 of Ongaro's Raft dissertation).
        """
        return self.is_leader and self.has_state and self.raft.term_at(self._machine.index) == self.raft.term

    @property
    def is_current(self) -> bool:
        """Whether this node has caught up since it started: it knows at least what its earlier runs knew."""
        return self._caught_up.is_current

    @property
    def workers(self) -> Workers:
        """The environment of each worker; empty without a state."""
        return self._context.workers()

    @property
    def is_large(self) -> bool:
        """Whether the cluster has too many hosts for each to talk to all."""
        return self._context.raft is not None and self._context.raft.is_large

    @property
    def raft(self) -> Raft:
        """The core; callers only read it.  Raises Unavailable until the disk is read: requests may come earlier."""
        if self._context.raft is None:
            raise Unavailable("this host is still starting")
        return self._context.raft

    @property
    def consensus(self) -> ConsensusView:
        """This node's Raft status as the API shows it: role, term, leader, voters and log indexes."""
        since, made_at = self._stale_since, self._snapshots.made_at
        return view_of(self.raft, self._machine.index, stale_since=since, snapshot_at=made_at)

    def followers(self) -> Mapping[NodeId, FollowerView]:
        """Return the replication progress of each other member, as this node knows it while it leads."""
        return followers_of(self.raft, trio.current_time())

    @property
    def stale_since(self) -> int | None:
        """Since when no leader is known, in milliseconds since the epoch; None while one is."""
        return self._stale_since

    @property
    def snapshot_alarms(self) -> tuple[str, ...]:
        """Why this node cannot make or read a snapshot, and what to do."""
        return self._snapshots.alarms

    @property
    def members(self) -> Mapping[NodeId, MemberView]:
        """The nodes that gossip knows, each with its liveness."""
        return self._context.members()

    def last_heard(self) -> Mapping[NodeId, float]:
        """Return the trio time of the last message from each member that this node exchanges heartbeats with."""
        return {} if self._context.raft is None else self._context.raft.last_heard()

    def may_speak(self, node: NodeId) -> bool:
        """Whether a node that shows a certificate of this cluster may take part in Raft."""
        return may_speak(node, self._machine.state, self._context.raft)

    def is_host(self, node: NodeId) -> bool:
        """Whether a node is a host of the cluster in this state; only hosts may send requests."""
        state = self._machine.state
        if state is None:
            return False
        if state.hosts is not self._hosts:
            self._hosts = state.hosts
            self._host_nodes = {host.node for host in state.hosts.values() if host.state != "removed"}
        return node in self._host_nodes

    async def replay(self, entries: Sequence[Entry]) -> State:
        """Return the state that entries after the applied ones would lead to; raises FoldError or UNREADABLE."""
        return await self._machine.replay(entries)

    def listen(self, listener: StateListener) -> None:
        """Call `listener` with each new state, in order; it must not block."""
        self._machine.listen(listener)

    async def wait_changed(self, since: State) -> State:
        """Wait until the state is no longer `since`, and return the new state."""
        return await self._machine.wait_state(since)

    async def wait_state(self) -> State:
        """Wait for the first state."""
        return await self._machine.wait_state()


def _received(state: State | None) -> State:
    if state is None:
        raise Unavailable("this node has not received the cluster's state yet; try again in a moment")
    return state
