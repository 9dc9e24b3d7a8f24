"""`account`: list, make, deactivate and remove accounts, and set passwords."""

from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.errors import CliError
from node.cli.identities import fetch_identity
from node.cli.lazy import CliGroup
from node.cli.names import NamedRow, pick
from node.cli.options import connection_options, list_options, output_options, wait_options
from node.cli.output import Column, age_column, clean
from node.cli.passwords import (
    STDIN_HELP,
    post_until_code_accepted,
    post_with_second_factor,
    read_code,
    read_login,
    read_password,
)
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]
ACCOUNTS, PASSWORDS, FACTORS = "/v1/accounts", "/v1/passwords", "/v1/secondfactors"
"""The API paths of the collections of accounts, passwords and second factors (TOTP)."""
_USER_KINDS = frozenset({"admin", "user"})
_REMOVED_STATES = frozenset({"removed", "purged"})


@click.group("account", cls=CliGroup, examples=("node account create alice", "node account ls"))
def command() -> None:
    """List, create, deactivate and remove accounts, and set passwords."""


def _passwords(session: ApiSession) -> list[Json]:
    return [row for row in session.client.list(PASSWORDS) if row.get("state") not in _REMOVED_STATES]


def _rows(session: ApiSession) -> list[Json]:
    """Return the accounts of people with their logins, without internal accounts."""
    logins = {row["accountId"]: row["publicValue"] for row in _passwords(session)}
    rows = [
        row
        for row in session.client.list(ACCOUNTS)
        if row.get("state") not in _REMOVED_STATES and row["kind"] in _USER_KINDS
    ]
    logins |= {
        row["id"]: fetch_identity(session, "rancher_id", row["id"])["login"] for row in rows if row.get("externalId")
    }
    return [{**row, "login": logins.get(row["id"])} for row in rows]


def _find(session: ApiSession, text: str) -> NamedRow:
    rows = [
        NamedRow(row, tuple(dict.fromkeys(str(each) for each in (row["login"], row.get("name"), row["id"]) if each)))
        for row in _rows(session)
    ]
    return pick(rows, text, "account")


