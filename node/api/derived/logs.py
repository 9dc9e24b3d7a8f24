"""The logs of several containers as one stream: what a client wants, which containers that means, and the frames.

The frames are JSON objects.  `time` is Docker's, to the nanosecond: a client that connects again names the last one it
has, and gets what is later.
"""

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Any, Literal

import msgspec

from node.api.calls.ids import format_id
from node.model import Container, State, Table
from node.ports import ERR, UNFINISHED, LogLine
from node.runtime.checkpoints import filter_rows

Subject = Literal["container", "service", "environment", "project"]
"""Whose logs: a stack is an `environment` in the API, and an environment a `project`."""

MILLION, BILLION = 1_000_000, 1_000_000_000
_MILLISECONDS = re.compile(r"[0-9]{1,14}\Z")
_TIME = re.compile(r"([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2})(?:\.([0-9]{1,9}))?Z\Z")


class LogQuery(msgspec.Struct, frozen=True, gc=False, kw_only=True, omit_defaults=True):
    """What a client wants to read; tickets have it."""

    kind: Subject
    id: int
    follow: bool = False
    lines: int | None = None
    """How many lines to begin with, of each container; None: all."""
    later_than: int | None = None
    """Only lines later than this, in nanoseconds since the epoch."""
    after: tuple[tuple[int, int], ...] = ()
    """Containers of which the client has lines already, each with the time of the last one."""
    times: bool = True
    containers: frozenset[int] = frozenset()
    """Of a project: the containers to read, each until it has stopped for good."""
    services: frozenset[int] = frozenset()
    """Of a project: the services to read."""


class LogFrame(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """One line of a container."""

    id: str
    name: str
    stream: Literal["stdout", "stderr"]
    line: str
    time: str = ""
    continues: bool = False
    """Whether the next line of this stream is the rest of this one, which is too long for one frame."""


LogEventName = Literal["began", "ended", "unavailable", "limited"]


class LogEvent(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """What happened to a container, or, with `limited` and without an id, that there are too many."""

    event: LogEventName
    detail: str
    id: str | None = None
    name: str | None = None


Frame = LogFrame | LogEvent


def frame_of(row: Container, line: LogLine) -> LogFrame:
    """Return the frame of a line; what is no UTF-8 is replaced."""
    return LogFrame(
        format_id("container", row.id) or "",
        row.title,
        "stderr" if line.kind & ~UNFINISHED == ERR else "stdout",
        line.line.decode("utf-8", "replace"),
        line.at,
        bool(line.kind & UNFINISHED),
    )


def encode_frames(frames: Sequence[Frame], *, times: bool) -> bytes:
    """Return the frames as a JSON array."""
    if not times:
        frames = [msgspec.structs.replace(each, time="") if isinstance(each, LogFrame) else each for each in frames]
    return msgspec.json.encode(frames)


def parse_moment(text: str) -> int | None:
    """Return the nanoseconds after which lines are wanted: `text` is the time of a line, which is not wanted again,
    or the first wanted millisecond since the epoch; None if it is neither."""
    if _MILLISECONDS.match(text):
        return int(text) * MILLION - 1
    if (match := _TIME.match(text)) is None:
        return None
    try:
        seconds = int(datetime.fromisoformat(f"{match[1]}+00:00").timestamp())
    except ValueError:
        return None
    return seconds * BILLION + int((match[2] or "").ljust(9, "0"))


def moment_text(nanoseconds: int) -> str:
    """Return a time as Docker writes it, so that times compare as texts do."""
    seconds, rest = divmod(max(0, nanoseconds), BILLION)
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{rest:09d}Z"


_TABLES: dict[Subject, tuple[Table, str]] = {
    "container": ("containers", "id"),
    "service": ("services", "service_id"),
    "environment": ("stacks", "stack_id"),
}


def is_there(state: State, query: LogQuery) -> bool:
    """Whether what the logs are of still exists."""
    row = getattr(state, _TABLES[query.kind][0]).get(query.id)
    return row is not None and row.removed is None


def has_log(row: Container) -> bool:
    """Whether the container has started on its host, and is still there."""
    return row.removed is None and row.host_id is not None and row.seen.external_id is not None and row.seen.starts > 0


def containers_of(state: State, query: LogQuery) -> Iterator[Container | None]:
    """Yield the containers that are meant, and None as a pause: there may be many others."""
    if query.kind == "container":
        return iter((state.containers.get(query.id),))

    def is_meant(row: Container) -> bool:
        if query.kind == "project":
            return row.environment_id == query.id and (row.id in query.containers or row.service_id in query.services)
        return bool(getattr(row, _TABLES[query.kind][1]) == query.id)

    return filter_rows(state.containers.values(), is_meant)


def chosen(rows: Sequence[Container], most: int) -> Sequence[Container]:
    """Return at most so many, those that run first."""
    return sorted(rows, key=lambda row: (row.seen.status != "running", row.id))[:most]


def to_claim(query: LogQuery) -> Any:
    """Return the query as a ticket has it."""
    return msgspec.to_builtins(query)


def from_claim(claim: Any) -> LogQuery:
    """Return the query of a ticket."""
    return msgspec.convert(claim, LogQuery)
