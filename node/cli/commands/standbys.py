"""`stack standby` and `stack failover`: keep a copy of a stack's volumes on another host, and start it there."""

import math
import time
from collections.abc import Mapping

import click

from node.cli.commands.volume_moves import follow_moves, host_names, plan_moves, run_moves, services_of, show_plan
from node.cli.completing import complete_names
from node.cli.confirming import STANDBY_LOSS, confirm, yes_option
from node.cli.errors import CliError
from node.cli.following import PollResult, follow
from node.cli.lazy import CliCommand
from node.cli.names import REMOVED_STATES, UNREACHABLE_STATES
from node.cli.options import connection_options, follow_options, output_options, wait_options
from node.cli.output import clean, parse_span, render_moment, render_span
from node.cli.session import CLUSTER, ApiSession, Json, pass_session
from node.cli.waiting import wait_for_services
from node.sizes import render_size

ELECTION_SECONDS = 10.0
"""A cluster that has no leader for so long has lost its majority."""


_stack = click.argument("stack", shell_complete=complete_names("stack"))


def _find_standby(session: ApiSession, stack_id: str, name: str) -> Json:
    for row in session.client.list(session.path("standby"), environmentId=stack_id):
        return row
    raise CliError(
        f"{name} has no standby", None, f"`node stack standby {name} --every 1m` keeps a copy on another host"
    )


def _status(row: Json, hosts: Mapping[str, str]) -> Json:
    named = {"host": hosts.get(row["hostId"]), "standbyHost": hosts.get(row["copyHostId"])}
    return {**row, **named, "every": f"{row['everySeconds']}s", "copiedAt": row.get("copiedTS")}


def _describe(status: Json) -> str:
    name, every = clean(status["name"]), render_span(status["everySeconds"])
    if status["host"] is None:
        return f"{name} has no data yet; once it has, that is copied every {every}"
    lines = [f"{name} has its data on {status['host']}, and copies it every {every}"]
    if status["copiedAt"]:
        cost = f"{render_size(status['sentBytes'])} sent in {status['tookMillis'] / 1000:.1f} s"
        lines += [
            f"{status['standbyHost']} has the copy of {render_moment(status['copiedAt'] / 1000, time.time())}; {cost}"
        ]
    lines += [f"Not in the copy: {clean(', '.join(status['lacking']))}"] if status["lacking"] else []
    if text := status["problem"] or status["transitioningMessage"]:
        lines += [f"{'Problem' if status['problem'] else 'Now'}: {clean(text)}"]
    return "\n".join(lines)


def _wait_for_copy(session: ApiSession, row: Json) -> Json:
    """Return the standby once the host that should have the copy has one of all volumes."""
    name = clean(row["name"])

    def poll() -> PollResult[Json]:
        now = session.client.get(session.path("standby", row["id"]))
        if now["problem"] and not now["problem"].startswith(("its first copy", "its copy is late")):
            raise CliError(f"the standby of {name} is set, but cannot work yet", clean(now["problem"]))
        is_done = not now["hostId"] or (now["copyHostId"] == now["nextHostId"] and not now["transitioningMessage"])
        return PollResult(now, is_done, [] if is_done else [clean(now["transitioningMessage"] or "making a copy")])

    return follow(
        session, poll, f"the first copy of {name}", f"see `node stack standby {name}`", default_timeout=math.inf
    )


@click.command(
    "standby",
    cls=CliCommand,
    examples=("node stack standby shop --every 1m", "node stack standby shop", "node stack standby shop --off"),
)
@_stack
@click.option("--every", metavar="DURATION", help="Time between two copies, from 5s to 24h.")
@click.option("--host", help="The host for the copy, while it is up; `any` lets the cluster choose.")
@click.option("--off", is_flag=True, help="End the standby, and delete its copy and snapshots.")
@yes_option()
@follow_options(math.inf)
@output_options()
@connection_options()
@pass_session
def standby(session: ApiSession, stack: str, every: str | None, host: str | None, off: bool, yes: bool) -> None:
    """Keep a copy of a stack's volumes on another host, or show how old that is.

    Both hosts need a pool: a folder on btrfs, which `node host label HOST corral.pool=FOLDER` names. Volumes that are
    not in the pool yet move there, so their containers restart once. Later copies pause nothing.
    """
    if off and (every or host):
        raise click.UsageError("--off takes neither --every nor --host")
    found = session.find("stack", stack)
    name, path = clean(found.names[0]), session.path("stack", found.id)
    if off:
        confirm(session, "ends the standby of", "stack", [found], [stack], yes=yes, note=STANDBY_LOSS)
        session.printer.one(session.client.put(path, {"standbySeconds": 0}), f"{name} has no standby any more")
        return
    if every or host:
        body: Json = {"standbySeconds": int(parse_span(every)) if every else found.row["standbySeconds"] or 60}
        if host:
            body["standbyHostId"] = None if host == "any" else session.find("host", host).id
        session.client.put(path, body)
    row = _find_standby(session, found.id, name)
    status = _status(_wait_for_copy(session, row) if every or host else row, host_names(session))
    session.printer.one(status, _describe(status))


