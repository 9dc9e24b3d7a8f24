"""Hosts that carry out what the state wants, step by step and in any order, and leaders that come and go.

For histories of services: the real planner and the real state, and a model of what a host's agent does in one step.
"""

from collections import Counter
from collections.abc import Iterable
from random import Random

import msgspec

from node.commands import AnyCommand, Batch, Observation, ReportContainers, ReportHost
from node.model import Container, ContainerStatus, Done, EngineProblem, Host, Service, State
from node.plan.engine_health import GRACE, is_engine_responsive
from node.plan.leader.rounds import ClusterView, Planner
from node.state.apply import apply
from node.state.jobs import has_ended
from node.state.tables.drains import with_effective_desired
from node.state.tables.secret_files import secrets_by_name, secrets_version
from tests.fakes.invariants import check_invariants
from tests.fakes.states import done, searches

STEP_MS = 500


class ServiceWorld:
    """A cluster in which time passes in steps."""

    def __init__(self, state: State, seed: int = 1) -> None:
        self.state = state
        self.now = 100_000
        self.rng = Random(seed)
        self.planner = Planner()
        self.dead: set[int] = set()
        """Hosts that do not answer."""
        self.broken: set[int] = set()
        """Hosts that cannot start containers."""
        self.broken_images: set[str] = set()
        """Images whose containers start on no host."""
        self.forgets = 0.0
        """Chance in each step that another leader begins, and that only some of what the last one planned came in."""
        self.one_by_one = False
        """Whether each leader fails after its first command."""
        self.eager = 1.0
        """Chance that a host takes the next step for a container now."""
        self._refused: dict[str, int] = {}

    def try_(self, command: AnyCommand) -> bool:
        """Do what a client asks for; return whether it was taken."""
        applied = apply(self.state, command, at=self.now)
        self.state = applied.state
        return all(isinstance(result, Done) for result in applied.results)

    def report_engine(self, host_id: int, trouble: EngineProblem) -> None:
        self.try_(ReportHost(node=self.state.hosts[host_id].node, engine_trouble=trouble))

    def stop_engine(self, host_id: int) -> None:
        """Docker ends with its containers, and stays away for long."""
        host = self.state.hosts[host_id]
        running = [row for row in self.state.containers.values() if row.host_id == host_id]
        ended = [Observation(container_id=row.id, seen=_seen(row.seen, "exited")) for row in running if _runs(row)]
        self.try_(ReportContainers(node=host.node, observations=tuple(ended)))
        self.report_engine(host_id, "down")
        self.now += int(GRACE * 1000)

    def live(self, service_id: int) -> list[Container]:
        return [row for row in self.state.containers.values() if row.service_id == service_id and row.removed is None]

    def serving(self, service_id: int) -> list[Container]:
        return [row for row in self.live(service_id) if row.desired == "running" and row.seen.status == "running"]

    def step(self) -> None:
        """The leader plans once, each host does one thing for each container, and time passes."""
        self._plan()
        check_invariants(self.state)
        for host in self.state.hosts.values():
            if host.removed is None and host.id not in self.dead and is_engine_responsive(host):
                self._work(host)
        rows = [row for row in self.state.containers.values() if row.removed is None and row.seen.status == "running"]
        twice = [address for address, count in Counter(row.address for row in rows).items() if address and count > 1]
        assert not twice, f"two containers run with the address {twice}"
        self.now += STEP_MS

    def _plan(self) -> None:
        for search in searches(self.state):
            self.state = apply(self.state, search, at=self.now).state
        nodes = {self.state.hosts[each].node for each in self.dead}
        view = ClusterView(dead_for=dict.fromkeys(nodes, 60.0), lost=frozenset(nodes))
        planned = self.planner.round(self.state, view, self.now, self.rng)
        assert not planned.failures, planned.failures
        commands = planned.commands
        if self.one_by_one:
            self.planner, commands = Planner(), commands[:1]
        elif self.rng.random() < self.forgets:
            self.planner = Planner()
            commands = commands[: self.rng.randint(0, len(commands))]
        if commands:
            applied = apply(self.state, Batch(commands=commands), at=self.now)
            self.state = applied.state
            self._note_refusals([str(result) for result in applied.results if not isinstance(result, Done)])

    def _note_refusals(self, refused: list[str]) -> None:
        """A command may collide with another one of its plan, such as a host that goes down; the next plan knows."""
        self._refused = {each: self._refused.get(each, 0) + 1 for each in refused}
        assert max(self._refused.values(), default=0) < 3, f"refused again and again: {refused}"

    def _work(self, host: Host) -> None:
        rows = [row for row in self.state.containers.values() if row.host_id == host.id and row.removed is None]
        seen = list[Observation]()
        for row in list(rows):
            if (status := self._next(row, rows)) != row.seen and self.rng.random() < self.eager:
                seen.append(Observation(container_id=row.id, seen=status))
                if status.status == "running":  # The others of its slot wait for it from now on.
                    rows.append(msgspec.structs.replace(row, seen=status))
        if seen:
            self.state = done(self.state, ReportContainers(node=host.node, observations=tuple(seen)), at=self.now)

    def _next(self, row: Container, rows: Iterable[Container]) -> ContainerStatus:
        """What the agent reports of a container after its next step, as `plan_host` would have it."""
        was = row.seen
        match with_effective_desired(self.state.hosts[row.host_id or 0], row).desired:
            case "removed":
                return _seen(was, "exited" if was.status == "running" else "gone")
            case "stopped":
                return _seen(was, "exited") if was.status == "running" else was
        if has_ended(row) or (was.status == "running" and was.starts > row.restarts_wanted):
            return was
        if (row.host_id in self.broken or row.launch.image in self.broken_images) and was.status != "running":
            return _seen(was, "error")
        if was.status == "none":
            return _seen(was, "created")
        service = None if row.service_id is None else self.state.services[row.service_id]
        if service is not None and (service.upgrade is None or not service.upgrade.start_first):
            slot = (row.service_id, row.number)
            if any((o.service_id, o.number) == slot and o.seen.status == "running" for o in rows if o.id != row.id):
                return was
        version = secrets_version(row.launch, secrets_by_name(self.state, row.environment_id))
        return msgspec.structs.replace(
            was, status="running", starts=was.starts + 1, started=self.now, secrets_version=version
        )


def _runs(row: Container) -> bool:
    return row.removed is None and row.seen.status == "running"


def _seen(was: ContainerStatus, status: str) -> ContainerStatus:
    return msgspec.structs.replace(was, status=status)


def numbers_twice(rows: Iterable[Container]) -> list[int]:
    """Return the slots with more than one of these containers."""
    return [number or 0 for number, count in Counter(row.number for row in rows).items() if count > 1]


def describe(world: ServiceWorld, service: Service) -> str:
    """Return what a failed history needs to say."""
    rows = [
        f"  1i{row.id} {row.name} #{row.number} ci={row.create_index} h{row.host_id} {row.desired}/{row.seen.status}"
        for row in world.live(service.id)
    ]
    hosts = [f"  h{h.id} up={h.up} {h.state} {h.engine_trouble}" for h in world.state.hosts.values()]
    return "\n".join([f"{service.name} {service.state} scale={service.scale}: {service.message}", *rows, *hosts])
