"""Waits until an accepted change is complete, and shows the progress.  The change continues if the user stops waiting.

Each resource shows whether it is still changing (`transitioning`), and why.
"""

import math
import shutil
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

import click

from node.cli.crashes import CrashWatch, cannot_run, describe_crash, describe_end, is_completed, is_ended, last_lines
from node.cli.errors import CliError, Interrupted, NotConverged
from node.cli.names import GONE, LEAVING, is_sidekick
from node.cli.output import clean, fold
from node.cli.session import ApiSession

Json = dict[str, Any]

GLOBAL_LABEL = "io.rancher.scheduler.global"
POLL_SECONDS = 0.15
SLOW_POLL_SECONDS = 1.0
SLOW_AFTER = 10.0
STEADY = 2.0
"""Seconds that started containers must keep running."""
_RUNS = ("active", "upgraded", "canceled-upgrade")
COUNT_EVERY = 1.0
"""Seconds between two counts of a service's containers: they are expensive for the node."""


@dataclass(frozen=True, slots=True)
class Goal:
    """One resource that should become stable, or disappear."""

    noun: str
    name: str
    id: str
    is_removal: bool = False
    is_new: bool = False
    """Whether nothing of it had started before."""
    may_end: bool = False
    """Whether its containers need not run afterwards."""
    undoes_itself: bool = False
    """Whether a failure takes the upgrade back: then crashes are no reason to stop waiting while it is on its way."""
    may_be_unhealthy: bool = False
    """Whether it is enough that the containers of a service run: a rollback may bring back unhealthy ones."""


@dataclass(frozen=True, slots=True)
class GoalStatus:
    """The progress of a goal."""

    is_done: bool
    text: str
    reason: str = ""
    """Why it is not done."""
    error: str | None = None
    containers: tuple[Json, ...] = ()
    """Those that should run."""
    undo: str = ""
    """What to add to advice: the command that takes the change back, if there is one."""
    lacks_only_health: bool = False
    """Whether it would be done if its containers were healthy."""
    monitored: float = 0.0
    """Seconds for which its upgrade monitors new containers: a timeout is that much longer."""


class Display(Protocol):
    """Shows the progress of goals."""

    def show(self, lines: Sequence[str]) -> None:
        """Show the current lines."""


class PlainDisplay:
    """Prints each line when it changes."""

    def __init__(self) -> None:
        self._shown: dict[int, str] = {}

    def show(self, lines: Sequence[str]) -> None:
        """Print lines that have changed."""
        for place, line in enumerate(lines):
            if self._shown.get(place) != line:
                self._shown[place] = line
                click.echo(line, err=True)


class TerminalDisplay:
    """Updates its lines in place."""

    def __init__(self, width: int = 80) -> None:
        self._width = width
        self._shown: list[str] = []

    def show(self, lines: Sequence[str]) -> None:
        """Go back to the first line and write all lines again; long ones are folded, so that their number is known."""
        folded = [part for line in lines for part in fold(line, self._width)]
        if folded == self._shown:
            return
        back = f"\x1b[{len(self._shown)}A" if self._shown else ""
        rest = "\x1b[J" if len(folded) < len(self._shown) else ""
        sys.stderr.write(back + "".join(f"\r\x1b[2K{line}\n" for line in folded) + rest)
        sys.stderr.flush()
        self._shown = folded


class NoDisplay:
    """Shows nothing."""

    def show(self, lines: Sequence[str]) -> None:
        """Show nothing."""


def display_for(session: ApiSession) -> Display:
    """Return the requested display; by default in place on a terminal and plain lines elsewhere."""
    chosen = session.settings
    if chosen.progress == "none" or chosen.quiet or (chosen.json and chosen.progress == "auto"):
        return NoDisplay()
    if chosen.progress == "auto" and sys.stderr.isatty() and session.variables.get("TERM") != "dumb":
        return TerminalDisplay(shutil.get_terminal_size().columns)
    return PlainDisplay()


_BEGUN = {
    "removed": "removing",
    "started": "starting",
    "stopped": "stopping",
    "restarted": "restarting",
    "updated": "updating",
    "upgraded": "upgrading",
    "has replaced": "is replacing",
    "finished the upgrade of": "finishing the upgrade of",
    "canceled the upgrade of": "canceling the upgrade of",
    "rolled back": "rolling back",
}


def outcome(session: ApiSession, done: str) -> str:
    """Return what to say of an accepted change: with --no-wait it has only begun."""
    return done if session.settings.wait else _BEGUN.get(done, done)


def poll_pause(waited: float) -> float:
    """Return the seconds until the next look, after so many seconds of waiting."""
    return POLL_SECONDS if waited < SLOW_AFTER else SLOW_POLL_SECONDS


