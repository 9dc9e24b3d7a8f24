"""`access-control`: show access control, turn it on with a first login, and off again."""

from typing import Any

import click

from node.cli.errors import CliError
from node.cli.lazy import CliGroup
from node.cli.options import one_options, reach_options
from node.cli.output import clean, paint
from node.cli.passwords import STDIN_HELP, read_login, read_password
from node.cli.session import CLUSTER, ApiSession, open_alarms, pass_session

Json = dict[str, Any]
LOCAL = "/v1/localauthconfig"


@click.group(
    "access-control", cls=CliGroup, examples=("node access-control status", "node access-control enable --login root")
)
def command() -> None:
    """Show access control, and turn it on or off."""


def _login_state(session: ApiSession) -> Json:
    return dict((session.client.get("/v1/token").get("data") or [{}])[0])


@command.command("status", examples=("node access-control status", "node access-control status --json"))
@one_options()
@reach_options()
@pass_session
def status(session: ApiSession) -> None:
    """Show whether the API needs a key, and whether people can log in."""
    found = _login_state(session)
    shown = {
        "accessControl": "closed" if found.get("security") else "open",
        "logins": bool(found.get("enabled")),
        "provider": found.get("authProvider"),
    }
    session.printer.one(shown, _render(shown, colour=session.printer.colour))


def _render(shown: Json, *, colour: bool) -> str:
    alarms = [paint(text, "alarm") if colour else f"!! {text}" for text in open_alarms(shown)]
    if alarms:
        return "\n".join(["access control is off", *alarms])
    if shown["logins"]:
        return f"access control is on: by login ({clean(str(shown['provider']))}) and by key"
    return "access control is on: by key; to allow logins, run `node access-control enable`"


@command.command(
    "enable",
    examples=(
        "node access-control enable local --username root",
        "node access-control enable --login root --password-stdin < password",
    ),
)
@click.argument("provider", type=click.Choice(["local"]), default="local")
@click.option(
    "--login", "--username", metavar="LOGIN", help="Login of the first administrator; asked for if not given."
)
@click.option("--name", metavar="NAME", help="Name of the administrator; default: the login.")
@click.option("--password-stdin", is_flag=True, help=STDIN_HELP)
@reach_options()
@pass_session
def enable(session: ApiSession, provider: str, login: str | None, name: str | None, password_stdin: bool) -> None:
    """Create the first administrator, and require a key or a login for the API.

    `local` is optional: the cluster itself has the accounts.  There is no other provider yet.

    Existing API keys keep working.  Root on a host of the cluster needs neither a login nor a key there.
    """
    if _login_state(session).get("enabled"):
        raise CliError("access control is on already, and people can log in", None, "see `node access-control status`")
    login = read_login(login)
    password = read_password(f"Password of {login}", from_stdin=password_stdin, is_new=True)
    body = {"enabled": True, "accessMode": "unrestricted", "username": login, "name": name or login}
    session.client.post(LOCAL, {**body, "password": password})
    click.echo(f"access control is on; {clean(login)} administers the cluster")


@command.command("disable", examples=("node access-control disable", "node access-control disable --yes"))
@click.option("--yes", "-y", is_flag=True, help="Do not ask.")
@reach_options()
@pass_session
def disable(session: ApiSession, yes: bool) -> None:
    """Let anyone who can reach the API administer the cluster; accounts and keys are kept."""
    if session.client.get(CLUSTER).get("accessControl") == "open":
        click.echo("access control is off already")
        return
    question = "Turn access control off? Anyone who can reach the API of a host can then administer the cluster"
    session.confirm(question, yes=yes)
    session.client.post(LOCAL, {"enabled": False})
    click.echo("access control is off: anyone who can reach the API can administer this cluster")
