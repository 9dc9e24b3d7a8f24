"""`service run` and `service runs`, and the options that give a service a schedule."""

import time
from collections.abc import Callable
from datetime import datetime
from typing import Any

import click

from node.cli.completing import complete_names
from node.cli.crashes import last_lines
from node.cli.errors import CliError
from node.cli.following import PollResult, follow
from node.cli.lazy import CliCommand
from node.cli.names import NamedRow
from node.cli.options import all_options, connection_options, follow_options, list_options, output_options
from node.cli.output import Column, clean, parse_span, render_moment, render_span
from node.cli.session import ApiSession, pass_session
from node.cli.settings import WAIT_TIMEOUT

Json = dict[str, Any]


def schedule_options[F: Callable[..., Any]]() -> Callable[[F], F]:
    """Add --schedule, --timezone and --run-timeout."""
    return all_options(
        [
            click.option("--schedule", metavar="CRON", help="When a scheduled job runs, such as '30 2 * * *'."),
            click.option("--timezone", metavar="ZONE", help="The schedule's zone, such as Europe/Berlin; else UTC."),
            click.option("--run-timeout", metavar="DURATION", help="Time limit of a run, such as 10m; else 1h."),
        ]
    )


def schedule_fields(schedule: str | None, timezone: str | None, run_timeout: str | None) -> Json:
    """Return the field `schedule` of an API request for these options; nothing if none is given."""
    timeout = None if run_timeout is None else int(parse_span(run_timeout) * 1000)
    parts = {"cron": schedule, "timezone": timezone, "timeoutMillis": timeout}
    given = {name: value for name, value in parts.items() if value is not None}
    return {"schedule": given} if given else {}


def note_next_run(session: ApiSession, row: Json) -> None:
    """Tell the user the schedule of a service and its next due time, if it has a schedule."""
    if schedule := row.get("schedule"):
        due = row["nextRunTS"] and datetime.fromtimestamp(row["nextRunTS"] / 1000).astimezone()
        following = f"next run: {due:%Y-%m-%d %H:%M %Z}" if due else f"no next run: it is {row['state']}"
        session.note(clean(f"schedule: {schedule['cron']} ({schedule['timezone']}); {following}"))


def _find_job(session: ApiSession, name: str) -> NamedRow:
    found = session.find("service", name)
    if not found.row.get("schedule"):
        try_ = "create one with `node service create --schedule`; `node run` starts a one-off container"
        raise CliError(f"{found.names[0]} is no scheduled job", try_=try_)
    return found


@click.command(
    "runs", cls=CliCommand, examples=("node service runs shop/report", "node service runs shop/report --json")
)
@click.argument("service", shell_complete=complete_names("service"))
@list_options()
@connection_options()
@pass_session
def runs(session: ApiSession, service: str) -> None:
    """List the last runs of a scheduled job, and say when it is due next.  `node logs CONTAINER` shows a run's log."""
    row, now = _find_job(session, service).row, time.time()
    columns = [
        Column("RUN", lambda run: run["number"]),
        Column("BEGAN", lambda run: render_moment(run["beganTS"] / 1000, now)),
        Column("TOOK", lambda run: run["endedTS"] and render_span((run["endedTS"] - run["beganTS"]) / 1000)),
        Column("STATE", lambda run: run["state"], is_state=True),
        Column("EXIT", lambda run: run["exitCode"]),
        Column("CONTAINER", lambda run: run["instanceId"]),
        Column("MESSAGE", lambda run: run["message"], is_whole=True),
    ]
    session.printer.rows(columns, [{"id": run["number"], **run} for run in row["runs"]])
    note_next_run(session, row)


@click.command(
    "run", cls=CliCommand, examples=("node service run shop/report", "node service run shop/report --no-wait")
)
@click.argument("service", shell_complete=complete_names("service"))
@follow_options()
@output_options()
@connection_options()
@pass_session
def run(session: ApiSession, service: str) -> None:
    """Run a scheduled job now, wait for its end, and fail if it fails.

    Unless --wait-timeout is given, the wait also lasts for the job's time limit.
    """
    found = _find_job(session, service)
    name = found.names[0]
    if found.row["state"] in ("inactive", "deactivating"):
        raise CliError(f"{name} cannot run while it is {found.row['state']}", try_=f"`node service start {name}`")
    number = session.act("service", found.id, "run")["runs"][0]["number"]
    limit = WAIT_TIMEOUT + found.row["schedule"]["timeoutMillis"] / 1000
    subject = f"run {number} of {name}"

    def poll() -> PollResult[Json]:
        kept = session.client.get(session.path("service", found.id))["runs"]
        if (own := next((each for each in kept if each["number"] == number), None)) is None:
            raise CliError(f"{subject} has ended, and is no longer kept", try_=f"see `node history {name}`")
        line = clean(f"{subject}: {own['message'] or own['state']}")
        return PollResult({"id": number, **own}, own["state"] != "running", [line])

    result = follow(session, poll, subject, f"see `node service runs {name}`", default_timeout=limit)
    if result["state"] == "failed":
        container = result["instanceId"]
        log = last_lines(session, {"id": container}) if container else ()
        try_ = f"see `node logs {container}`" if log else f"see `node history {name}`"
        raise CliError(f"{subject} failed", clean(result["message"]), try_, log=log)
    session.printer.one(result, f"{subject} has {'begun' if result['state'] == 'running' else 'succeeded'}")
