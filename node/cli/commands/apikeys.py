"""`apikey`: make, list and remove API keys; a secret is shown once."""

import time
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.confirming import confirm, yes_option
from node.cli.errors import CliError
from node.cli.lazy import CliGroup
from node.cli.names import NamedRow, pick
from node.cli.options import connection_options, list_options, output_options, wait_options
from node.cli.output import Column, age_column, parse_span
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]


@click.group("apikey", cls=CliGroup, examples=("node apikey create ci --env dev", "node apikey ls"))
def command() -> None:
    """Create, list and remove API keys."""


@command.command(
    "create",
    examples=(
        "node apikey create ci --env dev",
        "node apikey create deploy --stack shop --expires 90d",
        "node apikey create dashboard --role readonly",
        "node apikey create root --admin --json",
        "node apikey create prometheus --metrics --admin",
    ),
)
@click.argument("name")
@click.option("--admin", is_flag=True, help="Key of your account, with all its rights; not of one environment.")
@click.option("--metrics", is_flag=True, help="Key that can read /metrics, and nothing else.")
@click.option("--role", type=click.Choice(("member", "restricted", "readonly")), help="Its role; default: yours.")
@click.option(
    "--stack", shell_complete=complete_names("stack"), help="The only stack that it may change; it reads all."
)
@click.option(
    "--expires", metavar="DURATION", default="never", help="Its lifetime, such as 12h or 90d; default: never."
)
@click.option("--description", help="Description.")
@output_options()
@connection_options()
@pass_session
def create(session: ApiSession, /, name: str, admin: bool, stack: str | None, expires: str, **options: Any) -> None:
    """Create an API key for the environment; its secret is shown only once.

    The key never has more rights than you have at the time of its use, and stops working if you leave the environment.
    """
    limits = {
        "role": options["role"],
        "stackId": stack and session.find("stack", stack).id,
        "expires": None if expires == "never" else int((time.time() + parse_span(expires)) * 1000),
    }
    body = {"name": name, "description": options["description"], "metricsOnly": options["metrics"], **limits}
    path = "/v1/apikeys" if admin else session.path("apikey")
    made = session.client.post(path, {field: value for field, value in body.items() if value})
    if any(value and not made.get(field) for field, value in limits.items()):
        session.client.delete(f"{path}/{made['id']}")
        raise CliError("no key was made", "this host runs a release that ignores these limits", "upgrade the cluster")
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
        Column("ROLE", lambda row: "metrics" if row.get("metricsOnly") else row.get("role")),
        Column("STACK", lambda row: row.get("stackId")),
        Column("EXPIRES", lambda row: row.get("expires")),
        Column(
            "STATE", lambda row: f"refused: {why}" if (why := row.get("whyRefused")) else row["state"], is_state=True
        ),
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
