"""`dns-provider`: the DNS zones in which an environment answers ACME's dns-01 challenges."""

import click

from node.cli.completing import complete_names
from node.cli.lazy import CliGroup
from node.cli.options import connection_options, list_options, wait_options
from node.cli.output import Column, clean, message_of
from node.cli.passwords import read_password
from node.cli.session import ApiSession, pass_session

_ADD = "node dns-provider add example.com"


@click.group("dns-provider", cls=CliGroup, examples=(f"{_ADD} cloudflare", "node dns-provider ls"))
def command() -> None:
    """Get certificates for wildcards and private servers."""


@command.command("add", examples=(f"{_ADD} cloudflare", f"{_ADD} powerdns --api-url https://ns1:8081"))
@click.argument("zone")
@click.argument("driver", metavar="DRIVER", type=click.Choice(("cloudflare", "digitalocean", "powerdns", "route53")))
@click.option("--api-url", metavar="URL", help="The address of PowerDNS's API.")
@click.option("--key-id", metavar="ID", help="The id of Route 53's access key; its secret is the token.")
@click.option("--password-stdin", is_flag=True, help="Read the token from a line of standard input.")
@wait_options()
@connection_options()
@pass_session
def add(session: ApiSession, /, zone: str, driver: str, password_stdin: bool, **more: str | None) -> None:
    """Prove the names in ZONE by DNS records; asks for an API token, which is stored encrypted.

    DRIVER is cloudflare, digitalocean, powerdns or route53. Whoever can add a domain in this environment can then get
    a certificate for any name in ZONE.
    """
    token = read_password("API token", from_stdin=password_stdin)
    body = {"name": zone, "driver": driver, "url": more["api_url"], "accessKey": more["key_id"], "token": token}
    made = session.client.post(session.path("dns-provider"), body)
    session.printer.one(made, f"{made['id']}  {clean(made['name'])}")
    session.note("the token is not tried before the next order: `node domain renew NAME`, then `node domain ls`")


@command.command("ls", examples=("node dns-provider ls", "node dns-provider ls --json"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List the zones that have a DNS provider."""
    columns = [
        Column("ID", lambda row: row["id"]),
        Column("ZONE", lambda row: row["name"]),
        Column("DRIVER", lambda row: row["driver"]),
        Column("MESSAGE", message_of, is_whole=True),
    ]
    session.printer.rows(columns, session.list("dns-provider"))


@command.command("rm", examples=("node dns-provider rm example.com", "node dns-provider rm 1dp1 --yes"))
@click.argument("zone", shell_complete=complete_names("dns-provider"))
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, zone: str, yes: bool) -> None:
    """Remove a DNS provider and its token; certificates stay until they expire."""
    found = session.find("dns-provider", zone)
    session.confirm(f"Remove the DNS provider of {clean(found.names[0])}?", yes=yes)
    session.client.delete(session.path("dns-provider", found.id))
    session.printer.one(found.row, f"removed {clean(found.names[0])}")
