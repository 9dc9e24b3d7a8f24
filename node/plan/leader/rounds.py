"""The leader's reconciler: each round plans for the rows that changed or have not settled since the last one.

A round is bounded, so that the leader's other duties can run, and yields between steps, so that the event loop can.
Changes are found by comparing successive states row by row, so none is missed. A full resync runs once a minute anyway.
"""

from collections.abc import Collection, Iterator, Mapping
from itertools import islice
from math import inf
from random import Random

import msgspec
from msgspec.structs import replace

from node.commands import FinishStackRemoval, SingleCommand
from node.model import Container, Host, Row, Service, State
from node.plan.engine_health import is_given_up
from node.plan.leader.agenda import Outcome, RowBackoff, WorkQueue
from node.plan.leader.builder import Failure, MoveBudget, PlanBuilder
from node.plan.leader.built_in_balancers import BuiltInBalancers
from node.plan.leader.hosts import plan_hosts
from node.plan.leader.placement.rules import needs_neighbours
from node.plan.leader.pull_tasks import plan_pull_tasks
from node.plan.leader.purge import plan_purge
from node.plan.leader.services.balancing import plan_balance
from node.plan.leader.services.lifecycle import plan_container, plan_service, plan_stacks
from node.plan.leader.timers import plan_rewind
from node.state.resources.allocations import Allocations
from node.state.resources.reservations import capacity_of
from node.state.rules.affinity import is_global
from node.state.units import launches_of
from node.state.volumes.index import VolumeIndex
from node.steps import Steps, finish
from protocol.ids import NodeId

SERVICES_PER_ROUND = 256
"""Maximum changed services planned per round; the same limit applies to standalone containers."""
RETRIES_PER_ROUND = 64
"""Maximum unschedulable rows retried per round: explaining a refusal is the most expensive work here."""
ROWS_PER_ROUND = 2048
"""Maximum number of container changes that one round reads. With a larger backlog, the round plans nothing."""
RESYNC_INTERVAL_MS = 60_000
BALANCE_INTERVAL_MS = 20_000
"""How often to look for containers to move onto hosts that have recently joined or returned."""
PURGE_INTERVAL_MS = 10_000
"""How often removed rows are purged from the state, and image pulls are checked for timeouts."""

Pair = tuple[Container | None, Container | None]
"""A changed container as (old row, new row), with None where the row does not exist."""


class ClusterView(msgspec.Struct, frozen=True):
    """The liveness of nodes as the leader sees it, which is not in the replicated state."""

    dead_for: Mapping[NodeId, float] = msgspec.field(default_factory=dict)
    """Seconds since gossip declared a node dead; nodes that are not named are alive or unknown."""
    lost: frozenset[NodeId] = frozenset()
    """The dead nodes whose whole machine is unreachable. On other dead nodes, the containers are still running."""


class Round(msgspec.Struct, frozen=True):
    """The result of a round."""

    commands: tuple[SingleCommand, ...]
    more: bool
    """Whether the round stopped early, and the next one should start at once."""
    failures: tuple[Failure, ...] = ()


