"""Finds the problems of services and stand-alone containers, at most one each; planned changes do not count. Pure.

A problem is an entry of the list that operators see and that alerts are sent for. `view` is what this node has observed
besides the replicated state, such as which hosts do not answer. `now` is in Unix milliseconds.
"""

from collections.abc import Generator, Iterator, Mapping
from dataclasses import dataclass, field

from msgspec.structs import replace

from node.capabilities.monitoring.plan.problems.hosts import alarms_of_hosts
from node.capabilities.monitoring.plan.problems.problem import (
    LocalView,
    Problem,
    ProblemKind,
    ProblemSubject,
    Severity,
    abbreviate_names,
)
from node.model import Container, Remedy, Service, Stack, State
from node.model.containers import LEAKED_PORT_ADVICE
from node.plan.conditions import TROUBLES, Condition, condition_of, reported_condition
from node.plan.host.missing_data import DATA_IS_MISSING
from node.plan.leader.services.job_runs import next_run_at
from node.state.jobs import ONE_OFF_LABEL, has_ended, is_job
from node.state.rules.affinity import is_global
from node.state.service_states import STATE_TRAITS
from node.state.tables.drains import is_past_drain_deadline
from node.state.tables.health import RELAPSE_MS, unhealthy_reason
from node.state.volumes.needs import has_local_data

ROWS_PER_STEP = 500
"""Rows processed between two yields to the event loop."""
SLOW_MS = 600_000
"""Milliseconds after which a container that is still not ready counts as failing."""
FETCH_GRACE_MS = 300_000
"""Milliseconds for which the polls of a git source may fail before that is a problem."""
MISSED_MS = 300_000
"""Milliseconds after its due time at which a run that has not begun counts as missed."""
STOPPED_CODES = (137, 143)
"""Exit codes after SIGKILL and SIGTERM."""


@dataclass(slots=True)
class ServiceTally:
    """Health summary of one service's containers."""

    units: set[str] = field(default_factory=set)
    """The ids of the deployment units that should run. A unit is one container with its sidecar containers."""
    unready: set[str] = field(default_factory=set)
    """The ids in `units` with a container that is neither healthy nor successfully completed."""
    failing: Container | None = None
    """The first container that fails for a reason of its own, or one whose data is missing."""
    unknown: Container | None = None
    """The first container whose host or Docker does not respond."""
    restarted: Container | None = None
    """A container that is healthy now, but has restarted several times without anyone requesting it."""
    drained: Container | None = None
    """The first container that its host keeps stopped, because the deadline of a drain has passed."""


@dataclass(slots=True)
class ContainerCensus:
    """Health summary of all containers that should be running."""

    of_services: dict[int, ServiceTally] = field(default_factory=dict)
    """The summary of each service, by service id."""
    stranded: dict[int, set[str]] = field(default_factory=dict)
    """By id of an unresponsive host: the names of the services and stand-alone containers that should run there."""
    down_with_data: set[int] = field(default_factory=set)
    """The ids of the hosts that are down and have a container with data, even a stopped one."""
    stand_alone: list[Problem] = field(default_factory=list)
    """The problems of containers that belong to no service."""

    def note_data(self, state: State, row: Container) -> None:
        """Add the host of a container to `down_with_data` if that applies."""
        host = state.hosts.get(row.host_id or 0)
        if host is None or host.up or host.id in self.down_with_data:
            return
        if row.removed is None and has_local_data(row):
            self.down_with_data.add(host.id)


def _name_of(state: State, service: Service) -> str:
    stack = state.stacks.get(service.stack_id)
    return service.name if stack is None else f"{stack.name}/{service.name}"


def take_census(state: State, view: LocalView, now: int) -> Generator[None, None, ContainerCensus]:
    """Summarize the health of all containers in one pass, yielding regularly to let other tasks run."""
    census, silent = ContainerCensus(), view.silent
    for place, row in enumerate(state.containers.values(), 1):
        if place % ROWS_PER_STEP == 0:
            yield
        census.note_data(state, row)
        if row.desired != "running" or row.removed is not None:
            continue
        condition, service = condition_of(state, row, silent), state.services.get(row.service_id or 0)
        if condition == "unknown":
            name = row.title if service is None else _name_of(state, service)
            census.stranded.setdefault(row.host_id or 0, set()).add(name)
        if service is None:
            census.stand_alone += _of_stand_alone(row, condition)
            if _is_stopped_by_drain(state, row):
                census.stand_alone.append(_drained(state, row, ProblemSubject("container", row.id, row.title)))
            continue
        tally = census.of_services.get(service.id) or census.of_services.setdefault(service.id, ServiceTally())
        _count(state, tally, row, condition, now)
    return census


