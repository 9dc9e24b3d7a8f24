"""`compose`: deploy and manage a stack from compose files.

It has the commands and options of rancher-compose, and adds others such as `ps`, `config` and `diff`.
"""

import json
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

import click
import msgspec

from node.cli.commands.compose_containers import cp, down, exec_
from node.cli.commands.containers import print_containers
from node.cli.commands.logs import filter_options, parse_tail, print_logs, read_filters
from node.cli.commands.runs import run_container, run_options
from node.cli.compose.adopting import find_adoptable, take_over
from node.cli.compose.applying import Planned, create_missing, plan
from node.cli.compose.building import BuildPolicy, resolve_built_images
from node.cli.compose.deployment import Deployment, choose_services, clamp_interval
from node.cli.compose.files import FileOptions, check_stack_variables, load_project
from node.cli.compose.hosts import KEEP_PINNING, HostPinning, adapt_to_cluster, check_files_arrived, drop_unused_copies
from node.cli.compose.jobs import STEADY_SECONDS
from node.cli.compose.loading import load_with_stack
from node.cli.compose.one_offs import one_off_body, prepare_run
from node.cli.compose.renaming import check_no_path_has_moved, offer_rename
from node.cli.compose.report import Report, render_planned
from node.cli.compose.revisions import with_revisions
from node.cli.compose.rows import config_of, has_containers
from node.cli.compose.scaling import read_scales, with_scales
from node.cli.confirming import abandon_option, warn_of_anonymous_volumes
from node.cli.errors import FAILED, USAGE, CliError
from node.cli.finding import Selection
from node.cli.inputs import read_pairs
from node.cli.lazy import CONTEXT_SETTINGS, CliGroup
from node.cli.names import REMOVED_STATES, candidates_of
from node.cli.options import connection_options, list_options, progress_options
from node.cli.output import clean
from node.cli.releasing import describe_release, restore_release, rolls_back_by_release
from node.cli.session import ApiSession, is_coloured, pass_session
from node.compose.plan import PlanEntry, PlanOptions, chosen_services
from node.compose.sharing import with_shared_volumes
from node.compose.syntax import render_yaml
from node.compose.write import merged_config
from node.config import VERSION
from node.state.rules.configs import MAX_SCALE

HINTS = {
    "images": "image ls",
    "port": "compose ps",
    "ls": "stack ls",
    "kill": "compose stop",
    "top": "stats STACK/SERVICE",
    "events": "events",
}
"""The command to suggest for each Docker Compose subcommand that does not exist here."""
LOG_LINES = 100
"""Default number of past log lines that are shown per container."""
_MARKS = {"+": "green", "-": "red", "~": "yellow"}


def _shared_options[F: Callable[..., Any]](func: F) -> F:
    return progress_options("How long to wait while nothing moves", steady=STEADY_SECONDS)(
        connection_options(env=False)(func)
    )


def _batch_options[F: Callable[..., Any]](batch_size: int | None, milliseconds: int | None) -> Callable[[F], F]:
    """Add --batch-size and --interval with these defaults; None leaves the value to the compose files."""
    size = click.option(
        "--batch-size",
        type=click.IntRange(1, MAX_SCALE),
        metavar="N",
        default=batch_size,
        help=f"Containers at a time; default: {batch_size or 'as in the files'}.",
    )
    pause = click.option(
        "--interval",
        type=click.IntRange(min=0),
        metavar="MS",
        default=milliseconds,
        help=f"Milliseconds between batches; default: {milliseconds or 'as in the files, or 1000'}.",
    )
    return lambda func: size(pause(func))


_services = click.argument("services", nargs=-1)
_detach = click.option(
    "--detach", "--wait", "-d", is_flag=True, help="Return when the services run, and do not follow their logs."
)


