"""Decides the outcome of a stack's open release: whether it serves, has failed for certain, or needs more time.

Pure. All times are taken from the state, so a change of leader does not matter. Only the services that the release has
changed are judged, and an unrelated failure does not undo a fix. The progress deadline follows Nomad's deployments.

A crash fails the release, with two exceptions: many programs exit until their database is up, and of several that
migrate a database as they start, all but one may fail once. The container must then outlast the run that crashed.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from node import commands as c
from node.capabilities.redeploys.rollbacks import (
    StackView,
    WriteQuery,
    is_completed_job,
    may_convert_data,
    plan_rollback,
    write_queries,
)
from node.lists import abbreviate
from node.model import STEADY_MS, Container, Crash, Release, Service
from node.state.builds import is_current_version
from node.state.jobs import has_ended, is_job
from node.state.launch_history import version_numbered
from node.state.rules.affinity import is_global
from node.state.service_states import STATE_TRAITS
from node.state.tables.health import is_container_failing, is_container_ready, is_still_initializing, unhealthy_reason
from node.state.volumes.kept_data import MAX_NAMED
from node.state.volumes.mounts import MOVE_LABEL, anonymous_data

DEADLINE_MS = 300_000
"""Time without progress after which a release fails, unless it waits for a pull, a job or a first import."""
LONGEST_MS = 3_600_000
"""Time without progress after which a release fails in any case.  A first import is then left to go on."""
STUCK_MS = 30_000
"""Time without progress, beyond its author's patience, after which a release fails if no host has room."""
GRACE_MS = 8000
"""How long a container may fail to start, and how long it may crash after another service has come up."""
MAX_STARTS = 3
"""Number of starts after which a job that fails again, or a server that ends with 0 again, has failed."""
MAX_PROBATION_MS = 120_000
"""The longest time for which a container must run after a crash."""


class ReleaseStep(NamedTuple):
    """The next step of a release."""

    command: c.AdvanceRelease
    culprit: Container | None = None
    """The container that made the release fail, whose log is to be added to the command."""
    failure: str = ""
    """Why the release has failed, if this step begins its rollback."""
    queries: Sequence[WriteQuery] = ()
    """What hosts could say about the services that the rollback holds back; see `StackView.unwritten`."""


class _Failure(NamedTuple):
    why: str
    culprit: Container | None = None


def plan_release(view: StackView, release: Release, now: int) -> ReleaseStep | None:
    """Return the next step of the open `release`, or None if it has to wait. `now` is in Unix milliseconds."""
    step = c.AdvanceRelease(id=view.stack.id, number=release.number, state=release.state, message=release.message)
    watched = [view.services[each] for each in release.watched if each in view.services]
    # An earlier upgrade may still wait for its user. Those of a rollback never do: they would lead to what has failed.
    own = (row for row in watched if row.version_stamp >= release.began or not release.awaits_confirmation)
    confirmations = tuple(c.FinishUpgrade(id=row.id) for row in own if row.state == "upgraded")
    if release.state == "rolling-back":
        return _end_rollback(view, release, watched, replace(step, state="failed", changes=confirmations), now)
    if why := _find_intervention(view, release):
        return ReleaseStep(replace(step, state="superseded", message=why))
    if any(row.state == "deactivating" for row in watched) and now - release.progressed_at < DEADLINE_MS:
        return None
    watched = [row for row in watched if STATE_TRAITS[row.state].runs and row.id not in release.retired]
    waiting = [row for row in watched if not _serves(view, row, now) or _is_withdrawn(row, release)]
    if crash := _find_crash(view, release, watched):
        return _roll_back(view, release, step, crash)
    if not waiting:
        removals = (c.RemoveService(id=each) for each in release.retired if each in view.services)
        notes = _describe_other_files(view), _describe_old_files(view, watched), _describe_kept_secrets(view, release)
        warning = "; ".join(filter(None, (*notes, _describe_early_crashes(view, release, watched))))
        changes = (*(() if release.awaits_confirmation else confirmations), *removals)
        return ReleaseStep(replace(step, state="succeeded", message=warning, changes=changes))
    if (ready := sum(is_container_ready(each) for row in watched for each in view.present(row))) > release.ready:
        return ReleaseStep(replace(step, ready=ready))
    failure = _find_broken_container(view, release, waiting, now) or _find_stuck_service(view, release, waiting, now)
    return failure and _roll_back(view, release, step, failure)


