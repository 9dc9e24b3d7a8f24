"""Supervises the daemon's parts (long-running tasks): restarts a failed part with back-off, and reports an alarm.

A restart calls the same function on the same object, so the part must reset its unfinished work. Two kinds of errors
still stop the daemon: those in FATAL, and any error before a part first calls `task_status.started()`. The connections
to other nodes and the Raft loop are not supervised: an unexpected error may corrupt their state, so the whole daemon
restarts from disk.
"""

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from math import inf

import trio

from node.model.timing import backoff
from node.runtime.error_groups import first_error
from node.runtime.errors import FatalError
from node.runtime.logs import name_error

FIRST_WAIT, LAST_WAIT = 1.0, 60.0
"""Initial and maximum delay before a failed part restarts, in seconds."""
STABLE_AFTER = 300.0
"""Seconds that a restarted part must run without failing before its back-off is reset and its alarm ends."""

log = logging.getLogger("corral.parts")


FATAL = (FatalError, MemoryError)


@dataclass(slots=True, eq=False)
class Failures:
    """The consecutive failures of one part, and its restart back-off."""

    failures: int = 0
    last: str = ""
    """The type name of the last exception."""
    begins_at: float = -inf
    """The trio time of the part's pending or latest restart."""

    def note_failed(self, error: BaseException, now: float) -> float:
        """Record a failure, and return the seconds to wait before the restart."""
        if now >= self.begins_at + STABLE_AFTER:
            self.failures = 0
        cause = first_error(error) if isinstance(error, BaseExceptionGroup) else error
        wait = backoff(self.failures + 1, FIRST_WAIT, LAST_WAIT)
        self.failures, self.last, self.begins_at = self.failures + 1, name_error(cause), now + wait
        return wait

    def alarm(self, name: str, now: float) -> str | None:
        """Return the alarm text for operators; None once the part has worked for STABLE_AFTER seconds."""
        if not self.failures or now >= self.begins_at + STABLE_AFTER:
            return None
        times = "once" if self.failures == 1 else f"{self.failures} times"
        wait = self.begins_at - now
        then = f"it restarts in {wait:.0f} s" if wait > 0 else "it has restarted"
        return f"the part {name} has failed {times}, last with {self.last}; {then}: report this with the daemon's log"


@dataclass(slots=True, eq=False)
class Supervisor:
    """Runs the parts of one daemon, and restarts those that fail."""

    _failures: dict[str, Failures] = field(default_factory=dict)

    @property
    def alarms(self) -> tuple[str, ...]:
        """The alarm texts for parts that have failed recently."""
        now = trio.current_time()
        found = (failures.alarm(name, now) for name, failures in self._failures.items())
        return tuple(alarm for alarm in found if alarm is not None)

    async def run(
        self,
        name: str,
        part: Callable[..., Awaitable[None]],
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Run a part until it returns, restarting it after non-fatal errors; `part` takes a `task_status`."""
        start, failures = _Start(task_status), self._failures.setdefault(name, Failures())
        while (error := await _attempt(name, part, start)) is not None:
            if (fatal := error if not start.is_done else _fatal_of(error)) is not None:
                raise fatal
            wait = failures.note_failed(error, trio.current_time())
            log.error("%s failed and restarts in %.0f s: please report this", name, wait, exc_info=error)
            await trio.sleep(wait)


@dataclass(slots=True, eq=False)
class _Start:
    """Tells the daemon that a part has started, but only the first time."""

    status: trio.TaskStatus[None]
    is_done: bool = False

    def started(self, value: None = None) -> None:
        if not self.is_done:
            self.is_done = True
            self.status.started()


async def _attempt(name: str, part: Callable[..., Awaitable[None]], start: _Start) -> Exception | None:
    """Run a part and return its error; a cancellation passes through."""
    try:
        await part(task_status=start)
    except Exception as error:
        return error
    except BaseExceptionGroup as errors:
        # The part was cancelled, and failed while it ended.
        failed, others = errors.split(Exception)
        if failed is None or others is None:
            raise
        log.error("%s failed while it ended", name, exc_info=failed)
        raise others from None
    return None


def _fatal_of(error: Exception) -> BaseException | None:
    """Return the part of an error that has to end the daemon."""
    if isinstance(error, ExceptionGroup):
        return error.subgroup(FATAL)
    return error if isinstance(error, FATAL) else None
