"""The planner of a host's agent: computes the steps that make Docker match the state, and what to report.

Level-triggered: a plan depends on the state, Docker's container list, the agent's memory and `now` (epoch ms), never on
the event that caused it. Each container gets one step at a time. In signatures, `row` is a container in the replicated
state, `there` the same container in Docker (None if absent), and `attempt` its retry state.

A *leftover* is a container that the cluster gave up while this host or its Docker was down. A *hold* keeps containers
stopped while their volumes migrate to another host; its *owner* is the uuid of that migration.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

import msgspec

from node.commands import Observation
from node.model import UNRESOLVED, Change, Container, ContainerStatus, Host, ImageBuild, State
from node.model.local_images import is_local
from node.plan.host.agent_steps import (
    STOP_TIMEOUT,
    AgentMemory,
    AnyAction,
    Attempt,
    Create,
    Launch,
    Pull,
    Quiescence,
    Remove,
    Resolve,
    Restart,
    Start,
    Stop,
    backoff_ms,
    counts_toward_limit,
    must_wait,
    stop_timeout_of,
)
from node.plan.host.interrupted import describe_exit, without_interrupted
from node.plan.host.logins import login_warning, pull_login, spares_host_login
from node.plan.host.missing_data import required_by
from node.plan.host.names import resolv_conf_of
from node.plan.host.recreating import can_escape_isolation, has_unrecorded_volumes
from node.plan.host.secret_files import HostSecrets
from node.plan.host.shared_namespaces import (
    SharedNamespaces,
    predecessor_of,
    shared_namespaces_of,
    with_shared_namespaces,
)
from node.plan.host.slots import Slots
from node.plan.host.spec import DOCKER_NAME_PREFIX, ipv6_warning, render_spec, runs_haproxy
from node.plan.host.start_order import POLL_MS, StartOrder
from node.plan.host.stop_delays import StopDelays
from node.plan.host.twins import Twins, TwinWait
from node.plan.leader.builder import MAX_MESSAGE, Failure
from node.ports import NO_PROGRAM, EngineContainer
from node.state.jobs import awaits_attach, has_ended, is_job, runs_once, should_restart
from node.state.rules.privileges import PULL_LABEL
from node.state.tables.drains import as_enforced
from node.state.units import unit_dependencies
from node.state.volumes.claims import hold_applies
from node.state.volumes.inherited_mounts import InheritedMounts
from node.state.volumes.mounts import may_lose_data
from node.state.volumes.single_writer import exclusive_volumes
from node.state.volumes.slots import UNTRACKED_VOLUME_WARNING, limit_anonymous_volumes
from node.steps import Steps, finish

STEADY_MS = 30_000
"""A container that ran for this long before it exited has its restart back-off reset."""
MIN_REPORTED_BACKOFF_MS = 4_000
"""Shorter restart delays are not reported, because they end before a user could read the message."""
MAX_PENDING_STEPS = 64
"""Maximum number of running or queued steps. The engine does only a few at a time, and each takes memory."""
MAX_REMOVAL_ATTEMPTS = 3
"""Failed removals after which an exited container is reported as gone, so that it no longer blocks its service."""
LEFTOVER_MS = 60_000
"""Longest time, in milliseconds, for which one leftover blocks container starts on its host.

The limit is needed because stopping the leftover may hang, or take hours.
"""
TWIN_POLL_MS = 3_000
"""How often a container that waits for a twin is planned again: changes on other hosts do not wake the agent."""
MAX_OBSERVATIONS = 128
"""Maximum number of container statuses in one report to the leader."""
VANISHED = "was deleted in Docker while it ran"
CANNOT_PLAN = "cannot be planned: see the log of its host"
_FOR_ALL_HOSTS = frozenset(
    {"services", "stacks", "hosts", "registries", "registry_credentials", "secrets", "environment_keys"}
)
"""Tables in which any row may matter to any host."""


class HostPlan(msgspec.Struct, frozen=True):
    """The agent's next steps; once they are done, the next plan is empty."""

    actions: tuple[AnyAction, ...] = ()
    observations: tuple[Observation, ...] = ()
    """The container statuses to report to the leader: those that differ from the state and were not sent yet."""

    wake_at: int | None = None
    """When to plan again if nothing happens."""

    failures: tuple[Failure, ...] = ()
    """Errors raised while planning single containers; the other containers are planned regardless."""

    leftovers: Mapping[str, int] = msgspec.field(default_factory=dict)
    """Container uuid or Docker id of each leftover → the time until which it blocks container starts."""

    at_rest: frozenset[str] = frozenset()
    """The owners of the holds that have taken effect: none of their containers is running or being started."""


