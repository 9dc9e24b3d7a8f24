"""`lb`: make, list, change and remove load balancers.  They are services: `service` stops, starts and restarts them."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import click

from node.cli.balancer_reloads import wait_for_reload
from node.cli.commands import services
from node.cli.commands.upgrades import call_action, fail_if_rolled_back
from node.cli.completing import complete_names, complete_stacks
from node.cli.confirming import yes_option
from node.cli.errors import CliError
from node.cli.inputs import check_image, read_pairs
from node.cli.lazy import CliGroup
from node.cli.names import NamedRow
from node.cli.options import connection_options, list_options, output_options, wait_options
from node.cli.output import Column, age_column, message_of, state_of
from node.cli.port_rules import RULE, listener_port, listener_text, port_entries, read_listener, read_rule, rule_text
from node.cli.session import ApiSession, pass_session
from node.cli.waiting import GLOBAL_LABEL, Goal, is_global, open_upgrade, outcome_verb, wait_for

Json = dict[str, Any]

_COOKIE = {"cookie": "corral-lb", "mode": "insert", "indirect": True, "nocache": True}
_ROLL_BACK_AFTER_MS = 300_000
"""Enough to pull an image."""
_HINTS = {name: f"service {name} STACK/NAME" for name in ("start", "stop", "restart", "rollback", "finish")}


@click.group(
    "lb",
    cls=CliGroup,
    hints={**_HINTS, "logs": "logs STACK/NAME", "scale": "lb update STACK/NAME --scale N"},
    examples=("node lb create shop/lb --rule 80=shop/web:8000", "node lb ls"),
)
def command() -> None:
    """Create, list, change and remove load balancers."""


def _shared_options[F: Callable[..., Any]](func: F) -> F:
    """The options of `create` and `update`."""
    certificates = "A certificate for https and tls; the first is for clients that name none of them."
    custom = "A line for this section of HAProxy's configuration; '' for none."
    for option in (
        click.option("--haproxy-defaults", multiple=True, metavar="LINE", help=custom),
        click.option("--haproxy-global", multiple=True, metavar="LINE", help=custom),
        click.option("--image", help="An image with haproxy in its name; default: the setting lb.image."),
        click.option("--scale", type=click.IntRange(min=0), help="Number of containers."),
        click.option(
            "--sticky/--no-sticky", default=None, help="Sticky sessions: a cookie keeps a client on one container."
        ),
        click.option("--internal/--public", default=None, help="Whether only containers reach these rules' ports."),
        click.option(
            "--cert",
            "certs",
            multiple=True,
            metavar="NAME",
            shell_complete=complete_names("certificate"),
            help=certificates,
        ),
        click.option("--rule", "rules", multiple=True, metavar=RULE, help="Routing rule from a listener to a service."),
    ):
        func = option(func)
    return func


def _read_rules(session: ApiSession, texts: Sequence[str]) -> list[Json]:
    return [read_rule(text, lambda name: session.find("service", name).id) for text in texts]


def _certificates(session: ApiSession, names: Sequence[str]) -> Json:
    ids = [each.id for each in session.find_all("certificate", names)] if names else []
    return {"defaultCertificateId": ids[0] if ids else None, "certificateIds": ids[1:]}


def _config(old: Json, options: Mapping[str, Any]) -> Json:
    """Return `loadBalancerConfig` with the cookie and the custom lines of the options."""
    config = dict(old)
    if options["sticky"] is not None:
        policy = old.get("lbCookieStickinessPolicy") or _COOKIE
        config["lbCookieStickinessPolicy"] = policy if options["sticky"] else None
    for section in ("global", "defaults"):
        if lines := options[f"haproxy_{section}"]:
            config["haproxyConfig"] = {**(config.get("haproxyConfig") or {}), section: "\n".join(lines)}
    return config


def _check_has_certificate(balancer: Json) -> None:
    secure = next((each for each in balancer["portRules"] if each["protocol"] in ("https", "tls")), None)
    if secure is not None and not (balancer["defaultCertificateId"] or balancer["certificateIds"]):
        try_ = "store one with `node certificate add` and name it with --cert; or give the service a --domain instead"
        raise CliError(f"{listener_text(secure)} needs a certificate", None, try_)


def _image(image: str | None) -> Json:
    if image is None:
        return {}
    check_image(image)
    if "haproxy" not in image.rpartition("/")[2].partition(":")[0]:
        raise CliError(f"{image} is no image of HAProxy by its name", None, f"`node setting set lb.image {image}`")
    return {"imageUuid": f"docker:{image}"}


@command.command(
    "create",
    examples=(
        "node lb create shop/lb --rule 80=shop/web:8000 --global",
        "node lb create shop/lb --rule https://shop.example.com/api=shop/api:8000 --rule 443=shop/web --cert shop",
        "node lb create shop/db --rule tcp://:5432=shop/postgres --internal --scale 2",
        "node lb create shop/lb --rule '*.example.com=@tier=web:8000,priority=1' --sticky",
    ),
)
@click.argument("name", metavar="STACK/NAME", shell_complete=complete_stacks)
@_shared_options
@click.option("--global", "everywhere", is_flag=True, help="One container on each host, also on those that join later.")
@click.option(
    "--label", "-l", "labels", multiple=True, metavar="NAME=VALUE", help="A label, such as a scheduling rule."
)
@click.option("--create-stack", is_flag=True, help="Create the stack if it does not exist.")
@wait_options()
@connection_options()
@pass_session
def create(session: ApiSession, /, name: str, everywhere: bool, create_stack: bool, **option_values: Any) -> None:
    """Create a load balancer and start it.  Its hosts publish the ports of its rules, unless it is --internal.

    \b
    LISTENER  [http|https|tcp|tls://][HOST][:PORT][/PATH], or a port alone
    TARGET    STACK/SERVICE[:PORT] or @SELECTOR[:PORT], perhaps followed by
              ,priority=N and ,send-proxy (the PROXY protocol)

    The target's port is 80 for http and https, else that of the listener.  The most specific rule wins.
    """
    stack, service = services.split_name(name)
    if everywhere and option_values["scale"] is not None:
        raise click.UsageError("--global and --scale exclude each other: there is one container on each host")
    rules = _read_rules(session, option_values["rules"])
    labels = read_pairs(option_values["labels"], "--label") | ({GLOBAL_LABEL: "true"} if everywhere else {})
    ports = [] if option_values["internal"] else list(port_entries(rules).values())
    body = {
        "name": service,
        "scale": option_values["scale"],
        "startOnCreate": True,
        "launchConfig": {"labels": labels, "ports": ports, **_image(option_values["image"])},
        "portRules": rules,
        "loadBalancerConfig": _config({}, option_values),
        **_certificates(session, option_values["certs"]),
    }
    _check_has_certificate(body)
    made = services.create_in_stack(session, "lb", stack, body, may_create=create_stack)
    wait_for(session, [Goal("service", name, made["id"], is_new=True)])
    session.printer.one(made, f"{made['id']}  {name}")


@command.command(
    "update",
    examples=(
        "node lb update shop/lb --rule shop.example.com/api=shop/api:8000",
        "node lb update shop/lb --rm-rule shop.example.com/api --scale 3",
        "node lb update shop/lb --rule 443=shop/web:8000 --cert shop --cert blog",
        "node lb update shop/lb --haproxy-defaults 'log global' --haproxy-defaults 'option httplog'",
        "node lb update shop/lb --image haproxy:3.2",
    ),
)
@click.argument("balancer", shell_complete=complete_names("lb"))
@_shared_options
@click.option("--rm-rule", "dropped", multiple=True, metavar="LISTENER", help="Remove the rules of this listener.")
@click.option("--no-cert", is_flag=True, help="Remove all certificates from the balancer.")
@wait_options()
@connection_options()
@pass_session
def update(session: ApiSession, /, balancer: str, **option_values: Any) -> None:
    """Change a load balancer; `node lb create --help` explains rules.

    --rule replaces the rules with the same listener, and --cert replaces all certificates. --haproxy-global and
    --haproxy-defaults replace the custom lines of their section; the command fails if HAProxy refuses them.

    Containers are replaced, one by one, only for another image or other public ports. A new port is public, unless the
    balancer has only internal ports.
    """
    found = session.find("lb", balancer)
    old, name, given = found.row, found.names[0], _read_rules(session, option_values["rules"])
    if option_values["internal"] is not None and not given:
        raise click.UsageError("--internal and --public are about the ports of rules: name these with --rule")
    body = _changes(session, found, given, option_values)
    launch = _image(option_values["image"])
    ports = _ports_after(session, old, (old | body)["portRules"], given, option_values["internal"])
    launch |= {} if ports == (old["launchConfig"].get("ports") or []) else {"ports": ports}
    if not body and not launch:
        raise click.UsageError("nothing to change: give an option such as --rule")
    if launch and open_upgrade(old):
        try_ = f"`node service finish {name}` or `node service rollback {name}`, then try again"
        raise CliError(f"{name} needs new containers for this", f"it is {old['state']}", try_)
    session.client.put(session.path("lb", found.id), body)
    if launch:
        _replace_containers(session, found, launch)
    wait_for(session, [Goal("service", name, found.id)])
    wait_for_reload(session, found.id)
    session.printer.one(session.client.get(session.path("lb", found.id)), f"{outcome_verb(session, 'updated')} {name}")


def _changes(session: ApiSession, found: NamedRow, given: list[Json], options: Mapping[str, Any]) -> Json:
    """Return the fields that change without new containers."""
    old, body = found.row, dict[str, Any]()
    has_old = old["defaultCertificateId"] or old["certificateIds"]  # Release 0.4 accepted them for any balancer.
    if old["builtIn"] and (given or options["dropped"] or options["certs"] or (options["no_cert"] and not has_old)):
        try_ = "`node domain add`, `node domain rm`, or `node domain update NAME --cert CERTIFICATE`"
        raise CliError(f"{found.names[0]} takes its rules and certificates from domains", None, try_)
    if given or options["dropped"]:
        known = [listener_text(each) for each in old["portRules"]]
        dropped = {listener_text(read_listener(text.partition("=")[0])) for text in options["dropped"]}
        if missing := sorted(dropped.difference(known)):
            raise CliError(f"{found.names[0]} has no rule for {missing[0]}", None, "see `node lb ls`")
        dropped.update(map(listener_text, given))
        body["portRules"] = [each for each in old["portRules"] if listener_text(each) not in dropped] + given
    if options["certs"] or options["no_cert"]:
        body |= _certificates(session, options["certs"])
    if body:
        _check_has_certificate({**old, **body})
    if _config({}, options):
        body["loadBalancerConfig"] = _config(old["loadBalancerConfig"] or {}, options)
    if options["scale"] is not None:
        if is_global(old):
            raise CliError(f"the scale of {found.names[0]} does not count", "it has one container on each host")
        body["scale"] = options["scale"]
    return body


def _ports_after(
    session: ApiSession, old: Json, rules: list[Json], given: list[Json], internal: bool | None
) -> list[str]:
    """Return `ports` with those of the `given` rules, and without those whose last rule goes."""
    ports: list[str] = old["launchConfig"].get("ports") or []
    before, wanted = port_entries(old["portRules"]).keys(), port_entries(given)
    closed = before - port_entries(rules).keys()
    if closed and session.client.list(f"{session.path('lb', old['id'])}/consumedservices"):
        closed = set()  # Links use all listeners.
    if internal:
        return [text for text in ports if listener_port(text) not in {*closed, *wanted}]
    new = wanted.keys() - map(listener_port, ports)
    inside = {*before, *map(listener_port, old["launchConfig"].get("expose") or ())}
    hidden = set() if internal is False else new & inside if ports or not inside else new
    for port in sorted(hidden):
        session.note(f"port {port} is internal: only containers reach it; --public publishes it")
    return [text for text in ports if listener_port(text) not in closed] + [
        wanted[each] for each in sorted(new - hidden)
    ]


def _replace_containers(session: ApiSession, found: NamedRow, changes: Json) -> None:
    """Upgrade a balancer, and finish that if the command waits."""
    name, old = found.names[0], found.row
    session.note(f"{name} gets new containers: each of its hosts pauses for a moment")
    strategy = {"launchConfig": {**old["launchConfig"], **changes}, "rollbackAfterMillis": _ROLL_BACK_AFTER_MS}
    strategy |= {} if "imageUuid" in changes else {"digestsOfVersion": old["launchVersion"]}
    call_action(session, found, "upgrade", {"inServiceStrategy": strategy})
    if old["state"] in services.STOPPED_STATES:
        return
    if not session.settings.wait:
        session.note(f"next: `node service finish {name}` removes the old containers")
        return
    wait_for(session, [Goal("service", name, found.id, auto_rollback=True)])
    fail_if_rolled_back(session, found)
    call_action(session, found, "finishupgrade")


def _rules_of(row: Json, names: Mapping[str, str]) -> str:
    """Return a balancer's rules, then the services that it is linked to."""
    if row["builtIn"]:
        return "(domains)"
    linked = (f"link:{names.get(each['id'], each['id'])}" for each in row.get("consumedservices") or ())
    return " ".join((*(rule_text(each, names) for each in row["portRules"]), *linked))


def _with_status(session: ApiSession, row: Json) -> Json:
    return {**row, "status": session.client.get(f"{session.path('lb', row['id'])}/status")}


def _count(row: Json, name: str) -> object:
    return row["status"][name] if row["status"]["answered"] else None


def _targets_up(row: Json) -> str | None:
    states = [each["state"] for each in row["status"]["targets"] if each["state"] != "draining"]
    return f"{states.count('up')}/{len(states)}" if row["status"]["answered"] else None


def _message(row: Json, names: Mapping[str, str]) -> str:
    """Return a balancer's message, and which services have targets that are down."""
    down = (each for each in row["status"]["targets"] if each["state"] == "down")
    places = sorted({f"{names.get(each['serviceId'], '?')}:{each['target'].rpartition(':')[2]}" for each in down})
    return "; ".join(filter(None, (message_of(row), f"targets are down: {', '.join(places)}" if places else "")))


@command.command("ls", examples=("node lb ls", "node lb ls --format '{{.name}} {{.scale}}'"))
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession) -> None:
    """List the load balancers of the environment with their rules.

    SCALE shows running/wanted containers, and TARGETS shows up/all backends. REQUESTS and ERRORS (5xx) count since the
    last change of rules or certificates.
    """
    names = {each.id: each.names[0] for each in session.candidates("service")}
    columns = [
        Column("ID", lambda row: row["id"]),
        Column("NAME", lambda row: names.get(row["id"], row["name"])),
        Column("STATE", state_of, is_state=True),
        Column("SCALE", services.scale_of),
        Column("TARGETS", _targets_up),
        Column("REQUESTS", lambda row: _count(row, "requests"), is_wide=True),
        Column("ERRORS", lambda row: _count(row, "errors"), is_wide=True),
        Column("RULES", lambda row: _rules_of(row, names), is_whole=True),
        Column("ENDPOINTS", services.endpoints_of),
        Column("IMAGE", services.image_of, is_extra=True),
        Column("MESSAGE", lambda row: _message(row, names), is_whole=True),
        age_column(),
    ]
    rows = session.list("lb", include="consumedservices")
    session.printer.rows(columns, [_with_status(session, row) for row in rows])


@command.command("inspect", examples=("node lb inspect shop/lb", "node lb inspect shop/lb --format '{{.portRules}}'"))
@click.argument("balancer", shell_complete=complete_names("lb"))
@output_options()
@connection_options()
@pass_session
def inspect(session: ApiSession, balancer: str) -> None:
    """Print all fields of a load balancer, as JSON; `status` has its counters and the state of each target."""
    session.printer.one(_with_status(session, session.find("lb", balancer).row))


@command.command("rm", examples=("node lb rm shop/lb", "node lb rm shop/lb --yes --no-wait"))
@click.argument("balancers", nargs=-1, required=True, shell_complete=complete_names("lb"))
@yes_option()
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, balancers: tuple[str, ...], yes: bool) -> None:
    """Remove load balancers with their containers; their targets and certificates stay."""
    services.remove_services(session, session.find_all("lb", balancers), balancers, yes=yes)
