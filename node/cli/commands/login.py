"""`login`: log in to a cluster, and save the session token in the current context without printing it.

A context is a cluster's URL and credentials, saved on this machine by `node ctx add`.
"""

import secrets
import time
from dataclasses import replace
from typing import Any

import click

from node.auth import approvals
from node.cli import contexts
from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.options import connection_options
from node.cli.output import clean
from node.cli.passwords import post_with_second_factor, read_login, read_password
from node.cli.session import ApiSession, pass_session

BROWSER_PROVIDERS = ("githubconfig", "oidcconfig")
"""The API's names of the login providers for which the login is done in a browser by default."""
POLL_SECONDS, WAIT_SECONDS = 2.0, 600.0
"""How often to check whether a browser login has been approved, and for how long."""


@click.command(
    "login",
    cls=CliCommand,
    examples=("node login alice", "node login --browser", "node login alice --context lab --password-stdin < password"),
)
@click.argument("login", required=False)
@click.option(
    "--password-stdin", is_flag=True, help="Read from standard input: the password, then a code if one is needed."
)
@click.option(
    "--browser", is_flag=True, help="Log in on the web pages, on any machine; the default with GitHub and OIDC."
)
@connection_options()
@pass_session
def command(session: ApiSession, login: str | None, password_stdin: bool, browser: bool) -> None:
    """Log in as LOGIN; commands with this context run as that account for 16 hours, or until `node logout`."""
    if browser and (login or password_stdin):
        raise click.UsageError("with --browser, login and password are typed into the web page")
    context = session.context
    auth_config = dict((session.client.get("/v1/token").get("data") or [{}])[0])
    if not auth_config.get("enabled"):
        why = "it has no accounts with a password yet: see `node access-control status`"
        raise CliError(f"{session.target.place} has no logins", why)
    if browser or (str(auth_config.get("authProvider")).lower() in BROWSER_PROVIDERS and not (login or password_stdin)):
        token = _wait_for_approval(session)
    else:
        login = read_login(login)
        token = _log_in(session, login, read_password(f"Password of {login}", from_stdin=password_stdin))
    path = contexts.config_file(session.variables)
    contexts.save(path, contexts.load(path).put(replace(context, session=str(token["jwt"]))))
    click.echo(
        f"logged in to {context.name} ({context.url}) as {clean(str(token.get('user') or login or token['accountId']))}"
    )


def _log_in(session: ApiSession, login: str, password: str) -> dict[str, Any]:
    from node.cli.client import ApiFailure

    try:
        return post_with_second_factor(session.client, "/v1/token", {"code": f"{login}:{password}"})
    except ApiFailure as failure:
        if failure.status != 401:
            raise
        raise CliError(f"{session.target.place} refuses the login", failure.why) from None


def _wait_for_approval(session: ApiSession) -> dict[str, Any]:
    from node.cli.client import ApiFailure

    secret = secrets.token_hex(32)
    request = approvals.request_of(secret)
    click.echo("Open this address in a browser, on any machine:", err=True)
    click.echo(f"  {session.target.base}{approvals.PAGE}?request={request}", err=True)
    click.echo(f"Approve only if the page shows the code {approvals.short_code(request)}.", err=True)
    give_up_at = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < give_up_at:
        try:
            return session.client.post("/v1/token", {"approvalSecret": secret})
        except ApiFailure as failure:
            if failure.code != approvals.PENDING:
                raise
        time.sleep(POLL_SECONDS)
    raise CliError("nobody has approved the login", "it waits for ten minutes", "run `node login` again")
