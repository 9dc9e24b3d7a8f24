"""`service`: list, make, scale, start, stop and remove services."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import click

from node.cli.balancer_reloads import wait_for_domains_of
from node.cli.commands.domains import DOMAIN, announce_domains
from node.cli.commands.explain import explain
from node.cli.commands.job_runs import note_next_run, run, runs, schedule_fields, schedule_options
from node.cli.commands.service_links import link, unlink
from node.cli.commands.upgrades import COMMANDS
from node.cli.completing import complete_names, complete_scales, complete_stacks
from node.cli.confirming import confirm, count, warn_of_anonymous_volumes, yes_option
from node.cli.errors import CliError
from node.cli.finding import check_role
from node.cli.inputs import check_name, health_options, launch_config, launch_options, read_health_check, read_pairs
from node.cli.lazy import CliGroup
from node.cli.names import NamedRow, NameNotFound, candidates_of, pick
from node.cli.options import connection_options, list_options, output_options, wait_options
from node.cli.output import Column, age_column, message_of, state_of
from node.cli.session import ApiSession, pass_session
from node.cli.targets import (
    WITHOUT_CONTAINERS,
    external_fields,
    external_targets,
    selector_column,
    selector_fields,
    selector_options,
)
from node.cli.waiting import GLOBAL_LABEL, Goal, count_running, is_global, outcome_verb, wait_for
lazy from node.cli.client import ApiFailure

Json = dict[str, Any]
STOPPED_STATES = frozenset({"inactive", "deactivating", "updating-inactive", "removing"})
"""The states of a service whose containers are not to run."""

VIP_HELP = "Its name answers with a stable address, which leads to its containers."
HINTS = {
    "exec": "exec STACK/NAME COMMAND",
    "logs": "logs STACK/NAME",
    "ps": "container ls --service STACK/NAME",
    "stats": "stats STACK/NAME",
}
"""The command to suggest for each subcommand that users may expect but this group lacks."""


@click.group("service", cls=CliGroup, hints=HINTS, examples=("node service ls", "node service scale web/nginx=3"))
def command() -> None:
    """List, create, scale, upgrade, start, stop and remove services."""


def image_of(row: Json) -> str:
    """Return the image name without `docker:`, or a description for an alias or external service."""
    if row.get("type") == "dnsService":
        return "(alias)"
    if row.get("type") == "externalService":
        return f"(external) {', '.join(external_targets(row))}".strip()
    config = row.get("launchConfig") or row
    return str(config.get("imageUuid") or "").removeprefix("docker:")


def endpoints_of(row: Json) -> str:
    """Return the published ports as comma-separated `address:port` pairs."""
    places = ((end["ipAddress"], end["port"]) for end in row.get("publicEndpoints") or ())
    ends = [f"[{address}]:{port}" if ":" in address else f"{address}:{port}" for address, port in places]
    return ", ".join(dict.fromkeys(ends))


def health_column(rows: Sequence[Json]) -> list[Column]:
    """Return a list with the HEALTH column if any service or container in `rows` has a health check; else no column."""
    if not any(map(_has_health, rows)):
        return []
    return [Column("HEALTH", lambda row: (row.get("healthState") if _has_health(row) else None) or "-", is_state=True)]


def _has_health(row: Json) -> bool:
    """Whether a service or container is checked; that its image has a HEALTHCHECK shows only once it runs."""
    if row["type"] == "externalService":
        return False  # Only load balancers know the result of its check.
    containers = row.get("instances") or () if "launchConfig" in row else (row,)
    return bool((row.get("launchConfig") or row).get("healthCheck")) or any(map(_reports_health, containers))


def _reports_health(row: Json) -> bool:
    return row.get("healthState") is not None


def scale_of(row: Json) -> str:
    """Return a service's number of containers as `running/desired`."""
    if row.get("scale") is None:
        return "-"
    if row.get("schedule"):
        return "scheduled"
    return f"{count_running(row)}/{'hosts' if is_global(row) else row.get('scale')}"