def wait_for(
    session: ApiSession,
    goals: Sequence[Goal],
    *,
    clock: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
) -> None:
    """Return when every goal is reached, and what was started keeps running.

    Raises NotConverged after the timeout, and CliError if a goal has failed or a container ends again and again.
    """
    if not session.settings.wait or not goals:
        return
    started = counted = clock()
    display = display_for(session)
    watches = [CrashWatch({}, is_new=True) if goal.is_new else CrashWatch() for goal in goals]
    steady = STEADY if session.settings.steady is None else session.settings.steady
    try:
        seen = [look(session, goal) for goal in goals]
        while True:
            display.show(
                [
                    f"{goal.noun} {clean(goal.name)}: {each.text}{each.reason}"
                    for goal, each in zip(goals, seen, strict=True)
                ]
            )
            _raise_failures(goals, seen)
            now = clock()
            passed = now - started
            for watch, each in zip(watches, seen, strict=True):
                watch.note(each.containers, now)
            is_over = passed >= session.settings.wait_timeout + max(each.monitored for each in seen)
            is_done = all(each.is_done for each in seen)
            _raise_crashes(session, goals, seen, watches, now, is_over=is_done and is_over)
            if is_done and (is_over or all(watch.is_steady(now, steady) for watch in watches)):
                return
            if is_over:
                raise _not_converged(session, goals, seen, watches, is_shown=not isinstance(display, NoDisplay))
            sleep(COUNT_EVERY / 2 if is_done else poll_pause(passed))
            is_due = clock() - counted >= COUNT_EVERY
            counted = clock() if is_due else counted
            seen = [look(session, goal, None if is_due else each) for goal, each in zip(goals, seen, strict=True)]
    except KeyboardInterrupt:
        names = ", ".join(goal.name for goal in goals)
        try_ = f"watch with `node {goals[0].noun} ls`"
        raise Interrupted(f"stopped waiting; the change of {names} was accepted and continues", try_=try_) from None


def look(session: ApiSession, goal: Goal, before: GoalStatus | None = None) -> GoalStatus:
    """Return the progress of one goal."""
    row = _row_of(session, goal)
    if row is not None and before is not None and not before.is_done and row.get("transitioning") == "yes":
        return before
    if row is not None and goal.noun == "service":
        row = _row_of(session, goal, include="instances")
    return progress_of(goal, row)


def progress_of(goal: Goal, row: Json | None) -> GoalStatus:
    """Return the progress that a resource shows; a service must include its instances."""
    if row is None or row.get("state") in GONE:
        return GoalStatus(goal.is_removal, "removed", error=None if goal.is_removal else "it was removed")
    state = str(row.get("state"))
    count = _count(row) if goal.noun == "service" else ""
    message = str(row.get("transitioningMessage") or "")
    reason = f" ({clean(message)})" if message and message != "In Progress" else ""
    text, undo = f"{state}{count}", _undo(goal, row)
    if row.get("transitioning") == "error" and not goal.is_removal:
        return GoalStatus(False, text, reason, message or state, undo=undo)
    containers = () if goal.is_removal else _containers_in(goal, row)
    is_stable = not goal.is_removal and row.get("transitioning") == "no" and _has_all(containers, row)
    waits = is_stable and _waits_for_health(goal, row)
    is_dealt_with = goal.undoes_itself and (state == "upgrading" or row.get("upgradeFailure"))
    staying = () if goal.may_end or is_dealt_with else _staying(containers, row)
    return GoalStatus(
        is_stable and not waits,
        text,
        reason,
        containers=staying,
        undo=undo,
        lacks_only_health=waits,
        monitored=_monitored(row),
    )


def _waits_for_health(goal: Goal, row: Json) -> bool:
    """A service is `active` once its containers run.  An upgrade that undoes itself is active only after it failed."""
    if goal.noun != "service" or row.get("state") != "active":
        return False
    if goal.may_be_unhealthy or goal.may_end or goal.undoes_itself:
        return False
    running = (each for each in row.get("instances") or () if each.get("state") == "running")
    return row.get("healthState") == "unhealthy" or any(map(lacks_health, running))


def lacks_health(container: Json) -> bool:
    """Whether a container has a health check, and has not passed it."""
    return container.get("healthState") not in (None, "healthy")


def _monitored(row: Json) -> float:
    """Return the seconds for which an upgrade monitors all its batches."""
    strategy = (row.get("upgrade") or {}).get("inServiceStrategy") or {}
    if not strategy.get("monitorMillis"):
        return 0.0
    batches = math.ceil(max(row["scale"], count_running(row)) / strategy["batchSize"])
    return float(batches * strategy["monitorMillis"] / 1000)


def _staying(containers: Sequence[Json], row: Json) -> tuple[Json, ...]:
    """Leave out the containers that an upgrade or its rollback replaces: their crashes may be the reason for it."""
    strategy = (row.get("upgrade") or {}).get("inServiceStrategy") or {}
    after, until = strategy.get("newAfterIndex"), strategy.get("newUntilIndex")
    if after is None:
        return tuple(containers)
    if until is None:
        return tuple(each for each in containers if each["createIndex"] > after)
    return tuple(each for each in containers if not after < each["createIndex"] <= until)


