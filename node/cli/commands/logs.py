"""`logs`: print and follow the logs of containers and services.

The API merges them into one stream (node.api.sockets.merged_logs).  If the connection breaks, as it does when the
output is blocked for long, the command reads on after the last lines that it has.
"""

import json
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from datetime import datetime
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.errors import FAILED, LOST_STREAM_ADVICE, CliError, Interrupted
from node.cli.finding import Selection, all_containers, find_named, replaced_among
from node.cli.lazy import CliCommand
from node.cli.options import connection_options
from node.cli.output import parse_span
from node.cli.session import ApiSession, is_coloured, pass_session
lazy from node.cli.client import ApiFailure
lazy from node.cli.sockets import SocketEnded, SocketRefused, connect_with

Json = dict[str, Any]

MAX_LINES = 100_000
"""Largest number that --tail accepts."""
MAX_LINE_CHARS = 1024 * 1024
"""A line that reaches this length is split after the current chunk."""
MAX_RESUME_CURSORS = 100
"""Maximum number of containers for which the API accepts a timestamp to resume after."""
RETRY_AFTER = 0.5
NORMAL_CLOSURE = 1000
_ANSI_COLOURS = (36, 33, 32, 35, 34, 31)


@click.command(
    "logs",
    cls=CliCommand,
    examples=("node logs web_nginx_1", "node logs web/nginx --follow --tail 20", "node logs box -t --since 15m"),
)
@click.argument("names", nargs=-1, required=True, shell_complete=complete_names("container", "service"))
@click.option("--follow", "-f", is_flag=True, help="Follow new output, until Ctrl-C.")
@click.option(
    "--tail", "-n", metavar="N|all", default="100", show_default=True, help="The last N lines of each container."
)
@click.option("--raw", is_flag=True, help="Print only what the containers wrote, without their names.")
@click.option("--timestamps", "-t", is_flag=True, help="Show the time of each line.")
@click.option("--since", metavar="DURATION|TIME", help="Only lines of the last 15m, or since 2016-04-12T06:00:00Z.")
@connection_options()
@pass_session
def command(
    session: ApiSession, names: tuple[str, ...], follow: bool, tail: str, raw: bool, timestamps: bool, since: str | None
) -> None:
    """Print the logs of containers; NAMES are containers and services.

    With several containers, each line starts with a name.  The standard error of a container goes to standard error.
    """
    body = {"follow": follow, "lines": _lines_of(tail), "since": None if since is None else _since(since)}
    print_logs(session, find_named(session, names), body, prefixed=False if raw else None, timestamps=timestamps)


def print_logs(session: ApiSession, named: Selection, body: Json, *, prefixed: bool | None, timestamps: bool) -> None:
    """Stream and print the logs of the containers and services in `named`.

    `body` has the parameters of the API action `logs`. If `prefixed` is true, each line starts with its container's
    name. If it is None, lines get that prefix only when the output may come from several containers.
    """
    follow = body["follow"]
    containers = all_containers(session, named)
    readable = [each for each in containers if "logs" in (each.row.get("actions") or {})]
    for each in containers:
        if each not in readable:
            session.note(f"{each.names[0]} is {each.row['state']} and has no log{' yet' if follow else ''}")
    if not readable and not follow:
        raise CliError("there is no log to read", "no container of that name has one yet", "see `node container ls`")
    prefixes = _Prefixes(
        [each.names[0] for each in readable],
        is_wanted=len(containers) > 1 or bool(follow and named.services) if prefixed is None else prefixed,
    )
    ids = {"instanceIds": [each.id for each in named.containers], "serviceIds": [each.id for each in named.services]}
    replaced = replaced_among(containers)
    frames = _frames(session, {**body, **ids})
    frames = (each for each in frames if each.get("event") != "ended" or each.get("id") not in replaced)
    try:
        _print(session, frames, prefixes, timestamps, follow)
    except KeyboardInterrupt:
        raise Interrupted("stopped reading; the containers keep running") from None


