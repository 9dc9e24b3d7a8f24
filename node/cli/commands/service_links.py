"""`service link` and `service unlink`: give a service names for other services, and access to isolated ones."""

import click

from node.cli.completing import complete_names
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, output_options
from node.cli.session import ApiSession, pass_session

_service = click.argument("service", shell_complete=complete_names("service"))
_target = click.argument("target", shell_complete=complete_names("service"))


@click.command(
    "link",
    cls=CliCommand,
    examples=("node service link blog/web shop/db", "node service link blog/web pg/postgres --as db"),
)
@_service
@_target
@click.option("--as", "alias", metavar="NAME", help="The name under which SERVICE finds TARGET; default: TARGET's own.")
@output_options()
@connection_options()
@pass_session
def link(session: ApiSession, service: str, target: str, alias: str | None) -> None:
    """Link SERVICE to TARGET, which it then reaches even in an isolated stack.

    No container restarts. For a service from a compose file, use `external_links`: `compose up` replaces its links.
    """
    client, server = session.find("service", service), session.find("service", target)
    row = session.act("service", client.id, "addservicelink", {"serviceLink": {"serviceId": server.id, "name": alias}})
    session.printer.one(row, f"{client.names[0]} is linked to {server.names[0]}")


@click.command(
    "unlink", cls=CliCommand, examples=("node service unlink blog/web shop/db", "node service unlink 1s7 1s9")
)
@_service
@_target
@output_options()
@connection_options()
@pass_session
def unlink(session: ApiSession, service: str, target: str) -> None:
    """Remove the links from SERVICE to TARGET."""
    client, server = session.find("service", service), session.find("service", target)
    row = session.act("service", client.id, "removeservicelink", {"serviceLink": {"serviceId": server.id}})
    session.printer.one(row, f"{client.names[0]} is not linked to {server.names[0]}")
