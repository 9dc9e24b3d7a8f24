"""`setting`: list, get and set the cluster-wide settings."""

from difflib import get_close_matches
from typing import IO

import click

from node.cli.completing import complete_names
from node.cli.lazy import CliGroup
from node.cli.names import NamedRow, NameNotFound, pick
from node.cli.options import connection_options, list_options, output_options, wait_options
from node.cli.output import Column, clean
from node.cli.session import ApiSession, pass_session

SETTINGS = "/v1/settings"


@click.group("setting", cls=CliGroup, examples=("node setting ls", "node setting set api.host http://h1:8080"))
def command() -> None:
    """List, show and set the cluster's settings."""


def _find(session: ApiSession, name: str) -> NamedRow:
    """Return a setting by its whole name: the beginning of one is not enough to change it."""
    rows = [NamedRow(row, (str(row["name"]),)) for row in session.client.list(SETTINGS)]
    found = pick(rows, name, "setting")
    if name not in (found.id, *found.names):
        raise NameNotFound(f"no setting {clean(name[:100])!r}", None, f"did you mean {clean(found.names[0])}?")
    return found


@command.command("ls", examples=("node setting ls", "node setting ls --json"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List settings with their values, and whether they are set or defaults."""
    columns = [
        Column("NAME", lambda row: row["name"]),
        Column("VALUE", lambda row: row.get("activeValue")),
        Column("SOURCE", lambda row: row.get("source")),
    ]
    session.printer.rows(columns, session.client.list(SETTINGS))


@command.command("get", examples=("node setting get api.host", "node setting get help.enabled --json"))
@click.argument("name", shell_complete=complete_names("setting"))
@output_options()
@connection_options()
@pass_session
def get(session: ApiSession, name: str) -> None:
    """Print the value of a setting."""
    row = _find(session, name).row
    session.printer.one(row, clean(str(row.get("activeValue") or "")))


@command.command(
    "set",
    examples=(
        "node setting set api.host http://h1:8080",
        "node setting set acme.ca --file root.pem",
        "node setting set api.host --default",
    ),
)
@click.argument("name", shell_complete=complete_names("setting"))
@click.argument("value", required=False)
@click.option("--file", type=click.File(errors="replace"), help="Read the value from a file; - is standard input.")
@click.option("--default", "is_default", is_flag=True, help="Reset the setting to its default.")
@wait_options()
@connection_options()
@pass_session
def set_(session: ApiSession, name: str, value: str | None, file: IO[str] | None, is_default: bool) -> None:
    """Set NAME to VALUE, on every host of the cluster."""
    if (value is not None) + (file is not None) + is_default != 1:
        raise click.UsageError("give a value or --file, or say --default")
    if file is not None:
        value = file.read().strip()
    if is_default:
        row = _find(session, name).row
        session.client.delete(f"{SETTINGS}/{row['name']}")
        session.printer.one(row, f"{clean(name)} has its default again")
        return
    known = [str(row["name"]) for row in session.client.list(SETTINGS)]
    made = session.client.post(SETTINGS, {"name": name, "value": value})
    if name not in known and (near := get_close_matches(name, known, n=1)):  # Clients may keep settings of their own.
        undo = f"`node setting set {clean(name)} --default` removes it"
        session.note(f"warning: {clean(name)} is a new name; did you mean {clean(near[0])}? {undo}")
    session.printer.one(made, f"{clean(name)} is set")