class Planner:
    """Runs planning rounds, and holds the work queues between them; each leadership starts with a new instance."""

    def __init__(self) -> None:
        self._state: State | None = None
        self._allocations = Allocations((), with_neighbours=True)
        self._volumes = VolumeIndex(())
        self._unread_changes: Iterator[Pair] = iter(())
        self._is_behind = False
        self._services = WorkQueue()
        self._unplaced = WorkQueue()
        """Stand-alone containers without a host."""
        self._dependents: dict[int, set[int]] = {}
        """Stack → its services that wait for others."""
        self._stacks = RowBackoff()
        self._balancers = BuiltInBalancers()
        self._freed: set[int] = set()
        """Environments in which something became free since the last round."""
        self._has_placed = False
        """Whether a container has got a host since the last round."""
        self._moves = MoveBudget()
        self._last_placed: tuple[Container, ...] = ()
        """Containers that the last round placed: others were refused because of them."""
        self._given_up: frozenset[int] = frozenset()
        """Hosts whose Docker has been silent for too long."""
        self._lost: frozenset[NodeId] = frozenset()
        """`ClusterView.lost` of the last round.  A host whose daemon died first becomes lost with no row change."""
        self._timers: dict[int, int] = {}
        """The `PlanBuilder.timers` of earlier rounds that have not expired."""
        self._resync_at = self._rewind_at = self._purge_at = self._balance_at = 0
        self._pulls: object = None
        """Pulls, hosts and time when pulls were last checked."""

    def is_at_rest(self, state: State, dead: Collection[NodeId], now: int) -> bool:
        """Whether the planner is idle until the state changes or a periodic pass is due.

        It is never idle while a host is among `dead`, the nodes that gossip has declared dead. Nor is it idle while a
        host has a Docker problem, or a drain that is not over.
        """
        if self._services or self._unplaced or self._stacks.held(now):
            return False
        hosts = (host for host in state.hosts.values() if host.removed is None)
        return not any(host.node in dead or _has_deadline(host) for host in hosts)

    def next_timer_in(self, now: int) -> float:
        """Return the seconds until a scheduled job is due or reaches its time limit; infinity if there is none."""
        return (min(self._timers.values(), default=inf) - now) / 1000

    def round(self, state: State, view: ClusterView, now: int, rng: Random) -> Round:
        """Run `steps` to completion without yielding, and return its result."""
        return finish(self.steps(state, view, now, rng))

    def steps(self, state: State, view: ClusterView, now: int, rng: Random) -> Steps[Round]:
        """Plan one round, as a generator that yields to let other tasks run.

        `now` is in milliseconds since the epoch. While the cluster is paused after a restore, only `plan_hosts` runs.
        """
        if not (yield from self._follow(state)):
            return Round((), True)
        self._requeue_unchanged(state, now)
        self._note_lost(state, view.lost)
        self._moves.refill(now)
        plan = PlanBuilder(
            state,
            now,
            rng,
            self._allocations,
            self._moves,
            volumes=self._volumes,
            lost=view.lost,
            dead_for=view.dead_for,
        )
        placed: tuple[Container, ...] = ()
        try:
            if state.cluster.is_paused:
                yield from _isolated(plan, "hosts", plan_hosts(plan, view.dead_for, view.lost))
                return Round(tuple(plan.commands), False, tuple(plan.failures))
            if _is_due(
                self._purge_at, now, PURGE_INTERVAL_MS
            ):  # First: it makes room, which the rest may be waiting for.
                self._purge_at = now + PURGE_INTERVAL_MS
                yield from _isolated(plan, "rows that ended", plan_purge(plan))
            yield from _isolated(plan, "timers", self._plan_rewind(plan))
            yield from _isolated(plan, "hosts", plan_hosts(plan, view.dead_for, view.lost))
            yield from self._plan_services(plan)
            yield from self._plan_unplaced(plan)
            yield from _isolated(plan, "stacks", self._plan_stacks(plan))
            yield from _isolated(plan, "built-in balancers", self._balancers.steps(plan))
            yield from _isolated(plan, "pulls", self._plan_pulls(plan))
            if _is_due(self._balance_at, now, BALANCE_INTERVAL_MS):
                self._balance_at = now + BALANCE_INTERVAL_MS
                yield from _isolated(plan, "balance", plan_balance(plan))
            placed = plan.reserved
            yield from plan.release_reservations()
        finally:
            self._last_placed = placed or plan.reserved
            self._timers |= {each: at for each, at in plan.timers.items() if at > now}
            plan.close()
        more = bool(self._services or self._unplaced)
        if not more:
            self._services.turn()
            self._unplaced.turn()
        return Round(tuple(plan.commands), more, tuple(plan.failures))

    def _requeue_unchanged(self, state: State, now: int) -> None:
        """Find rows to look at again although they have not changed."""
        if any(not _was_applied(state, self._allocations, each) for each in self._last_placed):
            self._services.free()
            self._unplaced.free()
        elif self._freed:
            self._services.free(self._freed)
            self._unplaced.free(self._freed)
        if self._has_placed:
            self._services.retry(lambda each: _needs_neighbours(state.services.get(each)))
            self._unplaced.retry(lambda each: needs_neighbours((state.containers[each].launch,)))
        self._freed, self._has_placed = set(), False
        given_up = frozenset(host.id for host in state.hosts.values() if is_given_up(host, now))
        if given_up - self._given_up:
            self._services.add(_services_on(state, given_up - self._given_up))
        self._given_up = given_up
        self._services.add(each for each, at in self._timers.items() if at <= now)
        self._timers = {each: at for each, at in self._timers.items() if at > now}
        if _is_due(self._resync_at, now, RESYNC_INTERVAL_MS):
            self._services.add_all(state.services)
            self._unplaced.free()
            self._resync_at = now + RESYNC_INTERVAL_MS

    def _note_lost(self, state: State, lost: frozenset[NodeId]) -> None:
        if changed := lost ^ self._lost:
            self._services.add(_services_on(state, {host.id for host in state.hosts.values() if host.node in changed}))
        self._lost = lost

    def _plan_services(self, plan: PlanBuilder) -> Steps[None]:
        for service_id in self._services.pick(SERVICES_PER_ROUND, RETRIES_PER_ROUND, plan.now):
            if plan.is_full:
                return
            service, mark = plan.state.services.get(service_id), plan.mark
            if service is None:
                self._services.drop(service_id)
                continue
            requeue = yield from plan_service(plan, service)
            if requeue == "stack":
                self._dependents.setdefault(service.stack_id, set()).add(service_id)
            self._services.note(service_id, Outcome(service.environment_id, requeue, plan.mark != mark), plan.now)

    def _plan_unplaced(self, plan: PlanBuilder) -> Steps[None]:
        for row_id in self._unplaced.pick(SERVICES_PER_ROUND, RETRIES_PER_ROUND, plan.now):
            if plan.is_full:
                return
            row, mark = plan.state.containers[row_id], plan.mark
            requeue = yield from plan_container(plan, row)
            self._unplaced.note(row_id, Outcome(row.environment_id, requeue, plan.mark != mark), plan.now)

    def _plan_rewind(self, plan: PlanBuilder) -> Steps[None]:
        if _is_due(self._rewind_at, plan.now, RESYNC_INTERVAL_MS):
            mark = plan.mark
            yield from plan_rewind(plan)
            self._rewind_at = plan.now + (RESYNC_INTERVAL_MS if plan.mark == mark else PURGE_INTERVAL_MS)

    def _plan_stacks(self, plan: PlanBuilder) -> Steps[None]:
        before = len(plan.commands)
        yield from plan_stacks(plan, besides=self._stacks.held(plan.now))
        for command in plan.commands[before:]:
            if isinstance(command, FinishStackRemoval):
                self._stacks.note(command.id, plan.now)

    def _plan_pulls(self, plan: PlanBuilder) -> Steps[None]:
        """Skip this if nothing has changed since the last round: there may be many pulls."""
        seen = plan.state.pull_tasks, plan.state.hosts, plan.now // PURGE_INTERVAL_MS
        if seen != self._pulls:
            yield from plan_pull_tasks(plan)
            self._pulls = None if plan.was_truncated else seen

    def _follow(self, state: State) -> Steps[bool]:
        """Read the changes; return False if there are more than one round may read."""
        if not self._is_behind and state is not self._state:
            yield from self._note_target(state)
        for old, new in islice(self._unread_changes, ROWS_PER_ROUND):
            self._note_container(old, new)
            yield
        # The iterator does not say whether it has more: read one row further.
        following = next(self._unread_changes, None)
        self._is_behind = following is not None
        if following is not None:
            self._note_container(*following)
        return not self._is_behind and self._state is state

    def _note_target(self, state: State) -> Steps[None]:
        before, self._state = self._state, state
        self._unread_changes = _differences(before.containers if before else {}, state.containers)
        for old, new in _differences(before.volumes if before else {}, state.volumes):
            self._volumes.replace(old, new)
            self._freed.update(row.environment_id for row in (old, new) if row is not None)
            yield
        if before is None:
            self._services.add(state.services)
            return
        services = _changed(before.services, state.services)
        self._services.add(services)
        for each in services:
            self._wake_dependents(state.services[each].stack_id)
        yield
        if stacks := set(_changed(before.stacks, state.stacks)):
            self._stacks.forget(stacks)
            self._services.add(row.id for row in state.services.values() if row.stack_id in stacks)
        yield
        if environments := {state.secrets[each].environment_id for each in _changed(before.secrets, state.secrets)}:
            self._services.add(row.id for row in state.services.values() if row.environment_id in environments)
        yield
        hosts = {
            each
            for each in _changed(before.hosts, state.hosts)
            if _affects_scheduling(before.hosts.get(each), state.hosts[each])
        }
        if hosts:
            self._freed |= {state.hosts[each].environment_id for each in hosts}
            self._services.add(_services_on(state, hosts))
            yield
            self._services.add(row.id for row in state.services.values() if is_global(row.launch.labels))

    def _wake_dependents(self, stack_id: int | None) -> None:
        if stack_id in self._dependents:
            self._services.add(sorted(self._dependents.pop(stack_id)))

    def _note_container(self, old: Container | None, new: Container | None) -> None:
        self._services.add({row.service_id for row in (old, new) if row is not None and row.service_id is not None})
        self._wake_dependents(None if new is None else new.stack_id)
        self._allocations.replace(old, new)
        if old is not None:
            self._unplaced.drop(old.id)
            if _frees_resources(old, new):
                self._freed.add(old.environment_id)
        if new is not None and new.host_id is not None and (old is None or old.host_id is None):
            self._has_placed = True
        if new is not None and new.service_id is None and new.host_id is None and new.removed is None:
            self._unplaced.add((new.id,))


