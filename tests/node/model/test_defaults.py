"""Stored structs leave their defaults out, in the same way on every host."""

from collections.abc import Iterator
from typing import Any, get_args, get_type_hints

import msgspec
import pytest

from node.commands import Proposal
from node.model import State


def structs_in(hint: Any, seen: set[type[msgspec.Struct]]) -> Iterator[type[msgspec.Struct]]:
    """Return all struct types that a value with this annotation may hold."""
    if isinstance(hint, type) and issubclass(hint, msgspec.Struct) and hint not in seen:
        seen.add(hint)
        yield hint
        for each in get_type_hints(hint).values():
            yield from structs_in(each, seen)
    for each in get_args(hint):
        yield from structs_in(each, seen)


WRITTEN = sorted({*structs_in(State, set()), *structs_in(Proposal, set())} - {State}, key=lambda kind: kind.__name__)


@pytest.mark.parametrize("kind", WRITTEN, ids=lambda kind: kind.__name__)
def test_field_at_its_default_is_not_written(
    kind: type[msgspec.Struct],
) -> None:
    assert kind.__struct_config__.omit_defaults
    assert kind.__struct_config__.forbid_unknown_fields, "what a release does not know it must not overlook"


def is_one_object(default: object) -> bool:
    """Whether Python has only one object for a value, so that msgspec always recognizes it as the default."""
    is_small = isinstance(default, int) and -5 <= default <= 256
    return is_small or default in (None, "", b"", (), {}) or (isinstance(default, str) and default.isidentifier())


INSIDE_ROWS = [
    part
    for table in get_type_hints(State).values()
    for row in structs_in(table, set())
    for hint in get_type_hints(row).values()
    for part in structs_in(hint, set())
]


@pytest.mark.parametrize("kind", sorted(set(INSIDE_ROWS), key=str), ids=lambda kind: str(kind.__name__))
def test_defaults_inside_rows_are_the_same_object_everywhere_since_digests_compare_bytes(
    kind: type[msgspec.Struct],
) -> None:
    """Rows are compared field by field."""
    fields = msgspec.structs.fields(kind)
    odd = [each.name for each in fields if each.default is not msgspec.NODEFAULT and not is_one_object(each.default)]
    assert not odd
