"""No answer to a caller says what another environment, or a person it has nothing to do with, calls its things.

Everything foreign is named by one word, in a spelling of its own.  Callers then ask for everything there is, with that
word in plain letters wherever a text may stand, so that each rule about names that are taken is broken too.
"""

from collections.abc import Iterator, Mapping
from typing import Any

import msgspec
import pytest

from node.api.definitions import DEFINITIONS
from node.api.definitions.definition import Definition
from node.model import TABLES, Account, Environment, Host, State
from node.plan.leader.rounds import ClusterView
from tests.fakes.planning import plan
from tests.node.api.walk import Operation, operations_of, owner_of
from tests.node.api.world import FOREIGN, OWN, Caller, World

CANARY = "CaNaRy-9c1e"
ADDRESS = "203.0.113.91"
"""Of the foreign host."""
NAMED = frozenset({"name", "description", "login", "username", "email", "message", "image"})
"""Fields whose text is somebody's own."""


def named_by_canary(value: Any) -> Any:
    """The same row with the canary wherever a text is its owner's."""
    if isinstance(value, tuple):
        return tuple(named_by_canary(one) for one in value)
    if not isinstance(value, msgspec.Struct):
        return value
    changed: dict[str, Any] = {}
    for name in value.__struct_fields__:
        if name in NAMED:
            changed[name] = CANARY
        elif name == "image_uuid":
            changed[name] = f"docker:{CANARY}"
        elif name in ("labels", "environment", "metadata"):
            changed[name] = {CANARY: CANARY}
        else:
            changed[name] = named_by_canary(getattr(value, name))
    return msgspec.structs.replace(value, **changed)


def planted(world: World) -> State:
    """The world with everything foreign named by the canary."""
    state, strangers = world.replica.state, {int(one[2:]) for one in world.strangers}

    def replaced(row: Any) -> Any:
        owners = {getattr(row, "environment_id", None), getattr(row, "account_id", None)}
        is_owner = isinstance(row, Environment | Account) and row.id in strangers
        if not (is_owner or owners & strangers):
            return row
        named = named_by_canary(row)
        return msgspec.structs.replace(named, address=ADDRESS) if isinstance(row, Host) else named

    tables = {table: {key: replaced(row) for key, row in getattr(state, table).items()} for table in TABLES}
    return msgspec.structs.replace(state, **tables)


class Walk:
    """As one caller through everything."""

    def __init__(self, world: World, caller: Caller) -> None:
        self._world, self._caller = world, caller
        self._state = planted(world)
        word = CANARY.lower()
        self._own, self._foreign = world.maker(OWN, word), world.maker(FOREIGN, word)
        self.told: list[str] = []
        self.asked = 0

    async def ask(self, method: str, url: str, body: Any = None) -> None:
        """Ask in the planted world, and look into the answer and into all that the change leads to."""
        replica = self._world.replica
        replica.restore(self._state)
        sent = b"" if body is None else msgspec.json.encode(body)
        answer = await self._caller.client.raw(method, url, sent, self._caller.headers)
        self.asked += 1
        shown = answer.body + repr(answer.headers).encode()
        if method != "GET" and answer.status < 300:
            for command in plan(replica.state, ClusterView(), replica.now, replica.rng):
                replica.apply(command)
            for kind in ("containers", "services", "hosts", "processinstances", "auditlogs"):
                shown += (await self._caller.client.raw("GET", f"/v1/{kind}", b"", self._caller.headers)).body
        for needle in (CANARY, ADDRESS):
            if needle.encode() in shown:
                place = shown.index(needle.encode())
                self.told.append(f"{method} {url} {str(body)[:100]}: {shown[max(0, place - 150) : place + 60]!r}")

    async def through(self, definition: Definition) -> None:
        """Everything that can be asked of a type, of what is the caller's own and of what is foreign."""
        ids = await self._ids(definition)
        for operation in operations_of(definition):
            for target in ids if operation.is_of_one else [f"/v1/{definition.plural}"]:
                for body in self._bodies(definition, operation):
                    await self.ask(operation.method, target + operation.suffix, body)

    async def _ids(self, definition: Definition) -> list[str]:
        """The newest of the caller's own, and the newest foreign one."""
        self._world.replica.restore(self._state)
        rows = (await self._world.root.get(f"/v1/{definition.plural}?limit=-1")).body.get("data", [])
        newest = {owner_of(row) in self._world.strangers: f"/v1/{definition.plural}/{row['id']}" for row in rows}
        return list(newest.values())

    def _bodies(self, definition: Definition, operation: Operation) -> Iterator[Mapping[str, Any] | None]:
        """The least that is needed and a name; and that once more with each foreign reference that may be there."""
        type_ = definition.id if operation.method == "PUT" else operation.takes
        if type_ is None or type_ not in self._world.schemas:
            yield None
            return
        mode = "update" if operation.method == "PUT" else "create"
        fields = {name: spec for name, spec in self._world.schemas[type_]["resourceFields"].items() if spec[mode]}
        least = {} if mode == "update" else self._own.body(type_)
        least |= {name: CANARY.lower() for name in ("name", "publicValue") if name in fields}
        yield least
        for name, spec in fields.items():
            if "reference[" in spec["type"] or name in ("externalId", "members", "serviceLinks", "launchConfig"):
                yield {**least, name: self._foreign.value(type_, name, spec)}


@pytest.mark.parametrize("name", ["owner", "restricted", "user", "environment key", "anonymous"])
async def test_no_answer_names_what_is_foreign(name: str, world: World) -> None:
    walk = Walk(world, next(caller for caller in world.callers if caller.name == name))
    for definition in DEFINITIONS:
        await walk.through(definition)
    assert walk.asked > 500
    assert not walk.told, "\n".join(walk.told)


async def test_administrator_is_told_whose_the_name_is(world: World) -> None:
    """A member learns only that it is taken."""
    world.replica.restore(planted(world))
    for name, expected in (("admin", f"environment 1a7 is already called {CANARY}"), ("user", "choose another one")):
        caller = next(caller for caller in world.callers if caller.name == name)
        refused = (await caller.client.post("/v1/projects", {"name": CANARY.lower()})).body
        assert (refused["code"], refused["fieldName"]) == ("NotUnique", "name")
        assert expected in refused["detail"]
