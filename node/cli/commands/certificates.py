"""`certificate`: manage the TLS certificates of an environment's services. Private keys are stored encrypted."""

import time
from datetime import datetime
from pathlib import Path
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.errors import CliError
from node.cli.lazy import CliGroup
from node.cli.options import connection_options, list_options, output_options, wait_options
from node.cli.output import Column, clean, render_span
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]
_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
_PAIR = "--cert www.pem --key www.key"


@click.group("certificate", cls=CliGroup, examples=(f"node certificate add www {_PAIR}", "node certificate ls"))
def command() -> None:
    """Add, list and remove certificates."""


@command.command(
    "add",
    examples=(f"node certificate add www {_PAIR} --chain chain.pem", f"node certificate add www {_PAIR} --replace"),
)
@click.argument("name")
@click.option("--cert", required=True, type=_FILE, metavar="FILE", help="The certificate, PEM.")
@click.option("--key", required=True, type=_FILE, metavar="FILE", help="Its private key, PEM; it is stored encrypted.")
@click.option("--chain", type=_FILE, metavar="FILE", help="The chain of intermediate certificates, PEM.")
@click.option("--replace", is_flag=True, help="Replace the certificate with this name, for instance after a renewal.")
@wait_options()
@connection_options()
@pass_session
def add(session: ApiSession, name: str, cert: Path, key: Path, chain: Path | None, replace: bool) -> None:
    """Store a certificate and its key as NAME."""
    body = {"name": name, "cert": _read(cert), "key": _read(key), "certChain": _read(chain) if chain else None}
    if replace:
        found = session.find("certificate", name)
        if name not in (found.id, *found.names):
            raise CliError(f"no certificate {clean(name[:100])!r}", None, f"did you mean {clean(found.names[0])}?")
        made = session.client.put(session.path("certificate", found.id), {**body, "name": found.names[0]})
    elif any(row["name"].lower() == name.lower() for row in session.list("certificate")):
        raise CliError(f"there is a certificate {clean(name)}", None, "use --replace to replace it")
    else:
        made = session.client.post(session.path("certificate"), body)
    if made["transitioningMessage"]:
        session.note(f"{clean(name)}: {clean(made['transitioningMessage'])}")
    session.printer.one(made, f"{made['id']}  {clean(name)}  for {clean(_names(made))}, until {made['expiresAt'][:10]}")


def _read(path: Path) -> str:
    try:
        return path.read_text("ascii")
    except UnicodeDecodeError:
        try_ = f"`openssl x509 -inform der -in {path}` writes a certificate as PEM, `openssl pkey -inform der` a key"
        raise CliError(f"{path} is no PEM file", "it is not text", try_) from None


def _names(row: Json) -> str:
    return ", ".join(row["subjectAlternativeNames"] or [str(row["CN"])])


@command.command("ls", examples=("node certificate ls", "node certificate ls --format '{{.name}} {{.expiresAt}}'"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List certificates with their names and when they expire."""
    columns = [
        Column("ID", lambda row: row["id"]),
        Column("NAME", lambda row: row["name"]),
        Column("FOR", _names),
        Column("ISSUER", lambda row: row["issuer"]),
        Column("EXPIRES", _render_expiry),
        Column("STATE", lambda row: row["state"], is_state=True),
    ]
    session.printer.rows(columns, session.list("certificate"))


def _render_expiry(row: Json) -> str:
    """Return the time until the certificate expires, or since it expired."""
    left = datetime.fromisoformat(row["expiresAt"]).timestamp() - time.time()
    return f"in {render_span(left)}" if left > 0 else f"EXPIRED {render_span(-left)} ago"


@command.command(
    "inspect", examples=("node certificate inspect www", "node certificate inspect www --format '{{.cert}}'")
)
@click.argument("certificate", shell_complete=complete_names("certificate"))
@output_options()
@connection_options()
@pass_session
def inspect(session: ApiSession, certificate: str) -> None:
    """Print all fields of a certificate, as JSON; its key is never shown."""
    session.printer.one(session.find("certificate", certificate).row)


@command.command("rm", examples=("node certificate rm www", "node certificate rm 1c7 --yes"))
@click.argument("certificate", shell_complete=complete_names("certificate"))
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, certificate: str, yes: bool) -> None:
    """Remove a certificate and its key."""
    found = session.find("certificate", certificate)
    session.confirm(f"Remove certificate {clean(found.names[0])} ({found.id}) and its key?", yes=yes)
    session.client.delete(session.path("certificate", found.id))
    session.printer.one(found.row, f"removed {clean(found.names[0])}")
