"""Feature levels: a cluster with several releases uses only the fields, values and commands that all its hosts know.

Each release has a level (node.config.FEATURE_LEVEL).  The state has the highest level that all hosts support
(State.feature_level); the leader raises it when all hosts gossip a higher one, and it never falls.  New things are
marked where they are declared: a field with `Annotated[..., Since(5)]`, a command with `SINCE = 5`.  The leader
proposes them only once the cluster has that level.  See "Two releases in one cluster" in docs/architecture.md.
"""

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, get_args, get_type_hints

import msgspec


class Since(msgspec.Struct, frozen=True):
    """Marks a field that releases below `level` do not know; they accept only its default value."""

    level: int
    values: tuple[object, ...] = ()
    """If not empty, only these values are new, and not the field."""

    def is_new(self, value: object, default: object) -> bool:
        """Return whether releases below `level` do not know this value."""
        return value in self.values if self.values else value != default


class _Field(msgspec.Struct, frozen=True):
    """A field that may contain something new."""

    name: str
    default: object
    since: Since | None
    may_nest: bool
    """Whether the field can hold structs with such fields."""


def needed_level(record: msgspec.Struct) -> int:
    """Return the lowest feature level that supports everything in a record."""
    level: int = getattr(record, "SINCE", 1)
    for field in _versioned_fields(type(record)):
        value = getattr(record, field.name)
        if field.since is not None and field.since.is_new(value, field.default):
            level = max(level, field.since.level)
        if field.may_nest:
            level = max((level, *map(needed_level, _structs_in(value))))
    return level


def without_new_fields(value: Any, level: int) -> Any:
    """Return a record, or a collection of records, with the default in each field that `level` does not know.

    A field that only has new values (`Since.values`) keeps its value, even if `level` does not know that value.
    """
    if isinstance(value, dict):
        return {key: without_new_fields(each, level) for key, each in value.items()}
    if isinstance(value, tuple):
        return tuple(without_new_fields(each, level) for each in value)
    if not isinstance(value, msgspec.Struct):
        return value
    known = {
        field.name: field.default
        if field.since is not None and field.since.level > level and not field.since.values
        else without_new_fields(getattr(value, field.name), level)
        for field in _versioned_fields(type(value))
    }
    return msgspec.structs.replace(value, **known)


def _structs_in(value: object) -> Iterator[msgspec.Struct]:
    if isinstance(value, msgspec.Struct):
        yield value
    elif isinstance(value, Mapping):
        for each in value.values():
            yield from _structs_in(each)
    elif isinstance(value, tuple | list):
        for each in value:
            yield from _structs_in(each)


@cache
def _versioned_fields(kind: type[msgspec.Struct]) -> tuple[_Field, ...]:
    """Return the fields of a struct that may raise its level; most structs have none, so `needed_level` is fast."""
    hints = get_type_hints(kind, include_extras=True)
    found = (
        _Field(
            field.name,
            field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory(),
            next((each for each in getattr(hints[field.name], "__metadata__", ()) if isinstance(each, Since)), None),
            any(getattr(each, "SINCE", 1) > 1 or _versioned_fields(each) for each in _struct_types(hints[field.name])),
        )
        for field in msgspec.structs.fields(kind)
    )
    return tuple(field for field in found if field.since is not None or field.may_nest)


def _struct_types(hint: Any) -> Iterator[type[msgspec.Struct]]:
    """Return the struct types in an annotation, without those nested in their fields."""
    if isinstance(hint, type) and issubclass(hint, msgspec.Struct):
        yield hint
    for each in get_args(hint):
        yield from _struct_types(each)
