"""`container`: list, make, inspect, start, stop, restart and remove containers."""

from collections.abc import Sequence
from typing import Any

import click

from node.cli.commands.services import health_column, image_of
from node.cli.completing import complete_names
from node.cli.confirming import confirm, yes_option
from node.cli.crashes import runs_once
from node.cli.errors import CliError, with_program_name
from node.cli.finding import check_role
from node.cli.inputs import check_name, launch_config, launch_options, read_restart
from node.cli.lazy import CliGroup
from node.cli.names import REMOVAL_STATES, AmbiguousName, NamedRow, pick_serving, service_candidates
from node.cli.options import connection_options, list_options, output_options, wait_options
from node.cli.output import Column, age_column, message_of, state_of
from node.cli.session import ApiSession, pass_session
from node.cli.waiting import Goal, outcome_verb, wait_for

Json = dict[str, Any]
SERVICE_LABEL, STACK_LABEL = "io.rancher.stack_service.name", "io.rancher.stack.name"


HINTS = {
    "exec": "exec NAME COMMAND",
    "history": "history NAME",
    "logs": "logs NAME",
    "ps": "container ls",
    "run": "run IMAGE",
    "cp": "cp NAME:PATH PATH",
    "stats": "stats NAME",
    "prune": "docker HOST container prune",
    **{
        name: f"docker HOST {name} NAME"
        for name in ("attach", "commit", "diff", "export", "pause", "port", "top", "unpause", "wait")
    },
}
"""The command to suggest for each Docker subcommand that this group lacks."""


@click.group(
    "container", cls=CliGroup, hints=HINTS, examples=("node container ls", "node container restart web_nginx_1")
)
def command() -> None:
    """List, create, start, stop and remove containers."""


@command.command(
    "ls", examples=("node container ls", "node container ls --service web/nginx --filter state=running -q")
)
@click.option("--service", metavar="SERVICE", shell_complete=complete_names("service"), help="Only of this service.")
@click.option("--all", "-a", is_flag=True, expose_value=False, help="No effect: stopped containers are always listed.")
@list_options()
@connection_options()
@pass_session
def ls(session: ApiSession, service: str | None) -> None:
    """List the containers of the environment, also those that do not run."""
    rows = session.list("container")
    if service is not None:
        found = session.find("service", service)
        own = session.client.list(f"{session.path('service', found.id)}/instances")
        ids = {row["id"] for row in own}
        rows = [row for row in rows if row["id"] in ids]
    print_containers(session, rows)


def print_containers(session: ApiSession, rows: Sequence[Json]) -> None:
    """Print a list of containers with their hosts."""
    hosts = {row["id"]: row for row in session.list("host")}
    columns = [
        Column("ID", lambda row: row["id"]),
        Column("NAME", lambda row: row["name"]),
        Column("SERVICE", lambda row: _label(row, SERVICE_LABEL), is_extra=True),
        Column("STACK", lambda row: _label(row, STACK_LABEL), is_extra=True),
        Column("STATE", state_of, is_state=True),
        *health_column(rows),
        Column("IMAGE", image_of),
        Column("HOST", lambda row: hosts.get(row.get("hostId"), {}).get("name") or row.get("hostId")),
        Column("ADDRESS", lambda row: row.get("primaryIpAddress")),
        Column("PORTS", lambda row: ", ".join(row.get("ports") or ())),
        Column("MESSAGE", message_of, is_whole=True),
        age_column(),
    ]
    session.printer.rows(columns, rows)


@command.command(
    "create",
    examples=(
        "node container create box alpine:3 sleep 1d",
        "node container create web nginx:1.30-alpine --port 8081:80 --host h2 --restart always",
    ),
)
@click.argument("name")
@click.argument("image")
@click.option("--host", metavar="HOST", shell_complete=complete_names("host"), help="Host to run the container on.")
@click.option(
    "--restart",
    metavar="POLICY",
    help="Restart policy, also for reboots: no (default), on-failure[:N], always or unless-stopped.",
)
@launch_options()
@wait_options()
@connection_options(env=False)
@pass_session
def create(
    session: ApiSession, /, name: str, image: str, host: str | None, restart: str | None, no_start: bool, **launch: Any
) -> None:
    """Create a container from IMAGE that belongs to no service."""
    body = {"name": check_name(name, "container"), "startOnCreate": not no_start, **launch_config(image, **launch)}
    check_name_unused(session, name)
    if restart is not None:
        body["restartPolicy"] = read_restart(restart)
    if host is not None:
        body["requestedHostId"] = session.find("host", host).id
    made = session.client.post(session.path("container"), body)
    wait_for(session, [Goal("container", name, made["id"], is_new=True)])
    session.printer.one(made, f"{made['id']}  {name}")


def check_name_unused(session: ApiSession, name: str) -> None:
    """Raise CliError if the container name is taken, as Docker does.

    The API allows duplicates, for Rancher's clients.
    """
    alike = [row for row in session.list("container") if str(row.get("name")).lower() == name.lower()]
    if found := [row["id"] for row in alike if row.get("state") not in REMOVAL_STATES]:
        raise CliError(
            f"there is a container {name} already",
            f"its id is {found[0]}",
            f"take another name, or first `node container rm {name}`",
        )


