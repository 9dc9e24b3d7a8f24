"""`volume backup`, `snapshots`, `restore` and `tasks`: back up and restore volumes with restic.

Hosts run the tasks, so these commands can be interrupted at any time.
"""

import math
import time
from collections.abc import Mapping, Sequence
from typing import Any

import click

from node.capabilities.volumes.plan.restores import consistency_group, latest_snapshot, mixed_backups_warning
from node.cli.commands.volume_repository import find_repository, snapshots_in
from node.cli.errors import CliError
from node.cli.following import PollResult, follow
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, follow_options, list_options, output_options
from node.cli.output import Column, age_column, clean, message_of, render_moment
from node.cli.session import ApiSession, pass_session
from node.cli.waiting import wait_for_services
from node.model.volume_backups import LIVE_WARNING

Json = dict[str, Any]
_yes = click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
_dry_run = click.option("--dry-run", is_flag=True, help="Only show what would be done.")


def list_volumes(session: ApiSession) -> list[Json]:
    """Return the volumes that can be backed up or restored. Raises CliError without a repository or a standby."""
    standbys = session.list("standby")
    noun, row = ("standby", standbys[0]) if standbys else ("repository", find_repository(session))
    rows = session.act(noun, row["id"], "volumes")["volumes"]
    return [{**row, "alias": _aliases(session).get(row["volume"])} for row in rows]


def pool_snapshots(session: ApiSession) -> list[Json]:
    """Return the snapshots in the pools of the hosts, in the form of those in a repository."""
    return [
        each for row in session.list("standby") for each in session.act("standby", row["id"], "snapshots")["snapshots"]
    ]


def backups_if_any(session: ApiSession, volume: str | None = None) -> list[Json]:
    """Return the snapshots in the repository, or none if there is no repository."""
    return [each for row in session.list("repository") for each in snapshots_in(session, row, volume)]


def _aliases(session: ApiSession) -> dict[str, str]:
    """Return the aliases of renamed volumes by Docker's name, under which their backups stay."""
    return session.environment.get("volumeAliases") or {}


def _matching(known: Sequence[Json], text: str) -> list[Json]:
    """Return the volumes of this name, or those of the service or container of this name."""
    named = [
        each
        for each in known
        if text == each["name"] or text.removeprefix(f"{each['host']}:") in (each["volume"], each.get("alias"))
    ]
    return named or [each for each in known if text in each["users"]]


def _not_found_error(text: str, known: Sequence[Json]) -> CliError:
    some = ", ".join(sorted({each["volume"] for each in known})[:10]) or "none"
    return CliError(
        f"no volume, folder or service with data is called {clean(text[:100])!r}", f"there are: {clean(some)}"
    )


def describe_snapshot(snapshot: Json) -> str:
    """Return the id and time of a snapshot, with any warning about it."""
    warning = f" ({LIVE_WARNING})" if snapshot["mode"] == "live" else ""
    warning += " (torn: its backup has not finished, so files may be missing)" if snapshot.get("isTorn") else ""
    return f"snapshot {snapshot['id'][:8]} of {render_moment(snapshot['time'] / 1000, time.time())}{warning}"


def newer_snapshot_notes(snapshots: Sequence[Json], chosen: Mapping[str, Json]) -> list[str]:
    """Return a line for each volume with a later snapshot than the `chosen` one, which its group lacks."""
    lines = []
    for title, taken in chosen.items():
        alike = (
            each for each in snapshots if all(each[key] == taken[key] for key in ("volume", "host", "environment"))
        )
        newest = max((each for each in alike if not each.get("isTorn")), key=lambda each: each["time"], default=taken)
        if newest["time"] > taken["time"]:
            command = f"node volume restore {title} --only --snapshot {newest['id'][:8]}"
            lines.append(f"{title} has a NEWER {describe_snapshot(newest)}: if it stands alone, use `{command}`")
    return lines