@command.command("ls", examples=("node service ls", "node service ls --format '{{.name}} {{.scale}}'"))
@click.option("--stack", "stack", metavar="STACK", shell_complete=complete_names("stack"), help="Only of this stack.")
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession, stack: str | None) -> None:
    """List the services of the environment; SCALE shows running/wanted containers."""
    stacks = session.list("stack")
    names = {row["id"]: row["name"] for row in stacks}
    rows = session.list("service", include="instances")
    if stack is not None:
        chosen = pick(candidates_of(stacks), stack, "stack", session.where)
        rows = [row for row in rows if row["environmentId"] == chosen.id]
    columns = [
        Column("ID", lambda row: row["id"]),
        Column("NAME", lambda row: f"{names.get(row['environmentId'], '?')}/{row['name']}"),
        Column("STACK", lambda row: names.get(row["environmentId"]), is_extra=True),
        Column("STATE", state_of, is_state=True),
        Column("SCALE", scale_of),
        *health_column(rows),
        Column("IMAGE", image_of),
        *selector_column(rows),
        Column("ENDPOINTS", endpoints_of),
        Column("MESSAGE", message_of, is_whole=True),
        age_column(),
    ]
    session.printer.rows(columns, rows)


def split_name(name: str) -> tuple[str, str]:
    """Split STACK/NAME into its two parts; raise UsageError if it is malformed."""
    stack, slash, service = name.partition("/")
    if not slash:
        raise click.UsageError(f"a service is named STACK/NAME, such as web/nginx, not {name!r}")
    return stack, check_name(service, "service")


def create_in_stack(session: ApiSession, kind: str, name: str, body: Json, *, may_create: bool) -> Json:
    """Create the service that `body` describes in the stack `name`, and return the API's JSON for it.

    `kind` is the resource type: `service`, or `lb` for a load balancer. With `may_create` a missing stack is created
    first, and removed again if the API rejects the service.
    """
    if not may_create or any(row["name"] == name for row in session.list("stack")):
        return session.client.post(session.path(kind), body | {"environmentId": _stack_id(session, name)})
    stack = session.client.post(session.path("stack"), {"name": check_name(name, "stack")})["id"]
    try:
        made = session.client.post(session.path(kind), body | {"environmentId": stack})
    except ApiFailure as error:
        # After a server error the service may exist anyway, and another client may have added one.
        with suppress(CliError):
            if error.status < 500 and not session.client.list(f"{session.path('stack', stack)}/services"):
                session.client.delete(session.path("stack", stack))
        raise
    session.note(f"created stack {name} ({stack})")
    return made


def _stack_id(session: ApiSession, name: str) -> str:
    try:
        return session.find("stack", name).id
    except NameNotFound as error:
        others = [str(error.try_), "add --create-stack to create it"]
        error.try_ = "; or ".join(others if error.has_suggestion else reversed(others))
        raise


@command.command(
    "create",
    examples=(
        "node service create web/nginx nginx:1.30-alpine --scale 2 --port 10086:80",
        "node service create shop/redis redis:alpine --create-stack --env MODE=fast",
        "node service create web/api example/api --scale 3 --health-port 8080 --health-path /ping",
        "node service create shop/web example/shop --domain shop.example.com:8000",
        "node service create ops/agent example/agent --global",
        "node service create shop/report example/report --schedule '30 2 * * *' --timezone Europe/Berlin",
        "node service create shop/workers rancher/none --selector-container role=worker",
    ),
)
@click.argument("name", metavar="STACK/NAME", shell_complete=complete_stacks)
@click.argument("image")
@click.option("--scale", type=click.IntRange(min=0), show_default="1", help="Number of containers.")
@click.option("--global", "everywhere", is_flag=True, help="One container on each host, also on those that join later.")
@click.option("--retain-ip", is_flag=True, help="A container that replaces another on its host gets its address.")
@click.option(
    "--domain",
    "domains",
    multiple=True,
    metavar=DOMAIN,
    help="Publish the service at this domain with HTTPS; PORT is the container's port.",
)
@click.option("--vip", is_flag=True, help=VIP_HELP)
@click.option("--create-stack", is_flag=True, help="Create the stack if it does not exist.")
@click.option("--description", help="Description.")
@selector_options()
@schedule_options()
@launch_options()
@wait_options()
@connection_options(env=False)
@pass_session
def create(
    session: ApiSession,
    /,
    name: str,
    image: str,
    scale: int | None,
    everywhere: bool,
    retain_ip: bool,
    domains: tuple[str, ...],
    vip: bool,
    create_stack: bool,
    description: str | None,
    selector_link: str | None,
    selector_container: str | None,
    schedule: str | None,
    timezone: str | None,
    run_timeout: str | None,
    no_start: bool,
    **launch: Any,
) -> None:
    """Create a service from IMAGE and start it."""
    stack, service = split_name(name)
    if everywhere and scale is not None:
        raise click.UsageError("--global and --scale exclude each other: there is one container on each host")
    config = launch_config(image, **launch)
    if everywhere:
        config["labels"] = {**config.get("labels", {}), GLOBAL_LABEL: "true"}
    body: Json = {"name": service, "scale": 1 if scale is None else scale, "startOnCreate": not no_start}
    body |= {"launchConfig": config} | ({"description": description} if description else {})
    body |= {"retainIp": True} if retain_ip else {}
    body |= {"domains": domains} if domains else {}
    body |= {"assignServiceIpAddress": True} if vip else {}
    body |= selector_fields(selector_link, selector_container) | schedule_fields(schedule, timezone, run_timeout)
    made = create_in_stack(session, "service", stack, body, may_create=create_stack)
    if not no_start and made.get("state") == "inactive" and "activate" in (made.get("actions") or {}):
        # A Rancher server leaves a new service inactive whatever startOnCreate says.
        made = session.act("service", made["id"], "activate")
    wait_for(session, [Goal("service", name, made["id"], is_new=True)])
    wait_for_domains_of(session, [made["id"]])
    session.printer.one(made, f"{made['id']}  {name}")
    announce_domains(session, made)
    note_next_run(session, made)


