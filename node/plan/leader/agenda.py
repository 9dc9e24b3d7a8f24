"""Which rows the planner looks at next: changed rows, unfinished ones, and those that may find a place now.

A row that found no place waits until its environment has something free again.  A row whose commands changed nothing
waits longer each time, so that others get their turn.
"""

from collections.abc import Callable, Collection, Iterable
from itertools import islice

import msgspec

from node.plan.host.agent_steps import LAST_RETRY_MS, backoff_ms
from node.plan.leader.services.steps import Requeue


class Tries:
    """Rows whose commands had no effect: they were refused or lost."""

    def __init__(self) -> None:
        self._tried: dict[int, tuple[int, int]] = {}
        """Thing → how often, and when to try again."""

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
    """The result of looking at a row."""

    environment_id: int
    requeue: Requeue
    has_commands: bool


class Agenda:
    """The rows of one table, by id and in order."""

    def __init__(self) -> None:
        self.due: dict[int, None] = {}
        """Rows to look at in this pass."""
        self.hopeful: dict[int, None] = {}
        """Rows that found no place before and may find one now."""
        self._next: dict[int, None] = {}
        """Rows to look at in the next pass, even if nothing changes."""
        self._waiting: dict[int, int] = {}
        """Rows without a place → their environment."""
        self._tries = Tries()

    def __bool__(self) -> bool:
        return bool(self.due or self.hopeful)

    def add(self, rows: Iterable[int]) -> None:
        """Add changed rows."""
        for row in rows:
            self.due[row] = None
            self._tries.forget((row,))

    def add_all(self, rows: Iterable[int]) -> None:
        """Look at all rows again, first at those that are not waiting for a place."""
        for row in rows:
            (self.hopeful if row in self._waiting else self.due)[row] = None

    def free(self, environments: Collection[int] | None = None) -> None:
        """Something became free in these environments; None: perhaps in any."""
        for row, environment_id in self._waiting.items():
            if environments is None or environment_id in environments:
                self.hopeful[row] = None

    def retry(self, may_fit: Callable[[int], bool]) -> None:
        """Look again at some of the rows without a place."""
        self.hopeful.update(dict.fromkeys(filter(may_fit, self._waiting)))

    def pick(self, due: int, hopeful: int, now: int) -> list[int]:
        """Return what to look at now, at most so many of each kind; rows that must wait go to the next pass."""
        picked = list(dict.fromkeys([*islice(self.due, due), *islice(self.hopeful, hopeful)]))
        held = [row for row in picked if self._tries.is_held(row, now)]
        for row in held:
            self._take(row)
            self._next[row] = None
        return [row for row in picked if row not in set(held)] if held else picked

    def _take(self, row: int) -> None:
        self.due.pop(row, None)
        self.hopeful.pop(row, None)
        self._waiting.pop(row, None)

    def drop(self, row: int) -> None:
        """Remove a row that is gone."""
        self._take(row)
        self._next.pop(row, None)
        self._tries.forget((row,))

    def note(self, row: int, outcome: Outcome, now: int) -> None:
        """Note the result of looking at a row."""
        self._take(row)
        if outcome.has_commands:
            self._tries.note(row, now)
        if outcome.requeue == "next plan":
            self._next[row] = None
        elif outcome.requeue == "room":
            self._waiting[row] = outcome.environment_id

    def turn(self) -> None:
        """Start the next pass."""
        self.due, self._next = self._next, {}