def _count(state: State, tally: ServiceTally, row: Container, condition: Condition, now: int) -> None:
    tally.units.add(row.deployment_unit)
    if condition not in ("ok", "completed"):
        tally.unready.add(row.deployment_unit)
    if condition == "unknown":
        tally.unknown = tally.unknown or row
    elif _is_failing(row, condition, now):
        tally.failing = row if _lacks_data(row) else tally.failing or row
    elif condition == "ok" and row.seen.starts > row.restarts_wanted + 2:
        tally.restarted = row
    elif condition != "ok" and _is_stopped_by_drain(state, row):
        tally.drained = tally.drained or row


def _is_stopped_by_drain(state: State, row: Container) -> bool:
    """Whether a container that should run would do so once its host is activated."""
    host = state.hosts.get(row.host_id or 0)
    if host is None or not is_past_drain_deadline(host):
        return False
    return row.seen.status != "running" and not (row.launch.is_system or has_ended(row))


def _drained(state: State, row: Container, subject: ProblemSubject) -> Problem:
    """Return the notice of a service or stand-alone container that a drain keeps stopped. It is planned: no alert."""
    host = state.hosts[row.host_id or 0]
    remedy = Remedy("activate-host", "host", host.id, host.name)
    return Problem(
        key=f"drained-{subject.type}-{subject.id}",
        kind="drained",
        severity="notice",
        environment_id=row.environment_id,
        subject=subject,
        what=f"{subject.name} is stopped by the drain of {host.name}",
        since=(host.drain and host.drain.until) or row.created,
        advice=f"`{remedy.command}` ends the drain, and starts it again",
        remedies=(remedy,),
    )


def _is_failing(row: Container, condition: Condition, now: int) -> bool:
    is_slow = condition == "changing" and now - (row.since or now) > SLOW_MS
    return condition in TROUBLES or is_slow or _lacks_data(row)


def _lacks_data(row: Container) -> bool:
    """Whether a container's host refuses to start it because its data is missing."""
    return row.seen.step_failed and (row.seen.message or "").startswith(DATA_IS_MISSING)


def _split_advice(text: str) -> tuple[str, str]:
    """Split the message about missing data into what is wrong and what to try."""
    what, _, advice = text.rpartition(": ")
    return what, advice


def _of_stand_alone(row: Container, condition: Condition) -> Iterator[Problem]:
    """Yield a failed stand-alone container's problem, unless `node run` has shown it or `docker stop` caused it."""
    seen = row.seen
    is_stopped = seen.exit_code in STOPPED_CODES and not seen.out_of_memory
    # One that Docker is about to start again counts as running.
    is_looping = seen.status == "running" and (seen.finished or 0) > (seen.started or 0) and condition != "unknown"
    is_failing = is_looping or (condition in ("failed", "unhealthy") and not is_stopped)
    lacks_data = _lacks_data(row) and condition != "unknown"
    if (is_failing or lacks_data) and row.service_id is None and ONE_OFF_LABEL not in row.launch.labels:
        why = "it is crashing" if is_looping else _describe(row).removeprefix(f"{row.title}: ")
        advice = f"see `node logs 1i{row.id}`; then start it again, or remove it"
        if lacks_data:
            why, advice = _split_advice(seen.message or "")
        yield Problem(
            key=f"container-{row.id}",
            kind="container-failed",
            severity="critical" if lacks_data else "warning",
            environment_id=row.environment_id,
            subject=ProblemSubject("container", row.id, row.title),
            what=f"{row.title} has failed: {why}",
            since=row.since or row.created,
            advice=advice,
        )


