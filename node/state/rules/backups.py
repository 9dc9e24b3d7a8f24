"""Parses and validates the `corral.backup` labels, which schedule volume backups."""

import re
from collections.abc import Mapping
from typing import cast, get_args

import msgspec

from node.model import BackupMode
from node.model.timing import parse_interval_ms

BACKUP_LABEL = "corral.backup"
"""The label for the backup interval, and the prefix of the other backup labels."""
KEEP_LABEL, MODE_LABEL, COMMAND_LABEL = (f"{BACKUP_LABEL}.{each}" for each in ("keep", "mode", "command"))
DEFAULT_KEEP = "last=3,daily=7,weekly=4,monthly=6"
"""The retention policy for containers without KEEP_LABEL."""
MAX_COMMAND = 1024
"""Maximum length of the value of COMMAND_LABEL, in characters."""
PRE_RESTORE_INFIX = ".before-"
"""Data replaced by a restore is kept under the volume's name, this infix, and eight characters."""
MAX_KEPT_NAME = 200
"""How many characters of a volume's name are used in the names of its pre-restore copies."""
_KEEP = re.compile(r"(?:(last|hourly|daily|weekly|monthly|yearly)=)?([1-9]\d{0,3})", re.ASCII)


class BackupSchedule(msgspec.Struct, frozen=True):
    """The backup settings in a container's labels."""

    every_ms: int
    """The interval between backups; 0 for backups on request only."""
    keep: dict[str, int]
    """Retention policy: period (`last`, `daily`, ...) → number of snapshots."""
    mode: BackupMode
    """Whether the containers that write to a volume keep running, are paused or are stopped during its backup."""
    command: str
    """A shell command that runs in the container before each backup; empty for none."""


def backup_labels(labels: Mapping[str, str]) -> dict[str, str]:
    """Return the labels that concern backups."""
    return {name: value for name, value in labels.items() if f"{name}.".startswith(f"{BACKUP_LABEL}.")}


def read_schedule(labels: Mapping[str, str]) -> BackupSchedule:
    """Parse the backup labels; raise ValueError if they are invalid."""
    if unknown := backup_labels(labels).keys() - {BACKUP_LABEL, KEEP_LABEL, MODE_LABEL, COMMAND_LABEL}:
        raise ValueError(f"{min(unknown)[:60]} is none of {KEEP_LABEL}, {MODE_LABEL} and {COMMAND_LABEL}")
    every_ms = parse_interval_ms(labels.get(BACKUP_LABEL, ""))
    if not every_ms and BACKUP_LABEL in labels:
        raise ValueError(f"{BACKUP_LABEL} is the time between two backups, such as 30m, 6h or 1d")
    keep = [_KEEP.fullmatch(each.strip()) for each in labels.get(KEEP_LABEL, DEFAULT_KEEP).split(",", 6)]
    if not all(keep):
        raise ValueError(f"{KEEP_LABEL} is a number of snapshots, or a list such as {DEFAULT_KEEP}")
    mode, command = labels.get(MODE_LABEL, "paused"), labels.get(COMMAND_LABEL, "")
    if mode not in get_args(BackupMode):
        raise ValueError(f"{MODE_LABEL} is live, paused or stopped")
    if len(command) > MAX_COMMAND:
        raise ValueError(f"{COMMAND_LABEL} has at most {MAX_COMMAND} characters")
    counts = {each[1] or "last": int(each[2]) for each in keep if each}
    return BackupSchedule(every_ms, counts, cast(BackupMode, mode), command)


def base_volume_name(name: str) -> str:
    """Return the name that a volume shares with its pre-restore copies."""
    return name.partition(PRE_RESTORE_INFIX)[0][:MAX_KEPT_NAME]
