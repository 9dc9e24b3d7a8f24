"""Commands that decide which host founds an environment's swarm.  Each names the epoch that its sender has seen."""

from node.commands.command import Command
from protocol.ids import NodeId


class ClaimSwarm(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Claim the right to initialise an environment's swarm; refused once a swarm exists."""

    BY = "host"

    node: NodeId
    chosen_at: int
    """When the environment's orchestration last changed."""
    epoch: int
    """The swarm's epoch as the sender last saw it; 0 if it saw no record."""


class RecordSwarm(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record that the founding host has created or recovered the swarm."""

    BY = "host"

    node: NodeId
    chosen_at: int
    epoch: int
    swarm_id: str


class RecoverSwarm(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Recover a swarm on one host, which becomes the only manager; all other managers discard their data."""

    BY = "people"

    host_id: int
    chosen_at: int
    epoch: int
    is_empty: bool = False
    """Whether it founds a new swarm, without the services of the old one."""
