"""The port through which all parts read and change the replicated state, with the records that it shows."""

from collections.abc import Mapping
from typing import Literal, Protocol

import msgspec

from node.commands import AnyCommand
from node.model import Done, State
from protocol.ids import Index, NodeId, Term


class FollowerView(msgspec.Struct, frozen=True, kw_only=True):
    """A leader's view of another member of its Raft group."""

    match: Index
    """The last entry that the member is known to have."""
    state: str
    """How the leader sends the log to this member: `probe`, `replicate` or `snapshot`."""
    heard_ago: float
    """Seconds since the leader last heard from the member."""
    is_caught_up: bool


class ConsensusView(msgspec.Struct, frozen=True, kw_only=True):
    """This node's view of its Raft group."""

    node: NodeId
    role: str
    term: Term
    leader: NodeId | None
    voters: tuple[NodeId, ...]
    learners: tuple[NodeId, ...]
    commit_index: Index
    applied_index: Index
    last_index: Index
    stale_since: int | None
    """When the last leader was lost, in milliseconds since the epoch; None while there is a leader."""
    snapshot_index: Index = Index(0)
    snapshot_at: int | None = None
    """When this process has last saved or received a snapshot, if it has."""


class MemberView(msgspec.Struct, frozen=True, kw_only=True):
    """What gossip knows about a node."""

    node: NodeId
    name: str
    address: str
    peer_port: int
    api_port: int
    status: Literal["alive", "suspect", "dead", "left"]
    version: str
    feature_level: int = 0
    """The highest feature level (version of the cluster's commands) that its release supports."""
    problem: str = ""
    """The problem code that the node reports (see node.plan.host.problems); empty if there is none."""
    has_worker_certificate: bool = False


class Unavailable(Exception):
    """No leader accepted the command in time; the text says why, `retry_after` (seconds) when to try again."""

    def __init__(self, message: str, retry_after: float = 1.0) -> None:
        super().__init__(message)
        self.retry_after = retry_after


class OutcomeUnknown(Unavailable):
    """A change was sent but not confirmed.  It may have happened or may still happen, so it must not be repeated."""


class HasState(Protocol):
    """Read-only access to a replica's state."""

    @property
    def state(self) -> State: ...


class Replica(Protocol):
    """The local copy of the state, and the way to change it."""

    @property
    def state(self) -> State:
        """The state as applied on this node: an immutable value, replaced by each change."""

    @property
    def stored_state(self) -> State:
        """The same state as the log has it, with its private texts sealed (node.state.texts)."""

    @property
    def applied_index(self) -> Index:
        """The last log entry that `state` includes."""

    @property
    def consensus(self) -> ConsensusView: ...

    def followers(self) -> Mapping[NodeId, FollowerView]:
        """Return the replication status of the other members, if this node is the leader. Slow in a large cluster."""

    @property
    def stale_since(self) -> int | None:
        """Shortcut for `consensus.stale_since`, which each API response includes."""

    @property
    def workers(self) -> Mapping[NodeId, int]:
        """The id of each worker's environment."""
        ...

    @property
    def members(self) -> Mapping[NodeId, MemberView]: ...

    async def submit(self, command: AnyCommand, *, timeout: float = 10.0) -> Done:
        """Submit a command, and wait until this node has applied it.

        Raises RefusedError if the state refuses it, and Unavailable if no leader accepted it in time.  After
        OutcomeUnknown it may still take effect; a command with the same proposal id is applied only once.
        """

    async def wait_changed(self, since: State) -> State:
        """Wait until the state differs from `since`, and return the newest state."""
