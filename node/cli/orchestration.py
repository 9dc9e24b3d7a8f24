"""Shared code of `swarm` and `kubernetes`: the orchestrator check, `status`, and the handover of a control role.

An environment (an isolated set of hosts) may run one of these two orchestrators. A host has the control role if it is a
Swarm manager or runs the Kubernetes control plane. A `host_path` is a host's path in the API.
"""

import shlex
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import click

from node.cli.errors import CliError, NotConverged
from node.cli.following import PollResult, follow
from node.cli.lazy import CliCommand
from node.cli.names import REMOVED_STATES, UNREACHABLE_STATES
from node.cli.options import connection_options, list_options, timeout_option
from node.cli.output import Column, clean
from node.cli.session import ApiSession, pass_session

Json = dict[str, Any]
READY_SECONDS = 600.0
"""Default timeout of `status --wait`."""
HAND_OVER_SECONDS = 300.0
"""Default timeout of `hand_over`."""
COLUMNS = (
    Column("ID", lambda row: row["id"]),
    Column("HOST", lambda row: row["host"]),
    Column("ROLE", lambda row: row["role"]),
    Column("PHASE", lambda row: row["phase"], is_state=True),
    Column("MESSAGE", lambda row: row["message"], is_whole=True),
)


def require_orchestrator(session: ApiSession, name: str) -> None:
    """Raise CliError unless the current environment uses the orchestrator `name`."""
    row = session.environment
    if (chosen := row.get("orchestration", "cattle")) != name:
        try_ = f"name another one with --env, or `node env update {clean(row['name'])} --orchestration {name}`"
        raise CliError(f"environment {clean(row['name'])} does not use {name}", f"it uses {chosen}", try_)


def host_status(host: Json, name: str) -> Json:
    """Convert the API resource `host` to a row of the `status` table for the orchestrator `name`.

    An unreachable host is shown as down, not with its stale report.
    """
    status = host.get("orchestration") or {"phase": "starting", "message": "", "control": False, "api": False}
    if host.get("agentState") in UNREACHABLE_STATES:
        status = {**status, "phase": "down", "message": host.get("transitioningMessage") or "", "api": False}
    role = ("manager" if name == "swarm" else "control") if status["control"] else "worker"
    title = host.get("name") or host["hostname"]
    return {"id": host["id"], "host": title, "state": host["state"], "role": role, **status}


def _lacks_controls(rows: Sequence[Json]) -> str:
    """Return how many managers or control hosts are still to come; empty if there are enough to survive a failure."""
    controls, active = sum(row["control"] for row in rows), sum(row["state"] == "active" for row in rows)
    return f"only {controls} of 3 hosts manage it so far" if controls < 3 <= active else ""


def not_ready_reason(rows: Sequence[Json]) -> str:
    """Return why the orchestrator is not ready, given each host's `host_status`; empty if it is ready."""
    if not rows:
        return "the environment has no hosts"
    waiting = [f"{clean(row['host'])}: {row['phase']}" for row in rows if row["phase"] != "ready"]
    return ", ".join(waiting) or (_lacks_controls(rows) if _is_served(rows) else "no host serves its API")


def _is_served(rows: Sequence[Json]) -> bool:
    return any(row["api"] for row in rows)


def _advice(rows: Sequence[Json], name: str, environment: str) -> str:
    where = f"--env {shlex.quote(environment)}"
    if not rows:
        return f"`node token create {where}` prints the line that adds one"
    if any(row["phase"] == "down" for row in rows):
        return f"`node problems {where}` says what to do about a host that is down; with a majority the others go on"
    return f"do what the messages say, or `node {name} status {where} --wait`"


def _fetch_statuses(session: ApiSession, name: str) -> list[Json]:
    return [host_status(host, name) for host in session.list("host") if host["state"] not in REMOVED_STATES]


def _wait(session: ApiSession, name: str) -> None:
    def poll() -> PollResult[None]:
        rows = _fetch_statuses(session, name)
        if not not_ready_reason(rows):
            return PollResult(None, is_done=True)
        lines = [clean(f"host {row['host']}: {row['message'] or row['phase']}") for row in rows]
        return PollResult(None, False, lines or ["waits for a host to join"])

    with suppress(NotConverged):  # The caller prints the hosts first, and has advice for their state.
        follow(session, poll, f"the start of {name}", f"`node {name} status`", default_timeout=READY_SECONDS)


def _others(session: ApiSession, host: Json) -> list[Json]:
    hosts = session.client.list(f"/v1/projects/{host['accountId']}/hosts")
    others = (each for each in hosts if each["id"] != host["id"] and each["state"] not in REMOVED_STATES)
    return [host_status(each, "") for each in others]


def _is_needed(session: ApiSession, host: Json) -> bool:
    """Return whether a host is a manager or control host, and fewer than two others serve the orchestrator's API."""
    is_control: bool = host_status(host, "")["control"]
    return is_control and sum(each["control"] and each["api"] for each in _others(session, host)) < 2


def can_hand_over(session: ApiSession, host_path: str) -> bool:
    """Return whether a host that is about to leave should first hand its control role to another host.

    True only if all three conditions hold: the host has the control role, fewer than two other control hosts serve the
    orchestrator's API, and another active host is able to take over.
    """
    if not _is_needed(session, host := session.client.get(host_path)):
        return False
    others = _others(session, host)
    is_one_dead = any(each["control"] and each["phase"] == "down" for each in others)
    able = [each for each in others if each["state"] == "active" and each["phase"] in ("starting", "ready")]
    return any(not (is_one_dead and each["control"]) for each in able)


def hand_over(session: ApiSession, host_path: str, name: str) -> None:
    """Deactivate a host, and wait until other hosts have taken over its control role.

    `name` is the host's name, for messages.
    """
    if session.client.get(host_path)["state"] == "active":
        session.client.post(f"{host_path}/?action=deactivate")

    def poll() -> PollResult[None]:
        host = session.client.get(host_path)
        message = clean(host_status(host, "")["message"])
        line = f"{name} hands its control role to another host{message and f': {message}'}"
        return PollResult(None, not _is_needed(session, host), [line])

    advice = f"{name} has not left: `node leave` again, perhaps with --force; or `node host activate {name}` to stay"
    follow(session, poll, "the handover", advice, default_timeout=HAND_OVER_SECONDS, must_finish=True)


def status_command(name: str) -> click.Command:
    """Build the `status` subcommand for the orchestrator `name`: "swarm" or "kubernetes"."""

    @click.command("status", cls=CliCommand, examples=(f"node {name} status", f"node {name} status --wait"))
    @click.option("--wait/--no-wait", "waits", help="Wait until all hosts are ready, and the API is served.")
    @timeout_option(READY_SECONDS)
    @list_options()
    @connection_options()
    @pass_session
    def status(session: ApiSession, waits: bool) -> None:
        """Show each host's role, and what it waits for or lacks.

        If not all is ready, the exit code is 1, or 3 after --wait has timed out.
        """
        require_orchestrator(session, name)
        if waits:
            _wait(session, name)
        rows = _fetch_statuses(session, name)
        session.printer.rows(COLUMNS, rows)
        if why := not_ready_reason(rows):
            try_ = _advice(rows, name, clean(session.environment["name"]))
            what = f"{name} answers, but is degraded" if _is_served(rows) else f"{name} is not ready"
            raise (NotConverged if waits else CliError)(what, why, try_)

    return status
