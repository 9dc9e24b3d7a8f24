"""Notices containers that end soon after their start, and reads the last lines of their logs.

A container of a service starts again after it has ended, so a crash loop looks like a service that runs most of the
time.  The state and the number of starts tell them apart.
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

Json = dict[str, Any]

START_ONCE = "io.rancher.container.start_once"
CRASH_TIMEOUT = 4.0
"""Seconds after the first end: a container may need another try until the one that it depends on is ready."""
START_TIMEOUT = 30.0
"""The same for one that was stopped: a busy host takes its time to start it."""
MAX_RESTARTS = 3
LAST_LINES = 10
READ_TIMEOUT = 5.0


def is_ended(row: Json) -> bool:
    """Whether a container that should run has ended by itself, and not as a job that is done, or never can run."""
    if cannot_run(row):
        return True
    if row.get("exitCause") is None or row.get("state") not in ("starting", "restarting", "stopped"):
        return False
    return row.get("state") != "stopped" or not is_completed(row)


def is_completed(row: Json) -> bool:
    """Whether a container has ended by itself and without an error, as a job does."""
    return row.get("exitCause") == "exited" and row.get("exitCode") == 0


def runs_once(row: Json) -> bool:
    """Whether a container is meant to end."""
    return (row.get("labels") or {}).get(START_ONCE) == "true"


def describe_crash(row: Json) -> str:
    """Return what to say of the service of a container that has ended, and should not have ended so."""
    return "has failed" if runs_once(row) else "does not keep running"


def cannot_run(row: Json) -> bool:
    """Whether the image of a container has no program to run: no later attempt helps."""
    return row.get("exitCause") == "no-program"


@dataclass(slots=True)
class CrashWatch:
    """What is known about the containers of one goal; times are those of the caller's clock."""

    starts: dict[str, int] | None = None
    """How often each had started at the last look; None before the first."""
    is_new: bool = False
    """Whether none of them had started before the change."""
    changed_at: float = -inf
    """When a container was last seen to start or to have ended."""
    ended_at: dict[str, float] = field(default_factory=dict)
    """When each was first seen to have ended."""
    restarts: Counter[str] = field(default_factory=Counter)
    """How often each was seen to have started again; a restart of a service starts all of them once."""
    crashed: Json | None = None
    """A container that had ended at the last look, or has started again since the one before."""

    at_rest: set[tuple[str, int]] = field(default_factory=set)
    """Id and starts of those that were first seen at rest: until they start, they show how they once ended."""

    def note(self, rows: Sequence[Json], now: float) -> None:
        """Take in how the containers are now."""
        new = (row for row in rows if str(row.get("id")) not in (self.starts or ()))
        self.at_rest.update(_run_of(row) for row in new if row.get("state") != "running" and not self.is_new)
        starts = {str(row.get("id")): int(row.get("startCount") or 0) for row in rows}
        before = starts if self.starts is None else self.starts
        again = [row for row in rows if 0 < before.get(str(row.get("id")), 0) < starts[str(row.get("id"))]]
        crashed = [*filter(is_ended, rows), *again]
        self.restarts.update(str(row.get("id")) for row in again)
        for row in crashed:
            self.ended_at.setdefault(str(row.get("id")), now)
        self.crashed = next(iter(sorted(crashed, key=lambda row: not self._is_over(row, now))), None)
        if crashed or any(count > before.get(each, 0) for each, count in starts.items()):
            self.changed_at = now
        self.starts = starts

    def is_steady(self, now: float, steady: float) -> bool:
        """Whether nothing has started or ended for so long."""
        return now - self.changed_at >= steady and (self.crashed is None or not is_ended(self.crashed))

    def has_crashed(self, now: float) -> bool:
        """Whether a container has ended for good, or ends again and again."""
        return self.crashed is not None and self._is_over(self.crashed, now)

    def _is_over(self, row: Json, now: float) -> bool:
        each = str(row.get("id"))
        # The first end of one that was there before may be a restart, as for a secret with a new value.
        may_be_stopped = _run_of(row) in self.at_rest or not (self.is_new or self.restarts[each])
        timeout = START_TIMEOUT if may_be_stopped and row["state"] == "starting" else CRASH_TIMEOUT
        has_ended = is_ended(row) and (row["state"] == "stopped" or now - self.ended_at[each] >= timeout)
        return has_ended or self.restarts[each] >= MAX_RESTARTS


def _run_of(row: Json) -> tuple[str, int]:
    return str(row.get("id")), int(row.get("startCount") or 0)


def describe_end(row: Json) -> str:
    """Return how a container has ended, such as `web_nginx_1 exited with code 3, after 4 starts`."""
    if cannot_run(row):
        return clean(f"{row.get('name')}: {row['transitioningMessage']}")
    how = f"exited with code {row['exitCode']}" if is_ended(row) else "has ended by itself"
    how += ": out of memory" if row.get("exitCause") == "out-of-memory" else ""
    starts = int(row.get("startCount") or 0)
    how += f", after {starts} starts" if starts > 1 else ""
    how += "; it may have been stopped for failing its health check" if _may_be_unhealthy(row) else ""
    return f"{clean(str(row.get('name')))} {how}"


def _may_be_unhealthy(row: Json) -> bool:
    """Whether it ended as on a signal, and has a check: an unhealthy container with data is restarted in its place."""
    is_checked = any(row.get(name) for name in ("healthCheck", "healthCmd", "healthState"))
    return is_checked and not runs_once(row) and row.get("exitCause") == "exited" and row["exitCode"] in (0, 137, 143)


def last_lines(session: ApiSession, row: Json) -> tuple[str, ...]:
    """Return the last lines of a container's log; none if it cannot be read."""
    from node.cli.sockets import SocketEnded, connect_with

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
    except (SocketEnded, TimeoutError):
        return tuple(lines[-LAST_LINES:])
    finally:
        socket.close()
