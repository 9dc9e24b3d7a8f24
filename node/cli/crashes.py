"""Crash-loop detection for commands that wait on containers, and fetching of a crashed container's last log lines.

A service's container is restarted when it exits, so a crash loop looks like a service that runs most of the time. The
state and the start count tell them apart.

A `row` is a container's JSON object in the API.
"""

import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Any

from node.cli.errors import CliError
from node.cli.output import clean
from node.cli.session import ApiSession
lazy from node.cli.sockets import SocketEnded, connect_with

Json = dict[str, Any]

START_ONCE = "io.rancher.container.start_once"
"""The label that marks a container as a job, which runs once and is expected to exit."""
CRASH_TIMEOUT = 4.0
"""Grace period in seconds after a container's first exit. If the container is down after it, it counts as crashed.

During the grace period the container may be retrying while a dependency starts. A container that has failed and is in
the state `stopped` gets no grace period.
"""
START_TIMEOUT = 30.0
"""Grace period in seconds for a container that is starting again after what may have been a deliberate stop.

It applies instead of CRASH_TIMEOUT, and is longer because a busy host is slow to start containers.
"""
ERROR_TIMEOUT = 8.0
"""Seconds that a container may stay in the error state before the wait for it fails.

Its host retries meanwhile, and a registry outage may pass.
"""
MAX_RESTARTS = 3
"""Number of observed restarts at which a container counts as being in a crash loop."""
LAST_LINES = 10
"""Number of log lines that `last_lines` fetches."""
READ_TIMEOUT = 5.0
"""Seconds that `last_lines` spends reading a log at most."""


def has_exited_unexpectedly(row: Json) -> bool:
    """Return whether a container that should run has exited by itself or can never run. Completed jobs do not count."""
    if cannot_run(row):
        return True
    if row.get("exitCause") is None or row.get("state") not in ("starting", "restarting", "stopped"):
        return False
    return row.get("state") != "stopped" or not is_completed(row)


def is_completed(row: Json) -> bool:
    """Return whether a container has exited by itself with code 0, as a job does."""
    return row.get("exitCause") == "exited" and row.get("exitCode") == 0


def runs_once(row: Json) -> bool:
    """Return whether a container is a job, which is expected to exit."""
    return (row.get("labels") or {}).get(START_ONCE) == "true"


def describe_crash(row: Json) -> str:
    """Return the phrase that follows the service's name in the error about this crashed container."""
    return "has failed" if runs_once(row) else "does not keep running"


def fails_to_start(row: Json) -> bool:
    """Return whether the host's last attempt to create or start a container has failed, even if it has run before."""
    has_failed = row["state"] == "starting" and row.get("condition") == "failed"
    return row["state"] == "error" or (has_failed and row.get("exitCause") in (None, "twin"))


def cannot_run(row: Json) -> bool:
    """Whether no later attempt helps a container: its image lacks the program, or a twin runs that on its data."""
    return row.get("exitCause") in ("no-program", "twin")


