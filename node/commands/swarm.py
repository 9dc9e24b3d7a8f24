"""Raft log commands that decide which host founds (initialises) the Docker Swarm of an environment.

Each command carries two values as its sender read them, and is refused if either has changed. `epoch` is incremented by
each ClaimSwarm and RecoverSwarm. `chosen_at` is when the environment's orchestrator was last changed.
"""

from node.commands.command import Command
from protocol.ids import NodeId


class ClaimSwarm(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Claim the right to initialise an environment's swarm; refused once a swarm exists."""

    SUBMITTED_BY = "host"

    node: NodeId
    chosen_at: int
    """When the environment's orchestrator was last changed, in Unix milliseconds."""
    epoch: int
    """How many times a founder has been chosen so far; 0 for the first claim."""


class RecordSwarm(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record that the founding host has created or recovered the swarm."""

    SUBMITTED_BY = "host"

    node: NodeId
    chosen_at: int
    epoch: int
    swarm_id: str


class RecoverSwarm(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Recover a swarm on one host, which becomes the only manager; all other managers discard their data."""

    SUBMITTED_BY = "user"

    host_id: int
    chosen_at: int
    epoch: int
    is_empty: bool = False
    """Whether the host creates a new swarm, without the services of the old one."""
