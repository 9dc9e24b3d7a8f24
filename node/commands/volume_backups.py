"""Raft log commands for an environment's restic repository, and for backups and restores of volumes.

A volume task is one backup or restore on one host.
"""

from typing import Literal

from node.commands.command import Command
from node.model import SealedSecret, VolumeTaskConfig
from protocol.ids import NodeId


class SetBackupRepository(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Set the restic repository of an environment, replacing any previous one."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "backup_repositories"

    uuid: str
    environment_id: int
    location: str
    secret: SealedSecret
    """The repository's password and storage credentials, as encrypted JSON."""


class SetBackupSchedule(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Replace the backup settings of the environment that has the repository `id`."""

    SUBMITTED_BY = "user"
    UPDATES_TABLE = "backup_repositories"

    id: int
    backup: dict[str, str]


class RemoveBackupRepository(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Forget a repository and its password; its backups stay."""

    SUBMITTED_BY = "user"

    id: int


class CreateVolumeTask(Command, VolumeTaskConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Ask a host to back up or restore volumes. Hosts also send this themselves, for scheduled backups."""

    SUBMITTED_BY = "user"
    INSERTS_INTO = "volume_tasks"

    uuid: str
    lose_data: bool = False
    """For a restore that replaces a dead host (`dead_host_id`): whether to accept losing its unrestored data."""


class CancelVolumeTask(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """End a backup or a restore that is not finished."""

    SUBMITTED_BY = "user"

    id: int


class ReportVolumeTask(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report a host's progress with a backup or a restore."""

    SUBMITTED_BY = "host"

    node: NodeId
    id: int
    state: Literal["running", "done", "failed"]
    message: str = ""
