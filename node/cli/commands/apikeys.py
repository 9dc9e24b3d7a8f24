"""`apikey`: make, list and remove API keys; a secret is shown once."""

from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.confirming import confirm, yes_option
from node.cli.lazy import CliGroup
from node.cli.names import NamedRow, pick
from node.cli.options import connection_options, list_options, output_options, wait_options
from node.cli.output import Column, age_column
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]


@click.group("apikey", cls=CliGroup, examples=("node apikey create ci --env dev", "node apikey ls"))
def command() -> None:
    """Create, list and remove API keys."""


@command.command(
    "create",
    examples=(
        "node apikey create ci --env dev",
        "node apikey create root --admin --json",
        "node apikey create prometheus --metrics --admin",
    ),
)
@click.argument("name")
@click.option("--admin", is_flag=True, help="Key of your account, with all its rights; not of one environment.")
@click.option("--metrics", is_flag=True, help="Key that can read /metrics, and nothing else.")
@click.option("--description", help="Description.")
@output_options()
@connection_options()
@pass_session
def create(session: ApiSession, name: str, admin: bool, metrics: bool, description: str | None) -> None:
    """Create an API key for the environment; its secret is shown only once."""
    body: Json = {"name": name} | ({"description": description} if description else {})
    if metrics:
        body["metricsOnly"] = True
    made = session.client.post("/v1/apikeys" if admin else session.path("apikey"), body)
    if session.settings.template is None and not session.settings.json:
        session.note("the secret key is shown only once; the cluster keeps only its hash")
    session.printer.one(made, f"access key  {made['publicValue']}\nsecret key  {made['secretValue']}")


@command.command("ls", examples=("node apikey ls", "node apikey ls --admin --json"))
@click.option("--admin", is_flag=True, help="All keys: of the cluster and of every environment.")
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession, admin: bool) -> None:
    """List the API keys of the environment."""
    columns = [
        Column("ID", lambda row: row["id"]),
        Column("NAME", lambda row: row.get("name")),
        Column("ACCESS KEY", lambda row: row["publicValue"]),
        Column("OWNER", lambda row: row.get("accountId")),
        Column("READS ONLY", lambda row: "metrics" if row.get("metricsOnly") else None),
        Column("STATE", lambda row: row["state"], is_state=True),
        age_column(),
    ]
    session.printer.rows(columns, _rows(session, admin=admin))


def _rows(session: ApiSession, *, admin: bool) -> list[Json]:
    if not admin:
        return session.list("apikey")
    return [row for row in session.client.list("/v1/apikeys") if row["state"] != "removed"]


@command.command("rm", examples=("node apikey rm ci", "node apikey rm root --admin"))
@click.argument("key", metavar="NAME|ID|ACCESS-KEY", shell_complete=complete_names("apikey"))
@click.option("--admin", is_flag=True, help="Search all keys of the cluster.")
@yes_option()
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, key: str, admin: bool, yes: bool) -> None:
    """Remove an API key; it stops working at once."""
    rows = [
        NamedRow(row, (str(row.get("name") or row["id"]), str(row["publicValue"])))
        for row in _rows(session, admin=admin)
    ]
    found = pick(rows, key, "apikey", "" if admin else session.where)
    confirm(session, "removes", "apikey", [found], [key], yes=yes, note="It stops working at once.")
    session.client.delete(f"/v1/apikeys/{found.id}" if admin else session.path("apikey", found.id))
    session.printer.one(found.row, f"removed {found.names[0]}")