class _Wait(msgspec.Struct, frozen=True):
    """Do nothing before `until`."""

    until: int


def concerns_host(state: State, host_id: int, changes: Sequence[Change]) -> bool:
    """Whether `changes`, which led to `state`, can affect the plan of a host.

    An empty `changes` means that anything may have changed, and gives True. Containers on other hosts are ignored,
    since a container stays on its host for life.
    """
    for change in changes:
        if change.table == "containers":
            row = state.containers.get(change.id)
            if row is None or row.host_id == host_id:
                return True
        elif change.table in _FOR_ALL_HOSTS:
            return True
    return not changes


def plan_host(
    state: State,
    host_id: int,
    have: tuple[EngineContainer, ...],
    memory: AgentMemory,
    now: int,
    *,
    state_is_current: bool,
    **options: Any,
) -> HostPlan:
    """Run `host_steps`, which takes the same `options`, to completion without yielding, and return its plan."""
    return finish(host_steps(state, host_id, have, memory, now, state_is_current=state_is_current, **options))


def host_steps(
    state: State,
    host_id: int,
    have: tuple[EngineContainer, ...],
    memory: AgentMemory,
    now: int,
    *,
    state_is_current: bool,
    may_run: bool = True,
    host_search: tuple[str, ...] = (),
    problems: Mapping[str, str] | None = None,
    quiesced: Mapping[str, Quiescence] | None = None,
    returned_at: int | None = None,
) -> Steps[HostPlan]:
    """Compute a host's plan, yielding to let other tasks run. The plan of a removed host is empty.

    `have` is Docker's list of this cluster's containers, taken after the last finished action in `memory`. Containers
    unknown to `state` are removed only if `state_is_current`, since a lagging replica lacks the newest ones. If
    `may_run` is false or the host has leftovers, containers are only stopped and removed. New containers inherit the
    DNS search domains in `host_search`. `problems` maps uuids of running containers to warnings to report.
    `quiesced` has the containers that a backup or restore has paused or stopped, by their ids in Docker.
    `returned_at` is as in `StartOrder`.
    """
    host, mounts = state.hosts.get(host_id), InheritedMounts(state)
    if host is None or host.removed is not None:
        return HostPlan()
    rows = {row.uuid: as_enforced(host, row, mounts) for row in state.containers.values() if row.host_id == host_id}
    yield
    known, strays = _match_to_rows(rows, _without_preserved(state, host, rows, pick_own(state, have)))
    running = [row for uuid, row in rows.items() if _may_be_running(known.get(uuid), memory.attempt(uuid))]
    slots, twins = Slots(state, running), Twins(state, known, running, now)
    sharing, order = shared_namespaces_of(rows, known), StartOrder(state, known, returned_at, now)
    yield
    actions, stop_delays, secrets = _Actions(memory, now, may_run=may_run), StopDelays(state), HostSecrets(state, host)
    actions.wait_for_leftovers(_leftovers(rows, known, strays if state_is_current else ()))
    actions.note_resolving(rows.values())
    observations, failures = list[Observation](), list[Failure]()
    for uuid, row in (rows if state_is_current else without_interrupted(rows, known)).items():
        yield
        there, attempt = known.get(uuid), memory.attempt(uuid)
        try:
            twin_wait, awaited = (yield from twins.holds_back(row)), order.awaited_by(row)
            actions.waits += [now + POLL_MS] if awaited else [now + TWIN_POLL_MS] if twin_wait else []
            if not actions.kills(row, there) and actions.has_room_for(uuid):
                shared, is_held = sharing.get(uuid), bool(twin_wait or awaited) or slots.holds_back(row)
                step = _next_step(state, row, there, attempt, now, is_held=is_held, shared=shared)
                step = _with_balancer(_with_secrets(step, row, there, attempt, secrets), row, state)
                step = _with_recreation(step, row, there, state)
                step = _with_login(step, row, state, host, actions)
                step = _with_predecessor(_with_details(step, row, state, shared, host_search), row, rows, known)
                slots.note(row, actions.take(stop_delays.delay(_with_data_checks(step, row, state, mounts), row, now)))
            seen = _with_awaited(_status_of(state, host, row, there, attempt, problems or {}), awaited)
            seen = _with_twin_error(_with_quiesce_reason(seen, quiesced or {}), twin_wait)
        except Exception as error:
            failures.append(Failure(f"container {row.name} (1i{row.id})", error))
            seen = _observe_failure(row)
        if row.removed is None and seen != row.seen and memory.reported.get(row.id) != seen:
            observations.append(Observation(container_id=row.id, seen=seen))
    yield from actions.remove_strays(strays if state_is_current else ())
    return _unless_paused(state, actions.plan(observations, failures, _at_rest(host, running)))


