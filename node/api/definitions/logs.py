"""Logs of containers, services and stacks: the action `logs`, which opens a websocket, and the download `logFile`.

Unlike in Rancher, services and stacks have logs too, merged from all their containers.  On a project (environment), the
action merges the logs of the containers and services that the client names.  The action returns a ticket: a signed
token with which the client opens the websocket.
"""

from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any
from weakref import WeakSet

import msgspec
import trio

from node.api.calls.call import Call
from node.api.calls.ids import format_id, parse_id
from node.api.definitions.common import CONTAINER_STATES, SERVICE_STATES, STACK_STATES
from node.api.definitions.definition import Action, Definition, File, Input, define
from node.api.definitions.field_flags import CREATE, NULLABLE
from node.api.definitions.streams import SocketAccess, claims_of, exists_in_docker
from node.api.derived.logs import Frame, LogFrame, LogQuery, Subject, encode_frames, parse_log_time, to_claim
from node.http.server.errors import JSON, ApiError
from node.http.server.messages import Response
from node.model import Container, Environment, Service, Stack
from node.peers.stream_messages import MAX_SEARCH_CHARS

LOGS, QUERY_CLAIM = "logs", "wish"
"""The names of two ticket claims: the log options in Rancher's format, and Corral's own `LogQuery`.

The names must not change, because hosts of the previous release read them.
"""
MAX_LINES = 100_000
"""Most past lines per container that a client may ask for by number."""
MAX_CONTAINERS = 100
"""Most containers in the request field `after`, which resumes a stream: more would not fit into a ticket."""
MAX_NAMED = 200
"""Most ids in each of `instanceIds` and `serviceIds`."""
MAX_FILE_BYTES = 16 * 1024 * 1024
"""Largest log download; the oldest lines are dropped to stay within it."""
MAX_BUFFERED_BYTES = 128 * 1024 * 1024
"""Most bytes that all log downloads in progress may hold in memory together.

While the limit is exceeded, a download that grows beyond SMALL_BYTES is refused.
"""
SMALL_BYTES = 1024 * 1024
"""The size up to which a log download is never refused for lack of memory."""
READ_TIMEOUT = 60.0
"""Seconds in which the log for a download must be read, or the request fails."""
_MOMENT = "milliseconds since the epoch, or the `time` of a line: then later lines only"

CONTAINER_LOGS = Definition(
    id="containerLogs",
    plural="containerLogses",
    fields={
        "after": define(
            "map[string]",
            CREATE | NULLABLE,
            description="where to resume a broken stream: the `time` of each container's last line, by container id",
        ),
        "follow": define("boolean", CREATE, default=True),
        "grep": define(
            "string",
            CREATE | NULLABLE,
            max_length=MAX_SEARCH_CHARS,
            description="plain text that each line must contain, in upper or lower case; for JSON frames",
        ),
        "instanceIds": define(
            "array[string]",
            CREATE | NULLABLE,
            description="the containers whose logs to read; only for the action of a project",
        ),
        "kept": define(
            "boolean", CREATE, default=False, description="whether JSON frames include the logs of removed containers"
        ),
        "lines": define(
            "int",
            CREATE | NULLABLE,
            default=100,
            min=0,
            max=MAX_LINES,
            description="the number of past lines of each container; null for all",
        ),
        "serviceIds": define(
            "array[string]",
            CREATE | NULLABLE,
            description="the services whose logs to read; only for the action of a project",
        ),
        "since": define(
            "string", CREATE | NULLABLE, max_length=40, description=f"the time at which the log starts: {_MOMENT}"
        ),
        "timestamps": define(
            "boolean", CREATE, default=True, description="whether JSON frames include the time of each line"
        ),
        "until": define(
            "string",
            CREATE | NULLABLE,
            max_length=40,
            description="the time at which JSON frames end, written as `since`; it turns `follow` off",
        ),
    },
    acl={"admin": "c", "project": "c"},
)
"""The request body of the action `logs`."""


def _moment(text: str, field: str) -> int:
    if (moment := parse_log_time(text)) is None:
        raise ApiError("InvalidDateFormat", f"{field}: expected {_MOMENT}", field=field)
    return moment


