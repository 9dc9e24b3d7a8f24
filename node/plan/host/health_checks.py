"""Schedules the health checks that this host runs, and turns their results into verdicts.  Pure.

A container becomes healthy or unhealthy after several equal results in a row, as in HAProxy, which Rancher used. An
*observer* is a host that checks a container.

Times are seconds on the caller's clock, which it passes as `now`.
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
from node.state.tables.health import ObserverRing, combine_verdicts, health_now, observing_hosts
from protocol.ids import NodeId

INITIAL_INTERVAL = 0.25
"""Seconds between the first checks of a starting container. The delay doubles up to the configured interval."""
FLAP_THRESHOLD = 4
"""Number of verdict changes in quick succession at which a container counts as flapping."""
FLAP_WINDOW = 60.0
"""Seconds that a verdict must last to reset the count toward FLAP_THRESHOLD."""
CONTAINERS_PER_STEP = 200
"""Containers processed between two yields."""


@dataclass(frozen=True, slots=True)
class CheckState:
    """One observer's check results for one container, since the container's last start."""

    verdict: bool | None = None
    """Whether the container is healthy; None while it is still starting."""
    streak: int = 0
    """Number of equal results in a row: positive for successes, negative for failures."""
    grace_until: float = -inf
    """End of the grace period, during which failures do not make a starting container unhealthy."""
    why: str = ""
    """The reason for the last failure."""
    changes: int = 0
    """Consecutive changes of the verdict, each within FLAP_WINDOW of the one before."""
    changed_at: float = -inf

    def note(self, check: HealthCheck, fault: str | None, now: float) -> CheckState:
        """Return the state after a check; `fault` is None if the check passed."""
        if fault is None and self.verdict and self.streak > 0:
            return self  # The usual case: longer streaks of a healthy container change nothing.
        if fault is None:
            streak = max(self.streak, 0) + 1
            return self._next(streak, True if streak >= check.healthy_threshold else self.verdict, self.why, now)
        streak = min(self.streak, 0) - 1
        is_bad = -streak >= check.unhealthy_threshold and (self.verdict is not None or now >= self.grace_until)
        return self._next(streak, False if is_bad else self.verdict, fault, now)

    def _next(self, streak: int, verdict: bool | None, why: str, now: float) -> CheckState:
        if verdict == self.verdict:
            return replace(self, streak=streak, why=why)
        changes = self.changes + 1 if now - self.changed_at < FLAP_WINDOW else 1
        return replace(self, streak=streak, verdict=verdict, why=why, changes=changes, changed_at=now)

    def wait(self, check: HealthCheck) -> float:
        """Return the seconds until the next check."""
        return check.every if self.verdict is not None else backoff(abs(self.streak) + 1, INITIAL_INTERVAL, check.every)


def initial_check_state(row: Container, now: float) -> CheckState:
    """Return the check state for a container that this host begins to observe.

    There is no grace period if the cluster has already found the container healthy or unhealthy since it last started.
    """
    check, state = row.health_check, health_now(row).state
    if check is None or state in ("healthy", "unhealthy"):
        return CheckState()
    if state == "reinitializing":
        return CheckState(grace_until=now + check.reinitializing_timeout_seconds)
    patience = check.initializing_timeout
    return CheckState(grace_until=inf if patience is None else now + patience / 1000)


class CheckTarget(msgspec.Struct, frozen=True):
    """A running container to check. After a restart, the container is a new target."""

    container_id: int
    starts: int
    """How often the container has started, which identifies the run that results belong to."""
    address: str
    check: HealthCheck
    ready_port: int | None = None
    """The container's `ready_port`, if that is what is checked."""


