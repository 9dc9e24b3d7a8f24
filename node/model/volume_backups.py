"""Rows of backups: the repository of an environment."""

from typing import Literal

from node.model.row import Row
from node.model.secrets import SealedSecret


class BackupRepository(Row, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Where restic keeps the backups of an environment; each has at most one."""

    environment_id: int
    location: str
    """As restic writes it: `s3:…`, `sftp:…` or a folder."""
    secret: SealedSecret | None = None
    """Its password and credentials, as JSON; None: the last host that could read them has left."""
    state: Literal["active", "removed"] = "active"