@command.command(
    "inspect", examples=("node container inspect web_nginx_1", "node container inspect 1i5 --format '{{.state}}'")
)
@click.argument("container", shell_complete=complete_names("container"))
@output_options()
@connection_options()
@pass_session
def inspect(session: ApiSession, container: str) -> None:
    """Print all fields of a container, as JSON."""
    try:
        found = session.find("container", container)
    except AmbiguousName as explained:
        try:
            found = pick_serving(session.candidates("container"), container, session.where)
        except AmbiguousName:
            raise explained from None  # It names the command for a stack or service of that name.
    session.printer.one(found.row)


def _label(row: Json, name: str) -> object:
    return (row.get("labels") or {}).get(name)


def _service_of(session: ApiSession, container: NamedRow) -> str | None:
    """Return the full name of the active service that keeps this container running."""
    labels = container.row.get("labels") or {}
    if SERVICE_LABEL not in labels:
        return None
    rows = session.client.list(f"{session.path('container', container.id)}/services")
    found = service_candidates(rows, session.list("stack"))
    return next((each.names[0] for each in found if each.row["state"] == "active"), None)


def _act(session: ApiSession, containers: Sequence[str], action: str, done: str) -> Sequence[NamedRow]:
    found = session.find_all("container", containers)
    for each in found:
        check_role(session, "container", each, action)
        # Like Docker, `restart` also starts what does not run.
        offered = [name for name in (action, "start") if name in (each.row.get("actions") or {})]
        if action in offered or (action == "restart" and offered):
            session.act("container", each.id, offered[0])
        else:
            session.note(f"{each.names[0]} is {each.row['state']}: nothing to do")
    wait_for(
        session, [Goal("container", each.names[0], each.id, may_exit=action in ("stop", "kill")) for each in found]
    )
    for each in found:
        session.printer.one(each.row, f"{outcome_verb(session, done)} {each.names[0]}")
    return found


@command.command("start", examples=("node container start box", "node container start box web --no-wait"))
@click.argument("containers", nargs=-1, required=True, shell_complete=complete_names("container"))
@wait_options()
@connection_options()
@pass_session
def start(session: ApiSession, containers: tuple[str, ...]) -> None:
    """Start containers that were stopped."""
    _act(session, containers, "start", "started")


@command.command("stop", examples=("node container stop box", "node container stop box web --no-wait"))
@click.argument("containers", nargs=-1, required=True, shell_complete=complete_names("container"))
@wait_options()
@connection_options()
@pass_session
def stop(session: ApiSession, containers: tuple[str, ...]) -> None:
    """Stop containers.

    A container that belongs to a service is started again by that service, unless it is a run-once job.
    """
    _note_services(session, _act(session, containers, "stop", "stopped"))


@command.command("kill", examples=("node container kill box", "node container kill web_nginx_1 --no-wait"))
@click.argument("containers", nargs=-1, required=True, shell_complete=complete_names("container"))
@wait_options()
@connection_options()
@pass_session
def kill(session: ApiSession, containers: tuple[str, ...]) -> None:
    """Kill containers and their sidekicks (sidecars) at once; unsaved data is lost.

    This also works on containers that are already stopping.
    """
    _note_services(session, _act(session, containers, "kill", "killed"))


def _note_services(session: ApiSession, stopped: Sequence[NamedRow]) -> None:
    for each in stopped:
        if not runs_once(each.row) and (service := _service_of(session, each)) is not None:
            session.note(
                f"{each.names[0]} belongs to {service}, which starts it again: to stop it, use "
                + with_program_name(f"`node service stop {service}` or `node service scale {service}=NUMBER`")
            )


@command.command("restart", examples=("node container restart box", "node container restart web_nginx_1 web_nginx_2"))
@click.argument("containers", nargs=-1, required=True, shell_complete=complete_names("container"))
@wait_options()
@connection_options()
@pass_session
def restart(session: ApiSession, containers: tuple[str, ...]) -> None:
    """Stop and start containers; those that do not run are started."""
    _act(session, containers, "restart", "restarted")


@command.command("rm", examples=("node container rm box", "node container rm box web --yes --no-wait"))
@click.argument("containers", nargs=-1, required=True, shell_complete=complete_names("container"))
@yes_option("--force", "-f")
@wait_options()
@connection_options()
@pass_session
def rm(session: ApiSession, containers: tuple[str, ...], yes: bool) -> None:
    """Stop and remove containers; a service replaces any container that it loses."""
    found = session.find_all("container", containers)
    # Removing one stopped container by its full name is unlikely to be a mistake.
    is_low_risk = len(found) == 1 and found[0].row["state"] == "stopped"
    confirm(
        session,
        "removes",
        "container",
        found,
        containers,
        yes=yes,
        only_short=is_low_risk,
        note="Volumes stay, other files in them are lost.",
        detail=lambda each: str(each.row["state"]),
    )
    services = {each.id: _service_of(session, each) for each in found}
    for each in found:
        session.client.delete(session.path("container", each.id))
    wait_for(session, [Goal("container", each.names[0], each.id, is_removal=True) for each in found])
    for each in found:
        session.printer.one(each.row, f"{outcome_verb(session, 'removed')} {each.names[0]}")
        if (service := services[each.id]) is not None:
            less = with_program_name(f"`node service scale {service}=NUMBER`")
            session.note(f"{service} replaces {each.names[0]}: to have fewer containers, use {less}")
