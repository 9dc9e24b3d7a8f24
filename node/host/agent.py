"""The agent: reconciles this host's Docker containers with the cluster state, and reports their status.

Only the agent changes containers.  It is level-triggered: a new state, an engine event or a finished step starts a
round, which lists, plans and acts.  Steps of different containers run in parallel; node.plan.host.agent decides which
and in which order.

A hold is a record in the state that keeps containers stopped while their volumes move to another host.
"""

import dataclasses
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import nullcontext, suppress
from math import inf

import trio
from msgspec.structs import replace

from node.auth.container_keys import container_secret
from node.capabilities.balancers.counters import BalancerCounters
from node.capabilities.balancers.part import Balancers
from node.capabilities.images.builds import Fetch, name_of, open_login, pull_image, resolve
from node.capabilities.keys.secret_values import (
    check_opened,
    expand_launch,
    open_files,
    open_referenced,
    redacting_secrets,
)
from node.capabilities.volumes.backups.quiescing import Quiescer
from node.capabilities.volumes.contents import check_data, report_inodes
from node.capabilities.volumes.foreign import check_foreign_volumes
from node.commands import Observation, ReportContainers, ReportHost
from node.consensus.driver import Consensus
from node.consensus.errors import ErrorLog
from node.model import Host, RefusedError, State, host_of_node
from node.network.overlay.address_guard import AddressGuard
from node.parts import Part
from node.plan.host.agent import (
    HostPlan,
    host_steps,
    pick_own,
    plan_fenced,
    runs_leftovers,
    split_report,
    without_holds,
)
from node.plan.host.agent_steps import (
    STOP_TIMEOUT,
    AgentMemory,
    AnyAction,
    Create,
    Launch,
    Pull,
    Quiescence,
    Remove,
    Resolution,
    Resolve,
    Restart,
    Start,
    StepResult,
    Stop,
    awaited_images,
    counts_toward_limit,
    has_fallback,
    note_begun,
    note_done,
    note_failed,
    note_image_arrived,
    note_leftovers,
    note_report_lost,
    note_reported,
    pruned,
    stop_timeout_of,
)
from node.plan.host.interrupted import CleanExit, unreported_exits, with_verdicts
from node.plan.host.unseen_ends import plan_ended, running_ids
from node.ports import Engine, EngineContainer, EngineError
from node.replica_ports import Unavailable
from node.runtime.logs import describe_error
from node.runtime.slices import in_slices
from node.runtime.wakeup import Wakeup
from node.state.rules.privileges import requests_api_key
from node.state.volumes.single_writer import SHARED, VOLUMES_LABEL
from protocol.ids import NodeId

DEBOUNCE_DELAY = 0.005
"""Seconds to wait after a wake-up, so that one round handles a burst of changes."""
MIN_ROUND_INTERVAL = 0.02
"""The shortest time between two rounds, in seconds."""
MAX_ROUND_INTERVAL = 30.0
"""Seconds until the next round if nothing wakes the agent and no step is scheduled."""
ENGINE_RETRY = 2.0
"""Seconds until the next round after an error of the engine."""
CATCH_UP_TIMEOUT = 15.0
"""Seconds after startup during which a host with a stale state starts no container, since it may have been rescheduled.

After that the host acts on the state it has, because the cluster may have no quorum.
"""
CATCH_UP_WITH_LEADER = 120.0
"""Replaces CATCH_UP_TIMEOUT while there is a leader: the latest state will arrive, unless it cannot be stored."""
CATCH_UP_POLL = 0.25
"""Seconds between two rounds while this host waits to catch up with the cluster state."""
MIN_IMAGE_CHECK_INTERVAL = 0.5
"""The shortest time between two searches for images that have arrived without a pull, in seconds."""
MAX_PARALLEL_STEPS = 6
"""The most container steps that run at once, not counting slow ones such as pulls. More would slow Docker down."""
REMOVE_TIMEOUT = 5.0
"""The default stop timeout for containers in `remove_all`, in seconds."""
REMOVE_ROUNDS = 3
"""How many times `remove_all` tries to remove the remaining containers."""
LAST_STEPS_TIMEOUT = 60.0
"""Seconds that `remove_all` and a fenced host wait for steps that are under way."""

log = logging.getLogger("corral.agent")

