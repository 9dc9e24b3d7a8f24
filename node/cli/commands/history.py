"""`history`: what happened to a service, stack, container or host: when, who or what caused it, why, how it ended."""

import json
import time
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.errors import CliError, Interrupted
from node.cli.lazy import CliCommand
from node.cli.names import NamedRow, NameNotFound, pick
from node.cli.options import connection_options, list_options
from node.cli.output import Column, clean, parse_span, render_moment, render_span
from node.cli.session import COMMON_NOUNS, ApiSession, pass_session

Json = dict[str, Any]

LINES = 50
POLL_INTERVAL = 1.0
"""Seconds between two polls for new events."""


def _time(row: Json) -> str:
    return render_moment(row["createdTS"] / 1000, time.time())


def _description(row: Json) -> str:
    """Return the event's description, with a count if it was repeated."""
    text, times = str(row["description"]), row["times"]
    if times <= max(1, len(row["containers"] or ())):
        return text
    return f"{text}, {times} times since {render_moment(row['firstTimeTS'] / 1000, time.time(), is_short=True)}"


def _result(row: Json) -> str | None:
    if row["transitioning"] == "yes":
        return "not over yet"
    if not row["outcome"]:
        return None
    seconds = max(0, row["endTimeTS"] - row["createdTS"]) / 1000
    return f"{row['outcome']} after {render_span(seconds)}" if seconds >= 1 else str(row["outcome"])


COLUMNS = [
    Column("TIME", _time),
    Column("WHO", lambda row: row["who"] or "the cluster"),
    Column("RESULT", _result),
    Column("WHAT", _description, is_whole=True),
]


@click.command(
    "history",
    cls=CliCommand,
    examples=("node history web/nginx", "node history h2 --since 24h", "node history web_nginx_2 -f"),
)
@click.argument("name", required=False, shell_complete=complete_names("service", "stack", "container", "host"))
@click.option("--since", metavar="DURATION", help="Only newer events, as 30m, 24h or 7d.")
@click.option(
    "--lines", "-n", type=click.IntRange(1, 10_000), default=LINES, help=f"Number of events; default: {LINES}."
)
@click.option("--follow", "-f", is_flag=True, help="Wait for new events, until Ctrl-C.")
@list_options()
@connection_options()
@pass_session
def command(session: ApiSession, name: str | None, *, since: str | None, lines: int, follow: bool) -> None:
    """Print what happened, who or what caused it, why, and how it ended: the newest last.

    NAME is a service, stack, container or host, also one that was removed in the last two weeks; without it, everything
    in the environment counts.  A stack's history includes that of its services.
    """
    path = f"{session.scope}/historyevents"
    params = {} if since is None else {"created_gte": str(round((time.time() - parse_span(since)) * 1000))}
    of = {} if name is None else {"of": name}
    newest = session.client.get(path, limit=str(lines), **of, **params)["data"]
    if name is not None and not newest:
        of = {"of": _find(session, name)}
        newest = session.client.get(path, limit=str(lines), **of, **params)["data"]
    if not follow:
        session.printer.rows(COLUMNS, newest[::-1])
        if not newest:
            session.note("nothing has happened" + ("" if since is None else f" in the last {since}"))
        return
    last = newest[0]["id"] if newest else "1he0"
    try:
        while True:
            for row in newest[::-1]:
                click.echo(json.dumps(row) if session.settings.json else _line(row))
            time.sleep(POLL_INTERVAL)
            newest = session.client.get(path, id_gt=last, limit="10000", **of, **params)["data"]
            last = newest[0]["id"] if newest else last
    except KeyboardInterrupt:
        raise Interrupted("stopped watching") from None


def _line(row: Json) -> str:
    return clean("  ".join(str(column.value(row) or "-") for column in COLUMNS))


def _find(session: ApiSession, text: str) -> str:
    """Return the id of the resource that a name prefix matches; raise CliError unless there is exactly one."""
    found: dict[str, NamedRow] = {}
    hints = []
    for noun in COMMON_NOUNS:
        try:
            each = pick(session.candidates(noun), text, noun)
            found[each.id] = each
        except NameNotFound as missing:
            if missing.try_ and missing.has_suggestion:
                hints.append(missing.try_)
    if len(found) == 1:
        return next(iter(found))
    why = ", ".join(f"{key} is {each.names[0]}" for key, each in found.items()) or "nothing has or had that name"
    hint = "use the id" if found else next(iter(hints), "see `node service ls`, or `node history` for everything")
    raise CliError(f"no history of {clean(text[:100])!r}{session.where}", why, hint)