def _frames(session: ApiSession, body: Json) -> Iterator[Json]:
    """Yield whole lines and events.  Connect again if the logs are followed, or the last connection brought lines."""
    after: dict[str, str] = {}
    is_reconnecting = False
    while True:
        before = dict([*after.items()][-MAX_RESUME_CURSORS:])
        after = dict(before)
        try:
            for frame in _read(session, {**body, "after": before}):
                is_reconnecting = False
                if "time" in frame:
                    after[frame["id"]] = max(frame["time"], after.pop(frame["id"], ""))  # The latest come last.
                yield frame
        except SocketEnded as ended:
            if ended.code == NORMAL_CLOSURE:
                return
            if not body["follow"] and after == before:
                raise CliError("the logs were cut off", str(ended), "see `node status`") from None
            if body["follow"] and not is_reconnecting:
                session.note(f"the connection was lost: {ended}; connecting again")
            is_reconnecting = body["follow"]
        except CliError as error:
            is_refused = isinstance(error, SocketRefused) or (isinstance(error, ApiFailure) and error.status < 500)
            if is_refused or not is_reconnecting:
                raise
        time.sleep(RETRY_AFTER)


def _read(session: ApiSession, body: Json) -> Iterator[Json]:
    """Yield the frames of one connection, with the pieces of long lines joined; raise SocketEnded at its end."""
    partial_lines: dict[tuple[str, str], str] = {}
    access = session.client.post(f"{session.scope}/?action=logs", body)
    with closing(connect_with(session.target, access)) as socket:
        while True:
            for frame in json.loads(socket.receive()):
                if "line" in frame:
                    frame["line"] = partial_lines.pop((frame["id"], frame["stream"]), "") + frame["line"]
                if frame.get("continues") and len(frame["line"]) < MAX_LINE_CHARS:
                    partial_lines[frame["id"], frame["stream"]] = frame["line"]
                else:
                    yield frame


class _Prefixes:
    """Line prefixes with container names, each in its own colour."""

    def __init__(self, names: Sequence[str], *, is_wanted: bool) -> None:
        self._width = max(map(len, names), default=0)
        self._is_wanted = is_wanted
        self._numbers = {name: number for number, name in enumerate(names)}

    def of(self, name: str, *, colour: bool) -> str:
        """Return a container's line prefix, assigning a colour if the name is new."""
        if not self._is_wanted:
            return ""
        number = self._numbers.setdefault(name, len(self._numbers))
        text = f"{name:<{self._width}} |"
        return f"\x1b[{_ANSI_COLOURS[number % len(_ANSI_COLOURS)]}m{text}\x1b[0m " if colour else f"{text} "


def _print(session: ApiSession, frames: Iterator[Json], prefixes: _Prefixes, timestamps: bool, follow: bool) -> None:
    """Print lines and events as they come; fail at the end if a log is not complete."""
    colour = is_coloured(sys.stdout, session.settings, session.variables)
    last: dict[str | None, str | None] = {}
    error: CliError | None = None
    for frame in frames:
        name, event = frame.get("name"), frame.get("event")
        if event is None:
            stamp = f"{frame.get('time', '')} " if timestamps else ""
            line = f"{prefixes.of(frame['name'], colour=colour)}{stamp}{frame['line']}"
            click.echo(line, err=frame["stream"] == "stderr", color=True)
        elif event == "ended" and last.get(name) != event:
            session.note(f"{name}: the log ended, the container does not run now")
        elif event in ("unavailable", "limited"):
            what = f"the log of {name} cannot be read" if name else "some logs are left out"
            if follow or error:  # The first is the error that the command ends with.
                session.note(f"{what}: {frame['detail']}")
            else:
                error = CliError(what, frame["detail"], LOST_STREAM_ADVICE if name else None)
        last[name] = event
    if error:
        raise error
    if "unavailable" in last.values():
        raise click.exceptions.Exit(FAILED)


def _lines_of(tail: str) -> int | None:
    if tail == "all":
        return None
    if not tail.isdecimal() or int(tail) > MAX_LINES:
        raise click.BadParameter(f"{tail[:40]!r} is neither a number up to {MAX_LINES} nor `all`", param_hint="--tail")
    return int(tail)


def _since(text: str) -> int:
    """Parse a duration or an ISO 8601 time into milliseconds since the epoch."""
    if "-" not in text:
        return int((time.time() - parse_span(text)) * 1000)
    try:
        return max(0, int(datetime.fromisoformat(text).timestamp() * 1000))
    except ValueError:
        raise click.BadParameter(
            f"{text[:40]!r} is no time such as 2016-04-12T06:00:00Z", param_hint="--since"
        ) from None
