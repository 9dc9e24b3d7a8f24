"""The planner's work queue: rows that have changed, are unfinished, or may have become schedulable.

A row that could not be placed waits until resources are freed in its environment. A row whose commands had no effect
backs off, so that it does not starve others.

A *row* is a service, container or stack in the replicated state; the parameters `row` and `thing` are its id. A *pass*
is one sweep through the queue. `now` is in milliseconds since the epoch.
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
        """Whether the row is still backing off. A clock that was set back cannot extend the wait beyond the maximum."""
        return thing in self._tried and now < self._tried[thing][1] <= now + LAST_RETRY_MS

    def held(self, now: int) -> set[int]:
        """Return the ids of the rows that are still backing off."""
        return {thing for thing in self._tried if self.is_held(thing, now)}

    def note(self, thing: int, now: int) -> None:
        """Record that commands were planned for this row, which lengthens its back-off."""
        times = self._tried.get(thing, (0, 0))[0]
        self._tried[thing] = times + 1, now + backoff_ms(times)

    def forget(self, things: Iterable[int]) -> None:
        """Reset the back-off of these rows. Call this when they have changed."""
        for thing in things:
            self._tried.pop(thing, None)


class Outcome(msgspec.Struct, frozen=True):
    """The result of planning one row."""

    environment_id: int
    requeue: Requeue
    """The event after which the row must be planned again."""
    has_commands: bool


class WorkQueue:
    """The ids of one table's rows that need planning, in order."""

    def __init__(self) -> None:
        self.due: dict[int, None] = {}
        """Rows to look at in this pass."""
        self.retryable: dict[int, None] = {}
        """Rows for which no host fitted before, and which are queued for another try."""
        self._next: dict[int, None] = {}
        """Rows to look at in the next pass, even if nothing changes."""
        self._unschedulable: dict[int, int] = {}
        """Rows without a place → their environment."""
        self._tries = RowBackoff()

    def __bool__(self) -> bool:
        return bool(self.due or self.retryable)

    def add(self, rows: Iterable[int]) -> None:
        """Queue rows that have changed, and reset their back-off."""
        for row in rows:
            self.due[row] = None
            self._tries.forget((row,))

    def add_all(self, rows: Iterable[int]) -> None:
        """Queue rows for a full resync, keeping their back-off.

        Unschedulable rows go to `retryable`, others to `due`.
        """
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
        """Return the rows to plan now: at most `due` rows from `self.due` and `retryable` rows from `self.retryable`.

        They stay queued until `note` or `drop` is called. Rows that are backing off are deferred to the next pass.
        """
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
        """Start the next pass: replace `due` with the rows that were deferred to it."""
        self.due, self._next = self._next, {}
