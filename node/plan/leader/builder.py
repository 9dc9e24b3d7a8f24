"""`PlanBuilder`, which collects the commands and tentative reservations of one planning round on the leader."""

from collections import Counter
from collections.abc import Collection, Generator, Mapping
from random import Random
from types import MappingProxyType
from typing import TypeVar

import msgspec

from node.commands import Placement, SingleCommand, encode_command
from node.model import Container, Service, State
from node.plan.leader.placement.scheduler import Scheduler
from node.plan.leader.placement.staying import AwaitedJobs
from node.state import Allocations
from node.state.indexes import NameIndex
from protocol.ids import NodeId

MAX_COMMANDS = 128
"""Maximum number of commands in one plan; the rest follow in the next."""
MAX_BYTES = 48 * 1024
"""Size at which a plan is full: each replica applies it in one step, and 128 containers may have 256 ports each."""
MAX_MESSAGE = 1000
"""Maximum characters of a service's message; texts from hosts and engines may be longer."""

T = TypeVar("T")
Steps = Generator[None, None, T]
"""A computation that yields where other tasks may run; it reads nothing that those could change."""


def finish(steps: Steps[T]) -> T:
    """Run a `Steps` generator to completion and return its result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result


class Failure(msgspec.Struct, frozen=True):
    """What could not be planned, because the planner raised an error."""

    what: str
    error: Exception


class MoveBudget:
    """A token bucket that limits how fast containers move off dead hosts.

    When many hosts fail at once, the others must still be able to pull images and serve.
    """

    BURST = 50
    PER_SECOND = 10

    def __init__(self) -> None:
        self._tokens = float(self.BURST)
        self._refilled_at = 0

    def refill(self, now: int) -> None:
        """Add what the time since the last call allows; `now` in milliseconds."""
        passed = max(0, now - self._refilled_at) / 1000
        self._tokens, self._refilled_at = min(self.BURST, self._tokens + passed * self.PER_SECOND), now

    def take(self) -> bool:
        """Consume a token; return False if none is left."""
        may_move = self._tokens >= 1
        self._tokens -= may_move
        return may_move


class PlanBuilder:
    """Collects a plan's commands and reservations.  All planners of a round share it, so nothing is reserved twice."""

    def __init__(
        self,
        state: State,
        now: int,
        rng: Random,
        allocations: Allocations | None = None,
        moves: MoveBudget | None = None,
        *,
        lost: Collection[NodeId] = (),
        dead_for: Mapping[NodeId, float] = MappingProxyType({}),
    ) -> None:
        """`allocations` must be those of `state`; they hold what is reserved until `close`."""
        self.state = state
        self.now = now
        self.rng = rng
        self.commands: list[SingleCommand] = []
        self.failures: list[Failure] = []
        self.moves = moves or MoveBudget()
        self._lost = lost
        self.dead_for = dead_for
        """Seconds since gossip declared a node dead."""
        self.allocations = allocations or Allocations(state.containers.values())
        self.scheduler = Scheduler(state, self.allocations)
        self.jobs = AwaitedJobs(state)
        self.was_truncated = False
        """Whether a command had no room in the plan."""
        self._replaced: Counter[tuple[int | None, int | None]] | None = None
        """Service and slot → number of removed containers."""
        self._unhealthy_on: dict[tuple[int | None, int | None], int | None] | None = None
        self._named: NameIndex | None = None
        self._bytes = 0
        self._next_id = state.next_ids.get("containers", 1)
        self._reserved: list[tuple[Container | None, Container]] = []

    def count_replaced(self, row: Container) -> int:
        """Return how many containers the slot of this one had in the last minutes, which the state still shows."""
        if self._replaced is None:
            ended = (each for each in self.state.containers.values() if each.removed is not None and not each.sidekick)
            self._replaced = Counter((each.service_id, each.number) for each in ended)
        return self._replaced[row.service_id, row.number]

    def unhealthy_on(self, service_id: int, number: int) -> int | None:
        """Return the host on which a container of this slot was last removed as unhealthy, in the last minutes."""
        if self._unhealthy_on is None:
            rows = sorted([row for row in self.state.containers.values() if row.was_unhealthy], key=lambda row: row.id)
            self._unhealthy_on = {(row.service_id, row.number): row.host_id for row in rows}
        return self._unhealthy_on.get((service_id, number))

    def service_named(self, stack_id: int, name: str) -> Service | None:
        """Return the service of a stack that has this name, or a sidekick of this name."""
        if self._named is None:
            self._named = NameIndex((), self.state.services.values())
        key = stack_id, name.lower()
        return self.state.services.get(self._named.services.get(key) or self._named.sidekicks.get(key, 0))

    @property
    def is_full(self) -> bool:
        return len(self.commands) >= MAX_COMMANDS or self._bytes >= MAX_BYTES

    def is_lost(self, row: Container) -> bool:
        """Whether a container is on a host that is down: not only its daemon."""
        host = None if row.host_id is None else self.state.hosts[row.host_id]
        return host is not None and not host.up and host.node in self._lost

    def emit(self, command: SingleCommand) -> None:
        """Add a command; if there is no room, the next plan will contain it."""
        if self.is_full:
            self.was_truncated = True
            return
        self.commands.append(command)
        self._bytes += len(encode_command(command))

    def new_uuid(self) -> str:
        """Return a version 4 UUID from the given rng."""
        bits = self.rng.getrandbits(128) & ~(0xF << 76) & ~(0x3 << 62) | (4 << 76) | (2 << 62)
        text = f"{bits:032x}"
        return "-".join((text[:8], text[8:12], text[12:16], text[16:20], text[20:]))

    def reserve(self, template: Container, placement: Placement) -> None:
        """Count a container that this plan creates or places as if it were there."""
        self._next_id += 1
        old = self.state.containers.get(template.id)
        new = _placed(template, placement, self._next_id if old is None else old.id)
        if old is not None:
            self.allocations.discard(old)
        self.allocations.add(new)
        self._reserved.append((old, new))

    @property
    def mark(self) -> tuple[int, int]:
        """The current position, for `drop_since`."""
        return len(self.commands), len(self._reserved)

    def drop_since(self, mark: tuple[int, int]) -> None:
        """Discard the commands and reservations made since `mark`."""
        commands, reserved = mark
        del self.commands[commands:]
        self._bytes = sum(len(encode_command(each)) for each in self.commands)
        self._release(reserved)
        self.scheduler = Scheduler(self.state, self.allocations)

    @property
    def reserved(self) -> tuple[Container, ...]:
        """Containers that this plan places."""
        return tuple(new for _, new in self._reserved)

    def close(self) -> None:
        """Release all reservations: the plan may still be refused."""
        self._release(0)

    def _release(self, since: int) -> None:
        for old, new in reversed(self._reserved[since:]):
            self.allocations.discard(new)
            if old is not None:
                self.allocations.add(old)
        del self._reserved[since:]


def _placed(template: Container, placement: Placement, container_id: int) -> Container:
    return Container(
        id=container_id,
        uuid=template.uuid,
        created=template.created,
        environment_id=template.environment_id,
        name=template.name,
        launch=template.launch,
        service_id=template.service_id,
        number=template.number,
        deployment_unit=template.deployment_unit,
        sidekick=template.sidekick,
        host_id=placement.host_id,
        address=placement.address,
        ports=placement.ports,
    )