@command.command("ls", examples=("node account ls", "node account ls --filter kind=admin --json"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List accounts with their logins."""
    columns = [
        Column("ID", lambda row: row["id"]),
        Column("LOGIN", lambda row: row["login"]),
        Column("NAME", lambda row: row.get("name")),
        Column("KIND", lambda row: row["kind"]),
        Column("STATE", lambda row: row["state"], is_state=True),
        age_column(),
    ]
    session.printer.rows(columns, _rows(session))


@command.command(
    "create",
    examples=("node account create alice", "node account create bob --admin --password-stdin < password"),
)
@click.argument("login")
@click.option("--name", metavar="NAME", help="Name of the person; default: the login.")
@click.option("--admin", is_flag=True, help="Make the account an administrator of the whole cluster.")
@click.option("--password-stdin", is_flag=True, help=STDIN_HELP)
@wait_options()
@connection_options()
@pass_session
def create(session: ApiSession, login: str, name: str | None, admin: bool, password_stdin: bool) -> None:
    """Create an account with this login."""
    login = read_login(login)
    if any(str(row["publicValue"]).lower() == login.lower() for row in _passwords(session)):
        raise CliError(f"the login {clean(login)} is already taken", None, "see `node account ls`")
    password = read_password(f"Password of {clean(login)}", from_stdin=password_stdin, is_new=True)
    made = session.client.post(ACCOUNTS, {"kind": "admin" if admin else "user", "name": name or login})
    try:
        session.client.post(PASSWORDS, {"accountId": made["id"], "publicValue": login, "secretValue": password})
    except CliError:
        session.note(f"account {made['id']} is removed again: its password could not be set")
        session.client.delete(f"{ACCOUNTS}/{made['id']}")
        raise
    session.printer.one({**made, "login": login}, f"{made['id']}  {clean(login)}")


@command.command("inspect", examples=("node account inspect alice", "node account inspect 1a7 --format '{{.kind}}'"))
@click.argument("account", shell_complete=complete_names("account"))
@output_options()
@connection_options()
@pass_session
def inspect(session: ApiSession, account: str) -> None:
    """Print all fields of an account, as JSON."""
    session.printer.one(_find(session, account).row)


@command.command("activate", examples=("node account activate alice", "node account activate 1a7"))
@click.argument("account", shell_complete=complete_names("account"))
@wait_options()
@connection_options()
@pass_session
def activate(session: ApiSession, account: str) -> None:
    """Activate an account again."""
    _set_state(session, account, "activate", "active")


@command.command("deactivate", examples=("node account deactivate alice", "node account deactivate 1a7"))
@click.argument("account", shell_complete=complete_names("account"))
@wait_options()
@connection_options()
@pass_session
def deactivate(session: ApiSession, account: str) -> None:
    """Lock an account with its sessions and keys, until you activate it again."""
    _set_state(session, account, "deactivate", "inactive")


def _set_state(session: ApiSession, account: str, action: str, state: str) -> None:
    found = _find(session, account)
    if found.row["state"] == state:
        session.note(f"{clean(found.names[0])} is {state}: nothing to do")
        session.printer.one(found.row, f"{action}d {clean(found.names[0])}")
        return
    changed = session.client.post(f"{ACCOUNTS}/{found.id}/?action={action}")
    session.printer.one(changed, f"{action}d {clean(found.names[0])}")


@command.command("rm", examples=("node account rm alice", "node account rm 1a7 --yes"))
@click.argument("account", shell_complete=complete_names("account"))
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, account: str, yes: bool) -> None:
    """Remove an account with its password, keys, sessions and memberships."""
    found = _find(session, account)
    session.confirm(f"Remove account {clean(found.names[0])} ({found.id})?", yes=yes)
    session.client.delete(f"{ACCOUNTS}/{found.id}")
    session.printer.one(found.row, f"removed {clean(found.names[0])}")


@command.command(
    "passwd", examples=("node account passwd alice", "node account passwd alice --password-stdin < password")
)
@click.argument("login", shell_complete=complete_names("account"))
@click.option(
    "--password-stdin",
    is_flag=True,
    help="Read from standard input: your old password if it is yours, then the new one.",
)
@connection_options()
@pass_session
def passwd(session: ApiSession, login: str, password_stdin: bool) -> None:
    """Set the password of LOGIN, which ends its sessions.

    To change your own password you need the old one; administrators can set the others without it.
    """
    rows = [NamedRow(row, (str(row["publicValue"]),)) for row in _passwords(session)]
    row = pick(rows, login, "account").row
    name, old = clean(str(row["publicValue"])), ""
    if _is_own(session, row):
        old = read_password(f"Old password of {name}", from_stdin=password_stdin)
    new = read_password(f"New password of {name}", from_stdin=password_stdin, is_new=True)
    # The API requires an old password even if it does not check it.
    body = {"oldSecret": old or "-", "newSecret": new}
    post_with_second_factor(session.client, f"{PASSWORDS}/{row['id']}/?action=changesecret", body)
    click.echo(f"changed the password of {name}")


def _is_own(session: ApiSession, row: Json) -> bool:
    if session.target.session is None:
        return False
    return any(each.get("externalId") == row["accountId"] for each in session.client.list("/v1/identities"))


@command.group("totp", cls=CliGroup, examples=("node account totp enable", "node account totp reset alice"))
def totp() -> None:
    """Manage two-factor authentication with an authenticator app."""


def _own_factor(session: ApiSession, *, is_on: bool) -> str:
    """Return the path for actions on the caller's second factor."""
    account = session.client.get("/v1/token")["data"][0].get("accountId")
    if account is None:
        raise CliError("you are not logged in", "only an account itself can do this", "log in: `node login`")
    row = next((row for row in session.client.list(FACTORS) if row["id"] == account), None)
    if row is None:
        raise CliError("your account has no password here", None, "set up a second factor at your login provider")
    if row["enabled"] != is_on:
        raise CliError(f"your second factor is {'off' if is_on else 'on'} already")
    return f"{FACTORS}/{account}/?action="


@totp.command("enable", examples=("node account totp enable", "node account totp enable --context lab --json"))
@click.option("--password-stdin", is_flag=True, help=STDIN_HELP)
@output_options()
@connection_options()
@pass_session
def enable(session: ApiSession, password_stdin: bool) -> None:
    """Turn on your second factor, and print recovery codes; your other sessions end."""
    path = _own_factor(session, is_on=False)
    password = read_password("Your password", from_stdin=password_stdin)
    setup = session.client.post(f"{path}prepare")
    click.echo(f"Give your authenticator app this key: {clean(setup['secret'])}", err=True)
    click.echo(f"or this address: {clean(setup['uri'])}", err=True)
    made = post_until_code_accepted(session.client, f"{path}enable", {"password": password, "secret": setup["secret"]})
    session.note("the second factor is on. Keep these recovery codes: each works once, and they are not shown again")
    session.printer.one(made, "\n".join(map(clean, made["recoveryCodes"])))


@totp.command("disable", examples=("node account totp disable", "node account totp disable --password-stdin < lines"))
@click.option("--password-stdin", is_flag=True, help="Read from standard input: the password, then a code.")
@output_options()
@connection_options()
@pass_session
def disable(session: ApiSession, password_stdin: bool) -> None:
    """Turn off your second factor; that needs your password and a code."""
    path = _own_factor(session, is_on=True)
    body = {"password": read_password("Your password", from_stdin=password_stdin), "secondFactor": read_code()}
    session.printer.one(session.client.post(f"{path}disable", body), "the second factor is off")


@totp.command("reset", examples=("node account totp reset alice", "node account totp reset 1a7 --yes"))
@click.argument("account", shell_complete=complete_names("account"))
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@output_options()
@connection_options()
@pass_session
def reset(session: ApiSession, account: str, yes: bool) -> None:
    """Turn off the second factor of another account, whose phone is lost; for administrators."""
    found = _find(session, account)
    name = clean(found.names[0])
    if not any(row["id"] == found.id and row["enabled"] for row in session.client.list(FACTORS)):
        raise CliError(f"{name} has no second factor")
    session.confirm(f"Let {name} log in with the password alone?", yes=yes)
    session.printer.one(session.client.post(f"{FACTORS}/{found.id}/?action=reset"), f"{name} needs no code any more")