BeforeStart = Callable[[], Awaitable[None]]
"""A hook that runs before a container is created or started, and may raise EngineError to prevent that."""


class Agent:
    """The reconciliation loop for this host's containers.

    If `ready` is given, no container starts until it is set, which means that the network is up.

    `fetch` gets an image from another host. `balancers` prepares the files of load balancer containers.
    `counters` tells when the load balancers of all hosts have finished their requests to a container that is to stop.

    `seal_private` opens registry passwords and secrets, and `signing_key` makes the API keys of containers.
    `host_search` returns this host's search domains. `is_refused` tells whether another host says that this one is
    no member, and `is_fenced` whether that is certain, so that all containers must stop. `guard` keeps their
    firewall rules. `quiescer` knows the containers that a backup or a restore needs as they are.

    `keep_log` gets the uuid and Docker's id of each container before it is removed, and `before_create` the uuid of
    each before it is created.
    """

    def __init__(
        self,
        me: NodeId,
        consensus: Consensus,
        engine: Engine,
        *,
        ready: trio.Event | None = None,
        now_ms: Callable[[], int],
        seal_private: bytes = b"",
        host_search: Callable[[], tuple[str, ...]] = tuple,
        is_refused: Callable[[], bool] = lambda: False,
        is_fenced: Callable[[], bool] = lambda: False,
        balancers: Balancers | None = None,
        counters: BalancerCounters | None = None,
        signing_key: Callable[[], bytes] = bytes,
        guard: AddressGuard | None = None,
        quiescer: Quiescer | None = None,
        fetch: Fetch | None = None,
        keep_log: Callable[[str, str], Awaitable[None]] | None = None,
        before_create: Callable[[str], Awaitable[None]] | None = None,
    ) -> None:
        self._me, self._consensus, self._engine = me, consensus, engine
        self._ready = ready
        self._now_ms = now_ms
        self._seal_private = seal_private
        self._host_search = host_search
        self._is_refused, self._is_fenced = is_refused, is_fenced
        self._balancers, self._counters = balancers, counters
        self._signing_key = signing_key
        self._guard, self._quiescer = guard, quiescer
        self._fetch = fetch
        self._keep_log, self._before_create = keep_log, before_create
        self._memory = AgentMemory()
        self._limit = trio.CapacityLimiter(MAX_PARALLEL_STEPS)
        self._reporting = trio.Lock()
        self._errors = ErrorLog(log)
        self._is_leaving: bool = False
        self._started_at = inf
        self._has_caught_up, self._returned_at = False, 0
        self._report_again_at = 0.0
        self._pulls: dict[str, trio.CancelScope] = {}
        """Running pulls, by the key of their container."""
        self._successes = frozenset[CleanExit]()
        """The exits that this agent has seen before Docker went down, and that the state does not have yet."""
        self._images = Wakeup()
        self.wakeup = Wakeup()
        self.bridge_addresses: Mapping[str, str] = {}
        """The addresses of containers on Docker's own bridge, by uuid, for the DNS server."""
        self.at_rest: frozenset[str] = frozenset()
        """The uuids of the volume moves whose held containers have stopped, and will not start."""
        self.given_up: set[str] = set()
        """The uuids of the volume moves whose holds are ignored, even if the state still has them."""
        self._problem: str | None = None
        """Why the engine cannot be used; logged once."""
        self._listing_since: float | None = None
        self._is_halted = False
        """Whether the latest round found this host fenced, and no container running or starting."""
        self._abandoned_until = -inf
        """Until when Docker may still carry out a start whose step was cancelled."""

    @property
    def part(self) -> Part:
        """The record that registers this component with the daemon, which calls the hooks named in it."""
        return Part(
            "agent",
            self.run,
            wakes_on=("own containers",),
            wake=self.wakeup.set,
            why_not_halted=self._why_not_halted,
        )

    def _why_not_halted(self) -> str | None:
        return self._problem or (None if self._is_halted else "not all containers have stopped")

    @property
    def listing_seconds(self) -> float:
        """Seconds for which the current request to list containers has been pending; 0 if there is none."""
        return 0.0 if self._listing_since is None else trio.current_time() - self._listing_since

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run rounds until cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._engine.watch, self._wake)
                nursery.start_soon(self._wake_when_ready)
                nursery.start_soon(self._watch_images)
                task_status.started()
                self._started_at = trio.current_time()
                while True:
                    await self._run_until_fence_changes()
        finally:
            # All steps have ended, so no container may stay marked as busy.
            self._memory = AgentMemory()

    async def _run_until_fence_changes(self) -> None:
        """Run rounds until this host is fenced or its fence ends, and then cancel the steps that they have begun.

        A step from before the fence could otherwise start a container after it, or delay a stop.
        """
        is_fenced, self._is_halted = self._is_fenced(), False
        async with trio.open_nursery() as steps:
            while self._is_fenced() == is_fenced:
                try:
                    wait = await (self._stop_all(steps) if is_fenced else self._reconcile(steps))
                    self._problem = None
                except EngineError as error:
                    if self._problem is None:
                        log.warning("the engine cannot be used: %s", error)
                    self._problem = str(error)
                    wait = ENGINE_RETRY
                await self.wakeup.wait(at_most=wait, debounce=DEBOUNCE_DELAY, min_interval=MIN_ROUND_INTERVAL)
            steps.cancel_scope.cancel()
        if any(one.busy and issubclass(one.busy, Launch) for one in self._memory.attempts.values()):
            self._abandoned_until = trio.current_time() + LAST_STEPS_TIMEOUT
        self._memory = AgentMemory()

    def _wake(self) -> None:
        self.wakeup.set()
        self._images.set()

    async def _watch_images(self) -> None:
        """Use awaited images that arrive without our pull, for example by `docker load`, and end the pull."""
        while True:
            await self._images.wait(at_most=MAX_ROUND_INTERVAL, min_interval=MIN_IMAGE_CHECK_INTERVAL)
            for image in awaited_images(self._memory):
                with suppress(EngineError):
                    if await self._engine.has_image(image):
                        self._use_image(image)

    def _use_image(self, image: str) -> None:
        waiting = [key for key, one in self._memory.attempts.items() if one.missing_image == image]
        self._memory = note_image_arrived(self._memory, image)
        for key in waiting:
            if (pull := self._pulls.get(key)) is not None:
                pull.cancel()
        self.wakeup.set()

    async def _wake_when_ready(self) -> None:
        if self._ready is not None:
            await self._ready.wait()
            self.wakeup.set()

    async def remove_all(self) -> None:
        """Stop and remove all containers of the cluster on this host; EngineError names those that remain."""
        self._is_leaving = True
        with trio.move_on_after(LAST_STEPS_TIMEOUT):
            while self._may_be_starting(self._memory):
                await trio.sleep(0.1)
        for _ in range(REMOVE_ROUNDS):
            left = await self._list_own()
            if not left:
                break
            async with trio.open_nursery() as nursery:
                for container in left:
                    nursery.start_soon(self._remove_one, container)
        if left := await self._list_own():
            names = ", ".join(sorted(one.name for one in left))
            raise EngineError("failed", f"these containers are still here: {names}; `docker rm -f` them")
        await self._engine.drop_secrets(besides=())

    async def _list_own(self) -> tuple[EngineContainer, ...]:
        return pick_own(self._consensus.state, await self._engine.list_containers())

    async def _remove_one(self, container: EngineContainer) -> None:
        timeout = stop_timeout_of(container, REMOVE_TIMEOUT)
        async with nullcontext() if timeout > STOP_TIMEOUT else self._limit:
            try:
                await self._engine.stop(container.external_id, timeout)
                await self._engine.remove(container.external_id)
            except EngineError as error:
                log.warning("container %s is not removed yet: %s", container.name, error)

    async def _reconcile(self, nursery: trio.Nursery) -> float:
        """Run one round; return how long to wait for the next if nothing happens."""
        host = host_of_node(self._consensus.state, self._me)
        if host is None:
            return MAX_ROUND_INTERVAL
        if trio.current_time() >= self._report_again_at:
            # Reports lack their new fields until all hosts know them, so the state may miss what was sent.
            self._memory, self._report_again_at = (
                note_report_lost(self._memory),
                trio.current_time() + MAX_ROUND_INTERVAL,
            )
        # Taken before the listing: a step that ends meanwhile may not show in the list, and must still count as busy.
        memory, quiesced = self._memory, self._quiesced()
        containers = await self._list()
        quiesced |= self._quiesced()  # Before and after, or the list could show a planned stop as a crash.
        if self._guard is not None:
            self._guard.note(containers)
        busy = {key for key, attempt in memory.attempts.items() if attempt.busy is not None}
        await self._engine.drop_secrets(besides=busy | {one.uuid for one in containers})
        # Read after the listing: otherwise a container whose row is new would look like a stray.
        state, now = without_holds(self._consensus.state, host.id, self.given_up), self._now_ms()
        self._prune_memory(host, containers)
        self.bridge_addresses = {one.uuid: one.address for one in containers if one.address is not None}
        is_current = self._consensus.is_current
        has_caught_up = self._may_start_containers(state)
        may_run = (self._ready is None or self._ready.is_set()) and has_caught_up
        self._returned_at = self._returned_at or (now if may_run else 0)
        containers = await self._judge_exits(state, containers)
        plan = await in_slices(
            host_steps(
                state,
                host.id,
                containers,
                memory,
                now,
                state_is_current=is_current,
                may_run=may_run,
                host_search=self._host_search(),
                problems=self._balancers.problems() if self._balancers else None,
                quiesced=quiesced,
                returned_at=self._returned_at or None,
            )
        )
        self._errors.note(plan.failures)
        self._memory, self.at_rest = note_leftovers(self._memory, plan.leftovers), plan.at_rest
        if plan.observations:
            self._memory = note_reported(self._memory, plan.observations)
            nursery.start_soon(self._report, plan.observations)
        if host.may_run_leftovers and host.up and not runs_leftovers(state, containers):
            nursery.start_soon(self._report_no_leftovers)
        held = self._quiescer.held() if self._quiescer and plan.actions else ()
        self._begin(nursery, (each for each in plan.actions if each.key not in held))
        return _seconds_until_next_round(plan, now) if has_caught_up else CATCH_UP_POLL

    async def _judge_exits(self, state: State, containers: tuple[EngineContainer, ...]) -> tuple[EngineContainer, ...]:
        """Return `containers` without the exit codes of the run-once containers that were interrupted.

        Raises EngineError if there is a new exit while Docker is stopping, so that it is judged when Docker is back.
        """
        exits = unreported_exits(state, containers)
        self._successes &= exits
        if new := exits - self._successes:
            self._successes |= new.difference((await self._engine.inherited_exits()).items())
        return with_verdicts(state, containers, self._successes)

    async def _stop_all(self, nursery: trio.Nursery) -> float:
        """Run one round of a fenced host; return how long to wait for the next."""
        memory, containers, now = self._memory, await self._list(), self._now_ms()
        plan = plan_fenced(self._consensus.state, containers, memory, now)
        is_running = any(one.status == "running" for one in pick_own(self._consensus.state, containers))
        self._is_halted = not (is_running or self._may_be_starting(memory))
        self._begin(nursery, plan.actions)
        return _seconds_until_next_round(plan, now)

    def _may_be_starting(self, memory: AgentMemory) -> bool:
        """Whether a step may still create or start a container.  A pull does neither, and may take long."""
        is_busy = any(one.busy not in (None, Pull, Resolve) for one in memory.attempts.values())
        return is_busy or trio.current_time() < self._abandoned_until

    def _begin(self, nursery: trio.Nursery, actions: Iterable[AnyAction]) -> None:
        for action in () if self._is_leaving else actions:
            log.info("%s: %s", type(action).__name__.lower(), action.why)
            self._memory = note_begun(self._memory, action)
            nursery.start_soon(self._act, action)

    def _quiesced(self) -> dict[str, Quiescence]:
        return self._quiescer.quiesced() if self._quiescer else {}

    def _may_start_containers(self, state: State) -> bool:
        """Whether containers may start.  Until the leader has marked this host up, it may still move them.

        A host that was removed while it was down never finds a leader, and its containers run elsewhere.
        """
        if not self._has_caught_up:
            host = host_of_node(state, self._me)
            timeout = CATCH_UP_WITH_LEADER if self._consensus.stale_since is None else CATCH_UP_TIMEOUT
            is_back = self._consensus.is_current and host is not None and host.up
            has_waited = trio.current_time() >= self._started_at + timeout
            self._has_caught_up = is_back or (has_waited and not self._is_refused())
        return self._has_caught_up

    async def _list(self) -> tuple[EngineContainer, ...]:
        self._listing_since = trio.current_time()
        try:
            return await self._engine.list_containers()
        finally:
            self._listing_since = None

    async def report_exited(self) -> None:
        """While the engine does not answer, report the containers whose processes have ended."""
        host = host_of_node(self._consensus.state, self._me)
        if host is None:
            return
        ids = running_ids(self._consensus.state, host.id)
        alive = await self._engine.find_running(ids)
        ended = plan_ended(self._consensus.state, host.id, ids - alive, self._memory)
        if ended:
            self._memory = note_reported(self._memory, ended)
            await self._report(ended)

    def _prune_memory(self, host: Host, containers: tuple[EngineContainer, ...]) -> None:
        rows = [row for row in self._consensus.state.containers.values() if row.host_id == host.id]
        keys = {row.uuid for row in rows} | {one.external_id for one in containers}
        self._memory = pruned(self._memory, keys, {row.id for row in rows})

    async def _act(self, action: AnyAction) -> None:
        if isinstance(action, Stop | Restart) and action.after:
            await trio.sleep(action.after)
            if self._counters is not None:
                await self._counters.wait_drained(self._consensus.state, action.key, action.timeout)
        inodes: Mapping[int, int] = {}
        try:
            if isinstance(action, Create) and self._before_create is not None:
                await self._before_create(action.key)
            if isinstance(action, Launch):  # Outside the limit on parallel steps, since a disk may hang.
                inodes = await check_data(self._engine, action.required_data)
            if isinstance(action, Remove) and self._keep_log is not None:
                await self._keep_log(action.key, action.external_id)
            result = await self._execute(action)
        except EngineError as error:
            level = logging.DEBUG if has_fallback(self._memory, action, error.code) else logging.WARNING
            log.log(level, "%s; %s failed: %s", action.why, type(action).__name__.lower(), error)
            self._memory = note_failed(self._memory, action, error.code, str(error), self._now_ms())
        except Exception as error:
            # For example a full disk: this container has to wait, and the daemon goes on.
            log.exception("%s; %s failed", action.why, type(action).__name__.lower())
            self._memory = note_failed(self._memory, action, "failed", describe_error(error), self._now_ms())
        else:
            self._memory = note_done(self._memory, action, result)
        finally:
            self._pulls.pop(action.key, None)
        self.wakeup.set()
        await report_inodes(self._consensus, self._me, inodes)

    async def _execute(self, action: AnyAction) -> StepResult:
        # The engine limits pulls and stops itself, and slow ones must not delay the steps of other containers.
        is_slow = isinstance(action, Pull | Resolve) or not counts_toward_limit(action)
        before_start = self._guard.prepare_start if self._guard else None
        async with nullcontext() if is_slow else self._limit:
            with trio.CancelScope() as scope:
                if isinstance(action, Pull):
                    self._pulls[action.key] = scope
                if isinstance(action, Create) and action.spec.is_confined:
                    await self._check_foreign_volumes(action.spec.launch.named_volumes)
                if isinstance(action, Launch) and action.exclusive_volumes:
                    await self._check_no_foreign_writer(action)
                if isinstance(action, Launch) and action.is_balancer and self._balancers is not None:
                    await self._balancers.prepare(action.key)
                return await execute_action(
                    self._engine, self._with_key(action), self._seal_private, self._fetch, before_start
                )
        return None

    async def _check_foreign_volumes(self, volumes: Iterable[str]) -> None:
        state = self._consensus.state
        if (host := host_of_node(state, self._me)) is None:
            raise EngineError("failed", "this host was removed")
        await check_foreign_volumes(self._engine, state, host.environment_id, volumes)

    async def _check_no_foreign_writer(self, action: Launch) -> None:
        """Raise EngineError if a running container that the cluster does not manage writes to the step's data."""
        if other := await self._engine.find_foreign_writer(action.exclusive_volumes):
            raise EngineError(
                "failed",
                f"the container {other.container} outside Corral writes to data in {other.data}, and this one starts"
                " when that stops: stop it, or take its project over with `node compose up -d --adopt`; if this one"
                " only reads, mount the data with `:ro`; if neither is a database server, give this one the label"
                f" {VOLUMES_LABEL}={SHARED}",
            )

    def _with_key(self, action: AnyAction) -> AnyAction:
        """Add the secret API key to the environment of a Create action, if the container's labels request one."""
        if not isinstance(action, Create) or not requests_api_key((launch := action.spec.launch).labels):
            return action
        variables = launch.environment | {"CATTLE_SECRET_KEY": container_secret(self._signing_key(), action.key)}
        return dataclasses.replace(action, spec=replace(action.spec, launch=replace(launch, environment=variables)))

    async def _report_no_leftovers(self) -> None:
        with suppress(Unavailable, RefusedError):  # The next round tries again.
            await self._consensus.submit(ReportHost(node=self._me, may_run_leftovers=False))

    async def _report(self, observations: tuple[Observation, ...]) -> None:
        """Send a report.  Only one is sent at a time, so that reports stay in order."""
        async with self._reporting:
            try:
                for piece in split_report(observations):
                    await self._consensus.submit(ReportContainers(node=self._me, observations=piece))
            except (Unavailable, RefusedError) as error:
                log.debug("a report was not accepted: %s", error)
                self._memory = note_report_lost(self._memory)
                await trio.sleep(1.0)
                self.wakeup.set()


