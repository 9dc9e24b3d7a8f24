"""The API's fields and action for scheduled jobs: a service's `schedule`, `runs` and `nextRunTS`, and `run`.

Cron expressions, also those of backups, are evaluated here, since command handlers must not read time zone data.
"""

import msgspec

from node.api.calls.ids import format_id
from node.api.definitions.definition import Action, Definition, Input, Values, define
from node.api.definitions.field_flags import CREATE, NULLABLE, UPDATE
from node.commands import StartRun
from node.http.server.errors import ApiError
from node.model import MAX_RUNS, SCHEDULE_DEFAULTS, JobRun, Schedule, Service
from node.model.cron import check_cron
from node.plan.leader.services.job_runs import next_run_at
from node.state.jobs import RUNNABLE_STATES
from node.state.rules.backups import check_backup_cron

_NAMES = {"cron": "cron", "timezone": "timezone", "timeoutMillis": "timeout_ms"}
JOB_SCHEDULE = Definition(
    id="jobSchedule",
    plural="jobSchedules",
    fields={
        "cron": define("string", CREATE | NULLABLE, description="minute, hour, day, month and weekday, as in crontab"),
        "timeoutMillis": define("int", CREATE | NULLABLE, description="the time limit of a run; at first one hour"),
        "timezone": define("string", CREATE | NULLABLE, description="such as `Europe/Berlin`; at first `UTC`"),
    },
    acl={"admin": "c", "project": "c"},
)
JOB_RUN = Definition(
    id="jobRun",
    plural="jobRuns",
    fields={
        "beganTS": define("int"),
        "dueTS": define("int", NULLABLE, description="the due time; null for a run that a user has requested"),
        "endedTS": define("int", NULLABLE),
        "exitCode": define("int", NULLABLE),
        "instanceId": define("reference[container]", NULLABLE, description="the run's container, which has its log"),
        "message": define("string", NULLABLE, description="why the run has failed, or what holds it up"),
        "number": define("int"),
        "state": define("enum", options=("running", "succeeded", "failed")),
    },
    acl={"admin": "r", "project": "r"},
)
JOB_FIELDS = {
    "nextRunTS": define("int", NULLABLE, is_filter=False, description="when a scheduled job is due next"),
    "runs": define("array[jobRun]", NULLABLE, description=f"the last {MAX_RUNS} runs of a scheduled job, newest first"),
    "schedule": define(
        "jobSchedule",
        CREATE | UPDATE | NULLABLE,
        description="makes a new service a scheduled job, with the scale 0; an update keeps the parts that it omits",
    ),
}
RUN_ACTION = Action(
    "run",
    RUNNABLE_STATES,
    output="service",
    command=lambda call, row, data: StartRun(id=row.id),
    when=lambda call, row: row.schedule is not None,
)


def check_requested_backup(data: Input) -> None:
    """Raise ApiError if the field `backup` of a request has a cron expression that cannot be evaluated."""
    try:
        check_backup_cron(data.get("backup") or {})
    except ValueError as error:
        raise ApiError("InvalidOption", str(error), field="backup") from None


def requested_schedule(data: Input, before: Schedule | None = None) -> Schedule | None:
    """Return the schedule in the validated body of a request for a service, completed from the one `before`."""
    if (given := data.get("schedule")) is None:
        if before is not None and "schedule" in data:
            raise ApiError("InvalidOption", "a scheduled job keeps its schedule: stop or remove it", field="schedule")
        return None
    changes = {field: given[name] for name, field in _NAMES.items() if given.get(name) is not None}
    schedule = msgspec.structs.replace(before or SCHEDULE_DEFAULTS, **changes)
    try:
        check_cron(schedule.cron, schedule.timezone)
    except ValueError as error:
        raise ApiError("InvalidOption", str(error), field="schedule") from None
    return schedule


def job_values(row: Service) -> Values:
    """Return the JOB_FIELDS of a service."""
    if row.schedule is None:
        return dict.fromkeys(JOB_FIELDS)
    return {
        "nextRunTS": next_run_at(row),
        "runs": [_run_values(each) for each in reversed(row.runs)],
        "schedule": {"type": "jobSchedule", **{name: getattr(row.schedule, field) for name, field in _NAMES.items()}},
    }


def _run_values(run: JobRun) -> Values:
    return {
        "type": "jobRun",
        "beganTS": run.began,
        "dueTS": run.due,
        "endedTS": run.ended,
        "exitCode": run.exit_code,
        "instanceId": run.container_id and format_id("container", run.container_id),
        "message": run.message or None,
        "number": run.number,
        "state": "running" if run.ended is None else "failed" if run.message else "succeeded",
    }
