"""`login`: log in to a cluster, and save the session token in a context without printing it.

A context is a cluster's URL and credentials, saved on this machine.
"""

import secrets
import sys
import time
from contextlib import closing, suppress
from dataclasses import replace
from ipaddress import ip_address
from typing import Any
from urllib.parse import urlsplit

import click

from node.auth import approvals
from node.cli import contexts
from node.cli.commands.ctx import warn_of_variables
from node.cli.contexts import Context
from node.cli.errors import CliError, say, with_program_name
from node.cli.lazy import CliCommand
from node.cli.options import connection_options
from node.cli.output import clean
from node.cli.passwords import post_with_second_factor, read_login, read_password
from node.cli.reach import Target, parse_url
from node.cli.session import ApiSession, pass_session
from node.cli.settings import Settings
lazy from node.cli.client import ApiFailure, Client, fetch_authority, find_authority
lazy from node.cli.trust import UnknownAuthority, digest_of, read_authority

BROWSER_PROVIDERS = ("githubconfig", "oidcconfig")
"""The API's names of the login providers for which the login is done in a browser by default."""
POLL_SECONDS, WAIT_SECONDS = 2.0, 600.0
"""How often to check whether a browser login has been approved, and for how long."""


@click.command(
    "login",
    cls=CliCommand,
    examples=(
        "node login https://h1:8080",
        "node login https://h1:8080 alice --name prod --ca sha256:DIGEST --password-stdin < password",
        "node login alice",
        "node login --browser",
    ),
)
@click.argument("words", nargs=-1, metavar="[URL] [LOGIN]")
@click.option("--name", help="Name of the context for URL; default: its host and port.")
@click.option(
    "--password-stdin", is_flag=True, help="Read from standard input: the password, then a code if one is needed."
)
@click.option(
    "--browser", is_flag=True, help="Log in on the web pages, on any machine; the default with GitHub and OIDC."
)
@connection_options()
@pass_session
def command(session: ApiSession, words: tuple[str, ...], name: str | None, password_stdin: bool, browser: bool) -> None:
    """Log in to the cluster at URL, or to that of the chosen context.

    URL is saved as a context, which commands use from then on.  The password crosses the network only over TLS, so
    a context with http:// changes to https://.  If this machine does not know the cluster's certificate authority yet,
    its fingerprint is shown first.  The session lasts for 16 hours, or until `node logout`.
    """
    url = words[0] if words and ":" in words[0] else None  # A login has no colon.
    login, *surplus = words[bool(url) :] or (None,)
    if surplus or (name and not url):
        raise click.UsageError("write the URL first, with its scheme or port, as in `https://h1:8080 alice`")
    if browser and (login or password_stdin):
        raise click.UsageError("with --browser, login and password are typed into the web page")
    context = _chosen_context(session) if url is None else _context_for(session, url, name)
    if url is not None or context not in session.saved.contexts:
        session.target = Target(context.url, authority=context.ca)
    token = _obtain_token(session, login, password_stdin=password_stdin, browser=browser)
    path = contexts.config_file(session.variables)
    saved = contexts.load(path).put(replace(context, session=str(token["jwt"])))
    contexts.save(path, saved if url is None else replace(saved, current=context.name))
    click.echo(
        f"logged in to {context.name} ({context.url}) as {clean(str(token.get('user') or login or token['accountId']))}"
    )
    if url is not None:
        warn_of_variables()
    # Connecting with the new session learns the other hosts, while this one is known to work.
    with suppress(CliError):
        ApiSession(Settings(context=context.name), {"XDG_CONFIG_HOME": str(path.parents[1])}).client.close()


def _context_for(session: ApiSession, url: str, name: str | None) -> Context:
    """Return the saved context for a URL, or else a new one, with the CA that the user trusts for it."""
    base = parse_url(url).base.replace("http:", "https:", 1)
    same = (each for each in session.saved.contexts if each.url == base and name in (None, each.name))
    known = next(same, None)
    context = known or Context(name or base.removeprefix("https://"), base)
    if known is None and any(each.name == context.name for each in session.saved.contexts):
        raise CliError(
            f"the context {context.name} has another URL", None, "choose another --name, or `node ctx rm` it"
        )
    return _with_authority(session, context)


def _chosen_context(session: ApiSession) -> Context:
    """Return the chosen context, moved to TLS if the password would cross the network without it."""
    # --ca is refused for plain HTTP, but here it is meant for the move.
    context = ApiSession(replace(session.settings, authority=None), session.variables).context
    base = parse_url(context.url).base
    if not base.startswith("http:") or _is_this_machine(urlsplit(base).hostname or ""):
        return context
    return _with_authority(session, replace(context, url=base.replace("http:", "https:", 1)))


def _is_this_machine(host: str) -> bool:
    with suppress(ValueError):
        return ip_address(host).is_loopback
    return host == "localhost"


def _with_authority(session: ApiSession, context: Context) -> Context:
    """Return a context with the CA that the user trusts for its URL."""
    if named := session.settings.authority or session.variables.get("CORRAL_CA"):
        return replace(context, ca=find_authority(context.url, named))
    # As in ssh, a CA that has changed is an error, and not a second question.
    return context if context.ca else replace(context, ca=_trust_on_first_use(context.url))


def _trust_on_first_use(base: str) -> str | None:
    """Return the cluster's CA once the user has confirmed its fingerprint; None if this machine trusts it already."""
    with suppress(UnknownAuthority), closing(Client(Target(base))) as client:
        client.get("/v1/token")
        return None
    digest = digest_of(offered := fetch_authority(base))
    compare = "compare it with the line CA of `node status` on a host"
    if not sys.stdin.isatty():
        why = f"its certificate authority has the fingerprint {digest}"
        raise CliError(f"{base} is not known yet", why, f"{compare}, and pass it with --ca")
    say(with_program_name(f"{base} is not known yet. Its certificate authority has this fingerprint; {compare}:"))
    say(f"  {digest}")
    if not click.confirm("Trust it?", err=True):
        raise CliError("nothing was saved")
    return read_authority(digest, lambda: offered)


def _obtain_token(session: ApiSession, login: str | None, *, password_stdin: bool, browser: bool) -> dict[str, Any]:
    auth_config = dict((session.client.get("/v1/token").get("data") or [{}])[0])
    if not auth_config.get("enabled"):
        why = "they have not been turned on yet"
        raise CliError(f"{session.target.place} has no logins", why, "run `node access-control enable` on a host")
    if browser or (str(auth_config.get("authProvider")).lower() in BROWSER_PROVIDERS and not (login or password_stdin)):
        return _wait_for_approval(session)
    login = read_login(login)
    return _log_in(session, login, read_password(f"Password of {login}", from_stdin=password_stdin))


def _log_in(session: ApiSession, login: str, password: str) -> dict[str, Any]:
    try:
        return post_with_second_factor(session.client, "/v1/token", {"code": f"{login}:{password}"})
    except ApiFailure as failure:
        if failure.status != 401:
            raise
        raise CliError(f"{session.target.place} refuses the login", failure.why) from None


def _wait_for_approval(session: ApiSession) -> dict[str, Any]:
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
