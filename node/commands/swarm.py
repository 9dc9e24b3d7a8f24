"""Commands that decide which host founds an environment's swarm.  Each names the epoch that its sender has seen."""

from node.commands.command import Command
from protocol.ids import NodeId


class ClaimSwarm(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """A host asks to found the swarm; refused once there is one."""

    BY = "host"

    node: NodeId
    chosen_at: int
    epoch: int
    """0: it has seen no record."""


class RecordSwarm(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """The founder has made the swarm, or has recovered it."""

    BY = "host"

    node: NodeId
    chosen_at: int
    epoch: int
    swarm_id: str


class RecoverSwarm(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Name the host that becomes the only manager; all other managers give up their data."""

    BY = "people"

    host_id: int
    chosen_at: int
    epoch: int
    is_empty: bool = False
    """Whether it founds a new swarm, without the services of the old one."""
