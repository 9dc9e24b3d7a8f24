"""Builds a plan: holds the state it reads, what it has reserved so far, and the commands it has decided on."""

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
from node.state.indexes import Named
from protocol.ids import NodeId

MAX_COMMANDS = 128
"""Commands of one plan; the rest follows with the next plan."""
MAX_BYTES = 48 * 1024
"""Bytes of its commands: each replica applies them in one step, and 128 containers may have 256 ports each."""
MAX_MESSAGE = 1000
"""Characters of a message about a service; hosts and engines may have said more."""

T = TypeVar("T")
Steps = Generator[None, None, T]
"""A computation that yields where other tasks may run; it reads nothing that those could change."""


def finish(steps: Steps[T]) -> T:
    """Run all steps at once."""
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
    """How many containers may leave dead hosts now.

    It fills up with time: when many hosts fail at once, the others must still pull images and serve.
    """

    AT_ONCE = 50
    A_SECOND = 10

    def __init__(self) -> None:
        self._left = float(self.AT_ONCE)
        self._at = 0

    def refill(self, now: int) -> None:
        """Add what the time since the last call allows; `now` in milliseconds."""
        passed = max(0, now - self._at) / 1000
        self._left, self._at = min(self.AT_ONCE, self._left + passed * self.A_SECOND), now

    def take(self) -> bool:
        """Take one if there is one."""
        may_move = self._left >= 1
        self._left -= may_move
        return may_move


class PlanBuilder:
    """Shared by the planners of one round, so that none reserves what another has reserved."""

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
        self.was_cut = False
        """Whether a command had no room in the plan."""
        self._replaced: Counter[tuple[int | None, int | None]] | None = None
        """Service and slot → containers that ended."""
        self._unhealthy_on: dict[tuple[int | None, int | None], int | None] | None = None
        self._named: Named | None = None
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
            self._named = Named((), self.state.services.values())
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
            self.was_cut = True
            return
        self.commands.append(command)
        self._bytes += len(encode_command(command))

    def new_uuid(self) -> str:
        """Return a version 4 UUID from the given rng."""
        bits = self.rng.getrandbits(128) & ~(0xF << 76) & ~(0x3 << 62) | (4 << 76) | (2 << 62)
        text = f"{bits:032x}"
        return "-".join((text[:8], text[8:12], text[12:16], text[16:20], text[20:]))

    def reserve(self, like: Container, placement: Placement) -> None:
        """Count a container that this plan creates or places as if it were there."""
        self._next_id += 1
        old = self.state.containers.get(like.id)
        new = _placed(like, placement, self._next_id if old is None else old.id)
        if old is not None:
            self.allocations.discard(old)
        self.allocations.add(new)
        self._reserved.append((old, new))

    @property
    def mark(self) -> tuple[int, int]:
        """The current position, for `drop_since`."""
        return len(self.commands), len(self._reserved)

    def drop_since(self, mark: tuple[int, int]) -> None:
        """Remove what was planned since then."""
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


def _placed(like: Container, placement: Placement, container_id: int) -> Container:
    return Container(
        id=container_id,
        uuid=like.uuid,
        created=like.created,
        environment_id=like.environment_id,
        name=like.name,
        launch=like.launch,
        service_id=like.service_id,
        number=like.number,
        deployment_unit=like.deployment_unit,
        sidekick=like.sidekick,
        host_id=placement.host_id,
        address=placement.address,
        ports=placement.ports,
    )