def _seconds_until_next_round(plan: HostPlan, now: int) -> float:
    return MAX_ROUND_INTERVAL if plan.wake_at is None else max(0.0, (plan.wake_at - now) / 1000)


async def execute_action(
    engine: Engine,
    action: AnyAction,
    seal_private: bytes = b"",
    fetch: Fetch | None = None,
    before_start: BeforeStart | None = None,
) -> StepResult:
    """Execute one planned action, or raise EngineError.  `seal_private` decrypts registry passwords and secrets."""
    if isinstance(action, Create):
        check_opened(action.spec.launch)
    # Decrypt first: if that fails, the container keeps running with its old secrets.
    sealed = action.secrets if isinstance(action, Launch) else None
    values = await open_referenced(sealed, seal_private)
    secrets = await open_files(sealed, seal_private, values) if sealed and sealed.files else None
    if isinstance(action, Create) and values:
        action = dataclasses.replace(
            action, spec=replace(action.spec, launch=expand_launch(action.spec.launch, values))
        )
    with redacting_secrets(values):
        if isinstance(action, Restart):
            await engine.stop(action.external_id, action.timeout)
        if secrets is not None:
            await engine.write_secrets(action.key, secrets)
        if before_start is not None and isinstance(action, Launch):
            await before_start()
        return await _take_step(engine, action, seal_private, fetch)