_LABEL_OPTION = click.option("--label", "-l", "labels", multiple=True, metavar="NAME=VALUE", help="A label.")


def _create_without_containers(session: ApiSession, noun: str, name: str, labels: Sequence[str], fields: Json) -> Json:
    """Create and start a service without containers."""
    stack, service = split_name(name)
    body = {"name": service, "environmentId": session.find("stack", stack).id, "startOnCreate": True, **fields}
    body |= {"launchConfig": {"labels": read_pairs(labels, "--label")}} if labels else {}
    made: Json = session.client.post(session.path(noun), body)
    return made


@command.command(
    "alias",
    examples=(
        "node service alias web/db shop/mysql",
        "node service alias web/all web/a web/b",
        "node service alias web/caches --selector-link tier=cache",
    ),
)
@click.argument("name", metavar="STACK/NAME", shell_complete=complete_stacks)
@click.argument("targets", metavar="[SERVICE]...", nargs=-1, shell_complete=complete_names("service"))
@selector_options(containers=False)
@_LABEL_OPTION
@wait_options()
@connection_options(env=False)
@pass_session
def alias(
    session: ApiSession, name: str, targets: tuple[str, ...], selector_link: str | None, labels: tuple[str, ...]
) -> None:
    """Create a DNS name that resolves to the containers of other services."""
    if not targets and not selector_link:
        raise click.UsageError("name the services that it points to, or give --selector-link")
    links = [{"serviceId": session.find("service", each).id} for each in targets]
    made = _create_without_containers(session, "alias", name, labels, selector_fields(selector_link))
    session.client.post(f"{session.path('service', made['id'])}/?action=setservicelinks", {"serviceLinks": links})
    wait_for(session, [Goal("service", name, made["id"], is_new=True)])
    session.printer.one(made, f"{made['id']}  {name}")


@command.command(
    "external",
    examples=(
        "node service external shop/db db.example.com",
        "node service external shop/legacy 192.0.2.7 192.0.2.8 --health-port 80 --health-path /ping",
    ),
)
@click.argument("name", metavar="STACK/NAME", shell_complete=complete_stacks)
@click.argument("targets", metavar="ADDRESS...|HOSTNAME", nargs=-1, required=True)
@_LABEL_OPTION
@health_options()
@wait_options()
@connection_options(env=False)
@pass_session
def external(
    session: ApiSession, /, name: str, targets: tuple[str, ...], labels: tuple[str, ...], **health: Any
) -> None:
    """Create a DNS name for addresses or a host name outside the cluster.

    Only load balancers use the health check; DNS always returns all addresses.
    """
    check = read_health_check(health["health_port"], health["health_path"], health["health_interval"])
    made = _create_without_containers(session, "external", name, labels, external_fields(targets) | check)
    wait_for(session, [Goal("service", name, made["id"], is_new=True)])
    session.printer.one(made, f"{made['id']}  {name}")


