"""`logs`: print and follow the logs of containers; those of a service are merged.

A thread for each container keeps reading into a limited buffer while the output is blocked.
"""

import contextlib
import queue
import sys
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import TYPE_CHECKING, Any

import click

from node.cli.completing import complete_names
from node.cli.errors import CliError, Interrupted, where_to_look
from node.cli.finding import Selection, all_containers, containers_of, find_named
from node.cli.lazy import CliCommand
from node.cli.names import GONE, NamedRow
from node.cli.options import reach_options
from node.cli.output import parse_span
from node.cli.session import ApiSession, is_coloured, pass_session

if TYPE_CHECKING:
    from node.cli.sockets import ClientSocket

Json = dict[str, Any]

MAX_WAITING = 20_000
"""Lines read and not printed yet."""
MAX_LINES = 100_000
LOOK_SOON = 0.5
"""How often a container that was named itself is asked for, after its log has ended."""
LOOK_AGAIN = 2.0
"""How often a service that is followed is asked for its containers."""
RETRY_AFTER = 10.0
"""How long a log that broke off is left alone; nothing of it is missed."""
NORMAL = 1000
GONE_STATUS = 404
_TINTS = (36, 33, 32, 35, 34, 31)


@dataclass(frozen=True, slots=True)
class _Line:
    name: str
    kind: str
    at: str
    text: str


@dataclass(frozen=True, slots=True)
class _End:
    name: str
    code: int
    why: str
    is_begun: bool = True
    """Whether something of the log was read."""

    @property
    def fault(self) -> str:
        """What went wrong."""
        return "was cut off" if self.is_begun else "cannot be read"


@dataclass(slots=True, eq=False)
class _Log:
    """One container's log: up to where it was read, and whether that goes on."""

    first: "Json | None" = None
    """What to read the first time; None: everything, since the container is newer than this command."""
    starts: int = -1
    """How often the container had started when its log was last opened."""
    latest: str = ""
    is_open: bool = False
    is_broken: bool = False
    retry_at: float = 0.0


@dataclass(slots=True, eq=False)
class _LogReader:
    """The logs that are being read, and what of them is to be printed."""

    pieces: "queue.Queue[_Line | _End | None]" = field(default_factory=lambda: queue.Queue(MAX_WAITING))
    """None: one who might have begun to read more logs will not any more."""
    sockets: "list[ClientSocket]" = field(default_factory=list)
    logs: dict[str, _Log] = field(default_factory=dict)
    """By the containers' ids."""
    begun: int = 0
    """How many will put an end into `pieces`.  Written by the one thread that begins logs at the time."""
    is_over: bool = False

    def begin(self, session: ApiSession, each: NamedRow, body: Json) -> None:
        """Read a log in a thread of its own."""
        from node.cli.sockets import connect_with

        socket = connect_with(session.target, session.act("container", each.id, "logs", body))
        log = self.logs.setdefault(each.id, _Log())
        log.is_open = True
        log.starts = _starts_of(each)
        self.begun += 1
        self.sockets.append(socket)
        threading.Thread(target=self._read, args=(each.names[0], log, socket), daemon=True).start()

    def end(self) -> None:
        self.is_over = True
        for socket in tuple(self.sockets):
            socket.hang_up()

    def follow(self, session: ApiSession, named: Selection) -> None:
        """Read the logs of containers that services get later on, and of those that start again, in a thread."""
        self.begun += 1
        threading.Thread(target=self._follow, args=(session, named), daemon=True).start()

    def put(self, piece: _Line | _End | None) -> None:
        """Say something that must not be lost."""
        while not self.is_over:
            with contextlib.suppress(queue.Full):
                self.pieces.put(piece, timeout=1)
                return

    def _follow(self, session: ApiSession, named: Selection) -> None:
        from node.cli.client import ApiFailure

        left = [*named.containers, *named.services]
        services_at = time.monotonic() + LOOK_AGAIN
        while left and not self.is_over:
            time.sleep(LOOK_SOON)
            is_due = time.monotonic() >= services_at
            services_at = time.monotonic() + LOOK_AGAIN if is_due else services_at
            for each in tuple(left):
                try:
                    if each in named.containers:
                        if not self._goes_on(session, each):
                            left.remove(each)
                    elif is_due:
                        self._begin_new(session, containers_of(session, each))
                except ApiFailure as failure:
                    if failure.status == GONE_STATUS:
                        left.remove(each)
                except (CliError, RuntimeError):
                    continue  # The node is away for a moment, or this command has ended.
        self.put(None)

    def _goes_on(self, session: ApiSession, each: NamedRow) -> bool:
        """Read more of a container that was named itself; return False once it has ended for good."""
        if self.logs[each.id].is_open:
            return True
        row = session.client.get(session.path("container", each.id))
        self._begin_new(session, [replace(each, row=row)])
        return self.logs[each.id].is_open or row.get("state") not in (*GONE, "stopped", "removing")

    def _begin_new(self, session: ApiSession, containers: Sequence[NamedRow]) -> None:
        for each in containers:
            log = self.logs.setdefault(each.id, _Log())
            # Not the state: a container in a crash loop hardly ever runs at the moment of a look.
            has_more = log.is_broken or _starts_of(each) > log.starts
            if not has_more or log.is_open or time.monotonic() < log.retry_at or not _has_log(each):
                continue
            body = {"since": milliseconds_of(log.latest), "lines": None} if log.latest else log.first or {"lines": None}
            self.begin(session, each, {**body, "follow": True})

    def _read(self, name: str, log: _Log, socket: "ClientSocket") -> None:
        from node.cli.sockets import SocketEnded

        known = log.latest
        try:
            while True:
                kind, _, rest = str(socket.receive()).partition(" ")
                at, _, text = rest.partition(" ")
                if not at or at > known:  # What was read before comes again: Docker's `since` is no finer than ours.
                    self.pieces.put_nowait(_Line(name, kind, at, text))
                    log.latest = at or log.latest
        except SocketEnded as ended:
            last = _End(name, ended.code, "" if ended.code == NORMAL else str(ended), bool(log.latest))
        except queue.Full:
            last = _End(name, 0, f"the output was {MAX_WAITING} lines behind; read the log again from here")
        log.is_broken = last.code != NORMAL
        if log.is_broken:
            log.retry_at = time.monotonic() + RETRY_AFTER
        socket.close()
        self.sockets.remove(socket)
        log.is_open = False
        self.put(last)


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
@reach_options()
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
    """Print what the action `logs` gives for `body`; `prefixed` None: with names if there may be several containers."""
    follow = body["follow"]
    containers = all_containers(session, named)
    open_to = [each for each in containers if _has_log(each)]
    for each in containers:
        if each not in open_to:
            session.note(f"{each.names[0]} is {each.row['state']} and has no log{' yet' if follow else ''}")
    if not open_to and not follow:
        raise CliError("there is no log to read", "no container of that name has one yet", "see `node container ls`")
    reading = _LogReader(logs={each.id: _Log(first=body) for each in containers})
    try:
        for each in open_to:
            reading.begin(session, each, body)
        if follow:
            reading.follow(session, named)
        pieces = _pieces(reading)
        is_sorted = not follow and body["lines"] is not None and len(open_to) > 1
        lines = sorted(pieces, key=_time_of) if is_sorted else pieces
        prefixes = _Prefixes(
            [each.names[0] for each in open_to],
            is_wanted=len(containers) > 1 or bool(follow and named.services) if prefixed is None else prefixed,
        )
        broken = _print(session, lines, prefixes, timestamps, follow)
    except KeyboardInterrupt:
        raise Interrupted("stopped reading; the containers keep running") from None
    finally:
        reading.end()
    if broken and not follow:
        raise CliError(f"the log of {broken[0].name} {broken[0].fault}", broken[0].why, where_to_look(broken[0].why))


