"""`volume rescue`: give up a dead host, and bring its data back from standby copies and backups."""

import math
from collections.abc import Mapping, Sequence

import click

from node.capabilities.volumes.plan.restores import plan_rescue
from node.cli.commands.standbys import describe_failover, run_failover
from node.cli.commands.volume_backups import (
    backups_if_any,
    confirm_plan,
    describe_snapshot,
    list_volumes,
    newer_snapshot_notes,
    run_tasks,
)
from node.cli.commands.volume_moves import host_names
from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.names import UNREACHABLE_STATES, NamedRow
from node.cli.options import connection_options, follow_options, output_options
from node.cli.output import clean
from node.cli.session import ApiSession, Json, pass_session
from node.cli.waiting import wait_for_services


def _usable_standbys(session: ApiSession, dead: NamedRow) -> list[Json]:
    """Return the standbys of a host's stacks, and say which are down: the user may want to bring those back."""
    rows = [row for row in session.list("standby") if row["hostId"] == dead.id and row["copyHostId"]]
    down = {row["id"] for row in session.list("host") if row.get("agentState") in UNREACHABLE_STATES}
    for row in (row for row in rows if row["copyHostId"] in down):
        session.note(
            f"{host_names(session)[row['copyHostId']]} has a standby copy of {clean(row['name'])}, but is down"
        )
    return [row for row in rows if row["copyHostId"] not in down]


@click.command(
    "rescue", cls=CliCommand, examples=("node volume rescue h2 --to h3 --dry-run", "node volume rescue h2 --to h3")
)
@click.argument("host")
@click.option("--to", required=True, help="The host that gets the data from backups, and so its services.")
@click.option("--lose-data", is_flag=True, help="Accept the loss of data that cannot be restored.")
@click.option("--dry-run", is_flag=True, help="Only show what would be done.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@follow_options(math.inf)
@output_options()
@connection_options()
@pass_session
def rescue(session: ApiSession, host: str, to: str, lose_data: bool, dry_run: bool, yes: bool) -> None:
    """HOST is dead for good: restore its data on another host from the last backups, and remove it.

    A stack whose standby copy is newer than its backups fails over to that instead. The services then start again,
    and what they wrote later is lost.  Should HOST come back, it is refused, and stops its containers.
    """
    known, dead, target = list_volumes(session), session.find("host", host), session.find("host", to)
    listed, usable, uuid = backups_if_any(session), _usable_standbys(session, dead), session.environment["uuid"]
    plan = plan_rescue(known, listed, usable, dead_id=dead.id, target_id=target.id, environment=uuid)
    standbys, chosen, lost = plan.failovers, plan.restores, plan.lost
    _check_worthwhile(dead, lost, is_any_saved=bool(chosen or standbys), lose_data=lose_data)
    lines = [line for row in standbys for line in _describe_standby(row, plan.latest, host_names(session), target)]
    for title, snapshot in chosen.items():
        lines += [
            f"{title} comes to {target.names[0]} from {describe_snapshot(snapshot)}; what was written since is lost"
        ]
    lines += plan.warnings
    lines += newer_snapshot_notes(listed, chosen)
    lines += [f"This is given up, and its services start empty: {', '.join(lost)}"] if lost else []
    lines += _describe_removal(dead.names[0], target.names[0])
    body = {"operation": "restore", "hostId": target.id, "deadHostId": dead.id, "loseData": lose_data}
    body |= {"volumes": list(chosen), "snapshots": {title: each["id"] for title, each in chosen.items()}}
    if confirm_plan(session, lines, body, dry_run=dry_run, yes=yes):
        stranded = {row["serviceId"] for row in session.list("container") if row["hostId"] == dead.id}
        for row in standbys:
            run_failover(session, row)
        if chosen:
            run_tasks(session, [body])
        else:
            _remove(session, dead, lose_data=lose_data)
        wait_for_services(session, stranded)


def _describe_standby(
    row: Json, latest: dict[str, Json | None], hosts: Mapping[str, str], target: NamedRow
) -> list[str]:
    """Return the lines on a stack that fails over. CliError if the rest of its data would go to another host."""
    name, holder = clean(row["name"]), hosts[row["copyHostId"]]
    if row["needed"] and row["copyHostId"] != target.id:
        needed = clean(", ".join(row["needed"]))
        raise CliError(f"{name} starts on {holder}, and needs more data there", needed, f"use `--to {holder}`")
    newer = [each for each in map(latest.get, row["volumes"]) if each and each["time"] > row["copiedTS"]]
    return [
        describe_failover(row, hosts)[0],
        *(
            f"{clean(each['volume'])} has a newer backup, for `node volume restore`: {describe_snapshot(each)}"
            for each in newer
        ),
    ]


def _check_worthwhile(dead: NamedRow, lost: Sequence[str], *, is_any_saved: bool, lose_data: bool) -> None:
    name = clean(dead.names[0])
    if not is_any_saved and not lost:
        raise CliError(f"{name} has no data that can be restored", None, f"`node host rm {name}` removes it")
    if not is_any_saved or (lost and not lose_data):
        way = "add --lose-data to give that up" if is_any_saved else "`node host rm --lose-data` gives its data up"
        raise CliError(f"not all data of {name} can be restored", clean(", ".join(lost)) or None, way)


def _describe_removal(dead: str, target: str) -> list[str]:
    return [
        f"Then {dead} is removed from the cluster, with its stand-alone containers",
        f"Services that are pinned to {dead} are pinned to {target} instead, or to the host of their standby copy",
        f"If {dead} may only be cut off, turn it off first: until it reaches the cluster again, it serves "
        "its old data to clients that still reach it",
    ]


def _remove(session: ApiSession, dead: NamedRow, *, lose_data: bool) -> None:
    """Remove a host of which nothing is restored from backups; otherwise the restore does that."""
    if dead.row["state"] == "active":
        session.act("host", dead.id, "deactivate")
    session.client.delete(session.path("host", dead.id) + ("?loseData=true" if lose_data else ""))
    session.printer.one({"tasks": []}, f"removed {clean(dead.names[0])}")