@command.command(
    "inspect", examples=("node service inspect web/nginx", "node service inspect 1s7 --format '{{.scale}}'")
)
@click.argument("service", shell_complete=complete_names("service"))
@output_options()
@connection_options()
@pass_session
def inspect(session: ApiSession, service: str) -> None:
    """Print all fields of a service, as JSON."""
    session.printer.one(session.find("service", service).row)


@command.command(
    "update",
    examples=(
        "node service update shop/api --vip",
        "node service update shop/api --no-vip",
        "node service update shop/web --selector-link tier=db",
        "node service update shop/report --schedule '0 4 * * MON' --run-timeout 3h",
        "node service update shop/legacy --external 192.0.2.7 --external 192.0.2.8",
    ),
)
@click.argument("service", shell_complete=complete_names("service"))
@click.option("--vip/--no-vip", default=None, help=VIP_HELP)
@selector_options()
@schedule_options()
@click.option(
    "--external",
    "targets",
    multiple=True,
    metavar="ADDRESS|HOSTNAME",
    help="Replace the addresses or host name of an external service.",
)
@output_options()
@connection_options()
@pass_session
def update(
    session: ApiSession,
    service: str,
    vip: bool | None,
    selector_link: str | None,
    selector_container: str | None,
    schedule: str | None,
    timezone: str | None,
    run_timeout: str | None,
    targets: tuple[str, ...],
) -> None:
    """Change a service without replacing its containers.

    To remove a selector, give an empty SELECTOR. For another image or other options of the containers, use `node
    service upgrade`.
    """
    fields = selector_fields(selector_link, selector_container) | external_fields(targets)
    fields |= schedule_fields(schedule, timezone, run_timeout)
    if vip is None and not fields:
        raise click.UsageError("give an option, such as --vip; `node service upgrade` changes the containers")
    found = session.find("service", service)
    if missing := [name for name in fields if name not in found.row]:
        raise CliError(f"{found.names[0]} has no {missing[0]}", f"its type is {found.row.get('type')}")
    fields |= {} if vip is None else {"assignServiceIpAddress": vip}
    row = session.client.put(session.path("service", found.id), fields)
    if vip and not row.get("vip"):
        session.note("only a service with containers in the managed network gets a stable address")
    has = f"the stable address {row['vip']}" if row.get("vip") else "no stable address"
    session.printer.one(row, f"updated {found.names[0]}" if vip is None else f"{found.names[0]} has {has}")
    note_next_run(session, row)


def _parse_scales(texts: Sequence[str]) -> list[tuple[str, int]]:
    found: list[tuple[str, int]] = []
    for text in texts:
        name, equals, number = text.rpartition("=")
        if not equals or not name or not number.isascii() or not number.isdigit() or len(number) > 6:
            next_ = texts[len(found) + 1 : len(found) + 2]
            example = f"{text}={next_[0]}" if not equals and next_ and next_[0].isdigit() else "web/nginx=3"
            raise click.UsageError(f"write NAME=NUMBER, such as {example}, not {text!r}")
        found.append((name, int(number)))
    return found


@command.command(
    "scale", examples=("node service scale web/nginx=3", "node service scale web/nginx=2 shop/redis=1 --no-wait")
)
@click.argument("scales", nargs=-1, required=True, metavar="SERVICE=N...", shell_complete=complete_scales)
@yes_option()
@wait_options()
@connection_options()
@pass_session
def scale(session: ApiSession, scales: tuple[str, ...], yes: bool) -> None:
    """Set the number of containers of services.

    Scaling to 0 asks for confirmation if the service's name is abbreviated.
    """
    wanted = _parse_scales(scales)
    found = [(session.find("service", name), number) for name, number in wanted]
    if other := next((each for each, _ in found if each.row.get("scale") is None), None):
        why = f"it is {_size_of(other)}, a name for something else"
        raise CliError(f"{other.names[0]} has no containers of its own", why, "scale the services that it points to")
    if everywhere := next((each for each, _ in found if is_global(each.row)), None):
        name, why = everywhere.names[0], "it is global: it has one container on each host"
        raise CliError(f"the scale of {name} does not count", why, f"`node service stop {name}` stops all of them")
    if none := [each for each, number in found if number == 0]:
        names = [name for name, number in wanted if number == 0]
        verb = "removes all containers of"
        confirm(session, verb, "service", none, names, yes=yes, only_short=True, detail=_size_of)
    for each, number in found:
        session.client.put(session.path("service", each.id), {"scale": number})
    goals = (_goal(each, scale=n, is_stopped=each.row["state"] in STOPPED_STATES) for each, n in found)
    wait_for(session, list({goal.id: goal for goal in goals}.values()))
    for each, number in found:
        session.printer.one(
            {**each.row, "scale": number}, f"{each.names[0]} {outcome_verb(session, 'scaled')} to {number}"
        )