def _has_log(each: NamedRow) -> bool:
    return "logs" in (each.row.get("actions") or {})


def _starts_of(each: NamedRow) -> int:
    return int(each.row.get("startCount") or 0)


def _pieces(reading: _LogReader) -> Iterator[_Line | _End]:
    """Yield what comes until nothing can come any more."""
    ended = 0
    while ended < reading.begun:
        piece = reading.pieces.get()
        ended += not isinstance(piece, _Line)
        if piece is not None:
            yield piece


def _time_of(piece: _Line | _End) -> str:
    """Order lines by their time, which sorts as text does, and ends behind them."""
    return piece.at if isinstance(piece, _Line) else "~"


class _Prefixes:
    """The beginning of each line where there are several containers, each in a colour of its own."""

    def __init__(self, names: Sequence[str], *, is_wanted: bool) -> None:
        self._width = max(map(len, names), default=0)
        self._is_wanted = is_wanted
        self._numbers = {name: number for number, name in enumerate(names)}

    def of(self, name: str, *, colour: bool) -> str:
        """Return what a line of a container begins with; containers that come later are known from then on."""
        if not self._is_wanted:
            return ""
        number = self._numbers.setdefault(name, len(self._numbers))
        text = f"{name:<{self._width}} |"
        return f"\x1b[{_TINTS[number % len(_TINTS)]}m{text}\x1b[0m " if colour else f"{text} "


def _print(
    session: ApiSession, pieces: Iterable[_Line | _End], prefixes: _Prefixes, timestamps: bool, follow: bool
) -> list[_End]:
    """Print lines as they come; returns the ends that no log has by itself."""
    colour = is_coloured(sys.stdout, session.settings, session.variables)
    broken: list[_End] = []
    for piece in pieces:
        if isinstance(piece, _Line):
            stamp = f"{piece.at} " if timestamps else ""
            line = f"{prefixes.of(piece.name, colour=colour)}{stamp}{piece.text}"
            click.echo(line, err=piece.kind == "02", color=True)
        elif piece.code != NORMAL:
            if follow or broken:  # The first is the error that the command ends with.
                session.note(f"{piece.name}: the log {piece.fault}: {piece.why}")
            broken.append(piece)
        elif follow:
            session.note(f"{piece.name}: the log ended, the container does not run now")
    return broken


def _lines_of(tail: str) -> int | None:
    if tail == "all":
        return None
    if not tail.isdecimal() or int(tail) > MAX_LINES:
        raise click.BadParameter(f"{tail[:40]!r} is neither a number up to {MAX_LINES} nor `all`", param_hint="--tail")
    return int(tail)


def _since(text: str) -> int:
    """Return the milliseconds of a moment."""
    if "-" not in text:
        return int((time.time() - parse_span(text)) * 1000)
    try:
        return milliseconds_of(text)
    except ValueError:
        raise click.BadParameter(
            f"{text[:40]!r} is no time such as 2016-04-12T06:00:00Z", param_hint="--since"
        ) from None


def milliseconds_of(text: str) -> int:
    """Return a time in milliseconds since the epoch, what is less than one cut off."""
    return max(0, int(datetime.fromisoformat(text).timestamp() * 1000))
