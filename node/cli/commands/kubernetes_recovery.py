"""`kubernetes recover` and `kubernetes snapshots`: recover etcd after it has lost quorum.

Recovery starts from a surviving member or a snapshot, and first shows which data will be lost.
"""

import time
from typing import Any

import click

from node.cli.client import ApiFailure
from node.cli.errors import CliError
from node.cli.lazy import CliCommand
from node.cli.options import connection_options, list_options, output_options
from node.cli.orchestration import require_orchestrator
from node.cli.output import Column, clean, render_moment
from node.cli.session import ApiSession, pass_session

TIMEOUT = 60.0


@click.command("snapshots", cls=CliCommand, examples=("node kubernetes snapshots", "node kubernetes snapshots --json"))
@list_options()
@connection_options()
@pass_session
def snapshots(session: ApiSession) -> None:
    """List the snapshots of etcd on the hosts that answer."""
    columns = [
        Column("NAME", lambda row: row["id"], is_whole=True),
        Column("TAKEN", lambda row: render_moment(row["createdTS"] / 1000, time.time())),
        Column("HOST", lambda row: row["hostName"]),
    ]
    session.printer.rows(columns, _post(session, "planetcdrecovery", {})["snapshots"])


@click.command("recover", cls=CliCommand, examples=("node kubernetes recover --dry-run", "node kubernetes recover"))
@click.option("--snapshot", metavar="NAME", help="Restore this snapshot; see `node kubernetes snapshots`.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
@click.option("--dry-run", is_flag=True, help="Only show what would happen.")
@output_options()
@connection_options()
@pass_session
def recover(session: ApiSession, snapshot: str | None, yes: bool, dry_run: bool) -> None:
    """Start etcd anew after it has lost its majority: from a member that is left, or else from the newest snapshot.

    If Corral has lost its own majority, too, run `node recover` first.
    """
    plan = _post(session, "planetcdrecovery", {"snapshot": snapshot})
    if plan["refusal"]:
        raise CliError("nothing was done", clean(plan["refusal"]))
    if dry_run:
        session.printer.one(plan, _describe(plan))
        return
    session.note(_describe(plan))
    session.confirm("Recover Kubernetes?", yes=yes)
    _post(session, "recoveretcd", {"hostId": plan["hostId"], "snapshot": plan["snapshot"]})
    session.printer.one(plan, f"{clean(plan['hostName'])} takes over; `node kubernetes status --wait` follows that.")


def _post(session: ApiSession, action: str, body: dict[str, Any]) -> dict[str, Any]:
    require_orchestrator(session, "kubernetes")
    path = f"/v1/projects/{session.environment['id']}/?action={action}"
    try:
        return session.client.post(path, body, timeout=TIMEOUT, is_patient=False)
    except ApiFailure as failure:
        if failure.status != 503:
            raise
        raise CliError("Corral has no leader", failure.why, "if that lasts, run `node recover` first") from None


def _describe(plan: dict[str, Any]) -> str:
    when = render_moment(plan["writtenTS"] / 1000, time.time())
    source = f"the snapshot {plan['snapshot']} of {when}" if plan["snapshot"] else f"its data, last written {when}"
    lost = "ALL LATER CHANGES ARE LOST, and pods made since end." if plan["snapshot"] else "What it has missed is lost."
    lines = [
        f"{plan['hostName']} becomes the only control host, with {source}.",
        lost,
        "The control plane and the kubelets restart.  Each control host moves its old data aside.",
        *(f"{name} does not answer: it does the same if it returns." for name in plan["silent"]),
    ]
    return "\n".join(map(clean, lines))