def _status_of(
    state: State,
    host: Host,
    row: Container,
    there: EngineContainer | None,
    attempt: Attempt,
    problems: Mapping[str, str],
) -> ContainerStatus:
    warning = _problem_of(there, problems) or _warning(state, row, host, attempt)
    warning = warning or (ipv6_warning(row, state, there.command) if there else None)
    seen = _deleted_job(state, row, there) or observe(row, there, attempt, warning)
    return _with_build(_with_backoff(seen, row, there, attempt), row, there, attempt)


def plan_fenced(state: State, have: Sequence[EngineContainer], memory: AgentMemory, now: int) -> HostPlan:
    """Return the plan for a fenced host, which is a host that the cluster has replaced.

    The plan stops all of Corral's running containers, and removes none of them. Each gets at most STOP_TIMEOUT,
    whatever its grace period: a server that drains its sessions goes on acknowledging writes, and those are lost.
    Run-once containers are killed at once: a graceful stop is recorded first, and the data disk may hang.
    """
    actions = _Actions(memory, now, may_run=False)
    jobs = {row.uuid for row in state.containers.values() if runs_once(row.launch)}
    for one in pick_own(state, have):
        if one.status == "running":
            key, why = one.external_id, f"{one.given_name} is on a fenced host"
            timeout = 0 if one.uuid in jobs else min(stop_timeout_of(one), STOP_TIMEOUT)
            actions.take(Stop(key=key, external_id=one.external_id, timeout=timeout, is_urgent=True, why=why))
    return actions.plan((), (), frozenset())


def runs_leftovers(state: State, have: Sequence[EngineContainer]) -> bool:
    """Return whether Docker still runs a container that the cluster has given up."""
    kept = {row.uuid for row in state.containers.values() if row.removed is None}
    return any(one.status == "running" and one.uuid not in kept for one in pick_own(state, have))


def _unless_paused(state: State, plan: HostPlan) -> HostPlan:
    return HostPlan(observations=plan.observations, failures=plan.failures) if state.cluster.is_paused else plan


def _without_preserved(
    state: State, host: Host, known: Collection[str], have: Sequence[EngineContainer]
) -> Sequence[EngineContainer]:
    """Omit unknown exited containers on a host that predates a restore: they may be newer than the backup, so they
    stay.
    """
    if state.cluster.restore is None or host.created >= state.cluster.restore.at:
        return have
    return [one for one in have if one.uuid in known or one.status != "exited"]


def _at_rest(host: Host, running: Collection[Container]) -> frozenset[str]:
    return frozenset(hold.owner for hold in host.holds if not any(hold_applies(hold, row) for row in running))


def without_holds(state: State, host_id: int, owners: Collection[str]) -> State:
    """Return a copy of `state` in which the host no longer has the holds of `owners`.

    A host that has aborted these migrations uses it to restart containers before the leader learns of the abort.
    """
    if not owners:
        return state
    host = state.hosts[host_id]
    host = msgspec.structs.replace(host, holds=tuple(each for each in host.holds if each.owner not in owners))
    return msgspec.structs.replace(state, hosts=state.hosts | {host_id: host})


def split_report(observations: Sequence[Observation]) -> Iterator[tuple[Observation, ...]]:
    """Split container statuses into batches of at most MAX_OBSERVATIONS, so that each batch is quick to apply."""
    for start in range(0, len(observations), MAX_OBSERVATIONS):
        yield tuple(observations[start : start + MAX_OBSERVATIONS])


