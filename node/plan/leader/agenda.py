"""The planner's work queue: rows that have changed, are unfinished, or may have become schedulable.

A row that could not be placed waits until resources are freed in its environment. A row whose commands had no effect
backs off, so that it does not starve others.
"""

from collections.abc import Callable, Collection, Iterable
from itertools import islice

import msgspec

from node.plan.host.agent_steps import LAST_RETRY_MS, backoff_ms
from node.plan.leader.services.steps import Requeue


class RowBackoff:
    """Exponential back-off for rows whose commands had no effect, because they were refused or lost."""

    def __init__(self) -> None:
        self._tried: dict[int, tuple[int, int]] = {}
        """Row id → number of attempts, and the time of the next one."""

    def is_held(self, thing: int, now: int) -> bool:
        """Whether it is too early to try again.  If the clock was set back, that must not add to the delay."""
        return thing in self._tried and now < self._tried[thing][1] <= now + LAST_RETRY_MS

    def held(self, now: int) -> set[int]:
        return {thing for thing in self._tried if self.is_held(thing, now)}

    def note(self, thing: int, now: int) -> None:
        """Note that commands were made for this row."""
        times = self._tried.get(thing, (0, 0))[0]
        self._tried[thing] = times + 1, now + backoff_ms(times)

    def forget(self, things: Iterable[int]) -> None:
        """Forget these rows, since they have changed."""
        for thing in things:
            self._tried.pop(thing, None)


class Outcome(msgspec.Struct, frozen=True):
    """The result of planning one row."""

    environment_id: int
    requeue: Requeue
    has_commands: bool


class WorkQueue:
    """The ids of one table's rows that need planning, in order."""

    def __init__(self) -> None:
        self.due: dict[int, None] = {}
        """Rows to look at in this pass."""
        self.retryable: dict[int, None] = {}
        """Rows that found no place before and may find one now."""
        self._next: dict[int, None] = {}
        """Rows to look at in the next pass, even if nothing changes."""
        self._unschedulable: dict[int, int] = {}
        """Rows without a place → their environment."""
        self._tries = RowBackoff()

    def __bool__(self) -> bool:
        return bool(self.due or self.retryable)

    def add(self, rows: Iterable[int]) -> None:
        """Add changed rows."""
        for row in rows:
            self.due[row] = None
            self._tries.forget((row,))

    def add_all(self, rows: Iterable[int]) -> None:
        """Look at all rows again, first at those that are not waiting for a place."""
        for row in rows:
            (self.retryable if row in self._unschedulable else self.due)[row] = None

    def free(self, environments: Collection[int] | None = None) -> None:
        """Requeue the unschedulable rows of these environments (None: of all), since resources were freed."""
        for row, environment_id in self._unschedulable.items():
            if environments is None or environment_id in environments:
                self.retryable[row] = None

    def retry(self, may_fit: Callable[[int], bool]) -> None:
        """Requeue the unschedulable rows for which `may_fit` is true."""
        self.retryable.update(dict.fromkeys(filter(may_fit, self._unschedulable)))

    def pick(self, due: int, retryable: int, now: int) -> list[int]:
        """Return the rows to plan now, up to the given number of each kind; rows in back-off go to the next pass."""
        picked = list(dict.fromkeys([*islice(self.due, due), *islice(self.retryable, retryable)]))
        held = [row for row in picked if self._tries.is_held(row, now)]
        for row in held:
            self._take(row)
            self._next[row] = None
        return [row for row in picked if row not in set(held)] if held else picked

    def _take(self, row: int) -> None:
        self.due.pop(row, None)
        self.retryable.pop(row, None)
        self._unschedulable.pop(row, None)

    def drop(self, row: int) -> None:
        """Remove a row that is gone."""
        self._take(row)
        self._next.pop(row, None)
        self._tries.forget((row,))

    def note(self, row: int, outcome: Outcome, now: int) -> None:
        """Record the result of planning a row, and requeue it if needed."""
        self._take(row)
        if outcome.has_commands:
            self._tries.note(row, now)
        if outcome.requeue == "next plan":
            self._next[row] = None
        elif outcome.requeue == "room":
            self._unschedulable[row] = outcome.environment_id

    def turn(self) -> None:
        """Start the next pass."""
        self.due, self._next = self._next, {}
