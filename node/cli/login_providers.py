"""The `access-control enable PROVIDER` commands for OpenLDAP, Active Directory, GitHub and OpenID Connect.

Each command's options are generated from the fields of that login provider's settings struct.
"""

import re
import time
from collections.abc import Callable
from typing import Any

import click
import msgspec

from node.auth.providers.kinds import DIRECTORIES, KINDS
from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.options import all_options, connection_options
from node.cli.output import clean
from node.cli.passwords import read_login, read_password
from node.cli.session import ApiSession, pass_session
from node.model import ProviderKind
lazy from node.cli.client import ApiFailure

Json = dict[str, Any]
POLL_SECONDS, WAIT_SECONDS = 1.0, 600.0
"""Poll interval and timeout, in seconds, of the wait for the browser login that activates a provider."""
MODES = ("restricted", "unrestricted")
"""The values of --site-access: only admitted users and groups may log in, or everybody whom the provider accepts."""

_DIRECTORY = "--server ldap.example.com --domain dc=example,dc=com --certificate-authority ca.pem"
_SITE = "--client-id ID --site-url https://corral.example.org"
_COMMANDS: dict[ProviderKind, tuple[str, str, str]] = {
    "openldapconfig": ("openldap", "OpenLDAP", f"{_DIRECTORY} --service-account-username cn=corral,dc=example,dc=com"),
    "ldapconfig": (
        "activedirectory",
        "Active Directory",
        f"{_DIRECTORY} --service-account-username corral@example.com",
    ),
    "githubconfig": ("github", "GitHub", _SITE),
    "oidcconfig": ("oidc", "OpenID Connect", f"--issuer https://id.example.org {_SITE}"),
}
"""For each provider: its subcommand, its display name, and the options of an example."""
_FILES = ("certificateAuthority", "authority")
_REALM_FIELDS = ("domain", "hostname", "issuer")
_HELP = {
    "server": "Names or addresses of the servers, separated by commas.",
    "domain": "The search base.",
    "port": "By default 389, or 636 with --tls.",
    "tls": "Use LDAPS instead of StartTLS.",
    "allowPlaintext": "With --no-start-tls: send passwords unencrypted.",
    "serviceAccountUsername": "The account that searches; its password is asked for.",
    "siteUrl": "The address of Corral at which logins end.",
    **dict.fromkeys(_FILES, "The authority of the server's certificate, in PEM."),
}


def _option(setting: msgspec.structs.FieldInfo) -> Callable[[Any], Any]:
    name, flag = setting.encode_name, setting.name.replace("_", "-")
    usual = (
        "" if setting.required or setting.default == "" else f"; at first {str(setting.default).replace('True', 'on')}"
    )
    help_ = _HELP.get(name, f"The setting {name}{usual}.")
    if setting.type is bool:
        return click.option(f"--{flag}/--no-{flag}", default=None, help=help_)
    type_ = click.File() if name in _FILES else int if setting.type is int else str
    return click.option(f"--{flag}", type=type_, metavar="FILE" if name in _FILES else None, help=help_)


def _settings(session: ApiSession, kind: ProviderKind, options: Json) -> Json:
    """Return the provider's current settings, overridden by the given options."""
    old = session.client.get(f"/v1/{kind}s/{kind}")
    body = {name: old.get(name) for name in ("accessMode", "allowedIdentities")}
    for setting in msgspec.structs.fields(KINDS[kind].settings):
        name, given = setting.encode_name, options[setting.name]
        body[name] = old.get(name) if given is None else given.read() if name in _FILES else given
        if setting.required and not body[name]:
            raise click.UsageError(f"Missing option '--{setting.name.replace('_', '-')}'.")
        if name in _REALM_FIELDS and body[name] != old.get(name):
            body["allowedIdentities"] = []  # Another server has other ids.
            body["accessMode"] = "restricted"
    return {**body, "accessMode": options["site_access"] or body["accessMode"], "enabled": False}