class _Actions:
    """Collects the steps to take now, and the time of the next plan."""

    def __init__(self, memory: AgentMemory, now: int, *, may_run: bool) -> None:
        self.chosen: list[AnyAction] = []
        self.waits: list[int] = []
        self._memory = memory
        self._now = now
        self._may_run = may_run
        self.leftovers: dict[str, int] = {}
        self._pulling = {one.missing_image for one in memory.attempts.values() if one.busy is Pull}
        self._under_way = sum(one.busy is not None and not one.is_waiting for one in memory.attempts.values())

    def plan(
        self, observations: Iterable[Observation], failures: Iterable[Failure], at_rest: frozenset[str]
    ) -> HostPlan:
        wake_at = min(self.waits, default=None)
        return HostPlan(tuple(self.chosen), tuple(observations), wake_at, tuple(failures), self.leftovers, at_rest)

    def wait_for_leftovers(self, leftovers: Iterable[str]) -> None:
        """Start nothing until these containers are gone, except those that Docker refuses or takes too long for."""
        for key in leftovers:
            attempt = self._memory.attempt(key)
            until = attempt.holds_until or self._now + LEFTOVER_MS
            is_refused = attempt.has_failed(Stop, MAX_REMOVAL_ATTEMPTS) or attempt.has_failed(
                Remove, MAX_REMOVAL_ATTEMPTS
            )
            # If the clock was set back, the wait must still not be longer.
            if not is_refused and self._now < until <= self._now + LEFTOVER_MS:
                self._may_run = False
                self.leftovers[key] = until
                self.waits.append(until)

    def remove_strays(self, strays: Iterable[EngineContainer]) -> Steps[None]:
        """Stop and remove containers that have no row in the state."""
        for stray in strays:
            self.take(_stop_or_remove(stray.external_id, stray, "the cluster does not know it"))
            yield

    def note_resolving(self, rows: Iterable[Container]) -> None:
        """One answer serves all containers that wait for the build of an image: the others need not ask."""
        for row in filter(_awaits_build, rows):
            attempt = self._memory.attempt(row.uuid)
            if attempt.busy is Resolve or attempt.resolved is not None:
                self._pulling.add(row.launch.image)

    def has_room_for(self, key: str) -> bool:
        """Whether there is room for a step for this container; if not, it is planned when another step has ended."""
        return self._under_way < MAX_PENDING_STEPS and self._memory.attempt(key).busy is None

    def kills(self, row: Container, there: EngineContainer | None) -> bool:
        """Plan a requested kill, regardless of other running steps.  Return whether the kill is due or in progress."""
        if there is None or row.killed_start is None:
            return False
        attempt = self._memory.attempt(there.external_id)
        is_due = there.status == "running" and there.started == row.killed_start
        if is_due and attempt.busy is None:
            step = Stop(key=there.external_id, external_id=there.external_id, timeout=0, why=f"{row.title} is killed")
            if must_wait(attempt, step, self._now):
                self.waits.append(attempt.retry_at)
            else:
                self.chosen.append(step)
        return is_due or attempt.busy is not None

    def pulls(self, image: str) -> bool:
        """Whether the image is being pulled or resolved: that serves all containers that need it."""
        return image in self._pulling

    def take(self, step: AnyAction | _Wait | None) -> AnyAction | None:
        """Return the step if it is taken now."""
        if step is None:
            return None
        if isinstance(step, _Wait):
            self.waits.append(step.until)
            return None
        if not self.has_room_for(step.key) or not (self._may_run or isinstance(step, Stop | Remove)):
            return None
        attempt = self._memory.attempt(step.key)
        if must_wait(attempt, step, self._now):
            self.waits.append(attempt.retry_at)
            return None
        if isinstance(step, Pull | Resolve):
            if self.pulls(step.image):
                return None
            self._pulling.add(step.image)
        self._under_way += 1
        self.chosen.append(step)
        if self._under_way == MAX_PENDING_STEPS and not all(map(counts_toward_limit, self.chosen)):
            self.waits.append(self._now)  # Their places are free as soon as they have begun.
        return step


def pick_own(state: State, have: Sequence[EngineContainer]) -> tuple[EngineContainer, ...]:
    """Return the containers in `have` that Corral itself created.

    A container that a user runs from a `docker commit` of ours inherits all our labels. It is recognised by having
    neither a name that we give nor an id that we know.
    """
    odd = {one.external_id for one in have if one.name not in (one.uuid, f"{DOCKER_NAME_PREFIX}{one.given_name}")}
    others = odd - {row.seen.external_id for row in state.containers.values()} if odd else odd
    return tuple(one for one in have if one.external_id not in others)


def _match_to_rows(
    rows: dict[str, Container], have: Iterable[EngineContainer]
) -> tuple[dict[str, EngineContainer], list[EngineContainer]]:
    """Split into the container of each row (a running one if there are two) and containers without a row."""
    known: dict[str, EngineContainer] = {}
    strays: list[EngineContainer] = []
    for one in sorted(have, key=lambda one: (one.status != "running", one.external_id)):
        if one.uuid in rows and one.uuid not in known:
            known[one.uuid] = one
        else:
            strays.append(one)
    return known, strays


