"""Waits until an accepted change is complete, and shows the progress.  The change continues if the user stops waiting.

Each resource shows whether it is still changing (`transitioning`), and why.

A `row` is a resource's JSON object in the API.
"""

import math
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any

from node.cli.crashes import (
    CrashWatch,
    cannot_run,
    describe_crash,
    describe_exit,
    has_exited_unexpectedly,
    is_completed,
    last_lines,
)
from node.cli.errors import CliError, NotConverged
from node.cli.following import PollResult, follow
from node.cli.names import REMOVAL_STATES, REMOVED_STATES, is_sidekick
from node.cli.output import clean, message_of
from node.cli.progress import NoDisplay, display_for
from node.cli.session import ApiSession
from node.cli.settings import WAIT_TIMEOUT
lazy from node.cli.client import ApiFailure

Json = dict[str, Any]

GLOBAL_LABEL = "io.rancher.scheduler.global"
"""The label that makes a service run on every host."""
MIN_UPTIME = 2.0
"""Seconds that started containers must keep running before a wait succeeds; the default of --steady."""
_RUNNING_STATES = ("active", "upgraded", "canceled-upgrade")
COUNT_EVERY = 1.0
"""Seconds between two fetches of a changing service's containers; that request is expensive for the daemon."""


@dataclass(frozen=True, slots=True)
class Goal:
    """One resource that should become stable, or disappear."""

    noun: str
    """The resource type, such as "service" or "container"."""
    name: str
    id: str
    is_removal: bool = False
    is_new: bool = False
    """Whether the resource has never been started before."""
    may_exit: bool = False
    """Whether the resource's containers may exit without failing the wait; health checks are then not awaited."""
    auto_rollback: bool = False
    """Whether a failed upgrade rolls back automatically; crashes during the upgrade then do not abort the wait.

    The wait then also ends once the service is stable, whether or not it is healthy.
    """
    may_be_unhealthy: bool = False
    """Whether a service's containers only need to run, without passing their health checks.

    This is set for steps such as a rollback, which may bring back containers that are unhealthy.
    """
    scale: int | None = None
    """The scale that the service must still have; None for any."""
    is_stopped: bool | None = None
    """Whether the service must be stopped (True) or not (False); None for either."""


@dataclass(frozen=True, slots=True)
class GoalStatus:
    """The progress of a goal."""

    is_done: bool
    text: str
    """The state to display, such as `activating, 1 of 3 containers run`."""
    reason: str = ""
    """The API's status message in parentheses, to append to `text`; empty if there is none."""
    error: str | None = None
    """Why the goal has failed; None unless it has."""
    containers: tuple[Json, ...] = ()
    """The containers that are expected to keep running."""
    undo: str = ""
    """Suffix for an error's hint, with the command that undoes the change; empty if there is none."""
    lacks_only_health: bool = False
    """Whether the goal only waits for containers to pass their health checks."""
    monitored: float = 0.0
    """Total seconds that a running upgrade spends observing its new containers; they are added to the timeout."""
    is_upgrading: bool = False
    """Whether `containers` are the new ones of an upgrade, which fails if one cannot start, as with a wrong image."""


