"""The world of the scene `services`: real planners, state and agents, with hosts and leaders that have bad days.

Time passes in ticks.  There is no Raft: a command counts at once, or is lost with its leader.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache
from hashlib import sha256
from random import Random

from msgspec.structs import replace

from node.capabilities.volumes.contents import check_data
from node.capabilities.volumes.plan.search import search_commands, wanted_names
from node.commands import (
    AddEnvironmentKey,
    Batch,
    HealthVerdict,
    ReportContainers,
    ReportHealth,
    ReportHost,
    SingleCommand,
)
from node.engine.memory import MemoryEngine, first_digest
from node.host.agent import execute_action
from node.model import DEFAULT_ENVIRONMENT_ID, Container, Done, HostFacts, State
from node.model.sealing import copy_key, generate_key_pair
from node.plan.host.agent import plan_host
from node.plan.host.agent_steps import (
    AgentMemory,
    AnyAction,
    Launch,
    Pull,
    Stop,
    note_begun,
    note_done,
    note_failed,
    note_leftovers,
)
from node.plan.leader.rounds import ClusterView, Planner
from node.ports import ContainerSpec, EngineContainer, EngineError, EngineVolume
from node.state.apply import apply
from node.state.plans import plan_number
from node.state.tables.health import ObserverRing, health_now, observing_hosts
from node.state.volumes.mounts import writable_sources
from node.steps import finish
from protocol.seal import new_private_key, public_of
from tests.fakes.invariants import check_invariants
from tests.fakes.states import admit, done, grown, node_id, with_stack
from tests.sim.services_versions import Versions

TICK_MS = 1000
START_MS = 1_460_440_800_000
HOSTS = 4
MEMORY = 4 * 2**30
"""Of each host."""
IMAGES = tuple(f"web:{number}" for number in range(10))
PUSH_EVERY_MS = 7000
"""So often each tag gets a new build."""
WARM_MS = 6000
"""A container with a health check answers only so long after its start."""
SLOW_STOP_MS = 15_000
AWAY = frozenset({"cut off", "without power"})
"""Troubles for which gossip holds a host dead."""
TROUBLES = (*sorted(AWAY), "hanging", "pulling slowly", "short of its ports", "full", "blind")
"""What can be wrong with a host.  A blind one gets no answer from the containers that it checks."""
WRITTEN_AT_STOP = "/snapshots"
"""A container with an anonymous volume at this path writes to it when it is stopped."""


class TroubledEngine(MemoryEngine):
    """Refuses what Docker would refuse on a host with this trouble."""

    trouble = ""
    filled = frozenset[str]()
    lost_image = ""
    """Its containers cannot start, except as sidekicks."""

    async def create(self, spec: ContainerSpec) -> str:
        if self.trouble == "full":
            raise EngineError("failed", "no space left on device")
        return await super().create(spec)

    async def start(self, external_id: str) -> None:
        if self.trouble == "short of its ports" and self._find(external_id).spec.ports:
            raise EngineError("port-taken", "address already in use")
        launch = self._find(external_id).spec.launch
        if launch.image == self.lost_image and launch.network_launch_config is None:
            raise EngineError("failed", "its files are damaged")
        await super().start(external_id)
        self.filled |= writable_sources([launch])

    async def stop(self, external_id: str, timeout: float) -> None:
        if external_id in self._held:
            self.touch(external_id, f"{WRITTEN_AT_STOP}/snapshot")
        await super().stop(external_id, timeout)

    def mounts_of(self, external_id: str) -> Mapping[str, str]:
        return self._find(external_id).mounts

    def copies(self) -> dict[str, EngineVolume]:
        """Return its volumes and folders. One has files once a container that may write there has started."""
        names = (*self.named_volumes, *self.folders)
        return {name: EngineVolume(name, True, None if name in self.filled else 0) for name in names}

    def held(self) -> tuple[EngineContainer, ...]:
        return tuple(each.seen for each in self._held.values())


@dataclass(slots=True)
class Machine:
    """One host with its agent."""

    id: int
    engine: TroubledEngine
    state: State
    """What it knows: a host that is cut off goes on with what it has heard last."""
    trouble_from: int = 0
    trouble_until: int = 0
    memory: AgentMemory = field(default_factory=AgentMemory)
    busy: list[tuple[int, AnyAction]] = field(default_factory=list)
    """Steps under way, and when they end."""
    planned_for: object = None
    wake_at: int | None = None

    @property
    def trouble(self) -> str:
        return self.engine.trouble


@cache
def _founded() -> State:
    """Return hosts that have told their memory and hold the key of their environment, and a stack."""
    state, rng = grown(0), Random(1)
    for number in range(1, HOSTS + 1):
        state = done(state, replace(admit(number), seal_key=public_of(_seal_private(number))))
        state = done(state, ReportHost(node=node_id(number), facts=HostFacts(memory_bytes=MEMORY)))
    private, public = generate_key_pair(rng)
    copies = {name: box for host in state.hosts.values() for name, box in copy_key(private, host, rng).items()}
    key = AddEnvironmentKey(uuid="key", environment_id=DEFAULT_ENVIRONMENT_ID, after=0, public=public, copies=copies)
    return with_stack(done(state, key))


def _seal_private(host_id: int) -> bytes:
    return new_private_key(bytes([host_id]) * 32)


class World:
    """Hosts, a state, and a leader that is killed after a command with the chance `kills`."""

    def __init__(self, rng: Random, show: Callable[[str], None]) -> None:
        self.rng, self.now = rng, START_MS
        self.state = _founded()
        self._pushed: dict[str, str] = {}
        self.versions = Versions()
        self.machines = [
            Machine(each, TroubledEngine(lambda: self.now, (), set(IMAGES), pushed=self._pushed), self.state)
            for each in self.state.hosts
        ]
        self.kills = 0.0
        self.sick: set[tuple[str, int | None]] = set()
        """Uuids and start times of containers that fail their health check."""
        self.cold: set[str] = set()
        """Uuids of containers that never answer their health check."""
        self.slow_to_stop: set[str] = set()
        """Uuids of containers that take SLOW_STOP_MS longer to stop."""
        self.trace = sha256()
        self._show = show
        self._planner = Planner()

    def note(self, *what: object) -> None:
        line = f"{(self.now - START_MS) // 1000:5} {' '.join(map(str, what))}"
        self._show(line)
        self.trace.update(line.encode())

    def ask(self, command: SingleCommand) -> bool:
        """Apply a command; return whether it was taken."""
        applied = apply(self.state, command, at=self.now)
        self.state = applied.state
        if isinstance(applied.result, Done):
            self.versions.note(command, self.state)
        self.note(command, "" if isinstance(applied.result, Done) else applied.result)
        return isinstance(applied.result, Done)

    def make_plan(self) -> Batch:
        """Return what a new leader would propose now."""
        commands = Planner().round(self.state, ClusterView(), self.now, self.rng).commands
        return Batch(commands=commands, plan=plan_number(self.state))

    def commit_plan(self, plan: Batch) -> None:
        """Apply a plan as one entry of the log."""
        applied = apply(self.state, plan, at=self.now)
        self.state = applied.state
        for command, result in zip(plan.commands, applied.results, strict=True):
            if isinstance(result, Done):
                self.versions.note(command, self.state)
            self.note(command, result)

    def rows(self) -> list[Container]:
        return [row for row in self.state.containers.values() if row.removed is None]

    def held(self) -> Iterator[tuple[Machine, EngineContainer]]:
        return ((machine, one) for machine in self.machines for one in machine.engine.held())

    def is_warm(self, row: Container, one: EngineContainer) -> bool:
        """Whether a container runs, and has done so long enough to answer."""
        answers = self.now - (one.started or 0) >= WARM_MS and one.uuid not in self.cold
        return one.status == "running" and (answers or row.launch.health_check is None)

    def afflict(self, machine: Machine, trouble: str, seconds: int) -> None:
        self.note(f"h{machine.id} is {trouble} for {seconds} s")
        machine.engine.trouble, machine.trouble_from, machine.trouble_until = (
            trouble,
            self.now,
            self.now + seconds * 1000,
        )
        if trouble == "without power":
            machine.busy, machine.memory = [], AgentMemory()
            for one in machine.engine.held():
                machine.engine.exit(one.external_id, 255)

    async def tick(self) -> None:
        before = self.state
        self.now += TICK_MS
        if self.now % PUSH_EVERY_MS == 0:
            self._pushed.update({image: first_digest(f"{image} {self.now}") for image in IMAGES})
        for machine in self.machines:
            self._mind_trouble(machine)
        self._search()
        # A leader that is killed early costs an election, not a whole tick.
        for _ in range(4):
            if self._lead():
                break
        for machine in self.machines:
            if machine.trouble not in ("without power", "hanging"):
                await self._work(machine)
        self._check_health()
        self.versions.check(one for _, one in self.held())
        if self.state is not before:
            check_invariants(self.state)

    def _mind_trouble(self, machine: Machine) -> None:
        if self.now >= machine.trouble_until:
            machine.engine.trouble = ""
        hangs = machine.trouble == "hanging" and self.now - machine.trouble_from >= 5000
        if machine.trouble not in AWAY and hangs != bool(self.state.hosts[machine.id].engine_trouble):
            self.ask(ReportHost(node=node_id(machine.id), engine_trouble="hangs" if hangs else ""))

    def _search(self) -> None:
        """Ask the hosts that can answer for the volumes that containers wait for."""
        for environment_id, names in finish(wanted_names(self.state)).items():
            heard = (each for each in self.machines if each.trouble not in (*AWAY, "hanging"))
            replies = {each.id: each.engine.copies() for each in heard}
            for command in list(search_commands(self.state, environment_id, names, replies)):
                self.ask(command)

    def _lead(self) -> bool:
        """Plan once; return whether the leader has lived through it."""
        away = (each for each in self.machines if each.trouble in AWAY)
        dead_for = {node_id(each.id): (self.now - each.trouble_from) / 1000 for each in away}
        planned = self._planner.round(self.state, ClusterView(dead_for, frozenset(dead_for)), self.now, self.rng)
        assert not planned.failures, planned.failures
        for command in planned.commands:
            self.ask(command)
            if self.rng.random() < self.kills:
                self._planner = Planner()
                return False
        return True

    async def _work(self, machine: Machine) -> None:
        due = [action for at, action in machine.busy if at <= self.now]
        machine.busy = [each for each in machine.busy if each[0] > self.now]
        for action in due:
            self.note(f"h{machine.id}", type(action).__name__, action.key[:8], action.why)
            try:
                if isinstance(action, Launch):
                    await check_data(machine.engine, action.required_data)
                result = await execute_action(machine.engine, action, _seal_private(machine.id))
            except EngineError as error:
                machine.memory = note_failed(machine.memory, action, error.code, str(error), self.now)
            else:
                machine.memory = note_done(machine.memory, action, result)
        self._look(machine)

    def _look(self, machine: Machine) -> None:
        """Plan as a daemon does: when something has changed, or at the time that the last plan has named."""
        is_heard = machine.trouble not in AWAY
        if is_heard:
            machine.state = self.state
        have = machine.engine.held()
        picture = machine.state, have, machine.memory, is_heard
        if picture == machine.planned_for and (machine.wake_at is None or self.now < machine.wake_at):
            return
        plan = plan_host(machine.state, machine.id, have, machine.memory, self.now, state_is_current=is_heard)
        assert not plan.failures, plan.failures
        machine.planned_for, machine.wake_at = picture, plan.wake_at
        if plan.observations and is_heard:
            self.ask(ReportContainers(node=node_id(machine.id), observations=plan.observations))
        rows = (row for row in machine.state.containers.values() if row.removed is not None)
        left = {row.uuid for row in rows} & {one.uuid for one in have}
        starts = any(isinstance(action, Launch) for action in plan.actions)
        assert not (left and starts), f"h{machine.id} starts a container before it has removed what was replaced"
        machine.memory = note_leftovers(machine.memory, plan.leftovers)
        for action in plan.actions:
            is_slow = isinstance(action, Pull) and machine.trouble == "pulling slowly"
            ends_at = machine.trouble_until if is_slow else self.now + self.rng.choice([1, 1, 1, 3]) * TICK_MS
            ends_at += SLOW_STOP_MS if isinstance(action, Stop) and action.key in self.slow_to_stop else 0
            machine.memory = note_begun(machine.memory, action)
            machine.busy.append((ends_at, action))

    def _check_health(self) -> None:
        """Each observer says what it finds, if that is news."""
        rows = [row for row in self.rows() if row.launch.health_check is not None and row.seen.status == "running"]
        if not rows:
            return
        ring = ObserverRing(observing_hosts(self.state.hosts, DEFAULT_ENVIRONMENT_ID))
        held = {one.uuid: one for machine, one in self.held() if machine.trouble not in AWAY}
        for row in rows:
            one = held.get(row.uuid)
            if one is None or not self.is_warm(row, one):
                continue
            for machine in (self.machines[each - 1] for each in ring.observers_of(row)):
                answers = machine.trouble != "blind" and (one.uuid, one.started) not in self.sick
                if machine.trouble not in AWAY and health_now(row).verdicts.get(str(machine.id)) != answers:
                    verdict = HealthVerdict(
                        container_id=row.id, starts=row.seen.starts, is_healthy=answers, ready_port=row.ready_port
                    )
                    self.ask(ReportHealth(node=node_id(machine.id), verdicts=(verdict,)))
