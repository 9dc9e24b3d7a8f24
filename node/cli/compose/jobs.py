"""Runs the changes of many services concurrently, in dependency order, with one API request per poll.

A job is a generator that sends a request and yields; it is resumed when its service has settled.
"""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any

from node.cli.compose.report import Report
from node.cli.compose.stack import RemoteStack
from node.cli.crashes import (
    CrashWatch,
    describe_crash,
    describe_exit,
    fails_to_start,
    is_completed,
    last_lines,
    runs_once,
)
from node.cli.errors import CliError, ContactLost, Interrupted, NotConverged
from node.cli.following import PollResult, follow
from node.cli.names import REMOVAL_STATES
from node.cli.output import clean, message_of
from node.cli.waiting import Goal, GoalStatus, lacks_health, progress_of

Json = dict[str, Any]

STEADY_SECONDS = 1.0
"""Seconds that started containers must keep running before `run_jobs` succeeds; the default of --steady."""
MAX_POLL_DUTY_CYCLE = 0.15
"""Largest fraction of the time that is spent in polling requests."""


@dataclass(slots=True, eq=False)
class Job:
    """The steps that change one service, and their progress."""

    name: str
    """The name of the service."""
    steps: Iterator[None]
    """The generator that sends the requests. It yields wherever the service must settle first."""
    after: Collection[str] = ()
    """Names of the services whose jobs must finish before this job begins.

    One of those jobs also counts as finished if it waits only for its health checks, because these checks may not pass
    until this job's service runs. Jobs that only wait for each other, in a cycle, all begin together.
    """
    is_removal: bool = False
    """Whether the job removes its service, and so waits for the service to disappear."""
    may_exit: bool = False
    """Whether containers may exit without failing the job."""
    may_be_unhealthy: bool = False
    """Whether running containers suffice, even if their health checks fail."""
    is_begun: bool = False
    is_done: bool = False
    seen: GoalStatus = field(default_factory=lambda: GoalStatus(False, "asked"))
    """The service's status at the last poll."""
    watch: CrashWatch = field(default_factory=CrashWatch)
    """Detects crash loops among the service's containers."""
    health_reason: str = ""
    """The last reported reason for being unhealthy; saved because none is reported while a container is replaced."""


@contextmanager
def errors_about(noun: str, name: str) -> Iterator[None]:
    """Prefix any CliError raised in the block with the resource's type and name."""
    try:
        yield
    except CliError as error:
        kind = ContactLost if error.exit_code == ContactLost.exit_code else CliError
        raise kind(f"{noun} {name}: {error.message}", error.why, error.try_) from None


def run_jobs(
    stack: RemoteStack,
    report: Report,
    jobs: Sequence[Job],
    *,
    clock: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
) -> None:
    """Run the jobs until all are done and the containers that they started keep running.

    Raises CliError if a service fails, NotConverged after --wait-timeout without progress, and Interrupted on Ctrl-C.
    """
    settings = stack.session.settings
    steady = STEADY_SECONDS if settings.steady is None else settings.steady
    waiting, marks = list(jobs), set[object]()

    def poll() -> PollResult[None]:
        asked_at = clock()
        stack.refresh(with_containers=True)
        now = clock()
        for job in jobs:
            _update_status(stack, job, now)
        _raise_failure(stack, jobs, now)
        _advance(jobs)
        waiting[:] = [job for job in jobs if not job.is_done or not job.watch.is_steady(now, steady)]
        report.progress({job.name: _status(job) for job in waiting if job.is_begun and not job.is_done})
        marks.update(_progress_markers(jobs))
        monitored = max((job.seen.monitored for job in waiting), default=0.0)
        pause = (now - asked_at) / MAX_POLL_DUTY_CYCLE
        return PollResult(None, not waiting, milestone=len(marks), extra_timeout=monitored, min_pause=pause)

    advice = f"watch with `node service ls --stack {stack.name}`, or run this again"
    try:
        follow(stack.session, poll, "what was begun", advice, clock=clock, sleep=sleep, must_finish=True)
    except NotConverged as timeout:
        raise _timeout_error(stack, timeout, jobs, waiting) from None
    except Interrupted as interrupt:
        raise Interrupted(interrupt.message + _not_begun(jobs), try_=advice) from None
    finally:
        report.progress({})


def _update_status(stack: RemoteStack, job: Job, now: float) -> None:
    goal = Goal("service", job.name, "", job.is_removal, may_exit=job.may_exit, may_be_unhealthy=job.may_be_unhealthy)
    job.seen = progress_of(goal, stack.find(job.name))
    job.watch.note(job.seen.containers, now)
    if job.seen.lacks_only_health and job.seen.reason:
        job.health_reason = job.seen.reason


