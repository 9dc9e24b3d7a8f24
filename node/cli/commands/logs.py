"""`logs`: print and follow the logs of containers and services.

The API merges them into one stream (node.api.sockets.merged_logs).  If the connection breaks, as it does when the
output is blocked for long, the command reads on after the last lines that it has.
"""

import json
import re
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from datetime import datetime
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.errors import FAILED, LOST_STREAM_ADVICE, CliError, Interrupted
from node.cli.finding import Selection, all_containers, find_named, replaced_among
from node.cli.lazy import CliCommand
from node.cli.names import candidates_of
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
_CONTAINER_ID = re.compile(r"1i[0-9]{1,15}\Z")


def filter_options[F: Callable[..., Any]](command: F) -> F:
    """Add the options --since, --until and --grep, whose values `read_filters` takes."""
    moment = "DURATION|TIME"
    for option in (
        click.option("--grep", metavar="TEXT", help="Only lines with this plain text, in upper or lower case."),
        click.option("--until", metavar=moment, help="Only lines from before 5m ago, or before that time."),
        click.option("--since", metavar=moment, help="Only lines of the last 15m, or since 2016-04-12T06:00:00Z."),
    ):
        command = option(command)
    return command


def read_filters(*, follow: bool, since: str | None, until: str | None, grep: str | None) -> Json:
    """Return the parameters of the API action `logs` for these options, with the logs of removed containers."""
    if follow and until is not None:
        raise click.UsageError("--until does not go with --follow")
    times = {name: _parse_time(text, name) for name, text in (("since", since), ("until", until)) if text is not None}
    if len(times) > 1 and times["since"] >= times["until"]:
        raise click.UsageError("--since must be earlier than --until, as in `--since 2h --until 1h`")
    return {"kept": True, **times, **({"grep": grep} if grep else {})}


@click.command(
    "logs",
    cls=CliCommand,
    examples=(
        "node logs web_nginx_1",
        "node logs web/nginx --follow --tail 20",
        "node logs web/nginx -t --since 2h --until 1h --grep timeout",
    ),
)
@click.argument("names", nargs=-1, required=True, shell_complete=complete_names("container", "service"))
@click.option("--follow", "-f", is_flag=True, help="Follow new output, until Ctrl-C.")
@click.option(
    "--tail", "-n", metavar="N|all", default="100", show_default=True, help="The last N lines of each container."
)
@click.option("--raw", is_flag=True, help="Print only what the containers wrote, without their names.")
@click.option("--timestamps", "-t", is_flag=True, help="Show the time of each line.")
@filter_options
@connection_options()
@pass_session
def command(
    session: ApiSession, /, names: tuple[str, ...], follow: bool, tail: str, raw: bool, timestamps: bool, **filters: Any
) -> None:
    """Print the logs of containers; NAMES are containers and services.

    With several containers, each line starts with a name.  The standard error of a container goes to standard error.

    A service's log includes its removed containers, as far as their lines are among its last N. Their names are
    followed by their ids, by which you can also read each alone.
    """
    body = {"follow": follow, "lines": parse_tail(tail), **read_filters(follow=follow, **filters)}
    ids = {name for name in names if _CONTAINER_ID.match(name)}
    removed = sorted(ids - {each.id for each in candidates_of(session.list("container"))}) if ids else []
    named = find_named(session, [name for name in names if name not in removed])
    body |= {"instanceIds": removed, "kept": bool(removed or named.services)}
    print_logs(session, named, body, prefixed=False if raw else None, timestamps=timestamps)


