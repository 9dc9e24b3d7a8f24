"""`stack`: list, make, inspect, export and remove stacks, and end the upgrades of their services."""

import json
from pathlib import Path
from typing import Any

import click

from node.cli.commands.git_sources import add_source, follow_change, git, source_body, source_options
from node.cli.commands.releases import releases, rollback
from node.cli.commands.stack_clones import clone
from node.cli.commands.standbys import failover, standby
from node.cli.commands.upgrades import STACK_COMMANDS
from node.cli.commands.webhooks import redeploy, webhook
from node.cli.completing import complete_names
from node.cli.confirming import STANDBY_LOSS, confirm, count, warn_of_anonymous_volumes, yes_option
from node.cli.errors import CliError
from node.cli.inputs import check_name
from node.cli.lazy import CliGroup
from node.cli.names import MAX_LISTED, REMOVED_STATES, NamedRow
from node.cli.options import connection_options, list_options, output_options, wait_options
from node.cli.output import Column, age_column, clean, message_of, state_of
from node.cli.session import ApiSession, Json, pass_session
from node.cli.waiting import Goal, outcome_verb, wait_for
from node.store.files import write_private

HINTS = {
    "deploy": "compose up -d",
    "down": "stack rm STACK",
    "ps": "container ls",
    "services": "service ls --stack STACK",
    "up": "compose up -d",
    "upgrade": "compose up -d --upgrade",
}
"""The command to suggest for each subcommand that users may expect but this group lacks."""


@click.group("stack", cls=CliGroup, hints=HINTS, examples=("node stack ls", "node stack create web"))
def command() -> None:
    """List, create, export and remove stacks: services that belong together."""