def _ids(texts: Collection[str], field: str, limit: int) -> list[int]:
    if len(texts) > limit:
        raise ApiError("MaxLimitExceeded", f"{field} has more than {limit} ids", field=field)
    ids = [parse_id(text) for text in texts]
    if None in ids:
        raise ApiError("InvalidReference", f"{field}: {[*texts][ids.index(None)][:40]!r} is no id", field=field)
    return [number for number in ids if number is not None]


def _after(positions: Mapping[str, str]) -> tuple[tuple[int, int], ...]:
    moments = (_moment(text, "after") for text in positions.values())
    return tuple(zip(_ids(positions, "after", MAX_CONTAINERS), moments, strict=True))


def _query(kind: Subject, row: Any, data: Mapping[str, Any]) -> LogQuery:
    since, until = data.get("since"), data.get("until")
    return LogQuery(
        kind=kind,
        id=row.id,
        follow=data["follow"] and until is None,
        lines=data.get("lines"),
        later_than=None if since is None else _moment(since, "since"),
        until=None if until is None else _moment(until, "until"),
        grep=data.get("grep") or "",
        kept=bool(data.get("kept")),
        after=_after(data.get("after") or {}),
        times=data["timestamps"],
    )


def _container_logs(call: Call, row: Container, data: Input) -> SocketAccess:
    query = _query("container", row, data)
    since = None if query.later_than is None else (query.later_than + 1) // 1_000_000
    opened = {"Container": row.seen.external_id, "Lines": query.lines, "Follow": query.follow, "Since": since}
    return SocketAccess("logs/", {**claims_of(call, row), LOGS: opened, QUERY_CLAIM: to_claim(query)}, longest="after")


def _merged_logs(kind: Subject) -> Callable[[Call, Service | Stack, Input], SocketAccess]:
    def access(call: Call, row: Service | Stack, data: Input) -> SocketAccess:
        return SocketAccess("logs/", {LOGS: None, QUERY_CLAIM: to_claim(_query(kind, row, data))}, longest="after")

    return access


def _project_logs(call: Call, row: Environment, data: Input) -> SocketAccess:
    """Grant access to the logs of the named containers and services; ids of other projects count as removed."""
    containers, services = (_ids(data.get(field) or (), field, MAX_NAMED) for field in ("instanceIds", "serviceIds"))
    query = _query("project", row, data)
    query = msgspec.structs.replace(query, containers=frozenset(containers), services=frozenset(services))
    return SocketAccess("logs/", {LOGS: None, QUERY_CLAIM: to_claim(query)}, longest="after", environment_id=row.id)


def _action(states: Sequence[str], access: Callable[[Call, Any, Input], SocketAccess], **more: Any) -> Action:
    offered = frozenset(states) - {"requested", "removed", "purging", "purged"}
    return Action("logs", offered, input="containerLogs", output="hostAccess", access=access, **more)


CONTAINER_LOG_ACTION = _action(CONTAINER_STATES, _container_logs, when=exists_in_docker)
SERVICE_LOG_ACTION = _action(SERVICE_STATES, _merged_logs("service"))
STACK_LOG_ACTION = _action(STACK_STATES, _merged_logs("environment"))
PROJECT_LOG_ACTION = _action(("active",), _project_logs)


class _TailBuffer:
    """The last lines of a log, up to a number of bytes."""

    def __init__(self, write: Callable[[Sequence[Frame]], bytes]) -> None:
        self._write = write
        self._pieces: deque[tuple[int, bytes]] = deque()
        self._size = 0
        self.left_out = 0
        self.reading = trio.CancelScope(deadline=trio.current_time() + READ_TIMEOUT)
        """The cancel scope around everything that adds to it."""
        self.is_refused = False
        """Whether there was no room for it beside others."""
        _BUFFERS.add(self)

    async def add(self, frames: Sequence[Frame]) -> None:
        piece = self._write(frames)
        self._pieces.append((len(frames), piece))
        self._size += len(piece)
        while self._size > MAX_FILE_BYTES:
            count, piece = self._pieces.popleft()
            self.left_out += count
            self._size -= len(piece)
        if self._size > SMALL_BYTES and sum(each._size for each in _BUFFERS) > MAX_BUFFERED_BYTES:
            self.is_refused = True
            self.reading.cancel()
            # Make room at once, or all others would be refused, too.
            self._pieces.clear()
            self._size = 0
        await trio.lowlevel.checkpoint()

    def join(self, between: bytes) -> bytes:
        return between.join(piece for _, piece in self._pieces)