@click.group(
    "compose",
    cls=CliGroup,
    hints=HINTS,
    examples=(
        "node compose up -d",
        "node compose -p shop -f compose.yaml -f production.yaml diff",
        "node compose up -d --build",
        "node compose up -d --rollback",
    ),
)
@click.option(
    "--file", "-f", "files", multiple=True, metavar="FILE|-", help="Compose file; later files override earlier ones."
)
@click.option(
    "--project-name", "-p", metavar="STACK", help="Stack name; default: `name` in the file, or the folder's name."
)
@click.option(
    "--rancher-file", "-r", metavar="FILE", help="Rancher file; default: rancher-compose.yml beside the compose file."
)
@click.option(
    "--env-file", "-e", "env_files", multiple=True, metavar="FILE", help="File with variables; default: .env."
)
@click.option("--trust-stack-variables", is_flag=True, help="Deploy with the variables that the stack has stored.")
@click.option("--profile", "profiles", multiple=True, metavar="NAME", help="Enable the services of this profile.")
@click.option("--verbose", "--debug", is_flag=True, help="Print debug output.")
@click.version_option(VERSION, "--version", "-v", message="Corral %(version)s")
@_shared_options
@click.pass_context
def command(ctx: click.Context, /, **options: Any) -> None:
    """Run the services of compose files as a stack.

    Reads docker-compose.yml or compose.yaml of any version, and rancher-compose.yml.  Commands concern all services of
    the files, or those that are named.
    """
    ctx.obj = FileOptions(**options)


def _load_deployment(
    session: ApiSession,
    named: Sequence[str],
    *,
    warns: bool = False,
    deploys: bool = False,
    where: HostPinning = KEEP_PINNING,
    releases: bool = False,
    upgrades: bool = False,
    creates: bool = False,
) -> Deployment:
    """Read the files and look the stack up; only commands that use the settings of services print warnings.

    A command `deploys` if it sends those settings to the cluster. It `upgrades` if changed services get new
    containers, and `releases` if that is so except with files of version 1. It `creates` if it makes a missing stack.
    """
    options: FileOptions = click.get_current_context().obj
    project, stack, report = load_with_stack(session, options, named)
    if creates and offer_rename(project, stack, report, only_warns=not deploys):
        project, stack, report = load_with_stack(session, options, named)
    if project.from_stack:
        report.info(f"Variables from stack {project.name} in the cluster: {', '.join(project.from_stack)}")
    if deploys:
        check_stack_variables(options, project)
    for name in project.services:
        report.debug(f"[0/0] [{name}]: Adding")
    for warning in project.warnings if warns else ():
        report.warn(warning)
    if warns:
        is_from_git = options.input_digests is not None
        project = adapt_to_cluster(project, stack, report, where, uploads=deploys, is_from_git=is_from_git)
        project = with_revisions(
            with_shared_volumes(project), stack, is_release=upgrades or (releases and not project.is_legacy)
        )
    return Deployment(project, stack, report, options.input_digests)


def _finish(deployment: Deployment, names: Sequence[str], *, follows: bool = False) -> None:
    """Print the services for --json, or follow their logs."""
    if deployment.stack.session.settings.json:
        click.echo(json.dumps(deployment.stack.rows(names), indent=2))
    elif follows:
        _print_logs(deployment, names, LOG_LINES, follow=True)


def _warn_of_unapplied(deployment: Deployment, entries: Sequence[PlanEntry], *flags: str) -> None:
    """Warn of services that still differ from the files. This comes last, where it is not overlooked."""
    if names := [each.name for each in entries if each.warning]:
        options: FileOptions = click.get_current_context().obj
        again = options.command("up", "-d", *["--upgrade"] * deployment.project.is_legacy, *flags, *names)
        deployment.report.warn(
            f"The changes of {', '.join(names)} are not applied: `diff` shows them, `{again}` applies them"
        )


def _print_logs(
    deployment: Deployment,
    names: Sequence[str],
    lines: int | None,
    *,
    follow: bool,
    timestamps: bool = False,
    **more: Any,
) -> None:
    services = candidates_of(row for row in deployment.stack.rows(names) if has_containers(row))
    body = {"follow": follow, "lines": lines, **more}
    print_logs(deployment.stack.session, Selection((), tuple(services)), body, prefixed=True, timestamps=timestamps)


