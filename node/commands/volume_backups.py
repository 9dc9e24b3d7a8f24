"""Commands for the repository of an environment."""

from node.commands.command import Command
from node.model import SealedSecret


class SetBackupRepository(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Give an environment a repository, in place of the one that it has."""

    BY = "people"
    SINCE = 4
    MAKES = "backup_repositories"

    uuid: str
    environment_id: int
    location: str
    secret: SealedSecret


class RemoveBackupRepository(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Forget a repository and its password; its backups stay."""

    BY = "people"
    SINCE = 4

    id: int