def _has_all(containers: Sequence[Json], row: Json) -> bool:
    """Whether no container of a service is missing, too many or on its way.

    A service that is `upgraded` is stable for the API, also while its scale changes.
    """
    if row.get("scale") is None or row.get("state") not in _RUNS or is_global(row):
        return True
    containers = [each for each in containers if not is_sidekick(each)]
    running = sum(each.get("state") == "running" for each in containers)
    if running >= row["scale"]:
        return bool(running == row["scale"])
    present = [each for each in containers if each.get("state") not in LEAVING]
    is_moving = any(each.get("state") not in ("running", "stopped") and not is_ended(each) for each in present)
    return not is_moving and len({each.get("name") for each in present}) >= row["scale"]


def is_global(row: Json) -> bool:
    """Whether a service runs on every host, whatever its scale is."""
    labels = (row.get("launchConfig") or {}).get("labels") or {}
    return str(labels.get(GLOBAL_LABEL)).lower() == "true"


def is_taken_back(row: Json) -> bool:
    """Whether a service that has settled after an upgrade has an earlier version again."""
    return row["state"] == "active" or bool(row.get("upgradeFailure"))


def count_running(row: Json) -> int:
    """Count a service's running containers as its scale does: without sidekicks."""
    return int(row.get("currentScale") or 0)


def _undo(goal: Goal, row: Json) -> str:
    if "rollback" in (row.get("actions") or {}):
        return f", and `node service rollback {goal.name}` to take the upgrade back"
    return f", and `node {goal.noun} rm {goal.name}` to take it back" if goal.is_new else ""


def _containers_in(goal: Goal, row: Json) -> tuple[Json, ...]:
    return (row,) if goal.noun == "container" else tuple(row.get("instances") or ())


def _row_of(session: ApiSession, goal: Goal, **params: str) -> Json | None:
    from node.cli.client import ApiFailure

    try:
        return session.client.get(session.path(goal.noun, goal.id), **params)
    except ApiFailure as failure:
        if failure.status == 404:
            return None
        raise


def _count(row: Json) -> str:
    if row.get("scale") is None:
        return ""
    if is_global(row):
        running = count_running(row)
        return ", 1 container runs" if running == 1 else f", {running} containers run"
    return f", {count_running(row)} of {row.get('scale')} containers run"


def _raise_failures(goals: Sequence[Goal], seen: Sequence[GoalStatus]) -> None:
    for goal, each in zip(goals, seen, strict=True):
        if each.error is not None:
            try_ = f"see `node {goal.noun} inspect {goal.name}`{each.undo}"
            raise CliError(f"{goal.noun} {goal.name} failed", each.error, try_)


def _raise_crashes(
    session: ApiSession,
    goals: Sequence[Goal],
    seen: Sequence[GoalStatus],
    watches: Sequence[CrashWatch],
    now: float,
    *,
    is_over: bool,
) -> None:
    for goal, each, watch in zip(goals, seen, watches, strict=True):
        if watch.crashed is not None and (is_over or watch.has_crashed(now)):
            if cannot_run(watch.crashed):
                try_ = f"name a program that the image has{each.undo}"
                raise CliError(f"{goal.noun} {goal.name} cannot start", describe_end(watch.crashed), try_)
            what = f"{goal.noun} {goal.name} {describe_crash(watch.crashed)}"
            try_ = f"see `node logs {goal.name}`{each.undo}{_hint_for_jobs(goal, watch.crashed)}"
            raise CliError(what, describe_end(watch.crashed), try_, log=last_lines(session, watch.crashed))


def _hint_for_jobs(goal: Goal, row: Json) -> str:
    """Say how to run what ends by itself, such as a migration."""
    is_job = goal.noun == "service" and is_completed(row)
    return "; a job that may end needs `--label io.rancher.container.start_once=true`" if is_job else ""


def _not_converged(
    session: ApiSession,
    goals: Sequence[Goal],
    seen: Sequence[GoalStatus],
    watches: Sequence[CrashWatch],
    *,
    is_shown: bool,
) -> NotConverged:
    """Return the error of a wait that is over; the reasons stand above it already if the progress `is_shown`."""
    late = [(goal, each) for goal, each in zip(goals, seen, strict=True) if not each.is_done]
    why = "; ".join(f"{goal.noun} {goal.name} is {each.text}{'' if is_shown else each.reason}" for goal, each in late)
    noun = late[0][0].noun
    crashed = next((watch.crashed for watch in watches if watch.crashed is not None), None)
    return NotConverged(
        f"accepted, but not complete after {session.settings.wait_timeout:g} s",
        why,
        f"it continues: see `node {noun} inspect {late[0][0].name}`{late[0][1].undo}",
        log=() if crashed is None else last_lines(session, crashed),
    )
