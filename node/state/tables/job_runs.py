"""Command handlers for the runs of scheduled jobs.

A *scheduled job* is a service with a `schedule`, like a CronJob of Kubernetes. Its scale is 0, so no deployment starts
a container or waits for one. Each run gets a new container in slot 1, which is stopped and kept when the run ends.

The leader computes the due times (node.plan.leader.services.job_runs). The handlers only compare them, and so make sure
that none gets two runs, whoever leads.
"""

from msgspec.structs import replace

from node.commands import SetContainerDesired, StartRun, UpdateRun
from node.model import MAX_RUNS, Container, Done, JobRun, RefusedError, Service
from node.state.handlers import handles
from node.state.jobs import RUNNABLE_STATES
from node.state.tables.containers import set_container_desired
from node.state.tables.services import changeable_service, live_service
from node.state.txn import Txn

MAX_RUN_MESSAGE = 400


@handles(StartRun)
def start_run(txn: Txn, command: StartRun) -> Done:
    """Open a run, and drop the oldest beyond MAX_RUNS.  A run for a due time also stands for all that have passed."""
    row = changeable_service(txn, command.id)
    if row.schedule is None:
        raise RefusedError("InvalidAction", f"{row.name} has no schedule: `node run` starts a one-off container")
    if row.state not in RUNNABLE_STATES:
        raise RefusedError("Conflict", f"service {row.name} is {row.state}: to run it, it must be active")
    if row.open_run is not None:
        raise RefusedError("Conflict", f"run {row.open_run.number} of {row.name} has not ended: wait for that")
    if command.due is not None:
        if command.due <= row.due_after:
            raise RefusedError("Conflict", f"{row.name} needs no run for this due time any more")
        row = replace(row, due_after=max(command.due, txn.at))
    run = JobRun(number=row.runs[-1].number + 1 if row.runs else 1, due=command.due, began=txn.at)
    dropped = _run_to_drop(row)
    txn.put(replace(row, runs=(*(each for each in row.runs if each is not dropped), run)))
    if dropped is not None and (container := _container_of(txn, row, dropped)) is not None:
        set_container_desired(txn, SetContainerDesired(id=container.id, desired="removed", why=""))
    return Done("service", row.id)


def _run_to_drop(service: Service) -> JobRun | None:
    """Return the oldest run if there is no room for another, but never the last one that got a container.

    That container may still be running on a host that does not answer, and it pins the job to its host.
    """
    if len(service.runs) < MAX_RUNS:
        return None
    last_placed = next((run for run in reversed(service.runs) if run.container_id is not None), None)
    return next(run for run in service.runs if run is not last_placed)


@handles(UpdateRun)
def update_run(txn: Txn, command: UpdateRun) -> Done:
    row = live_service(txn, command.id)
    if (run := row.open_run) is None or run.number != command.number:
        raise RefusedError("Conflict", f"run {command.number} of {row.name} is not open")
    run = replace(run, message=command.message[:MAX_RUN_MESSAGE])
    if command.ends:
        run = replace(run, ended=txn.at, exit_code=command.exit_code)
        if (container := _container_of(txn, row, run)) is not None and container.desired == "running":
            txn.put(replace(container, desired="stopped"))
    txn.put(replace(row, runs=(*row.runs[:-1], run)))
    return Done("service", row.id)


def _container_of(txn: Txn, service: Service, run: JobRun) -> Container | None:
    return txn.allocations.by_service.get(service.id, {}).get(run.container_id or 0)
