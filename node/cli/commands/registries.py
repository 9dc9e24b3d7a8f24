"""`registry`: manage the credentials with which an environment's hosts pull from private image registries."""

from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.errors import CliError
from node.cli.lazy import CliGroup
from node.cli.names import NamedRow, pick
from node.cli.options import connection_options, list_options, wait_options
from node.cli.output import Column, age_column, clean
from node.cli.passwords import read_password
from node.cli.session import ApiSession, pass_session
lazy from node.model.images import is_registry, read_registry

Json = dict[str, Any]
NO_EMAIL = "none"
"""Placeholder for the email address, which the API requires but registries no longer use."""


@click.group("registry", cls=CliGroup, examples=("node registry add quay.io --username ann", "node registry ls"))
def command() -> None:
    """Manage logins at private registries."""


def _read_host(text: str) -> str:
    """Return the registry's address as the cluster knows it."""
    try:
        address = read_registry(text)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    if not is_registry(address):
        raise click.UsageError(f"Docker looks for {address}/… at Docker Hub: write the port too, as {address}:443")
    return address


def _rows(session: ApiSession) -> list[Json]:
    """Return the registries, each with its logins."""
    logins = session.list("login")
    return [
        {**row, "logins": [each for each in logins if each["registryId"] == row["id"]]}
        for row in session.list("registry")
    ]


def _find(session: ApiSession, text: str) -> NamedRow:
    rows = [NamedRow(row, (str(row["serverAddress"]), str(row.get("name") or row["id"]))) for row in _rows(session)]
    return pick(rows, text, "registry", session.where)


@command.command(
    "add",
    examples=(
        "node registry add quay.io --username ann",
        "node registry add docker.io --username ann --password-stdin < password",
        "node registry add europe-docker.pkg.dev --username _json_key --password-stdin < key.json",
    ),
)
@click.argument("host")
@click.option("--username", "-u", required=True, metavar="NAME", help="User name at the registry.")
@click.option("--password-stdin", is_flag=True, help="Read all of standard input as the password.")
@click.option(
    "--email", default=NO_EMAIL, metavar="ADDRESS", help="Email address, for old registries that require one."
)
@wait_options()
@connection_options()
@pass_session
def add(session: ApiSession, host: str, username: str, password_stdin: bool, email: str) -> None:
    """Store a login for the registry at HOST.

    All hosts of the environment pull with it, including hosts that join later. If the login exists already, this
    changes its password.
    """
    address = _read_host(host)
    found = next((row for row in _rows(session) if row["serverAddress"] == address), None)
    password = read_password(
        f"Password of {clean(username)} at {address}", from_stdin=password_stdin, is_multiline=True
    )
    known = next((row for row in found["logins"] if row["publicValue"] == username), None) if found else None
    if known is not None:
        made = session.client.put(session.path("login", known["id"]), {"secretValue": password})
        _activate(session, "login", made)
        session.printer.one(made, f"{made['id']}  {clean(username)} at {address}: the password is changed")
        return
    registry = found or session.client.post(session.path("registry"), {"serverAddress": address})
    _activate(session, "registry", registry)
    body = {"registryId": registry["id"], "publicValue": username, "secretValue": password, "email": email}
    try:
        made = session.client.post(session.path("login"), body)
    except CliError:
        if found is None:
            _remove(session, registry)
        raise
    session.printer.one(made, f"{made['id']}  {clean(username)} at {address}")


def _activate(session: ApiSession, noun: str, row: Json) -> None:
    if row["state"] == "inactive":
        session.act(noun, row["id"], "activate")


@command.command("ls", examples=("node registry ls", "node registry ls --json"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List registries with their logins; pulls use the last login listed."""
    columns = [
        Column("ID", lambda row: row["id"]),
        Column("REGISTRY", lambda row: row["serverAddress"]),
        Column("LOGINS", _render_logins),
        Column("STATE", lambda row: row["state"], is_state=True),
        age_column(),
    ]
    session.printer.rows(columns, _rows(session))


def _render_logins(row: Json) -> str:
    """Return a registry's user names, each with its problem if it has one."""
    logins = []
    for each in row["logins"]:
        problem = each["state"] if each["state"] != "active" else "no password" if each["transitioningMessage"] else ""
        logins.append(f"{each['publicValue']} ({problem})" if problem else str(each["publicValue"]))
    return ", ".join(logins)


@command.command("rm", examples=("node registry rm quay.io", "node registry rm quay.io --username ann --yes"))
@click.argument("registry", shell_complete=complete_names("registry"))
@click.option("--username", "-u", metavar="NAME", help="Remove this login only.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, registry: str, username: str | None, yes: bool) -> None:
    """Remove a registry and its passwords; running containers continue."""
    found = _find(session, registry)
    name = found.names[0]
    if username is None:
        session.confirm(f"Remove {clean(name)} and {len(found.row['logins'])} logins?", yes=yes)
        _remove(session, found.row)
        session.printer.one(found.row, f"removed {clean(name)}")
        return
    logins = [NamedRow(row, (str(row["publicValue"]),)) for row in found.row["logins"]]
    login = pick(logins, username, "login", f" at {name}")
    session.confirm(f"Remove {clean(login.names[0])} at {clean(name)}?", yes=yes)
    session.client.delete(session.path("login", login.id))
    session.printer.one(login.row, f"removed {clean(login.names[0])} at {clean(name)}")


def _remove(session: ApiSession, row: Json) -> None:
    """Deactivate and delete a registry; the API refuses to delete an active one."""
    if row["state"] == "active":
        session.act("registry", row["id"], "deactivate")
    session.client.delete(session.path("registry", row["id"]))