def _crashed(view: StackView, release: Release, services: Sequence[Service]) -> Iterator[tuple[Container, Crash]]:
    """Yield the servers that have crashed during a release, unless an outage of their host may be the reason."""
    for row in (row for each in services for row in view.present(each) if row.crash and _is_up(view, row)):
        is_own_fault = (view.state.hosts[row.host_id or 0].since or 0) <= max(row.created, release.began)
        if row.crash and row.crash.at >= release.began and is_own_fault and not is_job(row):
            yield row, row.crash


def _find_crash(view: StackView, release: Release, watched: Sequence[Service]) -> _Failure | None:
    """Find a crash that nothing excuses: no other service has had a gap, and it has lost no race."""
    with_gap = {row.id for row in watched if row.upgrade is None or not row.upgrade.start_first}
    new = (row for each in watched for row in view.present(each) if row.created >= release.began)
    winners = {row.build for row in new if row.crash is None}
    for row, crash in _crashed(view, release, watched):
        is_first = _unrequested_starts(row) <= (1 if row.seen.status == "exited" else 2)
        if with_gap <= {row.service_id} and not (is_first and row.build in winners):
            return _crash_failure(row, crash.exit_code)
    return None


def _crash_failure(row: Container, exit_code: int) -> _Failure:
    why = ": out of memory" if row.seen.oom_kills else ""
    return _Failure(f"{row.title} has crashed with exit code {exit_code}{why}", row)


def _describe_early_crashes(view: StackView, release: Release, watched: Sequence[Service]) -> str:
    names = abbreviate([row.title for row, _ in _crashed(view, release, watched)], MAX_NAMED)
    advice = "order them with `depends_on`, or with `deploy.update_config.parallelism: 1`"
    return names and f"{names} crashed while others were starting, and then kept running: {advice}"


def _describe_old_files(view: StackView, services: Sequence[Service]) -> str:
    """Name the anonymous volumes that hide the files of a new image, so that old code may still serve; else empty."""
    renewed = (each for each in services if _has_new_image(view, each))
    found = {f"{path} of {each.name}" for each in renewed for row in view.present(each) for path in anonymous_data(row)}
    volumes = ", ".join(sorted(found))
    advice = f"if it holds code, and the service has no data, set the label {MOVE_LABEL}=always"
    return volumes and f"VOLUME {volumes} counts as data, so it keeps its files and has none of the new image: {advice}"


def _has_new_image(view: StackView, row: Service) -> bool:
    """Whether a service has other images than in its last good release or, without one, in its previous version."""
    good = (one.version for each in view.stack.good_releases for one in each.services if one.id == row.id)
    before = version_numbered(row, next(good, -1)) or next(reversed(row.launch_history), None)
    return before is not None and before.builds != row.builds


def _describe_other_files(view: StackView) -> str:
    """Name the services whose volumes lack their version of the project's files; unchanged ones may share a volume."""
    rows = ((each.name, row) for each in view.services.values() for row in view.present(each))
    notices = {(name, code, text) for name, row in rows for code, text in row.seen.file_notices.items()}
    # A folder of data is missing in most checkouts, so that is news only in a release that changes files.
    before = {one.name: one.secrets for each in view.stack.good_releases[:1] for one in each.services}
    changed = {each.name for each in view.stack.releases[-1].services if each.secrets != before.get(each.name)}
    return "; ".join(f"{name}: {text}" for name, code, text in sorted(notices) if code != "kept" or name in changed)


def _describe_kept_secrets(view: StackView, release: Release) -> str:
    """Name the secrets that were updated in place since the release that `release` restores; else empty."""
    restored = (one for each in view.stack.releases if each.number == release.restores for one in each.services)
    then = {name: identity for each in restored for name, identity in each.secrets.items()}
    kept = {name for each in release.services for name, now in each.secrets.items() if then.get(name, now) != now}
    return f"not back: {', '.join(sorted(kept))}, whose earlier value was overwritten" if kept else ""


def _find_intervention(view: StackView, release: Release) -> str | None:
    """Say which service a user has taken over.  The release then ends, since a rollback would undo the user's work."""
    for each in (each for each in release.services if each.id in release.watched):
        row = view.services.get(each.id)
        if row is None or not STATE_TRAITS[row.state].runs:
            return f"{each.name} was stopped or removed meanwhile"
        is_changed = row.version_stamp != each.version_stamp or row.state in ("canceling-upgrade", "canceled-upgrade")
        if is_changed and not row.upgrade_failure:
            return f"the upgrade of {each.name} was canceled, rolled back or replaced by another"
    return None


