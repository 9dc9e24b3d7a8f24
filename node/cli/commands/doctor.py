"""`doctor`: let a running node check itself and its connections to the other hosts."""

from typing import Any

import click

from node.cli.errors import FAILED
from node.cli.lazy import CliCommand
from node.cli.options import one_options, reach_options
from node.cli.output import Column
from node.cli.session import CLUSTER, ApiSession, pass_session

DOCTOR_TIMEOUT = 120.0
Json = dict[str, Any]


@click.command("doctor", cls=CliCommand, examples=("node doctor", "node doctor --url http://h2:8080 --json"))
@one_options()
@reach_options()
@pass_session
def command(session: ApiSession) -> None:
    """Check this node and its connections to the other hosts; exits 1 if anything fails."""
    report = session.client.post(f"{CLUSTER}/?action=doctor", timeout=DOCTOR_TIMEOUT)
    findings: list[Json] = report.get("findings") or []
    columns = [
        Column("RESULT", lambda row: "FAIL" if row["level"] == "fail" else row["level"], is_state=True),
        Column("CHECK", lambda row: row["check"]),
        Column("DETAIL", lambda row: row.get("detail"), is_whole=True),
        Column("TRY", lambda row: row.get("try") if row["level"] != "ok" else None, is_whole=True),
    ]
    session.printer.rows(columns, findings)
    if any(row["level"] == "fail" for row in findings):
        raise click.exceptions.Exit(FAILED)