def run_tasks(session: ApiSession, bodies: Sequence[Json]) -> None:
    """Create the tasks, and follow them to their end."""
    rows = [session.client.post(session.path("task"), body) for body in bodies]

    def poll() -> PollResult[None]:
        rows[:] = [row if row["finished"] else session.client.get(session.path("task", row["id"])) for row in rows]
        lines = [clean(message_of(row) or "waiting for the host") for row in rows if not row["finished"]]
        return PollResult(None, all(row["transitioning"] != "yes" for row in rows), lines)

    advice = f"see `node volume tasks`; `node volume cancel {' '.join(row['id'] for row in rows)}` ends it"
    follow(session, poll, f"the {bodies[0]['operation']}", advice, default_timeout=math.inf)
    messages = [clean(line) for row in rows for line in (message_of(row) or f"{row['id']} has begun").split("; ")]
    if failed := [row for row in rows if row["state"] == "error"]:
        raise CliError(f"the {failed[0]['operation']} has failed", "; ".join(messages), "see `node volume tasks`")
    session.printer.one({"tasks": rows}, "\n".join(messages))


def group_for_backup(known: Sequence[Json], names: Sequence[str]) -> list[set[tuple[str, str]]]:
    """Return the (host id, volume) pairs that `names` stand for, in groups that are backed up at one instant.

    Each service of a stack is a group, so that its own mode and command apply. All other names form one group. Groups
    that share a volume are merged.
    """
    wanted: dict[tuple[str, str], set[tuple[str, str]]] = {}
    for text in names:
        of_stack = [(user, each) for each in known for user in each["users"] if user.startswith(f"{text}/")]
        if not (found := [("", each) for each in _matching(known, text)] or of_stack):
            raise _not_found_error(text, known)
        for service, each in found:
            wanted.setdefault((each["hostId"], service), set()).add((each["hostId"], each["volume"]))
    groups: list[set[tuple[str, str]]] = []
    for new in wanted.values():
        groups = [*(each for each in groups if not each & new), new.union(*(each for each in groups if each & new))]
    return groups


@click.command(
    "backup",
    cls=CliCommand,
    examples=(
        "node volume backup shop",
        "node volume backup shop_db",
        "node volume backup shop/db --command 'pg_dumpall -U postgres >$PGDATA/all.sql'",
    ),
)
@click.argument("volumes", nargs=-1, required=True)
@click.option(
    "--mode", type=click.Choice(["live", "paused", "stopped"]), help="State of the containers during the backup."
)
@click.option("--command", help="Shell command to run first, in a container of the volume; no step may fail.")
@follow_options(math.inf)
@output_options()
@connection_options()
@pass_session
def backup(session: ApiSession, volumes: tuple[str, ...], mode: str | None, command: str | None) -> None:
    """Back up volumes or folders of hosts, or all the data of a stack, a service (STACK/NAME) or a container.

    --mode and --command default to the settings that `node volume schedule SERVICE` shows. The default mode,
    paused, copies the data while the containers run, and pauses them only to copy what has changed since. The mode live
    never pauses them, and is not safe for databases. If several containers write to the data, the safest of their
    modes is the default. Volumes in a pool are read from a snapshot, and only the mode stopped holds anything up.
    """
    find_repository(session)
    groups = group_for_backup(list_volumes(session), volumes)
    how = {"operation": "backup", "mode": mode, "command": command}
    run_tasks(session, [{**how, "hostId": min(own)[0], "volumes": sorted(name for _, name in own)} for own in groups])


@click.command("snapshots", cls=CliCommand, examples=("node volume snapshots", "node volume snapshots shop_db"))
@click.argument("volume", required=False)
@list_options()
@connection_options()
@pass_session
def snapshots(session: ApiSession, volume: str | None) -> None:
    """List the backups in the repository, also those of other clusters, and the snapshots in pools; newest first."""
    aliases = _aliases(session)
    volume = next((name for name, alias in aliases.items() if alias == volume), volume)
    columns = (
        Column("ID", lambda row: row["id"][:8]),
        Column("VOLUME", lambda row: aliases.get(row["volume"], row["volume"]), is_whole=True),
        Column("HOST", lambda row: row["host"]),
        Column("MODE", _describe_mode),
        Column("TAKEN", lambda row: render_moment(row["time"] / 1000, time.time())),
    )
    if not session.list("standby"):
        find_repository(session)
    rows = [each for each in pool_snapshots(session) if volume in (None, each["volume"])]
    try:
        rows += backups_if_any(session, volume)
    except CliError as error:
        if not rows:
            raise
        session.note(f"The repository's backups are left out: {error}")
    session.printer.rows(columns, sorted(rows, key=lambda row: -row["time"]))


