"""`ctx`: manage contexts, the saved URLs and credentials of clusters, and choose the current one."""

import os
import sys
from dataclasses import replace

import click

from node.cli import contexts
from node.cli.completing import complete_names
from node.cli.contexts import Context, SavedContexts
from node.cli.errors import CliError, say, with_program_name
from node.cli.lazy import CliGroup
from node.cli.options import connection_options, list_options
from node.cli.output import Column
from node.cli.reach import parse_url
from node.cli.session import ApiSession, pass_session
lazy from node.cli.client import find_authority

_LOCAL = "the node of this host"


@click.group(
    "ctx", cls=CliGroup, examples=("node ctx add lab --url http://h1:8080 --access-key KEY", "node ctx use lab")
)
def command() -> None:
    """Save and choose contexts: clusters and the keys for them."""


def _load() -> SavedContexts:
    return contexts.load(contexts.config_file(os.environ))


def _save(saved: SavedContexts) -> None:
    contexts.save(contexts.config_file(os.environ), saved)


def _find(saved: SavedContexts, name: str) -> Context:
    found = next((each for each in saved.contexts if each.name == name), None)
    if found is None:
        known = ", ".join(each.name for each in saved.contexts) or "none"
        raise CliError(f"no context {name!r} is saved", f"saved are: {known}", "see `node ctx ls`")
    return found


@command.command("ls", examples=("node ctx ls", "node ctx ls -q"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List saved contexts; * marks the chosen one.  Secrets are not shown."""
    saved = session.saved
    rows = [
        {
            "id": each.name,
            "name": each.name,
            "url": each.url,
            "accessKey": each.access_key,
            "environment": each.environment,
        }
        for each in saved.contexts
    ]
    columns = [
        Column("NAME", lambda row: f"{row['name']}{' *' if row['name'] == saved.current else ''}"),
        Column("URL", lambda row: row["url"]),
        Column("ENVIRONMENT", lambda row: row["environment"]),
        Column("ACCESS KEY", lambda row: row["accessKey"]),
    ]
    session.printer.rows(columns, rows)


@command.command(
    "add",
    examples=(
        "node ctx add lab --url http://h1:8080 --access-key KEY --secret-key -",
        "node ctx add lab --url https://h1:8080 --ca sha256:DIGEST",
        "node ctx add open --url h1 --env dev",
    ),
)
@click.argument("name")
@click.option("--url", required=True, metavar="URL", help="URL of a node's API.")
@click.option("--access-key", metavar="KEY", help="Access key.")
@click.option("--secret-key", metavar="SECRET|-", help="Secret key; - reads it from standard input.")
@click.option("--environment", "--env", "environment", metavar="NAME", help="Environment to work in.")
@click.option(
    "--ca", metavar="FILE|sha256:DIGEST", help="Certificate authority to trust for https; saved in the context."
)
def add(
    name: str, url: str, access_key: str | None, secret_key: str | None, environment: str | None, ca: str | None
) -> None:
    """Save a context, replacing any of that name; it becomes current if no context is."""
    base = parse_url(url).base
    authority = None if ca is None else _authority(base, ca)
    if access_key is not None and secret_key is None and sys.stdin.isatty():
        secret_key = click.prompt("Secret key", hide_input=True, err=True)
    if secret_key == "-":
        secret_key = sys.stdin.readline().strip()
    if (access_key is None) != (secret_key is None):
        raise click.UsageError("an access key and its secret key go together")
    before = _load()
    is_new = all(each.name != name for each in before.contexts)
    saved = before.put(Context(name, base, access_key, secret_key, environment, ca=authority))
    _save(saved if saved.current is not None else replace(saved, current=name))
    click.echo(f"{'saved' if is_new else 'replaced'} {name} ({base})")
    if before.current is None:
        say(with_program_name(f"from now on commands go there; `node ctx use --none` goes back to {_LOCAL}"))
        warn_of_variables()
    elif before.current != name:
        say(with_program_name(f"commands still go to {before.current}; `node ctx use {name}` chooses {name}"))


def warn_of_variables() -> None:
    """Warn if an environment variable overrides the chosen context."""
    for name in ("CORRAL_CONTEXT", "CORRAL_URL", "RANCHER_URL"):
        if os.environ.get(name):
            say(f"{name} is set in this shell and counts more")
            return


def _authority(base: str, named: str) -> str:
    if not base.startswith("https:"):
        raise click.UsageError(f"--ca is for https, and the URL is {base}")
    return find_authority(base, named)


@command.command("use", examples=("node ctx use lab", "node ctx use --none"))
@click.argument("name", required=False, shell_complete=complete_names("context"))
@click.option("--none", "is_none", is_flag=True, help="Use this host's unix socket instead of a context.")
def use(name: str | None, is_none: bool) -> None:
    """Choose the context that commands use from now on."""
    if (name is None) != is_none:
        raise click.UsageError("name a context, or say --none for this host's socket")
    saved = _load()
    if name is not None:
        _find(saved, name)
    _save(replace(saved, current=name))
    click.echo(f"commands go to {name or _LOCAL} from now on")
    warn_of_variables()


@command.command("show", examples=("node ctx show", "node ctx show --url h2"))
@connection_options()
@pass_session
def show(session: ApiSession) -> None:
    """Show the API address in use, and the option, variable or context that selects it."""
    target = session.target
    key = f", key {target.access_key}" if target.access_key else ""
    environment = f", environment {target.environment}" if target.environment else ""
    click.echo(f"{target.place} (by {target.why}){key}{environment}")


@command.command("rm", examples=("node ctx rm lab", "node ctx rm old"))
@click.argument("name", shell_complete=complete_names("context"))
def rm(name: str) -> None:
    """Delete a saved context and its locally stored key."""
    saved = _load()
    _find(saved, name)
    kept = tuple(each for each in saved.contexts if each.name != name)
    _save(replace(saved, contexts=kept, current=None if saved.current == name else saved.current))
    click.echo(f"forgot {name}")
    if saved.current == name:
        say(f"commands go to {_LOCAL} from now on")
