"""`domain`: the host names under which services are published with HTTPS."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.errors import CliError
from node.cli.lazy import CliGroup
from node.cli.options import connection_options, list_options, wait_options
from node.cli.output import Column, clean, message_of
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]
DOMAIN = "NAME[:PORT][/PATH]"
"""The syntax of a domain argument, for help texts."""


@click.group("domain", cls=CliGroup, examples=("node domain add shop/web shop.example.com:8000", "node domain ls"))
def command() -> None:
    """Publish services under host names, with HTTPS."""


def _certificate_of(row: Json) -> str:
    state = str(row["certificateState"])
    return f"{state}, until {row['certificateExpiresAt'][:10]}" if state == "issued" else state


def _targets(session: ApiSession) -> list[Json]:
    """Return the targets of the built-in balancer, as its hosts see them now."""
    balancers = (row for row in session.list("lb") if row["builtIn"])
    return [
        each for row in balancers for each in session.client.get(f"{session.path('lb', row['id'])}/status")["targets"]
    ]


def with_target_health(row: Json, targets: Sequence[Json]) -> Json:
    """Return `row`, the API's JSON for a domain, marked as degraded if any of the domain's targets is down.

    `targets` has the status of every target (backend server) of the built-in load balancer. A domain that is neither
    active nor degraded is returned unchanged.
    """
    own = [
        each for each in targets if each["serviceId"] == row["serviceId"] and each["target"].endswith(f":{row['port']}")
    ]
    down = [each["instanceName"] or each["target"] for each in own if each["state"] == "down"]
    if not down or row["state"] not in ("active", "degraded"):
        return row
    message = f"{len(down)} of {len(own)} targets are down, such as {down[0]}: does it answer on port {row['port']}?"
    message = "; ".join(filter(None, (message, message_of(row))))
    return {**row, "state": "degraded", "transitioning": "error", "transitioningMessage": message}


@command.command("ls", examples=("node domain ls", "node domain ls --format '{{.url}} {{.certificateState}}'"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List domains, with their certificates and any problems.

    A certificate shown as `private` is signed by the environment's own CA, so browsers warn about it.
    """
    names = {each.id: each.names[0] for each in session.candidates("service")}
    columns = [
        Column("ID", lambda row: row["id"], is_extra=True),
        Column("URL", lambda row: row["url"]),
        Column("SERVICE", lambda row: f"{names.get(row['serviceId'], '?')}:{row['port']}"),
        Column("SOURCE", lambda row: row["source"], is_wide=True),
        Column("STATE", lambda row: row["state"], is_state=True),
        Column("CERTIFICATE", _certificate_of),
        Column(
            "MESSAGE", lambda row: "; ".join(filter(None, (message_of(row), row["certificateFailure"]))), is_whole=True
        ),
    ]
    rows = sorted(session.list("domain"), key=lambda row: row["url"])
    targets = _targets(session) if rows else []
    session.printer.rows(columns, [with_target_health(row, targets) for row in rows])


def _domain_key(text: str) -> str:
    """Return name and path of a domain or its URL: they identify it, whatever the port."""
    host, slash, path = text.removeprefix("https://").removeprefix("http://").partition("/")
    name = host.partition(":")[0].lower().removesuffix(".")
    with suppress(UnicodeError):
        name = name.encode("idna").decode()
    return name + (slash + path if path else "")


def announce_domains(session: ApiSession, service: Json, known: Sequence[str] = ()) -> None:
    """Print the URL of each new domain of `service`, followed by the DNS and firewall steps that remain for the user.

    `service` is the API's JSON for the service. `known` lists the domains that it had before, which are not printed.
    """
    new = [each for each in service.get("domains") or () if each not in known]
    for each in new:
        scheme = "http" if (service.get("domainOptions") or {}).get(_domain_key(each), {}).get("plainHttp") else "https"
        session.note(f"{scheme}://{_domain_key(each)} leads to port {each.partition(':')[2].partition('/')[0]}")
    if new:
        session.note(
            "next: point DNS at hosts of this environment, and open their ports 80 and 443; "
            "`node domain ls` shows when the certificate is there"
        )


