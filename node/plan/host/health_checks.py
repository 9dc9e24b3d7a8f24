"""Which containers this host checks, when, and what it finds: many checks as one schedule.  Pure.

A container becomes healthy or unhealthy after some equal answers in a row, as in HAProxy, which Rancher used.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from heapq import heappop, heappush
from itertools import count
from math import inf

import msgspec

from node.commands import HealthVerdict
from node.model import Container, HealthCheck, State, host_of_node
from node.model.timing import backoff
from node.plan.host.names import address_of
from node.state.tables.health import ObserverRing, decide, health_now, observing_hosts
from protocol.ids import NodeId

FIRST_WAIT = 0.25
"""Seconds between the first checks of a container that starts; they double up to its interval."""
FLAPS = 4
CALM_AFTER = 60.0
"""A container flaps from its fourth verdict on, until one has lasted for so many seconds."""
PIECE = 200
"""Containers looked at between two pauses."""


@dataclass(frozen=True, slots=True)
class Run:
    """The answers of one container to one observer, since its last start."""

    verdict: bool | None = None
    """None: it is still starting."""
    streak: int = 0
    """Equal answers in a row: above 0 good ones, below 0 bad ones."""
    patient_until: float = -inf
    """Until then, bad answers of a starting container do not count."""
    why: str = ""
    """What was wrong the last time."""
    changes: int = 0
    """Verdicts in a row, each soon after the one before."""
    changed_at: float = -inf

    def note(self, check: HealthCheck, fault: str | None, now: float) -> "Run":
        """Return the next state after an answer; `fault` is None if it was good."""
        if fault is None and self.verdict and self.streak > 0:
            return self  # The usual case: longer streaks of a healthy container change nothing.
        if fault is None:
            streak = max(self.streak, 0) + 1
            return self._next(streak, True if streak >= check.healthy_threshold else self.verdict, self.why, now)
        streak = min(self.streak, 0) - 1
        is_bad = -streak >= check.unhealthy_threshold and (self.verdict is not None or now >= self.patient_until)
        return self._next(streak, False if is_bad else self.verdict, fault, now)

    def _next(self, streak: int, verdict: bool | None, why: str, now: float) -> "Run":
        if verdict == self.verdict:
            return replace(self, streak=streak, why=why)
        changes = self.changes + 1 if now - self.changed_at < CALM_AFTER else 1
        return replace(self, streak=streak, verdict=verdict, why=why, changes=changes, changed_at=now)

    def wait(self, check: HealthCheck) -> float:
        """Return the seconds until the next check."""
        return check.every if self.verdict is not None else backoff(abs(self.streak) + 1, FIRST_WAIT, check.every)


def begin(row: Container, now: float) -> Run:
    """Return the state of a container that this host begins to check.

    Once the cluster has decided about this start of the container, a new observer has no patience.
    """
    check, state = row.launch.health_check, health_now(row).state
    if check is None or state in ("healthy", "unhealthy"):
        return Run()
    if state == "reinitializing":
        return Run(patient_until=now + check.returns_within)
    patience = check.initializing_timeout
    return Run(patient_until=inf if patience is None else now + patience / 1000)


class CheckTarget(msgspec.Struct, frozen=True):
    """One start of one container, and how to check it."""

    container_id: int
    starts: int
    address: str
    check: HealthCheck


class Schedule:
    """The checks of one host."""

    def __init__(self, me: NodeId, spread: Callable[[], float]) -> None:
        self.me = me
        self._spread = spread
        """Returns a number from 0 to 1, so that checks do not begin all at once."""
        self._containers: Mapping[int, Container] = {}
        self._hosts: object = None
        self._ring = ObserverRing(())
        self._host_id = 0
        self.targets: dict[int, CheckTarget] = {}
        self.runs: dict[int, Run] = {}
        self._due: list[tuple[float, int, CheckTarget]] = []
        self._numbers = count()
        """Of the entries above: targets have no order."""

    def follow(self, state: State, now: float) -> Iterator[None]:
        """Update to `state`, with a pause after each piece of work."""
        before = self._containers
        if state.hosts is not self._hosts:
            host = host_of_node(state, self.me)
            ring = ObserverRing(() if host is None else observing_hosts(state.hosts, host.environment_id))
            host_id = 0 if host is None else host.id
            if (ring.hosts, host_id) != (self._ring.hosts, self._host_id):
                self._ring, self._host_id, before = ring, host_id, {}
            self._hosts = state.hosts
        if state.containers is before:
            return
        for row_id in [each for each in self.targets if each not in state.containers]:
            self._drop(row_id)
        changed = [row for row_id, row in state.containers.items() if before.get(row_id) is not row]
        self._containers = state.containers
        for number, row in enumerate(changed, 1):
            self._look_at(row, state, now)
            if number % PIECE == 0:
                yield

    def _look_at(self, row: Container, state: State, now: float) -> None:
        target = self._target_of(row, state)
        if target == self.targets.get(row.id):
            return
        self._drop(row.id)
        if target is not None:
            self.targets[row.id], self.runs[row.id] = target, begin(row, now)
            self._plan(target, now + self._spread() * FIRST_WAIT)

    def _target_of(self, row: Container, state: State) -> CheckTarget | None:
        check = row.launch.health_check
        if check is None or row.removed is not None or row.desired != "running" or row.seen.status != "running":
            return None
        if not self._ring.hosts or self._host_id not in self._ring.observers_of(row):
            return None
        address = address_of(row, state)
        return None if address is None else CheckTarget(row.id, row.seen.starts, address, check)

    def _plan(self, target: CheckTarget, at: float) -> None:
        heappush(self._due, (at, next(self._numbers), target))

    def _drop(self, row_id: int) -> None:
        self.targets.pop(row_id, None)
        self.runs.pop(row_id, None)

    @property
    def next_due(self) -> float:
        return self._due[0][0] if self._due else inf

    def take_due(self, now: float, most: int) -> list[CheckTarget]:
        """Return checks to make now; `note` plans the next one of each."""
        found: list[CheckTarget] = []
        while self._due and self._due[0][0] <= now and len(found) < most:
            target = heappop(self._due)[2]
            if self.targets.get(target.container_id) is target:
                found.append(target)
        return found

    def note(self, target: CheckTarget, fault: str | None, now: float) -> bool:
        """Take an answer; return whether there is a new verdict to report at once.

        Those of a container that flaps wait for the host's next report, or they would fill the log.
        """
        if self.targets.get(target.container_id) is not target:
            return False
        run = self.runs[target.container_id]
        after = self.runs[target.container_id] = run.note(target.check, fault, now)
        self._plan(target, now + after.wait(target.check))
        return after.verdict != run.verdict and after.changes < FLAPS

    def news(self, state: State, most: int) -> tuple[HealthVerdict, ...]:
        """Return verdicts that the state does not have, or from which it has not drawn the conclusion."""
        found: list[HealthVerdict] = []
        for row_id, run in self.runs.items():
            row = state.containers.get(row_id)
            if run.verdict is None or row is None or row.seen.starts != self.targets[row_id].starts:
                continue
            known = health_now(row)
            is_told = known.verdicts.get(str(self._host_id)) == run.verdict
            if is_told and decide(known.state, known.verdicts, self._ring.observers_of(row)) == known.state:
                continue
            why = "" if run.verdict else run.why
            found.append(HealthVerdict(container_id=row_id, starts=known.starts, is_healthy=run.verdict, why=why))
            if len(found) == most:
                break
        return tuple(found)
