"""`stack git`: let a stack follow a branch, and show its deployments. The cluster does the fetching."""

import time
from collections.abc import Callable
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.errors import CliError
from node.cli.following import PollResult, follow
from node.cli.inputs import read_pairs
from node.cli.lazy import CliGroup
from node.cli.options import all_options, connection_options, list_options, output_options, wait_options
from node.cli.output import Column, clean, render_moment
from node.cli.passwords import read_password
from node.cli.session import ApiSession, Json, pass_session

WAIT_TIMEOUT = 3600.0
"""Seconds to wait without new output. It is the cluster's own limit, since a step of a build may be silent."""
COLUMNS = (
    Column("DEPLOYMENT", lambda row: str(row["number"])),
    Column("STATE", lambda row: row["state"]),
    Column("CREATED", lambda row: render_moment(row["createdTS"] / 1000, time.time())),
    Column("BY", lambda row: row["author"] or ""),
    Column("COMMIT", lambda row: row["commit"][:12]),
    Column("AUTHOR", lambda row: row["commitAuthor"]),
    Column("SUBJECT", lambda row: row["commitSubject"]),
)
_stack = click.argument("stack", shell_complete=complete_names("stack"))


def source_options[F: Callable[..., Any]]() -> Callable[[F], F]:
    """Return a decorator that adds the options which describe a git source; `source_body` reads them."""
    return all_options([
        click.option("--git", metavar="URL", help="Repository to follow: https://… or git@HOST:PATH."),
        click.option("--branch", metavar="NAME", help="Branch or tag; default: the default branch."),
        click.option("--path", metavar="FOLDER", help="Folder with the compose file or Dockerfile."),
        click.option("--domain", metavar="NAME[:PORT]", help="Domain of the stack; also the variable DOMAIN."),
        click.option("--var", "variables", multiple=True, metavar="NAME=VALUE", help="Variable for the compose files."),
        click.option("--username", metavar="NAME", help="User of a private repository; prompts for the token."),
        click.option("--password-stdin", is_flag=True, help="Read the access token from standard input."),
        click.option(
            "--host-privileges/--no-host-privileges",
            default=None,
            help="Whether those who can push get an administrator's rights.",
        ),
    ])  # fmt: skip


def source_body(session: ApiSession, given: Json) -> Json:
    """Return the API fields for those of `source_options` that were given."""
    body = {name: given[name] for name in ("branch", "path", "domain", "username")}
    body |= {"url": given["git"], "hostPrivileges": given["host_privileges"]}
    body["variables"] = read_pairs(given["variables"], "--var", session.variables) or None
    if given["username"] or given["password_stdin"]:
        body["password"] = read_password("Access token or password", from_stdin=given["password_stdin"])
    return {name: value for name, value in body.items() if value is not None}


def add_source(session: ApiSession, stack: Json, body: Json) -> Json:
    """Let a stack follow a branch, and return the new source."""
    return session.client.post(f"{session.scope}/gitsources", {"environmentId": stack["id"], **body})


def _path_of(session: ApiSession, stack: Json) -> str:
    if not stack.get("gitSourceId"):
        name = clean(stack["name"])
        raise CliError(f"stack {name} follows no branch", try_=f"`node stack git set {name} --git URL`")
    return f"{session.scope}/gitsources/{stack['gitSourceId']}"


def follow_change(session: ApiSession, source: Json, *, known_key: str | None = None) -> None:
    """Follow the deployment that a new or changed source causes, unless its deploy key is not `known_key`."""
    stack = session.client.get(session.path("stack", source["environmentId"]))
    if source["deployKey"] in (None, known_key):
        follow_redeploy(session, stack, stack["redeploy"]["number"])
        return
    session.note("Give this deploy key read access to the repository:")
    click.echo(source["deployKey"], err=True)
    session.note(f"The stack is then deployed within a minute, or at once by `node stack redeploy {stack['name']}`.")


def follow_redeploy(session: ApiSession, stack: Json, number: int) -> Json:
    """Print the log of a git stack's redeploy to standard error until it ends, and return the redeploy.

    Raises CliError if it has failed.
    """
    name, path, printed = clean(stack["name"]), _path_of(session, stack), dict[int, int]()

    def poll() -> PollResult[Json]:
        redeploy = session.client.get(session.path("stack", stack["id"]))["redeploy"]
        own = [each for each in session.client.list(f"{path}/deployments") if each["redeploy"] == number]
        for each in () if session.settings.quiet else own:
            text = each["log"] or ""
            new = text[max(0, printed.get(each["number"], 0) - each["logOffset"]) :]
            click.echo("\n".join(map(clean, new.split("\n"))), nl=False, err=True)
            printed[each["number"]] = each["logOffset"] + len(text)
        if redeploy["number"] > number and own and own[-1]["state"] != "running":  # The next one is waiting already.
            state, message = ("failed", own[-1]["message"]) if own[-1]["message"] else ("upgraded", None)
            steps = [{"name": "git", "state": state, "message": message}]
            redeploy = {"number": number, "state": "failed" if message else "done", "services": steps}
        is_done = redeploy["number"] >= number and redeploy["state"] in ("done", "failed")
        queued = [clean(each["message"]) for each in redeploy["services"] if each["state"] == "upgrading"]
        why = "" if queued else "it prints nothing"
        return PollResult(redeploy, is_done, queued, why, milestone=sum(printed.values()), min_pause=0.3)

    advice = f"see `node stack git log {name}`"
    result = follow(session, poll, f"the deployment of {name}", advice, default_timeout=WAIT_TIMEOUT)
    for step in result["services"]:
        if step["state"] == "failed":
            advice = f"push a fix, change the source with `node stack git set {name}`, or `node stack redeploy {name}`"
            raise CliError(f"the deployment of {name} has failed", clean(step["message"]), advice)
        if step["state"] == "stopped":
            session.note(clean(step["message"]))
    return result