def _enable(session: ApiSession, kind: ProviderKind, options: Json) -> None:
    body, word, from_stdin = _settings(session, kind, options), _COMMANDS[kind][0], options["password_stdin"]
    if kind not in DIRECTORIES or body["serviceAccountUsername"]:
        prompt = "Password of the service account" if kind in DIRECTORIES else "Client secret"
        body[KINDS[kind].secret_field] = read_password(prompt, from_stdin=from_stdin)
    draft = session.client.post(f"/v1/{kind}s", body)
    if kind in DIRECTORIES:
        who = _log_in(session, kind, read_login(options["login"], "Your login in the directory"), from_stdin)
    else:
        who = _wait_for_browser(session, kind, draft)
    click.echo(f"access control is on, through {word}; {clean(who)} administers the cluster")
    if body["accessMode"] == "unrestricted":
        click.echo("everybody whom it accepts can log in: see `node access-control site-access`", err=True)


def _log_in(session: ApiSession, kind: ProviderKind, login: str, from_stdin: bool) -> str:
    code = f"{login}:{read_password(f'Password of {login}', from_stdin=from_stdin)}"
    try:
        session.client.post("/v1/token", {"code": code, "authProvider": kind, "setUp": True})
    except ApiFailure as failure:
        if failure.status != 401:
            raise
        raise CliError("the directory refuses the login", failure.why, "nothing has changed: try again") from None
    return login


def _is_required(session: ApiSession, kind: ProviderKind) -> bool:
    """Return whether access control is on, through a provider of this kind. This needs no credentials."""
    status = session.client.get("/v1/token")["data"][0]
    return bool(status["security"] and status["authProvider"] == kind)


def _wait_for_browser(session: ApiSession, kind: ProviderKind, draft: Json) -> str:
    was_required = _is_required(session, kind)
    click.echo(
        f"Open this address in a browser, and log in; it makes an administrator:\n  {draft['setUpUrl']}", err=True
    )
    give_up_at = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < give_up_at:
        time.sleep(POLL_SECONDS)
        try:
            session.client.get(f"/v1/{kind}s/draft")
        except ApiFailure as failure:
            if failure.status == 404:  # The draft was turned on, or replaced.
                shown = session.client.get(f"/v1/{kind}s/{kind}")
                is_on = shown["enabled"] and shown.get("uuid") == draft.get("uuid")
            elif failure.status == 401 and not was_required:  # Turning it on ends open access and other providers.
                is_on = _is_required(session, kind)
            else:
                raise
            if is_on:
                return "the person who has just logged in"
            break
    raise CliError(
        "nobody has logged in through this address", "your settings are not in use", "see `node audit`, and try again"
    )


def _with_flags(text: str, kind: ProviderKind) -> str:
    """Replace API field names in a message with their flags. One-word names stay, since they may be ordinary words."""
    names = {each.encode_name: each.name for each in msgspec.structs.fields(KINDS[kind].settings) if "_" in each.name}
    return re.sub(r"\w+", lambda word: f"--{names[word[0]].replace('_', '-')}" if word[0] in names else word[0], text)


def _command(kind: ProviderKind) -> click.Command:
    word, title, example = _COMMANDS[kind]

    def run(session: ApiSession, /, **options: Any) -> None:
        try:
            _enable(session, kind, options)
        except CliError as error:
            error.why = error.why and _with_flags(error.why, kind)
            raise

    lines = "the service account's password, then yours" if kind in DIRECTORIES else "the client secret"
    options = [
        *map(_option, msgspec.structs.fields(KINDS[kind].settings)),
        click.option("--site-access", type=click.Choice(MODES), help="At first restricted."),
        *([click.option("--login", metavar="LOGIN", help="Your login in the directory.")] * (kind in DIRECTORIES)),
        click.option("--password-stdin", is_flag=True, help=f"Read from standard input: {lines}."),
        connection_options(),
    ]
    callback: Any = all_options(options)(pass_session(run))
    help_ = (
        f"Let people log in through {title}, or change its settings.\n\n"
        "The settings take effect only when you have logged in with them; that makes you an administrator.  "
        "What is not given stays as it is.  Local accounts keep working."
    )
    examples = [f"node access-control enable {word} {each}" for each in (example, "--password-stdin < secrets")]
    return click.command(word, cls=CliCommand, help=help_, examples=examples)(callback)


COMMANDS = tuple(map(_command, KINDS))
"""The subcommands of `access-control enable`, one for each kind of login provider."""