def _leftovers(rows: dict[str, Container], known: Collection[str], strays: Iterable[EngineContainer]) -> Iterator[str]:
    """Return the keys of containers that the cluster gave up while this host, or its Docker, was away.

    Others may have been given their ports, addresses, reservations and volumes since.
    """
    yield from (uuid for uuid in known if rows[uuid].removed is not None and rows[uuid].seen.status != "gone")
    yield from (one.external_id for one in strays)


def _may_be_running(there: EngineContainer | None, attempt: Attempt) -> bool:
    return attempt.busy in (Create, Start, Restart) or (there is not None and there.status == "running")


def _next_step(
    state: State,
    row: Container,
    there: EngineContainer | None,
    attempt: Attempt,
    now: int,
    *,
    is_held: bool = False,
    shared: SharedNamespaces | None = None,
) -> AnyAction | _Wait | None:
    if row.desired == "removed" or row.removed is not None:
        return None if there is None else _stop_or_remove(row.uuid, there, f"{row.title} is removed")
    if row.desired == "stopped":
        if there is None and awaits_attach(row):
            return _plan_creation(state, row, attempt, starts=False)
        if there is None or there.status != "running":
            return None
        return Stop(
            key=row.uuid,
            external_id=there.external_id,
            timeout=stop_timeout_of(there),
            why=f"{row.title} is to be stopped",
        )
    may_start = not is_held and row.waits_for is None and (shared is None or shared.may_start)
    if there is None:
        return _plan_creation(state, row, attempt, starts=may_start) if shared is None or shared.is_complete else None
    if shared is not None and not shared.fits(there):
        return _stop_or_remove(row.uuid, there, f"{row.title} was made for a container that is gone")
    if there.status != "running" and attempt.is_spoiled and row.service_id is not None:
        return _stop_or_remove(row.uuid, there, f"Docker cannot start {row.title} again")
    if there.status != "running":
        return _keep_running(row, there, attempt, now) if may_start else None
    if shared is not None and shared.has_lost_network(there):
        why = f"{row.title} shares a network that has started again"
        return _restart(row, there, why)
    return _keep_running(row, there, attempt, now)


def _with_login(
    step: AnyAction | _Wait | None, row: Container, state: State, host: Host, actions: _Actions
) -> AnyAction | _Wait | None:
    """Add the registry's login to a step that contacts it, unless another step already gets that image."""
    if isinstance(step, Pull | Resolve) and not actions.pulls(step.image):
        return replace(step, login=pull_login(state, row, host), spares_host_login=spares_host_login(state, row))
    return step


def _with_recreation(
    step: AnyAction | _Wait | None, row: Container, there: EngineContainer | None, state: State
) -> AnyAction | _Wait | None:
    """Remove a container instead of starting it if it must be recreated, and delay any recreation until it is safe."""
    if there is None or row.desired == "removed" or row.removed is not None:
        return step
    if isinstance(step, Start | Restart) and can_escape_isolation(state, row, there):
        step = _stop_or_remove(row.uuid, there, f"{row.title} has become internal")
    return None if isinstance(step, Remove) and has_unrecorded_volumes(row, there) else step


def _restart(row: Container, there: EngineContainer, why: str) -> Restart:
    return Restart(key=row.uuid, external_id=there.external_id, timeout=stop_timeout_of(there), why=why)


def _stop_or_remove(key: str, there: EngineContainer, why: str) -> AnyAction:
    if there.status == "running":
        return Stop(key=key, external_id=there.external_id, timeout=stop_timeout_of(there), why=why)
    return Remove(key=key, external_id=there.external_id, why=why)


def _plan_creation(state: State, row: Container, attempt: Attempt, *, starts: bool) -> AnyAction | None:
    if _deleted_job(state, row, None):
        return None
    image = _image_of(row)
    if _needs_pull(row, attempt):
        is_missing = attempt.missing_image is not None
        why = f"needs {image}, which is not here" if is_missing else "asks for a pull each time"
        return Pull(key=row.uuid, image=image, platform=row.launch.platform, build=row.build, why=f"{row.title} {why}")
    if row.build == UNRESOLVED:
        step = Resolve(
            key=row.uuid,
            image=image,
            platform=row.launch.platform,
            asks=not attempt.pulled,
            always=row.launch.labels.get(PULL_LABEL) == "always",
            previous=_previous_build(state, row),
            why=f"{row.title} is of a new version",
        )
        return step if attempt.resolved is None else None
    spec = render_spec(row, state, by_uuid=attempt.name_taken)
    return Create(key=row.uuid, spec=spec, starts=starts, build=row.build, why=f"{row.title} is placed here and absent")


