"""Walks what can be asked of every type, as everybody, and says how the API answered: see tests/node/api/rights.txt.

Each operation is tried on something that the caller has to do with and on something that it has not, in a state of the
cluster in which the resource offers the operation, if there is one.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from textwrap import wrap
from typing import Any

from node.api.definitions import definition_of_row
from node.api.definitions.definition import Definition
from node.model import State
from tests.node.api.world import FOREIGN, OWN, Caller, World

STEPS = 2
"""How many actions of a resource may lead to a state that offers another one."""
NOTHING = "1x999"
"""An id of nothing, for types of which there is nothing."""
WIDTH = 34
"""Columns for the names of operations."""

Cells = Mapping[str, tuple[str, ...]]
"""Operation → for each caller two statuses: for its own, and for what is foreign to it."""
Row = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Operation:
    """Something that can be asked of a type."""

    name: str
    method: str
    suffix: str = ""
    """Of the path, after the id."""
    is_of_one: bool = True
    takes: str | None = None
    """The type of its input."""


def operations_of(definition: Definition) -> Iterator[Operation]:
    """Everything that can be asked of a type, whoever may: `?` begins an action, `/` a link, `+` a child."""
    yield Operation("list", "GET", is_of_one=False)
    yield Operation("create", "POST", is_of_one=False, takes=definition.id)
    yield Operation("get", "GET")
    yield Operation("update", "PUT")
    yield Operation("delete", "DELETE")
    for action in definition.actions:
        yield Operation(f"?{action.name}", "POST", f"/?action={action.name}", takes=action.input)
    for link in definition.links:
        yield Operation(f"/{link.name}", "GET", f"/{link.name.lower()}")
        if link.reference is not None:
            yield Operation(f"+{link.name}", "POST", f"/{link.name.lower()}", takes=link.type)
    for file in definition.files:
        yield Operation(f"/{file.name}", "GET", f"/{file.name.lower()}")


class Walk:
    """Through one type."""

    def __init__(self, world: World, definition: Definition) -> None:
        self._world = world
        self._definition = definition_of_row(None, definition)
        self._url = f"/v1/{definition.plural}"
        self._base = world.replica.state
        self._rows: list[Row] = []
        self._stages: dict[tuple[str, str], State] = {}
        self._reached: dict[tuple[int, str], State] = {}
        """By the id of a state that is kept here or is the base, and an action's URL: each search goes these ways."""

    async def cells(self) -> Cells:
        """Ask everything as everybody."""
        rows = (await self._world.root.get(f"{self._url}?limit=-1")).body.get("data", [])
        self._rows = without_projects(self._definition, rows)
        return {
            operation.name: tuple([await self._cell(operation, caller) for caller in self._world.callers])
            for operation in operations_of(self._definition)
        }

    async def _cell(self, operation: Operation, caller: Caller) -> str:
        if not operation.is_of_one:
            elsewhere = self._url.replace("/v1", f"/v1/projects/{FOREIGN}", 1)
            own = await self._ask(operation, caller, self._url, self._base)
            return f"{own}/{await self._ask(operation, caller, elsewhere, self._base)}"
        rows = self._of(caller.owns) or [row for row in self._rows if owner_of(row) is None]
        own = await self._ask_of_one(operation, caller, rows)
        foreign = self._of(self._world.strangers)
        return f"{own}/{await self._ask_of_one(operation, caller, foreign) if foreign else '-'}"

    def _of(self, accounts: Iterable[str]) -> list[Row]:
        """What belongs to the first of these accounts that has any."""
        found = ([row for row in self._rows if owner_of(row) == account] for account in accounts)
        return next((rows for rows in found if rows), [])

    async def _ask_of_one(self, operation: Operation, caller: Caller, rows: list[Row]) -> int:
        row = next((row for row in rows if self._offers(row, operation)), rows[0] if rows else {"id": NOTHING})
        url = f"{self._url}/{row['id']}"
        status = await self._ask(operation, caller, url, await self._stage(operation, row))
        if status == 401:
            # The way to the stage may have locked out the caller itself.
            status = await self._ask(operation, caller, url, self._base)
        return status

    async def _ask(self, operation: Operation, caller: Caller, url: str, before: State) -> int:
        """Return the status; a refusal must have changed nothing, and what was changed is put back."""
        replica, body = self._world.replica, self._body(operation, FOREIGN if FOREIGN in url else OWN)
        replica.restore(before)
        answer = await caller.client.ask(operation.method, url + operation.suffix, body, caller.headers)
        is_same = replica.state is before
        replica.restore(self._base)
        assert answer.status < 300 or (is_same and answer.status < 500), (caller.name, operation, url, answer.body)
        return answer.status

    def _body(self, operation: Operation, scope: str) -> Any:
        maker = self._world.maker(scope, "new")
        if operation.method == "PUT":
            return maker.change(self._definition.id)
        return maker.body(operation.takes) if operation.takes in self._world.schemas else None

    async def _stage(self, operation: Operation, row: Row) -> State:
        """A state of the cluster in which that resource offers the operation; the first one if none does."""
        key = (operation.name, row["id"])
        if key not in self._stages:
            is_plain = row["id"] == NOTHING or self._offers(row, operation)
            self._stages[key] = self._base if is_plain else await self._look_for(operation, f"{self._url}/{row['id']}")
        return self._stages[key]

    async def _look_for(self, operation: Operation, url: str) -> State:
        level = [self._base]
        for _ in range(STEPS + 1):
            following = []
            for state in level:
                self._world.replica.restore(state)
                row = (await self._world.root.get(url)).body
                if self._offers(row, operation):
                    return state
                following += [await self._after(state, name, target) for name, target in row.get("actions", {}).items()]
            level = list({id(state): state for state in following}.values())
        return self._base

    def _offers(self, row: Row, operation: Operation) -> bool:
        if operation.name[0] == "?":
            return operation.name[1:] in row["actions"]
        states = self._definition.delete_states
        return operation.name != "delete" or states is None or row["state"] in states

    async def _after(self, state: State, name: str, url: str) -> State:
        """The cluster after that action."""
        if (id(state), url) not in self._reached:
            takes = next(action.input for action in self._definition.actions if action.name == name)
            self._world.replica.restore(state)
            await self._world.root.post(url, None if takes is None else self._world.maker().body(takes))
            self._reached[id(state), url] = self._world.replica.state
        return self._reached[id(state), url]


