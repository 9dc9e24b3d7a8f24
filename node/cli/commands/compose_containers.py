"""`compose exec`, `cp` and `down`, with the meaning that they have in Docker Compose."""

import json
import sys
import time
from collections.abc import Iterator, Sequence
from typing import Any

import click

from node.cli.commands.copies import copy_files
from node.cli.commands.execs import command_arguments, run_in_container
from node.cli.commands.volumes import confirm_removal, remove_volumes
from node.cli.compose.deployment import Deployment, choose_services
from node.cli.compose.hosts import drop_unused_copies
from node.cli.compose.jobs import STEADY_SECONDS
from node.cli.compose.loading import load_with_stack
from node.cli.confirming import warn_of_anonymous_volumes
from node.cli.errors import FAILED, CliError
from node.cli.inputs import read_pairs
from node.cli.lazy import CONTEXT_SETTINGS, CliCommand
from node.cli.names import NamedRow, candidates_of
from node.cli.options import connection_options, progress_options
from node.cli.output import clean
from node.cli.session import ApiSession, pass_session
from node.cli.volume_names import list_volumes
from node.compose.beside import relative_volumes
from node.compose.project import named_volumes, service_name
from node.state.rules.affinity import ON_LABEL
from node.state.units import PRIMARY_LAUNCH_CONFIG

LISTING_CACHE_TTL = 1.0
"""Seconds for which the API may repeat a host's list of volumes (node.capabilities.volumes.inventory)."""


@click.command(
    "exec",
    cls=CliCommand,
    context_settings={**CONTEXT_SETTINGS, "allow_interspersed_args": False},
    examples=("node compose exec web sh", "node compose exec -T db psql < dump.sql"),
)
@click.option("--index", type=click.IntRange(min=1), metavar="N", help="Container number; default: the lowest.")
@click.option("--detach", "-d", is_flag=True, help="Leave the command running, and discard its output.")
@click.option("--no-tty", "--no-TTY", "-T", is_flag=True, help="Do not allocate a terminal.")
@click.option("--user", "-u", metavar="USER", help="Run the command as this user.")
@click.option("--workdir", "-w", metavar="PATH", help="Working directory of the command.")
@click.option("--env", "-e", "variables", multiple=True, metavar="NAME=VALUE", help="Environment variable.")
@click.option("--interactive", "--tty", "-i", "-t", is_flag=True, hidden=True, expose_value=False)
@click.argument("service")
@click.argument("words", metavar="COMMAND...", nargs=-1, required=True, type=click.UNPROCESSED)
@connection_options(env=False)
@pass_session
def exec_(
    session: ApiSession, /, service: str, words: tuple[str, ...], index: int | None, no_tty: bool, **given: Any
) -> int:
    """Run COMMAND in a running container of a service, and exit with its code."""
    words = command_arguments(service, words, "compose exec")
    first, is_attached = _find_containers(session, service, index, ("running",))[0], not given["detach"]
    has_tty = is_attached and not no_tty and sys.stdin.isatty() and sys.stdout.isatty()
    variables = read_pairs(given["variables"], "--env", session.variables)
    fields = {"user": given["user"], "workingDir": given["workdir"], "environment": variables or None}
    return run_in_container(
        session, first, words, interactive=is_attached, has_tty=has_tty, attachStdout=is_attached, **fields
    )


def _find_containers(session: ApiSession, service: str, index: int | None, states: Sequence[str]) -> list[NamedRow]:
    """Return a service's containers by number: those in the first of `states` that any has. Raises CliError."""
    project, stack, _ = load_with_stack(session, click.get_current_context().obj, [service])
    [primary] = choose_services(project, [service])
    launch = PRIMARY_LAUNCH_CONFIG if service_name(service) == primary else service_name(service)
    stack.refresh(with_containers=True)
    own = [
        each
        for each in candidates_of(stack.require(primary).get("instances") or ())
        if each.row["labels"].get("io.rancher.service.launch.config") == launch
        and (index is None or each.names[0].endswith(f"_{index}"))
    ]
    for state in states:
        if found := [each for each in own if each.row["state"] == state]:
            return sorted(found, key=lambda each: (len(each.names[0]), each.names[0]))
    number = f" with the number {index}" if index else ""
    raise CliError(f"service {service} has no {' or '.join(states)} container{number}", try_="see `node compose ps`")


@click.command(
    "cp", cls=CliCommand, examples=("node compose cp db:/tmp/dump.sql .", "node compose cp ./site/. web:/srv")
)
@click.option("--index", type=click.IntRange(min=1), metavar="N", help="Only the container with this number.")
@click.argument("source", metavar="[SERVICE:]SOURCE")
@click.argument("destination", metavar="[SERVICE:]DESTINATION")
@connection_options(env=False)
@pass_session
def cp(session: ApiSession, source: str, destination: str, index: int | None) -> None:
    """Copy a file or a folder to all containers of a service, or from its first one.  Paths are as for `node cp`."""
    copy_files(
        session, source, destination, lambda name: _find_containers(session, name, index, ("running", "stopped"))
    )


