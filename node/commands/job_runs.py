"""Commands for the runs of scheduled jobs."""

from node.commands.command import Command


class StartRun(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Open a run of the scheduled job `id`; the planner then adds its container.  Used by the planner and clients."""

    SUBMITTED_BY = "user"

    id: int
    due: int | None = None
    """The due time, in epoch milliseconds; None for a run that a user requests."""


class UpdateRun(Command, frozen=True, kw_only=True, forbid_unknown_fields=True, tag=True):
    """Record what holds up the open run of the scheduled job `id`, or end that run and stop its container."""

    SUBMITTED_BY = "leader"

    id: int
    number: int
    message: str = ""
    """What is wrong.  A run that ends without a message has succeeded."""
    ends: bool = False
    exit_code: int | None = None
