"""`host simulate-failure`: shows what the loss of hosts would cause, without changing anything."""

from collections.abc import Iterator, Sequence
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.confirming import count
from node.cli.errors import HAS_PROBLEMS, CliError, with_program_name
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, output_options
from node.cli.output import clean, paint
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]


@click.command(
    "simulate-failure",
    cls=CliCommand,
    examples=("node host simulate-failure", "node host simulate-failure h2 h3", "node host simulate-failure --zone a"),
)
@click.argument("hosts", nargs=-1, shell_complete=complete_names("host"))
@click.option("--zone", metavar="ZONE", help="Lose all hosts with the label zone=ZONE.")
@output_options()
@connection_options()
@pass_session
def simulate_failure(session: ApiSession, hosts: tuple[str, ...], zone: str | None) -> None:
    """Show what would happen if hosts were lost; without names, each host in turn.

    Lists what moves where, what has no room, what stays down with its data, and whether the cluster keeps its majority.
    Nothing is changed. Exits 4 if there would be an outage.
    """
    if hosts and zone is not None:
        raise click.UsageError("name hosts or give --zone, not both")
    query = {"lose": ",".join(each.id for each in session.find_all("host", hosts))} if hosts else {}
    rows = fetch_forecasts(session, **(query if zone is None else {"zone": zone}))
    if not rows:
        raise CliError(f"no host is up{session.where}", try_="see `node host ls`")
    print_forecasts(session, rows)
    if any(row["outages"] for row in rows):
        raise click.exceptions.Exit(HAS_PROBLEMS)


def fetch_forecasts(session: ApiSession, **query: str) -> list[Json]:
    """Fetch the forecasts that `query` selects: `lose` or `drain` with host ids, `zone`, or nothing for each host."""
    return session.client.list(f"{session.scope}/forecasts", **query)


def print_forecasts(session: ApiSession, rows: Sequence[Json]) -> None:
    """Print forecasts in the requested format; by default as a headline and one line for each effect."""
    printer = session.printer
    if printer.json or printer.yaml or printer.quiet or printer.template is not None:
        printer.rows((), rows)
        return
    for line in (line for row in rows for line in _render(row, colour=printer.colour)):
        click.echo(with_program_name(line), color=True)


def _render(row: Json, *, colour: bool) -> Iterator[str]:
    names, verb = clean(", ".join(row["hostNames"])), "is" if len(row["hostNames"]) == 1 else "are"
    if row["drained"]:
        yield f"If {names} {verb} drained:{'' if row['effects'] else ' nothing moves'}"
    else:
        yield f"If {names} {verb} lost: {count(row['outages'], 'outage') if row['outages'] else 'no outage'}"
    for each in row["effects"]:
        mark = "!!" if each["outage"] else "  " if each["kind"] == "moves" else " !"
        line = f"  {mark} {clean(each['what'])}"
        yield paint(line, "alarm") if colour and each["outage"] else line
        if each["advice"]:
            yield f"     try: {clean(each['advice'])}"
    if more := row["count"] - len(row["effects"]):
        yield f"     and {more} more"
