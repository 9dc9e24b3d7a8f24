"""Queries and frames of the merged log stream, which combines the logs of several containers.

Frames are JSON objects. `time` is Docker's timestamp, to the nanosecond: a client that reconnects sends the last one
that it received, and gets the lines after it.
"""

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Any, Literal

import msgspec

from node.api.calls.ids import format_id
from node.model import Container, State, Table
from node.peers.stream_messages import LineFilter
from node.ports import ERR, UNFINISHED, LogLine
from node.runtime.checkpoints import filter_rows

Subject = Literal["container", "service", "environment", "project"]
"""The type of resource whose logs are read. The API calls a stack `environment`, and an environment `project`."""

MILLION, BILLION = 1_000_000, 1_000_000_000
_MILLISECONDS = re.compile(r"[0-9]{1,14}\Z")
_TIME = re.compile(r"([0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2})(?:\.([0-9]{1,9}))?Z\Z")


class LogQuery(msgspec.Struct, frozen=True, gc=False, kw_only=True, omit_defaults=True):
    """The logs that a client requests; carried as a claim in the ticket (signed token) that opens the websocket."""

    kind: Subject
    id: int
    follow: bool = False
    lines: int | None = None
    """How many past lines of each container to send first; None means all."""
    later_than: int | None = None
    """Only lines later than this, in nanoseconds since the epoch."""
    until: int | None = None
    """Only lines that are not later than this."""
    grep: str = ""
    """Only lines that contain this text, in upper or lower case."""
    kept: bool = False
    """Whether to read the logs that hosts have kept of removed containers too."""
    after: tuple[tuple[int, int], ...] = ()
    """Where to resume: pairs of a container id and the time of its last received line, in epoch nanoseconds."""
    times: bool = True
    """Whether the lines are sent with their timestamps."""
    containers: frozenset[int] = frozenset()
    """For kind `project`: the ids of the containers to read.  A container is read until it has stopped for good."""
    services: frozenset[int] = frozenset()
    """For kind `project`: the ids of the services to read."""


class LogFrame(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """One log line; `id` and `name` are those of its container."""

    id: str
    name: str
    stream: Literal["stdout", "stderr"]
    line: str
    time: str = ""
    continues: bool = False
    """Whether the next line of this stream is the rest of this one, which is too long for one frame."""
    removed: bool = False
    """Whether the line is from the kept log of a removed container."""


LogEventName = Literal["began", "ended", "unavailable", "limited", "silent"]
"""The kinds of status frames in a log stream.

`began`: a new or restarted container has started, and its lines follow.  `ended`: the container has exited or was
removed; `began` follows if it starts again.  `unavailable`: the container's log cannot be read at the moment.
`limited`: there are too many containers, so only some of them are read.  `silent`: the kept logs of a host are missing.
"""


class LogEvent(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """A status frame about the log of the container with this `id` and `name`.

    The event `limited` has neither: it reports that there are too many containers to follow. In the event `silent`
    they are those of a host.
    """

    event: LogEventName
    detail: str
    id: str | None = None
    name: str | None = None


Frame = LogFrame | LogEvent


def frame_of(container_id: int, name: str, line: LogLine, *, removed: bool = False) -> LogFrame:
    """Return the frame for a container's log line; invalid UTF-8 becomes U+FFFD."""
    return LogFrame(
        format_id("container", container_id) or "",
        name,
        "stderr" if line.kind & ~UNFINISHED == ERR else "stdout",
        line.line.decode("utf-8", "replace"),
        line.at,
        bool(line.kind & UNFINISHED),
        removed,
    )


def encode_frames(frames: Sequence[Frame], *, times: bool) -> bytes:
    """Encode the frames as a JSON array; timestamps are left out unless `times` is true."""
    if not times:
        frames = [msgspec.structs.replace(each, time="") if isinstance(each, LogFrame) else each for each in frames]
    return msgspec.json.encode(frames)


def parse_log_time(text: str) -> int | None:
    """Parse a start time into an exclusive lower bound, in nanoseconds since the epoch; None if it is malformed.

    `text` is either the timestamp of a line (exclusive) or milliseconds since the epoch (inclusive).
    """
    if _MILLISECONDS.match(text):
        return int(text) * MILLION - 1
    if (match := _TIME.match(text)) is None:
        return None
    try:
        seconds = int(datetime.fromisoformat(f"{match[1]}+00:00").timestamp())
    except ValueError:
        return None
    return seconds * BILLION + int((match[2] or "").ljust(9, "0"))


def format_log_time(nanoseconds: int) -> str:
    """Format a time as Docker does, so that timestamps can be compared as strings."""
    seconds, rest = divmod(max(0, nanoseconds), BILLION)
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{rest:09d}Z"


def filter_of(query: LogQuery) -> LineFilter | None:
    """Return the filter that hosts apply for a query; None if Docker alone can select its lines."""
    if query.until is None and not query.grep:
        return None
    return LineFilter(last="" if query.until is None else format_log_time(query.until), text=query.grep)


_TABLES: dict[Subject, tuple[Table, str]] = {
    "container": ("containers", "id"),
    "service": ("services", "service_id"),
    "environment": ("stacks", "stack_id"),
}


def subject_exists(state: State, query: LogQuery) -> bool:
    """Whether the queried container, service or stack still exists; raises KeyError for the kind `project`."""
    row = getattr(state, _TABLES[query.kind][0]).get(query.id)
    return row is not None and row.removed is None


def environment_of(state: State, query: LogQuery) -> int | None:
    """Return the id of the environment whose logs a query reads; None if its subject is gone."""
    if query.kind == "project":
        return query.id
    row = getattr(state, _TABLES[query.kind][0]).get(query.id)
    return None if row is None else int(row.environment_id)


def has_log(row: Container) -> bool:
    """Whether the container has started on its host, and is still there."""
    return row.removed is None and row.host_id is not None and row.seen.external_id is not None and row.seen.starts > 0


def containers_of(state: State, query: LogQuery) -> Iterator[Container | None]:
    """Yield the containers that a query selects, and None wherever other tasks may run."""
    if query.kind == "container":
        return iter((state.containers.get(query.id),))

    def is_selected(row: Container) -> bool:
        if query.kind == "project":
            return row.environment_id == query.id and (row.id in query.containers or row.service_id in query.services)
        return bool(getattr(row, _TABLES[query.kind][1]) == query.id)

    return filter_rows(state.containers.values(), is_selected)


def pick_containers(rows: Sequence[Container], limit: int) -> Sequence[Container]:
    """Return at most `limit` containers, running ones first."""
    return sorted(rows, key=lambda row: (row.seen.status != "running", row.id))[:limit]


def to_claim(query: LogQuery) -> Any:
    """Serialize a query as a ticket claim."""
    return msgspec.to_builtins(query)


def from_claim(claim: Any) -> LogQuery:
    """Return the query of a ticket."""
    return msgspec.convert(claim, LogQuery)