def _describe_mode(row: Json) -> str:
    before = f", before release {row['release']}" if row.get("release") else ""
    return f"{row['mode']}{', torn' if row.get('isTorn') else ''}{before}"


def _candidates(session: ApiSession, wanted: str | None, title: str | None) -> list[Json]:
    """Return the snapshots among which a restore chooses. One of a pool is taken only by its id.

    The latest of those is about a minute old, and so has the damage that the user wants to undo.
    """
    pooled = pool_snapshots(session)
    if wanted and any(each["id"].startswith(wanted) for each in pooled):
        return pooled
    if pooled and not session.list("repository"):
        what = "there is no such snapshot" if wanted else "there are no backups, but snapshots"
        raise CliError(what, None, "choose one from `node volume snapshots`, and name it with --snapshot")
    return snapshots_in(session, find_repository(session), title)


def _target(session: ApiSession, known: Sequence[Json], text: str, host: str | None) -> Json:
    """Return the volume that a restore replaces or creates; for a service, the first of its consistency group."""
    row = session.find("host", host).row if host else None
    found = [each for each in _matching(known, text) if row is None or each["hostId"] == row["id"]]
    if found and any(each not in consistency_group(known, found[0]) for each in found):
        names = ", ".join(f"{each['host']}:{each['volume']}" for each in found[:10])
        raise CliError(f"{clean(text)} matches several volumes", clean(names), "name one of them")
    if found:
        return found[0]
    if row is None:
        error = _not_found_error(text, known)
        error.try_ = "to make a new one, add --host"
        raise error
    return {"volume": text, "hostId": row["id"], "host": row.get("name") or row["hostname"], "users": []}


def pick_snapshots(
    snapshots: Sequence[Json], known: Sequence[Json], group: Sequence[Json], wanted: str | None, environment: str
) -> dict[str, Json]:
    """Return the snapshot from which to restore each volume of `group`, by volume; raise CliError if one has none.

    `wanted` is the start of a snapshot's id, or None for the latest backup. A single volume gets that snapshot, even if
    it is of another volume. Several volumes get their own snapshots of the same backup.
    """
    if wanted:
        fitting = [each for each in snapshots if each["id"].startswith(wanted)]
        if len(fitting) == len(group) == 1:
            return {group[0]["volume"]: fitting[0]}
        backup = fitting[0].get("backup") if len(fitting) == 1 else None
        snapshots = [each for each in snapshots if backup and each.get("backup") == backup]
    chosen = {}
    for volume in group:
        if (found := latest_snapshot(snapshots, known, volume, environment, alone=len(group) == 1)) is None:
            advice = "; to restore a volume without the others, stop its service and add --only" if group[1:] else ""
            what = f"there is no such backup of {clean(volume['volume'])}"
            raise CliError(what, None, f"see `node volume snapshots`{advice}")
        chosen[volume["volume"]] = found
    return chosen


