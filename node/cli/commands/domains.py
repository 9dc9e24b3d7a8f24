"""`domain`: the host names under which services are published with HTTPS."""

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from typing import Any

import click

from node.cli.balancer_reloads import wait_for_domains
from node.cli.completing import complete_names
from node.cli.errors import CliError
from node.cli.lazy import CliGroup
from node.cli.options import connection_options, list_options, wait_options
from node.cli.output import Column, clean, message_of
from node.cli.passwords import read_password
from node.cli.session import ApiSession, pass_session
lazy from node.state.service_kinds import NO_LAUNCH
lazy from node.state.traffic.domains import lifted_restrictions, parse_domain, with_options

Json = dict[str, Any]
DOMAIN = "NAME[:PORT][/PATH]"
"""The syntax of a domain argument, for help texts."""
_OPTIONS = (
    click.option("--allow", multiple=True, metavar="RANGE", help="Let only these addresses in; repeatable."),
    click.option("--user", metavar="NAME", help="Require a login, and add this user or change the password."),
    click.option("--password-stdin", is_flag=True, help="Read the user's password from standard input."),
    click.option("--rate-limit", "rateLimit", type=int, metavar="N", help="Requests per minute for each visitor."),
    click.option("--redirect", metavar="NAME", help="Redirect to this host name."),
    click.option("--cert", "certificate", metavar="NAME", help="Serve this certificate of `node certificate ls`."),
    click.option(
        "--protocol", type=click.Choice(("http", "h2c", "https")), help="What the containers speak; gRPC: h2c."
    ),
    click.option("--strip-prefix/--no-strip-prefix", "stripPrefix", default=None, help="Remove PATH from requests."),
    click.option("--plain-http/--no-plain-http", "plainHttp", default=None, help="Serve HTTP without a redirect."),
    click.option("--log-requests/--no-log-requests", "logRequests", default=None, help="Log in the balancer's log."),
)
"""The flags for a domain's options. Their parameters are named like the fields of the API."""


@click.group("domain", cls=CliGroup, examples=("node domain add shop/web shop.example.com:8000", "node domain ls"))
def command() -> None:
    """Publish services under host names, with HTTPS."""


def _certificate_of(row: Json) -> str:
    state = str(row["certificateState"])
    return (
        f"{state}, until {row['certificateExpiresAt'][:10]}"
        if state != "private" and row["certificateExpiresAt"]
        else state
    )


def _describe_options(options: Json | None) -> str:
    words = []
    for name, value in (options or {}).items():
        shown = [each.partition(":")[0] for each in value] if name == "basicAuth" else value
        words.append(name if value is True else f"{name}={','.join(shown) if isinstance(shown, list) else shown}")
    return " ".join(words)


def _domain_options(function: Callable[..., None]) -> Callable[..., None]:
    for option in reversed(_OPTIONS):
        function = option(function)
    return function


def _read_options(session: ApiSession, user: str | None, password_stdin: bool, **flags: Any) -> Json:
    """Return the options that the flags change, as fields of the API."""
    changes = {name: value for name, value in flags.items() if value not in (None, ())}
    if user is not None or password_stdin:
        if not user or ":" in user:
            raise click.UsageError("--user takes a name; the password comes from a prompt or --password-stdin")
        changes["newUser"] = f"{user}:{read_password('Password', from_stdin=password_stdin, is_new=True)}"
    return changes


def _options_body(service: Json, places: Iterable[str], changes: Json) -> Json:
    old = service.get("domainOptions") or {}
    return {"domainOptions": old | {each: old.get(each, {}) | changes for each in places}} if changes else {}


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
        Column("OPTIONS", lambda row: _describe_options(row.get("options"))),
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
        options = (service.get("domainOptions") or {}).get(_domain_key(each), {})
        target = options.get("redirect") or f"port {each.partition(':')[2].partition('/')[0]}"
        session.note(f"{'http' if options.get('plainHttp') else 'https'}://{_domain_key(each)} leads to {target}")
    if new:
        session.note(
            "next: point DNS at hosts of this environment, and open their ports 80 and 443; "
            "`node domain ls` shows when the certificate is there"
        )
    if any(each.startswith("*") for each in new):
        session.note("a wildcard gets a public certificate only with a DNS provider: see `node dns-provider`")
    if any(not each.startswith("*") for each in new):
        session.note("for containers the name may now lead only to ports 80 and 443: see docs/guides/domains.md")


@command.command(
    "add",
    examples=(
        "node domain add shop/web shop.example.com:8000",
        "node domain add shop/api shop.example.com/api --strip-prefix",
        "node domain add shop/web www.example.com --redirect example.com",
    ),
)
@click.argument("service", shell_complete=complete_names("service"))
@click.argument("domains", nargs=-1, required=True, metavar=f"{DOMAIN}...")
@_domain_options
@wait_options()
@connection_options()
@pass_session
def add(session: ApiSession, /, service: str, domains: tuple[str, ...], **flags: Any) -> None:
    """Publish a service under more domains, or change a domain's port; its containers stay.

    PORT is the port that the containers listen on. If the service exposes or publishes exactly one port, that is the
    default; otherwise the default is 80.
    """
    found = session.find("service", service)
    known, places = found.row.get("domains") or (), set(map(_domain_key, domains))
    wanted = [*(each for each in known if _domain_key(each) not in places), *domains]
    options = _options_body(found.row, places, _read_options(session, **flags))
    for row in session.list("domain"):
        if row["source"] == "label" and row.get("options") and _domain_key(row["url"]) in places:
            session.note(f"warning: {row['url']} loses the options of its labels: {_describe_options(row['options'])}")
    changed = session.client.put(session.path("service", found.id), {"domains": wanted, **options})
    wait_for_domains(session)
    session.printer.one(changed, f"{found.names[0]} has {', '.join(changed['domains'])}")
    announce_domains(session, changed, known)


