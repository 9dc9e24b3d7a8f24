"""Parses and validates backup settings, and computes the schedule that applies to a container.

*Settings* are texts under the keys `every`, `keep`, `mode` and `command`. An environment's repository and a service
have them in their field `backup`, and a container in its `corral.backup` labels.
"""

import re
from collections.abc import Mapping
from typing import cast, get_args

import msgspec

from node.model import BackupMode, Container, RefusedError, Service
from node.model.cron import check_cron, check_syntax
from node.model.timing import parse_interval_ms

BACKUP_LABEL = "corral.backup"
"""The label for the backup interval, and the prefix of the other backup labels."""
DEFAULT_KEEP = "last=3,daily=7,weekly=4,monthly=6"
"""The retention policy of a schedule without the setting `keep`."""
DEFAULT_SETTINGS = {"every": "never", "keep": DEFAULT_KEEP, "mode": "paused", "command": ""}
MAX_COMMAND = 1024
"""Maximum length of the pre-backup command, and of any other setting, in characters."""
PRE_RESTORE_INFIX = ".before-"
"""Data replaced by a restore is kept under the volume's name, this infix, and eight characters."""
MAX_KEPT_NAME = 200
"""How many characters of a volume's name are used in the names of its pre-restore copies."""
_KEEP = re.compile(r"(?:(last|hourly|daily|weekly|monthly|yearly)=)?([1-9]\d{0,3})", re.ASCII)


class BackupSchedule(msgspec.Struct, frozen=True):
    """Parsed backup settings."""

    every_ms: int
    """The interval between backups; 0 for backups on request only, or by `cron`."""
    keep: dict[str, int]
    """Retention policy: period (`last`, `daily`, ...) → number of snapshots."""
    mode: BackupMode
    """Whether the containers that write to a volume keep running, are paused or are stopped during its backup."""
    command: str
    """A shell command that runs in the container before each backup; empty for none."""
    cron: tuple[str, str] | None = None
    """A cron expression and its time zone, if the setting `every` gives those instead of an interval."""


def backup_labels(labels: Mapping[str, str]) -> dict[str, str]:
    """Return the labels that concern backups."""
    return {name: value for name, value in labels.items() if f"{name}.".startswith(f"{BACKUP_LABEL}.")}


def without_backup_labels(labels: Mapping[str, str]) -> dict[str, str]:
    """Return the labels that do not concern backups."""
    dropped = backup_labels(labels)
    return {name: value for name, value in labels.items() if name not in dropped}


def label_of(setting: str) -> str:
    """Return the name of the label for a backup setting."""
    return BACKUP_LABEL if setting == "every" else f"{BACKUP_LABEL}.{setting}"


def own_settings(field: Mapping[str, str] | None, labels: Mapping[str, str]) -> dict[str, str]:
    """Return a service's field `backup` or, if that is None, the settings in its labels."""
    if field is not None:
        return dict(field)
    return {name[len(BACKUP_LABEL) + 1 :] or "every": value for name, value in backup_labels(labels).items()}


def without_inherited(settings: Mapping[str, str]) -> dict[str, str]:
    """Drop the settings that a user has left empty or given as `inherit`."""
    return {name: value for name, value in settings.items() if value not in ("", "inherit")}


def container_settings(row: Container, service: Service | None) -> dict[str, str]:
    """Return the settings that a container does not inherit.  Those of a sidekick are always in its labels."""
    return own_settings(service.backup if service and not row.sidekick else None, row.launch.labels)


def effective_settings(row: Container, service: Service | None, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that apply to a container: its own, else its service's, else those of its `environment`.

    A sidekick does not inherit the service's command, which was written for another image.
    """
    of_service = (service.backup if service else None) or {}
    return {**environment, **of_service, "command": "", **container_settings(row, service)}


def read_schedule(settings: Mapping[str, str]) -> BackupSchedule:
    """Parse backup settings; raise ValueError if they are invalid."""
    if unknown := settings.keys() - DEFAULT_SETTINGS.keys():
        raise ValueError(f"the backup setting {min(unknown)[:60]!a} is none of every, keep, mode and command")
    if long := [name for name, value in settings.items() if len(value) > MAX_COMMAND]:
        raise ValueError(f"the backup setting '{min(long)}' has at most {MAX_COMMAND} characters")
    given = {**DEFAULT_SETTINGS, **settings}
    every_ms, cron = parse_interval_ms(given["every"]), _split_cron(given["every"])
    if cron is not None:
        check_syntax(*cron)
    elif not every_ms and given["every"] != "never":
        forms = "such as 30m, 6h or 1d, a cron expression such as '30 2 * * * Europe/Berlin', or never"
        raise ValueError(f"the backup setting 'every' is the time between two backups, {forms}")
    keep = [_KEEP.fullmatch(each.strip()) for each in given["keep"].split(",", 6)]
    if not all(keep):
        raise ValueError(f"the backup setting 'keep' is a number of snapshots, or a list such as {DEFAULT_KEEP}")
    if given["mode"] not in get_args(BackupMode):
        raise ValueError("the backup setting 'mode' is live, paused or stopped")
    counts = {each[1] or "last": int(each[2]) for each in keep if each}
    return BackupSchedule(every_ms, counts, cast(BackupMode, given["mode"]), given["command"], cron)


def _split_cron(every: str) -> tuple[str, str] | None:
    """Split five cron fields and an optional time zone into expression and zone; None for other numbers of words."""
    words = every.split()
    return (" ".join(words[:5]), "".join(words[5:]) or "UTC") if len(words) in (5, 6) else None


def check_backup_cron(settings: Mapping[str, str]) -> None:
    """Raise ValueError if `every` is a cron expression that cannot be evaluated.  Not for command handlers."""
    if (cron := _split_cron(settings.get("every", ""))) is not None:
        check_cron(*cron)


def check_backup_settings(settings: Mapping[str, str]) -> None:
    """Raise RefusedError unless the value of a field `backup` is valid."""
    try:
        read_schedule(settings)
    except ValueError as error:
        raise RefusedError("InvalidOption", str(error), "backup") from None


def base_volume_name(name: str) -> str:
    """Return the name that a volume shares with its pre-restore copies."""
    return name.partition(PRE_RESTORE_INFIX)[0][:MAX_KEPT_NAME]