def _print_plan(session: ApiSession, entries: Sequence[PlanEntry], empty_message: str) -> bool:
    """Print the entries that change or differ, and return whether there are any."""
    shown = [each for each in entries if each.steps or each.differences]
    colour = is_coloured(sys.stdout, session.settings, session.variables)
    if session.settings.json:
        keys = ("kind", "name", "steps", "differences", "warning", "note", "remarks")
        rows = [{key: getattr(each, key) for key in keys} | {"steps": list(each.steps)} for each in shown]
        click.echo(json.dumps(msgspec.to_builtins(rows), indent=2))
        return bool(shown)
    if not shown:
        session.note(empty_message)
    for each in shown:
        mark = "+" if "create" in each.steps else "-" if "remove" in each.steps else "~"
        steps = ", ".join([*each.steps, *(["out of sync without --upgrade"] if each.warning else [])])
        click.secho(f"{mark} {each.kind} {each.name}{steps and ': '}{steps}", fg=_MARKS[mark], color=colour)
        for one in each.differences:
            click.secho(clean(f"    {one.field}: {render_planned(one.old)} → {render_planned(one.new)}"), color=colour)
        for line in filter(None, (each.note, *each.remarks)):
            click.echo(clean(f"    {line}"))
    return bool(shown)


def _plan_options(given: dict[str, Any], *, builds: bool) -> PlanOptions:
    """Return the options of `up`. It confirms its upgrades itself, unless one of them asks for two steps."""
    is_release = not any(given[name] for name in ("upgrade", "force_upgrade", "confirm_upgrade"))
    given["force_upgrade"] |= given.pop("force_recreate")
    given["upgrade"] |= builds
    return PlanOptions(interval_ms=given.pop("interval"), is_release=is_release, **given)


def _roll_back(deployment: Deployment, texts: Sequence[str], given_up: Sequence[str], *, yes: bool, dry: bool) -> None:
    """Go back to the release that served last, or else take back the upgrades that are not confirmed."""
    stack, names = deployment.stack, choose_services(deployment.project, texts)
    row = stack.row if stack.row and not (texts or dry) and rolls_back_by_release(stack.row) else None
    if row and not (deployment.project.is_legacy and row["release"]["state"] in ("succeeded", "superseded")):
        deployment.report.info(describe_release(row, restore_release(stack.session, row, None, given_up, yes=yes)))
        stack.refresh()
    elif dry:
        steps: Any = {"rollback": "its upgrade is not confirmed"}
        _print_plan(
            stack.session, [PlanEntry("service", each, steps) for each in deployment.find_unconfirmed(names)], ""
        )
        return
    else:
        deployment.roll_back(deployment.find_unconfirmed(names))
    deployment.wait_for_routes()


def _show_plan(planned: Planned) -> None:
    stack = planned.deployment.stack
    if any(each.steps for each in planned.entries):
        planned.rehearse()
    for entry in (each for each in planned.entries if planned.options.is_release and "upgrade" in each.steps):
        entry.steps.pop("confirm", None)
    _print_plan(stack.session, planned.entries, f"nothing to do in stack {stack.name}")


