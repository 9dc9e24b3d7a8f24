"""`alert`: manage alert receivers (webhooks and mailboxes) and silences."""

import sys
import time
from collections.abc import Sequence
from typing import Any, TextIO
from urllib.parse import urlsplit

import click

from node.cli.errors import CliError
from node.cli.lazy import CliGroup
from node.cli.names import candidates_of, pick
from node.cli.options import connection_options, list_options, output_options
from node.cli.output import Column, clean, parse_span, render_age, render_span
from node.cli.passwords import STDIN_HELP, read_password
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]
TIMEOUT = 60.0
_KNOWN_HOSTS = {"hooks.slack.com": "slack", "ntfy.sh": "ntfy"}


@click.group("alert", cls=CliGroup, examples=("node alert add phone https://ntfy.sh/TOPIC", "node alert silence 2h"))
def command() -> None:
    """Send alerts to webhooks and mailboxes when a problem persists, and when it ends.

    Administrators act for the whole cluster, unless they give --env. Owners act for their environment.
    """


def _root(session: ApiSession) -> str:
    is_admin = session.client.send("GET", "/v1/settings/alert.delay.seconds").is_success  # Only they can read it.
    return "/v1" if is_admin and session.settings.environment is None else session.scope


def _active(session: ApiSession, plural: str) -> list[Json]:
    return session.client.list(f"{_root(session)}/{plural}", state="active")


def _path(row: Json) -> str:
    return str(urlsplit(row["links"]["self"]).path)


def _owner_name(session: ApiSession, row: Json) -> str:
    if row["accountId"] is None:
        return "the cluster"
    return next((str(each["name"]) for each in session.environments if each["id"] == row["accountId"]), "")


@command.command(
    "add",
    examples=(
        "node alert add chat https://hooks.slack.com/services/…",
        "node alert add pager - --critical-only < url.txt",
        "node alert add ops smtp://mail.example.org --from corral@example.org --to ops@example.org --username corral",
    ),
)
@click.argument("name")
@click.argument("address", metavar="URL")
@click.option(
    "--type",
    "form",
    type=click.Choice(["json", "slack", "ntfy", "mail"]),
    help="Kind of receiver; default: detected from URL.",
)
@click.option("--critical-only", is_flag=True, help="Send only critical alerts, no warnings.")
@click.option("--from", "sender", metavar="ADDRESS", help="The sender of the mail.")
@click.option("--to", multiple=True, metavar="ADDRESS", help="A recipient of the mail; can be repeated.")
@click.option("--username", help="User name; prompts for the password.")
@click.option("--password-stdin", is_flag=True, help=f"{STDIN_HELP} Without --username it is a bearer token.")
@click.option("--authority", type=click.File("r"), help="The server's CA certificate, if the hosts do not trust it.")
@output_options()
@connection_options()
@pass_session
def add(session: ApiSession, /, name: str, address: str, authority: TextIO | None, **given: Any) -> None:
    """Add a receiver. Its URL is never shown again; - reads it from standard input.

    A mail server is smtp://HOST (STARTTLS, port 587), smtps://HOST (TLS, 465) or smtp+plain://HOST (25).
    """
    url = sys.stdin.readline().strip() if address == "-" else address
    known = "mail" if url.startswith("smtp") else _KNOWN_HOSTS.get(url.partition("://")[2].partition("/")[0], "json")
    body = {"name": name, "url": url, "format": given["form"] or known, "criticalOnly": given["critical_only"]}
    body |= {"from": given["sender"], "to": given["to"], "username": given["username"]}
    if given["username"] or given["password_stdin"]:
        body["password"] = read_password("Password", from_stdin=given["password_stdin"])
    body["authority"] = authority and authority.read()
    made = session.client.post(f"{_root(session)}/alertreceivers", body, timeout=TIMEOUT)
    session.printer.one(made, clean(f"{name} gets the problems of {_owner_name(session, made)}, as {made['format']}"))
    session.note(f"try it with `node alert test {made['id'] if made['accountId'] else name}`")


