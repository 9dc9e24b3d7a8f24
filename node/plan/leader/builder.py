"""`PlanBuilder`, which collects the commands and tentative reservations of one planning round on the leader.

A *plan* is the batch of commands that a round proposes to Raft. A *reservation* makes a planned container's address,
ports and name count as taken. A *slot* is a container's number within its service, which its replacement inherits.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from random import Random

import msgspec

from node.commands import Placement, SingleCommand, encode_command
from node.model import Container, Service, State, Volume
from node.plan.leader.placement.scheduler import Scheduler
from node.plan.leader.placement.staying import AwaitedJobs
from node.state.indexes import NameIndex
from node.state.resources.allocations import Allocations
from node.state.volumes.index import VolumeIndex
from node.state.volumes.needs import VolumeUnit
from node.state.volumes.users import blank_volume, bound_volume
from node.steps import Steps
from protocol.ids import NodeId

MAX_COMMANDS = 128
"""Maximum number of commands in one plan; the rest follow in the next."""
MAX_BYTES = 48 * 1024
"""Encoded size at which a plan is full.

Replicas apply a plan in one step, and MAX_COMMANDS alone would allow 128 containers with 256 ports each.
"""
MAX_MOUNTS = 768
"""Mounted volumes of new containers at which a plan is full. They add no bytes to it, but each is bound."""
MAX_MESSAGE = 1000
"""Maximum characters of a service's message; texts from hosts and engines may be longer."""


class Failure(msgspec.Struct, frozen=True):
    """An error that a planner raised. `what` names the object that it was planning, for the log."""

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
        """Add the tokens earned since the last call. `now` is in milliseconds."""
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
        volumes: VolumeIndex | None = None,
        lost: Collection[NodeId] = (),
        dead_for: Mapping[NodeId, float] = frozendict(),
    ) -> None:
        """Start an empty plan for `state` at `now`, in milliseconds since the epoch.

        `allocations` and `volumes` are the indexes of the resources in use, and must match `state`. Reservations are
        added to them until they are released. `lost` holds the nodes whose whole machine is unreachable, not only their
        daemon.
        """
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
        self.scheduler = Scheduler(state, self.allocations, volumes)
        self.jobs = AwaitedJobs(state)
        """An index of the run-once services whose completion other services wait for."""
        self.timers: dict[int, int] = {}
        """Service id → when to plan the service again even if nothing changes, in epoch milliseconds."""
        self.was_truncated = False
        """Whether a command had no room in the plan."""
        self._replaced: Counter[tuple[int | None, int | None]] | None = None
        """Service and slot → number of removed containers."""
        self._unhealthy_on: dict[tuple[int | None, int | None], int | None] | None = None
        self._named: NameIndex | None = None
        self._bytes = self._mounts = 0
        self._next_id = state.next_ids.get("containers", 1)
        self._reserved: list[tuple[Container | None, Container, list[tuple[Volume | None, Volume]]]] = []
        """Each container before and after its placement, with the same pairs for its volumes."""
        self._next_volume_id = state.next_ids.get("volumes", 1)

    def count_replaced(self, row: Container) -> int:
        """Return how many containers were removed from the slot of `row` in the last few minutes (not yet purged)."""
        if self._replaced is None:
            ended = (each for each in self.state.containers.values() if each.removed is not None and not each.sidekick)
            self._replaced = Counter((each.service_id, each.number) for each in ended)
        return self._replaced[row.service_id, row.number]

    def unhealthy_on(self, service_id: int, number: int) -> int | None:
        """Return the id of the host where slot `number` last lost a container as unhealthy, or None if not recently."""
        if self._unhealthy_on is None:
            rows = sorted([row for row in self.state.containers.values() if row.was_unhealthy], key=lambda row: row.id)
            self._unhealthy_on = {(row.service_id, row.number): row.host_id for row in rows}
        return self._unhealthy_on.get((service_id, number))

    def service_named(self, stack_id: int, name: str) -> Service | None:
        """Return the stack's service that is called `name` or has a sidekick (sidecar) called `name`, or None."""
        if self._named is None:
            self._named = NameIndex((), self.state.services.values())
        key = stack_id, name.lower()
        return self.state.services.get(self._named.services.get(key) or self._named.sidekicks.get(key, 0))

    @property
    def is_full(self) -> bool:
        return len(self.commands) >= MAX_COMMANDS or self._bytes >= MAX_BYTES or self._mounts >= MAX_MOUNTS

    def is_lost(self, row: Container) -> bool:
        """Whether the container's host is marked down and its whole machine is unreachable, not only its daemon."""
        host = None if row.host_id is None else self.state.hosts[row.host_id]
        return host is not None and not host.up and host.node in self._lost

    def emit(self, command: SingleCommand) -> None:
        """Add a command.

        If the plan is full, drop the command and set `was_truncated`; a later round plans it again.
        """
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
        """Reserve the resources of the container `template` at `placement`, so that later placements avoid them."""
        self._next_id += 1
        old = self.state.containers.get(template.id)
        new = _placed(template, placement, self._next_id if old is None else old.id)
        bound = list(self._bind(new)) if new.launch.data_volumes else []
        new = msgspec.structs.replace(new, volume_ids=tuple(volume.id for _, volume in bound))
        if old is not None:
            self.allocations.discard(old)
        self.allocations.add(new)
        self._reserved.append((old, new, bound))
        self._mounts += len(bound)

    def _bind(self, row: Container) -> Iterator[tuple[Volume | None, Volume]]:
        """Bind a planned container's volumes in the index, as the state will, and yield each row before and after."""
        index, unit = (
            self.scheduler.volumes.index,
            VolumeUnit.of(self.state, self.state.services.get(row.service_id or 0, row)),
        )

        def create(environment_id: int, name: str, host_id: int | None) -> Volume:
            self._next_volume_id += 1
            return blank_volume(self._next_volume_id, environment_id, name, host_id, self.now)

        for need in unit.needs_of(row.launch):
            old, new = bound_volume(index, unit, need, row, create)
            index.replace(old, new)
            yield old, new

    @property
    def mark(self) -> tuple[int, int]:
        """A savepoint for `drop_since`: the numbers of commands and of reservations so far."""
        return len(self.commands), len(self._reserved)

    def drop_since(self, mark: tuple[int, int]) -> None:
        """Discard the commands and reservations made since `mark`."""
        commands, reserved = mark
        del self.commands[commands:]
        self._bytes = sum(len(encode_command(each)) for each in self.commands)
        self._release(reserved)
        self._mounts = sum(len(bound) for _, _, bound in self._reserved)
        self.scheduler = Scheduler(self.state, self.allocations, self.scheduler.volumes.index)

    @property
    def reserved(self) -> tuple[Container, ...]:
        """Containers that this plan places."""
        return tuple(new for _, new, _ in self._reserved)

    def release_reservations(self) -> Steps[None]:
        """Remove this plan's reservations from `allocations`, one in each step, since the plan may never be applied.

        `commands` is kept.
        """
        while self._reserved:
            self._release(len(self._reserved) - 1)
            yield

    def close(self) -> None:
        """Remove the remaining reservations at once; there are some only if the round was interrupted."""
        self._release(0)

    def _release(self, since: int) -> None:
        for old, new, bound in reversed(self._reserved[since:]):
            for before, after in reversed(bound):
                self.scheduler.volumes.index.replace(after, before)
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
