"""Decides what a host keeps of a removed container's log, for how long, and which query gets it.  Pure.

Times of lines are Docker's timestamps, which can be compared as strings.
"""

from collections.abc import Iterable, Sequence

import msgspec

from node.model import Container, State
from node.ports import ERR, LogLine

QUOTA_SETTING, AGE_SETTING = "logs.kept.mib", "logs.kept.days"
DEFAULTS = {QUOTA_SETTING: "256", AGE_SETTING: "14"}
MAX_SETTING = 100_000
MAX_LOGS = 10_000
"""Most logs that a host keeps, since their headers are in memory."""
DISK_BLOCK_BYTES = 4096
GAP_NOTICE = b"[corral: this log was too long to keep whole; lines are left out here]"
_DAY_MS = 86_400_000


class LogOrigin(msgspec.Struct, frozen=True, kw_only=True):
    """The container that wrote a kept log."""

    environment_id: int
    stack_id: int | None
    owner_uuid: str
    """The uuid of the stack, or without one of the environment: after a restore, ids are given out again."""
    service_id: int | None
    service_name: str
    container_id: int
    name: str
    external_id: str

    @property
    def key(self) -> tuple[int, str]:
        """Identifies the log: a row can have several Docker containers, one after the other."""
        return self.container_id, self.external_id


class LogBlock(msgspec.Struct, frozen=True, array_like=True):
    """A piece of a kept log that is compressed by itself, with the times of its first and last line."""

    size_bytes: int
    first: str
    last: str


class KeptLog(msgspec.Struct, frozen=True):
    """The header of a kept log; `kept_at` is in epoch milliseconds."""

    origin: LogOrigin
    kept_at: int
    blocks: tuple[LogBlock, ...]


def parse_limit(value: str) -> int | None:
    """Return the number in a value of either setting, or None unless it is an integer from 0 to MAX_SETTING."""
    is_number = value.isascii() and value.isdecimal() and len(value) <= len(str(MAX_SETTING))
    return int(value) if is_number and int(value) <= MAX_SETTING else None


def _limit(state: State, name: str) -> int:
    number = parse_limit(state.settings.get(name, ""))
    return int(DEFAULTS[name]) if number is None else number


def pick_origin(state: State, row: Container, external_id: str) -> LogOrigin | None:
    """Return the origin under which a container's log is kept, or None if it is not kept."""
    owner = state.stacks.get(row.stack_id) if row.stack_id else state.environments.get(row.environment_id)
    if owner is None or row.launch.log_driver == "none" or not all(_limit(state, name) for name in DEFAULTS):
        return None
    service = state.services.get(row.service_id or 0)
    return LogOrigin(
        environment_id=row.environment_id,
        stack_id=row.stack_id,
        owner_uuid=owner.uuid,
        service_id=row.service_id,
        service_name=service.name if service else "",
        container_id=row.id,
        name=row.title,
        external_id=external_id,
    )


def has_owner(state: State, origin: LogOrigin) -> bool:
    """Whether the stack and the environment of a kept log still exist. Otherwise nobody may read it."""
    owner = state.stacks.get(origin.stack_id) if origin.stack_id else state.environments.get(origin.environment_id)
    return owner is not None and owner.removed is None and owner.uuid == origin.owner_uuid


def plan_deletions(state: State, logs: Iterable[KeptLog], now: int, *, is_current: bool) -> list[KeptLog]:
    """Return the logs that have no owner, are too old, or are the oldest beyond the quota.

    A state that is not current may lack a new stack, so a missing owner counts only if `is_current`.
    """
    room, oldest = _limit(state, QUOTA_SETTING) << 20, now - _limit(state, AGE_SETTING) * _DAY_MS
    surplus, count = [], 0
    for log in sorted(logs, key=lambda log: log.kept_at, reverse=True):
        if log.kept_at <= oldest or (is_current and not has_owner(state, log.origin)):
            surplus.append(log)
            continue
        room -= (sum(block.size_bytes for block in log.blocks) // DISK_BLOCK_BYTES + 1) * DISK_BLOCK_BYTES
        count += 1
        if room < 0 or count > MAX_LOGS:
            surplus.append(log)
    return surplus


def join_excerpts(excerpts: Iterable[Sequence[LogLine]]) -> list[LogLine]:
    """Join excerpts of one log, given in the order of their starts. A notice marks where two do not overlap."""
    lines: list[LogLine] = []
    for excerpt in filter(None, excerpts):
        # By equal times, not by their order: those of stdout and stderr can be slightly out of order.
        overlap = next((place for place, line in enumerate(lines) if line.at == excerpt[0].at), None)
        if overlap is not None:
            del lines[overlap:]
        elif lines:
            lines.append(LogLine(ERR, lines[-1].at, GAP_NOTICE))
        lines += excerpt
    return lines