def _find_domains(session: ApiSession, domains: Sequence[str], verb: str) -> dict[str, Json]:
    """Return the API's JSON for domains, by `_domain_key`. Raises CliError if one is missing or comes from a label."""
    rows = {_domain_key(row["url"]): row for row in session.list("domain")}
    places = dict.fromkeys(map(_domain_key, domains))
    for place in places:
        if place not in rows:
            raise CliError(f"no domain {clean(place[:100])!r}{session.where}", None, "see `node domain ls`")
        if rows[place]["source"] == "api":
            raise CliError(f"{place} leads to Corral's own pages", None, "`node env update NAME --api-domain ''`")
        if rows[place]["source"] == "label":
            try_ = "upgrade its service without that label, or with traefik.enable=false"
            raise CliError(f"{place} cannot be {verb} here", "it comes from a label for Traefik", try_)
    return {place: rows[place] for place in places}


@command.command(
    "update",
    examples=(
        "node domain update shop.example.com/admin --allow 203.0.113.0/24 --user ann",
        "node domain update shop.example.com --rate-limit 600 --log-requests",
    ),
)
@click.argument("domain", metavar="NAME[/PATH]")
@_domain_options
@click.option("--allow-all", is_flag=True, help="Let all addresses in again.")
@click.option("--rm-user", multiple=True, metavar="NAME", help="Remove a user; without users there is no login.")
@wait_options()
@connection_options()
@pass_session
def update(session: ApiSession, /, domain: str, allow_all: bool, rm_user: tuple[str, ...], **flags: Any) -> None:
    """Change the options of a domain; its other options and its containers stay.

    --allow replaces the list of addresses. A limit of 0 or an empty name removes that option.
    """
    ((place, row),) = _find_domains(session, [domain], "changed").items()
    if allow_all and flags["allow"]:
        raise click.UsageError("give either --allow or --allow-all")
    changes = _read_options(session, **flags) | ({"allow": None} if allow_all else {})
    service = session.client.get(path := session.path("service", row["serviceId"]))
    if rm_user:
        old = (service.get("domainOptions") or {}).get(place, {}).get("basicAuth", ())
        users = {each.partition(":")[0]: each for each in old}
        if missing := set(rm_user) - users.keys():
            raise CliError(f"{place} has no user {clean(min(missing))}", None, "see `node domain ls`")
        changes["basicAuth"] = [each for name, each in users.items() if name not in rm_user]
    if not changes:
        raise click.UsageError("nothing to change: give an option such as --allow")
    session.client.put(path, _options_body(service, [place], changes))
    wait_for_domains(session)
    row = session.client.get(session.path("domain", row["id"]))
    session.printer.one(row, f"{place} has {_describe_options(row.get('options')) or 'no options: it is open to all'}")
    paths = [each for each in session.list("domain") if each["name"] == row["name"]] if _is_guarded(row) else []
    if still_open := [each["url"] for each in paths if each["path"] and not _is_guarded(each)]:
        session.note(f"warning: these paths have options of their own, and stay open: {', '.join(still_open)}")


def _is_guarded(row: Json) -> bool:
    return not {"allow", "basicAuth"}.isdisjoint(row.get("options") or ())


def _lifted_without(rows: Sequence[Json], places: Collection[str]) -> str:
    """Name the restrictions that requests no longer meet once the domains at `places` are removed from `rows`."""
    options = {_domain_key(row["url"]).lower(): row.get("options") for row in rows}
    before = with_options(map(parse_domain, options), options)
    after = tuple(each for each in before if each.name + each.path not in map(str.lower, places))
    return ", ".join(lifted_restrictions([(NO_LAUNCH, before)], [(NO_LAUNCH, after)]))


@command.command("rm", examples=("node domain rm shop.example.com", "node domain rm shop.example.com/api"))
@click.argument("domains", nargs=-1, required=True, metavar="NAME[/PATH]...")
@click.option("--yes", "-y", is_flag=True, help="Do not ask if restricted requests fall to an open domain.")
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, domains: tuple[str, ...], yes: bool) -> None:
    """Stop publishing domains; their services stay."""
    rows = _find_domains(session, domains, "removed")
    if lifted := _lifted_without(session.list("domain"), rows):
        session.confirm(f"Another domain will get those requests, without the restriction {lifted}. Go on?", yes=yes)
    for place in rows:
        path = session.path("service", rows[place]["serviceId"])
        session.client.put(
            path, {"domains": [each for each in session.client.get(path)["domains"] if _domain_key(each) != place]}
        )
        session.printer.one(rows[place], f"removed {place}")
    wait_for_domains(session, is_needed=False)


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