@click.command("down", cls=CliCommand, examples=("node compose down", "node compose down -v --remove-orphans"))
@click.argument("services", nargs=-1)
@click.option("--volumes", "-v", is_flag=True, help="Also delete the services' volumes, except external ones.")
@click.option("--remove-orphans", is_flag=True, help="Also remove the stack's services that the files lack.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask before volumes are deleted or left behind.")
@click.option("--timeout", "-t", type=int, metavar="SECONDS", help="Has no effect: see stop_grace_period.")
@progress_options("How long to wait while nothing moves", steady=STEADY_SECONDS)
@connection_options(env=False)
@pass_session
def down(
    session: ApiSession,
    services: tuple[str, ...],
    *,
    volumes: bool,
    remove_orphans: bool,
    yes: bool,
    timeout: int | None,
) -> None:
    """Stop and remove services; `up` finds their named volumes again.

    With files of version 1 it only stops them, as rancher-compose does.
    """
    project, stack, report = load_with_stack(session, click.get_current_context().obj, services)
    deployment, names = Deployment(project, stack, report), choose_services(project, services)
    if timeout is not None:
        report.warn("--timeout is ignored: stop_grace_period in the file says how long a container may take")
    if not project.is_legacy:
        known = {name.lower() for name in project.names.values()}
        orphans = [row["name"] for key, row in stack.services.items() if remove_orphans and key not in known]
        # A placeholder has no settings in the files, so `up` could not create it again.
        described = [name for name in names if name in project.services]
        _remove(deployment, [*described, *orphans], with_volumes=volumes, yes=yes)
    elif volumes or remove_orphans:
        raise click.UsageError("`down` only stops files of version 1: `rm` removes services, `node volume rm` a volume")
    else:
        deployment.stop(names)
    if session.settings.json:
        click.echo(json.dumps(stack.rows(names), indent=2))


def _remove(deployment: Deployment, names: Sequence[str], *, with_volumes: bool, yes: bool) -> None:
    """Remove services, and their volumes if wanted. The confirmation comes before any change."""
    stack, session, existing = deployment.stack, deployment.stack.session, deployment.existing(names)
    volumes = list(_deletable_volumes(deployment, names)) if with_volumes else []
    confirm_removal(session, volumes, yes=yes)
    if not with_volumes and any(row.get("anonymousVolumes") for row in stack.rows(existing)):
        warn_of_anonymous_volumes(session, stack.rows(existing))
        session.confirm("The next `up` starts without that data, unlike after `stop`. Go on?", yes=yes)
    host = max((each.launch.labels.get(ON_LABEL, "") for each in stack.configs()), default="")
    deployment.stop([name for name in existing if "deactivate" in stack.require(name)["actions"]])
    deployment.remove(existing)
    drop_unused_copies(deployment.project, stack, deployment.report)
    if host and not stack.services:
        deployment.report.warn(clean(f"The stack is no longer kept on host {host}: give the next `up` --on {host}"))
    if confirmed := {(each.row["hostId"], each.row["externalId"]) for each in volumes}:
        # An anonymous volume gets another id in the API when its container is gone, and listings are cached.
        time.sleep(LISTING_CACHE_TTL if any(each.row["name"] is None for each in volumes) else 0)
        left = [each for each in list_volumes(session) if (each.row["hostId"], each.row["externalId"]) in confirmed]
        if len(remove_volumes(session, left)) < len(left):
            raise click.exceptions.Exit(FAILED)


def _deletable_volumes(deployment: Deployment, names: Sequence[str]) -> Iterator[NamedRow]:
    """Yield the named and anonymous volumes of services, except those that are external or have other users."""
    project, stack = deployment.project, deployment.stack
    stack.refresh(with_containers=True)
    leaving = {each["id"] for row in stack.rows(names) for each in (row, *(row.get("instances") or ()))}
    configs = [each.config for name, each in project.services.items() if name in names]
    mounted = {project.aliases.get(name, name) for name in named_volumes(configs)}
    own = (project.own_volumes & mounted) | relative_volumes(project, configs)
    for each in list_volumes(stack.session):
        users = {user["id"] for user in each.row["usedBy"]}
        name = project.aliases.get(each.row["name"], each.row["name"])
        if each.row["externalId"] and (name in own or (each.row["name"] is None and users & leaving)):
            if users <= leaving:
                yield each
            else:
                deployment.report.warn(clean(f"Volume {each.names[0]} stays: `node volume ls` shows its other users"))