def _previous_build(state: State, row: Container) -> ImageBuild | None:
    image, service = row.launch.image, state.services.get(row.service_id or 0)
    earlier = [each for each in service.launch_history if image in each.builds] if service else []
    last = max(earlier, key=lambda each: each.until or 0, default=None)
    return None if last is None or is_local(image) else last.builds[image]


def _image_of(row: Container) -> str:
    return (row.build or UNRESOLVED).reference(row.launch.image)


def _awaits_build(row: Container) -> bool:
    return row.build == UNRESOLVED and row.desired == "running" and row.removed is None


def _with_build(
    seen: ContainerStatus, row: Container, there: EngineContainer | None, attempt: Attempt
) -> ContainerStatus:
    """Say which build this host has for a container of a service, unless the state knows that."""
    build = attempt.resolved if _awaits_build(row) else None
    if there is not None and there.image_id and row.service_id is not None:
        image_ids = (there.image_id, there.engine_image_id or there.image_id)
        is_known = row.build is not None and (bool(row.build.digest) or row.build.id in image_ids)
        build = None if is_known else ImageBuild(id=there.image_id)
    return seen if build == seen.build else msgspec.structs.replace(seen, build=build)


def _deleted_job(state: State, row: Container, there: EngineContainer | None) -> ContainerStatus | None:
    """Return the status of a job that has run and is not made again, although Docker has it no more, as after a prune.

    One whose volumes or network a sidekick needs is made again.
    """
    if there is not None or not is_job(row) or row.desired == "removed" or row.removed is not None:
        return None
    seen = msgspec.structs.replace(row.seen, external_id=None)
    if seen.status == "running":
        seen = ContainerStatus(status="exited", message=VANISHED, started=seen.started, starts=seen.starts)
    is_needed = any(unit_dependencies(each.launch) for each in state.services[row.service_id or 0].sidekicks)
    return seen if has_ended(msgspec.structs.replace(row, seen=seen)) and not is_needed else None


def _with_details(
    step: AnyAction | _Wait | None,
    row: Container,
    state: State,
    shared: SharedNamespaces | None,
    host_search: tuple[str, ...],
) -> AnyAction | _Wait | None:
    """Give a new container what it has of others, and the search domains of its host."""
    if not isinstance(step, Create):
        return step
    spec = step.spec if shared is None else with_shared_namespaces(step.spec, shared)
    if spec.resolv_conf is not None:
        spec = msgspec.structs.replace(spec, resolv_conf=resolv_conf_of(row, state, host_search))
    return replace(step, spec=spec)


def _with_predecessor(
    step: AnyAction | _Wait | None, row: Container, rows: Mapping[str, Container], known: Mapping[str, EngineContainer]
) -> AnyAction | _Wait | None:
    if not isinstance(step, Create):
        return step
    return replace(step, spec=msgspec.structs.replace(step.spec, replaces=predecessor_of(row, rows.values(), known)))


def _with_secrets(
    step: AnyAction | _Wait | None,
    row: Container,
    there: EngineContainer | None,
    attempt: Attempt,
    secrets: HostSecrets,
) -> AnyAction | _Wait | None:
    """Have each start use the latest values.  The leader restarts the containers of services, and the host others."""
    is_wanted = row.desired == "running" or isinstance(step, Create)
    if not row.launch.secret_names or not is_wanted or row.removed is not None:
        return step
    if step is None and there is not None and row.service_id is None and row.launch.secrets:
        step = _renew_secrets(row, there, attempt, secrets.version_for(row))
    return replace(step, secrets=secrets.files_for(row)) if isinstance(step, Create | Start | Restart) else step


def _with_balancer(step: AnyAction | _Wait | None, row: Container, state: State) -> AnyAction | _Wait | None:
    return replace(step, is_balancer=True) if isinstance(step, Launch) and runs_haproxy(row, state) else step