_BUFFERS: WeakSet[_TailBuffer] = WeakSet()
"""The buffers of the downloads in progress."""


class _TextWriter:
    """Writes frames as text, with names if there may be several containers."""

    def __init__(self, query: LogQuery) -> None:
        self._query = query
        self._unfinished: str | None = None
        """The container whose last line is incomplete."""

    def write(self, frames: Sequence[Frame]) -> bytes:
        return "".join(map(self._write_one, frames)).encode()

    def _write_one(self, frame: Frame) -> str:
        label = f"{frame.name} ({frame.id})" if isinstance(frame, LogFrame) and frame.removed else frame.name
        name = "" if self._query.kind == "container" or label is None else f"{label} | "
        if not isinstance(frame, LogFrame):
            return f"{name}[{frame.event}: {frame.detail}]\n"
        stamp = f"{frame.time} " if self._query.times and frame.time else ""
        begin = "" if self._unfinished == frame.id else f"{name}{stamp}"
        self._unfinished = frame.id if frame.continues else None
        return f"{begin}{frame.line}" + ("" if frame.continues else "\n")


_FLAGS = {"true": True, "false": False}


def _download_query(call: Call, row: Any) -> LogQuery:
    """Read the query of a download."""
    kinds: Mapping[type[Any], Subject] = {Container: "container", Service: "service", Stack: "environment"}
    lines = call.query.get("lines", "100")
    if not (lines.isascii() and lines.isdecimal() and len(lines) < 10 and int(lines) <= MAX_LINES):
        raise ApiError("InvalidFormat", f"lines: expected a number up to {MAX_LINES}", field="lines")
    if len(call.query.get("grep", "")) > MAX_SEARCH_CHARS:
        raise ApiError("MaxLengthExceeded", f"grep has more than {MAX_SEARCH_CHARS} characters", field="grep")
    options: dict[str, Any] = {name: call.query.get(name) for name in ("since", "until", "grep")}
    options |= {"follow": False, "lines": int(lines)}
    for name in ("timestamps", "kept"):
        if (flag := call.query.get(name, "false")) not in _FLAGS:
            raise ApiError("InvalidFormat", f"{name}: expected true or false", field=name)
        options[name] = _FLAGS[flag]
    return _query(kinds[type(row)], row, options)


async def _write_file(call: Call, row: Any) -> Response:
    query, form = _download_query(call, row), call.query.get("format", "text")
    if form not in ("text", "json"):
        raise ApiError("InvalidOption", "format is one of text, json", field="format")
    is_json = form == "json"
    buffer = _TailBuffer(
        (lambda frames: encode_frames(frames, times=query.times)[1:-1]) if is_json else _TextWriter(query).write
    )
    with buffer.reading:
        await call.node.logs.read(query, buffer.add)
    if buffer.is_refused:
        raise ApiError("Service Unavailable", "too many large logs are being read: try again in a moment")
    if buffer.reading.cancelled_caught:
        raise ApiError("ServiceUnavailable", f"the log could not be read within {READ_TIMEOUT:g} s")
    headers = (
        ("Cache-Control", "no-store"),
        ("X-Content-Type-Options", "nosniff"),
        ("X-Corral-Left-Out", str(buffer.left_out)),
    )
    if is_json:
        return Response(200, b"[%b]" % buffer.join(b","), (("Content-Type", JSON), *headers))
    name = format_id(query.kind, row.id)
    disposition = ("Content-Disposition", f'attachment; filename="{name}.log"')
    return Response(200, buffer.join(b""), (("Content-Type", "text/plain; charset=utf-8"), disposition, *headers))


LOG_FILE = File("logFile", "text/plain", "container.log", _write_file)
"""The log download: `GET …/logfile?lines=100&since=…&timestamps=false&format=text`."""