def print_logs(session: ApiSession, named: Selection, body: Json, *, prefixed: bool | None, timestamps: bool) -> None:
    """Stream and print the logs of the containers and services in `named`.

    `body` has the parameters of the API action `logs`; its `instanceIds` are removed containers. If `prefixed` is true,
    each line starts with its container's name. If it is None, lines get that prefix only when the output may come from
    several containers.
    """
    follow = body["follow"]
    containers = all_containers(session, named)
    readable = [each for each in containers if "logs" in (each.row.get("actions") or {})]
    for each in containers:
        if each not in readable:
            session.note(f"{each.names[0]} is {each.row['state']} and has no log{' yet' if follow else ''}")
    removed = body.get("instanceIds", [])
    is_several = len(containers) + len(removed) > 1 or bool(follow and named.services)
    prefixes = _Prefixes(
        [each.names[0] for each in readable],
        is_wanted=is_several if prefixed is None else prefixed,
        marks_removed=prefixed is None and bool(named.services),
    )
    ids = {
        "instanceIds": [each.id for each in named.containers] + removed,
        "serviceIds": [each.id for each in named.services],
    }
    replaced = replaced_among(containers)
    frames = _frames(session, {**body, **ids})
    frames = (each for each in frames if each.get("event") != "ended" or each.get("id") not in replaced)
    try:
        has_lines = _print(session, frames, prefixes, timestamps, follow)
    except KeyboardInterrupt:
        raise Interrupted("stopped reading; the containers keep running") from None
    is_filtered = body["lines"] == 0 or not body.keys().isdisjoint(("since", "until", "grep"))
    if not (readable or has_lines or is_filtered or (follow and not removed)):
        why = "no container of that name has one yet"
        if removed:
            why = f"there is no container {', '.join(removed)} {session.where}, and no host has kept its log"
        raise CliError("there is no log to read", why, "see `node container ls`")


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

    def __init__(self, names: Sequence[str], *, is_wanted: bool, marks_removed: bool) -> None:
        """With `marks_removed`, lines of removed containers get a prefix even if others do not."""
        self._marks_removed = marks_removed
        self._width = max(map(len, names), default=0)
        self._is_wanted = is_wanted
        self._numbers = {name: number for number, name in enumerate(names)}

    def of(self, frame: Json, *, colour: bool) -> str:
        """Return a line's prefix, assigning a colour if its container's name is new."""
        if not (self._is_wanted or (self._marks_removed and frame.get("removed"))):
            return ""
        name = f"{frame['name']} ({frame['id']})" if frame.get("removed") else frame["name"]
        number = self._numbers.setdefault(name, len(self._numbers))
        text = f"{name:<{self._width}} |"
        return f"\x1b[{_ANSI_COLOURS[number % len(_ANSI_COLOURS)]}m{text}\x1b[0m " if colour else f"{text} "


def _print(session: ApiSession, frames: Iterator[Json], prefixes: _Prefixes, timestamps: bool, follow: bool) -> bool:
    """Print lines and events as they come, and return whether there were lines; fail if a log is not complete."""
    colour = is_coloured(sys.stdout, session.settings, session.variables)
    last: dict[str | None, str | None] = {}
    error: CliError | None = None
    has_lines, silent = False, set[str | None]()
    for frame in frames:
        name, event = frame.get("name"), frame.get("event")
        if event is None:
            stamp = f"{frame.get('time', '')} " if timestamps else ""
            line = f"{prefixes.of(frame, colour=colour)}{stamp}{frame['line']}"
            click.echo(line, err=frame["stream"] == "stderr", color=True)
            has_lines = True
        elif event == "silent" and name not in silent:
            silent.add(name)
            session.note(f"host {name} did not answer, so logs of removed containers may be missing: {frame['detail']}")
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
    return has_lines


def parse_tail(tail: str) -> int | None:
    """Return the number of lines for `--tail`, or None for all."""
    if tail == "all":
        return None
    if not tail.isdecimal() or int(tail) > MAX_LINES:
        raise click.BadParameter(f"{tail[:40]!r} is neither a number up to {MAX_LINES} nor `all`", param_hint="--tail")
    return int(tail)


def _parse_time(text: str, option: str) -> int:
    """Parse a duration or an ISO 8601 time into milliseconds since the epoch."""
    if "-" not in text:
        return int((time.time() - parse_span(text)) * 1000)
    try:
        return max(0, int(datetime.fromisoformat(text).timestamp() * 1000))
    except ValueError:
        raise click.BadParameter(
            f"{text[:40]!r} is no time such as 2016-04-12T06:00:00Z", param_hint=f"--{option}"
        ) from None