def _with_data_checks(
    step: AnyAction | _Wait | None, row: Container, state: State, mounts: InheritedMounts
) -> AnyAction | _Wait | None:
    """Name the data that must exist, and that which must have no foreign writer. Neither costs a running container.

    A restart is exempt from the latter. A creation without a start is not, so that an upgrade fails before the old
    container stops.
    """
    if not isinstance(step, Launch):
        return step
    row = mounts.effective(row)
    exclusive = () if isinstance(step, Restart) else exclusive_volumes(row.launch)
    return replace(step, exclusive_volumes=exclusive, required_data=required_by(state, row))


def _renew_secrets(row: Container, there: EngineContainer, attempt: Attempt, version: int) -> AnyAction | None:
    """Return the step for a stand-alone container whose files are outdated, or were lost in a reboot."""
    is_outdated = there.secrets_version < version
    if there.status == "running":
        why = f"a secret of {row.title} has a new value"
        return _restart(row, there, why) if is_outdated else None
    policy = (row.launch.restart_policy or "no").partition(":")[0]
    comes_back = bool(there.exit_code) if policy == "on-failure" else policy != "no"
    if (comes_back and is_outdated) or attempt.failed in (Start, Restart):
        return Start(key=row.uuid, external_id=there.external_id, why=f"{row.title} is to run again, with its secrets")
    return None


def _needs_pull(row: Container, attempt: Attempt) -> bool:
    """Whether the image must be pulled before the container can be created."""
    if attempt.missing_image == _image_of(row):
        return True
    # A version has one build, so the label can ask for no newer one.
    return row.build is None and not attempt.pulled and row.launch.labels.get(PULL_LABEL) == "always"


def _keep_running(row: Container, there: EngineContainer, attempt: Attempt, now: int) -> AnyAction | _Wait | None:
    due = row.restarts_wanted >= count_starts(row, there)
    match there.status:
        case "running":
            if not due:
                return None
            return _restart(row, there, f"a restart of {row.title} was asked for")
        case "created":
            return Start(key=row.uuid, external_id=there.external_id, why=f"{row.title} has not started yet")
        case "exited":
            if due:
                return Start(key=row.uuid, external_id=there.external_id, why=f"{row.title} is to run again")
            return _start_again(row, there, attempt, now)


def _start_again(row: Container, there: EngineContainer, attempt: Attempt, now: int) -> AnyAction | _Wait | None:
    """Start a service's container again after it ended; wait longer each time if it ended soon."""
    if not should_restart(row, there.exit_code, count_starts(row, there)):
        return None
    quick_exits = _quick_exits(there, attempt)
    start_at = (there.finished or 0) + backoff_ms(quick_exits)
    # If the clock was set back, the container must still not wait longer than the back-off.
    if now < start_at <= now + backoff_ms(quick_exits):
        return _Wait(start_at)
    why = f"{row.title} {describe_exit(there)}"
    return Start(key=row.uuid, external_id=there.external_id, quick_exits=quick_exits + 1, why=why)


def _quick_exits(there: EngineContainer, attempt: Attempt) -> int:
    steady = there.started is not None and there.finished is not None and there.finished - there.started >= STEADY_MS
    return 0 if steady else attempt.quick_exits


def _with_backoff(
    seen: ContainerStatus, row: Container, there: EngineContainer | None, attempt: Attempt
) -> ContainerStatus:
    """Add the restart delay to the status message of a crashing container."""
    has_exited = seen.has_only_exited and row.desired == "running"
    if there is None or not has_exited or not should_restart(row, seen.exit_code, seen.starts):
        return seen
    wait = backoff_ms(_quick_exits(there, attempt))
    if wait < MIN_REPORTED_BACKOFF_MS or row.restarts_wanted >= seen.starts:
        return seen
    return msgspec.structs.replace(seen, message=f"{seen.message}; it is crashing, so it waits {wait // 1000} s")


def _with_quiesce_reason(seen: ContainerStatus, quiesced: Mapping[str, Quiescence]) -> ContainerStatus:
    found = quiesced.get(seen.external_id or "")
    if found is None or (seen.status != "running" and not found.stops):
        return seen
    reason = found.reason
    how = "paused" if seen.paused else "stopped" if seen.status == "exited" else ""
    return msgspec.structs.replace(seen, quiesced_for=reason, message=f"{how} for a {reason}" if how else seen.message)


def _with_awaited(seen: ContainerStatus, name: str | None) -> ContainerStatus:
    return msgspec.structs.replace(seen, message=f"waits for {name}, on which it depends") if name else seen