def _isolated(plan: PlanBuilder, what: str, steps: Steps[None]) -> Steps[None]:
    """Run one planner; if it raises, record the failure and discard only its commands."""
    mark = plan.mark
    try:
        yield from steps
    except Exception as error:
        plan.drop_since(mark)
        plan.failures.append(Failure(what, error))


def _is_due(at: int, now: int, every: int) -> bool:
    """Whether something due at `at` should run; if the clock was set back, it must not wait for years."""
    return not now < at <= now + every


def _has_deadline(host: Host) -> bool:
    """Whether time alone may change what is planned for a host."""
    return bool(host.engine_trouble) or (host.drain is not None and not host.drain.is_over)


def _was_applied(state: State, allocations: Allocations, planned: Container) -> bool:
    """Whether the state contains what the last round planned; if not, its place is still free."""
    row = state.containers.get(planned.id)
    return planned.uuid in allocations.uuids and (row is None or row.uuid != planned.uuid or row.host_id is not None)


def _frees_resources(old: Container, new: Container | None) -> bool:
    """Whether others may now get a name, an address or ports, or a different message about them."""
    if old.removed is not None:
        return False
    return new is None or new.removed is not None or (old.desired == "stopped") != (new.desired == "stopped")


def _needs_neighbours(service: Service | None) -> bool:
    return service is not None and needs_neighbours(launches_of(service.launch, service.sidekicks))


def _services_on(state: State, hosts: Collection[int]) -> set[int]:
    """Return the services with containers on these hosts."""
    return {row.service_id for row in state.containers.values() if row.host_id in hosts and row.service_id is not None}


def _affects_scheduling(old: Host | None, new: Host) -> bool:
    """Whether a host differs in more than those facts about its machine that the scheduler does not look at."""
    if old is None or capacity_of(old) != capacity_of(new):
        return True
    return replace(old, facts=new.facts, since=new.since) != new


def _changed(before: Mapping[int, Row], after: Mapping[int, Row]) -> Collection[int]:
    """Return the ids of new or changed rows."""
    return () if before is after else [each for each, row in after.items() if before.get(each) is not row]


def _differences[R: Row](before: Mapping[int, R], after: Mapping[int, R]) -> Iterator[tuple[R | None, R | None]]:
    """Return each changed row as (old, new)."""
    if before is after:
        return
    for each, row in after.items():
        old = before.get(each)
        if old is not row:
            yield old, row
    for each, row in before.items():
        if each not in after:
            yield row, None