@command.command(
    "up",
    examples=(
        "node compose up -d",
        "node compose up -d --build",
        "node compose up --remove-orphans --plan",
        "node compose up -d --pull --no-deps web",
        "node compose up -d --upgrade",
        "node compose up -d --confirm-upgrade",
        "node compose up -d --on h2",
    ),
)
@_services
@_detach
@click.option("--pull", "-p", is_flag=True, help="Pull the images first; a new digest is a change.")
@click.option("--upgrade", "-u", "--recreate", is_flag=True, help="Upgrade in two steps, and keep the old containers.")
@click.option("--force-upgrade", is_flag=True, help="As --upgrade, even for services that do not differ.")
@click.option("--force-recreate", is_flag=True, help="Replace the containers even of services that do not differ.")
@abandon_option
@click.option(
    "--confirm-upgrade", "-c", is_flag=True, help="Remove the old containers of upgrades, which rules out a rollback."
)
@click.option("--rollback", "-r", is_flag=True, help="Only go back to what served last.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask. Giving data up needs --abandon-data all the same.")
@click.option("--no-deps", is_flag=True, help="Neither start nor wait for the services that the named ones need.")
@click.option("--on", metavar="HOST", help="Keep the whole stack on this host, also in later runs.")
@click.option(
    "--here", is_flag=True, help="Keep the stack on the local host, and bind-mount relative paths as Docker does."
)
@click.option("--anywhere", is_flag=True, help="Undo --on and --here.")
@click.option(
    "--adopt", is_flag=True, help="Stop the project's containers of Docker Compose, and take their data over."
)
@_batch_options(None, None)
@click.option("--prune", "--remove-orphans", is_flag=True, help="Remove the stack's services that the files lack.")
@click.option("--plan", "--dry-run", "only_plan", is_flag=True, help="Print what would be done, and do nothing.")
@click.option("--build", is_flag=True, help="Build the images first.")
@click.option(
    "--scale", "scales", multiple=True, metavar="SERVICE=N", help="Number of containers; overrides the files."
)
@_shared_options
@pass_session
def up(session: ApiSession, /, services: tuple[str, ...], detach: bool, only_plan: bool, **given: Any) -> None:
    """Make the stack match the files, wait until it serves, and follow the logs.

    The changes are one release, which the cluster rolls back if it fails: see `node stack releases`.

    With --upgrade, the old containers are kept until --confirm-upgrade, so that --rollback can start them again.  With
    files of version 1, that is the only way in which services get new containers.
    """
    pull, builds, adopts, yes, rollback = (given.pop(name) for name in ("pull", "build", "adopt", "yes", "rollback"))
    where = HostPinning(given.pop("on"), given.pop("here"), given.pop("anywhere"), adopts)
    if sum(map(bool, (where.on, where.here, where.anywhere))) > 1:
        raise click.UsageError("give only one of --on, --here and --anywhere")
    scales = read_scales(given.pop("scales"))
    options = _plan_options(given, builds=builds)
    if rollback:
        if options.confirm_upgrade or options.prune or builds:
            raise click.UsageError("--rollback goes with neither --confirm-upgrade nor --prune nor --build")
        if adopts or scales:
            raise click.UsageError(f"--rollback does not go with {'--adopt' if adopts else '--scale'}")
        _roll_back(
            deployment := _load_deployment(session, services), services, options.abandon_data, yes=yes, dry=only_plan
        )
    else:
        deployment = _load_deployment(
            session,
            services,
            warns=True,
            deploys=not only_plan,
            where=where,
            releases=options.is_release,
            upgrades=options.upgrade or options.force_upgrade,
            creates=not adopts,
        )
        deployment.project = with_scales(deployment.project, deployment.stack, scales)
        is_release = options.is_release and not deployment.project.is_legacy
        options = (
            replace(options, upgrade=True, confirm_upgrade=True) if is_release else replace(options, is_release=False)
        )
        policy: BuildPolicy = "nothing" if only_plan else "all" if builds else "missing"
        resolve_built_images(deployment, services, policy, no_deps=options.no_deps)
        _deploy(
            plan(deployment, services, options, asks=not (yes or only_plan)), where, pull=pull, yes=yes, dry=only_plan
        )
    if not only_plan:
        _finish(deployment, choose_services(deployment.project, services), follows=not detach)


def _deploy(planned: Planned, where: HostPinning, *, pull: bool, yes: bool, dry: bool) -> None:
    """Check a plan of `up` for what needs the user's consent, and carry it out unless it is a `dry` run."""
    deployment, options, stack = planned.deployment, planned.options, planned.deployment.stack
    given_up = options.abandon_data
    check_no_path_has_moved(deployment.project, stack, planned.entries, given_up)
    adopted = find_adoptable(deployment, planned.entries, given_up=given_up, yes=yes or dry) if where.adopts else []
    if given_up or adopted:
        stack.creation_query["ignoreCompose"] = "true" if adopted else ",".join(given_up)
    if dry:
        for each in adopted:
            stack.session.note(f"would stop {each.title}")
        _show_plan(planned)
        return
    planned.confirm_risks(yes=yes)
    outdated = deployment.pull(planned.names, cached=False) if pull else set()
    if adopted:
        planned.rehearse()
        create_missing(deployment, options.services, no_deps=options.no_deps)
        take_over(deployment, adopted)
    if outdated or adopted:
        planned = plan(deployment, options.services, replace(options, new_builds=outdated))
    planned.release()
    drop_unused_copies(deployment.project, stack, deployment.report)
    _warn_of_unapplied(deployment, planned.entries, *where.flags, *(["--no-deps"] if options.no_deps else []))
    check_files_arrived(deployment.project, stack, planned.names)
    deployment.wait_for_routes()


