"""Command handlers for the restic repository that holds an environment's backups."""

import re

from msgspec.structs import replace

from node.commands import RemoveBackupRepository, SetBackupRepository, SetBackupSchedule
from node.model import BackupRepository, Done, RefusedError, State, VolumeTask, repository_remedy
from node.state.handlers import handles
from node.state.rules.backups import check_backup_settings
from node.state.secrets import check_secret, drop_unused_keys
from node.state.tables.environments import live_environment
from node.state.txn import Txn

MAX_LOCATION = 512
"""Maximum length of a repository's location (URL or path), in characters."""
NO_REPOSITORY = "the environment has no repository for backups: see `node volume repository set --help`"
"""The error message for a backup or restore in an environment without a repository."""
_HOST = r"[A-Za-z0-9][A-Za-z0-9.-]*"
_PATH = r"/[A-Za-z0-9_./-]+"
SFTP = re.compile(
    rf"sftp://(?P<user>[A-Za-z0-9_][A-Za-z0-9_.-]*)@(?P<host>{_HOST})(?::(?P<port>\d{{1,5}}))?{_PATH}", re.ASCII
)
"""Matches an SFTP location, and captures `user`, `host` and `port`."""
_S3_OR_FOLDER = re.compile(rf"s3:(?:https?://)?{_HOST}(?::\d{{1,5}})?{_PATH}|{_PATH}", re.ASCII)
"""restic's other backends are excluded: `rclone:` runs programs, and `rest:` has its password in the location."""


def check_location(location: str) -> None:
    """Raise RefusedError unless `location` is a restic location for S3, SFTP or a folder."""
    if len(location) > MAX_LOCATION or not (SFTP.fullmatch(location) or _S3_OR_FOLDER.fullmatch(location)):
        kinds = "s3:HOST/BUCKET, s3:http://HOST:PORT/BUCKET, sftp://USER@HOST[:PORT]//FOLDER or /FOLDER"
        raise RefusedError("InvalidFormat", f"expected {kinds}, without a password", "location")


def repository_of(tables: Txn | State, environment_id: int) -> BackupRepository | None:
    """Return the repository of an environment, if it has one."""
    rows = tables.table(BackupRepository).values()
    return next((row for row in rows if row.environment_id == environment_id and row.removed is None), None)


def required_repository(tables: Txn | State, environment_id: int) -> BackupRepository:
    """Return the repository of an environment. Raises RefusedError if it has none."""
    if (row := repository_of(tables, environment_id)) is None:
        raise RefusedError("Conflict", NO_REPOSITORY, remedies=[repository_remedy(environment_id)])
    return row


@handles(SetBackupRepository)
def set_repository(txn: Txn, command: SetBackupRepository) -> Done:
    live_environment(txn, command.environment_id)
    check_location(command.location)
    check_secret(txn, command.environment_id, command.secret)
    previous = repository_of(txn, command.environment_id)
    for old in [row for row in txn.table(BackupRepository).values() if row.environment_id == command.environment_id]:
        txn.drop(BackupRepository, old.id)
    row = txn.new_row(BackupRepository, command)
    txn.put(replace(row, backup=previous.backup, backup_changed_at=previous.backup_changed_at) if previous else row)
    drop_unused_keys(txn, row.environment_id)
    return Done("backupRepository", row.id)


def _live_repository(txn: Txn, repository_id: int) -> BackupRepository:
    row = txn.table(BackupRepository).get(repository_id)
    if row is None or row.removed is not None:
        raise RefusedError("Not Found", f"there is no repository 1br{repository_id}: see `node volume repository show`")
    return row


@handles(SetBackupSchedule)
def set_schedule(txn: Txn, command: SetBackupSchedule) -> Done:
    """Replace an environment's backup settings.  They have no command, since it would run in every container."""
    row = _live_repository(txn, command.id)
    check_backup_settings(command.backup)
    if "command" in command.backup:
        raise RefusedError("InvalidOption", "only a service can have a pre-backup command: name one", "backup")
    if command.backup != row.backup:
        txn.put(replace(row, backup=command.backup, backup_changed_at=txn.at))
    return Done("backupRepository", row.id)


def record_check(txn: Txn, task: VolumeTask, failure: str) -> None:
    """Store the outcome of a check, unless the repository has been replaced since the check was requested."""
    if (row := repository_of(txn, task.environment_id)) is not None and row.created <= task.created:
        txn.put(replace(row, checked_at=txn.at, check_failure=failure, passed_checks=row.passed_checks + (not failure)))


@handles(RemoveBackupRepository)
def remove_repository(txn: Txn, command: RemoveBackupRepository) -> Done:
    """Forget the repository and its credentials. The backups in it are not deleted."""
    row = _live_repository(txn, command.id)
    txn.put(replace(row, state="removed", removed=txn.at, secret=None))
    drop_unused_keys(txn, row.environment_id)
    return Done("backupRepository", row.id)