@command.command("ls", examples=("node stack ls", "node stack ls --filter state=active -q"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List the stacks of the environment."""
    rows = session.list("stack", include="services")
    later = _upgrades_of(session, rows)
    has_isolated = any(row.get("isolated") for row in rows)
    columns = [
        Column("ID", lambda row: row["id"]),
        Column("NAME", lambda row: row["name"]),
        Column("STATE", state_of, is_state=True),
        Column("SERVICES", lambda row: sum(each["state"] not in REMOVED_STATES for each in row.get("services") or ())),
        *([Column("ISOLATED", lambda row: "yes" if row["isolated"] else "no")] if has_isolated else []),
        *([Column("UPGRADE", lambda row: row.get("upgradeAvailable", ""))] if later else []),
        Column("MESSAGE", message_of, is_whole=True),
        age_column(),
    ]
    session.printer.rows(columns, [row | later.get(row["id"], {}) for row in rows])


def _upgrades_of(session: ApiSession, stacks: list[Json]) -> dict[str, Json]:
    """Return for each stack's id the latest upgrade within its major version, or else the next major version."""
    if not any((row.get("externalId") or "").startswith("catalog://") for row in stacks):
        return {}
    try:
        rows = session.client.list("/v1-catalog/upgrades", projectId=session.environment["id"])
    except CliError:  # Stacks are listed even while the catalog cannot be read.
        return {}
    found = {row["id"]: f"{row['majorUpgrades'][0]['version']} (major)" for row in rows if row.get("majorUpgrades")}
    found |= {row["id"]: row["upgrades"][-1]["version"] for row in rows if row["upgrades"]}
    return {stack_id: {"upgradeAvailable": version} for stack_id, version in found.items()}


_isolated_option = click.option(
    "--isolated/--no-isolated",
    default=None,
    help="Whether only shared networks, links, load balancers and published ports lead to its containers.",
)


@command.command(
    "create",
    examples=(
        'node stack create web --description "the shop"',
        "node stack create shop --git https://git.example.com/shop.git --domain shop.example.com",
        "node stack create shop --git git@git.example.com:shop.git --branch stable --path deploy --var WORKERS=4",
    ),
)
@click.argument("name")
@click.option("--description", help="Description.")
@_isolated_option
@source_options()
@wait_options()
@connection_options()
@pass_session
def create(session: ApiSession, /, name: str, description: str | None, isolated: bool | None, **given: Any) -> None:
    """Create an empty stack, or one that follows a branch of a git repository.

    With --git, the cluster deploys each new commit as `node compose up -d --build` would. This command shows the log
    of the first deployment.
    """
    if (source := source_body(session, given)) and "url" not in source:
        raise click.UsageError("these options describe a repository: name it with --git")
    body = {"name": check_name(name, "stack")} | ({"description": description} if description else {})
    made = session.client.post(session.path("stack"), body | ({} if isolated is None else {"isolated": isolated}))
    if source:
        try:
            source = add_source(session, made, source)
        except CliError:
            session.client.delete(session.path("stack", made["id"]))
            raise
        follow_change(session, source)
    else:
        wait_for(session, [Goal("stack", name, made["id"])])
    session.printer.one(made, f"{made['id']}  {name}")


@command.command("update", examples=("node stack update shop --isolated", 'node stack update web --description "old"'))
@click.argument("stack", shell_complete=complete_names("stack"))
@click.option("--description", help="Description.")
@_isolated_option
@output_options()
@connection_options()
@pass_session
def update(session: ApiSession, stack: str, description: str | None, isolated: bool | None) -> None:
    """Change the description of a stack, or isolate it from other stacks.

    No container restarts. Isolation also ends open connections, so first link the services of other stacks that use
    this one. `node dns lookup` tells whether a name is closed to a container.
    """
    body = {name: each for name, each in (("description", description), ("isolated", isolated)) if each is not None}
    if not body:
        raise click.UsageError("nothing to change: give --isolated, --no-isolated or --description")
    row = session.client.put(session.path("stack", session.find("stack", stack).id), body)
    session.printer.one(row, f"updated {row['name']}")


@command.command("rename", examples=("node stack rename shop store", "node stack rename 1e1 store --json"))
@click.argument("stack", shell_complete=complete_names("stack"))
@click.argument("name")
@output_options()
@connection_options()
@pass_session
def rename(session: ApiSession, stack: str, name: str) -> None:
    """Give a stack another name, as after renaming its project's folder. It keeps its services and their data."""
    body, found = {"name": check_name(name, "stack")}, session.find("stack", stack)
    row = session.client.put(session.path("stack", found.id), body)
    session.printer.one(row, f"renamed {found.names[0]} to {row['name']}")


@command.command("inspect", examples=("node stack inspect web", "node stack inspect web --format '{{.state}}'"))
@click.argument("stack", shell_complete=complete_names("stack"))
@output_options()
@connection_options()
@pass_session
def inspect(session: ApiSession, stack: str) -> None:
    """Print all fields of a stack, as JSON."""
    session.printer.one(session.find("stack", stack).row)


@command.command(
    "export",
    examples=("node stack export web", "node stack export web -o /srv/web --force", "node stack export web -o -"),
)
@click.argument("stack", shell_complete=complete_names("stack"))
@click.option(
    "-o",
    "--output",
    metavar="DIR|-",
    default=".",
    help="Folder for the files, created if necessary; default: here.  With - both go to standard output.",
)
@click.option("--force", is_flag=True, help="Replace existing files.")
@click.option("--json", "as_json", is_flag=True, help="Print both texts as JSON, and write no file.")
@connection_options()
@pass_session
def export(session: ApiSession, stack: str, output: str, force: bool, as_json: bool) -> None:
    """Write docker-compose.yml and rancher-compose.yml of a stack as it is now.

    The files contain the services' environment variables, which may be passwords: only you can read the files.
    """
    found = session.act("stack", session.find("stack", stack).id, "exportconfig")
    if as_json:
        click.echo(json.dumps(found, indent=2))
        return
    folder = Path(output)
    texts = {"docker-compose.yml": "dockerComposeConfig", "rancher-compose.yml": "rancherComposeConfig"}
    if output == "-":
        click.echo("---\n".join(f"# {name}\n{found[field]}" for name, field in texts.items()), nl=False)
        return
    if not force and (there := [name for name in texts if (folder / name).exists()]):
        why = f"{' and '.join(there)} would be replaced"
        raise CliError(
            f"{folder.absolute()} has compose files already", why, "name another folder with -o, or say --force"
        )
    folder.mkdir(parents=True, exist_ok=True)
    for name, field in texts.items():
        write_private(folder / name, found[field].encode())
        click.echo(folder / name)


def _contents_of(stack: NamedRow) -> str:
    """Describe the services and containers that are removed with a stack."""
    rows = [row for row in stack.row.get("services") or () if row.get("state") not in REMOVED_STATES]
    names = ", ".join(clean(str(row["name"])) for row in rows[:MAX_LISTED])
    more = f", and {len(rows) - MAX_LISTED} more" if len(rows) > MAX_LISTED else ""
    containers = sum(row.get("scale") or 0 for row in rows)
    return f"{names}{more}, with {count(containers, 'container')}" if rows else "it is empty"


@command.command("rm", examples=("node stack rm web", "node stack rm web shop --yes --no-wait"))
@click.argument("stacks", nargs=-1, required=True, shell_complete=complete_names("stack"))
@yes_option()
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, stacks: tuple[str, ...], yes: bool) -> None:
    """Remove stacks with their services and containers; volumes stay."""
    found = session.find_all("stack", stacks, include="services")
    warn_of_anonymous_volumes(session, (row for each in found for row in each.row.get("services") or ()))
    note = f"Volumes stay. {STANDBY_LOSS}" if any(each.row.get("standbySeconds") for each in found) else "Volumes stay."
    confirm(session, "removes", "stack", found, stacks, yes=yes, note=note, detail=_contents_of)
    for each in found:
        session.client.delete(session.path("stack", each.id))
    wait_for(session, [Goal("stack", each.names[0], each.id, is_removal=True) for each in found])
    for each in found:
        session.printer.one(each.row, f"{outcome_verb(session, 'removed')} {each.names[0]}")


for _each in (*STACK_COMMANDS, releases, rollback, redeploy, webhook, git, standby, failover, clone):
    command.add_command(_each)