@command.command("build", examples=("node compose build", "node compose build web --no-cache"))
@_services
@click.option("--no-cache", is_flag=True, help="Do not use the build cache.")
@click.option("--pull", is_flag=True, help="Pull the base images, also if the host has them.")
@_shared_options
@pass_session
def build(session: ApiSession, /, services: tuple[str, ...], **flags: bool) -> None:
    """Build the images of services on a host; `up` runs them."""
    deployment = _load_deployment(session, services, warns=True, deploys=True)
    built = resolve_built_images(
        deployment, services, "all", no_deps=True, flags=[name for name, is_on in flags.items() if is_on]
    )
    if session.settings.json:
        click.echo(json.dumps(built, indent=2))
    elif not built:
        deployment.report.warn("Nothing to build: none of these services has `build`")


@command.command("create", examples=("node compose create", "node compose create web"))
@_services
@_shared_options
@pass_session
def create(session: ApiSession, services: tuple[str, ...]) -> None:
    """Create the services that are missing, and start none."""
    deployment = _load_deployment(session, services, warns=True, deploys=True, creates=True)
    resolve_built_images(deployment, services, "missing")
    deployment.report.legacy(f"Project [{deployment.stack.name}]: Creating project")
    planned = create_missing(deployment, services)
    for name in planned.names:
        deployment.report.info(deployment.event(name, "Created"))
    deployment.report.legacy(f"Project [{deployment.stack.name}]: Project created")
    _warn_of_unapplied(deployment, planned.entries)
    _finish(deployment, choose_services(deployment.project, services))


@command.command("start", examples=("node compose start", "node compose start web"))
@_services
@_detach
@_shared_options
@pass_session
def start(session: ApiSession, services: tuple[str, ...], detach: bool) -> None:
    """Start services that exist. With files of version 1, then follow their logs, as rancher-compose does."""
    deployment = _load_deployment(session, services)
    named = choose_services(deployment.project, services)
    deployment.start(chosen_services(deployment.project, PlanOptions(services=named)))
    _finish(deployment, named, follows=deployment.project.is_legacy and not detach)


@command.command("stop", examples=("node compose stop", "node compose stop web"))
@_services
@click.option("--timeout", "-t", type=int, metavar="SECONDS", help="Has no effect: see stop_grace_period.")
@_shared_options
@pass_session
def stop(session: ApiSession, services: tuple[str, ...], timeout: int | None) -> None:
    """Stop services, and keep their containers."""
    deployment = _load_deployment(session, services)
    if timeout is not None:
        deployment.report.warn("--timeout is ignored: stop_grace_period in the file says how long a container may take")
    deployment.stop(names := choose_services(deployment.project, services))
    _finish(deployment, names)


command.add_command(cp)
command.add_command(down)
command.add_command(exec_)


@command.command("restart", examples=("node compose restart", "node compose restart web --batch-size 2"))
@_services
@_batch_options(1, 1000)
@_shared_options
@pass_session
def restart(session: ApiSession, services: tuple[str, ...], batch_size: int, interval: int) -> None:
    """Restart the containers of services, batch by batch."""
    deployment = _load_deployment(session, services)
    deployment.restart(names := choose_services(deployment.project, services), batch_size, interval)
    _finish(deployment, names)


@command.command("scale", examples=("node compose scale web=3", "node compose scale web=3 worker=0"))
@click.argument("scales", nargs=-1, required=True, metavar="SERVICE=N...")
@_shared_options
@pass_session
def scale(session: ApiSession, scales: tuple[str, ...]) -> None:
    """Set the number of containers of services."""
    given = read_scales(scales)
    deployment = _load_deployment(session, list(given))
    deployment.scale({choose_services(deployment.project, [name])[0]: number for name, number in given.items()})
    _finish(deployment, choose_services(deployment.project, list(given)))


