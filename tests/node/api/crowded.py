"""Large states: a small one that has some of everything, each row of it many times.

Each copy refers to copies, so that what belongs together stays so: the containers of one service become those of many.
A new table is in it without a line here.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from node.model import DEFAULT_ENVIRONMENT_ID, TABLES, PortBinding, ServiceLink, State, Table
from node.state.rules.configs import MAX_PORTS, MAX_SCALE
from node.state.tables.service_links import MAX_LINKS

COUNTS: Mapping[Table, int] = {
    "containers": 50_000,
    "services": 10_000,
    "stacks": 1000,
    "hosts": 1000,
    "registries": 200,
    "certificates": 200,
    "environment_keys": 1,
    "pull_tasks": 256,
}
"""Rows of each table; COUNT of the others."""
COUNT = 1000
_REFERENCES: Mapping[str, Table] = {
    "account_id": "accounts",
    "environment_id": "environments",
    "host_id": "hosts",
    "registry_id": "registries",
    "service_id": "services",
    "stack_id": "stacks",
}
_FEWER = ("environments", "accounts")
"""Tables whose rows have copies that nothing refers to: what is in an environment stays in it."""


def crowded(state: State) -> State:
    """Return the state with the rows of each table many times."""
    tables = {table: getattr(state, table) for table in TABLES}
    places = {table: _copies(table, rows) for table, rows in tables.items()}
    firsts = {table: 1 + max(rows, default=0) for table, rows in tables.items()}
    made = {table: dict(rows) for table, rows in tables.items()}
    for table, rows in tables.items():
        for place, row in enumerate(rows.values()):
            for copy in range(1, places[table]):
                number = firsts[table] + place * places[table] + copy
                made[table][number] = _copy(row, number, copy, tables, places, firsts)
    # The git source of a stack has the id of that stack.
    sources = zip(made["stacks"], made["git_sources"].values(), strict=False)
    made["git_sources"] = {number: msgspec.structs.replace(source, id=number) for number, source in sources}
    return msgspec.structs.replace(state, **made, next_ids=dict.fromkeys(state.next_ids, 10**6))


def _copies(table: Table, rows: Mapping[int, Any]) -> int:
    """A power of two, so that copies of one kind share those of another evenly."""
    wanted = COUNTS.get(table, COUNT) // max(1, len(rows))
    return 1 << max(0, wanted.bit_length() - 1)


def _copy(
    row: Any,
    number: int,
    copy: int,
    tables: Mapping[Table, Mapping[int, Any]],
    places: Mapping[Table, int],
    firsts: Mapping[Table, int],
) -> Any:
    changed: dict[str, Any] = {"id": number, "uuid": f"{getattr(row, 'uuid', '')}-{copy}"}
    for name, table in _REFERENCES.items():
        old = getattr(row, name, None)
        if old is not None and old in tables[table] and table not in _FEWER:
            turn = copy % places[table]
            if turn:
                changed[name] = firsts[table] + list(tables[table]).index(old) * places[table] + turn
    if isinstance(getattr(row, "name", None), str):
        changed["name"] = f"{row.name}-{copy}"
    for name in ("token_id", "public", "login", "node"):
        if isinstance(old := getattr(row, name, None), str):
            changed[name] = f"{copy:x}".rjust(len(old), "0")[-len(old) :] if name == "node" else f"{old}-{copy}"
    fields = set(row.__struct_fields__)
    return msgspec.structs.replace(row, **{name: value for name, value in changed.items() if name in fields})


def with_extremes(state: State) -> State:
    """Return the state with a service whose containers have the most of everything, and services that know many."""
    service, *others = (row for row in state.services.values() if row.environment_id == DEFAULT_ENVIRONMENT_ID)
    launch = msgspec.structs.replace(
        service.launch,
        labels={f"label-{number}": "x" for number in range(1000)},
        environment={f"VARIABLE_{number}": "x" for number in range(1000)},
        ports=tuple(f"{20_000 + number}:{number + 1}/tcp" for number in range(MAX_PORTS)),
        data_volumes=tuple(f"volume-{number}:/data/{number}" for number in range(MAX_PORTS)),
    )
    ports = tuple(PortBinding(public=20_000 + number, private=number + 1) for number in range(MAX_PORTS))
    living = [row for row in state.containers.values() if row.seen.status == "running" and row.removed is None]
    wide = {
        row.id: msgspec.structs.replace(
            row, service_id=service.id, stack_id=service.stack_id, number=number, launch=launch, ports=ports
        )
        for number, row in enumerate(living[:MAX_SCALE], 1)
    }
    links = tuple(
        ServiceLink(id=10**6 + number, service_id=row.id, name=f"db-{number}")
        for number, row in enumerate(others[:MAX_LINKS])
    )
    linked = {row.id: msgspec.structs.replace(row, links=links) for row in others[-1000:]}
    services = {service.id: msgspec.structs.replace(service, launch=launch, scale=MAX_SCALE), **linked}
    return msgspec.structs.replace(
        state, containers={**state.containers, **wide}, services={**state.services, **services}
    )
