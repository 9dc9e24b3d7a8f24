"""`host drain`: moves the containers of hosts elsewhere, and shows what still moves and what stays."""

import math
import time
from collections.abc import Callable, Sequence
from typing import Any

import click

from node.cli.commands.forecasts import fetch_forecasts, print_forecasts
from node.cli.commands.volume_moves import (
    PLAN_COLUMNS,
    confirm_moves,
    overwrite_option,
    plan_moves,
    run_moves,
    services_of,
    show_plan,
)
from node.cli.completing import complete_names
from node.cli.confirming import count
from node.cli.errors import CliError
from node.cli.following import PollResult, follow
from node.cli.lazy import CliCommand
from node.cli.names import NamedRow
from node.cli.options import connection_options, wait_options
from node.cli.output import clean, message_of, parse_span
from node.cli.session import ApiSession, pass_session
from node.cli.waiting import wait_for_services

Json = dict[str, Any]

MAX_NAMED = 3
"""Maximum number of containers named in one progress line."""


def drain_of(row: Json) -> Json:
    """Return the drain status from `row`, the API's JSON for a host.

    Raises CliError if the host has no drain, because it was activated meanwhile.
    """
    if not row.get("drain"):
        name = clean(row.get("name") or row["hostname"])
        raise CliError(f"{name} is not drained", "another command has ended its drain", f"see `node history {name}`")
    return dict(row["drain"])


def _pending_containers(row: Json) -> list[Json]:
    """Return the containers that are moving or waiting to move."""
    return [each for each in drain_of(row)["containers"] if each["progress"] in ("moving", "waiting")]


def _describe(each: Json) -> str:
    return clean(each["name"] + (f": {each['why']}" if each["why"] else ""))


def _brief(each: Json) -> str:
    """Return what a container waits for without the details, which may name every host."""
    return _describe({**each, "why": each["why"].partition(": ")[0]} if each["progress"] == "waiting" else each)


def _orchestrator_message(row: Json) -> str:
    return clean((row.get("orchestration") or {}).get("message", ""))


def describe_progress(name: str, row: Json, total: int) -> str:
    """Return the progress line for a host's drain; `total` is the number of containers to move."""
    left = _pending_containers(row)
    if not left and drain_of(row)["state"] == "draining":
        return f"host {clean(name)}: {_orchestrator_message(row) or clean(message_of(row)) or 'draining'}"
    if not left:
        return f"host {clean(name)}: drained"
    # What cannot move now comes first: someone may have to make room.
    reasons = [_brief(each) for each in sorted(left, key=lambda each: each["progress"] != "waiting") if each["why"]]
    more = "; ".join(reasons[:MAX_NAMED]) + ("; …" if len(reasons) > MAX_NAMED else "")
    return f"host {clean(name)}: {total - len(left)} of {count(total, 'container')} gone{more and f' ({more})'}"


def wait_for_drains(
    session: ApiSession,
    found: Sequence[NamedRow],
    deadline: float | None,
    *,
    clock: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
) -> list[Json]:
    """Wait until the hosts `found` are drained, and return the API's final JSON for each.

    `deadline` is the drain's --deadline in seconds, or None. Raises NotConverged if nothing progresses for the
    session's wait timeout, but never before that deadline.
    """
    names, total = ", ".join(clean(each.names[0]) for each in found), dict[str, int]()
    deadline_at = clock() + (deadline or 0)

    def poll() -> PollResult[list[Json]]:
        rows = [session.client.get(session.path("host", each.id)) for each in found]
        for row in rows:
            total[row["id"]] = max(total.get(row["id"], 0), len(_pending_containers(row)))
        left, is_before_deadline = [_pending_containers(row) for row in rows], clock() < deadline_at
        return PollResult(
            rows,
            not any(left) and all(drain_of(row)["state"] != "draining" for row in rows),
            [describe_progress(one.names[0], row, total[row["id"]]) for one, row in zip(found, rows, strict=True)],
            why="; ".join(_describe(each) for rest in left for each in rest),
            milestone=(left, is_before_deadline),
            extra_timeout=math.inf if is_before_deadline else 0.0,
        )

    advice = f"see `node host ls`; `node host activate {names}` cancels it"
    return follow(session, poll, f"the drain of {names}", advice, clock=clock, sleep=sleep)


def _read_deadline(ctx: click.Context, param: click.Parameter, value: str | None) -> float | None:
    return None if value is None else 0.0 if value in ("0", "0s") else parse_span(value)