@click.command(
    "restore",
    cls=CliCommand,
    examples=("node volume restore shop/db", "node volume restore copy_of_db --snapshot 4f2a9c1e --host h2"),
)
@click.argument("volume")
@click.option("--snapshot", help="Id of a backup or snapshot, also of another volume; default: the latest backup.")
@click.option("--only", is_flag=True, help="Leave the other volumes of its containers as they are.")
@click.option("--host", help="Target host; required if no host or several hosts have VOLUME.")
@_dry_run
@_yes
@follow_options(math.inf)
@output_options()
@connection_options()
@pass_session
def restore(
    session: ApiSession, /, volume: str, snapshot: str | None, host: str | None, only: bool, **how: bool
) -> None:
    """Restore a volume, a folder or a service's data from a backup. The current files are kept under another name.

    Volumes to which the same containers write are restored together, from one backup. The containers run while that is
    fetched, and then restart with the restored files. If the restore fails, they keep the old files.
    """
    known, environment = list_volumes(session), session.environment["uuid"]
    target = _target(session, known, volume, host)
    group = [target] if only else consistency_group(known, target)
    if volume in target["users"] and group != consistency_group(known, target):
        raise click.UsageError("--only needs the name of a volume")
    listed = _candidates(session, snapshot, None if snapshot or len(group) > 1 else target["volume"])
    chosen, lines = pick_snapshots(listed, known, group, snapshot, environment), []
    for each in group:
        title, source = each["volume"], chosen[each["volume"]]
        origin = f"{source['volume']} from {source['host']}, {describe_snapshot(source)}"
        lines += [f"{title} on {each['host']} gets the files of {origin}"]
        lines += ["That is of ANOTHER environment"] if source["environment"] != environment else []
        lines += [f"What it has now is kept as {each.get('name', title)}.before-…"]
    mixed = mixed_backups_warning([each for each in known if each["hostId"] == target["hostId"]], chosen)
    lines += mixed
    lines += [] if snapshot else newer_snapshot_notes(listed, chosen)
    users = sorted({user for each in group for user in each["users"]})
    lines += [f"These restart: {', '.join(users)}"] if users else []
    body = {"operation": "restore", "hostId": target["hostId"], "volumes": list(chosen)}
    body |= {"isPartial": only or bool(mixed), "snapshots": {title: each["id"] for title, each in chosen.items()}}
    if confirm_plan(session, lines, body, **how):
        run_tasks(session, [body])
        wait_for_services(session, users)


def confirm_plan(session: ApiSession, lines: Sequence[str], body: Json, *, dry_run: bool, yes: bool) -> bool:
    """Show a plan, and return whether to carry it out. Raises CliError if the user declines."""
    text = "\n".join(map(clean, lines))
    if dry_run:
        session.printer.one(body, text)
        return False
    session.note(text)
    session.confirm(f"Continue{session.where}?", yes=yes)
    return True


@click.command("tasks", cls=CliCommand, examples=("node volume tasks", "node volume tasks --filter state=error"))
@list_options()
@connection_options()
@pass_session
def tasks(session: ApiSession) -> None:
    """List the backups and restores that are under way, and the last ones of each volume."""
    hosts = {row["id"]: row.get("name") or row["hostname"] for row in session.list("host")}
    states = {"requested": "waiting", "activating": "running", "active": "done", "error": "failed"}
    columns = (
        Column("ID", lambda row: row["id"]),
        Column("TASK", lambda row: f"{row['operation']} {', '.join(row['volumes'])}"),
        Column("HOST", lambda row: hosts.get(row["hostId"], row["hostId"])),
        Column("STATE", lambda row: states[row["state"]]),
        Column("MESSAGE", message_of, is_whole=True),
        age_column(),
    )
    session.printer.rows(columns, session.client.list(session.path("task")))


@click.command("cancel", cls=CliCommand, examples=("node volume cancel 1vt7", "node volume cancel 1vt7 1vt8"))
@click.argument("ids", nargs=-1, required=True)
@output_options()
@connection_options()
@pass_session
def cancel(session: ApiSession, ids: tuple[str, ...]) -> None:
    """End backups or restores, by their ids in `node volume tasks`. The data stays as it is."""
    rows = [session.act("task", each.id, "cancel") for each in session.find_all("task", ids)]
    session.printer.one({"tasks": rows}, "\n".join(f"canceled {row['id']}" for row in rows))


BACKUP_COMMANDS = (backup, snapshots, restore, tasks, cancel)
"""The subcommands that this module adds to `node volume`."""
