"""Commands for the repository of an environment, and for backups and restores of volumes."""

from typing import Literal

from node.commands.command import Command
from node.model import SealedSecret, VolumeTaskConfig
from protocol.ids import NodeId


class SetBackupRepository(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Give an environment a repository, in place of the one that it has."""

    BY = "people"
    MAKES = "backup_repositories"

    uuid: str
    environment_id: int
    location: str
    secret: SealedSecret


class RemoveBackupRepository(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Forget a repository and its password; its backups stay."""

    BY = "people"

    id: int


class CreateVolumeTask(Command, VolumeTaskConfig, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Have a host back up or restore volumes; hosts send it too, for their schedules."""

    BY = "people"
    MAKES = "volume_tasks"

    uuid: str
    lose_data: bool = False
    """Whether the dead host may have data that is not restored."""


class CancelVolumeTask(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """End a backup or a restore that is not finished."""

    BY = "people"

    id: int


class ReportVolumeTask(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Report a host's progress with a backup or a restore."""

    BY = "host"

    node: NodeId
    id: int
    state: Literal["running", "done", "failed"]
    message: str = ""
