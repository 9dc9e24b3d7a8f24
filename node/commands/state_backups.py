"""Commands about backups of the state."""

from node.commands.command import Command
from protocol.ids import NodeId


class RecordBackup(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record a successful or failed backup of the cluster state; the fields are those of StateBackup."""

    SUBMITTED_BY = "host"

    node: NodeId
    """The node id of the host that made the backup."""
    place: str = ""
    """Where a scheduled backup was stored; empty if a user downloaded the backup."""
    size_bytes: int = 0
    problem: str = ""
    """Why the backup failed or is incomplete; empty if it is complete."""


class ResumeCluster(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """End the pause after a restore: hosts make their containers match the restored state."""

    SUBMITTED_BY = "user"