def describe_failover(row: Json, hosts: Mapping[str, str]) -> list[str]:
    """Return the lines that say what starting a stack from its standby copy does and loses."""
    name, source = clean(row["name"]), hosts[row["hostId"]]
    moment = render_moment(row["copiedTS"] / 1000, time.time())
    lines = [f"{name} starts on {hosts[row['copyHostId']]} from its standby copy: writes after {moment} are lost"]
    if others := [each for each in row["lacking"] if each not in row["needed"]]:
        lines += [f"Not in the copy, and left on {source}: {clean(', '.join(others))}"]
    lines += [f"It will not start yet, since {clean(row['obstacle'])}"] if row["obstacle"] else []
    return lines


def _describe_needed(row: Json, hosts: Mapping[str, str], *, lose_data: bool) -> list[str]:
    """Return the line on data that the stack starts without. That needs consent, since it is older than the copy."""
    needed, source = clean(", ".join(row["needed"])), hosts[row["hostId"]]
    if needed and not lose_data:
        rescue = f"`node volume rescue {source} --to {hosts[row['copyHostId']]}` restores that from backups"
        raise CliError(
            f"{clean(row['name'])} also needs data that is not in the copy",
            needed,
            f"wait for {source}; if it is lost for good, {rescue}; --lose-data starts without",
        )
    return [f"This stays on {source}, and is empty on the new host: {needed}"] if needed else []


def _is_silent(session: ApiSession, row: Json) -> bool:
    """Whether a standby's primary does not answer. The leader marks it as down some seconds later."""
    return session.client.get(session.path("host", row["hostId"])).get("agentState") in UNREACHABLE_STATES


def run_failover(session: ApiSession, row: Json, *, force: bool = False) -> Json:
    """Start a stack from its standby copy, and return the move once its volumes are on the other host."""

    began = time.monotonic()

    def poll() -> PollResult[None]:
        if time.monotonic() > began + ELECTION_SECONDS and session.client.get(CLUSTER, fields="staleSince").get(
            "staleSince"
        ):
            advice = "bring a host back, or give the others up with `node recover`; then fail over"
            raise CliError("nothing was done, since the cluster has no leader", None, advice)
        is_marked = session.client.get(session.path("standby", row["id"]))["isHostDown"]
        return PollResult(None, force or is_marked or not _is_silent(session, row), ["its host may only be restarting"])

    follow(session, poll, "the leader's verdict on the host", "nothing was done: see `node status`", must_finish=True)
    session.act("standby", row["id"], "failover", {"loseAfter": row["copiedTS"], "force": force})
    moves = session.client.get(session.path("host", row["hostId"]))["volumeMoves"]
    move = [each for each in moves if each["lostAfter"] and set(each["volumes"]) <= set(row["volumes"])][-1]
    return follow_moves(session, {move["uuid"]: None})[0]


@click.command("failover", cls=CliCommand, examples=("node stack failover shop --dry-run", "node stack failover shop"))
@_stack
@click.option(
    "--lose-data",
    is_flag=True,
    help="Use the last copy although the stack's host is up, or although it lacks data that the services need.",
)
@click.option("--dry-run", is_flag=True, help="Only show what would be done.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask.")
@wait_options(math.inf)
@connection_options()
@pass_session
def failover(session: ApiSession, stack: str, lose_data: bool, dry_run: bool, yes: bool) -> None:
    """Start a stack on its standby host.

    If its present host is up, the containers stop, the last changes are sent, and nothing is lost. If that host is
    down, the writes after the last copy are lost; waiting for a reboot loses nothing. Its volumes stay, as outdated.
    """
    found = session.find_all("stack", [stack], include="services")[0]
    row, hosts = _find_standby(session, found.id, name := clean(found.names[0])), host_names(session)
    if row["copyHostId"] is None:
        raise CliError(
            f"{name} has no standby copy yet",
            row["problem"] and clean(row["problem"]),
            f"see `node stack standby {name}`",
        )
    result: Json = {"from": hosts[row["hostId"]], "to": hosts[row["copyHostId"]], "lostAfter": None}
    services = {each["id"] for each in found.row["services"] if each["state"] not in REMOVED_STATES}
    is_down = _is_silent(session, row)
    if is_down or lose_data:
        moves, result["lostAfter"] = [], row["copiedTS"]
        session.note("\n".join([*describe_failover(row, hosts), *_describe_needed(row, hosts, lose_data=lose_data)]))
        if is_down:
            session.note(f"If {result['from']} may only be cut off, turn it off first: clients may still reach it")
    else:
        moves = _plan_switch(session, row, result["from"])
    if dry_run:
        session.printer.one(result, "nothing was done")
        return
    session.confirm(f"Fail over{session.where}?", yes=yes)
    if moves:
        run_moves(session, moves, overwrite=False)
    else:
        result["lostAfter"] = run_failover(session, row, force=lose_data)["lostAfter"]
    wait_for_services(session, services | services_of(moves))
    session.printer.one(result, f"{name} {'runs' if session.settings.wait else 'is moving'} on {result['to']}")


def _plan_switch(session: ApiSession, row: Json, source: str) -> list[Json]:
    """Return and show the move of a stack from a primary that is up."""
    moves = plan_moves(session, row["hostId"], {"volumes": row["volumes"][:1], "hostId": row["copyHostId"]})
    way_out = f"if {source} has only just died, try again in a moment; --lose-data starts from the last copy"
    if why := moves[0]["why"] or (moves[0]["overwrites"] and "one of the two pools takes no snapshots"):
        raise CliError(f"{clean(row['name'])} cannot move without a loss", clean(why), way_out)
    show_plan(session, moves)
    session.note("Nothing is lost.")
    return moves