def without_projects(definition: Definition, rows: list[Row]) -> list[Row]:
    """Leave out the environments among accounts: they are tried as projects."""
    return [row for row in rows if row["type"] != "project" or definition.id == "project"]


def owner_of(row: Row) -> str | None:
    """The account to which a resource belongs; None: to all alike."""
    if row["type"] in ("account", "project"):
        return str(row["id"])
    return row.get("accountId") or row.get("projectId")


def render(cells: Cells) -> str:
    """The lines of one type: operations that are answered alike stand together."""
    names: dict[tuple[str, ...], list[str]] = {}
    for name, row in cells.items():
        names.setdefault(row, []).append(name)
    lines = []
    for row, alike in names.items():
        first, *more = wrap(" ".join(alike), WIDTH, break_long_words=False)
        lines += [f"  {first.ljust(WIDTH)} {' '.join(cell.ljust(7) for cell in row)}".rstrip()]
        lines += [f"  {line}" for line in more]
    return "\n".join(lines)


def parse(table: str) -> dict[str, Cells]:
    """Type → its cells, read back from the table."""
    found: dict[str, dict[str, tuple[str, ...]]] = {}
    type_, cells = "", tuple[str, ...]()
    for line in table.splitlines():
        if line.startswith("  "):
            cells = tuple(line[WIDTH + 2 :].split()) or cells
            found[type_] |= dict.fromkeys(line[: WIDTH + 2].split(), cells)
        elif line and line[0] != "#":
            type_ = line
            found[type_] = {}
    return {**found}