async def _take_step(engine: Engine, action: AnyAction, seal_private: bytes, fetch: Fetch | None) -> StepResult:
    match action:
        case Pull():
            return await pull_image(engine, action, seal_private, fetch)
        case Resolve():
            return await _resolve(engine, action, seal_private, fetch)
        case Create():
            await _create(engine, action, fetch)
        case Start(external_id=external_id) | Restart(external_id=external_id):
            await engine.start(external_id)
        case Stop(external_id=external_id, timeout=timeout):
            await engine.stop(external_id, timeout)
        case Remove(external_id=external_id):
            await engine.remove(external_id)
    return None


async def _resolve(engine: Engine, action: Resolve, seal_private: bytes, fetch: Fetch | None) -> Resolution:
    login = None
    with suppress(EngineError):  # A pull says what is wrong with the login, if one is needed.
        login = None if action.login is None else open_login(action.login, seal_private)
    return await resolve(engine, action, login, fetch)


async def _create(engine: Engine, action: Create, fetch: Fetch | None) -> None:
    spec = action.spec
    if action.build is not None:
        spec = replace(spec, image=await name_of(engine, spec.launch.image, action.build, fetch))
    for image in spec.launch.content_images:
        if fetch is not None and not await engine.has_image(image):
            try:
                await fetch(image)
            except EngineError as error:  # With the code `image-missing`, the container's own image would be pulled.
                raise EngineError("failed", str(error)) from error
    made = await engine.create(spec)
    if action.starts:
        await _start_new(engine, made)


async def _start_new(engine: Engine, external_id: str) -> None:
    """Start a new container; if its address is taken, remove it, for it is made again with another."""
    try:
        await engine.start(external_id)
    except EngineError as error:
        if error.code == "address-taken":
            await engine.remove(external_id)
        raise