@command.command(
    "add", examples=("node domain add shop/web shop.example.com:8000", "node domain add shop/api shop.example.com/api")
)
@click.argument("service", shell_complete=complete_names("service"))
@click.argument("domains", nargs=-1, required=True, metavar=f"{DOMAIN}...")
@wait_options()
@connection_options()
@pass_session
def add(session: ApiSession, service: str, domains: tuple[str, ...]) -> None:
    """Publish a service under more domains, or change a domain's port; its containers stay.

    PORT is the port that the containers listen on. If the service exposes or publishes exactly one port, that is the
    default; otherwise the default is 80.
    """
    found = session.find("service", service)
    known, places = found.row.get("domains") or (), set(map(_domain_key, domains))
    wanted = [*(each for each in known if _domain_key(each) not in places), *domains]
    changed = session.client.put(session.path("service", found.id), {"domains": wanted})
    session.printer.one(changed, f"{found.names[0]} has {', '.join(changed['domains'])}")
    announce_domains(session, changed, known)


@command.command("rm", examples=("node domain rm shop.example.com", "node domain rm shop.example.com/api"))
@click.argument("domains", nargs=-1, required=True, metavar="NAME[/PATH]...")
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, domains: tuple[str, ...]) -> None:
    """Stop publishing domains; their services stay."""
    rows = {_domain_key(row["url"]): row for row in session.list("domain")}
    places = dict.fromkeys(map(_domain_key, domains))
    for place in places:
        if place not in rows:
            raise CliError(f"no domain {clean(place[:100])!r}{session.where}", None, "see `node domain ls`")
        if rows[place]["source"] == "label":
            try_ = "upgrade its service without that label, or with traefik.enable=false"
            raise CliError(f"{place} cannot be removed here", "it comes from a label for Traefik", try_)
    for place in places:
        path = session.path("service", rows[place]["serviceId"])
        session.client.put(
            path, {"domains": [each for each in session.client.get(path)["domains"] if _domain_key(each) != place]}
        )
        session.printer.one(rows[place], f"removed {place}")


@command.command("renew", examples=("node domain renew shop.example.com", "node domain renew wiki.internal --json"))
@click.argument("name")
@wait_options()
@connection_options()
@pass_session
def renew(session: ApiSession, name: str) -> None:
    """Get a new certificate now, for instance after DNS was corrected.

    Hosts retry and renew by themselves. This skips their wait, but not the limits of 4 orders an hour and
    4 certificates a week for a name.
    """
    wanted = _domain_key(name).partition("/")[0]
    row = next((row for row in session.list("domain") if row["name"] == wanted), None)
    if row is None:
        raise CliError(f"no domain {clean(wanted[:100])!r}{session.where}", None, "see `node domain ls`")
    renewal = session.act("domain", row["id"], "renew")
    when = f", not before {renewal['certificateRetryAt']}" if renewal["certificateRetryAt"] else ""
    session.printer.one(renewal, f"a host will get a new certificate for {wanted}{when}")
    session.note("`node domain ls` shows how it went")


@command.command("authority", examples=("node domain authority > authority.pem", "node domain authority --env test"))
@connection_options()
@pass_session
def authority(session: ApiSession) -> None:
    """Print the certificate of the environment's own CA, in PEM.

    This CA signs the certificates that `node domain ls` shows as `private`. A client that trusts it also accepts any
    other certificate that a host of the environment signs with it.
    """
    if not (rows := session.list("domain")):
        raise CliError(f"there is no domain{session.where}", "the first one brings the authority", "`node domain add`")
    path = f"{session.path('domain', rows[0]['id'])}/authority"
    response = session.client.send("GET", path)
    if response.status_code >= 400:
        session.client.get(path)  # Raises the error with its advice.
    click.echo("\n".join(map(clean, response.text.splitlines())))