class CheckSchedule:
    """The health checks that one host runs: their targets, due times and results."""

    def __init__(self, me: NodeId, spread: Callable[[], float]) -> None:
        """`spread` returns a random number from 0 to 1, used as jitter for each container's first check."""
        self.me = me
        self._spread = spread
        """Returns a number from 0 to 1, so that checks do not begin all at once."""
        self._containers: Mapping[int, Container] = {}
        self._hosts: object = None
        self._ring = ObserverRing(())
        self._host_id = 0
        self.targets: dict[int, CheckTarget] = {}
        """The containers that this host checks, by container id."""
        self.runs: dict[int, CheckState] = {}
        """The results so far for each target, by container id."""
        self._due: list[tuple[float, int, CheckTarget]] = []
        self._numbers = count()
        """Tie-breakers for the heap, since targets are not comparable."""

    def follow(self, state: State, now: float) -> Iterator[None]:
        """Update the targets to match `state`, yielding after each batch of containers."""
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
            self._update_target(row, state, now)
            if number % CONTAINERS_PER_STEP == 0:
                yield

    def _update_target(self, row: Container, state: State, now: float) -> None:
        target = self._target_of(row, state)
        if target == self.targets.get(row.id):
            return
        self._drop(row.id)
        if target is not None:
            self.targets[row.id], self.runs[row.id] = target, initial_check_state(row, now)
            self._plan(target, now + self._spread() * INITIAL_INTERVAL)

    def _target_of(self, row: Container, state: State) -> CheckTarget | None:
        check = row.health_check
        if check is None or row.removed is not None or row.desired != "running" or row.seen.status != "running":
            return None
        if row.seen.quiesced_for or not self._ring.hosts or self._host_id not in self._ring.observers_of(row):
            return None
        address = address_of(row, state)
        return None if address is None else CheckTarget(row.id, row.seen.starts, address, check, row.ready_port)

    def _plan(self, target: CheckTarget, at: float) -> None:
        heappush(self._due, (at, next(self._numbers), target))

    def _drop(self, row_id: int) -> None:
        self.targets.pop(row_id, None)
        self.runs.pop(row_id, None)

    @property
    def next_due(self) -> float:
        """When the next check is due; infinite if none is scheduled."""
        return self._due[0][0] if self._due else inf

    def take_due(self, now: float, most: int) -> list[CheckTarget]:
        """Dequeue and return up to `most` due targets. Pass each result to `note`, which schedules the next check."""
        found: list[CheckTarget] = []
        while self._due and self._due[0][0] <= now and len(found) < most:
            target = heappop(self._due)[2]
            if self.targets.get(target.container_id) is target:
                found.append(target)
        return found

    def note(self, target: CheckTarget, fault: str | None, now: float) -> bool:
        """Record a check's result and schedule the next; return whether there is a new verdict to report at once.

        Verdicts on a flapping container wait for the host's next report, or they would fill the Raft log.
        """
        if self.targets.get(target.container_id) is not target:
            return False
        run = self.runs[target.container_id]
        after = self.runs[target.container_id] = run.note(target.check, fault, now)
        self._plan(target, now + after.wait(target.check))
        return after.verdict != run.verdict and after.changes < FLAP_THRESHOLD

    def news(self, state: State, most: int) -> tuple[HealthVerdict, ...]:
        """Return up to `most` verdicts to report to the leader, because `state` does not reflect them yet."""
        found: list[HealthVerdict] = []
        for row_id, run in self.runs.items():
            row, target = state.containers.get(row_id), self.targets[row_id]
            if (
                run.verdict is None
                or row is None
                or row.seen.starts != target.starts
                or row.ready_port != target.ready_port
            ):
                continue
            known = health_now(row)
            is_reported = known.verdicts.get(str(self._host_id)) == run.verdict
            if (
                is_reported
                and combine_verdicts(known.state, known.verdicts, self._ring.observers_of(row)) == known.state
            ):
                continue
            why = "" if run.verdict else run.why
            found.append(
                HealthVerdict(
                    container_id=row_id, starts=known.starts, is_healthy=run.verdict, why=why, ready_port=row.ready_port
                )
            )
            if len(found) == most:
                break
        return tuple(found)
