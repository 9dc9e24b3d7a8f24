"""No request keeps the event loop for long, whatever it asks of a full cluster: other tasks keep the leadership.

Each operation of each type is asked with each field of its input as large as the API takes it, and each list with all
that a query can have.  What counts is the processor time of a single step, the least of some tries: a processor shared
with others is slower now and then.  A new type, field or action is in it by itself.
"""

import gc
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Any

import msgspec
import pytest
import trio

from node.api.definitions import DEFINITIONS
from node.api.definitions.definition import Definition
from node.commands import AnyCommand, Proposal, encode_command
from node.model import Done, Refused, RefusedError, State
from node.state.apply import apply_proposals
from node.state.indexes import indexes_of
from tests.fakes.replica import FakeReplica
from tests.fakes.steps import LONGEST, TRIES, StepClock
from tests.node.api.client import Client
from tests.node.api.crowded import crowded, with_extremes
from tests.node.api.extremes import large_bodies, raw_bodies
from tests.node.api.samples import Maker
from tests.node.api.walk import Operation, operations_of
from tests.node.api.world import OWN, World

pytestmark = pytest.mark.tier(4)

PARTS = 8
"""All types together take longer than one test may."""


class FullReplica(FakeReplica):
    """Applies commands as a replica does that keeps its indexes, and takes each back when it is asked to."""

    def __init__(self, state: State, clock: StepClock) -> None:
        super().__init__(state)
        self._full, self._clock = state, clock
        self._indexes = indexes_of(state)

    async def submit(self, command: AnyCommand, *, timeout: float = 10.0) -> Done:
        encode_command(command)
        await trio.lowlevel.checkpoint()
        with self._clock.measuring(f"apply {type(command).__name__}"):
            proposal = Proposal(id=f"{self.rng.getrandbits(128):032x}", at=self.now, command=command)
            applied = apply_proposals(self._state, [proposal], self._indexes)
        assert applied.state is not None
        before, self._state = self._state, applied.state
        self._undo = [
            (getattr(before, change.table).get(change.id), getattr(applied.state, change.table).get(change.id))
            for change in applied.changes
        ]
        if isinstance(refused := applied.results[0], Refused):
            raise RefusedError(refused.code, refused.message, refused.field)
        return refused

    def take_back(self) -> None:
        """Be full again, and no fuller; with other tables, so that nothing is known of them from before."""
        self._indexes.undo(self._undo)
        containers, services = dict(self._full.containers), dict(self._full.services)
        self._undo, self._state = [], msgspec.structs.replace(self._full, containers=containers, services=services)

    _undo: list[tuple[Any, Any]] = []


class Trial:
    """A full cluster, and its administrator, who asks for the most."""

    def __init__(self, world: World, state: State) -> None:
        self.clock = StepClock()
        self.replica = FullReplica(state, self.clock)
        self.client = Client(self.replica, is_local=True)
        self.maker: Maker = world.maker(OWN, "new")

    async def ask(self, name: str, method: str, url: str, body: object = b"") -> bytes:
        """Ask for something, once more if a step was long, and return the body of the answer."""
        data = body if isinstance(body, bytes) else msgspec.json.encode(body)
        for _ in range(TRIES):
            with self.clock.measuring(name) as took:
                response = await self.client.raw(method, url, data)
            self.replica.take_back()
            if took() <= LONGEST:
                break
        assert response.status < 500, (name, response.body[:300])
        return response.body


@pytest.fixture(scope="module")
def trial() -> Iterator[Trial]:
    world = trio.run(World().build)
    yield Trial(world, with_extremes(crowded(world.replica.state)))
    gc.unfreeze()


@pytest.fixture
async def measured(trial: Trial) -> AsyncIterator[Trial]:
    """The trial, its steps measured inside of the test, without what the collector does between them."""
    trial.clock.took.clear()
    gc.collect()
    gc.freeze()
    gc.disable()
    trio.lowlevel.add_instrument(trial.clock)
    try:
        yield trial
    finally:
        trio.lowlevel.remove_instrument(trial.clock)
        gc.enable()


async def read(trial: Trial, definition: Definition, url: str) -> list[Mapping[str, Any]]:
    """List a type in every way; return some of its rows."""
    schema = msgspec.json.decode(await trial.ask("schema", "GET", f"/v1/schemas/{definition.id}"))
    includes = "&".join(f"include={name}" for name in schema.get("includeableLinks") or ())
    filters = "&".join(["name_like=%25a%25b%25c%25"] * 32)
    for query in (includes, filters, "limit=-1&sort=name", "limit=10000"):
        await trial.ask(f"GET {definition.plural}?{query[:40]}", "GET", f"{url}?{query}")
    return list(msgspec.json.decode(await trial.ask(f"GET {definition.plural}", "GET", url)).get("data", ()))


async def operate(trial: Trial, definition: Definition, url: str, operation: Operation, row: Mapping[str, Any]) -> None:
    """Ask for one operation with each field of its input at its limit."""
    target = url + (f"/{row['id']}" if operation.is_of_one else "") + operation.suffix
    name = f"{operation.method} {definition.id} {operation.name}"
    takes = operation.takes or (definition.id if operation.method == "PUT" else "")
    if operation.method == "GET" or takes not in trial.maker.schemas:
        await trial.ask(name, operation.method, target)
        return
    body = trial.maker.change(takes) if operation.method == "PUT" else trial.maker.body(takes)
    for path, large in large_bodies(trial.maker, takes, body):
        await trial.ask(f"{name} {path}", operation.method, target, large)


@pytest.mark.parametrize("part", range(PARTS))
async def test_no_step_of_any_operation_takes_long_in_a_full_cluster(measured: Trial, part: int) -> None:
    for definition in DEFINITIONS[part::PARTS]:
        url = f"/v1/projects/{OWN}/{definition.plural}"
        rows = await read(measured, definition, url) if definition.rows is not None else []
        for operation in operations_of(definition):
            if operation.name != "list":
                offering = (row for row in rows if operation.name[1:] in row.get("actions", ()))
                await operate(measured, definition, url, operation, next(offering, rows[0] if rows else {"id": "1x9"}))
    measured.clock.check()


async def test_no_step_takes_long_for_a_body_full_of_anything(measured: Trial) -> None:
    for what, body in raw_bodies():
        await measured.ask(f"a body full of {what}", "POST", f"/v1/projects/{OWN}/services", body)
    measured.clock.check()