def problems_of_services(
    state: State, view: LocalView, census: ContainerCensus, outages: Mapping[int, Problem], now: int
) -> Iterator[Problem | None]:
    """Yield the problems of stand-alone containers and services.

    A yielded None is no problem: it marks a point where the caller should let other tasks run. `outages` maps a host id
    to that host's own problem, which is named as the cause for services that have lost containers there.
    """
    for found in census.stand_alone:
        yield from (found, None)
    refusing, errors_since = _traffic_alarms(state, view)
    for place, service in enumerate(state.services.values(), 1):
        if place % (ROWS_PER_STEP // 5) == 0:
            yield None
        if STATE_TRAITS[service.state].runs and service.schedule is not None:
            yield from (_problem_of_runs(state, service, now), None)
        elif STATE_TRAITS[service.state].runs:
            tally = census.of_services.get(service.id) or ServiceTally()
            if problem := _problem_of(state, service, tally, outages, now):
                yield replace(problem, severity="critical") if service.id in errors_since else problem
            elif service.id in refusing:
                yield _refused(state, service, *refusing[service.id])
            elif service.id in errors_since:
                yield _server_errors(state, service, errors_since[service.id])
            elif tally.drained is not None and tally.unready == tally.units:
                yield _drained(state, tally.drained, ProblemSubject("service", service.id, _name_of(state, service)))


def problems_of_releases(state: State) -> Iterator[Problem | None]:
    """Yield the failures and warnings of each stack's latest release or redeploy; at None the caller may pause."""
    for stack in (each for each in state.stacks.values() if each.releases or each.redeploy):
        is_following = stack.id in state.git_sources
        failure = _last_failure(stack) if stack.state == "active" and (is_following or not _is_by_git(stack)) else None
        history = "git log" if is_following else "releases"
        yield failure and Problem(
            key=f"release-{stack.id}",
            kind="release-failed",
            severity="warning",
            environment_id=stack.environment_id,
            subject=ProblemSubject("environment", stack.id, stack.name),
            what=failure[0],
            since=failure[1],
            advice=f"see `node stack {history} {stack.name}`, and deploy again{_way_back(stack)}",
            remedies=(_stop_following(stack),) if is_following else (),
        )
        if stack.state == "active" and (good := stack.good_releases) and good[0].message:
            yield Problem(
                key=f"old-files-{stack.id}",
                kind="old-files",
                severity="notice",
                environment_id=stack.environment_id,
                subject=ProblemSubject("environment", stack.id, stack.name),
                what=f"release {good[0].number} of {stack.name} may serve old code: {good[0].message}",
                since=good[0].progressed_at,
                advice=f"see `node stack releases {stack.name} {good[0].number}`",
            )


def problems_of_git_sources(state: State, now: int) -> Iterator[Problem]:
    """Yield a problem for each branch that cannot be fetched for more than a moment."""
    for source in state.git_sources.values():
        stack = state.stacks[source.id]
        if stack.state == "active" and source.error_since is not None and now - source.error_since >= FETCH_GRACE_MS:
            yield Problem(
                key=f"git-{stack.id}",
                kind="release-failed",
                severity="warning",
                environment_id=stack.environment_id,
                subject=ProblemSubject("environment", stack.id, stack.name),
                what=f"the branch that {stack.name} follows cannot be fetched: {source.error}",
                since=source.error_since,
                advice=f"see `node stack git show {stack.name}`; the leader tries again every minute",
                remedies=(_stop_following(stack),),
            )


def _stop_following(stack: Stack) -> Remedy:
    return Remedy("stop-following", "environment", stack.id, stack.name)


def _is_by_git(stack: Stack) -> bool:
    """Whether the stack's latest change is a deployment from git, whose failure counts only while it follows git."""
    release, redeploy = next(reversed(stack.releases), None), stack.redeploy
    if redeploy is None or redeploy.ended is None or "git" not in redeploy.steps:
        return False
    return release is None or release.began <= redeploy.ended


def _way_back(stack: Stack) -> str:
    can_settle = stack.good_releases and stack.releases[-1].state != "succeeded"
    return f", or settle for the last good release with `node stack rollback {stack.name}`" if can_settle else ""


def _last_failure(stack: Stack) -> tuple[str, int] | None:
    """Return the description and time of a failure that no later release has followed."""
    release, redeploy = next(reversed(stack.releases), None), stack.redeploy
    if release is not None and release.state in ("rolling-back", "failed"):
        return f"release {release.number} of {stack.name} has failed: {release.message}", release.began
    if redeploy is None or redeploy.ended is None or (release is not None and release.began >= redeploy.ended):
        return None
    failed = [f"{each.name}: {each.message}" for each in redeploy.steps.values() if each.status == "failed"]
    return (f"the redeploy of {stack.name} has failed: {failed[0]}", redeploy.ended) if failed else None


def _traffic_alarms(state: State, view: LocalView) -> tuple[dict[int, tuple[int, int]], dict[int, int]]:
    """Return two maps by service id: (start time, port) of refused connections, and the start time of server errors."""
    refusing: dict[int, tuple[int, int]] = {}
    errors_since: dict[int, int] = {}
    for host, alarm in alarms_of_hosts(state, view):
        row = state.services.get(alarm.about)
        if row is None or row.environment_id != host.environment_id:
            continue
        if alarm.is_about_server_errors:
            errors_since[row.id] = min(alarm.since, errors_since.get(row.id, alarm.since))
        elif alarm.kind == "targets-refuse":
            refusing[row.id] = min((alarm.since, alarm.port), refusing.get(row.id, (alarm.since, alarm.port)))
    return refusing, errors_since


def _problem(
    state: State, service: Service, kind: ProblemKind, severity: Severity, what: str, advice: str, *, since: int
) -> Problem:
    name = _name_of(state, service)
    return Problem(
        key=f"service-{service.id}",
        kind=kind,
        severity=severity,
        environment_id=service.environment_id,
        subject=ProblemSubject("service", service.id, name),
        what=f"{name} {what}",
        since=since,
        advice=advice,
        affects=abbreviate_names({f"{each.name}{each.path}" for each in (*service.domains, *service.label_domains)}),
    )


def _problem_of_runs(state: State, service: Service, now: int) -> Problem | None:
    """Return the problem of a scheduled job: its last run has failed, its open run is held up, or a run is missed."""
    name, run, due = _name_of(state, service), service.open_run, next_run_at(service)
    again = Remedy("run-job", "service", service.id, name)
    advice = usual = f"see `node service runs {name}`; `{again.command}` runs it now"
    if (failed := service.failed_run) is not None:
        what, since = f"has failed in run {failed.number}: {failed.message}", failed.ended or now
    elif run is not None and run.message:
        what, since, advice = f"is held up in run {run.number}: {run.message}", run.began, "see `node host ls`"
    elif due is None or service.due_after > now + MISSED_MS:
        what, since = "has no next run: its schedule is invalid, or a clock was wrong", service.since or service.created
        advice = f"check its schedule with `node service runs {name}`; then stop it and start it again"
    elif now > due + MISSED_MS:
        why = f"run {run.number} has not ended" if run else service.message or "the cluster has not started it"
        what, since = f"has missed a run: {why}", due
    else:
        return None
    found = _problem(state, service, "job-failed", "warning", what, advice, since=since)
    return replace(found, remedies=(again,)) if advice == usual else found


def _refused(state: State, service: Service, since: int, port: int) -> Problem:
    what = f"refuses connections to port {port}, where a load balancer sends them"
    advice = f"see on which port it listens, and not only at 127.0.0.1: `node logs {_name_of(state, service)}`"
    return _problem(state, service, "targets-refuse", "critical", what, advice, since=since)


def _server_errors(state: State, service: Service, since: int) -> Problem:
    name = _name_of(state, service)
    advice = f"see `node logs {name}`" + (f", or `node service rollback {name}`" if service.state == "upgraded" else "")
    if service.state != "upgraded" and len((stack := state.stacks[service.stack_id]).good_releases) > 1:
        advice += f", or `node stack rollback {stack.name}`"
    what = "answers most requests with a server error (5xx)"
    return _problem(state, service, "server-errors", "critical", what, advice, since=since)


def _problem_of(
    state: State, service: Service, tally: ServiceTally, outages: Mapping[int, Problem], now: int
) -> Problem | None:
    """Return a service's problem. A failure persists while a replacement starts, and between two crashes."""
    is_still_failing = service.failing_since is not None and service.mended_at is None
    has_just_recovered = service.mended_at is not None and now - service.mended_at < RELAPSE_MS
    row = tally.failing or (tally.restarted if has_just_recovered else None)
    outage = None if tally.unknown is None else outages.get(tally.unknown.host_id or 0)
    ready = len(tally.units) - len(tally.unready)
    wanted = len(tally.units) if is_global(service.launch.labels) else service.scale
    if row is None and outage is None and not service.is_stuck and not (is_still_failing and ready < wanted):
        return None
    times = (
        service.failing_since if is_still_failing or has_just_recovered else None,
        tally.failing.since if tally.failing else None,
        outage.since if outage else None,
    )
    since = min(filter(None, times), default=service.since or service.created)
    kind, what, advice = _explain(state, service, row, ready, wanted)
    found = _problem(state, service, kind, "warning" if ready else "critical", what, advice, since=since)
    if row is not None and _lacks_data(row):
        return replace(found, severity="critical")
    if row is None and outage is not None:
        what = f"{found.subject.name} has {ready} of {wanted} containers ready"
        kind = "service-degraded" if ready else "service-down"
        remedies = _for_data_of(service, outage) if tally.unknown and has_local_data(tally.unknown) else ()
        return replace(found, kind=kind, what=what, advice=service.message or "", cause=outage.key, remedies=remedies)
    return replace(found, severity="warning") if kind == "job-failed" else found


def _for_data_of(service: Service, outage: Problem) -> tuple[Remedy, ...]:
    """Return the remedies of a host's outage, without the failovers of other stacks."""
    return tuple(each for each in outage.remedies if each.action != "fail-over" or each.id == service.stack_id)


def _explain(
    state: State, service: Service, row: Container | None, ready: int, wanted: int
) -> tuple[ProblemKind, str, str]:
    """Return the kind, what is wrong and what to try; `row` is a container that fails."""
    name = _name_of(state, service)
    why, advice = service.message or "it waits", f"`node service explain {name}` says more"
    if row is not None:
        why, advice = _explain_failure(state, name, row)
    is_old = row is not None and service.upgrade is not None and not service.upgrade.made(row.create_index)
    if service.state in ("upgrading", "upgraded") and (service.is_stuck or (row is not None and not is_old)):
        return "upgrade-stuck", f"is stuck in its upgrade: {why}", f"{advice}, or `node service rollback {name}`"
    if service.state == "rolling-back" and service.is_stuck:
        return "upgrade-stuck", f"is stuck in its rollback: {service.message}", advice
    if row is not None and is_job(row) and has_ended(row):
        return "job-failed", f"has failed: {why}", f"{advice}; `node service restart {name}` runs it again"
    count = f"has {ready} of {wanted} containers ready" if ready < wanted else "is not steady"
    return "service-degraded" if ready else "service-down", f"{count}: {why}", advice


def _explain_failure(state: State, name: str, row: Container) -> tuple[str, str]:
    """Return what is wrong with a container of the service `name`, and what to try."""
    if _lacks_data(row):
        return _split_advice(f"{row.title}: {row.seen.message}")
    why, host = _describe(row), state.hosts.get(row.host_id or 0)
    if host is not None and row.seen.status != "running" and why.endswith(LEAKED_PORT_ADVICE):
        return why.removesuffix(f": {LEAKED_PORT_ADVICE}"), LEAKED_PORT_ADVICE.replace("that host", host.name)
    has_log = row.seen.starts > 0
    return why, f"see `node logs {name}`" if has_log else f"`node history {name}` says more"


def _describe(row: Container) -> str:
    seen = row.seen
    if reported_condition(row) == "ok":
        return f"{row.title} is crashing, and has only just started again"
    if seen.status == "running":
        return f"{row.title} is {'paused' if seen.paused else f'not healthy: {unhealthy_reason(row)}'}"
    reason = f"exited with code {seen.exit_code}" if seen.status == "exited" else row.message
    return f"{row.title}: {seen.message or reason or 'it is not ready after a long time'}"
