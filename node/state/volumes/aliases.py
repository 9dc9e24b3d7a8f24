"""Renames volumes. Docker cannot, so launch configs keep Docker's name, and compose files use the row's `alias`."""

from collections.abc import Mapping

from msgspec.structs import replace

from node.model import RefusedError, Stack, State, Volume
from node.model.casing import lowercase
from node.state.txn import Txn

MAX_REMEMBERED = 1000
"""Most aliases that a stack keeps beyond the life of their volumes."""


def aliases_in(tables: Txn | State, environment_id: int) -> dict[str, str]:
    """Return the aliases of an environment's renamed volumes, by Docker's name."""
    rows = (row for row in tables.table(Volume).values() if row.alias and row.environment_id == environment_id)
    return aliases_of_stacks(tables, environment_id) | {row.name: row.alias for row in rows}


def aliases_of_stacks(tables: Txn | State, environment_id: int) -> dict[str, str]:
    """Return those of `aliases_in` that stacks remember, whether or not the volumes still exist."""
    stacks = (row for row in tables.table(Stack).values() if row.volume_aliases and row.removed is None)
    return {
        name: alias
        for row in stacks
        if row.environment_id == environment_id
        for name, alias in row.volume_aliases.items()
    }


def set_aliases(txn: Txn, environment_id: int, aliases: Mapping[str, str]) -> None:
    """Rename all copies of the volumes in `aliases`, by Docker's name. Raises RefusedError if a new name is taken."""
    rows = [row for row in txn.table(Volume).values() if row.environment_id == environment_id]
    taken = {row.alias or row.name for row in rows if row.name not in aliases and row.state != "unbound"}
    if both := taken.intersection(aliases.values()):
        advice = "choose another name, or remove that one with `node volume rm`"
        raise RefusedError("NotUnique", f"there is a volume {min(both)} already: {advice}", "name")
    for row in (row for row in rows if row.name in aliases):
        txn.put(replace(row, alias="" if aliases[row.name] == row.name else aliases[row.name]))
    owned = {(row.owner, row.name) for row in rows if row.name in aliases}
    for stack in [row for row in txn.table(Stack).values() if row.environment_id == environment_id]:
        own = {
            name: alias for name, alias in aliases.items() if name in stack.volume_aliases or (stack.id, name) in owned
        }
        if own:
            known = {name: alias for name, alias in (stack.volume_aliases | own).items() if name != alias}
            txn.put(replace(stack, volume_aliases=dict(list(known.items())[-MAX_REMEMBERED:])))


def rename_with_stack(txn: Txn, stack: Stack, name: str) -> None:
    """Rename the volumes that are named after a stack, so that its files find them under its new `name`."""
    old, new = f"{lowercase(stack.name)}_", f"{lowercase(name)}_"
    rows = (row for row in txn.table(Volume).values() if row.owner == stack.id and row.kind == "named")
    titles = stack.volume_aliases | {row.name: row.alias or row.name for row in rows}
    renamed = {key: new + title.removeprefix(old) for key, title in titles.items() if title.startswith(old)}
    set_aliases(txn, stack.environment_id, renamed)