@click.group("git", cls=CliGroup, examples=("node stack git show shop", "node stack git set shop --branch stable"))
def git() -> None:
    """Let a stack follow a branch of a git repository, and show its deployments."""


@git.command(
    "set",
    examples=(
        "node stack git set shop --git https://git.example.com/shop.git",
        "node stack git set shop --var WORKERS=4 --unset DEBUG",
    ),
)
@_stack
@source_options()
@click.option("--unset", multiple=True, metavar="NAME", help="Remove a variable.")
@click.option("--forget-host-key", is_flag=True, help="Trust the next key that the SSH server shows.")
@wait_options(WAIT_TIMEOUT)
@connection_options()
@pass_session
def set_(session: ApiSession, /, stack: str, unset: tuple[str, ...], forget_host_key: bool, **given: Any) -> None:
    """Let a stack follow a branch, or change how it does, and deploy the head of the branch.

    From now on the stack is deployed with your rights. A new URL needs its token again.
    """
    row, body = session.find("stack", stack).row, source_body(session, given)
    if "url" in body and not row.get("gitSourceId"):
        old, source = {}, add_source(session, row, body)
    else:
        old = session.client.get(path := _path_of(session, row))
        kept = {name: value for name, value in (old["variables"] or {}).items() if name not in unset}
        body |= {"variables": kept | body.get("variables", {})} | ({"hostKey": ""} if forget_host_key else {})
        source = session.client.put(path, body)
    follow_change(session, source, known_key=old.get("deployKey"))
    session.printer.one(source, clean(f"{row['name']} follows {source['url']}"))


@git.command("show", examples=("node stack git show shop", "node stack git show shop --json"))
@_stack
@output_options()
@connection_options()
@pass_session
def show(session: ApiSession, stack: str) -> None:
    """Show the branch that a stack follows. The values of its variables are only in --json."""
    source = session.client.get(_path_of(session, session.find("stack", stack).row))
    shown = source | {"variables": ", ".join(source["variables"] or ())}
    names = (
        "url",
        "branch",
        "path",
        "domain",
        "variables",
        "username",
        "deployKey",
        "hostKey",
        "hostPrivileges",
        "error",
    )
    session.printer.one(source, "\n".join(clean(f"{name}: {shown[name]}") for name in names if shown[name]))


@git.command("ls", examples=("node stack git ls shop", "node stack git ls shop --json"))
@_stack
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession, stack: str) -> None:
    """List the latest deployments of a stack from its branch."""
    rows = session.client.list(f"{_path_of(session, session.find('stack', stack).row)}/deployments")
    session.printer.rows(COLUMNS, [{**each, "id": each["number"]} for each in rows])


@git.command("log", examples=("node stack git log shop", "node stack git log shop 4"))
@_stack
@click.argument("number", type=int, required=False)
@output_options()
@connection_options()
@pass_session
def log(session: ApiSession, stack: str, number: int | None) -> None:
    """Print the output of a deployment, by default the latest, as far as it has come."""
    rows = session.client.list(f"{_path_of(session, session.find('stack', stack).row)}/deployments")
    row = next((each for each in reversed(rows) if number in (None, each["number"])), None)
    if row is None:
        raise CliError("there is no such deployment", try_=f"see `node stack git ls {stack}` and `git show`")
    if row["log"] is None:
        raise CliError("you may not read this log", "it may contain passwords", "ask an owner or a member")
    session.printer.one({**row, "id": row["number"]}, "\n".join(map(clean, row["log"].splitlines())))


@git.command("rm", examples=("node stack git rm shop", "node stack git rm shop --json"))
@_stack
@output_options()
@connection_options()
@pass_session
def rm(session: ApiSession, stack: str) -> None:
    """Stop following the branch, and forget its variables, token and logs. The services keep running."""
    row = session.find("stack", stack).row
    session.printer.one(session.client.delete(_path_of(session, row)), f"{row['name']} follows no branch any more")