@command.command("rm", examples=("node compose rm web", "node compose rm --force"))
@_services
@click.option("--force", "-f", "--yes", "-y", is_flag=True, help="Do not ask; scripts need it to remove all services.")
@_shared_options
@pass_session
def rm(session: ApiSession, services: tuple[str, ...], force: bool) -> None:
    """Remove services; stack, volumes and secrets stay."""
    deployment = _load_deployment(session, services)
    names = deployment.existing(choose_services(deployment.project, services))
    warn_of_anonymous_volumes(session, map(deployment.stack.require, names))
    question = f"Remove {', '.join(names)} of stack {deployment.stack.name}{session.where}? Volumes stay."
    session.confirm(question, yes=force or not names or (bool(services) and not sys.stdin.isatty()))
    deployment.remove(names)
    drop_unused_copies(deployment.project, deployment.stack, deployment.report)
    _finish(deployment, names)


@command.command("pull", examples=("node compose pull", "node compose pull web --cached"))
@_services
@click.option("--cached", "-c", is_flag=True, help="Only on hosts that have some version of the image.")
@_shared_options
@pass_session
def pull(session: ApiSession, services: tuple[str, ...], cached: bool) -> None:
    """Pull the images of services on their hosts."""
    deployment = _load_deployment(session, services)
    deployment.pull(names := choose_services(deployment.project, services), cached=cached)
    _finish(deployment, names)


@command.command("upgrade", examples=("node compose upgrade web web-v2", "node compose upgrade web web-v2 --cleanup"))
@click.argument("old")
@click.argument("new")
@click.option(
    "--scale", type=click.IntRange(1, MAX_SCALE), metavar="N", help="Final scale of NEW; default: that of OLD."
)
@_batch_options(2, 2000)
@click.option("--update-links/--no-update-links", default=True, help="Point links to OLD at NEW as well (the default).")
@click.option("--wait", "-w", is_flag=True, help="Return when NEW has taken over.")
@click.option("--pull", "-p", is_flag=True, help="Pull the images of NEW first.")
@click.option("--cleanup", "-c", is_flag=True, help="Wait, and then remove OLD.")
@_shared_options
@pass_session
def upgrade(session: ApiSession, /, old: str, new: str, **given: Any) -> None:
    """Replace service OLD with service NEW, batch by batch.

    The files need only name OLD, not define it. To replace the containers within one service, use `up --upgrade`.
    """
    deployment = _load_deployment(session, [new], warns=True, deploys=True)
    resolve_built_images(deployment, [new], "missing", no_deps=True)
    old, new = deployment.project.names.get(old, old), choose_services(deployment.project, [new])[0]
    if given["pull"]:
        deployment.pull([new], cached=False)
    scale = deployment.final_scale(old, new, given["scale"])
    if deployment.stack.find(new) is None and (wanted := deployment.project.services.get(new)):
        empty = replace(wanted, config=msgspec.structs.replace(wanted.config, scale=0))
        deployment.project = replace(deployment.project, services={**deployment.project.services, new: empty})
        create_missing(deployment, [new], no_deps=True)
    pace = {"batchSize": given["batch_size"], "intervalMillis": clamp_interval(given["interval"])}
    deployment.begin_replacing(old, new, {"finalScale": scale, "updateLinks": given["update_links"], **pace})
    if given["wait"] or given["cleanup"]:
        deployment.finish_replacing(old, new, cleanup=given["cleanup"])
    _finish(deployment, [old, new])


@command.command("logs", examples=("node compose logs", "node compose logs web --follow --lines 20"))
@_services
@click.option("--follow", "-f", is_flag=True, help="Follow new output, until Ctrl-C.")
@click.option(
    "--lines",
    "--tail",
    "-n",
    default=str(LOG_LINES),
    metavar="N|all",
    help="Lines per container.",
)
@click.option("--timestamps", "-t", is_flag=True, help="Show the time of each line.")
@filter_options
@connection_options(env=False)
@pass_session
def logs(
    session: ApiSession, /, services: tuple[str, ...], follow: bool, lines: str, timestamps: bool, **filters: Any
) -> None:
    """Print the logs of services, from all hosts, with those of their removed containers."""
    wanted, tail = read_filters(follow=follow, **filters), parse_tail(lines)
    deployment = _load_deployment(session, services)
    _print_logs(
        deployment,
        deployment.existing(choose_services(deployment.project, services)),
        tail,
        follow=follow,
        timestamps=timestamps,
        **wanted,
    )