@dataclass(slots=True)
class CrashWatch:
    """Detects crashes in the containers that a command waits for, across polls. Times are from the caller's clock."""

    starts: dict[str, int] | None = None
    """The start count of each container at the last poll, by id; None before the first poll."""
    is_new: bool = False
    """Whether the command has just created the containers, so that no exit can stem from an earlier run."""
    changed_at: float = -inf
    """When any container was last seen to start or exit."""
    ended_at: dict[str, float] = field(default_factory=dict)
    """When each container was first seen to have exited, by id."""
    restarts: Counter[str] = field(default_factory=Counter)
    """The number of observed restarts of each container; a service restart adds one to each."""
    crashed: Json | None = None
    """A container that had exited at the last poll, or had restarted since the poll before.

    For a container in a crash loop, this is the last row that had an exit code.
    """
    exited: dict[str, Json] = field(default_factory=dict)
    """The last row of each container in which it had exited, by id."""

    errors_since: dict[str, float] = field(default_factory=dict)
    """Since when each container that its host cannot create or start has been failing, by id."""
    initially_stopped: set[tuple[str, int]] = field(default_factory=set)
    """Id and start count of containers that were not running when first seen; their exit status is from an old run."""

    def note(self, rows: Sequence[Json], now: float) -> None:
        """Record the container rows of one poll."""
        new = (row for row in rows if str(row.get("id")) not in (self.starts or ()))
        self.initially_stopped.update(_run_of(row) for row in new if row.get("state") != "running" and not self.is_new)
        starts = {str(row.get("id")): int(row.get("startCount") or 0) for row in rows}
        before = starts if self.starts is None else self.starts
        again = [row for row in rows if 0 < before.get(str(row.get("id")), 0) < starts[str(row.get("id"))]]
        crashed = [*filter(has_exited_unexpectedly, rows), *again]
        self.restarts.update(str(row.get("id")) for row in again)
        for row in crashed:
            self.ended_at.setdefault(str(row.get("id")), now)
        self.exited |= {str(row.get("id")): row for row in rows if has_exited_unexpectedly(row)}
        self.crashed = next(iter(sorted(crashed, key=lambda row: not self._has_failed(row, now))), None)
        if self.crashed is not None and self.restarts[key := str(self.crashed.get("id"))] >= MAX_RESTARTS:
            self.crashed = self.exited.get(key, self.crashed)
        if crashed or any(count > before.get(each, 0) for each, count in starts.items()):
            self.changed_at = now
        self.starts = starts
        self.errors_since = {row["id"]: self.errors_since.get(row["id"], now) for row in rows if fails_to_start(row)}

    def unstartable(self, rows: Sequence[Json], now: float) -> Json | None:
        """Return one of the last poll's `rows` that has been failing to start for ERROR_TIMEOUT, or None."""
        return next((row for row in rows if now - self.errors_since.get(row["id"], now) >= ERROR_TIMEOUT), None)

    def is_steady(self, now: float, steady: float) -> bool:
        """Return whether no container has started or exited for `steady` seconds."""
        return now - self.changed_at >= steady and (self.crashed is None or not has_exited_unexpectedly(self.crashed))

    def has_crashed(self, now: float) -> bool:
        """Return whether a container has exited permanently or is in a crash loop."""
        return self.crashed is not None and self._has_failed(self.crashed, now)

    def _has_failed(self, row: Json, now: float) -> bool:
        each = str(row.get("id"))
        # The first exit of an existing container may be a planned restart, for example after a secret changed.
        may_be_stopped = _run_of(row) in self.initially_stopped or not (self.is_new or self.restarts[each])
        timeout = START_TIMEOUT if may_be_stopped and row["state"] == "starting" else CRASH_TIMEOUT
        has_ended = has_exited_unexpectedly(row) and (row["state"] == "stopped" or now - self.ended_at[each] >= timeout)
        return has_ended or self.restarts[each] >= MAX_RESTARTS


def _run_of(row: Json) -> tuple[str, int]:
    return str(row.get("id")), int(row.get("startCount") or 0)


def describe_exit(row: Json) -> str:
    """Describe how a container exited, such as `web_nginx_1 exited with code 3, after 4 starts`."""
    if cannot_run(row):
        return clean(f"{row.get('name')}: {row['transitioningMessage']}")
    how = f"exited with code {row['exitCode']}" if has_exited_unexpectedly(row) else "has ended by itself"
    how += ": out of memory" if row.get("exitCause") == "out-of-memory" else ""
    starts = int(row.get("startCount") or 0)
    how += f", after {starts} starts" if starts > 1 else ""
    how += "; it may have been stopped for failing its health check" if _may_be_unhealthy(row) else ""
    return f"{clean(str(row.get('name')))} {how}"


def _may_be_unhealthy(row: Json) -> bool:
    """Return whether a health-checked container exited as if signalled. Unhealthy ones with data restart in place."""
    is_checked = any(row.get(name) for name in ("healthCheck", "healthCmd", "healthState"))
    return is_checked and not runs_once(row) and row.get("exitCause") == "exited" and row["exitCode"] in (0, 137, 143)


def last_lines(session: ApiSession, row: Json) -> tuple[str, ...]:
    """Return the last lines of a container's log; none if it cannot be read."""
    try:
        access = session.act("container", str(row["id"]), "logs", {"follow": False, "lines": LAST_LINES})
        socket = connect_with(session.target, access)
    except CliError:
        return ()
    lines: list[str] = []
    give_up_at = time.monotonic() + READ_TIMEOUT
    try:
        while True:
            text = str(socket.receive(timeout=max(0.0, give_up_at - time.monotonic())))
            lines.append(clean(text.split(" ", 2)[-1]))
    except SocketEnded, TimeoutError:
        return tuple(lines[-LAST_LINES:])
    finally:
        socket.close()
