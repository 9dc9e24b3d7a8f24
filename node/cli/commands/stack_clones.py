"""`stack clone`: make a running copy of a stack, with empty volumes or with those of its newest snapshots."""

import math
import time
from collections.abc import Iterator, Mapping, Sequence

import click

from node.capabilities.volumes.plan.restores import plan_clone_data
from node.cli.commands.volume_backups import backups_if_any, list_volumes, pool_snapshots
from node.cli.completing import complete_names
from node.cli.errors import CliError
from node.cli.following import PollResult, follow
from node.cli.inputs import check_name
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, follow_options, output_options
from node.cli.output import clean, message_of, render_moment
from node.cli.session import ApiSession, Json, pass_session
from node.cli.waiting import wait_for_services
from node.model.volume_backups import LIVE_WARNING


def _plan_restores(session: ApiSession, source: str, names: Mapping[str, str]) -> tuple[list[Json], list[str]]:
    """Return the restore tasks for the clone's volumes `names`, and lines that describe them. Raises CliError."""
    known, snapshots = list_volumes(session), pool_snapshots(session)
    if not names.keys() <= {each["volume"] for each in snapshots}:
        snapshots += backups_if_any(session)
    environment = session.environment["uuid"]
    try:
        plan = plan_clone_data(known, snapshots, names, environment)
    except ValueError as error:
        why = "a clone can take the data of only one host for each volume"
        raise CliError(clean(str(error)), why, "clone the stack without --with-data") from None
    if not plan.snapshots:
        saved = {each["volume"] for each in snapshots if each["environment"] == environment and not each.get("isTorn")}
        lacking = clean(", ".join(sorted(names.keys() - saved)))
        why = f"no finished backup has {lacking}" if lacking else "no single backup has all volumes of a container"
        raise CliError(f"there is no backup of {source}", why, f"make one with `node volume backup {source}`")
    tasks = [
        {"operation": "restore", "hostId": _live_host(session, host), "volumes": list(ids), "snapshots": ids}
        for host, ids in plan.restores.items()
    ]
    lines = list(_describe_data(names, plan.snapshots))
    lines += (f"Warning: {each}" for each in plan.warnings)
    return tasks, lines


def _live_host(session: ApiSession, name: str) -> str:
    host = session.find("host", name)
    if host.row["state"] != "active" or host.row.get("agentState") == "reconnecting":
        raise CliError(f"the data would go to {clean(name)}, which is down or not active", None, "see `node host ls`")
    return host.id


def _describe_data(names: Mapping[str, str], chosen: Mapping[str, Json]) -> Iterator[str]:
    for title, name in names.items():
        if snapshot := chosen.get(title):
            warning = f" ({LIVE_WARNING})" if snapshot["mode"] == "live" else ""
            moment = render_moment(snapshot["time"] / 1000, time.time())
            yield f"{name} gets the data of {title} as of {moment}{warning}"
        else:
            yield f"Warning: {name} starts empty, since {title} has no whole backup"


def _restore(session: ApiSession, name: str, bodies: Sequence[Json]) -> None:
    """Run the restore tasks of the stopped clone `name` to their end. Raises CliError if one fails."""
    again = f"{name} stays stopped: remove it with `node stack rm {name}`, and clone again"
    try:
        rows = [session.client.post(session.path("task"), body) for body in bodies]
    except CliError as error:
        error.try_ = again
        raise

    def poll() -> PollResult[None]:
        rows[:] = [session.client.get(session.path("task", row["id"])) for row in rows]
        busy = [row for row in rows if row["transitioning"] == "yes"]
        return PollResult(None, not busy, [clean(message_of(row) or "waiting for the host") for row in busy])

    advice = f"{name} stays stopped: start its services when `node volume tasks` shows the restore as done"
    follow(session, poll, "the restore", advice, default_timeout=math.inf)
    if failed := [clean(message_of(row)) for row in rows if row["state"] == "error"]:
        raise CliError("the restore has failed", "; ".join(failed), again)


@click.command(
    "clone",
    cls=CliCommand,
    examples=("node stack clone shop staging --with-data", "node stack clone shop staging --dry-run"),
)
@click.argument("source", shell_complete=complete_names("stack"))
@click.argument("name")
@click.option("--with-data", is_flag=True, help="Fill its volumes from the newest snapshots or backups of SOURCE.")
@click.option("--dry-run", is_flag=True, help="Only show what would be done.")
@follow_options(math.inf)
@output_options()
@connection_options()
@pass_session
def clone(session: ApiSession, source: str, name: str, with_data: bool, dry_run: bool) -> None:
    """Make a running copy of a stack, with volumes of its own.

    The clone gets no domains, published ports, schedules, backup settings or links to other stacks, and this command
    names all that it leaves out. Variables and secrets stay the same, so the clone can still reach what they name, such
    as a mail server or an external database.
    """
    if with_data and not session.settings.wait:
        raise click.UsageError("--with-data starts the clone after the restore, so it must wait: leave out --no-wait")
    stack, body = session.find("stack", source), {"name": check_name(name, "stack"), "forRestore": with_data}
    plan = session.act("stack", stack.id, "planclone", body)
    lines = [f"Left out of {each}" for each in plan["leftOut"]] + [f"Warning: {each}" for each in plan["warnings"]]
    if with_data and plan["volumes"]:
        tasks, about_data = _plan_restores(session, stack.names[0], plan["volumes"])
    else:
        tasks, about_data = [], [f"{each} starts empty" for each in plan["volumes"].values()]
    text = "\n".join(map(clean, (f"{name} is a copy of {stack.names[0]}", *lines, *about_data)))
    if dry_run:
        session.printer.one(plan | {"restores": tasks}, text)
        return
    session.note(text)
    made = session.act("stack", stack.id, "clone", body)
    rows = session.list("service", environmentId=made["id"])
    services = [row["id"] for row in rows if row["name"] in plan["services"]]
    if with_data:
        _restore(session, name, tasks)
        for each in services:
            session.act("service", each, "activate")
    wait_for_services(session, services)
    session.printer.one(made, f"{made['id']}  {name}")