def _is_withdrawn(row: Service, release: Release) -> bool:
    """Whether the planner has rolled back a service's upgrade, as its own settings or a failed dependency demand."""
    return any(each.id == row.id and each.version_stamp != row.version_stamp for each in release.services)


def _serves(view: StackView, service: Service, now: int) -> bool:
    """Whether a service has all its containers ready; a global service, those on the hosts that are up."""
    rows = [row for row in view.present(service) if _is_up(view, row) or has_ended(row)]
    stopped = (
        row for row in view.containers[service.id] if not row.starts_by_itself and is_current_version(service, row)
    )
    needed = min(1, service.scale) if is_global(service.launch.labels) else service.scale
    if service.state not in ("active", "upgraded") or len({row.deployment_unit for row in (*rows, *stopped)}) < needed:
        return False
    if is_completed_job(view, service) and any(is_job(row) and not has_ended(row) for row in rows):
        return False
    return all(is_container_ready(row) and _is_steady(row, now) for row in rows)


def _is_up(view: StackView, row: Container) -> bool:
    return row.host_id is not None and view.state.hosts[row.host_id].up


def _unrequested_starts(row: Container) -> int:
    return row.seen.starts - row.restarts_wanted


def _is_steady(row: Container, now: int) -> bool:
    """Whether a container has run for long enough.  A quick restart shows only in the time that its host reports."""
    needed = GRACE_MS if _unrequested_starts(row) > 1 else STEADY_MS
    needed += min(row.crash.run_ms * 3 // 2, MAX_PROBATION_MS) if row.crash else 0
    return has_ended(row) or all(abs(now - (at or 0)) >= needed for at in (row.since, row.seen.started))


def _find_broken_container(view: StackView, release: Release, waiting: Sequence[Service], now: int) -> _Failure | None:
    """Find a container that will not recover.  Many programs fail until their database is up, and get time for that."""
    rows = [row for each in waiting for row in view.present(each) if _is_up(view, row) and not row.seen.quiesced_for]
    starting = {row.service_id for row in rows if _is_starting(row)}
    for row, crash in _crashed(view, release, waiting):
        if crash.at - crash.run_ms >= release.progressed_at + GRACE_MS and starting <= {row.service_id}:
            return _crash_failure(row, crash.exit_code)
    for row in rows:
        seen, is_alone = row.seen, len(release.watched) == 1
        had_chance = is_alone or (seen.started or 0) >= release.progressed_at + GRACE_MS
        if has_ended(row) and seen.exit_code:
            return _Failure(f"{row.title} failed with exit code {seen.exit_code}", row)
        if not is_container_failing(row) or starting - {row.service_id}:
            continue
        if seen.status == "exited" and _unrequested_starts(row) >= MAX_STARTS and had_chance:
            ends = f'{row.title} keeps exiting with code 0 (a job that may end needs `restart: "no"`)'
            return _crash_failure(row, seen.exit_code) if seen.exit_code else _Failure(ends, row)
        if now - max(row.since or 0, release.progressed_at) < GRACE_MS:
            continue
        if seen.status == "error" or seen.step_failed:
            return _Failure(f"{row.title} cannot start: {seen.message}")
        if seen.status == "running" and not _may_be_importing(view, row):
            return _Failure(f"{row.title} is unhealthy: {unhealthy_reason(row)}", row)
    return None


def _is_starting(row: Container) -> bool:
    return _unrequested_starts(row) <= 1 and not is_container_ready(row) and not is_container_failing(row)


def _may_be_importing(view: StackView, row: Container) -> bool:
    is_first_run = row.seen.status == "running" and _unrequested_starts(row) <= 1 and not is_container_ready(row)
    unit = (each for each in view.containers[row.service_id or 0] if each.deployment_unit == row.deployment_unit)
    return (
        is_first_run and is_still_initializing(row, unit) and may_convert_data(view, view.services[row.service_id or 0])
    )


def _may_take_long(view: StackView, row: Container, awaited: set[str]) -> bool:
    service = view.services[row.service_id or 0]
    is_awaited_job = is_job(row) and (service.name.lower() in awaited or is_completed_job(view, service))
    is_working = row.seen.status == "running" and (is_awaited_job or row.seen.health == "starting")
    is_first_try = _unrequested_starts(row) <= 1 and _is_up(view, row)
    return is_first_try and (row.seen.status == "pulling" or is_working or _may_be_importing(view, row))


def _find_stuck_service(view: StackView, release: Release, waiting: Sequence[Service], now: int) -> _Failure | None:
    names = {name.lower() for row in waiting for name in (row.name, *row.depends_on)}
    rows = [row for each in view.services.values() if each.name.lower() in names for row in view.present(each)]
    awaited = {name.lower() for row in waiting for name, until in row.depends_on.items() if until == "completed"}
    first_runs = (row.since or 0 for row in rows if _unrequested_starts(row) == 1 and row.service_id in release.watched)
    idle = now - max(release.progressed_at, *first_runs, 0)
    is_busy = idle < LONGEST_MS and any(_may_take_long(view, row, awaited) for row in rows)
    for service in sorted(waiting, key=lambda each: not view.present(each)):
        if _is_withdrawn(service, release):
            return _Failure(f"{service.name}: {service.upgrade_failure}")
        pauses = service.upgrade.interval_ms + service.upgrade.monitor_ms if service.upgrade else 0
        limit = max(release.patience_ms + STUCK_MS, 0 if service.is_stuck else DEADLINE_MS)
        if not is_busy and idle >= limit + pauses:
            unready = next((row for row in view.present(service) if not is_container_ready(row)), None)
            why = f"{service.name} has made no progress for {idle // 1000} s: {service.message or service.state}"
            return _Failure(why, unready)
    return None


def _roll_back(view: StackView, release: Release, step: c.AdvanceRelease, failure: _Failure) -> ReleaseStep:
    good = next(iter(view.stack.good_releases), None)
    if good is None:
        upgraded = (row for row in view.services.values() if row.state == "upgraded" and row.id in release.watched)
        confirmations = tuple(c.FinishUpgrade(id=row.id) for row in upgraded if not release.awaits_confirmation)
        return ReleaseStep(replace(step, state="failed", message=failure.why, changes=confirmations), failure.culprit)
    plan = plan_rollback(view, good, release.watched, downgrades=False)
    exceptions = [f"{name} {why}" for name, why in plan.kept.items()] + plan.obstacles
    exceptions += (
        f"{name} would start without its data in {abbreviate(lost, MAX_NAMED)}" for name, lost in plan.unmounts.items()
    )
    outcome = f"rolled back to release {good.number}" + (f", but {'; '.join(exceptions)}" if exceptions else "")
    outcome += f"; that removes the restriction {', '.join(plan.lifted)}" if plan.lifted else ""
    outcome = "; ".join((outcome, *plan.unpinned))
    step = replace(step, state="rolling-back", message=f"{failure.why}; {outcome}", changes=tuple(plan.changes))
    kept = (row for row in view.services.values() if row.name in plan.kept)
    queries = [query for row in kept for query in write_queries(view, row, good)]
    return ReleaseStep(replace(step, held_back=(*plan.kept | plan.unmounts,)), failure.culprit, failure.why, queries)


def _end_rollback(
    view: StackView, release: Release, watched: Sequence[Service], step: c.AdvanceRelease, now: int
) -> ReleaseStep | None:
    waiting = [row for row in watched if STATE_TRAITS[row.state].runs and not _serves(view, row, now)]
    hopeful = [row for row in waiting if not row.is_stuck and not any(map(_has_failed, view.present(row)))]
    if hopeful and now - release.progressed_at < DEADLINE_MS:
        return None
    if files := _describe_other_files(view):
        step = replace(step, message=f"{step.message}; not back: {files}")
    names = ", ".join(row.name for row in waiting)
    return ReleaseStep(replace(step, message=step.message + (names and f"; not serving: {names}")))


def _has_failed(row: Container) -> bool:
    return is_container_failing(row) or (has_ended(row) and bool(row.seen.exit_code))


def give_up(planned: ReleaseStep, refusal: str) -> c.AdvanceRelease:
    """Return the command that ends a release whose next step the state machine has refused."""
    step = planned.command
    why = planned.failure or step.message
    what = "rolled back" if step.state == "rolling-back" else "finished"
    message = "; ".join(filter(None, (why, f"it could not be {what}: {refusal}")))
    return replace(step, state="failed", message=message, changes=())
