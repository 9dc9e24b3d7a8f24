"""`swarm recover`: recover a Swarm that has lost quorum from a surviving manager, after showing what will be lost."""

import sys
from typing import Any

import click

from node.cli.client import ApiFailure
from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, output_options
from node.cli.orchestration import require_orchestrator
from node.cli.output import clean
from node.cli.session import ApiSession, pass_session

TIMEOUT = 60.0
"""Seconds to wait for the API to plan or to start a recovery."""


@click.command("recover", cls=CliCommand, examples=("node swarm recover --dry-run", "node swarm recover"))
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@click.option("--empty", is_flag=True, help="If no manager survives, create a new swarm without any services.")
@click.option("--dry-run", is_flag=True, help="Only show what would happen.")
@output_options()
@connection_options()
@pass_session
def recover(session: ApiSession, yes: bool, empty: bool, dry_run: bool) -> None:
    """Recover a swarm that has lost most of its managers for good, from a surviving manager.

    If Corral has lost its own majority, too, run `node recover` first.
    """
    require_orchestrator(session, "swarm")
    plan = _post(session, "planswarmrecovery", {})
    if dry_run:
        session.printer.one(plan, _describe(plan))
        return
    session.note(_describe(plan))
    if plan["empty"] and not empty:
        raise CliError("nothing was done", "no manager survives", "bring one back, or add --empty")
    if not yes and not sys.stdin.isatty():
        raise CliError("nothing was done", "there is no terminal to ask on", "add --yes")
    if not yes and not click.confirm("This cannot be undone. Continue?", err=True):
        raise CliError("nothing was done")
    _post(session, "recoverswarm", {"hostId": plan["hostId"], "empty": plan["empty"]})
    session.printer.one(plan, f"{clean(plan['hostName'])} takes over; `node swarm status --wait` follows that.")


def _post(session: ApiSession, action: str, body: dict[str, Any]) -> dict[str, Any]:
    path = f"/v1/projects/{session.environment['id']}/?action={action}"
    try:
        return session.client.post(path, body, timeout=TIMEOUT, is_patient=False)
    except ApiFailure as failure:
        try_ = "if `node status` shows no leader, run `node recover` first" if failure.status == 503 else failure.try_
        raise CliError("the swarm was not recovered", failure.why, try_) from None


def _describe(plan: dict[str, Any]) -> str:
    name, silent = clean(plan["hostName"]), clean(", ".join(plan["silent"]))
    if plan["empty"]:
        first = f"{name} founds a new, empty swarm. All services, networks, secrets and configs are lost, and all tasks"
        first += " stop; volumes stay."
    else:
        first = f"{name} becomes the only manager. Changes that have not reached it are lost; the tasks on all"
        first += " managers restart."
    return first + (f"\nNo answer from {silent}: a manager that returns gives up its data." if silent else "")
