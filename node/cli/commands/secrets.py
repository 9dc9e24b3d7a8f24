"""`secret`: files with passwords, keys or settings for the environment's containers."""

import base64
from typing import Any, BinaryIO

import click

from node.cli.completing import complete_names
from node.cli.errors import CliError
from node.cli.lazy import CliGroup
from node.cli.names import NamedRow
from node.cli.options import connection_options, list_options, wait_options
from node.cli.output import Column, age_column, clean
from node.cli.session import ApiSession, pass_session
from node.cli.waiting import Goal, wait_for

Json = dict[str, Any]
MAX_KIB = 500
"""Maximum size of a secret. The authoritative limit is in node.state.secrets."""


@click.group("secret", cls=CliGroup, examples=("node secret create db-password password.txt", "node secret ls"))
def command() -> None:
    """Create, list, update and remove secrets: files for containers."""


def _read(file: BinaryIO) -> str:
    """Return the bytes of a file, unchanged, in base64."""
    if file.isatty():
        raise click.UsageError("name a FILE with the value, or pipe it in: a terminal would show what you type")
    value = file.read(MAX_KIB * 1024 + 1)
    if len(value) > MAX_KIB * 1024:
        raise CliError("the file is too large", f"a secret has at most {MAX_KIB} KiB", "put it into a volume")
    return base64.b64encode(value).decode()


def _find(session: ApiSession, name: str) -> NamedRow:
    """Find a secret by its exact name or id, not a prefix: a value overwritten by mistake cannot be restored."""
    found = session.find("secret", name)
    if name not in (found.id, *found.names):
        raise CliError(f"no secret {clean(name[:100])!r}", None, f"did you mean {clean(found.names[0])}?")
    return found


def _services_by_secret(session: ApiSession) -> dict[str, dict[str, Json]]:
    """Return the services that use each secret, by STACK/NAME."""
    stacks = {row["id"]: row["name"] for row in session.list("stack")}
    users: dict[str, dict[str, Json]] = {}
    for row in session.list("service"):
        for launch in _launches(row):
            for name in (*(each["name"] for each in launch.get("secrets") or ()), *_referenced(launch)):
                users.setdefault(name, {})[f"{stacks.get(row['environmentId'], '?')}/{row['name']}"] = row
    return users


def _launches(service: Json) -> tuple[Json, ...]:
    return service.get("launchConfig") or {}, *(service.get("secondaryLaunchConfigs") or ())


def _referenced(*launches: Json) -> list[str]:
    return [name for launch in launches for name in launch.get("secretReferences") or ()]


@command.command(
    "create", examples=("node secret create db-password password.txt", "node secret create site.conf nginx.conf")
)
@click.argument("name")
@click.argument("file", type=click.File("rb"), default="-")
@click.option("--description", help="Description.")
@wait_options()
@connection_options()
@pass_session
def create(session: ApiSession, name: str, file: BinaryIO, description: str | None) -> None:
    """Store FILE, or standard input, as the secret NAME."""
    made = session.client.post(session.path("secret"), {"name": name, "value": _read(file), "description": description})
    session.printer.one(made, f"{made['id']}  {clean(name)}")


@command.command("ls", examples=("node secret ls", "node secret ls --format '{{.name}} {{.version}}'"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List secrets and the services that use them; values are never shown."""
    users = _services_by_secret(session)
    columns = [
        Column("ID", lambda row: row["id"]),
        Column("NAME", lambda row: row["name"]),
        Column("VERSION", lambda row: row["version"]),
        Column("SERVICES", lambda row: ", ".join(users.get(row["name"], ()))),
        Column("MESSAGE", lambda row: row["transitioningMessage"], is_whole=True),
        age_column(),
    ]
    session.printer.rows(columns, session.list("secret"))


@command.command(
    "update",
    examples=("node secret update db-password password.txt", "node secret update site.conf nginx.conf --no-wait"),
)
@click.argument("secret", shell_complete=complete_names("secret"))
@click.argument("file", type=click.File("rb"), default="-")
@wait_options()
@connection_options()
@pass_session
def update(session: ApiSession, secret: str, file: BinaryIO) -> None:
    """Give a secret the value in FILE, or from standard input.

    If the value is new, the containers that mount it restart, one after the other in each service.  Those that have it
    as ${secret:NAME} in a variable keep the old value until they are replaced.
    """
    found = _find(session, secret)
    made = session.client.put(session.path("secret", found.id), {"value": _read(file)})
    if made["version"] == found.row["version"]:
        session.printer.one(made, f"{clean(made['name'])} has this value already")
        return
    users = _services_by_secret(session).get(made["name"], {})
    wait_for(
        session, [Goal("service", name, row["id"]) for name, row in users.items() if row["transitioning"] == "yes"]
    )
    old = ", ".join(name for name, row in users.items() if made["name"] in _referenced(*_launches(row)))
    note = old and f"; the containers of {old} keep the old value until an upgrade replaces them"
    session.printer.one(made, clean(f"updated {made['name']} to version {made['version']}{note}"))


@command.command("rm", examples=("node secret rm db-password", "node secret rm 1sec7 --yes"))
@click.argument("secret", shell_complete=complete_names("secret"))
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, secret: str, yes: bool) -> None:
    """Remove a secret that nothing uses."""
    found = _find(session, secret)
    session.confirm(f"Remove secret {clean(found.names[0])} ({found.id})?", yes=yes)
    session.client.delete(session.path("secret", found.id))
    session.printer.one(found.row, f"removed {clean(found.names[0])}")
