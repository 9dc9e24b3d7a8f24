"""The labels that ask for backups on a schedule."""

import re
from collections.abc import Mapping
from typing import cast, get_args

import msgspec

from node.model import BackupMode
from node.model.timing import parse_interval_ms

BACKUP_LABEL = "corral.backup"
"""The time between two backups.  The other labels begin like it."""
KEEP_LABEL, MODE_LABEL, COMMAND_LABEL = (f"{BACKUP_LABEL}.{each}" for each in ("keep", "mode", "command"))
DEFAULT_KEEP = "last=3,daily=7,weekly=4,monthly=6"
MAX_COMMAND = 1024
KEPT = ".before-"
"""Follows the name of a volume, before eight characters, in the name of the data that a restore has replaced."""
MAX_KEPT_NAME = 200
_KEEP = re.compile(r"(?:(last|hourly|daily|weekly|monthly|yearly)=)?([1-9]\d{0,3})", re.ASCII)


class BackupSchedule(msgspec.Struct, frozen=True):
    """What the labels of a container ask for."""

    every_ms: int
    """0: only on request."""
    keep: dict[str, int]
    mode: BackupMode
    command: str


def backup_labels(labels: Mapping[str, str]) -> dict[str, str]:
    """Return the labels that concern backups."""
    return {name: value for name, value in labels.items() if f"{name}.".startswith(f"{BACKUP_LABEL}.")}


def read_schedule(labels: Mapping[str, str]) -> BackupSchedule:
    """Return what labels ask for; ValueError says what is wrong with them."""
    if unknown := backup_labels(labels).keys() - {BACKUP_LABEL, KEEP_LABEL, MODE_LABEL, COMMAND_LABEL}:
        raise ValueError(f"{min(unknown)[:60]} is none of {KEEP_LABEL}, {MODE_LABEL} and {COMMAND_LABEL}")
    every_ms = parse_interval_ms(labels.get(BACKUP_LABEL, ""))
    if not every_ms and BACKUP_LABEL in labels:
        raise ValueError(f"{BACKUP_LABEL} is the time between two backups, such as 30m, 6h or 1d")
    keep = [_KEEP.fullmatch(each.strip()) for each in labels.get(KEEP_LABEL, DEFAULT_KEEP).split(",", 6)]
    if not all(keep):
        raise ValueError(f"{KEEP_LABEL} is a number of snapshots, or a list such as {DEFAULT_KEEP}")
    mode, command = labels.get(MODE_LABEL, "live"), labels.get(COMMAND_LABEL, "")
    if mode not in get_args(BackupMode):
        raise ValueError(f"{MODE_LABEL} is live, paused or stopped")
    if len(command) > MAX_COMMAND:
        raise ValueError(f"{COMMAND_LABEL} has at most {MAX_COMMAND} characters")
    counts = {each[1] or "last": int(each[2]) for each in keep if each}
    return BackupSchedule(every_ms, counts, cast(BackupMode, mode), command)


def origin_of(name: str) -> str:
    """Return what the name of a volume has in common with those of its data from before restores."""
    return name.partition(KEPT)[0][:MAX_KEPT_NAME]