@click.command(
    "drain",
    cls=CliCommand,
    examples=(
        "node host drain h2",
        "node host drain h2 --dry-run",
        "node host drain h2 --deadline 10m",
        "node host drain h2 --with-data",
    ),
)
@click.argument("hosts", nargs=-1, required=True, shell_complete=complete_names("host"))
@click.option(
    "--deadline",
    metavar="TIME",
    callback=_read_deadline,
    help="Stop the remaining containers after this time, such as 90s or 10m; they restart when the host is activated.",
)
@click.option("--with-data", is_flag=True, help="First move its volumes, as `volume move` does.")
@overwrite_option
@click.option("--dry-run", is_flag=True, help="Only show which containers would move; with --with-data, which volumes.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask before volumes move.")
@wait_options()
@connection_options()
@pass_session
def drain(session: ApiSession, /, hosts: Sequence[str], deadline: float | None, with_data: bool, **how: bool) -> None:
    """Move the containers of hosts elsewhere, for example before a restart; `host activate` ends the drain.

    Each service starts a new container on another host before the old one stops.  What cannot move keeps running, and
    is named with the reason: containers with data on the host, those of global services, and stand-alone ones.
    With --with-data the command fails if a container or data in use is left, except those of global services.
    """
    if how["overwrite"] and not with_data:
        raise click.UsageError("--overwrite needs --with-data")
    found = session.find_all("host", hosts)
    if how["dry_run"] and not with_data:
        print_forecasts(session, fetch_forecasts(session, drain=",".join(each.id for each in found)))
    planned = _move_data(session, found, **how) if with_data else []
    if how["dry_run"]:
        return
    for each in found:
        session.act(
            "host", each.id, "evacuate", None if deadline is None else {"deadlineMillis": round(deadline * 1000)}
        )
    if not session.settings.wait:
        for each in found:
            session.printer.one(each.row, f"draining {each.names[0]}")
        return
    for each, row in zip(found, wait_for_drains(session, found, deadline), strict=True):
        _print_remaining(session, each.names[0], row, with_data=with_data)
        if with_data:
            _check_empty(each.names[0], row, planned)
            wait_for_services(session, services_of(planned))
        session.printer.one(row, f"drained {each.names[0]}")


def _move_data(
    session: ApiSession, found: Sequence[NamedRow], *, overwrite: bool, dry_run: bool, yes: bool
) -> list[Json]:
    """Move the volumes that are in use on a host, and return the plans, also those of impossible moves."""
    if len(found) > 1 or not session.settings.wait:
        raise click.UsageError("--with-data takes one host, and waits")
    planned = [each for each in plan_moves(session, found[0].id, {}) if each["containers"] or each["serviceIds"]]
    show_plan(session, planned)
    if dry_run:
        session.printer.rows(PLAN_COLUMNS, planned)
        return []
    possible = [each for each in planned if not each["why"]]
    confirm_moves(session, possible, overwrite=overwrite, yes=yes)
    if found[0].row["state"] == "active":
        session.act("host", found[0].id, "deactivate")
    for move in possible:
        run_moves(session, [move], overwrite=overwrite)
    return planned


def _check_empty(name: str, row: Json, planned: Sequence[Json]) -> None:
    """Raise CliError if a drained host still has containers or data, other than those of global services.

    The drain lists the containers that were running. The `planned` moves that were impossible name the data.
    """
    containers = drain_of(row)["containers"]
    data = [move | {"name": move["volumes"][0]} for move in planned if move["why"]]
    for rest in (containers, data):
        if left := [each for each in rest if not each.get("isGlobal")]:
            what = count(len(left), "container") if rest is containers else "some of its data"
            why = "; ".join(map(_describe, left[:MAX_NAMED]))
            raise CliError(
                f"{clean(name)} is not empty: {what} could not move", why, "remove the cause, and run this again"
            )


def _print_remaining(session: ApiSession, name: str, row: Json, *, with_data: bool) -> None:
    """Print the containers that remain on a drained host."""
    rest = drain_of(row)["containers"]
    for progress, one, several in (("staying", "still runs", "still run"), ("stopped", "stopped", "stopped")):
        named = [each for each in rest if each["progress"] == progress]
        if named:
            verb = one if len(named) == 1 else several
            session.note(f"{count(len(named), 'container')} {verb} on {clean(name)}:")
            for each in named:
                session.note(f"  {_describe(each)}")
    if not with_data and any("it has data there" in (each["why"] or "") for each in rest):
        session.note(f"`node host drain {clean(name)} --with-data` moves volumes too")
    session.note(f"next: `node host activate {clean(name)}` lets it run containers again")