def _advance(jobs: Sequence[Job]) -> None:
    """Run the next step of each job that is ready. If the remaining jobs only wait for each other, start them all."""
    due = [job for job in jobs if job.is_begun and not job.is_done and job.seen.is_done and job.watch.crashed is None]
    while True:
        for job in due:
            job.is_begun, job.seen = True, replace(job.seen, lacks_only_health=False)
            with errors_about("service", job.name):
                job.is_done = next(job.steps, True) is True
        open_ = {job.name for job in jobs if not job.is_done and not (job.is_begun and job.seen.lacks_only_health)}
        new = [job for job in jobs if not job.is_begun]
        due = [job for job in new if open_.isdisjoint(job.after)] or (new if len(new) == len(open_) else [])
        if not due:
            return


def _progress_markers(jobs: Sequence[Job]) -> Iterator[object]:
    """Yield values that count as progress when first seen. A container in a replacement loop yields no new ones."""
    for job in jobs:
        rows = [row for row in job.seen.containers if row["state"] not in REMOVAL_STATES]
        yield job.name, job.is_begun, job.seen.text, len(rows)
        yield from ((row["name"], row["state"], row.get("healthState")) for row in rows)
        # The output of a failing health check may differ each time.
        if not any(row.get("healthState") == "unhealthy" for row in job.seen.containers):
            yield job.name, job.seen.reason
            yield from ((row["name"], message_of(row)) for row in rows)


def _status(job: Job) -> str:
    return job.seen.text + job.seen.reason


def _culprit(job: Job, now: float) -> Json | None:
    if job.watch.has_crashed(now):
        return job.watch.crashed
    return job.watch.unstartable(job.seen.containers, now)


def _raise_failure(stack: RemoteStack, jobs: Sequence[Job], now: float) -> None:
    """Raise CliError if a job has failed.

    Crashes are tolerated while other services still start: many programs exit until their database is up.
    """
    begun = [job for job in jobs if job.is_begun]
    for job in begun:
        if job.seen.error is not None and not job.is_done:
            raise CliError(f"service {job.name} failed", clean(job.seen.error), _advice(stack, job, jobs))
    failing = [job for job in begun if job.watch.ended_at or job.watch.errors_since]
    if any(not job.is_done and job not in failing and not _waits_for_others(stack, job) for job in begun):
        return
    for job in failing:
        if (row := _culprit(job, now)) is not None:
            is_error = fails_to_start(row)
            what = f"service {job.name} {'cannot start' if is_error else describe_crash(row)}"
            why = clean(f"{row['name']}: {message_of(row)}") if is_error else describe_exit(row)
            hint = '; a job that may end needs `restart: "no"`' if is_completed(row) else ""
            if runs_once(row) and not is_error:
                hint = f"; `up -d --force-upgrade {job.name}` runs it again as it is"
            raise CliError(what, why, _advice(stack, job, jobs) + hint, log=last_lines(stack.session, row))


def _waits_for_others(stack: RemoteStack, job: Job) -> bool:
    """Whether a service depends on others, and has not started a container so far."""
    row = stack.find(job.name) or {}
    return bool(row.get("dependsOn")) and all(each["state"] == "stopped" for each in row.get("instances") or ())


def _advice(stack: RemoteStack, job: Job, jobs: Sequence[Job]) -> str:
    is_upgrade = "rollback" in (stack.find(job.name) or {}).get("actions", ())
    again = "up -d" if (stack.row or {}).get("release") else "up -d --upgrade"
    way = f"fix the file and run `{again}`" + (", or roll back with `up -d --rollback`" if is_upgrade else "")
    return f"see `node history {stack.name}/{job.name}`; {way}{_not_begun(jobs)}"


def _not_begun(jobs: Sequence[Job]) -> str:
    names = [job.name for job in jobs if not job.is_begun]
    return f" (not begun: {', '.join(names)})" if names else ""


def _timeout_error(
    stack: RemoteStack, timeout: NotConverged, jobs: Sequence[Job], waiting: Sequence[Job]
) -> NotConverged:
    late = [job for job in waiting if job.is_begun]
    unhealthy = (row for job in jobs for row in job.seen.containers if lacks_health(row))
    culprit = next((job.watch.crashed for job in late if job.watch.crashed is not None), next(unhealthy, None))
    return NotConverged(
        timeout.message,
        "; ".join(f"service {job.name} is {job.seen.text}{job.seen.reason or job.health_reason}" for job in late),
        f"it continues: {_advice(stack, late[0], jobs)}",
        log=() if culprit is None else last_lines(stack.session, culprit),
    )
