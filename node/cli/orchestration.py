"""What `swarm` and `kubernetes` share: the check of the choice, `status`, and the leaving of a control host."""

import shlex
import time
from collections.abc import Sequence
from typing import Any

import click

from node.cli.errors import CliError, Interrupted, NotConverged
from node.cli.lazy import CliCommand
from node.cli.names import AWAY, GONE
from node.cli.options import list_options, reach_options
from node.cli.output import Column, clean
from node.cli.session import ApiSession, pass_session
from node.cli.waiting import display_for

Json = dict[str, Any]
POLL_SECONDS = 0.5
HAND_OVER_SECONDS = 300.0
COLUMNS = (
    Column("ID", lambda row: row["id"]),
    Column("HOST", lambda row: row["host"]),
    Column("ROLE", lambda row: row["role"]),
    Column("PHASE", lambda row: row["phase"], is_state=True),
    Column("MESSAGE", lambda row: row["message"], is_whole=True),
)


def require_choice(session: ApiSession, name: str) -> None:
    """Raise CliError unless the environment that commands work in has chosen `name`."""
    row = session.environment
    if (chosen := row.get("orchestration", "cattle")) != name:
        try_ = f"name another one with --env, or `node env update {clean(row['name'])} --orchestration {name}`"
        raise CliError(f"environment {clean(row['name'])} does not use {name}", f"it uses {chosen}", try_)


def host_status(host: Json, name: str) -> Json:
    """Return a host's row of `status`; what a host that is down has said last is no longer true."""
    status = host.get("orchestration") or {"phase": "starting", "message": "", "control": False, "api": False}
    if host.get("agentState") in AWAY:
        status = {**status, "phase": "down", "message": host.get("transitioningMessage") or "", "api": False}
    role = ("manager" if name == "swarm" else "control") if status["control"] else "worker"
    return {"id": host["id"], "host": host.get("name") or host["hostname"], "role": role, **status}


def lacking(rows: Sequence[Json]) -> str:
    """Return why the orchestrator is not ready; empty if it is."""
    if not rows:
        return "the environment has no hosts"
    waiting = [f"{clean(row['host'])}: {row['phase']}" for row in rows if row["phase"] != "ready"]
    return ", ".join(waiting) or ("" if any(row["api"] for row in rows) else "no host serves its API")


def _advice(rows: Sequence[Json], name: str, environment: str) -> str:
    where = f"--env {shlex.quote(environment)}"
    if not rows:
        return f"`node token create {where}` prints the line that adds one"
    if any(row["phase"] == "down" for row in rows):
        return f"`node problems {where}` says what to do about a host that is down; with a majority the others go on"
    return f"do what the messages say, or `node {name} status {where} --wait`"


def _look(session: ApiSession, name: str) -> list[Json]:
    return [host_status(host, name) for host in session.list("host") if host["state"] not in GONE]


def _wait(session: ApiSession, name: str, seconds: float) -> list[Json]:
    display, end = display_for(session), time.monotonic() + seconds
    try:
        while lacking(rows := _look(session, name)) and time.monotonic() < end:
            lines = [clean(f"host {row['host']}: {row['message'] or row['phase']}") for row in rows]
            display.show(lines or ["waits for a host to join"])
            time.sleep(POLL_SECONDS)
    except KeyboardInterrupt:
        raise Interrupted("stopped waiting; the hosts go on", try_=f"`node {name} status`") from None
    return rows


def _others(session: ApiSession, host: Json) -> list[Json]:
    hosts = session.client.list(f"/v1/projects/{host['accountId']}/hosts")
    others = (each for each in hosts if each["id"] != host["id"] and each["state"] not in GONE)
    return [host_status(each, "") | {"state": each["state"]} for each in others]


def _is_needed(session: ApiSession, host: Json) -> bool:
    """Whether a host is a manager or a control host, and no two others go on without it."""
    is_control: bool = host_status(host, "")["control"]
    return is_control and sum(each["control"] and each["api"] for each in _others(session, host)) < 2


def can_hand_over(session: ApiSession, host_path: str) -> bool:
    """Whether a host is needed as a manager or a control host, and another one can take its place."""
    if not _is_needed(session, host := session.client.get(host_path)):
        return False
    others = _others(session, host)
    is_one_dead = any(each["control"] and each["phase"] == "down" for each in others)
    able = [each for each in others if each["state"] == "active" and each["phase"] in ("starting", "ready")]
    return any(not (is_one_dead and each["control"]) for each in able)


def hand_over(session: ApiSession, host_path: str, name: str) -> None:
    """Deactivate a host, and return when it is not needed as a manager or control host any more."""
    display, end = display_for(session), time.monotonic() + HAND_OVER_SECONDS
    try_ = f"`node leave` again, perhaps with --force; or `node host activate {name}` to stay"
    try:
        if session.client.get(host_path)["state"] == "active":
            session.client.post(f"{host_path}/?action=deactivate")
        while _is_needed(session, host := session.client.get(host_path)):
            told = clean(host_status(host, "")["message"])
            display.show([f"{name} hands its control role to another host{told and f': {told}'}"])
            if time.monotonic() > end:
                raise NotConverged(f"{name} has not left: no other host has taken its control role", told, try_)
            time.sleep(POLL_SECONDS)
    except KeyboardInterrupt:
        raise Interrupted(f"{name} has not left, and is inactive", try_=try_) from None


def status_command(name: str) -> click.Command:
    """Return `status` for the group `name`."""

    @click.command("status", cls=CliCommand, examples=(f"node {name} status", f"node {name} status --wait"))
    @click.option("--wait", "waits", is_flag=True, help="Wait until all hosts are ready, and the API is served.")
    @click.option("--wait-timeout", "seconds", type=float, default=600, metavar="SECONDS", help="Default: 600.")
    @list_options()
    @reach_options()
    @pass_session
    def status(session: ApiSession, waits: bool, seconds: float) -> None:
        """Show each host's role, and what it waits for or lacks.  Exits with 1 unless all is ready; --wait with 3."""
        require_choice(session, name)
        rows = _wait(session, name, seconds) if waits else _look(session, name)
        session.printer.rows(COLUMNS, rows)
        if why := lacking(rows):
            try_ = _advice(rows, name, clean(session.environment["name"]))
            raise (NotConverged if waits else CliError)(f"{name} is not ready", why, try_)

    return status
