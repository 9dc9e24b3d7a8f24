"""`rebalance`: shows which containers would move so that all hosts have equal shares, asks, and moves them."""

from collections.abc import Sequence
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.confirming import count
from node.cli.errors import CliError
from node.cli.following import PollResult, follow
from node.cli.lazy import CliCommand
from node.cli.names import REMOVED_STATES
from node.cli.options import connection_options, wait_options
from node.cli.output import Column, clean, message_of
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]


@click.command(
    "rebalance",
    cls=CliCommand,
    examples=("node rebalance --dry-run", "node rebalance web/nginx", "node rebalance --all --yes"),
)
@click.argument("services", nargs=-1, shell_complete=complete_names("service"))
@click.option("--all", "is_all", is_flag=True, help="All services of the environment; the same as naming none.")
@click.option("--dry-run", is_flag=True, help="Only show the moves.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@wait_options()
@connection_options()
@pass_session
def command(session: ApiSession, services: Sequence[str], is_all: bool, dry_run: bool, yes: bool) -> None:
    """Spread containers evenly over the hosts, for example after a host has joined or returned.

    Each replacement starts on its new host before the old container stops. A service moves one container at a time, or
    a tenth of its containers if it is large. Containers with data on their host do not move.
    """
    if services and is_all:
        raise click.UsageError("name services or use --all, not both")
    moves = _find_moves(session, services)
    if moves or session.settings.json:
        session.printer.rows(_columns(session), moves)
    else:
        session.note("nothing to move: all hosts have their share, as far as containers can move")
    if dry_run or not moves:
        return
    session.confirm(f"Move {count(len(moves), 'container')}{session.where}?", yes=yes)
    for move in moves:
        session.act("container", move["containerId"], "migrate", {"hostId": move["toHostId"]})
    if session.settings.wait:
        wait_for_moves(session, moves)


def _find_moves(session: ApiSession, services: Sequence[str]) -> list[Json]:
    owners = [session.path("service", each.id) for each in session.find_all("service", services)] if services else []
    found: dict[str, Json] = {}
    for path in owners or [session.scope]:
        for move in session.client.get(f"{path}/moves")["moves"]:
            found[move["containerId"]] = {"id": move["containerId"], **move}
    return list(found.values())


def _columns(session: ApiSession) -> list[Column]:
    names = {row["id"]: row.get("name") for row in session.list("host")}
    return [
        Column("CONTAINER", lambda row: row["name"]),
        Column("FROM", lambda row: names.get(row["hostId"], row["hostId"])),
        Column("TO", lambda row: row["toHost"]),
        Column("WHY", lambda row: row["why"], is_whole=True),
    ]


def wait_for_moves(session: ApiSession, moves: Sequence[Json]) -> None:
    """Wait until the containers have moved. Raises CliError if some cannot move, and NotConverged on timeout.

    `moves` are the API's entries for moves that have been requested, each with `containerId` and `name`. A container
    counts as moved once it is stopping, being removed or gone; its replacement is not checked.
    """
    left, staying = {move["containerId"]: move for move in moves}, list[Json]()

    def poll() -> PollResult[None]:
        rows = {row["id"]: row for row in session.list("container")}
        for each in list(left):
            row = rows.get(each)
            if row is None or row["state"] in (*REMOVED_STATES, "removing", "stopping"):
                del left[each]
            elif row.get("movesToHostId") is None:
                staying.append(left.pop(each))
        done = len(moves) - len(left) - len(staying)
        lines = [f"{done} of {count(len(moves), 'container')} moved"]
        names = {each["name"] for each in left.values()}
        starting = (row for key, row in rows.items() if key not in left and row["name"] in names)
        why = "; ".join(clean(f"{row['name']}: {message_of(row) or row['state']}") for row in starting)
        return PollResult(None, not left, lines, why=why or _names(left.values()), milestone=done)

    follow(session, poll, "the rebalancing", "see `node container ls`")
    if staying:
        what = f"{count(len(staying), 'container')} could not move: {_names(staying)}"
        raise CliError(what, "the new host cannot have it any more", "run `node rebalance` again")


def _names(moves: Any) -> str:
    return ", ".join(clean(each["name"]) for each in moves)