_IN_PROGRESS_VERBS = {
    "removed": "removing",
    "scaled": "is being scaled",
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


def outcome_verb(session: ApiSession, done: str) -> str:
    """Return the verb for a command's final message, given its past tense `done`, such as "removed".

    With --no-wait the change may still be in progress, so the progressive form is returned, such as "removing".
    """
    return done if session.settings.wait else _IN_PROGRESS_VERBS.get(done, done)


def wait_for(
    session: ApiSession,
    goals: Sequence[Goal],
    *,
    default_timeout: float = WAIT_TIMEOUT,
    clock: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
) -> None:
    """Wait until every goal is reached and the started containers keep running.

    Raises NotConverged if a goal is not reached by the timeout, and CliError if a goal has failed or a container keeps
    crashing.

    Returns at once with --no-wait. `default_timeout` is the limit in seconds if --wait-timeout is not given.
    """
    if not session.settings.wait or not goals:
        return
    watches = [CrashWatch({}, is_new=True) if goal.is_new else CrashWatch() for goal in goals]
    steady = MIN_UPTIME if session.settings.steady is None else session.settings.steady
    statuses, counted_at = list[GoalStatus](), -math.inf

    def poll() -> PollResult[None]:
        nonlocal statuses, counted_at
        if clock() - counted_at >= COUNT_EVERY:
            counted_at, statuses = clock(), [poll_goal(session, goal) for goal in goals]
        else:
            statuses = [poll_goal(session, goal, each) for goal, each in zip(goals, statuses, strict=True)]
        _raise_failures(goals, statuses)
        now = clock()
        for watch, each in zip(watches, statuses, strict=True):
            watch.note(each.containers, now)
        _raise_crashes(session, goals, statuses, watches, now, is_over=False)
        is_reached = all(each.is_done for each in statuses)
        return PollResult(
            None,
            is_reached and all(watch.is_steady(now, steady) for watch in watches),
            [
                f"{goal.noun} {clean(goal.name)}: {each.text}{each.reason}"
                for goal, each in zip(goals, statuses, strict=True)
            ],
            extra_timeout=max(each.monitored for each in statuses),
            min_pause=COUNT_EVERY / 2 if is_reached else 0.0,
        )

    subject, advice = f"the change of {', '.join(goal.name for goal in goals)}", f"watch with `node {goals[0].noun} ls`"
    try:
        follow(session, poll, subject, advice, default_timeout=default_timeout, clock=clock, sleep=sleep)
    except NotConverged as timeout:
        if not all(each.is_done for each in statuses):
            raise _explain_timeout(session, timeout, goals, statuses, watches) from None
        _raise_crashes(session, goals, statuses, watches, clock(), is_over=True)


def wait_for_services(session: ApiSession, services: Collection[str]) -> None:
    """Wait, as `wait_for` does, until services run again after their data was moved or restored.

    `services` holds ids or full names. Those that no longer exist, or that run on every host, are ignored.
    """
    rows = session.candidates("service") if services and session.settings.wait else ()
    named = (each for each in rows if (each.id in services or each.names[0] in services) and not is_global(each.row))
    wait_for(session, [Goal("service", each.names[0], each.id) for each in named])


def poll_goal(session: ApiSession, goal: Goal, before: GoalStatus | None = None) -> GoalStatus:
    """Fetch the resource of `goal`, and return its progress.

    `before` is the previous result. If it is not done and the resource is still transitioning, it is returned again,
    which saves fetching a service's containers.
    """
    row = _row_of(session, goal)
    if row is not None and before is not None and not before.is_done and row.get("transitioning") == "yes":
        return before
    if row is not None and goal.noun == "service":
        row = _row_of(session, goal, include="instances")
    return progress_of(goal, row)


def progress_of(goal: Goal, row: Json | None) -> GoalStatus:
    """Derive the progress of `goal` from its resource's `row`, which is None if the resource is gone.

    A service's row must have been fetched with its containers (`include=instances`).
    """
    if row is None or row.get("state") in REMOVED_STATES:
        return GoalStatus(goal.is_removal, "removed", error=None if goal.is_removal else "it was removed")
    state = str(row.get("state"))
    count = _count(row) if goal.noun == "service" else ""
    message = str(row.get("transitioningMessage") or "")
    reason = f" ({clean(message)})" if message and message != "In Progress" else ""
    text, undo = f"{state}{count}", _undo_hint(goal, row)
    if row.get("transitioning") == "error" and not goal.is_removal:
        return GoalStatus(False, text, reason, message or state, undo=undo)
    if superseded := _why_superseded(goal, row):
        return GoalStatus(False, text, reason, superseded)
    containers = () if goal.is_removal else _containers_in(goal, row)
    is_stable = not goal.is_removal and row.get("transitioning") == "no" and _is_at_scale(containers, row)
    waits = is_stable and _waits_for_health(goal, row)
    is_dealt_with = goal.auto_rollback and (state == "upgrading" or row.get("upgradeFailure"))
    staying = () if goal.may_exit or is_dealt_with else _without_replaced(containers, row)
    return GoalStatus(
        is_stable and not waits,
        text,
        reason,
        containers=staying,
        undo=undo,
        lacks_only_health=waits,
        monitored=_monitor_seconds(row),
        is_upgrading=state == "upgrading",
    )


def _why_superseded(goal: Goal, row: Json) -> str | None:
    """Return how a later change has made the goal unreachable, or None.  The service is stable then, too."""
    if goal.scale not in (None, row.get("scale")):
        return f"another change has set its scale to {row.get('scale')}"
    is_stopped = row.get("state") == "inactive"
    if row.get("transitioning") == "no" and goal.is_stopped not in (None, is_stopped):
        return f"another change has {'stopped' if is_stopped else 'started'} it"
    return None


def _waits_for_health(goal: Goal, row: Json) -> bool:
    """Whether an active service has yet to become healthy.

    A service is `active` once its containers run.  With automatic rollback, `active` means that the upgrade failed.
    """
    if goal.noun != "service" or row.get("state") != "active":
        return False
    if goal.may_be_unhealthy or goal.may_exit or goal.auto_rollback:
        return False
    running = (each for each in _containers_in(goal, row) if each.get("state") == "running")
    return row.get("healthState") == "unhealthy" or any(map(lacks_health, running))


def lacks_health(container: Json) -> bool:
    """Whether a container has a health check, and has not passed it."""
    return container.get("healthState") not in (None, "healthy")


def open_upgrade(service: Json) -> Json:
    """Return a service's field `upgrade` while it can be finished or rolled back, and otherwise an empty mapping."""
    upgrade = service.get("upgrade") or {}
    return {} if upgrade.get("finished") else upgrade


def _monitor_seconds(row: Json) -> float:
    """Return the seconds for which an upgrade monitors all its batches."""
    strategy = open_upgrade(row).get("inServiceStrategy") or {}
    if not strategy.get("monitorMillis"):
        return 0.0
    batches = math.ceil(max(row["scale"], count_running(row)) / strategy["batchSize"])
    return float(batches * strategy["monitorMillis"] / 1000)


def _without_replaced(containers: Sequence[Json], row: Json) -> tuple[Json, ...]:
    """Leave out the containers that an upgrade or its rollback replaces: their crashes may be the reason for it."""
    strategy = open_upgrade(row).get("inServiceStrategy") or {}
    after, until = strategy.get("newAfterIndex"), strategy.get("newUntilIndex")
    if after is None:
        return tuple(containers)
    if until is None:
        return tuple(each for each in containers if each["createIndex"] > after)
    return tuple(each for each in containers if not after < each["createIndex"] <= until)


def _is_at_scale(containers: Sequence[Json], row: Json) -> bool:
    """Whether no container of a service is missing, too many or on its way.

    A service that is `upgraded` is stable for the API, also while its scale changes.
    """
    if row.get("scale") is None or row.get("state") not in _RUNNING_STATES:
        return True
    if is_global(row):  # Without a message, its rules select no host.
        return bool(containers) or not row.get("transitioningMessage")
    containers = [each for each in containers if not is_sidekick(each)]
    running = sum(each.get("state") == "running" for each in containers)
    if running >= row["scale"]:
        return bool(running == row["scale"])
    present = [each for each in containers if each.get("state") not in REMOVAL_STATES]
    is_moving = any(
        each.get("state") not in ("running", "stopped") and not has_exited_unexpectedly(each) for each in present
    )
    return not is_moving and len({each.get("name") for each in present}) >= row["scale"]


def is_global(row: Json) -> bool:
    """Whether a service runs on every host, whatever its scale is."""
    labels = (row.get("launchConfig") or {}).get("labels") or {}
    return str(labels.get(GLOBAL_LABEL)).lower() == "true"


def is_rolled_back(row: Json) -> bool:
    """Return whether a service's upgrade was rolled back. Only meaningful right after the upgrade has ended."""
    return row["state"] == "active" or bool(row.get("upgradeFailure"))


def count_running(row: Json) -> int:
    """Return the number of a service's running containers, not counting sidekicks (sidecars)."""
    return int(row.get("currentScale") or 0)


def _undo_hint(goal: Goal, row: Json) -> str:
    if "rollback" in (row.get("actions") or {}):
        return f", and `node service rollback {goal.name}` to roll the upgrade back"
    return f", and `node {goal.noun} rm {goal.name}` to undo it" if goal.is_new else ""


def _containers_in(goal: Goal, row: Json) -> tuple[Json, ...]:
    if row.get("schedule"):
        return ()  # They belong to its runs, which no change of the service waits for.
    return (row,) if goal.noun == "container" else tuple(row.get("instances") or ())


def _row_of(session: ApiSession, goal: Goal, **params: str) -> Json | None:
    try:
        return session.client.get(session.path(goal.noun, goal.id), **params)
    except ApiFailure as failure:
        if failure.status == 404:
            return None
        raise


def _count(row: Json) -> str:
    if row.get("scale") is None or row.get("schedule"):
        return ""
    if is_global(row):
        running = count_running(row)
        return ", 1 container runs" if running == 1 else f", {running} containers run"
    return f", {count_running(row)} of {row.get('scale')} containers run"


def _raise_failures(goals: Sequence[Goal], statuses: Sequence[GoalStatus]) -> None:
    for goal, each in zip(goals, statuses, strict=True):
        if each.error is not None:
            try_ = f"see `node {goal.noun} inspect {goal.name}`{each.undo}"
            raise CliError(f"{goal.noun} {goal.name} failed", each.error, try_)


def _raise_crashes(
    session: ApiSession,
    goals: Sequence[Goal],
    statuses: Sequence[GoalStatus],
    watches: Sequence[CrashWatch],
    now: float,
    *,
    is_over: bool,
) -> None:
    for goal, each, watch in zip(goals, statuses, watches, strict=True):
        if each.is_upgrading and (row := watch.unstartable(each.containers, now)):
            why = clean(f"{row['name']}: {message_of(row)}")
            raise CliError(f"{goal.noun} {goal.name} cannot start", why, f"upgrade again with a correction{each.undo}")
        if watch.crashed is not None and (is_over or watch.has_crashed(now)):
            if cannot_run(watch.crashed):
                has_twin = watch.crashed["exitCause"] == "twin"
                try_ = ("see `node problems`" if has_twin else "name a program that the image has") + each.undo
                raise CliError(f"{goal.noun} {goal.name} cannot start", describe_exit(watch.crashed), try_)
            what = f"{goal.noun} {goal.name} {describe_crash(watch.crashed)}"
            try_ = f"see `node logs {goal.name}`{each.undo}{_hint_for_jobs(goal, watch.crashed)}"
            raise CliError(what, describe_exit(watch.crashed), try_, log=last_lines(session, watch.crashed))


def _hint_for_jobs(goal: Goal, row: Json) -> str:
    """Return a hint on one-off jobs, such as migrations, if a service's container ran to completion."""
    is_job = goal.noun == "service" and is_completed(row)
    return "; a job that may end needs `--label io.rancher.container.start_once=true`" if is_job else ""


def _explain_timeout(
    session: ApiSession,
    timeout: NotConverged,
    goals: Sequence[Goal],
    statuses: Sequence[GoalStatus],
    watches: Sequence[CrashWatch],
) -> NotConverged:
    """Return the timeout with the goals that are late; their reasons are left out if the progress has shown them."""
    is_shown = not isinstance(display_for(session), NoDisplay)
    late = [(goal, each) for goal, each in zip(goals, statuses, strict=True) if not each.is_done]
    why = "; ".join(f"{goal.noun} {goal.name} is {each.text}{'' if is_shown else each.reason}" for goal, each in late)
    goal, status = late[0]
    crashed = next((watch.crashed for watch in watches if watch.crashed is not None), None)
    try_ = f"it continues: see `node {goal.noun} inspect {goal.name}`{status.undo}"
    return NotConverged(timeout.message, why, try_, log=() if crashed is None else last_lines(session, crashed))
