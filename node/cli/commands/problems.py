"""`problems`: list the cluster's current problems, most severe first."""

import time
from collections.abc import Sequence
from operator import itemgetter
from typing import Any

import click

from node.cli.errors import HAS_PROBLEMS, unquoted_remedies, with_program_name
from node.cli.fields import check_filters, matches
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, list_options
from node.cli.output import Column, clean, paint, render_moment
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]
_EXAMPLES = ("node problems", "node problems --json", "node problems --filter severity=critical")
_COLUMNS = [Column(name.upper(), itemgetter(name)) for name in ("severity", "kind", "what")]


@click.command("problems", cls=CliCommand, examples=_EXAMPLES)
@list_options()
@connection_options()
@pass_session
def command(session: ApiSession) -> None:
    """List all that is wrong now, the worst first.

    Exits 0 if all is well, 4 if there are problems, and 1 if it could not ask. Notices do not count as problems.
    """
    session.client.warns_if_stale = False  # The problem list already reports staleness.
    printer = session.printer
    rows = list_problems(session)
    check_filters(printer.filters, rows, _COLUMNS)
    rows = [row for row in rows if matches(row, printer.filters, _COLUMNS)]
    is_well = all(row["severity"] == "notice" for row in rows)
    if printer.json or printer.yaml or printer.quiet or printer.template is not None:
        printer.rows(_COLUMNS, rows)
    else:
        lines = [*(["No problems."] if is_well else []), *render_problems(rows, colour=printer.colour)]
        click.echo(with_program_name("\n".join(lines)), color=True)
    if not is_well:
        raise click.exceptions.Exit(HAS_PROBLEMS)


def list_problems(session: ApiSession) -> list[Json]:
    """Fetch the problems of the environment that the user has selected or, without one, all that the user may see."""
    return session.client.list(f"{'/v1' if session.target.environment is None else session.scope}/problems")


def render_problems(rows: Sequence[Json], *, colour: bool) -> list[str]:
    """Render the API's problems `rows` as lines of text.

    A problem whose cause is also in `rows` is shortened to a single indented line.
    """
    lines, shown = [], {row["id"] for row in rows}
    for row in rows:
        what = clean(row["what"])
        if row["cause"] in shown:
            lines.append(f"   so: {what}")
            continue
        if row["severity"] == "notice":
            lines += [f"notice: {what}", *_render_advice(row)]
            continue
        is_critical = row["severity"] == "critical"
        head = f"{'!!' if is_critical else ' !'} {what}"
        lines.append(paint(head, "alarm" if is_critical else "moving") if colour else head)
        lines.append(f"   {row['severity']} since {render_moment(row['sinceTS'] / 1000, time.time())}")
        lines += [f"   affects: {clean(', '.join(row['affects']))}"] if row["affects"] else []
        lines += _render_advice(row)
    return lines


def _render_advice(row: Json) -> list[str]:
    texts = (row["advice"], unquoted_remedies(row, row["advice"]))
    return [f"   try: {clean(text)}" for text in texts if text]