def _goal(each: NamedRow, **expected: Any) -> Goal:
    return Goal("service", each.names[0], each.id, **expected)


def _size_of(service: NamedRow) -> str:
    """Return how many containers a service has."""
    return WITHOUT_CONTAINERS.get(service.row.get("type") or "") or count(service.row.get("scale") or 0, "container")


def _act_on_all(session: ApiSession, found: Sequence[NamedRow], action: str, done: str) -> None:
    for each in found:
        check_role(session, "service", each, action)
        name, state = each.names[0], each.row["state"]
        if action not in (each.row.get("actions") or {}) and (state in STOPPED_STATES) == (action == "activate"):
            try_ = f"wait until that is over, or end it; see `node service inspect {name}`"
            raise CliError(f"{name} cannot be {done} while it is {state}", message_of(each.row) or None, try_)
    for each in found:
        if action in (each.row.get("actions") or {}):
            session.act("service", each.id, action)
        else:
            session.note(f"{each.names[0]} is {each.row['state']}: nothing to do")
    stops = action == "deactivate"
    wait_for(session, [_goal(each, may_exit=stops, is_stopped=stops) for each in found])
    for each in found:
        session.printer.one(each.row, f"{outcome_verb(session, done)} {each.names[0]}")


@command.command("start", examples=("node service start web/nginx", "node service start web/nginx shop/redis"))
@click.argument("services", nargs=-1, required=True, shell_complete=complete_names("service"))
@wait_options()
@connection_options()
@pass_session
def start(session: ApiSession, services: tuple[str, ...]) -> None:
    """Start services that were stopped."""
    _act_on_all(session, session.find_all("service", services), "activate", "started")


@command.command("stop", examples=("node service stop web/nginx", "node service stop web/nginx --no-wait"))
@click.argument("services", nargs=-1, required=True, shell_complete=complete_names("service"))
@yes_option()
@wait_options()
@connection_options()
@pass_session
def stop(session: ApiSession, services: tuple[str, ...], yes: bool) -> None:
    """Stop services; their containers are kept.  Asks if a name is not written in full."""
    found = session.find_all("service", services)
    confirm(session, "stops", "service", found, services, yes=yes, only_short=True, detail=_size_of)
    _act_on_all(session, found, "deactivate", "stopped")


@command.command("rm", examples=("node service rm web/nginx", "node service rm web/nginx shop/redis --yes --no-wait"))
@click.argument("services", nargs=-1, required=True, shell_complete=complete_names("service"))
@yes_option()
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, services: tuple[str, ...], yes: bool) -> None:
    """Remove services with their containers; volumes stay."""
    remove_services(session, session.find_all("service", services), services, yes=yes)


def remove_services(session: ApiSession, found: Sequence[NamedRow], names: Sequence[str], *, yes: bool) -> None:
    """Remove the services `found`, after asking for confirmation unless `yes` is set.

    `names` are the possibly abbreviated names that the user typed for them.
    """
    warn_of_anonymous_volumes(session, (each.row for each in found))
    confirm(session, "removes", "service", found, names, yes=yes, note="Volumes stay.", detail=_size_of)
    for each in found:
        session.client.delete(session.path("service", each.id))
    wait_for(session, [_goal(each, is_removal=True) for each in found])
    for each in found:
        session.printer.one(each.row, f"{outcome_verb(session, 'removed')} {each.names[0]}")


for _each in (explain, link, unlink, run, runs, *COMMANDS):
    command.add_command(_each)