@command.command("ls", examples=("node alert ls", "node alert ls --json"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List the receivers and whether they work, and the silences."""
    now, names = time.time(), {None: "(all)"} | {each["id"]: each["name"] for each in session.environments}

    def status(row: Json) -> str:
        if row["type"] == "alertSilence":
            return f"ends in {render_span(max(0, row['untilTS'] / 1000 - now))}"
        if row["error"]:
            return f"failing, {row['waiting']} waiting"
        return f"delivered {render_age(row['deliveredTS'], now)} ago" if row["delivered"] else "no alert yet"

    columns = [
        Column("ID", lambda row: row["id"]),
        Column("NAME", lambda row: row["name"]),
        Column("TYPE", lambda row: row.get("format", "silence") + (", critical" if row.get("criticalOnly") else "")),
        Column("ENVIRONMENT", lambda row: names.get(row["accountId"], row["accountId"])),
        Column("TARGET", lambda row: row.get("target") or row["problem"] or "all problems"),
        Column("STATUS", status),
        Column("MESSAGE", lambda row: row.get("error") or row["description"], is_whole=True),
    ]
    session.printer.rows(columns, [*_active(session, "alertreceivers"), *_active(session, "alertsilences")])


def _find(session: ApiSession, name: str) -> Json:
    return dict(pick(candidates_of(_active(session, "alertreceivers")), name, "alert").row)


@command.command("test", examples=("node alert test chat", "node alert test 1ar2"))
@click.argument("name")
@output_options()
@connection_options()
@pass_session
def test(session: ApiSession, name: str) -> None:
    """Send a test message to a receiver now; fails if the receiver does not accept it.

    The message is sent by the host that serves this request.
    """
    row = session.client.post(f"{_path(_find(session, name))}/?action=test", timeout=TIMEOUT)
    session.printer.one(row, clean(f"{row['target']} has taken the message"))


@command.command("rm", examples=("node alert rm chat", "node alert rm 1ar2 --yes"))
@click.argument("name")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@output_options()
@connection_options()
@pass_session
def rm(session: ApiSession, name: str, yes: bool) -> None:
    """Remove a receiver, with its URL and the messages that wait for it."""
    row = _find(session, name)
    session.confirm(f"{row['name']} will get no more alerts. Continue?", yes=yes)
    session.printer.one(session.client.delete(_path(row)), f"removed {row['name']}")


@command.command("silence", examples=("node alert silence 2h", "node alert silence 7d host-3-down --why 'new disk'"))
@click.argument("span", metavar="DURATION")
@click.argument("problem", required=False)
@click.option("--why", help="A comment that other users see.")
@output_options()
@connection_options()
@pass_session
def silence(session: ApiSession, span: str, problem: str | None, why: str | None) -> None:
    """Suppress new alerts for a time, or only those of PROBLEM; problems that outlast it are sent then."""
    body, root = {"seconds": int(parse_span(span)), "problem": problem, "description": why}, _root(session)
    if problem and not any(each["id"] == problem for each in session.client.list(f"{root}/problems")):
        session.note(f"there is no problem {clean(problem)} now: `node problems --json` has their ids")
    made = session.client.post(f"{root}/alertsilences", body)
    session.printer.one(made, clean(f"silenced {problem or 'all problems'} of {_owner_name(session, made)} for {span}"))


@command.command("unsilence", examples=("node alert unsilence", "node alert unsilence host-3-down"))
@click.argument("name", metavar="[PROBLEM|ID]", required=False)
@output_options()
@connection_options()
@pass_session
def unsilence(session: ApiSession, name: str | None) -> None:
    """End a silence early. The argument may be left out if there is only one silence."""
    rows: Sequence[Json] = [
        row for row in _active(session, "alertsilences") if name is None or name in (row["id"], row["problem"])
    ]
    if len(rows) != 1:
        what = f"there are {len(rows)} such silences" if rows else "there is no such silence"
        raise CliError(what, None, "name one by its id: see `node alert ls`")
    session.printer.one(session.client.delete(_path(rows[0])), f"ended the silence {rows[0]['id']}")
