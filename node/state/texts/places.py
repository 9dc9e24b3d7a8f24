"""Where rows and commands have private texts, and to which environment those belong. Pure."""

from collections.abc import Callable, Iterator
from functools import cache
from operator import is_
from typing import Any, get_args, get_type_hints

import msgspec

from node import commands as c
from node.model import CLUSTER_WIDE, AuditEntry, GitSource, LaunchConfig, State, Table, host_of_node
from node.model.launch import HASH_LABEL

TEXT_TABLES: tuple[Table, ...] = ("stacks", "services", "containers", "git_sources", "audit_log")
"""The tables whose rows have private texts."""
PUBLIC_VARIABLES = frozenset({"PGDATA"})
"""Variables whose values the handlers read: node.state.volumes.databases."""

_PRIVATE = ("variables", "docker_compose", "rancher_compose")
"""Fields that are private in every type; rows and commands share them."""
_PRIVATE_IN = {LaunchConfig: ("environment",), AuditEntry: ("request", "response", "before")}


@cache
def text_fields(kind: type[msgspec.Struct]) -> tuple[str, ...]:
    """Return the fields of a type that are private, or that lead to private fields of other types."""
    private = (*_PRIVATE, *(name for base, names in _PRIVATE_IN.items() if issubclass(kind, base) for name in names))
    hints = get_type_hints(kind)
    return tuple(name for name in kind.__struct_fields__ if name in private or _leads_to_texts(hints[name]))


def _leads_to_texts(hint: Any) -> bool:
    if isinstance(hint, type) and issubclass(hint, msgspec.Struct):
        return bool(text_fields(hint))
    return any(map(_leads_to_texts, get_args(hint)))


def map_private(value: Any, change: Callable[[str], str]) -> Any:
    """Apply `change` to each private text of a row, a command or one of their `text_fields`.

    Every part in which nothing changes is returned as the same object.
    """
    match value:
        case str():
            return change(value)
        case LaunchConfig():
            return _map_launch(value, change)
        case msgspec.Struct():
            fields = ((name, getattr(value, name)) for name in text_fields(type(value)))
            changed = {name: new for name, old in fields if old and (new := map_private(old, change)) is not old}
            return msgspec.structs.replace(value, **changed) if changed else value
        case dict():
            mapped = {
                key: each if key in PUBLIC_VARIABLES else map_private(each, change) for key, each in value.items()
            }
            return value if all(map(is_, mapped.values(), value.values(), strict=True)) else mapped
        case tuple():
            items = tuple(map_private(each, change) for each in value)
            return value if all(map(is_, items, value, strict=True)) else items
    return value


def _map_launch(launch: LaunchConfig, change: Callable[[str], str]) -> LaunchConfig:
    changed: dict[str, Any] = {}
    if launch.environment and (variables := map_private(launch.environment, change)) is not launch.environment:
        changed["environment"] = variables
    if (old := launch.labels.get(HASH_LABEL)) and (new := change(old)) is not old:
        changed["labels"] = launch.labels | {HASH_LABEL: new}
    return msgspec.structs.replace(launch, **changed) if changed else launch


def private_texts(value: msgspec.Struct) -> Iterator[str]:
    """Yield the private texts of a row or a command."""
    found: list[str] = []

    def note(text: str) -> str:
        found.append(text)
        return text

    map_private(value, note)
    return iter(found)


def owner_of(row: Any) -> int:
    """Return the environment to which the texts of a row or an audit entry are sealed; CLUSTER_WIDE for none."""
    return row.scope if isinstance(row, GitSource) else row.environment_id or CLUSTER_WIDE


def owner_of_command(state: State, command: c.SingleCommand) -> int:
    """Return the environment in whose rows a command stores its texts; CLUSTER_WIDE if it names a missing row."""
    row: Any
    match command:
        case c.CreateStack() | c.CreateContainer() | c.AddBuiltInBalancer():
            row = command
        case c.DeployRelease(upgrade=c.CreateStack() as created):
            row = created
        case c.CreateService():
            row = state.stacks.get(command.stack_id)
        case c.UpgradeService():
            row = state.services.get(command.id)
        case c.UpdateStack() | c.UpgradeStack() | c.DeployRelease() | c.AdvanceRelease() | c.SetGitSource():
            row = state.stacks.get(command.id)
        case c.KeepSystemServices():
            row = host_of_node(state, command.node)
        case _:
            raise TypeError(f"{type(command).__name__} has private texts, and no environment for them")
    return CLUSTER_WIDE if row is None else owner_of(row)
