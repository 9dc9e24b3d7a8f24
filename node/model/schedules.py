"""The schedule of a scheduled job, and the records of its runs.  Times are in epoch milliseconds."""

import msgspec

MAX_RUNS = 5
"""How many runs of a job are kept, each with its stopped container and so with its log."""


class Schedule(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """When a scheduled job runs, and for how long at most."""

    cron: str
    timezone: str = "UTC"
    timeout_ms: int
    """The time limit of a run, which includes waiting for a host and pulling the image."""


SCHEDULE_DEFAULTS = Schedule(cron="", timeout_ms=3_600_000)
"""The values for the parts of a schedule that a user leaves out."""


class JobRun(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """One run of a scheduled job.  It is *open* until it has `ended`."""

    number: int
    due: int | None = None
    """The due time for which the run was started; None if a user has requested it."""
    began: int
    ended: int | None = None
    container_id: int | None = None
    """None until a host is found."""
    exit_code: int | None = None
    message: str = ""
    """Why the run has failed or, while it is open, what holds it up; empty if all is well."""