@command.command("ps", examples=("node compose ps", "node compose ps web --json"))
@_services
@list_options()
@connection_options(env=False)
@pass_session
def ps(session: ApiSession, services: tuple[str, ...]) -> None:
    """List the containers of services."""
    deployment = _load_deployment(session, services)
    deployment.stack.refresh(with_containers=True)
    rows = deployment.stack.rows(deployment.existing(choose_services(deployment.project, services)))
    print_containers(
        session, [each for row in rows for each in row.get("instances") or () if each["state"] not in REMOVED_STATES]
    )


@command.command("config", examples=("node compose config", "node compose config --quiet"))
@click.option("--services", "only_names", is_flag=True, help="Print the names of the services only.")
@click.option("--quiet", "-q", is_flag=True, help="Only check the files.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@pass_session
def config(session: ApiSession, only_names: bool, quiet: bool, as_json: bool) -> None:
    """Validate the files, and print the resolved configuration.

    It needs no cluster, so variables that only the stack has are not set.  Values of secrets are not printed.
    """
    options: FileOptions = click.get_current_context().obj
    report = Report(session, verbose=options.verbose)
    project = load_project(options, (), report, lambda name: {})
    for warning in project.warnings:
        report.warn(warning)
    if quiet:
        return
    whole = merged_config(project.name, project.services.values(), project.is_isolated, project.standby_seconds)
    whole["services"] |= dict.fromkeys(project.placeholders)
    if as_json or session.settings.json:
        click.echo(json.dumps(list(whole["services"]) if only_names else whole, indent=2))
    else:
        click.echo("".join(f"{name}\n" for name in whole["services"]) if only_names else render_yaml(whole), nl=False)


@command.command(
    "run",
    context_settings={**CONTEXT_SETTINGS, "allow_interspersed_args": False},
    examples=("node compose run --rm web ./manage.py migrate", "node compose run --rm -T db psql -h db < dump.sql"),
)
@click.option("--env", "-e", "variables", multiple=True, metavar="NAME=VALUE", help="Environment variable.")
@click.option("--no-tty", "-T", is_flag=True, help="Do not allocate a terminal.")
@click.option("--no-deps", is_flag=True, help="Do not start the services that it needs.")
@click.option("--build", is_flag=True, help="Build the image first.")
@run_options
@click.argument("service")
@click.argument("words", metavar="[COMMAND]...", nargs=-1, type=click.UNPROCESSED)
@connection_options(env=False)
@pass_session
def run(
    session: ApiSession, /, service: str, words: tuple[str, ...], variables: tuple[str, ...], no_tty: bool, **own: Any
) -> int:
    """Run a one-off container of a service as the files describe it, without its ports and labels.

    The services that it needs are started, but not upgraded.  The service itself stays as it is, and need not exist.
    """
    no_deps, builds = own.pop("no_deps"), own.pop("build")
    deployment = _load_deployment(session, [service], warns=True, deploys=True, releases=True, creates=True)
    [name] = choose_services(deployment.project, [service])
    if name in deployment.project.services:
        resolve_built_images(deployment, [service], "all" if builds else "missing", no_deps=no_deps)
        config = prepare_run(deployment, name, no_deps=no_deps)
    else:
        config = config_of(deployment.stack.require(name))
    body = one_off_body(deployment.stack, config, service, deployment.report)
    body["environment"] = body.get("environment", {}) | read_pairs(variables, "--env", session.variables)
    body |= {"command": list(words)} if words else {}
    has_tty = not no_tty and sys.stdin.isatty() and sys.stdout.isatty()
    return run_container(session, body | {"tty": has_tty, "stdinOpen": not own["detach"]}, **own)


@command.command("diff", examples=("node compose diff", "node compose diff web --json"))
@_services
@_shared_options
@pass_session
def diff(session: ApiSession, services: tuple[str, ...]) -> None:
    """Compare the stack with the files, field by field.

    Exits with 0 if nothing differs, with 1 if something does, and with 2 if they cannot be compared.
    """
    try:
        deployment = _load_deployment(session, services, warns=True)
        resolve_built_images(deployment, services, "nothing")
        found = plan(deployment, services, PlanOptions("diff", no_deps=True, prune=not services)).entries
    except CliError as error:
        error.show()
        raise click.exceptions.Exit(USAGE) from None
    if _print_plan(session, found, f"stack {deployment.stack.name} is as the files say"):
        raise click.exceptions.Exit(FAILED)