def _with_twin_error(seen: ContainerStatus, wait: TwinWait | None) -> ContainerStatus:
    if wait is None or (error := wait.message) is None or seen.quiesced_for:
        return seen
    if not wait.yields:
        return msgspec.structs.replace(seen, message=error[:MAX_MESSAGE])
    status = "exited" if seen.status == "exited" else "error"
    return msgspec.structs.replace(seen, status=status, message=error[:MAX_MESSAGE], step_failed=True, awaits_twin=True)


def count_starts(row: Container, there: EngineContainer) -> int:
    """How often the container has started: the reported number, plus one if it has started since."""
    is_new = there.started is not None and there.started != row.seen.started
    return row.seen.starts + is_new


def _observe_failure(row: Container) -> ContainerStatus:
    status = "error" if row.seen.status == "none" else row.seen.status
    return msgspec.structs.replace(row.seen, status=status, message=CANNOT_PLAN, step_failed=True)


def _problem_of(there: EngineContainer | None, problems: Mapping[str, str]) -> str | None:
    return problems.get(there.uuid) if there is not None and there.status == "running" else None


def _warning(state: State, row: Container, host: Host, attempt: Attempt) -> str | None:
    """Return the warning about a container's build, or about the login for its image until that is changed."""
    if attempt.build_warning and row.build is not None and not row.build.digest:
        return attempt.build_warning
    if attempt.refused_login is None or pull_login(state, row, host) != attempt.refused_login:
        return None
    return login_warning(attempt.refused_login)


def observe(
    row: Container, there: EngineContainer | None, attempt: Attempt, warning: str | None = None
) -> ContainerStatus:
    """Return the status to report for a container."""
    if there is None:
        return _observe_absent(row, attempt)
    message = attempt.error
    if row.desired == "removed" and there.status != "running" and attempt.has_failed(Remove, MAX_REMOVAL_ATTEMPTS):
        # It holds neither an address nor ports.  The host goes on trying.
        return ContainerStatus(status="gone", message=message, started=there.started, starts=count_starts(row, there))
    if message is None and there.status == "exited" and row.desired == "running":
        message = describe_exit(there)
    if message is None and there.health == "unhealthy":
        check = "its healthCmd" if row.launch.health_cmd else "the HEALTHCHECK of its image"
        output = "" if row.launch.secret_references else there.health_output  # It may quote a password.
        message = f"unhealthy: {output or f'{check} fails'}"
    has_failed = attempt.error is not None and there.status == "created" and attempt.taken_address is None
    exit_code = there.exit_code if there.status == "exited" else None
    untracked = UNTRACKED_VOLUME_WARNING if there.has_untracked_volumes and not may_lose_data(row.launch) else None
    notices = {code: text[:MAX_MESSAGE] for code, text in there.file_notices.items()}
    return ContainerStatus(
        status="error" if has_failed else there.status,
        external_id=there.external_id,
        exit_code=NO_PROGRAM if has_failed and attempt.error_code == "no-program" else exit_code,
        message="; ".join(filter(None, (message or warning, *notices.values(), untracked))) or None,
        file_notices=notices,
        started=there.started,
        starts=count_starts(row, there),
        paused=there.is_paused,
        health=there.health,
        finished=there.finished,
        out_of_memory=there.out_of_memory,
        oom_kills=row.seen.oom_kills + (there.oom_killed_at not in (None, row.seen.oom_killed_at)),
        oom_killed_at=there.oom_killed_at or row.seen.oom_killed_at,
        secrets_version=there.secrets_version,
        step_failed=attempt.error is not None,
        anonymous_volumes=limit_anonymous_volumes(there.anonymous_volumes),
        has_unwritten_volumes=there.has_unwritten_volumes,
        host_volume=there.host_volume,
    )


def _observe_absent(row: Container, attempt: Attempt) -> ContainerStatus:
    before = ContainerStatus(started=row.seen.started, starts=row.seen.starts)
    if row.desired == "removed":
        # A running step may still create it: wait for its end.
        return msgspec.structs.replace(before, status="gone") if attempt.busy is None else row.seen
    if row.desired == "stopped" and not awaits_attach(row):
        return before
    if attempt.taken_address is not None:
        # No error: it gets another address and is made with that.
        taken = attempt.taken_address if attempt.taken_address == row.address else None
        return msgspec.structs.replace(before, message=attempt.error, taken_address=taken)
    if attempt.error is not None:
        return msgspec.structs.replace(before, status="error", message=attempt.error, step_failed=True)
    if attempt.busy is Pull or _needs_pull(row, attempt):
        return msgspec.structs.replace(before, status="pulling", message=f"pulling {row.launch.image}")
    return before
