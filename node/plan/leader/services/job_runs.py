"""Plans the runs of scheduled jobs: starts them when they are due, gives them a container, and ends them.

Due times that pass without a leader, or during a run, get one run together afterwards. A run whose host does not answer
stays open until its time limit, since its container may still be working. See node.state.tables.job_runs.
"""

from msgspec.structs import replace

from node.commands import Placement, StartRun, UpdateRun
from node.model import Container, JobRun, Schedule, Service
from node.model.cron import next_due
from node.plan.leader.builder import PlanBuilder
from node.plan.leader.placement.explaining import without_containers
from node.plan.leader.placement.scheduler import Unschedulable
from node.plan.leader.services.steps import Requeue, add_unit, is_reachable
from node.state.clock import MAX_BACK_MS
from node.state.jobs import RUNNABLE_STATES, has_ended
from node.state.service_states import STATE_TRAITS
from node.state.tables.job_runs import MAX_RUN_MESSAGE
from node.state.volumes.mounts import MOVE_LABEL, anonymous_data
from node.state.volumes.needs import VolumeUnit


def next_run_at(service: Service) -> int | None:
    """Return the first due time that has had no run, which may have passed.

    The result is None if the service has no schedule or is stopped, or if this host cannot evaluate the schedule.
    """
    if service.schedule is None or not STATE_TRAITS[service.state].runs:
        return None
    try:
        return next_due(service.schedule.cron, service.schedule.timezone, service.due_after)
    except ValueError:
        return None


def plan_runs(plan: PlanBuilder, service: Service, schedule: Schedule, rows: list[Container]) -> Requeue | None:
    """Add the next step of a scheduled job to `plan`; `rows` are the containers of its runs, oldest first.

    Return the event after which to plan again, if that is more than a change of the job or its time in `plan.timers`.
    """
    if (run := service.open_run) is None:
        if service.state in RUNNABLE_STATES and (due := next_run_at(service)) is not None:
            plan.timers[service.id] = due
            if due <= plan.now:
                plan.emit(StartRun(id=service.id, due=due))
        return None
    plan.timers[service.id] = run.began + schedule.timeout_ms
    row = next((each for each in rows if each.id == run.container_id), None)
    update = UpdateRun(id=service.id, number=run.number)
    if (failure := _outcome(service, run, row)) is not None:
        code = row.seen.exit_code if row is not None and row.desired == "running" else None
        plan.emit(replace(update, ends=True, message=failure, exit_code=code))
        return None
    age = plan.now - run.began
    if age >= schedule.timeout_ms or -age > schedule.timeout_ms + MAX_BACK_MS:  # The clock may have been set back.
        late = f"it did not end within its time limit of {schedule.timeout_ms // 1000} s"
        plan.emit(replace(update, ends=True, message=": ".join(filter(None, (late, run.message)))))
        return None
    obstacle = _add_container(plan, service, run, rows) if row is None else _why_silent(plan, row)
    if obstacle[:MAX_RUN_MESSAGE] != run.message:
        plan.emit(replace(update, message=obstacle[:MAX_RUN_MESSAGE]))
    return "room" if row is None and obstacle else None


def _outcome(service: Service, run: JobRun, row: Container | None) -> str | None:
    """Return why a run has failed, an empty text if it has succeeded, or None if it is not over."""
    if not STATE_TRAITS[service.state].runs:
        return "its service was stopped"
    if run.container_id is None:
        return None
    if row is None or row.desired != "running":
        return "its container was stopped or removed"
    seen = row.seen
    if seen.status == "error":
        return f"it could not start: {seen.message}"
    if not has_ended(row):
        return None
    if seen.exit_code is None:
        return seen.message or "its container has vanished"
    cause = ", out of memory" if seen.out_of_memory else ""
    return f"it exited with code {seen.exit_code}{cause}" if seen.exit_code else ""


def _why_silent(plan: PlanBuilder, row: Container) -> str:
    if row.host_id is None or is_reachable(plan, row):
        return ""
    return f"its host {plan.state.hosts[row.host_id].name} does not answer, and may still be running it"


def _add_container(plan: PlanBuilder, service: Service, run: JobRun, earlier: list[Container]) -> str:
    """Add the container of a run once the `earlier` ones have stopped.  Return what holds that up, if anything."""
    if running := [row for row in earlier if row.seen.status == "running" and not plan.is_lost(row)]:
        why = _why_silent(plan, running[0])
        return why and f"an earlier run has not stopped: {why}"
    placement = _place(plan, service, [row for row in earlier if row.host_id is not None])
    if isinstance(placement, Unschedulable):
        return placement.why
    add_unit(plan, service, 1, placement, f"run {run.number} of {service.name}")
    return ""


def _place(plan: PlanBuilder, service: Service, earlier: list[Container]) -> Placement | Unschedulable:
    """Choose the host with the job's anonymous volumes, or else prefer that of the last run, which has the image.

    What the `earlier` containers reserve counts as free.
    """
    search = plan.scheduler.search_for(service)
    if not earlier or plan.scheduler.volumes.binder(VolumeUnit.of(plan.state, service)).vacant_slots():
        with without_containers(plan.allocations, earlier):
            there = search.place_in(service, 1)
    else:
        last = next((row for row in reversed(earlier) if anonymous_data(row)), earlier[-1])
        with without_containers(plan.allocations, [row for row in earlier if row is not last]):
            there = search.place_replacement(last)
        is_pinned = bool(anonymous_data(last)) or service.launch.labels.get(MOVE_LABEL) == "no"
        if isinstance(there, Unschedulable) and not is_pinned:
            return search.place()
    # `there` may have the address of an earlier container.
    return there if isinstance(there, Unschedulable) else search.place_on(plan.state.hosts[there.host_id])
